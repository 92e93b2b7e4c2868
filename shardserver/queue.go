package shardserver

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"time"

	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/internal/parts/contention/waitqueue"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// This file drives the wait queues of package waitqueue: it decides which requests reserve keys, with which priority
// and timeout, and what a blocked request does. docs/internals/HOT-KEYS.md has the protocol.

const (
	// inferredTimeoutMax replaces timeouts.ReservationMax if the shard has inferred the priority. After a failover two
	// shards can infer different ones, and the resulting deadlock lasts until a reservation expires.
	inferredTimeoutMax = time.Second
	// anonymousTimeout is the timeout after a response to a client without a claim, which may never retry.
	anonymousTimeout = 5 * time.Millisecond
	// recentWrite is how long after a write the readers of a key reserve it.
	recentWrite = time.Second
	// The limits of the memory of all reservations, and of one user's.
	reservedBytesMax, userReservedBytesMax = 32 << 20, 8 << 20
	// newestBytesMax limits the size of the current values that are returned with a rejection.
	newestBytesMax = 1 << 20
)

// waitQueues connects a waitqueue.Table to the event loop.
type waitQueues struct {
	*waitqueue.Table
	server   *Server
	waiters  map[uint64]*waiter
	lastID   uint64 // the last key used in waiters
	expiry   timer
	resuming bool // guards resume against reentry
}

func newWaitQueues(s *Server) *waitQueues {
	q := &waitQueues{server: s, waiters: map[uint64]*waiter{}, Table: waitqueue.New(waitqueue.Limits{
		Bytes: reservedBytesMax, UserBytes: userReservedBytesMax, Hold: timeouts.PriorityWindow,
	})}
	q.OnUnfinished = s.recordWait
	q.expiry.fire = func() {
		q.Expire(s.loop.Now())
		q.resume()
	}
	return q
}

// resume continues the requests whose blockers have changed, and schedules the next expiry. Every step that changes the
// table must call it; responding to a request does.
func (q *waitQueues) resume() {
	if q.resuming {
		return
	}
	q.resuming = true
	for id, ok := q.TakeReleased(); ok; id, ok = q.TakeReleased() {
		w := q.waiters[id]
		delete(q.waiters, id)
		w.wake()
	}
	q.resuming = false
	if !q.Empty() {
		q.server.setTimer(&q.expiry, q.NextExpiry())
	}
}

// EndSession releases the reservations and locks of a client's stream that has ended. See HandleFrom.
func (s *Server) EndSession(stream uint64) {
	s.loop.Step(func() {
		s.locks.endStream(stream)
		s.queues.ReleaseStream(stream)
		s.queues.resume()
	})
}

// isPlausible reports whether a priority is within timeouts.PriorityWindow of the present. The timestamps of an idle
// shard are old, so the upper limit also uses the clock.
func (s *Server) isPlausible(priority txn.Timestamp) bool {
	window, observed := uint64(timeouts.PriorityWindow.Milliseconds()), s.primary.MaxObserved()
	if priority == 0 || priority < observed.Before(window) {
		return false
	}
	return priority.Before(window) <= observed ||
		priority.Before(window).Millis() <= uint64(max(s.loop.Now().UnixMilli(), 0))
}

func runOf(request *pb.Request) waitqueue.Run {
	return waitqueue.Run{
		Optimistic:   request.GetRunFlags()&wire.RunOptimistic != 0,
		LastWait:     request.GetRunFlags()&wire.RunLastWait != 0,
		KeepsTurn:    request.GetRunFlags()&wire.RunKeepsTurn != 0,
		WroteNothing: request.GetRunFlags()&wire.RunWroteNothing != 0,
		Urgent:       txn.Timestamp(request.GetPriority()) == callopt.RenewalPriority,

		WroteElsewhere: request.GetRunFlags()&wire.RunWroteElsewhere != 0,
		IsCutShort:     request.GetRunFlags()&wire.RunIsCutShort != 0,
		IsShort:        time.Duration(request.GetLeaseMillis())*time.Millisecond < timeouts.Blocked,
	}
}

// contender is the part of a request that concerns the wait queues.
type contender struct {
	*call
	claim uint64 // identifies the transaction across its runs; 0 if the client sent none
	// owner is valid once enqueued is set. Its ID has claim 0 if the request may not reserve anything.
	owner    waitqueue.Owner
	enqueued bool
	queuedAt time.Time // when the request was first blocked, or zero
}

// identify sets the owner, and reports whether the request has a priority: its own, or that of its reservation.
func (c *contender) identify() (hasPriority bool) {
	c.enqueued = true
	c.owner = waitqueue.Owner{User: c.caller.User, Priority: waitqueue.Priority{Start: c.priority, Claim: c.claim}}
	if !c.caller.ReadOnly {
		c.owner.ID = waitqueue.ID{Stream: c.caller.Session, Claim: c.claim}
	}
	own := c.reservation()
	if c.priority == callopt.RenewalPriority || c.server.isPlausible(c.priority) {
		if own != nil && own.Priority() != c.owner.Priority { // its old priority could cause a deadlock
			c.server.queues.Move(own, c.owner, c.server.loop.Now(), c.reservationTimeout())
		}
		return true
	}
	if own == nil || own.Priority() != c.owner.Priority { // an equal one was plausible when the reservation began
		c.owner.Kind = waitqueue.Inferred
	}
	if own != nil {
		c.owner.Priority = own.Priority()
	}
	return own != nil
}

// reservation returns the reservation of the request's transaction, or nil.
func (c *contender) reservation() *waitqueue.Reservation { return c.server.queues.Get(c.owner.ID) }

// open returns the reservation with a new timeout, and creates it if necessary. It returns nil if the request may not
// have one.
func (c *contender) open() *waitqueue.Reservation {
	if c.owner.ID.Claim == 0 || c.server.servingTerm() == nil {
		return nil
	}
	own := c.server.queues.Open(c.owner, c.server.loop.Now(), c.reservationTimeout())
	if own != nil {
		c.server.queues.Describe(own, c.run)
	}
	return own
}

// reservationTimeout returns the timeout of the request's reservation. A request without a priority asks for no
// extension, so its timeout grows with its age.
func (c *contender) reservationTimeout() time.Duration {
	extension := c.timeoutExtension
	if c.priority == 0 && c.claim != 0 {
		if own := c.reservation(); own != nil {
			extension = 2 * c.server.loop.Now().Sub(own.Created())
		}
	}
	if c.owner.Kind == waitqueue.Inferred {
		return min(timeouts.ReservationMin+extension, inferredTimeoutMax)
	}
	return min(timeouts.ReservationMin+extension, timeouts.ReservationMax)
}

// renew restarts the timeout before a response, and reports whether there is a reservation for the clerk to use.
func (c *contender) renew() (reserved bool) {
	own, timeout := c.reservation(), anonymousTimeout
	if own == nil {
		return false
	}
	if c.claim != 0 {
		timeout = c.reservationTimeout()
	}
	c.server.queues.Renew(own, c.server.loop.Now(), timeout)
	return c.claim != 0
}

// blockedTimeout returns how long a request waits before replyBlocked: half the timeout of its reservation, so that its
// clerk can renew those at other shards in time.
func (c *contender) blockedTimeout() time.Duration {
	timeout := c.reservationTimeout() / 2
	if c.owner.Kind != waitqueue.Declared {
		timeout = timeouts.Blocked
	}
	// In an overload, turns come just before queueUntil. A request that was on its way back then would idle the key.
	if c.waitDeadline(timeout).Before(c.queueUntil) {
		timeout = min(timeout, c.queueUntil.Sub(cmp.Or(c.queuedAt, c.server.loop.Now()))/2) // rule: NoLateBlocked
	}
	return timeout
}

// recordBlocked starts the request's time in the queues, and counts it, when it is first blocked.
func (c *contender) recordBlocked(blocker waitqueue.Blocker) {
	if s := c.server; c.queuedAt.IsZero() {
		c.queuedAt = s.loop.Now()
		s.counters.queued++
	}
	c.beginWait(blocker.Key)
}

// waitDeadline returns when a blocked request must stop waiting. The timeout covers all its waits together.
func (c *contender) waitDeadline(timeout time.Duration) time.Time {
	since := cmp.Or(c.queuedAt, c.server.loop.Now())
	if !c.deadline.IsZero() { // leave time to respond
		timeout = min(timeout, c.deadline.Sub(since)/2)
	}
	if !c.queueUntil.IsZero() {
		timeout = min(timeout, c.queueUntil.Sub(since))
	}
	return since.Add(timeout)
}

// isOverdue reports whether the transaction will not wait any longer for its turn.
func (c *contender) isOverdue() bool {
	return !c.queueUntil.IsZero() && !c.server.loop.Now().Before(c.queueUntil)
}

// giveUpTurn ends the reservation of an overdue request. If its clerk had to do that, each transaction that leaves an
// overloaded queue could hold the key for a round trip.
func (c *contender) giveUpTurn(blocker waitqueue.Blocker) {
	c.hotKey = []byte(blocker.Key)
	c.server.queues.Release(c.reservation())
}

// mayWait reports whether a blocked request has time left, and the queues have room for it.
func (c *contender) mayWait(timeout time.Duration) bool {
	s := c.server
	return s.loop.Now().Before(c.waitDeadline(timeout)) && len(s.queues.waiters) < s.options.waitsMax
}

// await suspends the request until its blocker changes or the timeout ends, and then calls resume. The caller has
// called recordBlocked and checked mayWait.
func (c *contender) await(blocker waitqueue.Blocker, timeout time.Duration, resume func()) {
	if !c.park(blocker.Key) {
		return
	}
	q, now := c.server.queues, c.server.loop.Now()
	q.lastID++
	id, w := q.lastID, &waiter{call: c.call}
	w.resume = func() {
		waited := max(c.server.loop.Now().Sub(now).Microseconds(), 1)
		c.queuedMicros += uint32(waited)
		c.server.counters.queuedMicros += uint64(waited)
		c.wait.Extend(blocker.Key, now, c.server.loop.Now())
		c.wait.blocked = nil
		resume()
	}
	q.waiters[id] = w
	q.Wait(id, c.reservation(), blocker, now)
	w.cancel = func() {
		q.DropWait(id)
		delete(q.waiters, id)
		w.wake()
	}
	w.cancelAt(c.waitDeadline(timeout))
	q.resume()
}

// replyBlocked tells the clerk that its request is still blocked, so that it renews its other reservations and asks
// again.
//
// A priority that this shard inferred may order two transactions differently than another shard does. Such a request
// fails instead: its retry renews only this reservation, so a deadlock ends when the other one expires.
func (c *contender) replyBlocked(response *pb.Response) {
	s := c.server
	switch {
	case len(s.queues.waiters) >= s.options.waitsMax:
		c.fail(s.tooManyWaitsError(waitReservation))
	case c.owner.Kind != waitqueue.Declared:
		s.counters.readsReturned++
		c.failf(pb.Code_CODE_DEADLINE, "the request timed out in the wait queue of a hot key")
	default:
		s.counters.readsReturned++
		response.Reserved, response.Blocked = c.renew(), true
		c.reply(response)
	}
}

// takeTurn returns the transaction that blocks a read for update. If there is none, the read has its turn.
func (r *updateRead) takeTurn() (blocker waitqueue.Blocker) {
	if r.claim == 0 {
		return blocker
	}
	if own := r.reservation(); own != nil {
		blocker = r.server.queues.TakeTurn(own, r.oids)
	}
	return blocker
}

// waitInQueue suspends a blocked read, which continues at awaitWriters. If it can wait no longer, it responds.
func (r *updateRead) waitInQueue(blocker waitqueue.Blocker) {
	if r.isOverdue() {
		r.recordBlocked(blocker)
		r.giveUpTurn(blocker)
		r.timestamped = true // it needs none
		r.awaitWriters()
		return
	}
	if r.queuedAt.IsZero() {
		r.server.timestamps.prefetch()
	}
	r.timestamped = false // the blocker will commit above any timestamp from an earlier turn
	r.recordBlocked(blocker)
	if timeout := r.blockedTimeout(); r.mayWait(timeout) {
		r.await(blocker, timeout, r.awaitWriters)
	} else {
		r.replyBlocked(&pb.Response{Body: &pb.Response_Read{Read: &pb.ReadResponse{}}})
	}
}

// reserveKeys reserves the keys of a read that are likely to be contended: all of them if reservesAll or with a write
// intent, and otherwise those that have a queue or were written recently.
func (r *updateRead) reserveKeys() {
	s := r.server
	if !r.identify() {
		return
	}
	own := r.reservation()
	if own != nil {
		own = r.reopen()
	}
	recent := s.primary.MaxObserved().Before(uint64(recentWrite.Milliseconds()))
	for i, oid := range r.oids {
		readOnly := hasBit(r.readOnly, i)
		writeIntent := r.writeIntent && !readOnly
		if !writeIntent && !r.reservesAll() && !s.queues.HasQueue(oid) && s.primary.LastWrite(oid) <= recent {
			continue
		}
		if own == nil {
			if own = r.open(); own == nil {
				return
			}
		}
		switch {
		case writeIntent:
			s.queues.AddWriteIntent(own, oid)
		case readOnly:
			s.queues.AddExpected(own, oid, false)
		case i/8 < len(r.expectedWrites):
			s.queues.AddExpected(own, oid, hasBit(r.expectedWrites, i))
		default:
			s.queues.AddRead(own, oid)
		}
	}
}

func hasBit(bitmap []byte, i int) bool { return i/8 < len(bitmap) && bitmap[i/8]>>(i%8)&1 != 0 }

// reservesAll reports whether the transaction has met contention. A priority is inferred only after a
// conflict.
func (c *contender) reservesAll() bool { return c.reserveAll || c.owner.Kind == waitqueue.Inferred }

// reopen is open for a transaction that runs its function, and so has no attempt that readers could overtake.
func (c *contender) reopen() *waitqueue.Reservation {
	own := c.open()
	if own != nil {
		c.server.queues.SetOvertaken(own, false)
		c.continueWait(own)
	}
	return own
}

// reserveRange reserves the range that a page of a scan covers, if reservesAll, and renews the reservation.
func (r *updateScan) reserveRange(covered txn.Range) (reserved bool) {
	if r.claim != 0 && r.identify() && r.reservesAll() {
		if own := r.reopen(); own != nil {
			r.server.queues.AddRange(own, covered)
		}
	}
	return r.renew()
}

// awaitsRange suspends a scan that expects to write in the range of its page, if an older transaction does too. A scan
// cannot respond that it is blocked, so after the timeout it continues without its turn.
func (r *updateScan) awaitsRange(covered txn.Range, resume func()) bool {
	if !r.reserveAll || !r.run.LastWait || !r.reserveRange(covered) {
		return false
	}
	own := r.reservation()
	blocker := r.server.queues.TakeScanTurn(own, covered)
	if !blocker.Found() {
		return false
	}
	if !r.mayWait(timeouts.Blocked) {
		r.server.queues.SkipScanTurn(own)
		return false
	}
	if r.queuedAt.IsZero() {
		r.server.timestamps.prefetch() // for replyOvertaken
	}
	r.recordBlocked(blocker)
	r.await(blocker, timeouts.Blocked, resume)
	return true
}

// needsTimestamp reports whether a read that was queued still lacks a commit timestamp. Piggybacking one saves the
// clerk a coordinator round trip while other transactions wait for its commit.
func (r *updateRead) needsTimestamp() bool {
	return !r.queuedAt.IsZero() && !r.timestamped
}

// awaitTimestamp gets a commit timestamp, and continues at finish. A prefetched one is usually available; it must be
// above the keys' writes and reads.
func (r *updateRead) awaitTimestamp() {
	s := r.server
	r.timestamped = true
	if r.commitTS = s.timestamps.takePrefetched(r.lastAccess(), r.queuedAt); r.commitTS != 0 {
		r.finish()
		return
	}
	resume := func(ts txn.Timestamp) {
		if err := r.checkDeadline(); err != nil {
			r.fail(err)
			return
		}
		r.commitTS = ts
		r.finish()
	}
	if r.run.LastWait {
		s.timestamps.refill(resume)
	} else { // a block may be too old for the other shards of such runs, whose rejections then spread
		s.timestamps.fetch(func(ts txn.Timestamp, _ error) { resume(ts) })
	}
	s.queues.resume()
}

// queueBlocker returns the older transaction that blocks an enqueued commit, if there is one.
func (p *prepareCall) queueBlocker() waitqueue.Blocker {
	if p.server.queues.Empty() {
		return waitqueue.Blocker{}
	}
	return p.server.queues.CommitBlocker(p.owner, p.txn)
}

// enqueue determines the priority of a commit, and updates the queues with its keys. Without a priority of its own, a
// transaction is as old as its first attempt, which all its shards have seen. One without a claim cannot wait before it
// reads, so it counts as timeouts.ReservationMin older.
func (p *prepareCall) enqueue() {
	s := p.server
	if !p.identify() {
		p.owner.Priority.Start = max(p.txn.TS, s.primary.MaxObserved().Before(uint64(timeouts.PriorityWindow.Milliseconds())))
	}
	if p.claim == 0 {
		p.owner.Kind = waitqueue.Anonymous
		p.owner.Priority.Start = p.owner.Priority.Start.Before(uint64(timeouts.ReservationMin.Milliseconds()))
		if !p.caller.ReadOnly {
			p.owner.ID.Claim = claimFor(p.txn)
		}
	}
	// If another shard rejects the transaction, its retry needs the inferred priority and the ranges here too.
	if p.reservation() != nil || !p.onePhase && (p.owner.Kind == waitqueue.Inferred || len(p.txn.Ranges) > 0) {
		p.reserve()
	}
	if !s.queues.Empty() && !p.run.IsCutShort {
		s.queues.Observe(p.reservation(), p.txn)
	}
}

// claimFor derives a claim for a transaction whose client sends none. A retry gets the same one if the smallest key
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

// reserve reserves the keys and ranges of a commit. It does so only once, because a request that has waited may outlive
// its transaction.
func (p *prepareCall) reserve() {
	if p.reserved {
		return
	}
	p.reserved = true
	if own := p.open(); own != nil {
		own.ArrivesBy = time.Time{}
		p.server.queues.Declare(own, p.txn)
	}
}

// leaveQueues lets the next transactions proceed after a commit has been admitted.
func (p *prepareCall) leaveQueues() {
	switch own := p.reservation(); {
	case own == nil:
	case p.onePhase:
		p.server.queues.Release(own)
	case p.run.KeepsTurn:
		p.renew()
	default:
		p.server.queues.Suspend(own, p.txn.Attempt)
		p.renew()
	}
}

// reserveForRetry updates the reservation of a rejected commit, and describes it in the response.
func (p *prepareCall) reserveForRetry(reason txn.Reason, response *pb.Response) {
	q := p.server.queues
	conflict := reason == txn.StaleRead || reason == txn.ConflictWithPrepared
	switch {
	case conflict || reason == txn.ReadByLater:
		p.reserve()
		if own := p.reservation(); own != nil {
			q.SetOvertaken(own, !conflict)
			if conflict {
				q.EndRun(own)
			}
		}
	case !reason.Retimeable() && p.onePhase && !p.run.KeepsTurn: // the clerk validates the reads of a false condition
		q.Release(p.reservation())
	}
	response.Reserved = p.renew()
	if response.GetReserved() && conflict && p.onePhase && !q.TakeRetryTurn(p.reservation()).Found() {
		response.Newest = p.newest()
	}
}

// replyOvertaken rejects a prefetched timestamp that a read has overtaken, and offers a later one from the current or
// the next block. Otherwise the transaction would hold its keys while it fetches one.
func (p *prepareCall) replyOvertaken(response *pb.Response) {
	if p.offerTimestamp(response) {
		p.reply(response)
		return
	}
	p.server.timestamps.awaitPrefetch(func() {
		p.offerTimestamp(response)
		p.reply(response)
	})
}

// hasRangeTurn reports whether the commit takes turns at a range. Its clerk has requested the timestamp during the
// previous turn, which may have overtaken it.
func (p *prepareCall) hasRangeTurn() bool { return p.reservation().ExpectsRangeWrites() }

// offerTimestamp adds a timestamp of the block to a rejection, and reports whether there was one. It is above the
// attempt's own, so it too was issued after the function had begun.
func (p *prepareCall) offerTimestamp(response *pb.Response) bool {
	s, above := p.server, p.txn.TS
	for i := range p.txn.Writes {
		above = max(above, s.primary.LastWrite(p.txn.Writes[i].OID), s.primary.LastRead(p.txn.Writes[i].OID))
	}
	if p.hasRangeTurn() {
		above = max(above, s.primary.MaxObserved())
	}
	if ts := s.timestamps.takePrefetched(above, time.Time{}); ts != 0 {
		response.Newest = &pb.ReadResponse{Timestamp: uint64(ts)}
	}
	return response.GetNewest() != nil
}

// mayAwaitWriters reports whether a commit may wait for undecided writers. It may do so once, unless it is from
// plain optimistic concurrency control.
func (p *prepareCall) mayAwaitWriters() bool {
	return (p.claim != 0 || p.isManual) && !p.awaitedDecisions
}

// awaitWriters suspends a commit until the earlier writers of these keys are decided, and continues at proceed. They
// have lower timestamps, so such waits cannot form a cycle.
func (p *prepareCall) awaitWriters(oids []string) {
	s := p.server
	p.awaitedDecisions = true
	s.hot.waits(s.loop.Now(), oids)
	p.awaitNewest(s.primary.UndecidedBelow(oids, p.txn.TS), p.writersTimeout(), p.proceed)
}

func (p *prepareCall) writersTimeout() time.Duration {
	return max(p.server.options.readWait, min(p.reservationTimeout()/2, 2*timeouts.Blocked))
}

// newest returns the current values of the keys that the transaction read, or nil if they are too large or one has
// moved. A queue can reject a commit before validation checks its slots.
func (p *prepareCall) newest() *pb.ReadResponse {
	values, size := make([]*pb.Value, len(p.txn.Reads)), 0
	oids := make([]string, len(values))
	for i := range p.txn.Reads {
		oids[i] = p.txn.Reads[i].OID
		if !p.server.state.Owns(oids[i]) { // rule: RejectionHasOwnKeys
			return nil
		}
		value := p.readForUpdate(oids[i])
		size += len(value.Value)
		if size > newestBytesMax {
			return nil
		}
		values[i] = valueOf(value)
	}
	newest := &pb.ReadResponse{Values: values, At: uint64(p.server.primary.ProposedOp())}
	p.holdValues(oids, newest)
	return newest
}

// reserveCall is a Reserve request in progress.
type reserveCall struct {
	contender
	action  pb.ReserveAction
	transit time.Duration // of an announced commit, or 0

	rangeWrites []string // see pb.ReserveRequest
}

func (c *call) parseReserve(request *pb.ReserveRequest) (*reserveCall, error) {
	r := &reserveCall{contender: contender{call: c, claim: request.GetClaim()}, action: request.GetAction()}
	r.transit = time.Duration(request.GetTransitMillis()) * time.Millisecond
	if r.claim == 0 ||
		r.action < pb.ReserveAction_RESERVE_ACTION_RENEW || r.action > pb.ReserveAction_RESERVE_ACTION_RELEASE {
		return nil, fmt.Errorf("%w: a reserve request needs a claim and a known action, but has %d and %d",
			wire.ErrMalformed, r.claim, r.action)
	}
	for _, oid := range request.GetRangeWrites() {
		r.rangeWrites = append(r.rangeWrites, string(oid))
		r.bytes += entryBytes + len(oid)
	}
	return r, nil
}

func (r *reserveCall) begin() {
	if s := r.server; r.transit > 0 && !r.caller.ReadOnly { // a reader must not delay the watches of others
		if err := s.checkServing(); err != nil {
			r.fail(err)
			return
		}
		transit := min(r.transit, s.options.ThresholdLag)
		s.resolver.lag.expect(s.loop.Now(), transit)
		s.lateWriters.expect(s.loop.Now(), r.claim, transit)
	}
	r.identify()
	switch own := r.reservation(); {
	case own == nil:
	case r.action == pb.ReserveAction_RESERVE_ACTION_RELEASE:
		r.server.queues.Leave(own, r.run)
	case r.action == pb.ReserveAction_RESERVE_ACTION_WAIT:
		if own = r.reopen(); own != nil {
			r.server.queues.ExpectRangeWrites(own, r.rangeWrites)
		}
	default:
		own.ArrivesBy = r.server.loop.Now().Add(r.transit)
		r.server.queues.Describe(own, r.run)
	}
	r.finish()
}

// finish responds, or first waits for the blockers of the reservation.
func (r *reserveCall) finish() {
	var blocker waitqueue.Blocker
	if own := r.reservation(); own != nil && r.action == pb.ReserveAction_RESERVE_ACTION_WAIT {
		blocker = r.server.queues.TakeRetryTurn(own)
	}
	if blocker.Found() {
		r.recordBlocked(blocker)
		if timeout := r.blockedTimeout(); r.mayWait(timeout) {
			r.await(blocker, timeout, r.finish)
			return
		}
	}
	response := &pb.Response{Body: &pb.Response_Reserve{Reserve: &pb.ReserveResponse{}}}
	if r.transit > 0 {
		response.GetReserve().TransitMillisMax = uint32(r.server.options.ThresholdLag.Milliseconds())
	}
	switch {
	case !blocker.Found():
	case r.isOverdue():
		r.giveUpTurn(blocker)
	default:
		r.replyBlocked(response)
		return
	}
	response.Reserved = r.renew()
	r.reply(response)
}
