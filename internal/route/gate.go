package route

import (
	"slices"
	"time"
)

// rules.go gives the reason for each special case of the gate. A constant that ends in Share is a divisor.
const (
	// loadMin is the number of pending requests up to which the load is normally light. Their latencies are the base.
	loadMin = 4
	// baseSamples is the number of samples over which a base rises. The delay per request is an average over as many
	// samples as requests are pending, within the other two limits. That should span a wave of responses, whose last
	// ones have waited least.
	baseSamples, delaySamplesMin, delaySamplesMax = 4, 2, 64
	// A call is admitted if the queues would delay it by at most this percentage of its spare time. Normally it is
	// high, because a slower disk or link looks like a queue. It still leaves room for the calls that start before a
	// sudden overload has been measured.
	delayPercent, overloadDelayPercent = 33, 8
	// At its capacity, a group delays a request by up to this many times its base latency: it waits for the batch
	// before its own, and both are larger than under a light load.
	batchFactor = 2
	// In an overload, the load may be at most this many times that of the last sample.
	growthFactor = 2
	// At least 1/spareShare of a call's remaining time counts as spare.
	spareShare = 4
	// A measurement is recent for 1/sampleAgeShare of a call's timeout, and at most for sampleAgeMax.
	sampleAgeShare, sampleAgeMax = 4, int64(100 * time.Millisecond)

	// Timeouts are similar if they differ by at most this factor.
	similarFactor = 2
	// An overload ends when the queue has been unused for 1/calmShare of the refused calls' timeout.
	calmShare = 4
	// An overload lasts longer by this many times the quiet latency.
	lingerFactor = 4
	// A queue is short if it has at most 1/shortQueueShare as many calls as requests are pending.
	shortQueueShare = 2
	// The pace of a queue is measured over at least 1/paceShare of a call's timeout.
	paceShare = 4
	// In an overload, a call waits for at most 1/overloadWaitShare of its timeout.
	overloadWaitShare = 2
	// A commit is late if less than lateFactor times its latency remains: normally only in the last 1/lateShare of the
	// timeout.
	lateShare, lateFactor = 5, 2
	// lateCommitsMax limits the consecutive commits that are refused as late.
	lateCommitsMax = 16
)

// gate admits new calls to one group, in their order of arrival. It does no I/O and has no clock.
// docs/internals/OVERLOAD.md gives an overview.
//
// It measures how much each pending request adds to the latency of the next one, wherever the queue is: in this process,
// in the network or at the server. A call waits while its requests would be delayed too much. Its time is better spent
// here: it holds nothing, and if the time runs out, it certainly had no effect.
type gate struct {
	// pending is the number of the group's reads and commits, and starting that of the calls that have waited, and are
	// about to send one.
	pending, starting int
	reads, commit     delayModel
	// quietRead and quietCommit are the latencies under a load that stays light until the response. Unlike a base, they
	// never include a burst of this clerk, but they are slow to follow a slower link.
	quietRead, quietCommit int64
	// measured is the time of the last sample, and probed that of the last call that was admitted to get one.
	measured, probed int64
	measuredLoad     int // the load that the last sample met

	waiting  []*ticket
	admitted int   // the calls that have waited and then started
	queuedAt int64 // when a call last waited or was refused
	ticking  bool  // see Router.tick

	// An overload begins with a refusal. refusedAt is the time of the last one, and refusedTimeout the most time that was
	// not enough for a call, or 0.
	refusedAt, refusedTimeout int64
	// lateCommits counts the refused commits since one was sent.
	lateCommits int
	// unreported counts the refused calls, until a request takes the number to the server.
	unreported uint32
}

// ticket is a call that asks for admission. Without a deadline, deadline and startBy are never.
type ticket struct {
	began, deadline, startBy int64 // see NewCall
	reads, commits           int64 // its rounds of requests

	admitted       chan bool
	admittedBefore int  // gate.admitted when it arrived
	canceled       bool // advance or expire removes it from the queue
}

// timeout returns all the time that the call had.
func (t *ticket) timeout() int64 { return t.deadline - t.began }

// groupState is what a gate needs to know about its group.
type groupState struct {
	// down is set while no primary responds. The calls then wait for the failover in the Router, like any request.
	down bool
	// room is the number of requests that the Router may still queue. A longer queue there would only delay the calls
	// that are in progress.
	room int
}

// delayModel estimates the latency of one kind of request as base + perRequest * pending.
type delayModel struct{ base, perRequest int64 }

// observe adds the latency of a request that was sent with this number pending, itself included. If that load was
// light, it is not the cause of a high latency. lightLoad is the limit of a light load.
func (m *delayModel) observe(latency int64, load, lightLoad int, light bool) {
	switch {
	case m.base == 0 || latency < m.base:
		m.base = max(latency, 1)
	case light: // rule: BaseRises
		m.base += (latency - m.base) / baseSamples
	}
	sample := (latency - m.base) / int64(max(load, lightLoad))  // rule: LightSampleIsDamped
	samples := min(max(load, delaySamplesMin), delaySamplesMax) // rule: AdaptsInARoundTrip
	m.perRequest += (sample - m.perRequest) / int64(samples)
}

// observe adds the latency of a read or a commit.
func (g *gate) observe(isCommit bool, latency int64, load int, now int64) {
	batchDelay := batchFactor * (g.reads.base + g.commit.base)
	hasSlack := g.isOverloaded(now) && batchDelay < g.refusedTimeout/100*overloadDelayPercent
	if wave := g.pending / 2; wave > loadMin && hasSlack { // rule: WaveSharesItsDelay
		load = max(load, wave)
	}
	g.measured, g.measuredLoad = now, load
	limit := g.lightLoad(now)
	light := load <= limit && (g.pending <= limit || !g.isOverloaded(now)) // rule: Waves, WavesOnlyInOverload
	quiet := &g.quietRead
	if isCommit {
		quiet = &g.quietCommit
	}
	if latency < *quiet {
		*quiet = latency
	} else if max(load, g.pending) <= loadMin { // rule: QuietExcludesBursts
		*quiet += (latency - *quiet) / baseSamples
	}
	if isCommit {
		g.commit.observe(latency, load, limit, light)
		return
	}
	g.reads.observe(latency, load, limit, light)
	if g.commit.base > 0 { // rule: FirstCommitSetsBase (true)
		g.commit.base = max(g.commit.base, g.reads.base) // rule: CommitBaseFollowsReads
	}
}

// lightLoad returns the number of pending requests up to which the load is light.
func (g *gate) lightLoad(now int64) int {
	if g.isOverloaded(now) { // rule: OneRequestIsLight
		return 1
	}
	return loadMin
}

// linger returns how much longer an overload lasts than its timeout alone would make it.
func (g *gate) linger() int64 {
	return lingerFactor * max(g.quietRead, g.quietCommit) // rule: OverloadLingers
}

func (g *gate) isOverloaded(now int64) bool {
	return g.refusedTimeout > 0 && now-g.refusedAt-g.linger() < g.refusedTimeout
}

// isOverloadedFor reports whether a call with about as much time was refused recently.
func (g *gate) isOverloadedFor(timeout, now int64) bool {
	return g.isOverloaded(now) && timeout/similarFactor <= g.refusedTimeout // rule: SimilarTimeouts
}

// recordRefusal notes an overload. Calls with much less time than the others say nothing about those.
func (g *gate) recordRefusal(t *ticket, now int64) {
	if !g.isOverloaded(now) || t.timeout() > g.refusedTimeout { // rule: LongestTimeout (true)
		g.refusedTimeout = t.timeout()
	}
	if t.timeout() >= g.refusedTimeout/similarFactor { // rule: ShortCallsDoNotProlong (true)
		g.refusedAt = now
	}
	g.queuedAt = now
	g.unreported++
}

// isStale reports whether an event is too long ago to matter for a call with this timeout.
func (g *gate) isStale(event, timeout, now int64) bool {
	ageMax := min(sampleAgeMax, timeout/sampleAgeShare)        // rule: AgeFollowsTimeout
	return now-event > ageMax+max(g.reads.base, g.commit.base) // rule: AgeAllowsLatency
}

// mayRefuse reports whether a recent measurement shows that the group is busy, and not out of service.
func (g *gate) mayRefuse(timeout int64, state groupState, now int64) bool {
	return !state.down && !g.isStale(g.measured, timeout, now) // rule: DownIsNotBusy, SilentIsNotBusy
}

// baseOf returns the time of a call's requests under a light load.
func (g *gate) baseOf(t *ticket) int64 { return t.reads*g.reads.base + t.commits*g.commit.base }

// hasRoom reports whether a call could start now, and finish with time to spare.
func (g *gate) hasRoom(t *ticket, now int64) bool {
	load := int64(g.pending + g.starting) // rule: StartingCallsCount
	if load < int64(g.lightLoad(now)) {   // rule: LightLoadStarts
		return true
	}
	overloaded := g.isOverloadedFor(t.timeout(), now)
	if overloaded && load >= int64(growthFactor*max(g.measuredLoad, g.lightLoad(now))) { // rule: LoadGrowsGradually
		return false
	}
	remaining, base := t.deadline-now, g.baseOf(t)
	spare := max(remaining-base, remaining/spareShare) // rule: SpareExcludesBase, SomeTimeIsSpare
	allowed := spare / 100 * delayPercent
	if overloaded { // rule: ShortDelayInOverload
		allowed = min(allowed, max(spare/100*overloadDelayPercent, batchFactor*base)) // rule: DelayFillsBatches
	}
	return load*(t.reads*g.reads.perRequest+t.commits*g.commit.perRequest) <= allowed
}

// tryAdmit reports whether a call may start, apart from the calls that are ahead of it. Without a recent measurement,
// one call starts to get one.
func (g *gate) tryAdmit(t *ticket, state groupState, now int64) bool {
	switch {
	case state.down: // rule: DownAdmitsAll
		return true
	case state.room <= g.starting: // rule: RouterHasRoom
		return false
	case g.hasRoom(t, now):
		return true
	case g.isStale(max(g.measured, g.probed), t.timeout(), now): // rule: Probe
		g.probed = now
		return true
	default:
		return false
	}
}

// arrival is what happens to a new call.
type arrival uint8

const (
	arrivalStarts arrival = iota
	arrivalWaits          // the caller must enqueue it
	arrivalRefused
)

// arrive decides about a new call. An overload is over once the queue has been unused for a while.
func (g *gate) arrive(t *ticket, state groupState, now int64) arrival {
	if len(g.waiting) == 0 && now-g.queuedAt > g.refusedTimeout/calmShare+g.linger() { // rule: OverloadEnds
		g.refusedTimeout = 0
	}
	switch {
	case len(g.waiting) == 0 && g.tryAdmit(t, state, now):
		return arrivalStarts
	case g.isFullFor(t, now) && g.mayRefuse(t.timeout(), state, now):
		g.recordRefusal(t, now)
		return arrivalRefused
	default:
		return arrivalWaits
	}
}

// isFullFor reports whether the queue is too long for a new call. In an overload, it only has to keep the group busy.
// Otherwise it is full if, at the pace at which it has been moving, the call would wait beyond its deadline.
func (g *gate) isFullFor(t *ticket, now int64) bool {
	if len(g.waiting) <= max(g.pending/shortQueueShare, g.lightLoad(now)) { // rule: ShortQueueIsNotFull
		return false
	}
	if g.isOverloadedFor(t.timeout(), now) { // rule: RefuseAtOnce
		return true
	}
	waited, moved := now-g.waiting[0].began, g.admitted-g.waiting[0].admittedBefore
	paceIsKnown := waited > t.timeout()/paceShare && moved > g.pending            // rule: PaceNeedsTime, PaceNeedsCalls
	return paceIsKnown && waited/int64(moved)*int64(len(g.waiting)) > t.timeout() // rule: RefuseByPace
}

func (g *gate) enqueue(t *ticket) {
	t.admitted, t.admittedBefore = make(chan bool, 1), g.admitted
	g.waiting = append(g.waiting, t)
}

// advance admits calls from the head of the queue. It refuses an overdue one, because the next tick may be too late.
func (g *gate) advance(state groupState, now int64) {
	for len(g.waiting) > 0 {
		g.queuedAt = now
		if t := g.waiting[0]; !g.dismiss(t, state, now) {
			if !g.tryAdmit(t, state, now) {
				return
			}
			g.starting++
			g.admitted++
			t.admitted <- true
		}
		g.waiting[0], g.waiting = nil, g.waiting[1:]
	}
}

// cancel ends the wait of a call whose context has ended.
func (g *gate) cancel(t *ticket) {
	select {
	case admitted := <-t.admitted:
		if admitted {
			g.starting--
		}
	default:
		t.canceled = true
	}
}

// leastTimeOf returns the time that a call's requests would take without this clerk's other calls. Only in an overload
// is the base free of those.
func (g *gate) leastTimeOf(t *ticket, now int64) int64 {
	if g.isOverloadedFor(t.timeout(), now) {
		return g.baseOf(t)
	}
	return t.reads*g.quietRead + t.commits*g.quietCommit
}

// isOverdue reports whether a call has waited for as long as it may.
func (g *gate) isOverdue(t *ticket, now int64) bool {
	needed := min(g.leastTimeOf(t, now), t.timeout()/overloadWaitShare) // rule: StartByAllowsLatency
	if now >= t.startBy-needed {                                        // rule: StartBy
		return true
	}
	waitMax := t.timeout() / overloadWaitShare
	return g.isOverloadedFor(t.timeout(), now) && now-t.began >= waitMax // rule: ShortWaitInOverload
}

// dismiss refuses a waiting call if it is overdue. It reports whether the call has ended, by that or by cancel.
func (g *gate) dismiss(t *ticket, state groupState, now int64) bool {
	refused := !t.canceled && g.isOverdue(t, now) && g.mayRefuse(t.timeout(), state, now)
	if refused {
		g.recordRefusal(t, now)
		t.admitted <- false
	}
	return refused || t.canceled
}

// expire refuses the waiting calls that are overdue.
func (g *gate) expire(state groupState, now int64) {
	g.waiting = slices.DeleteFunc(g.waiting, func(t *ticket) bool { return g.dismiss(t, state, now) })
}

// isTooLate reports whether a commit should not be sent, because the queues would probably delay it beyond its
// deadline, and so make its outcome unknown.
func (g *gate) isTooLate(timeout, remaining int64, state groupState, now int64) bool {
	needed := lateFactor * (g.commit.base + int64(g.pending)*g.commit.perRequest)
	if !g.isOverloadedFor(timeout, now) { // rule: LateInOverload (true)
		if len(g.waiting) == 0 { // rule: LateOnlyIfCallsWait
			return false
		}
		needed = lateFactor * (g.quietCommit + int64(g.pending)*g.commit.perRequest)
		needed = min(timeout/lateShare, needed) // rule: LateOnlyNearDeadline
	}
	return remaining < needed && g.mayRefuse(timeout, state, now) // rule: LateCommit
}

// admitCommit reports whether a commit may be sent. A late one neither begins nor prolongs an overload, because a slow
// function, a pause or a failover can be its cause.
func (g *gate) admitCommit(timeout, remaining int64, state groupState, now int64) bool {
	late := g.isTooLate(timeout, remaining, state, now)
	if g.lateCommits == lateCommitsMax { // rule: LateCommitProbes
		late = false
	}
	if late {
		g.unreported++
		g.lateCommits++
	} else {
		g.lateCommits = 0
	}
	return !late
}
