package server

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/node/budget"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/manage"
	"github.com/viewline/viewline/txn"
)

func TestOnlyMemoryAutoUsesTheShare(t *testing.T) {
	for memory, want := range map[config.Size]int64{config.MemoryAuto: 7, 5 << 30: 5 << 30, 0: 0} {
		r := &localReplica{config: &config.NodeConfig{Memory: memory}, data: datadir.NewPlace("", "")}
		require.Equal(t, want, r.memoryMax(7))
	}
}

func TestShardsSpillOneByOneAndJoinSmallNodes(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onBothBackends(t, provision.StoreLayout{Shards: 2}, func(f *fleet) {
		const memory, valueBytes = 1 << 20, 16 << 10
		start := func(node int, memory int64, join ...int) {
			options := f.options(node, join...)
			options.Node.test.memoryBudget = memory
			require.NoError(f, f.launch(node, options)())
		}
		spilledOn := func(node int) (count int) {
			for shard := range uint32(2) {
				count += int(f.nodes[node].node.localOf(1 + shard).describe().GetCounters()["spilled"])
			}
			return count
		}
		start(1, memory)
		require.NoError(f, f.stop(1))
		start(1, memory, 1)
		k, written := f.clerk(clerk.Hooks{}, 1), 0
		for want, total := range []int{memory * 13 / 16, memory, 4 * memory} {
			for ; written < total; written += valueBytes {
				require.NoError(f, k.Put(f.ctx, fmt.Sprint(written), make([]byte, valueBytes)))
				time.Sleep(budget.MemoryInterval / 4)
			}
			time.Sleep(3 * budget.MemoryInterval)
			require.Equal(f, want, spilledOn(1))
		}
		start(2, memory, 1)
		start(3, memory, 1)
		f.settle(f.manager(1))
		require.Equal(f, 6, f.copiesOf("shard-"))

		require.NoError(f, f.stop(3))
		start(3, 4*memory, 1)
		require.Equal(f, 2, spilledOn(3), "each would fit into half of the budget, but not both")
		require.NoError(f, f.stop(3))
		start(3, 32*memory, 1)
		require.Zero(f, spilledOn(3))
	})
}

func TestALargeShardAcceptsInsertsAfterAShardIsAdded(t *testing.T) {
	runFleet(t, config.BackendVR, func(f *fleet) {
		f.start(1)
		require.NoError(f, f.stop(1))
		options := f.options(1, 1)
		options.Node.test.memoryBudget, options.Node.Tuning.withoutSpilling = 1<<20, true
		require.NoError(f, f.launch(1, options)())
		c, k, none := f.manager(1), f.clerk(clerk.Hooks{}, 1), manage.ChangeOptions{}
		require.NoError(f, k.Put(f.ctx, "large", make([]byte, 700<<10)))
		f.settle(c)
		require.NoError(f, c.EnableMoves(f.ctx, none))
		_, err := c.AddShards(f.ctx, 1, none)
		require.NoError(f, err)
		require.Equal(f, []int{1024, 0}, f.moved(c)(c.CancelMoves(f.ctx, none)))
		f.await(c, "the shard exists", func(*manage.Status) bool { return f.copiesOf("shard-") == 2 })
		time.Sleep(2 * budget.MemoryInterval)

		require.NoError(f, k.Put(f.ctx, "fits", make([]byte, 100<<10)))
		require.ErrorIs(f, k.Put(f.ctx, "takes the other shard's share", make([]byte, 150<<10)), txn.ErrLimit)
	})
}

func TestCheckpointsFollowTheBudget(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	for name, test := range map[string]struct {
		layout       provision.StoreLayout
		memory       int64
		every        uint64
		loaded, idle uint64 // the checkpoints after 2.2 MB of writes, and after a pause
	}{
		"a large machine":     {memory: 8 << 30},
		"a small machine":     {memory: 16 << 20, loaded: 2, idle: 3},
		"more shards":         {layout: spilledLayout(), memory: 16 << 20, loaded: 4, idle: 5},
		"a configured number": {memory: 16 << 20, every: 10_000},
	} {
		onBothBackends(t, test.layout, func(f *fleet) {
			f.history = 4 * time.Second
			f.adjust = func(o *NodeOptions) { o.test.memoryBudget, o.Tuning.CheckpointEvery = test.memory, test.every }
			f.start(1)
			k := f.clerk(clerk.Hooks{}, 1)
			checkpoints := func() uint64 {
				return f.nodes[1].node.localOf(1).hosted.Load().Replicator.Status().Counters["checkpoints"]
			}
			require.NoError(f, k.Put(f.ctx, "a", nil))
			time.Sleep(time.Second)
			for n := range 4 { // overwrites would cause further checkpoints, to free their space
				require.NoError(f, k.Put(f.ctx, fmt.Sprint("a", n), make([]byte, 550_000)))
				time.Sleep(100 * time.Millisecond)
			}
			require.Equal(f, test.loaded, checkpoints(), name)
			time.Sleep(4 * f.history)
			require.Equal(f, test.idle, checkpoints(), name)
		})
	}
}

func TestGOMEMLIMITOverridesTheNode(t *testing.T) {
	for variable, sets := range map[string]bool{"": true, "1GiB": false} {
		t.Setenv("GOMEMLIMIT", variable)
		require.Equal(t, sets, WithGoMemoryLimit(NodeOptions{}).setGoMemoryLimit != nil)
	}
}

func TestANodeRefusesLargeWritesBeyondItsMemoryAndCommitsThemLater(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		f.adjust = func(o *NodeOptions) { o.test.memoryBudget = 32 << 20 }
		all, _ := f.foundWithData()
		c := f.clerk(clerk.Hooks{}, all...)
		const writers = 8
		// The partition stops timestamps. A clerk that has a recent one leaves the next ones to the shard.
		require.NoError(f, c.Put(f.ctx, "first", nil))
		f.network.Partition(f.address(1), f.address(2))
		f.network.Partition(f.address(1), f.address(3))
		f.network.Partition(f.address(2), f.address(3))
		errs := make(chan error, writers)
		for i := range writers {
			go func() { errs <- c.Put(f.ctx, fmt.Sprint(i), make([]byte, 500_000)) }()
		}
		time.Sleep(50 * time.Millisecond)
		var inFlight uint64
		for _, n := range f.nodes {
			inFlight += n.node.counters()["large_request_bytes"]
		}
		require.InDelta(f, 2_500_000, inFlight, 10_000)
		f.network.Heal()
		for range writers {
			require.NoError(f, <-errs)
		}
	})
}
