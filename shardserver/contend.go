package shardserver

import (
	"hash/fnv"
	"slices"
	"strings"
	"time"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// This file queues requests for contended keys, both before they are served and after a rejection. See claims.

const (
	// turnWait is the maximum time that a request waits in the queues.
	turnWait = time.Second
	// A multi-shard transaction has a shorter timeout: it may already be prepared at another shard, and block there the
	// transaction that it waits for here. The timeout adapts to whether recent waits succeeded.
	preparedWaitMin, preparedWaitMax = time.Millisecond, 20 * time.Millisecond
	// newestBytesMax limits the size of the current values that are returned with a rejection.
	newestBytesMax = 1 << 20
)

// contender is a request that may have to queue for its keys.
type contender struct {
	*call
	claim  uint64
	reads  bool // the request is a read
	older  bool // the clerk does not support reservations, so claim comes from claimFor
	waited bool // the request has already queued, or need not
}

// waitsForItsTurn reports whether the request was queued. If so, again is called when it can proceed. On a timeout, a
// commit proceeds to validation anyway, and a read fails through handBack.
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
	if !c.deadline.IsZero() { // leave time to serve the request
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

// handBack fails a read that timed out in the queue. The clerk retries it, and it rejoins at the same position. Serving
// it out of order would give it the same values as the current holder.
func (c *contender) handBack() {
	claims := &c.server.claims
	c.place.resume, c.place.since = nil, time.Time{}
	claims.remember(c.place)
	c.place = nil
	c.server.counters.readsReturned++
	c.fail(pb.Code_CODE_DEADLINE, "the read timed out in the queue for a hot key")
	claims.release()
}

// keepsPlace reserves the transaction's keys until its retry arrives.
func (c *contender) keepsPlace() {
	c.server.claims.keep(c.place)
	c.place = nil
	c.server.claims.release()
}

// leavesPlace dequeues a transaction that was admitted or needs a new timestamp. A multi-shard transaction's position
// is saved, in case another shard rejects it and it is retried.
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

// claimFor derives a claim ID for a transaction whose clerk sends none. A retry gets the same ID if the smallest key
// that it reads is the same.
func claimFor(t *txn.Transaction) uint64 {
	if len(t.Reads) == 0 { // it cannot be rejected for a stale read
		return 0
	}
	hash := fnv.New64a()
	hash.Write(t.ID.Clerk[:])
	hash.Write([]byte(t.Reads[0].OID))
	return hash.Sum64()
}

// wantsOf returns the keys that a transaction reads or writes.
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

// waitsForItsTurn reports whether the transaction was queued. If so, it proceeds when its wait ends.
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

// waitsForDecisions reports whether the transaction waits for the decisions of prepared transactions that wrote keys it
// has read. If they commit, it must be retried, and the rejection can then carry their values.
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

// patience returns the transaction's wait timeout, and the function to call when the wait ends.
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

// takePlace enqueues the transaction as a holder of its keys, unless it already has an entry. Clerks without
// reservations only join existing queues: they back off before each retry, which would leave the key idle.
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

// newest returns the current values of the keys that the transaction read, or nil if they are too large or the clerk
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

// waitsForItsTurn reports whether a read for update was queued behind writers of its keys. If so, awaitWriters is
// called again when the wait ends.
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

// needsTimestamp reports whether a read that was queued must still wait for a commit timestamp. If so, finish is called
// again when it arrives. Piggybacking the timestamp saves the clerk a coordinator round trip while other transactions
// wait for its commit. A prefetched timestamp is usually available; it must be above the versions that are read.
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
