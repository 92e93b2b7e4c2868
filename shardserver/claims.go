package shardserver

import (
	"cmp"
	"slices"
	"time"
)

const (
	// A claim keeps others waiting for claimTimes the usual time until its transaction is back, within these limits.
	claimTimes         = 3
	claimMin, claimMax = 2 * time.Millisecond, 50 * time.Millisecond
	// When a transaction was back too late lateMany times, its claim lasts for lateTimes as long as it took, but at most for
	// claimRemembered. Otherwise a function that takes longer than those of others would never have its turn. Until then it may
	// only have waited at another shard, for a transaction that waits here.
	lateMany, lateTimes = 4, 2
	// claimRemembered is how long a transaction that has left the lines keeps the right to the same place.
	claimRemembered = time.Second
	// passedOver is how long a transaction that waits lets others pass that need not wait.
	passedOver = 20 * time.Millisecond
	// claimedMax limits the objects in all lines together.
	claimedMax = 1 << 17
)

// claims let the transactions that want to change the same objects go one after the other.
//
// A transaction that is refused because of what it read claims its objects: until it is back, after another run of its
// function, others that want them wait. If they all ran at once, all but one would run in vain. As long as one waits, reads
// wait too: then a transaction is given the values when it is its turn, and need not run twice.
//
// Over several shards each one gives turns by itself. No transaction holds an object for long while another shard lets it
// wait, and one that is back too late, or because another shard has refused it, is next.
//
// A claim is a hint. If it ends too early, that costs another run.
type claims struct {
	server *Server
	last   uint64            // the number of the last place
	owned  map[uint64]*place // claims, by the number that the clerk gave them
	lines  map[string]*line
	wanted int           // objects in all lines
	usual  time.Duration // until a transaction is back
	// preparedWait is how long a transaction of several shards waits.
	preparedWait time.Duration
	// ready are places that nothing keeps waiting any more; releasing: release is running.
	ready      []*place
	releasing  bool
	departures uint64
}

// line has the transactions that want an object. Those that wait came in the order of their numbers.
type line struct {
	writers, readers []*place // in the order of their numbers
	// holders are those that do not wait, writing those of them that write.
	holders, writing int
	// written: the last one that committed wrote the object, and so will the others, probably.
	written bool
}

// place is that of a transaction in the lines of the objects that it wants.
type place struct {
	claim  uint64 // 0: its clerk does not know claims
	number uint64
	wants  []want    // nothing: it has left the lines
	holds  bool      // it does not wait: its function runs, or it is being served
	resume func()    // continues it, if it waits
	since  time.Time // it waits, or its function runs; or 0
	// late is how often it was back too late, and took how long it took the last time.
	late  int
	took  time.Duration
	timer timer
	// ready: it is in the list of that name; seen: in this departure it was found not to be.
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

// come returns the place of a transaction that wants some objects, or nil if there is no other, or too many are. One that has
// a claim is back, and need not wait; but a read that is back too late may have to, or it would be given the same values as
// another. Then it is next.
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

// enter gives a transaction the last place, or nil if the lines are too long. It neither waits nor holds its objects yet.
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

// hold lets others wait for a place.
func (c *claims) hold(p *place) {
	if p != nil && !p.holds {
		p.holds = true
		p.count(1)
	}
}

// count adds to the holders of its objects.
func (p *place) count(change int) {
	for _, w := range p.wants {
		w.line.holders += change
		if w.writes {
			w.line.writing += change
		}
	}
}

// isWritten reports whether there are others that want to change an object.
func (c *claims) isWritten(oid string) bool {
	l := c.lines[oid]
	return l != nil && l.written
}

// free reports whether nothing is in the way of a place that does not hold its objects. In the way is another place that wants
// the same object, one of the two to write it, and that either holds it or has waited for too long. The others let all pass
// that need not wait, or an object that many want would stand idle while the first in its line waits for another one.
func (c *claims) free(p *place) bool {
	long := c.server.loop.Now().Add(-passedOver)
	first := func(places []*place) bool { // none there holds the object, and the first one has waited longest
		return len(places) > 0 && places[0].number < p.number && places[0].since.Before(long)
	}
	return !slices.ContainsFunc(p.wants, func(w want) bool {
		return w.line.writing > 0 || first(w.line.writers) || w.writes && (w.line.holders > 0 || first(w.line.readers))
	})
}

// learn adapts preparedWait to whether a wait was of use.
func (c *claims) learn(ofUse bool) {
	if ofUse {
		c.preparedWait = min(c.preparedWait+c.preparedWait/4, preparedWaitMax)
	} else {
		c.preparedWait = max(c.preparedWait/2, preparedWaitMin)
	}
}

// wait calls resume when a place is free, or late when the patience of its owner ends.
func (c *claims) wait(p *place, patience time.Duration, resume, late func()) {
	p.resume, p.since = resume, c.server.loop.Now()
	p.timer.fire = late
	c.server.setTimer(&p.timer, p.since.Add(patience))
}

// keep keeps a place as a claim, while the function of its owner runs.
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

// remember is leave for a transaction that may be back, and then has the same place again.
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

// leave takes a place out of the lines. Those that it kept waiting continue with the next release.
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

// findReady finds those that need not wait any more after a place has left the lines of some objects.
func (c *claims) findReady(left []want) {
	c.departures++
	for _, w := range left {
		for _, p := range w.line.writers {
			if w.line.holders > 0 || c.isReady(p) { // then the others wait for this one
				break
			}
		}
		for _, p := range w.line.readers {
			if !w.writes || w.line.writing > 0 { // then they do not wait for the one that has left, or still for another one
				break
			}
			c.isReady(p)
		}
	}
}

// isReady reports whether a place need not wait any more. It may be in thousands of the lines that another has left.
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

// release continues those whose turn it is.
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
			default: // another was faster, and those that were to wait for this one may be free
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

// clear forgets all claims and lets everybody else continue, at the end of a term.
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
