package core

// A primary need not wait for its own disk: an operation is committed when any f+1 replicas have it on disk. So
// entries that a primary only appends may be written in the background, while the next operations are sent to the
// backups. They count for the primary once they are durable (docs/DIVERGENCE.md). If the replica crashes before, it
// lacks entries that were not counted for it, and it never continues as primary of that view anyway. Everything else
// that a replica has to write or promise waits for all background writes.

// deferral is a deferred Ready: its entries, with the number that Defer returned.
type deferral struct {
	number uint64
	first  OpNumber
	bytes  int // of the payloads
}

// deferrable reports whether a Ready may be deferred: it promises nothing but a primary's own entries, and the disk is
// not too far behind.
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

// Defer replaces Advance for a Ready that is Deferrable. The driver has given the entries to the storage, which
// writes them in order with everything before and after. The storage may use the entries until they are durable. The
// driver reports that by calling Durable with the number that Defer returns; numbers increase.
func (r *Replica) Defer() uint64 {
	if !r.ready || r.failure != nil {
		return r.deferrals
	}
	r.deferrals++
	added := deferral{number: r.deferrals, first: r.log.unstable}
	for op := added.first; op <= r.log.last(); op++ {
		added.bytes += len(r.log.at(op).Payload)
	}
	r.deferred = append(r.deferred, added)
	r.advance()
	return r.deferrals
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
		r.primary.durable = r.durableTo()
		r.countAcknowledged()
	}
	r.answerStaleReads()
	r.advanceHandover()
	r.checkInvariants()
}

// durableTo returns up to which op-number the storage certainly has the present log.
func (r *Replica) durableTo() OpNumber {
	op := r.log.persisted
	if r.log.unstable <= op {
		op = r.log.unstable - 1
	}
	if len(r.deferred) > 0 { // rule: OwnLogDurable
		op = min(op, r.deferred[0].first-1)
	}
	return op
}
