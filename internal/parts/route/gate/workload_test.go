package gate

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// gateWorkload is a shard, and the calls that it gets.
type gateWorkload struct {
	shard shardSetting
	kind  callKind
	// interval is the time between commits at the shard's capacity.
	interval int64
	seed     uint64
}

// workloadRange limits a drawn workload. Zero limits are open.
type workloadRange struct {
	// The timeout is between ratioMin and ratioMax times the latency of a call without load.
	ratioMin, ratioMax float64
	// In that time, the shard can serve between callsMin and callsMax calls. The default of callsMax keeps tests short.
	callsMin, callsMax     float64
	timeoutMin, timeoutMax int64
	clerksMin, clerksMax   int
	// crowded draws 8 to 24 clerks, and a shard that can serve only 2 to 10 calls of each within the timeout. Otherwise
	// it can serve at least 10.
	crowded bool
}

// logUniform draws a number whose logarithm is uniform.
func logUniform(random *rand.Rand, low, high float64) float64 {
	return low * math.Pow(high/low, random.Float64())
}

func oneOf[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

// drawGateWorkload draws timeouts from 20 ms to 30 s, and shards that serve at least 100 calls a second. It leaves out
// batches that take much of a timeout, which are a limit of the gate.
func drawGateWorkload(seed uint64, limits workloadRange) gateWorkload {
	shortest, longest := cmp.Or(limits.timeoutMin, 20*millisecond), cmp.Or(limits.timeoutMax, 30*second)
	for random := rand.New(rand.NewPCG(seed, 0)); ; {
		timeout := logUniform(random, float64(shortest), float64(longest))
		latency := timeout / logUniform(random, limits.ratioMin, cmp.Or(limits.ratioMax, 500))
		cost := latency / logUniform(random, 1.5, 100)
		kind := callKind{timeout: int64(timeout), reads: oneOf(random, 0, 1, 1, 1, 2, 4), commits: 1}
		if kind.reads == 1 && random.IntN(3) == 0 {
			kind.commits = 0
		}
		requests := float64(kind.reads + kind.commits)
		shard := shardSetting{clerks: oneOf(random, 1, 1, 2, 4, 8), cost: int64(cost / requests)}
		calls, callsMin, callsMax := timeout/cost, 10*float64(shard.clerks)*requests, cmp.Or(limits.callsMax, 500)
		if limits.crowded {
			shard.clerks = oneOf(random, 8, 16, 24)
			callsMin, callsMax = 2*float64(shard.clerks), 10*float64(shard.clerks)
		}
		if latency > float64(400*millisecond) || cost > float64(10*millisecond) ||
			calls < max(limits.callsMin, callsMin) || calls > callsMax ||
			shard.clerks < limits.clerksMin || shard.clerks > cmp.Or(limits.clerksMax, shard.clerks) {
			continue
		}
		shard.batch = min(oneOf(random, 1, 16, 256), int(kind.timeout/8/shard.cost))
		network, disk := logUniform(random, 0.1, 1), logUniform(random, 0.1, 1)*float64(kind.commits)
		think := oneOf(random, 0, logUniform(random, 0.1, 3)) * float64(min(kind.reads, kind.commits))
		unit := (latency - cost) / (network + disk + think)
		shard.roundTrip, shard.sync, kind.think = int64(network*unit/requests), int64(disk*unit), int64(think*unit)
		return gateWorkload{shard: shard, kind: kind, interval: intervalAtCapacity(shard, kind), seed: seed}
	}
}

// intervalAtCapacity measures the time between commits in a closed loop of 256 callers without deadlines.
func intervalAtCapacity(shard shardSetting, kind callKind) int64 {
	const callers = 256
	m, result := newGateModel(shard, 0, ""), &outcomes{}
	kind.timeout = 0
	var next func()
	next = func() {
		if result.calls < 7*callers {
			m.start(&kind, result, next)
		}
	}
	for range callers {
		next()
	}
	m.run()
	return (m.commitTimes[6*callers-1] - m.commitTimes[2*callers-1]) / (4 * callers)
}

// trial is a model with a workload. Its methods count time in timeouts of the workload, and load in its capacity.
type trial struct {
	*gateModel
	gateWorkload
	settings *rand.Rand // for the scenario's own settings, which must not depend on the rules
}

func newTrial(w gateWorkload, omitted omit.Set) *trial {
	return &trial{newGateModel(w.shard, w.seed, omitted), w, rand.New(rand.NewPCG(w.seed, 2))}
}

func (t *trial) draw(low, high float64) float64 { return logUniform(t.settings, low, high) }

func (t *trial) timeouts(count float64) int64 { return int64(count * float64(t.kind.timeout)) }

// calls returns how many calls the shard can serve in some time.
func (t *trial) calls(timeouts float64) int { return int(t.timeouts(timeouts) / t.interval) }

func (t *trial) at(when float64, run func()) { t.in(t.timeouts(when), run) }

func (t *trial) load(from, until, load float64) *outcomes { return t.loadOf(t.kind, from, until, load) }

func (t *trial) loadOf(kind callKind, from, until, load float64) *outcomes {
	return t.offer(kind, t.timeouts(from), t.timeouts(until-from), int64(float64(t.interval)/load))
}

// warmUp offers a quarter of the capacity until the time 0.5.
func (t *trial) warmUp() { t.load(0, 0.5, 0.25) }

// goodput runs the model, and returns the commits of a period in percent of the capacity.
func (t *trial) goodput(from, until float64) float64 {
	t.run()
	return percent(t.commitsIn(t.timeouts(from), t.timeouts(until)), t.calls(until-from))
}

// lost runs the model, and returns the percentage of some calls that did not commit.
func (t *trial) lost(o *outcomes) float64 {
	t.run()
	return percent(o.calls-o.committed, o.calls)
}

// refused runs the model, and returns the percentage of some calls that were refused.
func (t *trial) refused(o *outcomes) float64 {
	t.run()
	return percent(o.refused, o.calls)
}

// timedOut runs the model, and returns the late calls and unknown outcomes, in percent of the calls that were not
// refused.
func (t *trial) timedOut(o *outcomes) float64 {
	t.run()
	return percent(o.late+o.unknown, o.calls-o.refused)
}

// unknown is timedOut for unknown outcomes alone.
func (t *trial) unknown(o *outcomes) float64 {
	t.run()
	return percent(o.unknown, o.calls-o.refused)
}

// refusalWait runs the model, and returns the average time of a refused call, in percent of its timeout.
func (t *trial) refusalWait(o *outcomes) float64 {
	t.run()
	return 100 * float64(o.refusalWait) / float64(max(o.refused, 1)) / float64(t.kind.timeout)
}

func percent(part, whole int) float64 { return 100 * float64(part) / float64(max(whole, 1)) }

func TestGateKeepsTheCapacityOfDrawnShards(t *testing.T) {
	var goodputs []float64
	count := testutil.Size(20, 200)
	for seed := range uint64(count) {
		limits := workloadRange{ratioMin: 5}
		if seed%20 == 19 { // the long timeouts
			limits.callsMin, limits.callsMax = 1500, 4000
		}
		overload := newTrial(drawGateWorkload(seed, limits), "")
		overload.warmUp()
		overload.load(0.5, 6.5, overload.draw(1.2, 4))
		goodput := overload.goodput(2.5, 6.5)
		if goodput < 80 {
			t.Logf("a goodput of %.0f %%: %+v", goodput, overload.gateWorkload)
		}
		goodputs = append(goodputs, goodput)
	}
	slices.Sort(goodputs)
	short, _ := slices.BinarySearch(goodputs, 80)
	t.Logf("goodput: worst %.0f %%, median %.0f %%; %d of %d below 80 %%", goodputs[0], goodputs[count/2], short, count)
	assert.Greater(t, goodputs[0], 40.0)
	assert.Greater(t, goodputs[count/2], 95.0)
	assert.LessOrEqual(t, short, count*3/100)
}

func TestGateAdmitsHalfOfTheCapacity(t *testing.T) {
	for seed := range testutil.Size[uint64](20, 200) {
		half := newTrial(drawGateWorkload(seed, workloadRange{ratioMin: 20}), "")
		assert.Less(t, half.lost(half.load(0, 4, 0.5)), 1.0, "%+v", half.gateWorkload)
	}
}
