package vr

import (
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr/core"
)

// The queue behaves like a plain slice.
func TestProposalQueueAgainstASlice(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var queue proposalQueue
	var model []pendingProposal
	view, op := core.ViewNumber(1), core.OpNumber(0)
	for step := range 20_000 {
		switch random.IntN(6) {
		case 0, 1, 2:
			op++
			queue.push(pendingProposal{view: view, op: op, size: step})
			model = append(model, pendingProposal{view: view, op: op, size: step})
		case 3, 4:
			if len(model) == 0 {
				require.Nil(t, queue.first())
				continue
			}
			require.Equal(t, model[0], *queue.first())
			require.Equal(t, model[0], queue.pop())
			model = model[1:]
		case 5:
			if random.IntN(10) > 0 {
				continue
			}
			first := op - min(op, core.OpNumber(random.IntN(20)))
			last := first + core.OpNumber(random.IntN(10))
			taken := queue.takeRange(first, last)
			within := func(p pendingProposal) bool { return p.op >= first && p.op <= last }
			require.Equal(t, len(model)-len(slices.DeleteFunc(slices.Clone(model), within)), len(taken))
			model = slices.DeleteFunc(model, within)
			if random.IntN(4) == 0 {
				view, op = view+1, op-min(op, 3)
				require.Len(t, queue.takeAll(), len(model))
				model = nil
			}
		}
		require.Len(t, queue.queue[queue.head:], len(model))
	}
	require.Less(t, cap(queue.queue), 20_000, "memory is reused")
}

// fixedResults is a state machine that returns these results.
type fixedResults [][]byte

func (r fixedResults) Apply(replication.OpNumber, [][]byte) [][]byte { return r }
func (fixedResults) Snapshot() (replication.Snapshot, error)         { return nil, nil }
func (fixedResults) Restore(io.Reader) error                         { return nil }

// Another primary's operation at the op-number of a local proposal does not complete that proposal.
func TestAnotherPrimarysEntryCompletesNoProposal(t *testing.T) {
	values := [][]byte{{4}, {5}, {6}, {7}}
	r := &Replica{options: Options{StateMachine: fixedResults(values)}.withDefaults()}
	r.mailbox = newMailbox(r.options)
	o := &eventLoop{Replica: r}
	got := map[core.OpNumber]replication.Result{}
	propose := func(view core.ViewNumber, op core.OpNumber) {
		require.NoError(t, r.mailbox.putProposal(proposal{operation: []byte("1234")}))
		o.pending.push(pendingProposal{view: view, op: op, size: 4, done: func(result replication.Result) {
			require.NotContains(t, got, op, "answered twice")
			got[op] = result
		}})
	}
	for op := core.OpNumber(5); op <= 9; op++ {
		propose(3, op)
	}
	run := applyBatch{Replica: r, entries: []core.Entry{{Op: 4, View: 2}, {Op: 5, View: 3}, {Op: 6, View: 3}, {Op: 7, View: 4}}}
	run.callers = o.takeCallers(run.entries)
	require.NoError(t, run.run())
	require.Equal(t, replication.Result{Op: 5, Value: []byte{5}}, got[5])
	require.Equal(t, replication.Result{Op: 6, Value: []byte{6}}, got[6])
	for op := core.OpNumber(7); op <= 9; op++ {
		require.ErrorIs(t, got[op].Err, replication.ErrOutcomeUnknown)
	}
	require.Nil(t, o.pending.first())
	require.Zero(t, r.mailbox.operations)
	require.Zero(t, r.mailbox.operationBytes)
}

func TestMailboxDropsMessagesAboveItsBounds(t *testing.T) {
	m := newMailbox(Options{MessagesMax: 3, MessagesBytesMax: 100}.withDefaults())
	require.True(t, m.putMessage(core.Message{}, 1))
	require.True(t, m.putMessage(core.Message{}, 1000), "a small one does not keep it out")
	require.False(t, m.putMessage(core.Message{}, 1))
	<-m.wake
	require.Len(t, m.take(work{}).messages, 2)
	for range 3 {
		require.True(t, m.putMessage(core.Message{}, 10))
	}
	require.False(t, m.putMessage(core.Message{}, 10))
	<-m.wake
	rest := m.close(replication.ErrClosed)
	require.Len(t, rest.messages, 3)
	require.False(t, m.putMessage(core.Message{}, 10))
	require.ErrorIs(t, m.putProposal(proposal{}), replication.ErrClosed)
	require.ErrorIs(t, m.putRead(read{}), replication.ErrClosed)
	require.ErrorIs(t, m.putCheckpoint(nil), replication.ErrClosed)
	require.Empty(t, m.close(errors.New("later")).messages)
	require.ErrorIs(t, m.putRead(read{}), replication.ErrClosed, "the first reason stays")
}

func TestMailboxBoundsCheckpoints(t *testing.T) {
	m := newMailbox(Options{}.withDefaults())
	for range checkpointsMax {
		require.NoError(t, m.putCheckpoint(nil))
	}
	require.ErrorIs(t, m.putCheckpoint(nil), replication.ErrOverloaded)
}

// A long queue with a steady flow is compacted only occasionally, and its memory stays bounded.
func TestProposalQueueCompactionIsAmortized(t *testing.T) {
	var queue proposalQueue
	const length, turns = 1000, 100_000
	for op := range core.OpNumber(length) {
		queue.push(pendingProposal{op: op})
	}
	moved := 0
	for op := range core.OpNumber(turns) {
		require.Equal(t, op, queue.pop().op)
		before := queue.head
		queue.push(pendingProposal{op: op + length})
		if queue.head < before {
			moved++
		}
	}
	require.Positive(t, moved)
	require.Less(t, moved, 3*turns/length)
	require.LessOrEqual(t, cap(queue.queue), 4*length)
}

// A request that the event loop has not taken yet can be withdrawn, and never happens.
func TestQueuedReconfigurationCanBeWithdrawn(t *testing.T) {
	m := newMailbox(Options{}.withDefaults())
	first, second := &reconfiguration{}, &reconfiguration{}
	require.NoError(t, m.putReconfiguration(first))
	require.NoError(t, m.putReconfiguration(second))
	require.True(t, m.withdraw(first))
	require.False(t, m.withdraw(first))
	require.Equal(t, []*reconfiguration{second}, m.take(work{}).reconfigurations)
	require.False(t, m.withdraw(second))
	for range reconfigurationsMax {
		require.NoError(t, m.putReconfiguration(first))
	}
	require.ErrorIs(t, m.putReconfiguration(first), replication.ErrOverloaded)
	m.close(replication.ErrClosed)
	require.ErrorIs(t, m.putReconfiguration(first), replication.ErrClosed)
}

// Converting a member to the core's type and back loses nothing.
func TestMemberConversionRoundTrips(t *testing.T) {
	members := []replication.Member{{ID: 1, Address: "a:1"}, {ID: 7, Incarnation: 3, Address: "b:2"}, {ID: 9, Witness: true}}
	shuffled := []replication.Member{members[2], members[0], members[1]}
	require.Equal(t, members, describeMembership(core.Membership{Members: coreMembers(shuffled)}).Members)
}

// TestExecutorQueueIsBounded: a backup whose state machine is far behind accepts no more operations, but all
// other messages.
func TestExecutorQueueIsBounded(t *testing.T) {
	e := newExecutor(nil)
	e.enqueue(task{bytes: 60, superfluous: true})
	require.False(t, e.isFull(100))
	e.enqueue(task{bytes: 40})
	require.True(t, e.isFull(100))
	e.replace(task{}, nil)
	require.False(t, e.isFull(100), "a fetched checkpoint replaces the queued operations")
	o := &eventLoop{Replica: &Replica{}, executor: e, observed: core.ReplicaStatus{Status: core.StatusNormal}}
	require.NoError(t, o.apply([]core.Entry{{Op: 1}, {Op: 2}}))
	require.True(t, e.isFull(200), "operations without a payload count too")
	require.True(t, o.addsApplyWork(&core.Message{Kind: core.KindPrepare}))
	require.False(t, o.addsApplyWork(&core.Message{Kind: core.KindCommit}))
	o.observed.Status = core.StatusViewChange
	require.False(t, o.addsApplyWork(&core.Message{Kind: core.KindNewState}), "a view change needs its log")
}

// After the state machine has failed, queued notifications are dropped, even before the event loop learns of the
// failure.
func TestExecutorDropsNotificationsAfterAFailure(t *testing.T) {
	r := &Replica{env: env.Machine(), mailbox: newMailbox(Options{}.withDefaults())}
	e := newExecutor(r)
	r.jobs.Go(r.env, e.run)
	defer close(e.wake)
	e.enqueue(task{run: func() error { return errStateMachine }})
	<-r.mailbox.wake
	dropped := make(chan error, 1)
	e.after(func() { dropped <- nil }, func(err error) { dropped <- err })
	require.ErrorIs(t, <-dropped, errStateMachine)
	require.ErrorIs(t, r.mailbox.take(work{}).failure, errStateMachine)
}

// A RECONFIGURATION queued behind a slow Apply must not lower the applied op-number after a Restore has replaced both.
func TestAppliedOpNumberNeverDecreases(t *testing.T) {
	o := &eventLoop{Replica: &Replica{}, executor: newExecutor(&Replica{env: env.Machine()})}
	o.executor.busy = true // with an Apply
	require.NoError(t, o.apply([]core.Entry{{Op: 1, Kind: core.EntryReconfiguration}}))
	o.executor.replace(task{run: func() error { o.applied.Store(9); return nil }}, errDropped)
	close(o.executor.wake)
	o.executor.run()
	require.EqualValues(t, 9, o.applied.Load())
}

// slowStorage notes the order in which writes end. Entries take a second.
type slowStorage struct {
	Storage
	ended []string
}

func (s *slowStorage) Write(batch Batch) error {
	if len(batch.Entries) > 0 {
		time.Sleep(time.Second)
		s.ended = append(s.ended, "entries")
		return nil
	}
	s.ended = append(s.ended, "hard state")
	return nil
}

// A write that cannot be deferred waits for the deferred ones. Otherwise a new view could become durable before the
// entries of the previous view.
func TestWritesKeepTheirOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &slowStorage{}
		o := &eventLoop{Replica: &Replica{env: env.Machine(), options: Options{Storage: s}, mailbox: newMailbox(Options{})}}
		o.writeDeferred(Batch{Entries: []core.Entry{{Op: 1}}, Sync: true})
		require.NoError(t, o.persist(&core.Ready{HardState: &core.HardState{View: 2}, MustSync: true}))
		time.Sleep(2 * time.Second)
		require.Equal(t, []string{"entries", "hard state"}, s.ended)
	})
}
