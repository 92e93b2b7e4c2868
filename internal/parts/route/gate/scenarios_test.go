package gate

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// gateScenario shows what some rules are for. play returns the harm to the callers, as a percentage. Its average over
// drawn workloads is below limit with all rules, and above it without any one of these.
type gateScenario struct {
	name      string
	play      func(*trial) float64
	workloads workloadRange
	limit     float64
	rules     []omit.Rule
}

func rules(list ...omit.Rule) []omit.Rule { return list }

func playScenarios(t *testing.T, scenarios []gateScenario) {
	drawn := map[workloadRange][]gateWorkload{}
	for _, s := range scenarios {
		t.Run(s.name, func(t *testing.T) {
			count := testutil.Size(8, 32)
			if s.workloads.callsMin > 1000 {
				count /= 4
			}
			for seed := len(drawn[s.workloads]); seed < count; seed++ {
				drawn[s.workloads] = append(drawn[s.workloads], drawGateWorkload(uint64(seed), s.workloads))
			}
			harm := func(omitted omit.Set) (average float64) {
				for _, w := range drawn[s.workloads] {
					average += s.play(newTrial(w, omitted)) / float64(count)
				}
				t.Logf("%.1f %%", average)
				return average
			}
			assert.Less(t, harm(""), s.limit)
			if omit.Enabled {
				for i, rule := range s.rules {
					assert.Greater(t, harm(omit.Of(rule)), s.limit, "without the scenario's rule at index %d", i)
				}
			}
		})
	}
}

// usualLoads have a timeout of at least 20 times their latency.
func usualLoads() workloadRange { return workloadRange{ratioMin: 20} }

// heavyLoads have one clerk, which needs many calls in progress to keep the shard busy.
func heavyLoads() workloadRange { return workloadRange{ratioMin: 20, callsMin: 200, clerksMax: 1} }

func TestGateMeasuresOnlyLoad(t *testing.T) {
	retried := func(r *Response) { r.Retried = true }
	rejected := func(r *Response) { r.Failed = true }
	held := func(r *Response, _ int64) { r.Held = true }
	large := func(r *Response, _ int64) { r.Large = true }
	awaited := func(r *Response, _ int64) { r.AwaitedDecision = true }
	queued := func(r *Response, wait int64) { r.TurnWait = wait }
	playScenarios(t, []gateScenario{
		{"retried commits", lostBesideQuickResponses(retried), heavyLoads(), 5, rules("gate.RuleSkipRetried")},
		{"rejected commits", lostBesideQuickResponses(rejected), heavyLoads(), 5, rules("gate.RuleSkipErrors")},
		{"held reads", lostBesideSlowRequests(held), heavyLoads(), 5, rules("gate.RuleSkipHeld")},
		{"large requests", lostBesideSlowRequests(large), heavyLoads(), 5, rules("gate.RuleSkipLarge")},
		{"undecided writer", lostBesideSlowRequests(awaited), heavyLoads(), 5, rules("gate.RuleSkipAwaitedDecision")},
		{"hot key", lostBesideSlowRequests(queued), heavyLoads(), 5, rules("gate.RuleSubtractTurnWait")},
		{"backlog of others", timeoutsBehindABacklog, heavyLoads(), 50, rules("gate.RuleMeasureExpired")},
	})
}

func TestGateTakesNoOtherDelayForOverload(t *testing.T) {
	near := workloadRange{ratioMin: 100, clerksMax: 1}
	playScenarios(t, []gateScenario{
		{"slower link", lostToASlowerLink, near, 9.5, nil},
		{"much slower link", lostLongAfterASlowerLink, near, 30, rules("gate.RuleBaseRises", "gate.RuleCommitBaseFollowsReads")},
		{"overestimated rounds", lostByOverestimatedRounds, heavyLoads(), 5, rules("gate.RuleSomeTimeIsSpare")},
		{"slow function", lostNearTheDeadline, usualLoads(), 5, rules("gate.RuleLateOnlyInOverload")},
		{"few blocked reads", lostAfterAStall(1, 3), heavyLoads(), 3, nil},
		{"more blocked reads", lostAfterAStall(4, 8), heavyLoads(), 30, rules("gate.RuleProbe", "gate.RuleAdaptsInARoundTrip")},
		{"pause", lostToAPause, usualLoads(), 2, nil},
	})
}

func TestGateTakesNoLateCommitForOverload(t *testing.T) {
	failOver := func(m *gateModel, length int64) { m.failOver(0, length) }
	playScenarios(t, []gateScenario{
		{"slow function in a burst", lostInABurstBesideASlowFunction, heavyLoads(), 2, nil},
		{"slow functions after an overload", lostNearTheDeadlineAfterOverload, heavyLoads(), 1, nil},
		{"pause", refusalsAfterAnOutage((*gateModel).pause), heavyLoads(), 5, nil},
		{"failover", refusalsAfterAnOutage(failOver), heavyLoads(), 1, nil},
	})
}

func TestGateSharesAShardWithManyClerks(t *testing.T) {
	crowded := workloadRange{ratioMin: 5, ratioMax: 40, crowded: true}
	playScenarios(t, []gateScenario{
		{"goodput", unusedCapacityOfACrowd, crowded, 30, rules("gate.RuleOneRequestIsLight")},
		{"timeouts", timeoutsOfACrowd, crowded, 22, rules("gate.RuleOverloadLingers", "gate.RuleAgeAllowsLatency")},
		{"late commits", unknownOutcomesOfACrowd, crowded, 15, nil},
	})
}

func TestGateKeepsAnOverloadedShardBusy(t *testing.T) {
	tight := workloadRange{ratioMin: 5, ratioMax: 10, callsMin: 150, clerksMax: 1}
	playScenarios(t, []gateScenario{
		{"tight deadline", unusedCapacity, tight, 8, rules("gate.RuleDelayFillsBatches")},
		{"slow disk", unusedCapacityOfASlowDisk, heavyLoads(), 25, nil},
		{"slow first commits", unusedCapacityAfterSlowFirstCommits, heavyLoads(), 50, rules("gate.RuleLateCommitProbes")},
		{"large waves", unusedCapacityOfWaves, heavyLoads(), 26, nil},
		{"clumps", unusedCapacityBetweenClumps, heavyLoads(), 32, rules("gate.RuleShortQueueIsNotFull")},
	})
}

func TestGateEndsTheCallsOfAnOverloadInTime(t *testing.T) {
	many := workloadRange{ratioMin: 10, clerksMin: 8}
	playScenarios(t, []gateScenario{
		{"onset", timeoutsInOverload, heavyLoads(), 4, nil},
		{"unmeasured commits", backlogOfUnmeasuredCommits, heavyLoads(), 40, rules("gate.RuleCommitDelayFollowsReads")},
		{"many clerks", timeoutsInWaves, many, 3.8, rules("gate.RuleOneRequestIsLight")},
		{"large waves", latencyOfLargeWaves, heavyLoads(), 30, rules("gate.RuleWaves")},
		{"distant shard", timeoutsInDistantOverload, heavyLoads(), 18, rules("gate.RuleSpareExcludesBase")},
		{"pause", timeoutsAfterAPauseInOverload, heavyLoads(), 16, rules("gate.RuleShortDelayInOverload")},
		{"slow functions", timeoutsOfSlowFunctions, heavyLoads(), 8, rules("gate.RuleShortWaitInOverload")},
		{"late commits", unknownOutcomesOfSlowFunctions, heavyLoads(), 0.6, rules(
			"gate.RuleLateCommit", "gate.RuleStartingCallsCount")},
	})
}

func TestGateRefusesEarlyInAnOverload(t *testing.T) {
	patient := workloadRange{ratioMin: 20, timeoutMin: 2 * second, clerksMax: 1}
	playScenarios(t, []gateScenario{
		{"one timeout", waitForRefusal, usualLoads(), 17, rules("gate.RuleRefuseAtOnce", "gate.RuleRefuseByPace")},
		{"beside short calls", waitForRefusalBesideShortCalls, usualLoads(), 17, nil},
		{"slow disk", waitForRefusalAtASlowDisk, patient, 17, nil},
	})
}

func TestGateAbsorbsBursts(t *testing.T) {
	large := workloadRange{ratioMin: 40, callsMin: 2500, callsMax: 4000, clerksMax: 1}
	huge := workloadRange{ratioMin: 100, callsMin: 8000, callsMax: 12_000, clerksMax: 1}
	playScenarios(t, []gateScenario{
		{"spike", lostInASpike, heavyLoads(), 3, rules("gate.RulePaceNeedsCalls")},
		{"pause", lostInAPausedBurst, huge, 5, rules("gate.RulePaceNeedsTime")},
		{"second burst", lostInASecondBurst, heavyLoads(), 1, nil},
		{"excessive", timeoutsInAnExcessiveBurst, large, 5, rules("gate.RuleStartBy")},
		{"renewals", renewalsLostInABurst, large, 5, rules("gate.RuleRouterHasRoom")},
		{"after an overload", lostInASpikeAfterOverload, usualLoads(), 12, nil},
		{"beside short calls", lostInABurstBesideShortCalls, workloadRange{ratioMin: 40}, 30, rules(
			"gate.RuleSimilarTimeouts")},
	})
}

func TestGateTakesNoFailoverForOverload(t *testing.T) {
	long := workloadRange{ratioMin: 20, callsMin: 200, timeoutMin: 200 * millisecond, clerksMax: 1}
	short := workloadRange{ratioMin: 10, timeoutMax: 80 * millisecond}
	playScenarios(t, []gateScenario{
		{"crash", refusalsInACrash, long, 5, rules("gate.RuleDownIsNotBusy", "gate.RuleDownAdmitsAll")},
		{"hang", refusalsInAHang, short, 5, rules("gate.RuleSilentIsNotBusy")},
	})
}

// A shard with distant backups has capacity to spare. It answers a few commits without them.
func lostBesideQuickResponses(explain func(*Response)) func(*trial) float64 {
	return func(t *trial) float64 {
		t.kind.reads, t.kind.commits, t.kind.delay = 0, 1, t.timeouts(t.draw(0.4, 0.5))
		t.loadOf(callKind{commits: 1, explain: explain}, 1, 5, 0.02)
		return t.lost(t.load(0, 5, 0.2))
	}
}

// The shard has capacity to spare. Some reads take long, for a reason that does not affect the other calls.
func lostBesideSlowRequests(explain func(r *Response, wait int64)) func(*trial) float64 {
	return func(t *trial) float64 {
		wait := t.timeouts(t.draw(2, 4))
		slow := callKind{reads: 1, delay: wait, explain: func(r *Response) { explain(r, wait) }}
		t.loadOf(slow, 0, 7, 0.08)
		t.load(0, 4, 0.2)
		return t.lost(t.load(4, 7, 0.2))
	}
}

// Another client keeps so many requests at the shard that all of this one's expire there. Its calls should be refused.
func timeoutsBehindABacklog(t *trial) float64 {
	t.warmUp()
	backlog := t.timeouts(t.draw(1.2, 2))
	t.at(1, func() { t.foreignBacklog = backlog })
	t.load(0.5, 4, 0.2)
	late := t.load(4, 7, 0.2)
	t.run()
	return percent(late.late+late.unknown, late.calls)
}

// slowDown makes the round trips of a call take a share of its timeout, from the time 1. It returns a load that the
// shard can still serve.
func (t *trial) slowDown(share float64) float64 {
	roundTrip := t.timeouts(share) / int64(t.kind.reads+t.kind.commits)
	t.warmUp()
	t.at(1, func() { t.roundTrip = roundTrip })
	return min(0.33, 40*float64(t.clerks)/float64(t.calls(share)))
}

func lostToASlowerLink(t *trial) float64 {
	return t.lost(t.load(0.5, 6, t.slowDown(t.draw(0.25, 0.35))))
}

// This link looks like an overload at first, but the gate must learn its latency.
func lostLongAfterASlowerLink(t *trial) float64 {
	t.kind.reads, t.kind.commits = max(t.kind.reads, 1), 1
	load := t.slowDown(t.draw(0.35, 0.45))
	t.load(0.5, 8, load)
	return t.lost(t.load(8, 11, load))
}

// Calls with one round of reads follow others with many, on a distant shard with capacity to spare.
func lostByOverestimatedRounds(t *trial) float64 {
	t.kind.reads, t.kind.commits, t.averageReads = 1, 1, 16
	t.roundTrip = t.timeouts(t.draw(0.08, 0.15))
	return t.lost(t.offer(t.kind, 0, t.timeouts(4), 8*t.cost))
}

// leaveJustEnoughTime makes the function end one and a half times the latency of its commit before its deadline.
func (t *trial) leaveJustEnoughTime() {
	t.kind.reads, t.kind.commits = 1, 1
	t.roundTrip, t.sync, t.cost = t.timeouts(t.draw(0.05, 0.1)), 0, t.timeouts(0.001)
	t.kind.think = t.kind.timeout - t.roundTrip*5/2
}

// On an idle shard, a function leaves just enough time for its commit.
func lostNearTheDeadline(t *trial) float64 {
	t.leaveJustEnoughTime()
	return t.lost(t.offer(t.kind, 0, t.timeouts(3), t.timeouts(0.05)))
}

// A long stall leaves a high estimate. Reads that are blocked at some key keep the load from falling to zero. The more
// they are, the more time the gate gets to recover.
func lostAfterAStall(blockedMin, blockedMax float64) func(*trial) float64 {
	return func(t *trial) float64 {
		t.warmUp()
		t.burst(callKind{reads: 1, delay: t.timeouts(30)}, t.timeouts(0.5), int(t.draw(blockedMin, blockedMax+1)))
		stall := t.timeouts(t.draw(3, 6))
		t.at(1, func() { t.pause(stall) })
		t.burst(t.kind, t.timeouts(1), 10)
		t.load(8, 8+2*blockedMin, 0.2)
		return t.lost(t.load(8+2*blockedMin, 10+2*blockedMin, 0.2))
	}
}

// At half of its capacity, a shard pauses. It can still serve all calls in time.
func lostToAPause(t *trial) float64 {
	t.kind.reads, t.kind.commits = max(t.kind.reads, 1), 1
	t.warmUp()
	pause := t.timeouts(t.draw(0.45, 0.6))
	t.at(1, func() { t.pause(pause) })
	return t.lost(t.offer(t.kind, t.timeouts(0.5), t.timeouts(2.5), 2*max(t.interval, int64(t.kind.reads+1)*t.cost)))
}

// overload offers 1.2 to 4 times the capacity after a warm-up.
func (t *trial) overload(until float64) *outcomes {
	t.warmUp()
	return t.load(0.5, until, t.draw(1.2, 4))
}

func timeoutsInOverload(t *trial) float64 { return t.timedOut(t.overload(4.5)) }

// Only reads have met a queue yet. The harm is the time that the shard needs for the admitted calls, for which a
// renewal or a cancellation would have to wait.
func backlogOfUnmeasuredCommits(t *trial) float64 {
	g := &t.clients[0].gate
	cost := t.timeouts(1 / t.draw(100, 200))
	g.observe(true, cost, 1, modelStart)
	for load := 1; load <= 20; load++ {
		g.observe(false, int64(load)*cost, load, modelStart)
	}
	call := &Ticket{Began: modelStart, Deadline: modelStart + t.kind.timeout, Reads: 1, Commits: 1}
	for g.hasRoom(call, modelStart) {
		g.pending++
	}
	return 100 * float64(2*int64(g.pending)*cost) / float64(t.kind.timeout)
}

// Each clerk has few reads pending, and the responses arrive in waves that take an eighth of a timeout. The overload
// is long enough for a wrong base to build up.
func timeoutsInWaves(t *trial) float64 {
	t.kind.reads, t.kind.commits, t.cost = 1, 0, t.timeouts(1/t.draw(50, 100))
	t.interval, t.batch = t.cost, int(t.timeouts(0.125)/t.cost)
	t.overload(2.5)
	return t.timedOut(t.load(2.5, 14, t.draw(2, 4)))
}

func waitForRefusal(t *trial) float64 { return t.refusalWait(t.overload(5)) }

func waitForRefusalBesideShortCalls(t *trial) float64 {
	short := t.kind
	short.timeout = t.timeouts(t.draw(0.1, 0.25))
	t.loadOf(short, 0.5, 5, t.draw(0.25, 1))
	return waitForRefusal(t)
}

// The shard is silent for long periods, while it syncs.
func waitForRefusalAtASlowDisk(t *trial) float64 {
	t.kind.reads, t.kind.commits, t.sync = 0, 1, t.timeouts(t.draw(0.15, 0.2))
	return waitForRefusal(t)
}

func unusedCapacity(t *trial) float64 {
	t.overload(5)
	return 100 - t.goodput(2.5, 5)
}

// The first commits of a clerk arrive together, at a shard whose sync takes most of their time.
func unusedCapacityOfASlowDisk(t *trial) float64 {
	t.kind.reads, t.kind.commits, t.kind.think = 1, 1, 0
	t.sync = t.timeouts(t.draw(0.1, 0.15))
	t.interval = intervalAtCapacity(t.shardSetting, t.kind)
	t.load(0, 5, t.draw(1.2, 4))
	return 100 - t.goodput(2.5, 5)
}

// A new clerk's first commit meets a stall, and an overload of reads has begun before its next one.
func unusedCapacityAfterSlowFirstCommits(t *trial) float64 {
	t.kind.reads, t.kind.commits, t.kind.think = 1, 1, 0
	t.interval = intervalAtCapacity(t.shardSetting, t.kind)
	t.burst(callKind{commits: 1, delay: t.timeouts(t.draw(0.6, 0.9))}, 0, 1)
	t.loadOf(callKind{timeout: t.kind.timeout, reads: 1}, 1, 3, 6)
	t.load(3, 7, t.draw(3, 6))
	return 100 - t.goodput(4.5, 7)
}

const waveCount = 200

// playWaves models a busy process, which sends all its requests in one frame, and gets all responses in another. Each
// wave has a fixed cost, and one for each request. It returns the number of requests, and the total time.
func (t *trial) playWaves(fixed, cost int64) (served, took int64) {
	g := &t.clients[0].gate
	now := modelStart
	g.observe(false, fixed, 1, now)
	for range waveCount {
		call := &Ticket{Began: now, Deadline: now + t.kind.timeout, Reads: 1}
		for g.pending < 2*outstandingMax && g.hasRoom(call, now) {
			g.pending++
		}
		latency := fixed + int64(g.pending)*cost
		now += latency
		served += int64(g.pending)
		g.recordRefusal(call, now)
		for load := 1; g.pending > 0; load++ {
			g.observe(false, latency, load, now)
			g.pending--
		}
	}
	return served, now - modelStart
}

// The capacity is that of the largest wave whose delay is allowed.
func unusedCapacityOfWaves(t *trial) float64 {
	fixed := t.timeouts(t.draw(0.02, 0.04))
	cost := t.timeouts(1 / t.draw(500, 1000))
	served, took := t.playWaves(fixed, cost)
	delay := t.timeouts(overloadDelayPercent / 100.0)
	return 100 - 100*float64(served*cost)/float64(took)*float64(fixed+delay)/float64(delay)
}

// A wave of all the requests that the Router accepts would take longer than a timeout.
func latencyOfLargeWaves(t *trial) float64 {
	_, took := t.playWaves(t.timeouts(t.draw(0.02, 0.04)), t.timeouts(1/t.draw(300, 500)))
	return 100 * float64(took/waveCount) / float64(t.kind.timeout)
}

// The calls of an overload arrive in clumps, as from a ticker.
func unusedCapacityBetweenClumps(t *trial) float64 {
	t.warmUp()
	period, load := t.draw(0.1, 0.25), t.draw(1.2, 4)
	for when := 0.5; when < 5; when += period {
		t.burst(t.kind, t.timeouts(when), t.calls(period*load))
	}
	return 100 - t.goodput(2.5, 5)
}

// The round trips of a call take about half of its time.
func timeoutsInDistantOverload(t *trial) float64 {
	t.roundTrip = t.timeouts(t.draw(0.45, 0.65)) / int64(t.kind.reads+t.kind.commits)
	t.load(0, 1.5, 0.25)
	return t.timedOut(t.load(1.5, 6, t.draw(1.1, 1.5)))
}

func timeoutsAfterAPauseInOverload(t *trial) float64 {
	t.overload(3)
	pause := t.timeouts(t.draw(0.55, 0.7))
	t.at(3.5, func() { t.pause(pause) })
	return t.timedOut(t.load(3, 3.5, 2))
}

// overloadWithSlowFunctions offers calls whose functions take any time up to most of the timeout.
func (t *trial) overloadWithSlowFunctions() *outcomes {
	t.kind.reads, t.kind.commits, t.kind.spread = max(t.kind.reads, 1), 1, t.timeouts(t.draw(0.5, 0.8))
	t.interval = int64(t.kind.reads+1) * t.cost
	return t.overload(4)
}

func timeoutsOfSlowFunctions(t *trial) float64 { return t.timedOut(t.overloadWithSlowFunctions()) }

func unknownOutcomesOfSlowFunctions(t *trial) float64 {
	return t.unknown(t.overloadWithSlowFunctions())
}

// The load exceeds the capacity for a moment. The shard can serve the excess in about half of a timeout.
func lostInASpike(t *trial) float64 {
	t.warmUp()
	load := t.draw(2, 8)
	end := 0.5 + 0.6/(load-1)
	spike, rest := t.load(0.5, end, load), t.load(end, end+1, 0.5)
	t.run()
	return percent(spike.calls+rest.calls-spike.committed-rest.committed, spike.calls+rest.calls)
}

// A burst needs about two thirds of its time, and the shard pauses just after it begins.
func lostInAPausedBurst(t *trial) float64 {
	t.warmUp()
	t.load(0.5, 1.5, 0.05)
	pause := t.timeouts(t.draw(0.08, 0.12))
	t.at(1.01, func() { t.pause(pause) })
	return t.lost(t.burst(t.kind, t.timeouts(1), t.calls(t.draw(0.6, 0.7))))
}

func lostInASecondBurst(t *trial) float64 {
	t.warmUp()
	t.burst(t.kind, t.timeouts(1), t.calls(0.5))
	return t.lost(t.burst(t.kind, t.timeouts(2), t.calls(t.draw(0.75, 0.8))))
}

func timeoutsInAnExcessiveBurst(t *trial) float64 {
	t.warmUp()
	return t.timedOut(t.burst(t.kind, t.timeouts(1), t.calls(t.draw(1.5, 2.5))))
}

// A lease is renewed during a large burst of calls without deadlines.
func renewalsLostInABurst(t *trial) float64 {
	patient := t.kind
	patient.timeout = 0
	t.burst(patient, 0, t.calls(t.draw(1.5, 2)))
	renewal := callKind{timeout: t.timeouts(0.3), commits: 1, renewal: true}
	return t.lost(t.offer(renewal, 0, t.timeouts(1), t.timeouts(0.05)))
}

// The spike needs about half of a timeout.
func lostInASpikeAfterOverload(t *trial) float64 {
	t.overload(3)
	return t.lost(t.load(3.6, 3.8, t.draw(2.5, 3)))
}

// Calls with a short timeout overload the shard all the time. Those with a long one did so too, but that is over.
func lostInABurstBesideShortCalls(t *trial) float64 {
	short := t.kind
	short.timeout = t.timeouts(t.draw(0.12, 0.25))
	t.warmUp()
	t.load(0.5, 2, 3)
	t.loadOf(short, 0.5, 5, 1.5)
	return t.lost(t.burst(t.kind, t.timeouts(4), t.calls(0.4)))
}

// An overloaded primary crashes, and the load ends with a burst. The next primary can serve that in time.
func refusalsInACrash(t *trial) float64 {
	t.overload(3)
	elected := t.timeouts(t.draw(0.5, 0.6))
	t.at(3, func() { t.failOver(0, elected) })
	return t.refused(t.burst(t.kind, t.timeouts(3)+1, t.calls(0.15)))
}

// An overloaded primary hangs. A refusal would blame the load for that.
func refusalsInAHang(t *trial) float64 {
	t.overload(3)
	t.at(3, func() { t.failOver(int64(timeouts.Suspect), second) })
	t.load(3, 3.5, 1)
	return t.refused(t.load(3.5, 4.5, 1))
}

// One function leaves too little time for its commit, while the shard serves a burst that needs most of its time.
func lostInABurstBesideASlowFunction(t *trial) float64 {
	t.warmUp()
	slow := callKind{timeout: t.kind.timeout, reads: 1, commits: 1, think: t.timeouts(0.99) - t.roundTrip - 2*t.cost}
	t.burst(slow, t.timeouts(t.draw(0.2, 0.4)), 1)
	return t.lost(t.burst(t.kind, t.timeouts(1), t.calls(t.draw(0.7, 0.8))))
}

// The functions of lostNearTheDeadline run during a short overload, and long after it.
func lostNearTheDeadlineAfterOverload(t *trial) float64 {
	t.leaveJustEnoughTime()
	t.offer(callKind{timeout: t.kind.timeout, commits: 1}, t.timeouts(1), t.timeouts(1), t.cost/3)
	t.offer(t.kind, 0, t.timeouts(6), t.timeouts(0.05))
	return t.lost(t.offer(t.kind, t.timeouts(6), t.timeouts(3), t.timeouts(0.05)))
}

// At half of its capacity, a shard is out of service for about a timeout. The calls after that need no refusal.
func refusalsAfterAnOutage(begin func(m *gateModel, length int64)) func(*trial) float64 {
	return func(t *trial) float64 {
		t.kind.reads, t.kind.commits = max(t.kind.reads, 1), 1
		interval, length := 2*max(t.interval, int64(t.kind.reads+1)*t.cost), t.timeouts(t.draw(0.7, 1.2))
		t.at(1, func() { begin(t.gateModel, length) })
		t.offer(t.kind, 0, t.timeouts(1)+length, interval)
		return t.refused(t.offer(t.kind, t.timeouts(1)+length, t.timeouts(3), interval))
	}
}

// lastingOverload returns the calls of an overload from the time 3, because a gate with few calls is slow to notice it.
func (t *trial) lastingOverload() *outcomes {
	t.overload(3)
	return t.load(3, 10, t.draw(1.2, 4))
}

func unusedCapacityOfACrowd(t *trial) float64 {
	t.lastingOverload()
	return 100 - t.goodput(4, 10)
}

func timeoutsOfACrowd(t *trial) float64 { return t.timedOut(t.lastingOverload()) }

func unknownOutcomesOfACrowd(t *trial) float64 {
	t.kind.reads, t.kind.commits = max(t.kind.reads, 1), 1
	t.interval = int64(t.kind.reads+1) * t.cost
	return t.unknown(t.lastingOverload())
}
