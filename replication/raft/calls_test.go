package raft

import (
	"io"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testutil"
	"github.com/viewline/viewline/replication"
)

// leaver is a state machine of which one function ends its goroutine, as one does that uses testify's require, or returns nothing.
type leaver struct {
	notes
	apply, snapshot, write, nothing bool
}

func (l *leaver) Apply(first replication.OpNumber, operations [][]byte) [][]byte {
	if l.apply {
		runtime.Goexit()
	}
	return l.notes.Apply(first, operations)
}

func (l *leaver) Snapshot() (replication.Snapshot, error) {
	switch {
	case l.snapshot:
		runtime.Goexit()
	case l.write:
		return leaving{}, nil
	case l.nothing:
		return nil, nil //nolint:nilnil // this is the mistake
	}
	return l.notes.Snapshot()
}

type leaving struct{}

func (leaving) WriteTo(io.Writer) (int64, error) { runtime.Goexit(); return 0, nil }
func (leaving) Release()                         {}

// TestFunctionsThatDoNotReturn stop the replica with an error that names them; everybody has an answer, and Close returns.
func TestFunctionsThatDoNotReturn(t *testing.T) {
	for says, machine := range map[string]*leaver{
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

// TestAnAnswerThatEndsItsGoroutine is the caller's own loss: the others have theirs, and Close returns.
func TestAnAnswerThatEndsItsGoroutine(t *testing.T) {
	synctest.Test(t, testAnAnswerThatEndsItsGoroutine)
}

func testAnAnswerThatEndsItsGoroutine(t *testing.T) {
	replica, view := lone(t, NewMemoryStorage(), &notes{}, nil)
	for range 3 {
		replica.Submit(view, []byte("a"), func(replication.Result) { runtime.Goexit() })
		mustPropose(t, replica, view, "b")
		replica.ReadBarrier(view, func(error) { runtime.Goexit() })
		require.NoError(t, replication.AwaitReadBarrier(t.Context(), replica, view))
	}
	require.NoError(t, replica.Close())
}

// slow is a state machine that takes long for each operation, and for each piece that it restores.
type slow struct {
	notes
	each    time.Duration
	begun   sync.Once
	started chan struct{} // closed when it has begun with one
}

func (s *slow) Apply(first replication.OpNumber, operations [][]byte) [][]byte {
	s.begun.Do(func() { close(s.started) })
	time.Sleep(time.Duration(len(operations)) * s.each)
	return s.notes.Apply(first, operations)
}

func (s *slow) Restore(r io.Reader) error {
	s.begun.Do(func() { close(s.started) })
	for piece := make([]byte, 1); ; time.Sleep(s.each) {
		if _, err := r.Read(piece); err != nil {
			return err // the end too: no test comes that far
		}
	}
}

// TestCloseDoesNotWaitForAllThatIsCommitted: what waits has an unknown outcome, and is applied when the replica is opened again.
func TestCloseDoesNotWaitForAllThatIsCommitted(t *testing.T) {
	synctest.Test(t, testCloseDoesNotWaitForAllThatIsCommitted)
}

func testCloseDoesNotWaitForAllThatIsCommitted(t *testing.T) {
	storage, machine := NewMemoryStorage(), &slow{each: 200 * time.Millisecond, started: make(chan struct{})}
	replica, view := lone(t, storage, machine, func(o *Options) { o.BatchEntriesMax = 1 })
	const count = 100 // 20 seconds
	results := make(chan replication.Result, count)
	for range count {
		replica.Submit(view, []byte("a"), func(result replication.Result) { results <- result })
	}
	<-machine.started
	require.Eventually(t, func() bool { return replica.raft.CommitIndex() >= count }, patience, time.Millisecond)
	began := time.Now()
	require.NoError(t, replica.Close())
	require.Less(t, time.Since(began), 10*time.Second)
	require.Len(t, results, count)
	done := len(machine.all())
	again := &notes{}
	replica, _ = lone(t, storage, again, nil)
	require.Greater(t, len(again.all()), done)
	require.NoError(t, replica.Close())
}

// TestCloseDoesNotWaitForRestore: the state that it reads ends with an error.
func TestCloseDoesNotWaitForRestore(t *testing.T) { synctest.Test(t, testCloseDoesNotWaitForRestore) }

func testCloseDoesNotWaitForRestore(t *testing.T) {
	machine, p := &slow{each: 20 * time.Millisecond, started: make(chan struct{})}, newPuppet(t)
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
