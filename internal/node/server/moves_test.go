package server

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/node/budget"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/manage"
	"github.com/viewline/viewline/txn"
)

// observe puts keys, and then watches and scans them until the function that it returns is called. Meanwhile it increments one
// key after the other. Every scan must find all keys, and the watch every increment, once and in order.
func (f *fleet) observe(nodes ...int) (finish func()) {
	const keys = 200
	c, key := f.clerk(clerk.Hooks{}, nodes...), func(i int) string { return fmt.Sprintf("key/%03d", i*37%keys) }
	require.NoError(f, c.Update(f.ctx, func(tx *clerk.Txn) (err error) {
		for i := 0; i < keys && err == nil; i++ {
			err = tx.Put(key(i), []byte("first"))
		}
		return err
	}))
	ctx, stop := context.WithCancel(f.ctx)
	events, written, failed := c.Watch(f.ctx, 0, clerk.WatchOptions{}, clerk.Prefix("key/")), make(chan int, 1), make(chan error, 2)
	go func() {
		var err error
		n := 0
		for ; err == nil && ctx.Err() == nil; n++ {
			err = c.Update(f.ctx, func(tx *clerk.Txn) error {
				found := 0
				for _, err := range tx.Scan(f.ctx, clerk.Prefix("key/"), clerk.ScanOptions{Reverse: n%2 == 0}) {
					if found++; err != nil {
						return err
					}
				}
				if found != keys {
					return fmt.Errorf("a scan found %d of %d keys", found, keys)
				}
				return tx.Put(key(n), fmt.Append(nil, n))
			})
			time.Sleep(150 * time.Millisecond)
		}
		written <- n
		failed <- err
	}()
	go func() {
		n := 0
		for event, err := range events {
			if err == nil && event.OID != "key/end" && (event.OID != key(n) || string(event.Bytes) != fmt.Sprint(n)) {
				err = fmt.Errorf("event %d is %s = %s", n, event.OID, event.Bytes)
			}
			if err != nil || event.OID == "key/end" {
				written <- n
				failed <- err
				return
			}
			n++
		}
	}()
	return func() {
		f.Helper()
		stop()
		n := <-written
		require.NoError(f, <-failed)
		require.NoError(f, c.Put(f.ctx, "key/end", nil))
		require.Equal(f, n, <-written)
		require.NoError(f, <-failed)
	}
}

// moved waits for the moves of a change, and returns the number of slots of each shard.
func (f *fleet) moved(c *manage.Client) func(*manage.Layout, error) []int {
	return func(_ *manage.Layout, err error) (slots []int) {
		f.Helper()
		require.NoError(f, err)
		layout, err := c.WaitForMoves(f.ctx, nil)
		require.NoError(f, err)
		for _, shard := range layout.Shards {
			slots = append(slots, shard.Slots)
		}
		return slots
	}
}

func TestShardsAreAddedAndRemovedUnderLoad(t *testing.T) {
	testutil.SkipUnlessFull(t)
	testutil.RunVirtual(t, "vr", func(t *testing.T) {
		f := newFleet(t, provision.StoreLayout{Shards: 2})
		f.history = 5 * time.Second
		all := f.found(3)
		c, none := f.manager(all...), manage.ChangeOptions{}
		f.settle(c)
		finishLoad, finishObserver := f.load(all...), f.observe(all...)
		_, err := c.Rebalance(f.ctx, none)
		require.ErrorContains(f, err, "viewline upgrade --moves")
		require.Equal(f, []int{256, 256, 256, 256}, f.moved(c)(c.AddShards(f.ctx, 2, none)))
		require.Equal(f, 12, f.copiesOf("shard-"))

		_, err = c.RemoveShards(f.ctx, []uint32{1, 4}, none)
		f.kill(1) // in the middle of the moves
		f.start(1, all...)
		require.Equal(f, []int{0, 512, 512, 0}, f.moved(c)(nil, err))
		f.await(c, "the shards are deleted", func(*manage.Status) bool { return f.copiesOf("shard-") == 6 })
		finishLoad()
		finishObserver()

		_, err = f.clerk(clerk.Hooks{}, all...).Outcome(f.ctx, txn.Attempt{ID: txn.TxnID{Sequence: 1, Home: 1}, Number: 1, TS: 1})
		require.ErrorIs(f, err, clerk.ErrOutcomeForgotten)
		layout, err := c.AddShards(f.ctx, 1, manage.ChangeOptions{DryRun: true})
		require.NoError(f, err)
		require.EqualValues(f, 5, layout.Shards[2].ID, "ids are not reused")
	})
}

func onBothBackends(t *testing.T, layout provision.StoreLayout, scenario func(*fleet)) {
	for _, layout.Backend = range []string{config.BackendVR, config.BackendRaft} {
		testutil.RunVirtual(t, layout.Backend, func(t *testing.T) { scenario(newFleet(t, layout)) })
	}
}

// withRaftInFull is like onBothBackends, but leaves Raft to the full size. Another test must cover the feature on Raft.
func withRaftInFull(t *testing.T, layout provision.StoreLayout, scenario func(*fleet)) {
	onBothBackends(t, layout, func(f *fleet) {
		if f.layout.Backend == config.BackendRaft {
			testutil.SkipUnlessFullOrRace(f.T)
		}
		scenario(f)
	})
}

func TestRangesAreSplitMovedAndMerged(t *testing.T) {
	onBothBackends(t, provision.StoreLayout{Shards: 2, Placement: "range", Splits: []string{"m"}}, func(f *fleet) {
		f.start(1)
		c, none := f.manager(1), manage.ChangeOptions{}
		finish := f.observe(1)
		require.NoError(f, c.EnableMoves(f.ctx, none))
		require.Equal(f, []int{1, 2}, f.moved(c)(c.Split(f.ctx, "key/100", 2, none)))
		require.Equal(f, []int{2, 2}, f.moved(c)(c.Split(f.ctx, "key/150", 1, none)))
		f.kill(1)
		f.start(1)
		require.Equal(f, []int{1, 2}, f.moved(c)(c.Merge(f.ctx, "key/150", none, nil)))
		require.Equal(f, []int{1, 1}, f.moved(c)(c.Merge(f.ctx, "m", none, nil)))
		_, err := c.Merge(f.ctx, "key/100", none, nil)
		require.ErrorContains(f, err, "at least two ranges")
		finish()
	})
}

// The clients read from a shard that takes no part in the move.
func TestAMoveIsPacedOnlyBesideClients(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	layout := provision.StoreLayout{Shards: 3, Placement: "range", Splits: []string{"m", "x"}}
	onBothBackends(t, layout, func(f *fleet) {
		f.start(1)
		c, k := f.manager(1), f.clerk(clerk.Hooks{}, 1)
		require.NoError(f, c.EnableMoves(f.ctx, manage.ChangeOptions{}))
		for i := range 100 { // a page each
			require.NoError(f, k.Put(f.ctx, fmt.Sprint("key", i), make([]byte, 256<<10)))
		}
		moveTo := func(shard uint32, meanwhile func()) time.Duration {
			time.Sleep(5 * time.Second)
			done := func() uint64 { return f.nodes[1].node.localOf(0).describe().GetCounters()["moves.done"] }
			began, before := time.Now(), done()
			_, err := c.MoveSlots(f.ctx, []int{0}, shard, manage.ChangeOptions{})
			require.NoError(f, err)
			for ; done() == before; time.Sleep(20 * time.Millisecond) {
				require.NoError(f, f.ctx.Err())
				meanwhile()
			}
			return time.Since(began)
		}
		idle := moveTo(2, func() {})
		loaded := moveTo(1, func() {
			_, err := k.GetLatest(f.ctx, "z")
			require.ErrorIs(f, err, clerk.ErrNotFound)
		})
		f.Logf("%v idle, and %v beside clients", idle, loaded)
		require.Less(f, 2*idle, loaded)
	})
}

// The sizes of a partedMove. Its source has about five parts.
const (
	partedKeys, partedValueBytes = 512, 1000
	partBytes                    = 64 << 10
)

// partedMove is one node that moves all slots of shard 1 to shard 2, in several parts.
type partedMove struct {
	*fleet
	options StoreOptions
	client  *manage.Client
	// source and data are the data bytes of shard 1, and of both shards, before the move.
	source, data int
}

func startPartedMove(f *fleet, memoryBudget int64) *partedMove {
	m := &partedMove{fleet: f, options: f.options(1)}
	m.options.Node.test.memoryBudget, m.options.Node.test.movePartBytes = memoryBudget, partBytes
	m.options.Node.Tuning.withoutSpilling = memoryBudget > 0
	require.NoError(f, f.launch(1, m.options)())
	require.NoError(f, f.clerk(clerk.Hooks{}, 1).Update(f.ctx, func(tx *clerk.Txn) (err error) {
		for i := 0; i < partedKeys && err == nil; i++ {
			err = tx.Put(fmt.Sprint("key", i), make([]byte, partedValueBytes))
		}
		return err
	}))
	m.client = f.manager(1)
	require.NoError(f, m.client.EnableMoves(f.ctx, manage.ChangeOptions{}))
	time.Sleep(2 * budget.MemoryInterval)
	m.source, m.data = m.counter(1, "data_bytes"), m.dataBytes()
	f.network.SetLatency(5 * time.Millisecond) // so that runUntil sees every step
	slots := make([]int, txn.SlotCount)
	for slot := range slots {
		slots[slot] = slot
	}
	_, err := m.client.MoveSlots(f.ctx, slots, 2, manage.ChangeOptions{})
	require.NoError(f, err)
	return m
}

func (m *partedMove) counter(group uint32, name string) int {
	return int(m.nodes[1].node.localOf(group).describe().GetCounters()[name])
}

func (m *partedMove) dataBytes() int { return m.counter(1, "data_bytes") + m.counter(2, "data_bytes") }

// runUntil waits for a condition, and returns the most bytes that both shards had meanwhile.
func (m *partedMove) runUntil(done func() bool) (duplicated int) {
	for ; !done(); time.Sleep(5 * time.Millisecond) {
		require.NoError(m, m.ctx.Err())
		duplicated = max(duplicated, m.dataBytes()-m.data)
	}
	return duplicated
}

// inThirdPart reports whether two parts have moved, and the target has keys of the third.
func (m *partedMove) inThirdPart() bool {
	return m.counter(0, "moves.done") == 2 && m.dataBytes() > m.data
}

func (m *partedMove) requireEveryKeyOnce() {
	require.Equal(m, m.data, m.dataBytes())
	require.NoError(m, m.clerk(clerk.Hooks{}, 1).View(m.ctx, func(s *clerk.Snapshot) error {
		found := 0
		for object, err := range s.Scan(m.ctx, clerk.Range{}, clerk.ScanOptions{}) {
			require.NoError(m, err)
			require.Len(m, object.Value, partedValueBytes)
			found++
		}
		require.Equal(m, partedKeys, found)
		return nil
	}))
}

func TestOnlyOnePartIsStoredTwiceOrCopiedAgain(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	onBothBackends(t, provision.StoreLayout{Shards: 2}, func(f *fleet) {
		const partMax = partBytes * 4 / 3 // slots differ in size
		m := startPartedMove(f, 0)
		duplicated := m.runUntil(m.inThirdPart)
		copied := m.counter(0, "moved_bytes")
		f.kill(1)
		require.NoError(f, f.launch(1, m.options)())
		duplicated = max(duplicated, m.runUntil(func() bool { return m.counter(2, "slots") == txn.SlotCount }))
		require.Equal(f, []int{0, 1024}, f.moved(m.client)(nil, nil))
		require.Equal(f, 1, m.counter(0, "moves.cancelled"))
		require.Less(f, copied+m.counter(0, "moved_bytes"), m.source+partMax)
		require.InDelta(f, partBytes, duplicated, partMax-partBytes)
		m.requireEveryKeyOnce()
	})
}

func TestCancellingKeepsThePartsThatHaveMoved(t *testing.T) {
	testutil.SkipUnlessFull(t)
	testutil.RunVirtual(t, "vr", func(t *testing.T) {
		m := startPartedMove(newFleet(t, provision.StoreLayout{Shards: 2}), 0)
		m.runUntil(m.inThirdPart)
		layout, err := m.client.Layout(m.ctx)
		require.NoError(t, err)
		require.Len(t, layout.Moves, 2)
		require.True(t, layout.Moves[0].Begun)
		require.Equal(t, len(layout.Moves[0].Slots)+len(layout.Moves[1].Slots), m.counter(0, "slots_to_move"))

		slots := m.moved(m.client)(m.client.CancelMoves(m.ctx, manage.ChangeOptions{}))
		require.Contains(t, []int{len(layout.Moves[1].Slots), layout.Shards[0].Slots}, slots[0], "the third part is done or cancelled")
		require.Zero(t, m.counter(0, "slots_to_move"))
		m.requireEveryKeyOnce()
	})
}

// The part that is in flight records its failure after the cancellation.
func TestCancellingSucceedsAlthoughThePartFails(t *testing.T) {
	onBothBackends(t, provision.StoreLayout{Shards: 2}, func(f *fleet) {
		m := startPartedMove(f, 0)
		m.runUntil(func() bool { return m.dataBytes() > m.data })
		_, err := m.client.CancelMoves(f.ctx, manage.ChangeOptions{})
		require.NoError(f, err)
		f.kill(1)
		require.NoError(f, f.launch(1, m.options)())
		layout, err := m.client.WaitForMoves(f.ctx, nil)
		require.NoError(f, err)
		require.NotEmpty(f, layout.Failure)
	})
}

func TestAMoveIntoAFullShardIsAbandoned(t *testing.T) {
	onBothBackends(t, provision.StoreLayout{Shards: 2}, func(f *fleet) {
		m := startPartedMove(f, 1<<20)
		layout, err := m.client.WaitForMoves(f.ctx, nil)
		require.ErrorIs(f, err, manage.ErrRefused)
		require.ErrorContains(f, err, "slots that have moved stay: shard 2 is full")
		_, err = f.manager(1).WaitForMoves(f.ctx, nil)
		require.ErrorContains(f, err, "shard 2 is full", "a wait that begins too late to see the goal")
		require.Positive(f, m.counter(0, "moves.done"))
		require.Positive(f, layout.Shards[0].Slots)
		require.Equal(f, m.counter(1, "slots"), layout.Shards[0].Slots)
		m.requireEveryKeyOnce()
	})
}

func TestALostShardWithoutSlotsCanBeRemoved(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	runFleet(t, config.BackendVR, func(f *fleet) {
		f.start(1)
		require.NoError(f, f.stop(1))
		f.start(1, 1)
		f.start(2, 1)
		c, none := f.manager(1), manage.ChangeOptions{}
		f.settle(c)
		require.NoError(f, c.EnableMoves(f.ctx, none))
		_, err := c.AddShards(f.ctx, 1, none)
		require.NoError(f, err)
		_, err = c.CancelMoves(f.ctx, none)
		require.Equal(f, []int{1024, 0}, f.moved(c)(nil, err))
		f.settle(c)
		require.Contains(f, strings.Join(f.replicasOn(2), " "), "shard-2-")
		f.kill(2)
		_, err = c.MoveSlots(f.ctx, []int{0}, 2, none) // it cannot end, because the lost shard cannot drop its copy
		require.NoError(f, err)
		time.Sleep(time.Second)
		_, err = c.RemoveShards(f.ctx, []uint32{2}, none)
		require.NoError(f, err)
		f.await(c, "the node is suspect", func(s *manage.Status) bool { return s.Node(f.address(2)).Health == manage.Suspect })
		time.Sleep(time.Minute)
		layout, err := c.Layout(f.ctx)
		require.NoError(f, err)
		require.Len(f, layout.Shards, 2, "it may return with undecided transactions")
		require.Contains(f, layout.Stage, "waiting for shard 2")
		require.EqualValues(f, 1, f.nodes[1].node.localOf(0).describe().GetCounters()["slots_to_move"])
		_, err = c.Remove(f.ctx, f.address(2), manage.ChangeOptions{Force: true})
		require.NoError(f, err)
		f.settle(c)
		layout, err = c.Layout(f.ctx)
		require.NoError(f, err)
		require.Len(f, layout.Shards, 1)
	})
}
