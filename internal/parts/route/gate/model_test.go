package gate

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/base/omit"
)

// This file is a discrete-event model of clerks and one shard. The gates are the real ones.
// All times are in nanoseconds.

const (
	never  = math.MaxInt64
	second = int64(time.Second)
	// modelStart is the time at which a model begins. The gate takes 0 for "long ago".
	modelStart = int64(time.Hour)
	// These are the defaults of route.Options.
	outstandingMax, reservedForEnd = 256, 64
)

func after(now, while int64) int64 { return now + min(while, never-now) }

// decision is a Waiter that stores its result.
type decision struct{ admitted, refused bool }

func (d *decision) Wake(admitted bool) { *d = decision{admitted: admitted, refused: !admitted} }

func decisionOf(t *Ticket) decision { return *t.waiter.(*decision) }

// shardSetting describes a shard. It serves requests in order, and then syncs the commits in groups.
type shardSetting struct {
	clerks          int
	roundTrip, sync int64
	cost            int64 // the average service time of a request
	batch           int   // it responds to up to this many requests together
}

// callKind describes the calls of one function.
type callKind struct {
	timeout int64 // 0: none
	reads   int   // rounds
	think   int64 // after the reads
	spread  int64 // it thinks up to this much longer
	commits int   // 0 or 1
	renewal bool  // it does not pass the gate
	// Each of its requests takes this much longer, without using the shard.
	delay int64
	// explain, if not nil, adds what the Router knows about such a request and its response.
	explain func(*Response)
}

// outcomes counts how some calls have ended.
type outcomes struct {
	calls, committed, refused, late, unknown int
	refusalWait                              int64 // the total time of the refused calls
}

type modelCall struct {
	*callKind
	clerk           *modelClerk
	outcomes        *outcomes
	began, deadline int64
	readsLeft       int
	ticket          *Ticket       // while it waits at the gate
	request         *modelRequest // while that is pending
	ended           bool
	then            func()
}

type modelRequest struct {
	call     *modelCall
	isCommit bool
	load     int
	enqueued int64
	written  bool
	retried  bool
	// expires is its deadline at the shard, which counts the remaining time from its arrival.
	expires int64
	expired bool
}

// modelClerk does what the Router does around a gate.
type modelClerk struct {
	gate     Gate
	ticking  bool
	waiting  []*modelCall
	queued   []*modelRequest
	inFlight []*modelRequest
}

type modelEvent struct {
	at, order int64
	run       func()
}

type gateModel struct {
	shardSetting
	random     *rand.Rand
	now, order int64
	events     []modelEvent // a min-heap
	clients    []*modelClerk
	// averageReads is what the clerks expect of every transaction; 0 means its true rounds.
	averageReads int
	commitTimes  []int64

	backlog, unsynced []*modelRequest
	serving, syncing  bool
	pausedUntil       int64
	foreignBacklog    int64 // how long each request waits for those of other clients
	down              bool  // the clerks know that there is no primary
	view              int   // responses of earlier views are lost
}

func newGateModel(setting shardSetting, seed uint64, omitted omit.Set) *gateModel {
	m := &gateModel{shardSetting: setting, random: rand.New(rand.NewPCG(seed, 1)), now: modelStart}
	for range setting.clerks {
		c := &modelClerk{}
		omitted.Apply(&c.gate)
		m.clients = append(m.clients, c)
	}
	return m
}

func (e modelEvent) before(other modelEvent) bool {
	return e.at < other.at || e.at == other.at && e.order < other.order
}

// in schedules an event. The heap is written out because container/heap would double the time of the scenarios.
func (m *gateModel) in(delay int64, run func()) {
	m.order++
	m.events = append(m.events, modelEvent{m.now + delay, m.order, run})
	for h, i := m.events, len(m.events)-1; i > 0 && h[i].before(h[(i-1)/2]); i = (i - 1) / 2 {
		h[i], h[(i-1)/2] = h[(i-1)/2], h[i]
	}
}

// run runs until every call has ended.
func (m *gateModel) run() {
	for len(m.events) > 0 {
		next, h := m.events[0], m.events[:len(m.events)-1]
		m.events[0], m.events = m.events[len(h)], h
		for i, child := 0, 1; child < len(h); i, child = child, 2*child+1 {
			if child+1 < len(h) && h[child+1].before(h[child]) {
				child++
			}
			if h[i].before(h[child]) {
				break
			}
			h[i], h[child] = h[child], h[i]
		}
		m.now = next.at
		next.run()
	}
}

// vary returns a duration within a quarter of the average.
func (m *gateModel) vary(average int64) int64 { return average*3/4 + m.random.Int64N(average/2+1) }

// offer starts calls at random times, with an average interval, for a while after a delay.
func (m *gateModel) offer(kind callKind, delay, while, interval int64) *outcomes {
	result, until := &outcomes{}, m.now+delay+while
	var next func()
	next = func() {
		if m.now < until {
			m.start(&kind, result, nil)
			m.in(int64(m.random.ExpFloat64()*float64(interval)), next)
		}
	}
	m.in(delay, next)
	return result
}

// burst starts calls at once, after a delay.
func (m *gateModel) burst(kind callKind, delay int64, calls int) *outcomes {
	result := &outcomes{}
	m.in(delay, func() {
		for range calls {
			m.start(&kind, result, nil)
		}
	})
	return result
}

// commitsIn counts the calls that succeeded in a period, which is relative to modelStart.
func (m *gateModel) commitsIn(from, until int64) int {
	first, _ := slices.BinarySearch(m.commitTimes, modelStart+from)
	end, _ := slices.BinarySearch(m.commitTimes, modelStart+until)
	return end - first
}

// pause stops the shard for a while.
func (m *gateModel) pause(while int64) { m.pausedUntil = m.now + while }

// failOver loses the primary with its requests. The clerks notice that after one delay, and find the next
// primary after another.
func (m *gateModel) failOver(noticed, elected int64) {
	m.view++
	m.pausedUntil = m.now + elected
	m.in(noticed, func() { m.down = true })
	m.in(elected, func() {
		m.view++
		m.down, m.backlog, m.unsynced = false, nil, nil
		for _, c := range m.clients {
			for _, q := range c.inFlight {
				q.written, q.retried = false, true
			}
			c.queued, c.inFlight = append(c.inFlight, c.queued...), nil
			c.queued = slices.DeleteFunc(c.queued, func(q *modelRequest) bool { return q.call.ended })
			for _, q := range c.queued {
				q.enqueued = m.now // as in Router.fill
			}
			m.write(c)
		}
	})
}

func (m *gateModel) state(c *modelClerk) GroupState {
	return GroupState{Down: m.down, Room: outstandingMax - len(c.queued)}
}

// start is Router.Admit, with the arguments that a clerk gives it.
func (m *gateModel) start(kind *callKind, result *outcomes, then func()) {
	c := m.clients[m.random.IntN(len(m.clients))]
	call := &modelCall{
		callKind: kind, clerk: c, outcomes: result, began: m.now, deadline: never, readsLeft: kind.reads, then: then,
	}
	result.calls++
	t := &Ticket{Began: m.now, Deadline: never, StartBy: never, Reads: int64(kind.reads), Commits: int64(kind.commits)}
	if kind.reads > 0 && kind.commits > 0 {
		t.Reads = int64(cmp.Or(m.averageReads, kind.reads))
	}
	if kind.timeout > 0 {
		call.deadline = m.now + kind.timeout
		t.Deadline, t.StartBy = call.deadline, call.deadline-min(kind.timeout/10, 100*millisecond)
	}
	verdict := Starts
	if !kind.renewal {
		verdict = c.gate.Arrive(t, m.state(c), m.now)
	}
	switch verdict {
	case Refused:
		m.refuse(call)
		return
	case Starts:
		m.proceed(call)
	case Waits:
		c.gate.Enqueue(t, &decision{})
		call.ticket, c.waiting = t, append(c.waiting, call)
		m.tick(c)
	}
	if kind.timeout > 0 {
		m.in(kind.timeout, func() { m.timeOut(call) })
	}
}

// tick is Router.tick. It is less frequent for long timeouts, which would otherwise take most of the CPU time.
func (m *gateModel) tick(c *modelClerk) {
	g := &c.gate
	if c.ticking || len(g.waiting) == 0 {
		return
	}
	c.ticking = true
	m.in(max(Tick, c.waiting[0].timeout/400), func() {
		before := len(g.waiting)
		g.Expire(m.state(c), m.now)
		if len(g.waiting) < before {
			c.waiting = slices.DeleteFunc(c.waiting, m.wake)
		}
		m.advance(c)
		c.ticking = false
		m.tick(c)
	})
}

func (m *gateModel) advance(c *modelClerk) {
	c.gate.Advance(m.state(c), m.now)
	for len(c.waiting) > 0 && m.wake(c.waiting[0]) {
		c.waiting = c.waiting[1:]
	}
}

// wake reports whether a call has left the gate. An admitted one continues in an event of its own, like a goroutine.
func (m *gateModel) wake(call *modelCall) bool {
	if call.ended || decisionOf(call.ticket) == (decision{}) {
		return call.ended
	}
	admitted := decisionOf(call.ticket).admitted
	call.ticket = nil
	if !admitted {
		m.refuse(call)
		return true
	}
	m.in(0, func() {
		call.clerk.gate.Started()
		m.proceed(call)
	})
	return true
}

// proceed takes the next step of an admitted call.
func (m *gateModel) proceed(call *modelCall) {
	switch {
	case call.ended:
	case call.readsLeft > 0:
		call.readsLeft--
		m.send(call, false)
	case call.reads == 0:
		m.send(call, true)
	case call.commits == 0:
		m.succeed(call)
	default:
		m.in(call.think+m.random.Int64N(call.spread+1), func() { m.commit(call) })
	}
}

// commit is Router.AdmitCommit.
func (m *gateModel) commit(call *modelCall) {
	c, limited := call.clerk, call.timeout > 0 && !call.renewal
	switch {
	case call.ended:
	case limited && !c.gate.AdmitCommit(call.timeout, call.deadline-m.now, m.state(c), m.now):
		m.refuse(call)
	default:
		m.send(call, true)
	}
}

func (m *gateModel) succeed(call *modelCall) {
	call.ended = true
	call.outcomes.committed++
	m.commitTimes = append(m.commitTimes, m.now)
	if call.then != nil {
		call.then()
	}
}

func (m *gateModel) refuse(call *modelCall) {
	call.ended = true
	call.outcomes.refused++
	call.outcomes.refusalWait += m.now - call.began
}

// timeOut ends a call at its deadline. A request that was written keeps its slot, and the shard still serves it.
func (m *gateModel) timeOut(call *modelCall) {
	if call.ended {
		return
	}
	call.ended = true
	c, q := call.clerk, call.request
	if call.ticket != nil {
		c.gate.Cancel(call.ticket)
	}
	if q != nil {
		c.gate.AddPending(-1)
		if i := slices.Index(c.queued, q); i >= 0 {
			c.queued = slices.Delete(c.queued, i, i+1)
		}
	}
	if q != nil && q.isCommit && (q.written || q.retried) {
		call.outcomes.unknown++
	} else {
		call.outcomes.late++
	}
}

func (m *gateModel) send(call *modelCall, isCommit bool) {
	c := call.clerk
	c.gate.AddPending(1)
	call.request = &modelRequest{call: call, isCommit: isCommit, load: c.gate.Pending(), enqueued: m.now}
	c.queued = append(c.queued, call.request)
	m.write(c)
}

// write sends the queued requests for which the stream has slots.
func (m *gateModel) write(c *modelClerk) {
	for !m.down && len(c.queued) > 0 && len(c.inFlight) < outstandingMax-reservedForEnd {
		q, view := c.queued[0], m.view
		q.written, c.queued, c.inFlight = true, c.queued[1:], append(c.inFlight, q)
		q.expires = after(q.call.deadline, m.roundTrip/2+q.call.delay)
		m.in(m.roundTrip/2+q.call.delay+m.foreignBacklog, func() {
			if view == m.view {
				m.backlog = append(m.backlog, q)
				m.serve()
			}
		})
	}
}

// serve starts the shard's next batch.
func (m *gateModel) serve() {
	if m.serving || len(m.backlog) == 0 {
		return
	}
	size, view := min(m.batch, len(m.backlog)), m.view
	batch := m.backlog[:size]
	m.serving, m.backlog = true, m.backlog[size:]
	m.in(max(m.pausedUntil-m.now, 0)+m.vary(int64(size)*m.cost), func() {
		for _, q := range batch {
			q.expired = m.now >= q.expires
			if q.isCommit && !q.expired && view == m.view {
				m.unsynced = append(m.unsynced, q)
			} else {
				m.respond(q, view)
			}
		}
		m.serving = false
		m.syncLog()
		m.serve()
	})
}

func (m *gateModel) syncLog() {
	if m.syncing || len(m.unsynced) == 0 {
		return
	}
	batch, view := m.unsynced, m.view
	m.syncing, m.unsynced = true, nil
	m.in(max(m.pausedUntil-m.now, 0)+m.vary(m.sync), func() {
		for _, q := range batch {
			m.respond(q, view)
		}
		m.syncing = false
		m.syncLog()
	})
}

func (m *gateModel) respond(q *modelRequest, view int) {
	m.in(m.roundTrip/2, func() {
		if view == m.view {
			m.receive(q)
		}
	})
}

// receive is Router.receive.
func (m *gateModel) receive(q *modelRequest) {
	call, c := q.call, q.call.clerk
	i := slices.Index(c.inFlight, q)
	c.inFlight = slices.Delete(c.inFlight, i, i+1)
	m.measure(q)
	if !call.ended {
		call.request = nil
		c.gate.AddPending(-1)
		m.advance(c)
		if q.isCommit {
			m.succeed(call)
		} else {
			m.in(0, func() { m.proceed(call) })
		}
	}
	m.write(c)
}

func (m *gateModel) measure(q *modelRequest) {
	response := Response{
		Load: q.load, Latency: m.now - q.enqueued, IsCommit: q.isCommit,
		Retried: q.retried, Failed: q.expired, Expired: q.expired,
	}
	if q.call.explain != nil && !q.expired {
		explained := response // only this copy is allocated
		q.call.explain(&explained)
		response = explained
	}
	q.call.clerk.gate.Measure(response, m.now)
}
