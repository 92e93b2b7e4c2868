package core

// A primary need not wait for its own disk, because an operation is committed once any f+1 replicas have it on disk
// (docs/PAPER.md). Entries that a primary only appends may therefore be written in the background while it sends the
// next operations. They count towards the quorum once they are durable. If the primary crashes first, it loses only
// entries that were not counted for it, and it never resumes that view anyway. Every other write or promise waits for
// all background writes.

// deferral describes the entries of a deferred Ready. number is the result of Defer.
type deferral struct {
	number uint64
	first  OpNumber
	bytes  int // of the payloads
}

// deferrable reports whether a Ready may be deferred: it only appends a primary's own entries, and the disk is not too
// far behind.
func (r *Replica) deferrable(ready *Ready, promised bool) bool {
	if r.primary == nil || !ready.MustSync || promised || len(ready.Entries) == 0 || ready.Truncate || ready.TruncateBelow > 0 || ready.Replace != nil {
		return false
	}
	return !hasPromise(ready.Messages) && len(r.deferred) < r.config.DeferredMax && r.DeferredBytes() < r.config.DeferredBytesMax
}

// hasPromise reports whether one of the messages has to wait for the disk.
func hasPromise(messages []Outgoing) bool {
	for i := range messages {
		if !messages[i].BeforePersist {
			return true
		}
	}
	return false
}

// Defer replaces Advance for a Deferrable Ready. The driver has passed the entries to storage, which writes them in
// order with all other writes and may use them until they are durable. The driver then calls Durable with the number
// that Defer returned. The numbers increase.
func (r *Replica) Defer() uint64 {
	if !r.readyPending || r.failure != nil {
		return r.lastDeferral
	}
	r.lastDeferral++
	added := deferral{number: r.lastDeferral, first: r.log.unstable}
	for op := added.first; op <= r.log.last(); op++ {
		added.bytes += len(r.log.at(op).Payload)
	}
	r.deferred = append(r.deferred, added)
	r.advance()
	return r.lastDeferral
}

// DeferredBytes returns the size of the deferred operations that are not durable yet.
func (r *Replica) DeferredBytes() (bytes int) {
	for i := range r.deferred {
		bytes += r.deferred[i].bytes
	}
	return bytes
}

// Durable reports that the deferred Readies up to this number are durable. Repeating it has no effect.
func (r *Replica) Durable(number uint64) {
	done := 0
	for done < len(r.deferred) && r.deferred[done].number <= number {
		done++
	}
	if done == 0 || r.failure != nil {
		return
	}
	r.deferred = r.deferred[done:]
	if r.primary != nil {
		r.primary.durable = r.durableOp()
		r.maybeCommit()
	}
	r.answerStaleReads()
	r.advanceHandover()
	r.checkInvariants()
}

// durableOp returns the op-number up to which the current log is certainly durable.
func (r *Replica) durableOp() OpNumber {
	op := r.log.persisted
	if r.log.unstable <= op {
		op = r.log.unstable - 1
	}
	if len(r.deferred) > 0 { // rule: OwnLogDurable
		op = min(op, r.deferred[0].first-1)
	}
	return op
}
