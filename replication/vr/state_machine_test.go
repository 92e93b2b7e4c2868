package vr_test

import (
	"context"
	"encoding/binary"
	"io"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/vrtest"
)

// program is a state machine whose methods a test replaces.
type program struct {
	slowMachine
	onApply    func()
	onSnapshot func() (replication.Snapshot, error)
	onRestore  func(io.Reader) error
}

func (p *program) Apply(first replication.OpNumber, operations [][]byte) [][]byte {
	if p.onApply != nil {
		p.onApply()
	}
	return p.slowMachine.Apply(first, operations)
}

func (p *program) Snapshot() (replication.Snapshot, error) {
	if p.onSnapshot != nil {
		return p.onSnapshot()
	}
	return p.slowMachine.Snapshot()
}

func (p *program) Restore(from io.Reader) error {
	if p.onRestore != nil {
		return p.onRestore(from)
	}
	return p.slowMachine.Restore(from)
}

type exitingSnapshot struct{ count }

func (exitingSnapshot) WriteTo(io.Writer) (int64, error) { runtime.Goexit(); return 0, nil }

// A state machine that breaks its contract stops the replica with an error that names the mistake. Nothing keeps
// waiting for a goroutine that has exited.
func TestAMachineThatBreaksItsContract(t *testing.T) {
	for name, test := range map[string]struct {
		program *program
		says    string
	}{
		"Apply ends its goroutine": {&program{onApply: runtime.Goexit}, "Apply ended its goroutine"},
		"Snapshot ends its goroutine": {
			&program{onSnapshot: func() (replication.Snapshot, error) { runtime.Goexit(); return nil, nil }}, "Snapshot ended its goroutine",
		},
		"WriteTo ends its goroutine": {
			&program{onSnapshot: func() (replication.Snapshot, error) { return exitingSnapshot{}, nil }}, "WriteTo or Release of a snapshot ended its goroutine",
		},
		"Snapshot returns nothing": {
			&program{onSnapshot: func() (replication.Snapshot, error) { return nil, nil }}, "snapshot at operation 1: it returned neither a snapshot nor an error",
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g, err := vrtest.Start(1, func() replication.StateMachine { return test.program })
				require.NoError(t, err)
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				result := g.Propose(ctx, nil)
				if test.program.onApply != nil {
					require.ErrorIs(t, result.Err, replication.ErrOutcomeUnknown)
					require.ErrorContains(t, result.Err, test.says)
				} else {
					require.Error(t, g.Replica(1).Checkpoint(ctx))
				}
				synctest.Wait()
				require.ErrorContains(t, g.Replica(1).Status().Failure, test.says)
				require.NoError(t, g.Close())
			})
		})
	}
}

// A handover or reconfiguration called from Apply returns when its context ends at the latest, and Close still works.
func TestCallsFromApplyEndWithTheirContext(t *testing.T) {
	for name, call := range map[string]func(context.Context, *vr.Replica) error{
		"TransferPrimary": func(ctx context.Context, r *vr.Replica) error { return r.TransferPrimary(ctx, 0) },
		"Reconfigure": func(ctx context.Context, r *vr.Replica) error {
			_, err := r.Reconfigure(ctx, replication.Change{Members: []replication.Member{{ID: 1}, {ID: 2}}})
			return err
		},
		"Checkpoint": func(ctx context.Context, r *vr.Replica) error { return r.Checkpoint(ctx) },
		"AwaitReadBarrier": func(ctx context.Context, r *vr.Replica) error {
			return replication.AwaitReadBarrier(ctx, r, r.Status().View)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var g *vrtest.Group
				began := make(chan replication.ReplicaID, 1)
				ended := make(chan struct{})
				g, err := vrtest.Start(3, func() replication.StateMachine {
					return &program{onApply: func() {
						select {
						case primary := <-began:
							ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
							defer cancel()
							_ = call(ctx, g.Replica(primary)) // it ends in any case
							close(ended)
						default:
						}
					}}
				})
				require.NoError(t, err)
				primary, _, err := g.Primary(t.Context())
				require.NoError(t, err)
				began <- primary
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				_ = g.Propose(ctx, nil)
				<-ended
				require.NoError(t, ctx.Err())
				require.NoError(t, g.Close())
			})
		})
	}
}

// TestCloseEndsARestore: the reader given to Restore fails after Close was called, so that Close need not wait until
// everything is read.
func TestCloseEndsARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		restoring := make(chan struct{}, 3)
		g, err := vrtest.StartWith(3, func() replication.StateMachine {
			return &program{
				onSnapshot: func() (replication.Snapshot, error) { return large{}, nil },
				onRestore: func(from io.Reader) error {
					restoring <- struct{}{}
					for part := make([]byte, 1<<10); ; time.Sleep(time.Second) {
						if _, err := io.ReadFull(from, part); err != nil {
							return err
						}
					}
				},
			}
		}, func(o *vr.Options) { o.CheckpointEvery = 10 })
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		primary, _, err := g.Primary(ctx)
		require.NoError(t, err)
		behind := primary%3 + 1
		g.Network.Isolate(behind)
		for range 5 {
			for range 10 {
				require.NoError(t, g.Propose(ctx, nil).Err)
			}
			time.Sleep(time.Second) // both write a checkpoint, and drop what is below the one before
		}
		g.Network.Heal()
		<-restoring
		began := time.Now()
		require.NoError(t, g.Kill(behind))
		require.Less(t, time.Since(began), 3*time.Second)
		require.NoError(t, g.Close())
	})
}

// large is a state of 1 MiB.
type large struct{ count }

func (large) WriteTo(w io.Writer) (int64, error) {
	return 1 << 20, binary.Write(w, binary.BigEndian, make([]byte, 1<<20))
}

// Close calls each pending callback exactly once, even if the callbacks exit their goroutine, as a test's FailNow does.
func TestCallbacksThatEndTheirGoroutine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, err := vrtest.Start(3, quick)
		require.NoError(t, err)
		primary, view, err := g.Primary(t.Context())
		require.NoError(t, err)
		g.Network.Isolate(primary)
		answers := make([]int, 10)
		for i := range answers {
			if i%2 == 0 {
				g.Replica(primary).Submit(view, nil, func(replication.Result) { answers[i]++; runtime.Goexit() })
			} else {
				g.Replica(primary).ReadBarrier(view, func(error) { answers[i]++; runtime.Goexit() })
			}
			if i < 5 {
				synctest.Wait() // some are proposed, and some wait
			}
		}
		require.NoError(t, g.Close())
		require.Equal(t, []int{1, 1, 1, 1, 1, 1, 1, 1, 1, 1}, answers)
	})
}
