package route

import (
	"slices"
	"time"
)

const (
	// loadMin is the number of pending requests below which every call is admitted. Their latencies are the base.
	loadMin = 4
	// A call is admitted if the queues would delay it by at most this percentage of its remaining time. Normally it is
	// high, because a slower disk or link looks like a queue. It still leaves room for the calls that start before a
	// sudden overload has been measured. In an overload, a short delay keeps the group just as busy, and leaves a
	// margin for errors of the estimate and for pauses.
	delayPercent, overloadDelayPercent = 33, 8
	// sampleAgeMax is how long a measurement counts as recent.
	sampleAgeMax = int64(100 * time.Millisecond)
)

// gate admits new calls to one group, in their order of arrival. It does no I/O and has no clock.
// docs/internals/OVERLOAD.md explains its rules.
//
// It measures how much each pending request adds to the latency of the next one, wherever the queue is: in this process,
// in the network or at the server. A call waits while its requests would be delayed too much. Its time is better spent
// here: it holds nothing, and if the time runs out, it certainly had no effect.
type gate struct {
	// pending is the number of the group's reads and commits, and starting that of the calls that have waited, and are
	// about to send one.
	pending, starting int
	reads, commit     delayModel
	// measured is the time of the last sample, and probed that of the last call that was admitted to get one.
	measured, probed int64

	waiting  []*ticket
	admitted int   // the calls that have waited and then started
	queuedAt int64 // when a call last waited or was refused
	ticking  bool  // see Router.tick

	// An overload begins with a refusal. refusedAt is the time of the last one, and refusedTimeout the most time that was
	// not enough for a call, or 0.
	refusedAt, refusedTimeout int64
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
// light, it is not the cause of a high latency.
func (m *delayModel) observe(latency int64, load int, light bool) {
	switch {
	case m.base == 0 || latency < m.base:
		m.base = max(latency, 1)
	case light:
		m.base += (latency - m.base) / 4
	}
	sample := (latency - m.base) / int64(max(load, loadMin))
	m.perRequest += (sample - m.perRequest) / int64(min(max(load, 2), 16)) // it adapts within a round trip
}

// observe adds the latency of a read or a commit. In an overload, responses arrive in waves, and the first request after
// one only seems to meet a light load.
func (g *gate) observe(isCommit bool, latency int64, load int, now int64) {
	g.measured = now
	light := load <= loadMin && (g.pending <= loadMin || !g.isOverloaded(now))
	if isCommit {
		g.commit.observe(latency, load, light)
		return
	}
	g.reads.observe(latency, load, light)
	g.commit.base = max(g.commit.base, g.reads.base)
}

func (g *gate) isOverloaded(now int64) bool { return now-g.refusedAt < g.refusedTimeout }

// isOverloadedFor reports whether a call with about as much time was refused recently.
func (g *gate) isOverloadedFor(timeout, now int64) bool {
	return g.isOverloaded(now) && timeout/2 <= g.refusedTimeout
}

// recordRefusal notes an overload. Calls with much less time than the others say nothing about those.
func (g *gate) recordRefusal(t *ticket, now int64) {
	if !g.isOverloaded(now) || t.timeout() > g.refusedTimeout {
		g.refusedTimeout = t.timeout()
	}
	if t.timeout() >= g.refusedTimeout/2 {
		g.refusedAt = now
	}
	g.queuedAt = now
	g.unreported++
}

// isStale reports whether an event is too long ago to matter for a call with this timeout.
func (g *gate) isStale(event, timeout, now int64) bool {
	return now-event > min(sampleAgeMax, timeout/4)+g.commit.base
}

// mayRefuse reports whether a recent measurement shows that the group is busy, and not out of service.
func (g *gate) mayRefuse(timeout int64, state groupState, now int64) bool {
	return !state.down && !g.isStale(g.measured, timeout, now)
}

// hasRoom reports whether a call could start now, and finish with time to spare.
func (g *gate) hasRoom(t *ticket, now int64) bool {
	load, remaining := int64(g.pending+g.starting), t.deadline-now
	spare := max(remaining-t.reads*g.reads.base-t.commits*g.commit.base, remaining/4)
	percent := int64(delayPercent)
	if g.isOverloadedFor(t.timeout(), now) {
		percent = overloadDelayPercent
	}
	return load < loadMin || load*(t.reads*g.reads.perRequest+t.commits*g.commit.perRequest) <= spare/100*percent
}

// tryAdmit reports whether a call may start, apart from the calls that are ahead of it. Without a recent measurement,
// one call starts to get one.
func (g *gate) tryAdmit(t *ticket, state groupState, now int64) bool {
	switch {
	case state.down:
		return true
	case state.room <= g.starting:
		return false
	case g.hasRoom(t, now):
		return true
	case g.isStale(max(g.measured, g.probed), t.timeout(), now):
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
	if len(g.waiting) == 0 && now-g.queuedAt > g.refusedTimeout/4 {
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
	if len(g.waiting) <= max(g.pending/2, loadMin) {
		return false
	}
	if g.isOverloadedFor(t.timeout(), now) {
		return true
	}
	waited, moved := now-g.waiting[0].began, g.admitted-g.waiting[0].admittedBefore
	paceIsKnown := waited > t.timeout()/4 && moved > g.pending
	return paceIsKnown && waited/int64(moved)*int64(len(g.waiting)) > t.timeout()
}

func (g *gate) enqueue(t *ticket) {
	t.admitted, t.admittedBefore = make(chan bool, 1), g.admitted
	g.waiting = append(g.waiting, t)
}

// advance admits calls from the head of the queue.
func (g *gate) advance(state groupState, now int64) {
	for len(g.waiting) > 0 {
		g.queuedAt = now
		if t := g.waiting[0]; !t.canceled {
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

// expire refuses the waiting calls whose time has run out. In an overload, that is half of it, because calls with more
// time left can take their place.
func (g *gate) expire(state groupState, now int64) {
	g.waiting = slices.DeleteFunc(g.waiting, func(t *ticket) bool {
		overdue := now >= t.startBy || g.isOverloadedFor(t.timeout(), now) && now-t.began >= t.timeout()/2
		refused := !t.canceled && overdue && g.mayRefuse(t.timeout(), state, now)
		if refused {
			g.recordRefusal(t, now)
			t.admitted <- false
		}
		return refused || t.canceled
	})
}

// isTooLate reports whether a commit should not be sent, because the queues would probably delay it beyond its deadline,
// and so make its outcome unknown. A burst may use four fifths of its time in any case.
func (g *gate) isTooLate(timeout, remaining int64, state groupState, now int64) bool {
	latency := g.commit.base + int64(g.pending)*g.commit.perRequest
	if g.isOverloadedFor(timeout, now) {
		return !state.down && remaining < 3*latency
	}
	return len(g.waiting) > 0 && remaining < min(timeout/5, 2*latency) && g.mayRefuse(timeout, state, now)
}
