package vr_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/replicationtest"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/storage"
)

// mistake wraps a correct replica and replaces some of its methods with faulty ones. A nil field keeps the original.
type mistake struct {
	*vr.Replica
	submit    func(r *vr.Replica, view replication.ViewNumber, operation []byte, done func(replication.Result))
	barrier   func(r *vr.Replica, view replication.ViewNumber, done func(error))
	change    func(*replication.Change)
	transfers func(r *vr.Replica) error
	stale     func(r *vr.Replica) (replication.Staleness, error)
}

func (m *mistake) Submit(view replication.ViewNumber, operation []byte, done func(replication.Result)) {
	if m.submit == nil {
		m.Replica.Submit(view, operation, done)
		return
	}
	m.submit(m.Replica, view, operation, done)
}

func (m *mistake) ReadBarrier(view replication.ViewNumber, done func(error)) {
	if m.barrier == nil {
		m.Replica.ReadBarrier(view, done)
		return
	}
	m.barrier(m.Replica, view, done)
}

func (m *mistake) Reconfigure(ctx context.Context, change replication.Change) (replication.Report, error) {
	if m.change != nil {
		m.change(&change)
	}
	return m.Replica.Reconfigure(ctx, change)
}

func (m *mistake) TransferPrimary(ctx context.Context, to replication.ReplicaID) error {
	if m.transfers == nil {
		return m.Replica.TransferPrimary(ctx, to)
	}
	return m.transfers(m.Replica)
}

func (m *mistake) ReadStale(ctx context.Context, atMost time.Duration) (replication.Staleness, error) {
	if m.stale == nil {
		return m.Replica.ReadStale(ctx, atMost)
	}
	return m.stale(m.Replica)
}

// withMistake wraps the replicas of a correct backend in a mistake.
func withMistake(made mistake) func(replicationtest.Backend) replicationtest.Backend {
	return func(b replicationtest.Backend) replicationtest.Backend {
		right := b.Open
		b.Open = func(directory string, o replicationtest.Options) (replication.Replicator, func(), error) {
			replica, crash, err := right(directory, o)
			if err != nil {
				return nil, nil, err
			}
			wrong := made
			wrong.Replica = replica.(*vr.Replica)
			return &wrong, crash, nil
		}
		return b
	}
}

// withFaultyMachines wraps the state machines of a correct backend. incarnations counts the starts in a directory.
func withFaultyMachines(wrong func(inner replication.StateMachine, self replication.ReplicaID, incarnations int) replication.StateMachine) func(replicationtest.Backend) replicationtest.Backend {
	return func(b replicationtest.Backend) replicationtest.Backend {
		right, incarnations, mu := b.Open, map[string]int{}, sync.Mutex{}
		b.Open = func(directory string, o replicationtest.Options) (replication.Replicator, func(), error) {
			mu.Lock()
			incarnations[directory]++
			o.StateMachine = wrong(o.StateMachine, o.Self, incarnations[directory])
			mu.Unlock()
			return right(directory, o)
		}
		return b
	}
}

// doubleApplier applies the first operation after a restart twice.
type doubleApplier struct {
	replication.StateMachine
	left int
}

func (a *doubleApplier) Apply(first replication.OpNumber, operations [][]byte) [][]byte {
	if a.left > 0 {
		a.left--
		a.StateMachine.Apply(first, operations[:1])
	}
	return a.StateMachine.Apply(first, operations)
}

// wrongApplier replaces the first operation that it receives with another.
type wrongApplier struct {
	replication.StateMachine
	left int
}

func (a *wrongApplier) Apply(first replication.OpNumber, operations [][]byte) [][]byte {
	if a.left > 0 {
		a.left--
		a.StateMachine.Apply(first, append([][]byte{[]byte("something else")}, operations[1:]...))
		return operations // the results are correct
	}
	return a.StateMachine.Apply(first, operations)
}

// forgetful makes a crash lose all stored data, so that the replica restarts empty.
func forgetful(b replicationtest.Backend) replicationtest.Backend {
	right := b.Open
	crashed := sync.Map{}
	b.Open = func(directory string, o replicationtest.Options) (replication.Replicator, func(), error) {
		if _, is := crashed.LoadAndDelete(directory); is {
			files, err := filepath.Glob(filepath.Join(directory, "*"))
			if err != nil {
				return nil, nil, err
			}
			for _, file := range files {
				if err := os.RemoveAll(file); err != nil {
					return nil, nil, err
				}
			}
			if err := storage.Create(directory); err != nil {
				return nil, nil, err
			}
		}
		replica, crash, err := right(directory, o)
		return replica, func() { crash(); crashed.Store(directory, true) }, err
	}
	return b
}

// mistakeCase is a mistake, with the conformance cases that must fail and regular expressions for their messages.
type mistakeCase struct {
	mistake string
	wrong   func(replicationtest.Backend) replicationtest.Backend
	fails   map[string]string
}

// mistakesOfReplicas are wrong results for callers.
func mistakesOfReplicas() []mistakeCase {
	return []mistakeCase{
		{"it acknowledges before it has committed", withMistake(mistake{
			submit: func(r *vr.Replica, view replication.ViewNumber, operation []byte, done func(replication.Result)) {
				r.Submit(view, operation, func(replication.Result) {})
				done(replication.Result{Op: 1, Value: operation})
			},
		}), map[string]string{
			"PartitionedPrimary": "nothing commits without a quorum",
			"RequestsToBackups":  "not the primary",
		}},
		{"it answers a read barrier at once", withMistake(mistake{
			barrier: func(_ *vr.Replica, _ replication.ViewNumber, done func(error)) { done(nil) },
		}), map[string]string{
			"SleepingPrimary":              "the replica lacks acknowledged operations",
			"ReadBarriersDuringAPartition": "the replica lacks acknowledged operations",
		}},
		{"it forgets which view an operation is bound to", withMistake(mistake{
			submit: func(r *vr.Replica, _ replication.ViewNumber, operation []byte, done func(replication.Result)) {
				r.Submit(r.Status().View, operation, done)
			},
		}), map[string]string{"OperationsAreBoundToTheirView": "not the primary"}},
		{"it forgets which view a read barrier is bound to", withMistake(mistake{
			barrier: func(r *vr.Replica, _ replication.ViewNumber, done func(error)) { r.ReadBarrier(r.Status().View, done) },
		}), map[string]string{"OperationsAreBoundToTheirView": "not the primary"}},
		{"it has two outcomes for an operation", withMistake(mistake{
			submit: func(r *vr.Replica, view replication.ViewNumber, operation []byte, done func(replication.Result)) {
				r.Submit(view, operation, func(result replication.Result) { done(result); done(result) })
			},
		}), map[string]string{"PartitionedPrimary": "two outcomes"}},
		{"it calls certain what is unknown", withMistake(mistake{
			submit: func(r *vr.Replica, view replication.ViewNumber, operation []byte, done func(replication.Result)) {
				r.Submit(view, operation, func(result replication.Result) {
					if result.Err == nil && len(operation)%2 == 0 {
						result = replication.Result{Err: &replication.NotPrimaryError{View: view}}
					}
					done(result)
				})
			},
		}), map[string]string{"ManyClients/batched": "certainly did not happen"}},
	}
}

// mistakesOfStates are faults in applying, in storage and in the description of the backend.
func mistakesOfStates() []mistakeCase {
	return []mistakeCase{
		{"it applies an operation twice after a restart", withFaultyMachines(func(inner replication.StateMachine, _ replication.ReplicaID, incarnations int) replication.StateMachine {
			return &doubleApplier{inner, min(incarnations-1, 1)}
		}), map[string]string{"FailedReplica/batched": "the state machine got", "RestartOfAll": "the state machine got"}},
		{"one replica applies something else after a restart", withFaultyMachines(func(inner replication.StateMachine, self replication.ReplicaID, incarnations int) replication.StateMachine {
			if incarnations == 1 || self != 1 {
				return inner
			}
			return &wrongApplier{inner, 1}
		}), map[string]string{"RestartFromACheckpoint": "have diverged|operations in order", "RestartOfAll": "have diverged|operations in order"}},
		{"a crash takes what it had synced", forgetful, map[string]string{"CrashOfAll": "was acknowledged|operations in order"}},
		{"a dry run is none", withMistake(mistake{change: func(c *replication.Change) { c.DryRun = false }}), map[string]string{"DryRun": "Not equal|timed out waiting"}},
		{"it does not look which epoch is the next", withMistake(mistake{change: func(c *replication.Change) { c.Epoch = 0 }}), map[string]string{
			"MalformedChanges": "an epoch that is not the next",
		}},
		{"it says that it has handed over, and has not", withMistake(mistake{transfers: func(*vr.Replica) error { return nil }}), map[string]string{
			"TransferPrimary": "is not greater than|must complete before the transfer",
		}},
		{"its stale reads are as old as they are", withMistake(mistake{
			stale: func(*vr.Replica) (replication.Staleness, error) { return replication.Staleness{}, nil },
		}), map[string]string{"StaleReadsAreRefused": "expected"}},
		{"it lacks what it has", func(b replicationtest.Backend) replicationtest.Backend {
			b.Lacks = []replicationtest.Interface{replicationtest.StaleReader}
			return b
		}, map[string]string{"OptionalInterfaces": "Backend.Lacks is wrong about StaleReader"}},
	}
}

// For each mistake, a named conformance case fails and says what is wrong.
func TestConformanceSuiteDetectsMistakes(t *testing.T) {
	for _, test := range append(mistakesOfReplicas(), mistakesOfStates()...) {
		for name, says := range test.fails {
			testutil.RunVirtualParallel(t, fmt.Sprintf("%s/%s", test.mistake, name), func(t *testing.T) {
				require.Regexp(t, says, replicationtest.Try(t, test.wrong(backends()[0]), name))
			})
		}
	}
}

// A wrapper without a mistake passes the same cases.
func TestConformanceSuitePassesACorrectWrapper(t *testing.T) {
	for _, name := range []string{"PartitionedPrimary", "OperationsAreBoundToTheirView", "FailedReplica/batched", "DryRun"} {
		testutil.RunVirtualParallel(t, name, func(t *testing.T) {
			require.Empty(t, replicationtest.Try(t, withMistake(mistake{})(backends()[0]), name))
		})
	}
}
