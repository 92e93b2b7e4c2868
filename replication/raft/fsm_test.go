package raft

import (
	"io"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication"
)

// exitingMachine is a state machine with one method that exits its goroutine, as testify's require does, or returns
// nil.
type exitingMachine struct {
	recordingMachine
	apply, snapshot, write, nothing bool
}

func (m *exitingMachine) Apply(first replication.OpNumber, operations [][]byte) [][]byte {
	if m.apply {
		runtime.Goexit()
	}
	return m.recordingMachine.Apply(first, operations)
}

func (m *exitingMachine) Snapshot() (replication.Snapshot, error) {
	switch {
	case m.snapshot:
		runtime.Goexit()
	case m.write:
		return exitingSnapshot{}, nil
	case m.nothing:
		return nil, nil //nolint:nilnil // the bug under test
	}
	return m.recordingMachine.Snapshot()
}

type exitingSnapshot struct{}

func (exitingSnapshot) WriteTo(io.Writer) (int64, error) { runtime.Goexit(); return 0, nil }
func (exitingSnapshot) Release()                         {}

// TestGoexitInStateMachineStopsReplica checks that a state machine method that exits its goroutine stops the replica
// with an error that names the method. All callers get a result, and Close returns.
func TestGoexitInStateMachineStopsReplica(t *testing.T) {
	for says, machine := range map[string]*exitingMachine{
		"Apply did not return":                              {apply: true},
		"Snapshot did not return":                           {snapshot: true},
		"WriteTo of a Snapshot did not return":              {write: true},
		"Snapshot returned neither a snapshot nor an error": {nothing: true},
	} {
		testutil.RunVirtual(t, says, func(t *testing.T) {
			replica, view := lone(t, NewMemoryStorage(), machine, nil)
			result := replication.Propose(t.Context(), replica, view, []byte("x"))
			if machine.apply {
				require.ErrorIs(t, result.Err, replication.ErrOutcomeUnknown)
			}
			require.ErrorContains(t, replica.Checkpoint(t.Context()), says)
			require.ErrorContains(t, replica.Status().Failure, says)
			require.NoError(t, replica.Close())
		})
	}
}

// TestGoexitInCallbackAffectsNoOtherCaller checks that other callers get their results, and Close returns.
func TestGoexitInCallbackAffectsNoOtherCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		replica, view := lone(t, NewMemoryStorage(), &recordingMachine{}, nil)
		for range 3 {
			replica.Submit(view, []byte("a"), func(replication.Result) { runtime.Goexit() })
			mustPropose(t, replica, view, "b")
			replica.ReadBarrier(view, func(error) { runtime.Goexit() })
			require.NoError(t, replication.AwaitReadBarrier(t.Context(), replica, view))
		}
		require.NoError(t, replica.Close())
	})
}

// slowMachine is a state machine with slow Apply and Restore.
type slowMachine struct {
	recordingMachine
	each    time.Duration
	begun   sync.Once
	started chan struct{} // closed when the first slow call starts
}

func (s *slowMachine) Apply(first replication.OpNumber, operations [][]byte) [][]byte {
	s.begun.Do(func() { close(s.started) })
	time.Sleep(time.Duration(len(operations)) * s.each)
	return s.recordingMachine.Apply(first, operations)
}

func (s *slowMachine) Restore(r io.Reader) error {
	s.begun.Do(func() { close(s.started) })
	for piece := make([]byte, 1); ; time.Sleep(s.each) {
		if _, err := r.Read(piece); err != nil {
			return err // also at EOF, which no test reaches
		}
	}
}

// TestCloseDoesNotWaitForApply checks that pending operations have an unknown outcome, and are applied after a restart.
func TestCloseDoesNotWaitForApply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		storage, machine := NewMemoryStorage(), &slowMachine{each: 200 * time.Millisecond, started: make(chan struct{})}
		replica, view := lone(t, storage, machine, func(o *Options) { o.BatchEntriesMax = 1 })
		const count = 100 // 20 seconds
		results := make(chan replication.Result, count)
		for range count {
			replica.Submit(view, []byte("a"), func(result replication.Result) { results <- result })
		}
		<-machine.started
		testutil.Within(t, func() bool { return replica.raft.CommitIndex() >= count }, waitTimeout, time.Millisecond)
		began := time.Now()
		require.NoError(t, replica.Close())
		require.Less(t, time.Since(began), 10*time.Second)
		require.Len(t, results, count)
		done := len(machine.all())
		again := &recordingMachine{}
		replica, _ = lone(t, storage, again, nil)
		require.Greater(t, len(again.all()), done)
		require.NoError(t, replica.Close())
	})
}

// TestCloseDoesNotWaitForRestore checks that Close makes the reader given to Restore fail.
func TestCloseDoesNotWaitForRestore(t *testing.T) { synctest.Test(t, testCloseDoesNotWaitForRestore) }

func testCloseDoesNotWaitForRestore(t *testing.T) {
	machine, p := &slowMachine{each: 20 * time.Millisecond, started: make(chan struct{})}, newScriptedTransport(t)
	replica, err := Open(Options{
		Self: 2, Members: three(), Storage: left(t), StateMachine: machine, Transport: p, ViewChangeTimeout: time.Hour,
	})
	require.NoError(t, err)
	p.ask(p.snapshot(9, 3, string(make([]byte, 5000)))) // 100 seconds
	<-machine.started
	began := time.Now()
	require.NoError(t, replica.Close())
	require.Less(t, time.Since(began), 10*time.Second)
	require.NoError(t, replica.Status().Failure)
}

// pausingMachine is a state machine whose Apply takes a second.
type pausingMachine struct{ recordingMachine }

func (m *pausingMachine) Apply(first replication.OpNumber, operations [][]byte) [][]byte {
	defer time.Sleep(time.Second)
	return m.recordingMachine.Apply(first, operations)
}

// A state machine may request a checkpoint because of the operations that it is applying.
func TestCheckpointIncludesTheOperationsBeingApplied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		machine := &pausingMachine{}
		replica, view := lone(t, NewMemoryStorage(), machine, nil)
		mustPropose(t, replica, view, "a")
		require.NoError(t, replica.Checkpoint(t.Context()))
		before := replica.Status().Checkpoint

		replica.Submit(view, []byte("b"), func(replication.Result) {})
		synctest.Wait()
		require.Equal(t, []string{"a", "b"}, machine.all())
		require.NoError(t, replica.Checkpoint(t.Context()))
		require.Equal(t, before+1, replica.Status().Checkpoint)
	})
}
