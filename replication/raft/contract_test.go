package raft

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	hraft "github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication"
)

func TestOptionsAreValidated(t *testing.T) {
	good := Options{
		Self: 2, Members: []replication.ReplicaID{3, 2, 1}, Storage: NewMemoryStorage(), StateMachine: &recordingMachine{}, Transport: noTransport{},
	}
	require.NoError(t, good.Validate(), "members may be listed in any order")
	for says, spoil := range map[string]func(*Options){
		"no Storage":                 func(o *Options) { o.Storage = nil },
		"no StateMachine":            func(o *Options) { o.StateMachine = nil },
		"no Transport":               func(o *Options) { o.Transport = nil },
		"is not among the members":   func(o *Options) { o.Self = 9 },
		"ids must be unique":         func(o *Options) { o.Members = []replication.ReplicaID{1, 2, 2} },
		"at least 1":                 func(o *Options) { o.Members = []replication.ReplicaID{0, 2} },
		"0 members":                  func(o *Options) { o.Members, o.Transport = nil, nil },
		"QueueMax is negative":       func(o *Options) { o.QueueMax = -1 },
		"QueueBytesMax 5":            func(o *Options) { o.QueueBytesMax = 5 },
		"InFlightMax 1":              func(o *Options) { o.InFlightMax = 1 },
		"BatchEntriesMax 2000":       func(o *Options) { o.BatchEntriesMax = 2000 },
		"unknown durability 7":       func(o *Options) { o.Durability = 7 },
		"HeartbeatTimeout is too lo": func(o *Options) { o.ViewChangeTimeout = time.Millisecond },
	} {
		options := good
		spoil(&options)
		require.ErrorIs(t, options.Validate(), ErrOptions, says)
		require.ErrorContains(t, options.Validate(), says)
		_, err := Open(options)
		require.ErrorIs(t, err, ErrOptions)
	}
}

func TestParseDurability(t *testing.T) {
	for _, durability := range []Durability{DurabilitySync, DurabilityMemory} {
		parsed, err := ParseDurability(durability.String())
		require.NoError(t, err)
		require.Equal(t, durability, parsed)
	}
	_, err := ParseDurability("async")
	require.ErrorIs(t, err, ErrOptions)
	require.ErrorContains(t, err, "Raft has sync and memory")
	_, err = ParseDurability("paper")
	require.ErrorIs(t, err, ErrOptions)
}

func TestContractViolationStopsReplica(t *testing.T) {
	for i, machine := range []*recordingMachine{{shortApply: true}, {failSnapshot: true}, {failWrite: true}} {
		testutil.RunVirtual(t, fmt.Sprint(i), func(t *testing.T) {
			replica, view := lone(t, NewMemoryStorage(), machine, nil)
			result := replication.Propose(t.Context(), replica, view, []byte("x"))
			if machine.shortApply {
				require.ErrorIs(t, result.Err, replication.ErrOutcomeUnknown)
			} else {
				require.NoError(t, result.Err)
			}
			require.ErrorIs(t, replica.Checkpoint(t.Context()), replication.ErrClosed)
			require.Error(t, replica.Status().Failure)
			require.Equal(t, "stopped", replica.Status().Protocol)
			require.NoError(t, replica.Close())
			require.Error(t, replica.Status().Failure, "Close preserves the failure")
		})
	}
}

func TestOpenFailsIfRestoreLeavesBytesUnread(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		storage := NewMemoryStorage()
		replica, view := lone(t, storage, &recordingMachine{}, nil)
		mustPropose(t, replica, view, "xyz")
		require.NoError(t, replica.Checkpoint(t.Context()))
		require.NoError(t, replica.Close())
		_, err := Open(Options{Self: 1, Members: []replication.ReplicaID{1}, Storage: storage, StateMachine: &recordingMachine{leaveBytes: true}})
		require.ErrorContains(t, err, "left 2 bytes")
	})
}

// TestFailedWriteStopsTheReplica checks that an operation whose entry cannot be written has an unknown outcome. The
// replica reports why it stopped, and the process survives.
func TestFailedWriteStopsTheReplica(t *testing.T) { synctest.Test(t, testFailedWriteStopsTheReplica) }

func testFailedWriteStopsTheReplica(t *testing.T) {
	storage := NewMemoryStorage()
	logs := &failingLogs{LogStore: storage.logs}
	storage.logs = logs
	replica, view := lone(t, storage, &recordingMachine{}, nil)
	mustPropose(t, replica, view, "a")
	broken := errors.New("the disk is gone")
	logs.set(broken, nil)
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	result := replication.Propose(ctx, replica, view, []byte("b"))
	require.ErrorIs(t, result.Err, replication.ErrOutcomeUnknown)
	require.NoError(t, ctx.Err())
	require.ErrorIs(t, replica.Status().Failure, broken)
	result = replication.Propose(ctx, replica, view, []byte("c"))
	require.True(t, replication.DidNotHappen(result.Err))
	testutil.Within(t, func() bool {
		return errors.Is(replication.AwaitReadBarrier(ctx, replica, view), replication.ErrClosed)
	}, waitTimeout, time.Millisecond)
	require.NoError(t, replica.Close())
}

// TestFailedTermWriteStopsReplica checks that the failure stops the replica, not the process.
func TestFailedTermWriteStopsReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		storage := NewMemoryStorage()
		replica, _ := lone(t, storage, &recordingMachine{}, nil)
		require.NoError(t, replica.Close())
		broken := errors.New("the disk is gone")
		stable := &failingStable{StableStore: storage.stable, fail: broken}
		storage.stable = stable
		options := Options{
			Self: 1, Members: []replication.ReplicaID{1}, Storage: storage, StateMachine: &recordingMachine{},
			ViewChangeTimeout: 50 * time.Millisecond,
		}
		_, err := Open(options)
		require.ErrorIs(t, err, broken, "the library writes the term when it begins")
		// The next write is the term of its election, followed by its vote.
		for allow := 1; allow <= 2; allow++ {
			stable.set(allow)
			replica, err = Open(options)
			require.NoError(t, err)
			testutil.Within(t, func() bool { return replica.Status().Failure != nil }, waitTimeout, time.Millisecond)
			require.ErrorIs(t, replica.Status().Failure, broken)
			require.False(t, replica.Status().Leading)
			require.NoError(t, replica.Close())
		}
	})
}

// gatedLogs stores nothing until the channel is closed.
type gatedLogs struct {
	hraft.LogStore
	gate <-chan struct{}
}

func (l gatedLogs) StoreLogs(logs []*hraft.Log) error {
	<-l.gate
	return l.LogStore.StoreLogs(logs)
}

// TestFailedEntryReadStopsReplica checks that a follower stops if it cannot read back a stored entry once that is
// committed.
func TestFailedEntryReadStopsReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		storage := NewMemoryStorage()
		replica, view := lone(t, storage, &recordingMachine{}, nil)
		mustPropose(t, replica, view, "a", "b")
		require.NoError(t, replica.Close())
		logs := &failingLogs{LogStore: storage.logs}
		storage.logs = logs
		broken := errors.New("bad sector")
		logs.set(nil, broken)
		_, err := Open(Options{Self: 1, Members: []replication.ReplicaID{1}, Storage: storage, StateMachine: &recordingMachine{}})
		require.ErrorIs(t, err, broken, "the library reads the log when it begins")
		// This entry is readable at startup, but not when it is applied. The new leader first stores its own.
		logs.set(nil, nil)
		opened := make(chan struct{})
		storage.logs = gatedLogs{logs, opened}
		replica, err = Open(Options{
			Self: 1, Members: []replication.ReplicaID{1}, Storage: storage, StateMachine: &recordingMachine{}, ViewChangeTimeout: 100 * time.Millisecond,
		})
		require.NoError(t, err)
		logs.set(nil, broken)
		close(opened)
		testutil.Within(t, func() bool { return replica.Status().Failure != nil }, waitTimeout, time.Millisecond)
		require.ErrorIs(t, replica.Status().Failure, broken)
		require.NoError(t, replica.Close())
	})
}

// TestTheLogIsBounded checks that each snapshot truncates the log to the previous snapshot.
func TestTheLogIsBounded(t *testing.T) { synctest.Test(t, testTheLogIsBounded) }

func testTheLogIsBounded(t *testing.T) {
	storage := NewMemoryStorage()
	replica, view := lone(t, storage, &recordingMachine{}, nil)
	before, proposed := uint64(0), 0
	for range 4 {
		for range 20 {
			mustPropose(t, replica, view, fmt.Sprint("operation ", proposed))
			proposed++
		}
		require.NoError(t, replica.Checkpoint(t.Context()))
		first, err := replica.guard.FirstIndex()
		require.NoError(t, err)
		require.Equal(t, before+1, first)
		before = uint64(replica.Status().Checkpoint)
	}
	require.NoError(t, replica.Close())
	machine := &recordingMachine{}
	lone(t, storage, machine, nil)
	require.Len(t, machine.all(), proposed)
}

// TestOperationCountTriggersSnapshot checks that a snapshot is written after CheckpointEvery operations.
func TestOperationCountTriggersSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		replica, view := lone(t, NewMemoryStorage(), &recordingMachine{}, func(o *Options) { o.CheckpointEvery = 3 })
		mustPropose(t, replica, view, "a", "b", "c")
		testutil.Within(t, func() bool { return replica.Status().Checkpoint > 0 }, waitTimeout, time.Millisecond)
	})
}

// TestOperationBytesTriggerSnapshot checks that a few large operations trigger a snapshot.
func TestOperationBytesTriggerSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		replica, view := lone(t, NewMemoryStorage(), &recordingMachine{}, func(o *Options) { o.CheckpointBytes = 1000 })
		mustPropose(t, replica, view, string(make([]byte, 2000)))
		testutil.Within(t, func() bool { return replica.Status().Checkpoint > 0 }, waitTimeout, time.Millisecond)
	})
}
