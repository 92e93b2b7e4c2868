package shardserver

import (
	"cmp"
	"slices"
	"time"
)

const (
	// A reservation lasts claimTimes the average time that a retry takes to arrive, clamped to claimMin and claimMax.
	claimTimes         = 3
	claimMin, claimMax = 2 * time.Millisecond, 50 * time.Millisecond
	// After a transaction has missed its reservation lateMany times, the reservation lasts lateTimes as long as its
	// last run took, up to claimRemembered. Otherwise an unusually slow function would starve. Fewer misses may only
	// mean that it waited at another shard for a transaction that waits here.
	lateMany, lateTimes = 4, 2
	// claimRemembered is how long a transaction that has left the queues can rejoin at its old position.
	claimRemembered = time.Second
	// passedOver is how long a waiter may be overtaken by transactions whose keys are all free.
	passedOver = 20 * time.Millisecond
	// claimedMax limits the total number of entries in all queues.
	claimedMax = 1 << 17
)

// claims serializes transactions that contend for the same keys, with one wait queue per key.
//
// A transaction that is rejected for a stale read gets a claim, which is a reservation of its keys: other transactions
// on those keys wait until its retry arrives. If they all ran concurrently, all but one would abort. While a key has a
// queue, reads for update wait in it too, so a transaction gets its values at the head of the queue and runs only once.
//
// Each shard orders its queues independently. A multi-shard transaction waits only briefly, because it may hold keys at
// another shard. A transaction that misses its reservation, or that another shard rejects, keeps its queue position.
//
// A reservation is only an optimization. If it expires too early, the cost is another retry.
type claims struct {
	server *Server
	last   uint64            // the last sequence number assigned
	owned  map[uint64]*place // reservations, by the clerk's claim ID
	lines  map[string]*line
	wanted int           // total entries in all queues
	usual  time.Duration // moving average of the time until a retry arrives
	// preparedWait is the current queue timeout for multi-shard transactions.
	preparedWait time.Duration
	// ready holds the waiters that are no longer blocked. releasing guards release against reentry.
	ready      []*place
	releasing  bool
	departures uint64
}

// line is the wait queue of one key. Waiters are numbered in order of arrival.
type line struct {
	writers, readers []*place // sorted by sequence number
	// holders counts the entries that hold the key, and writing the holders that write it.
	holders, writing int
	// written is set if the last transaction to commit wrote the key, which predicts that queued readers will too.
	written bool
}

// place is a transaction's entry in the queues of all its keys.
type place struct {
	claim  uint64 // the claim ID; 0 if the clerk does not support reservations
	number uint64
	wants  []want    // nil after it has left the queues
	holds  bool      // it holds its keys: its function is running, or its request is being served
	resume func()    // resumes the request; nil unless it is waiting
	since  time.Time // when its wait or its function's run began, or zero
	// late counts missed reservations, and took is the duration of the last run that missed one.
	late  int
	took  time.Duration
	timer timer
	// ready is set while the entry is in claims.ready. seen is the value of claims.departures when it was last checked.
	ready bool
	seen  uint64
}

type want struct {
	oid    string
	writes bool
	line   *line
}

func newClaims(s *Server) claims {
	return claims{server: s, owned: map[uint64]*place{}, lines: map[string]*line{}, usual: claimMin, preparedWait: preparedWaitMax}
}

// come enqueues a request for the given keys. It returns nil if the keys are uncontended or the queues are full. back
// reports that the request is a retry with a reservation and need not wait. A read that has missed its reservation
// keeps its position but may have to wait, or it would get the same values as the current holder.
func (c *claims) come(claim uint64, wants []want, reads bool) (p *place, back bool) {
	before := c.owned[claim]
	if before == nil {
		if !slices.ContainsFunc(wants, func(w want) bool { return c.lines[w.oid] != nil }) {
			return nil, false
		}
		return c.enter(claim, wants), false
	}
	delete(c.owned, claim)
	if !before.since.IsZero() {
		took := c.server.loop.Now().Sub(before.since)
		if !before.holds {
			before.late, before.took = before.late+1, took
		}
		c.usual += (min(took, 2*claimTimes*c.usual) - c.usual) / 8
	}
	if c.wanted+len(wants)-len(before.wants) > claimedMax {
		c.leave(before)
		return nil, true
	}
	p = &place{claim: claim, number: before.number, late: before.late, took: before.took}
	c.line(p, wants)
	if back = before.holds || !reads; back {
		c.hold(p)
	}
	c.leave(before)
	return p, back
}

// enter appends a transaction to the queues, or returns nil if they are full. The entry is neither waiting nor holding
// yet.
func (c *claims) enter(claim uint64, wants []want) *place {
	if c.wanted+len(wants) > claimedMax {
		return nil
	}
	c.last++
	p := &place{claim: claim, number: c.last}
	c.line(p, wants)
	return p
}

func (c *claims) line(p *place, wants []want) {
	p.wants = wants
	c.wanted += len(wants)
	for i := range wants {
		w := &wants[i]
		w.line = c.lines[w.oid]
		if w.line == nil {
			w.line = &line{}
			c.lines[w.oid] = w.line
		}
		places := w.line.of(w.writes)
		at := len(*places)
		for at > 0 && (*places)[at-1].number > p.number {
			at--
		}
		*places = slices.Insert(*places, at, p)
	}
}

func (l *line) of(writes bool) *[]*place {
	if writes {
		return &l.writers
	}
	return &l.readers
}

// hold makes p a holder of its keys, which blocks conflicting requests.
func (c *claims) hold(p *place) {
	if p != nil && !p.holds {
		p.holds = true
		p.count(1)
	}
}

// count adjusts the holder counts of p's keys.
func (p *place) count(change int) {
	for _, w := range p.wants {
		w.line.holders += change
		if w.writes {
			w.line.writing += change
		}
	}
}

// isWritten reports whether a key has a queue whose transactions are expected to write it.
func (c *claims) isWritten(oid string) bool {
	l := c.lines[oid]
	return l != nil && l.written
}

// free reports whether p, which is not a holder, can proceed. A conflicting entry (same key, at least one writer)
// blocks p if it holds the key, or is ahead of p and has waited longer than passedOver. More recent waiters may be
// overtaken; otherwise a hot key would be idle while the head of its queue waits for another key.
func (c *claims) free(p *place) bool {
	long := c.server.loop.Now().Add(-passedOver)
	first := func(places []*place) bool { // the key has no conflicting holder here, and the head has waited longest
		return len(places) > 0 && places[0].number < p.number && places[0].since.Before(long)
	}
	return !slices.ContainsFunc(p.wants, func(w want) bool {
		return w.line.writing > 0 || first(w.line.writers) || w.writes && (w.line.holders > 0 || first(w.line.readers))
	})
}

// learn increases preparedWait after a wait that succeeded, and halves it after one that timed out.
func (c *claims) learn(ofUse bool) {
	if ofUse {
		c.preparedWait = min(c.preparedWait+c.preparedWait/4, preparedWaitMax)
	} else {
		c.preparedWait = max(c.preparedWait/2, preparedWaitMin)
	}
}

// wait calls resume when p can proceed, or late when the timeout expires.
func (c *claims) wait(p *place, patience time.Duration, resume, late func()) {
	p.resume, p.since = resume, c.server.loop.Now()
	p.timer.fire = late
	c.server.setTimer(&p.timer, p.since.Add(patience))
}

// keep turns p into a reservation that lasts while the client reruns the transaction's function.
func (c *claims) keep(p *place) {
	if p == nil {
		return
	}
	if p.claim == 0 {
		c.leave(p)
		return
	}
	p.since = c.server.loop.Now()
	c.owned[p.claim] = p
	p.timer.fire = func() {
		c.remember(p)
		c.release()
	}
	lasts := min(max(claimTimes*c.usual, claimMin), claimMax)
	if p.late >= lateMany {
		lasts = max(lasts, min(lateTimes*p.took, claimRemembered))
	}
	c.server.setTimer(&p.timer, p.since.Add(lasts))
}

// remember removes p from the queues, but saves its position for a retry.
func (c *claims) remember(p *place) {
	c.leave(p)
	if p.claim == 0 {
		return
	}
	if delete(c.owned, p.claim); len(c.owned) >= claimedMax {
		return
	}
	c.owned[p.claim] = p
	p.timer.fire = func() { delete(c.owned, p.claim) }
	c.server.setTimer(&p.timer, c.server.loop.Now().Add(claimRemembered))
}

// leave removes p from the queues. The next call of release resumes the waiters that p blocked.
func (c *claims) leave(p *place) {
	if p == nil {
		return
	}
	c.server.stopTimer(&p.timer)
	if p.holds {
		p.count(-1)
	}
	wants := p.wants
	p.wants, p.holds = nil, false
	c.wanted -= len(wants)
	for _, w := range wants {
		places := w.line.of(w.writes)
		if i := slices.Index(*places, p); i >= 0 {
			*places = slices.Delete(*places, i, i+1)
		}
		if len(w.line.writers)+len(w.line.readers) == 0 {
			delete(c.lines, w.oid)
		}
	}
	c.findReady(wants)
}

// findReady collects the waiters that are unblocked after an entry has left the queues of the given keys.
func (c *claims) findReady(left []want) {
	c.departures++
	for _, w := range left {
		for _, p := range w.line.writers {
			if w.line.holders > 0 || c.isReady(p) { // the remaining writers are blocked
				break
			}
		}
		for _, p := range w.line.readers {
			if !w.writes || w.line.writing > 0 { // the departed entry did not block readers, or another writer still does
				break
			}
			c.isReady(p)
		}
	}
}

// isReady reports whether a waiter is unblocked, and if so adds it to c.ready. It checks each waiter once per
// departure, because the waiter may share thousands of queues with the departed entry.
func (c *claims) isReady(p *place) bool {
	if p.ready || p.resume == nil || p.seen == c.departures {
		return p.ready
	}
	p.seen = c.departures
	if p.ready = c.free(p); p.ready {
		c.ready = append(c.ready, p)
	}
	return p.ready
}

// release resumes the ready waiters in queue order.
func (c *claims) release() {
	if c.releasing {
		return
	}
	c.releasing = true
	for len(c.ready) > 0 {
		next := c.ready
		c.ready = nil
		slices.SortFunc(next, byNumber)
		for _, p := range next {
			p.ready = false
			switch {
			case p.resume == nil:
			case c.free(p):
				c.proceed(p)
			default: // another request took one of p's keys first, so waiters behind p may be able to proceed
				c.findReady(p.wants)
			}
		}
	}
	c.releasing = false
}

func byNumber(a, b *place) int { return cmp.Compare(a.number, b.number) }

func (c *claims) proceed(p *place) {
	resume := p.resume
	p.resume = nil
	c.server.stopTimer(&p.timer)
	c.hold(p)
	resume()
}

// clear drops all reservations and resumes all waiters, at the end of a term.
func (c *claims) clear() {
	var all []*place
	for _, l := range c.lines {
		all = append(append(all, l.writers...), l.readers...)
	}
	slices.SortFunc(all, byNumber)
	for _, p := range slices.Compact(all) {
		if p.resume != nil {
			c.proceed(p)
		}
		c.leave(p)
	}
	for _, p := range c.owned {
		c.server.stopTimer(&p.timer)
	}
	clear(c.owned)
}
