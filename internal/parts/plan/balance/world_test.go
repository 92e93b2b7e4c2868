package balance

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/testing/testutil"
)

func TestMain(m *testing.M) { testutil.Main(m) }

const gib = 1 << 30

type item struct {
	key string
	Amount
}

// world models the keys of a cluster. Its shards have the ids from 1.
type world struct {
	*testing.T
	Layout
	random  *rand.Rand
	omitted omit.Set
	shards  int
	items   []item // ascending
	// requests, if set, replaces the sample of a shard with load.
	requests []string
	copied   float64
	walks    int
}

func newWorld(t *testing.T, seed uint64, shards int, plan placement.Plan) *world {
	w := &world{T: t, random: rand.New(rand.NewPCG(seed, 0)), shards: shards, Layout: Layout{Plan: plan}}
	for slot := range w.Slots {
		w.Slots[slot] = uint32(1 + slot*shards/placement.SlotCount) // with few ranges, shard 1 has them all
	}
	return w
}

func ranges() placement.Plan { return placement.Plan{Splits: []string{"z"}} }

// add appends keys that share an amount.
func (w *world) add(format string, count int, bytes, load float64) *world {
	for range count {
		w.items = append(w.items, item{fmt.Sprintf(format, len(w.items)), Amount{bytes / float64(count), load / float64(count)}})
	}
	return w
}

// addTags appends keys whose tags differ from seed to seed.
func (w *world) addTags(count int, bytes, load float64) *world {
	return w.add(fmt.Sprint("{%06d-", w.random.Uint32(), "}"), count, bytes, load)
}

func (w *world) owner(key string) uint32 { return w.Slots[w.Plan.Slot(key)] }

func (w *world) totals() []Shard {
	shards := make([]Shard, w.shards)
	for i := range shards {
		shards[i].ID = uint32(i + 1)
	}
	for _, it := range w.items {
		shards[w.owner(it.key)-1].Total.add(it.Amount, 1)
	}
	return shards
}

func (w *world) sum(by Measure) (sum float64) {
	for _, it := range w.items {
		sum += it.Amount[by]
	}
	return sum
}

// largest returns the largest shard as a multiple of the mean.
func (w *world) largest(by Measure) (ratio float64) {
	for _, shard := range w.totals() {
		ratio = max(ratio, shard.Total[by])
	}
	return ratio * float64(w.shards) / w.sum(by)
}

func (w *world) copiedShare() float64 { return w.copied / w.sum(Bytes) }

func (w *world) measure(layout *Layout, shard *Shard) {
	var keys []string
	var sums []float64
	load := 0.0
	shard.Walk = &Walk{}
	for _, it := range w.items {
		if slot := layout.Plan.Slot(it.key); layout.Slots[slot] == shard.ID {
			shard.Walk.Append(Run{it.key, uint64(it.Amount[Bytes])})
			shard.Walk.SlotBytes[slot] += uint64(it.Amount[Bytes])
			load += it.Amount[Load]
			keys, sums = append(keys, it.key), append(sums, load)
		}
	}
	shard.Total[Bytes], w.walks = float64(shard.Walk.Bytes), w.walks+1
	if load > 0 {
		shard.Requests = slices.Clone(w.requests)
	}
	for load > 0 && len(shard.Requests) < SampleKeys {
		at, _ := slices.BinarySearch(sums, w.random.Float64()*load)
		shard.Requests = append(shard.Requests, keys[at])
	}
}

func (w *world) solve(p *Problem) *Solution {
	for {
		solution := Solve(p)
		if len(solution.Unwalked) == 0 {
			require.NoError(w, solution.Plan.Validate())
			return solution
		}
		for _, id := range solution.Unwalked {
			require.Nil(w, p.Shards[id-1].Walk)
			w.measure(&p.Layout, &p.Shards[id-1])
		}
	}
}

func (w *world) apply(solution *Solution) {
	for _, it := range w.items {
		slot, owner := solution.Plan.Slot(it.key), w.owner(it.key)
		if solution.Slots[slot] != owner {
			w.Fatalf("the new ranges give %q to another shard", it.key)
		}
		if solution.Goal[slot] != owner {
			w.copied += it.Amount[Bytes]
		}
	}
	w.Layout = Layout{solution.Plan, solution.Goal}
}

// rebalance does what the command does.
func (w *world) rebalance(by Measure, leaving ...uint32) *Solution {
	p := omit.In(w.omitted, &Problem{Layout: w.Layout, Shards: w.totals(), By: by, Tolerance: Amount{0.1, 0.2}[by]})
	for _, id := range leaving {
		p.Shards[id-1].Leaving = true
	}
	solution := w.solve(p)
	w.apply(solution)
	return solution
}

// autoWorld runs Auto, a minute at a time. Moves copy 10 MiB/s. Reports are noisy, and for two minutes after a move a
// source still reports its old size.
type autoWorld struct {
	*world
	auto          *Auto
	nodes         int
	now, moveEnds time.Time
	moving        *Solution
	sizes, stale  []Shard
}

func (w *world) automate() *autoWorld {
	now := time.Unix(0, 0)
	return &autoWorld{world: w, auto: NewAuto(omit.In(w.omitted, Tuning{}), now), nodes: w.shards, now: now}
}

func (w *autoWorld) cluster() *Cluster {
	c := &Cluster{
		Layout: w.Layout, Shards: slices.Clone(w.sizes), NextShard: uint32(w.shards + 1), Nodes: w.nodes, Replicas: 3,
		Moving: w.moving != nil, CheckRoom: func([]Flow) error { return nil },
	}
	for i := range c.Shards {
		if i < len(w.stale) && w.now.Sub(w.moveEnds) < 2*time.Minute {
			c.Shards[i].Total[Bytes] = max(c.Shards[i].Total[Bytes], w.stale[i].Total[Bytes])
		}
		c.Shards[i].Total[Bytes] *= 1 + 0.02*w.random.NormFloat64()
	}
	return c
}

func (w *autoWorld) pass(duration time.Duration) *autoWorld {
	w.sizes = w.totals()
	for end := w.now.Add(duration); w.now.Before(end); w.now = w.now.Add(time.Minute) {
		if w.moving != nil && w.now.After(w.moveEnds) {
			w.apply(w.moving)
			w.moving, w.stale, w.sizes = nil, w.sizes, w.totals()
		}
		c := w.cluster()
		w.auto.Observe(c, w.now)
		decision := w.auto.Next(c, w.now)
		if decision.Problem == nil {
			continue
		}
		solution := w.solve(decision.Problem)
		w.auto.Measured(solution, nil, w.now)
		w.shards += len(decision.Adding)
		if w.sizes = w.totals(); solution.Goal != solution.Slots {
			w.moving, w.moveEnds = solution, w.now.Add(time.Duration(solution.CopyBytes/(10<<20))*time.Second)
		}
	}
	return w
}

// appendFor adds 30 GiB of ascending keys a day.
func (w *autoWorld) appendFor(days int) *autoWorld {
	for range 48 * days {
		w.add("k%06d", 30, 30*gib/48, 0)
		w.pass(30 * time.Minute)
	}
	return w
}
