package shardserver

import (
	"hash/fnv"
	"slices"
	"strings"
	"time"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// What happens to a request whose objects others want too, before it is served and after a refusal. See claims.

const (
	// turnWait is the longest wait for others that want the same objects.
	turnWait = time.Second
	// A transaction of several shards waits less, because it may be prepared at another one already, and keeps its objects
	// there, perhaps from the one that it waits for. How long depends on whether that was of use to the last ones.
	preparedWaitMin, preparedWaitMax = time.Millisecond, 20 * time.Millisecond
	// newestBytesMax limits the values that are answered with a refusal.
	newestBytesMax = 1 << 20
)

// contender is a request that may have to wait for its turn.
type contender struct {
	*call
	claim  uint64
	reads  bool // it is a read
	older  bool // the clerk does not know claims, so the claim is from claimFor
	waited bool // for its turn, or it need not
}

// waitsForItsTurn reports whether a request has to wait for others. If so, again is called when its turn has come. If its
// patience ends before, so it is for a commit, which is validated then; a read is handed back.
func (c *contender) waitsForItsTurn(wants []want, patience time.Duration, again func()) bool {
	if c.waited {
		return false
	}
	claims, back := &c.server.claims, false
	c.waited = true
	if c.place, back = claims.come(c.claim, wants, c.reads); c.place == nil || back || claims.free(c.place) {
		claims.hold(c.place)
		return false
	}
	if !c.deadline.IsZero() { // and then there has to be time for the rest
		patience = min(patience, c.deadline.Sub(c.server.loop.Now())/2)
	}
	c.server.counters.queued++
	c.server.hot.waits(c.server.loop.Now(), c.place.contended())
	late := func() { claims.proceed(c.place) }
	if c.reads {
		late = c.handBack
	}
	claims.wait(c.place, patience, func() {
		if !c.failIfExpired() {
			again()
		}
	}, late)
	return true
}

// handBack answers a read whose turn has not come yet. Its clerk asks again, and it has the same place then. If it were served
// out of turn, it would be given the same values as another.
func (c *contender) handBack() {
	claims := &c.server.claims
	c.place.resume, c.place.since = nil, time.Time{}
	claims.remember(c.place)
	c.place = nil
	c.server.counters.readsReturned++
	c.fail(pb.Code_CODE_DEADLINE, "the read timed out in the queue for a hot key")
	claims.release()
}

// keepsPlace lets others wait until the next run of the transaction's function is back.
func (c *contender) keepsPlace() {
	c.server.claims.keep(c.place)
	c.place = nil
	c.server.claims.release()
}

// leavesPlace lets others go on after a transaction that was admitted, or needs a new timestamp. A transaction of several shards
// has the same place again if it is back, because another shard has refused it.
func (p *prepareCall) leavesPlace() {
	claims := &p.server.claims
	if p.place == nil || p.onePhase || p.older {
		claims.leave(p.place)
		return
	}
	p.place.since = time.Time{}
	claims.remember(p.place)
	p.place = nil
}

// claimFor returns the number of a claim for a transaction whose clerk gives none. The next run of the same function has the
// same one, if it reads the same object first in order.
func claimFor(t *txn.Transaction) uint64 {
	if len(t.Reads) == 0 { // it cannot be refused for what it has read
		return 0
	}
	hash := fnv.New64a()
	hash.Write(t.ID.Clerk[:])
	hash.Write([]byte(t.Reads[0].OID))
	return hash.Sum64()
}

// wantsOf returns what a transaction reads or writes.
func wantsOf(t *txn.Transaction) []want {
	wants := make([]want, 0, len(t.Reads)+len(t.Writes))
	for i := range t.Writes {
		wants = append(wants, want{oid: t.Writes[i].OID, writes: true})
	}
	next := 0 // both lists are ascending
	for i := range t.Reads {
		oid := t.Reads[i].OID
		for next < len(t.Writes) && t.Writes[next].OID < oid {
			next++
		}
		if next == len(t.Writes) || t.Writes[next].OID != oid {
			wants = append(wants, want{oid: oid})
		}
	}
	return wants
}

// waitsForItsTurn reports whether a transaction has to wait for others. If so, goOn is called then.
func (p *prepareCall) waitsForItsTurn() bool {
	claims := &p.server.claims
	if p.waited || len(claims.lines)+len(claims.owned) == 0 {
		p.waited = true
		return false
	}
	wants := wantsOf(p.txn)
	patience, goOn := p.patience(turnWait)
	waits := p.contender.waitsForItsTurn(wants, patience, goOn)
	for _, w := range wants {
		if l := claims.lines[w.oid]; l != nil {
			l.written = w.writes
		}
	}
	return waits
}

// waitsForDecisions reports whether a transaction waits until others are decided that have written what it has read.
// If they commit, it has to run again, and can then have their values.
func (p *prepareCall) waitsForDecisions(verdict txn.Verdict) bool {
	s := p.server
	if verdict.Reason != txn.ConflictWithPrepared || p.claim == 0 || p.older || p.awaitedDecisions {
		return false
	}
	p.awaitedDecisions = true
	patience, goOn := p.patience(s.options.ReadWait)
	p.takePlace()
	s.hot.waits(s.loop.Now(), verdict.OIDs)
	p.awaitNewest(s.primary.Undecided(verdict.OIDs), patience, goOn)
	return true
}

// patience returns how long a transaction may wait for others, and what to do then.
func (p *prepareCall) patience(most time.Duration) (patience time.Duration, goOn func()) {
	if p.onePhase {
		return most, p.proceed
	}
	s := p.server
	patience = min(most, s.claims.preparedWait)
	until := s.loop.Now().Add(patience)
	return patience, func() {
		s.claims.learn(s.loop.Now().Before(until))
		p.proceed()
	}
}

// takePlace enters the lines of a transaction's objects, if it is not there yet. Clerks that do not know claims take part only
// where others do: they pause before each run, and an object would stand idle meanwhile.
func (p *prepareCall) takePlace() {
	if p.place == nil && p.claim != 0 && !p.older {
		p.place = p.server.claims.enter(p.claim, wantsOf(p.txn))
		p.server.claims.hold(p.place)
	}
	for i := range p.txn.Writes {
		if l := p.server.claims.lines[p.txn.Writes[i].OID]; l != nil {
			l.written = true
		}
	}
}

// newest returns the present values of what the transaction has read, or nil if they are too large, or its clerk
// does not expect them.
func (p *prepareCall) newest() *pb.ReadResponse {
	if p.claim == 0 || p.older {
		return nil
	}
	primary, values, size := p.server.primary, make([]*pb.Value, len(p.txn.Reads)), 0
	for i := range p.txn.Reads {
		value := primary.Read(p.txn.Reads[i].OID)
		if size += len(value.Value); size > newestBytesMax {
			return nil
		}
		values[i] = valueOf(value)
	}
	return &pb.ReadResponse{Values: values, At: uint64(primary.ProposedOp())}
}

// waitsForItsTurn reports whether a read for an update has to wait because others change its objects. If so, awaitWriters
// is called again.
func (r *readCall) waitsForItsTurn() bool {
	claims := &r.server.claims
	if r.kind != forUpdate || r.claim == 0 || r.waited || len(claims.lines)+len(claims.owned) == 0 {
		return false
	}
	var wants []want
	before, contended := claims.owned[r.claim], false
	if before != nil {
		wants, contended = slices.Clone(before.wants), true
	}
	for _, oid := range r.oids {
		written := claims.isWritten(oid)
		contended = contended || written
		wants = append(wants, want{oid: oid, writes: written})
	}
	if !contended {
		return false
	}
	slices.SortStableFunc(wants, func(a, b want) int { return strings.Compare(a.oid, b.oid) })
	wants = slices.CompactFunc(wants, func(a, b want) bool { return a.oid == b.oid })
	if !r.contender.waitsForItsTurn(wants, turnWait, r.awaitWriters) {
		return false
	}
	r.queued = true
	r.server.timestamps.prefetch()
	return true
}

// needsTimestamp reports whether a read that had to wait is still without a timestamp for its commit. If so, finish is called
// again. The others wait for that commit, so its clerk must not have to ask the coordinator first. Mostly the timestamp
// is there already; it has to be larger than those of the versions that are read.
func (r *readCall) needsTimestamp() bool {
	s := r.server
	if !r.queued {
		return false
	}
	r.queued = false
	newest := txn.Timestamp(0)
	for _, oid := range r.oids {
		newest = max(newest, s.primary.Read(oid).Version)
	}
	if r.commitTS = s.timestamps.takePrefetched(newest, r.place.since); r.commitTS != 0 {
		return false
	}
	s.timestamps.fetch(func(ts txn.Timestamp, _ error) {
		if r.commitTS = ts; !r.failIfExpired() {
			r.finish()
		}
	})
	return true
}
