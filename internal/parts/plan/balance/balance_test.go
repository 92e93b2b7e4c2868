package balance

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/testing/testutil"
)

const day = 24 * time.Hour

func TestAutoEvensOutTheBytesAndThenRests(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	tags := placement.Plan{Tags: true}
	for name, c := range map[string]struct {
		plan            placement.Plan
		shards          int
		run             func(*autoWorld)
		largest, copied float64 // means of the seeds
	}{
		"even": {placement.Plan{}, 6, func(w *autoWorld) { w.add("k%06d", 6000, 60*gib, 0) }, 1.1, 0},
		"3, 6 and 9 nodes while the data triple": {placement.Plan{}, 3, func(w *autoWorld) {
			w.add("k%06d", 6000, 28*gib, 0)
			w.pass(time.Hour).nodes = 6
			w.pass(15*time.Hour).add("k%06d", 3000, 13*gib, 0)
			w.nodes = 9
			w.pass(time.Hour).add("k%06d", 4000, 19*gib, 0)
			require.Equal(t, 9, w.shards)
		}, 1.06, 0.50},
		"a tenfold tenant":  {tags, 6, func(w *autoWorld) { w.addTags(1, 10*gib, 0).addTags(59, 59*gib, 0) }, 1.05, 0.16},
		"a tag of 2 shards": {tags, 6, func(w *autoWorld) { w.addTags(1, 20*gib, 0).addTags(300, 40*gib, 0) }, 2.01, 0.15},
		"one range":         {ranges(), 6, func(w *autoWorld) { w.add("k%06d", 3000, 60*gib, 0) }, 1.02, 0.85},
		"ascending keys":    {ranges(), 6, func(w *autoWorld) { w.appendFor(2) }, 1.20, 0.90},
	} {
		t.Run(name, func(t *testing.T) {
			seeds, largest, copied := testutil.Size(2, 6), 0.0, 0.0
			for seed := range seeds {
				w := newWorld(t, uint64(seed), c.shards, c.plan).automate()
				c.run(w)
				before := w.pass(12 * time.Hour).Layout
				require.Equal(t, before, w.pass(day).Layout, "seed %d", seed)
				require.Less(t, len(w.Plan.Splits), 250)
				largest, copied = largest+w.largest(Bytes)/float64(seeds), copied+w.copiedShare()/float64(seeds)
			}
			t.Logf("the largest shard has %.2f times the mean, and %.2f of the data were copied", largest, copied)
			assert.LessOrEqual(t, largest, c.largest)
			assert.LessOrEqual(t, copied, c.copied)
		})
	}
}

func drawWorld(t *testing.T, seed uint64) *world {
	plan := []placement.Plan{{}, {Tags: true}, {Splits: []string{"{000020", "{000300"}}}[seed%3]
	w := newWorld(t, seed, 1+int(seed/3%9), plan)
	for range 1 + w.random.IntN(5) {
		count := int(math.Pow(1000, w.random.Float64()))
		w.addTags(count, float64(count)*math.Floor(1+w.random.Float64()*gib/float64(count)), 1000+5000*w.random.Float64())
	}
	for slot := range 3 {
		w.Slots[slot] = uint32(1 + w.random.IntN(w.shards))
	}
	w.shards += 1 + w.random.IntN(3)
	return w
}

func TestDrawnClustersBecomeEvenOrSayWhyNot(t *testing.T) {
	for seed := range uint64(testutil.Size(18, 300)) {
		w := drawWorld(t, seed)
		before, solution := w.largest(Bytes), w.rebalance(Bytes)
		require.LessOrEqual(t, w.largest(Bytes), before+1e-9, "seed %d", seed)
		require.True(t, w.largest(Bytes) < 1.12 || strings.Contains(solution.Reason, "cannot be divided"), "seed %d", seed)
		require.InDelta(t, w.copied, solution.CopyBytes, w.sum(Bytes)/100, "seed %d", seed)
		for i, shard := range w.totals() {
			require.InDelta(t, shard.Total[Bytes], solution.After[i][Bytes], w.sum(Bytes)/100, "seed %d", seed)
		}
		require.Zero(t, w.rebalance(Bytes).CopyBytes, "a second run, seed %d", seed)

		before = w.largest(Bytes)
		w.rebalance(Load)
		require.Less(t, w.largest(Bytes), max(before, fillMax)+0.1, "seed %d", seed)

		leaving := uint32(1 + w.random.IntN(w.shards))
		w.rebalance(Measure(seed%2), leaving)
		require.Zero(t, w.totals()[leaving-1].Total, "seed %d", seed)
	}
}

func TestAHotTwentiethIsSpreadWithFewBytes(t *testing.T) {
	for seed := range uint64(testutil.Size(20, 100)) {
		w := newWorld(t, seed, 3+int(seed/2%5), []placement.Plan{ranges(), {Tags: true}}[seed%2])
		cold := w.random.IntN(1900)
		w.addTags(2000, 60*gib, 15000).rebalance(Bytes)
		for i := range 100 {
			w.items[cold+i].Amount[Load] += 150
		}
		w.copied = 0
		w.rebalance(Load)
		assert.LessOrEqual(t, w.largest(Load), 1.25, "seed %d", seed)
		assert.Less(t, w.copiedShare(), 0.25, "seed %d", seed)
	}
}

func TestReasons(t *testing.T) {
	w := newWorld(t, 0, 5, placement.Plan{Tags: true}).addTags(19, 19*gib, 0).add("{t7}%d", 9, 10*gib, 0)
	require.Equal(t, "tag t7 has 34 % of the data, and cannot be divided", w.rebalance(Bytes).Reason)

	w = newWorld(t, 0, 2, placement.Plan{}).add("k%d", 1, 10, 1000)
	require.Equal(t, "key k0 has 100 % of the requests, and cannot be divided", w.rebalance(Load).Reason)

	w = newWorld(t, 0, 1, placement.Plan{}).add("k%06d", 100, gib, 0)
	for n := range placement.SlotCount - 1 {
		w.Plan.Splits = append(w.Plan.Splits, fmt.Sprintf("z%04d", n))
	}
	w.shards = 2
	require.Contains(t, w.rebalance(Bytes).Reason, "more than 1024 ranges")
	require.Zero(t, w.copied)
}

func TestALargeIntervalMovesAsSeveralRanges(t *testing.T) {
	w := newWorld(t, 0, 2, ranges()).add("k%06d-secret", 1600, 160*gib, 0)
	w.rebalance(Bytes)
	require.Len(t, w.Plan.Splits, 1+partRatio/2)
	require.NotContains(t, strings.Join(w.Plan.Splits, ""), "secret")
}

func TestAWalkStaysSmallAndDrawsKeysBySize(t *testing.T) {
	var walk Walk
	require.Empty(t, walk.Median())
	for n := range 100_000 {
		walk.Append(Run{fmt.Sprintf("%06d", n), map[bool]uint64{false: 10, true: 10_000}[n == 777]})
		require.LessOrEqual(t, len(walk.Runs), 2*SampleKeys)
	}
	require.True(t, slices.ContainsFunc(walk.Runs, func(run Run) bool { return run.Key == "000777" }))
	require.Equal(t, "049", walk.Median()[:3])
}

func TestAutoSaysWhatItWaitsFor(t *testing.T) {
	w := newWorld(t, 0, 1, placement.Plan{}).add("k%06d", 100, 3e9, 0).automate()
	c := &Cluster{Layout: w.Layout, Shards: w.totals(), NextShard: 7, Nodes: 3, Replicas: 3}
	c.CheckRoom = func([]Flow) error { return nil }
	next := func() Decision { return w.auto.Next(c, w.now) }
	require.Equal(t, Decision{Detail: "nothing to move with 1 shard of 3.0 GB"}, next())
	c.Nodes = 4
	require.Equal(t, Decision{
		Pending: true, Adding: []uint32{7, 8, 9}, Detail: "grow from 1 shard of 3.0 GB to 4, for 4 nodes; starts in 10m0s",
	}, next())
	w.auto.Resume()
	require.NotNil(t, next().Problem)
	c.Obstacle = "db1 is draining"
	require.Nil(t, next().Problem)
	require.Contains(t, next().Detail, "waiting because db1 is draining")
	c.Obstacle = ""
	w.auto.Measured(nil, errors.New("no primary"), w.now)
	require.Contains(t, next().Detail, "starts in 10m0s; the last attempt: no primary")
	c.Moving, c.Failure = true, "clients write too fast"
	require.Equal(t, "slots are moving; the last attempt: clients write too fast", next().Detail)
}
