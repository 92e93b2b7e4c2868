package server

import (
	"fmt"
	"log/slog"
	"math"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/rows/pebblerows"
	"github.com/viewline/viewline/internal/server/config"
	"github.com/viewline/viewline/internal/server/datadir"
	"github.com/viewline/viewline/internal/server/provision"
	"github.com/viewline/viewline/internal/testutil"
	"github.com/viewline/viewline/manage"
	"github.com/viewline/viewline/txn"
)

func TestOnlyMemoryAutoUsesTheShare(t *testing.T) {
	for memory, want := range map[config.Size]int64{config.MemoryAuto: 7, 5 << 30: 5 << 30, 0: 0} {
		r := &localReplica{config: &config.NodeConfig{Memory: memory}, data: datadir.NewPlace("", "")}
		require.Equal(t, want, r.memoryMax(7))
	}
}

func TestDivideMemory(t *testing.T) {
	for name, test := range map[string]struct {
		budget     int64
		data, want []int64
	}{
		"empty shards":       {90, []int64{0, 0, 0}, []int64{30, 30, 30}},
		"a new, empty shard": {100, []int64{80, 0}, []int64{90, 10}},
		"too much data":      {100, []int64{150, 50, 0}, []int64{75, 25, 1}},
		"an unknown budget":  {0, []int64{5, 0}, []int64{0, 0}},
	} {
		var uses []memoryUse
		for _, data := range test.data {
			uses = append(uses, memoryUse{data, pinned})
		}
		require.Equal(t, test.want, divideMemory(test.budget, uses), name)
	}
}

func TestOnlyTheLargestShardSpills(t *testing.T) {
	const budget = 8000
	for name, test := range map[string]struct {
		uses   []memoryUse
		spills []int
	}{
		"below the threshold":    {[]memoryUse{{6900, spillable}, {99, spillable}, {0, spillable}}, nil},
		"alone":                  {[]memoryUse{{7000, spillable}}, []int{0}},
		"similar shards":         {[]memoryUse{{2333, spillable}, {2334, spillable}, {2333, spillable}}, []int{1}},
		"during the first fold":  {[]memoryUse{{2500, spillable}, {2400, spilling}, {2500, spillable}}, nil},
		"before the eviction":    {[]memoryUse{{4999, spillable}, {4000, spilled}}, nil},
		"beside a spilled shard": {[]memoryUse{{5000, spillable}, {0, spilled}}, []int{0}},
		"the largest cannot":     {[]memoryUse{{6000, pinned}, {1000, spillable}}, []int{1}},
		"beyond the budget":      {[]memoryUse{{9000, spillable}, {100, spillable}, {0, spilled}}, []int{0}},
	} {
		var spills []int
		for i, share := range divideMemory(budget, test.uses) {
			switch use := test.uses[i]; {
			case use.residence == spilled:
				require.GreaterOrEqual(t, share, int64(budget/2/len(test.uses)), name)
			case use.residence == spillable && use.data >= share-share/8:
				spills = append(spills, i)
			default:
				require.Greater(t, share, use.data, name)
			}
		}
		require.Equal(t, test.spills, spills, name)
	}
	require.Equal(t, []int64{4000, 4000}, divideMemory(budget, []memoryUse{{0, spilled}, {3000, spilled}}))
}

func TestShardsSpillOneByOneAndJoinSmallNodes(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onBothBackends(t, provision.StoreLayout{Shards: 2}, func(f *fleet) {
		const budget, valueBytes = 1 << 20, 16 << 10
		start := func(node int, budget int64, join ...int) {
			options := f.options(node, join...)
			options.Node.memoryBudget = budget
			require.NoError(f, f.launch(node, options)())
		}
		spilledOn := func(node int) (count int) {
			for shard := range uint32(2) {
				count += int(f.nodes[node].node.localOf(1 + shard).describe().GetCounters()["spilled"])
			}
			return count
		}
		start(1, budget)
		require.NoError(f, f.stop(1))
		start(1, budget, 1)
		k, written := f.clerk(clerk.Hooks{}, 1), 0
		for want, total := range []int{budget * 13 / 16, budget, 4 * budget} {
			for ; written < total; written += valueBytes {
				require.NoError(f, k.Put(f.ctx, fmt.Sprint(written), make([]byte, valueBytes)))
				time.Sleep(memoryShareInterval / 4)
			}
			time.Sleep(3 * memoryShareInterval)
			require.Equal(f, want, spilledOn(1))
		}
		start(2, budget, 1)
		start(3, budget, 1)
		f.settle(f.manager(1))
		require.Equal(f, 6, f.copiesOf("shard-"))

		require.NoError(f, f.stop(3))
		start(3, 4*budget, 1)
		require.Equal(f, 2, spilledOn(3), "each would fit into half of the budget, but not both")
		require.NoError(f, f.stop(3))
		start(3, 32*budget, 1)
		require.Zero(f, spilledOn(3))
	})
}

func TestALargeShardAcceptsInsertsAfterAShardIsAdded(t *testing.T) {
	runFleet(t, config.BackendVR, func(f *fleet) {
		f.start(1)
		require.NoError(f, f.stop(1))
		options := f.options(1, 1)
		options.Node.memoryBudget, options.Node.withoutSpilling = 1<<20, true
		require.NoError(f, f.launch(1, options)())
		c, k, none := f.manager(1), f.clerk(clerk.Hooks{}, 1), manage.ChangeOptions{}
		require.NoError(f, k.Put(f.ctx, "large", make([]byte, 700<<10)))
		f.settle(c)
		require.NoError(f, c.EnableMoves(f.ctx, none))
		_, err := c.AddShards(f.ctx, 1, none)
		require.NoError(f, err)
		require.Equal(f, []int{1024, 0}, f.moved(c)(c.CancelMoves(f.ctx, none)))
		f.await(c, "the shard exists", func(*manage.Status) bool { return f.copiesOf("shard-") == 2 })
		time.Sleep(2 * memoryShareInterval)

		require.NoError(f, k.Put(f.ctx, "fits", make([]byte, 100<<10)))
		require.ErrorIs(f, k.Put(f.ctx, "takes the other shard's share", make([]byte, 150<<10)), txn.ErrLimit)
	})
}

func TestCheckpointsFollowTheBudget(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	for name, test := range map[string]struct {
		layout       provision.StoreLayout
		budget       int64
		every        uint64
		loaded, idle uint64 // the checkpoints after 2.2 MB of writes, and after a pause
	}{
		"a large machine":     {budget: 8 << 30},
		"a small machine":     {budget: 16 << 20, loaded: 2, idle: 3},
		"more shards":         {layout: spilledLayout(), budget: 16 << 20, loaded: 4, idle: 5},
		"a configured number": {budget: 16 << 20, every: 10_000},
	} {
		onBothBackends(t, test.layout, func(f *fleet) {
			f.history = 4 * time.Second
			f.adjust = func(o *NodeOptions) { o.memoryBudget, o.Tuning.CheckpointEvery = test.budget, test.every }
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

// nodeWithShards returns a node that is not started.
func nodeWithShards(shards int, options NodeOptions) *RunningNode {
	n := &RunningNode{options: options, caches: new(pebblerows.Caches)}
	for shard := range uint32(shards) {
		cfg := &config.NodeConfig{Group: 1 + shard, Replica: 1}
		n.replicas = append(n.replicas, &localReplica{node: n, config: cfg, data: datadir.NewPlace("", cfg.Data)})
	}
	return n
}

func TestLoadingReplicasShareTheBudget(t *testing.T) {
	r := nodeWithShards(2, NodeOptions{memoryBudget: 1000}).replicas
	require.EqualValues(t, 1000, r[0].loadShare(600), "a large shard need not spill beside a small one")
	require.EqualValues(t, 400, r[1].loadShare(100))
	require.EqualValues(t, 900, r[0].loadShare(850))
	require.EqualValues(t, 250, r[1].loadShare(100))
}

func TestANodeWarnsOnceOfTooManyShards(t *testing.T) {
	for shards, want := range map[int]int{32: 0, 64: 1} {
		var log strings.Builder
		logger := slog.New(slog.NewTextHandler(&log, nil))
		n := nodeWithShards(shards, NodeOptions{memoryBudget: 256 << 20, Logger: logger})
		n.shareMemory()
		n.shareMemory()
		require.Equal(t, want, strings.Count(log.String(), "shards=64 memory=512MiB needed=1GiB"), log.String())
	}
}

func TestProcessMemoryLimit(t *testing.T) {
	file := func(text string) *fstest.MapFile { return &fstest.MapFile{Data: []byte(text)} }
	machine := file("MemTotal:       8388608 kB\nMemFree:   1 kB\n")
	for name, c := range map[string]struct {
		files fstest.MapFS
		want  int64
	}{
		"not known":     {fstest.MapFS{}, 0},
		"the machine's": {fstest.MapFS{"proc/meminfo": machine, "proc/self/cgroup": file("0::/\n")}, 8 << 30},
		"a container's": {fstest.MapFS{
			"proc/meminfo": machine, "proc/self/cgroup": file("0::/\n"), "sys/fs/cgroup/memory.max": file("1073741824\n"),
		}, 1 << 30},
		"a service's": {fstest.MapFS{
			"proc/meminfo": machine, "proc/self/cgroup": file("0::/system.slice/viewline.service\n"),
			"sys/fs/cgroup/system.slice/viewline.service/memory.max": file("max\n"), "sys/fs/cgroup/system.slice/memory.max": file("2147483648\n"),
		}, 2 << 30},
		"memory.high": {fstest.MapFS{
			"proc/meminfo": machine, "proc/self/cgroup": file("0::/viewline.service\n"),
			"sys/fs/cgroup/viewline.service/memory.max": file("2147483648\n"), "sys/fs/cgroup/viewline.service/memory.high": file("1073741824\n"),
		}, 1 << 30},
		"version 1": {fstest.MapFS{
			"proc/meminfo": machine, "proc/self/cgroup": file("5:cpu:/\n4:memory:/a\n0::/\n"),
			"sys/fs/cgroup/memory/a/memory.limit_in_bytes": file("3221225472\n"), "sys/fs/cgroup/memory/memory.limit_in_bytes": file("9223372036854771712\n"),
		}, 3 << 30},
	} {
		require.Equal(t, c.want, processMemoryLimit(c.files), name)
	}
}

func TestSmallMachinesKeepMemoryForRequests(t *testing.T) {
	for memory, want := range map[int64]int64{0: 0, 128: 32, 256: 85, 384: 170, 512: 256, 16384: 8192} { // MiB
		require.Equal(t, want, budgetOf(memory<<20)>>20, "%d MiB", memory)
	}
}

func TestGoMemoryLimitFollowsTheMemory(t *testing.T) {
	var limits []int64
	n := nodeWithShards(1, NodeOptions{Logger: slog.New(slog.DiscardHandler), setGoMemoryLimit: func(limit int64) int64 {
		limits = append(limits, limit)
		return 0
	}})
	n.replicas[0].config.Memory = config.MemoryAuto
	for _, memory := range []int64{160 << 20, 160 << 20, 1000 << 20, 200 << 20} {
		n.options.memoryBudget = memory / 2
		n.shareMemory()
	}
	n.replicas[0].config.Memory = 0 // the node may then need all of the machine's memory
	n.shareMemory()
	require.Equal(t, []int64{96 << 20, 768 << 20, 128 << 20, math.MaxInt64}, limits)

	for variable, sets := range map[string]bool{"": true, "1GiB": false} {
		t.Setenv("GOMEMLIMIT", variable)
		require.Equal(t, sets, WithGoMemoryLimit(NodeOptions{}).setGoMemoryLimit != nil)
	}
}

func TestANodeRefusesLargeWritesBeyondItsMemoryAndCommitsThemLater(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		f.adjust = func(o *NodeOptions) { o.memoryBudget = 32 << 20 }
		all, _ := f.foundWithData()
		c := f.clerk(clerk.Hooks{}, all...)
		const writers = 8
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

func TestGCPercent(t *testing.T) {
	for heapMiB, want := range map[[2]uint64]int{ // live, and with pointers
		{0, 0}: 100, {64, 500}: 100, {80, 10}: 80, {400, 100}: 30,
		{9000, 100}: 20, {9000, 3600}: 40, {9000, 9000}: 50,
	} {
		require.Equal(t, want, gcPercent(heapMiB[0]<<20, heapMiB[1]<<20), "%d MiB", heapMiB)
	}
}
