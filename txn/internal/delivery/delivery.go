// Package delivery is the second phase of two-phase commit: it tracks the delivery of commit and abort decisions to
// the participants. The clerk (package commit) and the terminators (package terminate) share it.
//
// A decision is idempotent, so it is retried with backoff until the participant confirms it or the tries are
// exhausted; a later terminator then continues. EndTxn, which lets the shards forget a commit, is due only when every
// participant has applied the commit.
//
// The package is pure: its callers send the requests and set the timers. Start reading at Tracker.
package delivery

import (
	"slices"

	"github.com/viewline/viewline/txn"
)

// Decision is the decision about one attempt, addressed to one participant.
type Decision struct {
	Attempt txn.Attempt
	Shard   txn.ShardID
	Commit  bool // false: abort
}

// Tracker tracks the decisions of one transaction: the aborts of any number of attempts, and the commit of at most
// one. The zero value is empty.
type Tracker struct {
	entries       []entry
	ended         bool
	contradiction bool
}

type entry struct {
	Decision
	tries   int
	done    bool // confirmed, or the tries are exhausted
	applied bool // the participant has applied the commit
}

// Grow reserves memory for n more decisions.
func (t *Tracker) Grow(n int) { t.entries = slices.Grow(t.entries, n) }

// Add begins to deliver a decision, and reports whether the caller must send it now. That is unnecessary if known, the
// attempt's last known status at the participant, equals the decision.
func (t *Tracker) Add(d Decision, known txn.Status) (send bool) {
	applied := d.Commit && known == txn.StatusCommitted
	done := applied || !d.Commit && known == txn.StatusAborted
	t.entries = append(t.entries, entry{Decision: d, tries: 1, done: done, applied: applied})
	return !done
}

// Record handles the status with which a participant responded to a decision; StatusUnknown means that the request
// failed. If retry is true, the caller waits for the backoff after that many tries and then calls Retry.
func (t *Tracker) Record(d Decision, status txn.Status, triesMax int) (tries int, retry bool) {
	e := t.findPending(d)
	if e == nil {
		return 0, false
	}
	switch status {
	case txn.StatusCommitted:
		e.done, e.applied = true, d.Commit
		t.contradiction = t.contradiction || !d.Commit
	case txn.StatusAborted:
		e.done = true
		t.contradiction = t.contradiction || d.Commit
	case txn.StatusForgotten:
		// A shard forgets a commit only after EndTxn, which is sent only when every participant has applied it.
		e.done, e.applied = true, d.Commit
	default:
		e.done = e.tries >= triesMax
	}
	return e.tries, !e.done
}

// Retry reports whether the caller must send a decision again, and counts that try.
func (t *Tracker) Retry(d Decision) (send bool) {
	e := t.findPending(d)
	if e != nil {
		e.tries++
	}
	return e != nil
}

// TakeEnd returns true once, when every participant has applied the commit. The caller then sends EndTxn. It must
// have added the commit for all participants before the call.
func (t *Tracker) TakeEnd() bool {
	committed := false
	for i := range t.entries {
		e := &t.entries[i]
		if e.Commit && !e.applied {
			return false
		}
		committed = committed || e.Commit
	}
	due := committed && !t.ended
	t.ended = committed
	return due
}

// Contradiction reports whether a participant has logged the opposite of a decision, which breaks an invariant.
func (t *Tracker) Contradiction() bool { return t.contradiction }

func (t *Tracker) findPending(d Decision) *entry {
	for i := range t.entries {
		if e := &t.entries[i]; e.Decision == d && !e.done {
			return e
		}
	}
	return nil
}

// BackoffMillis returns the wait after a number of failed tries. It starts at initial and doubles up to limit.
func BackoffMillis(tries int, initial, limit uint32) uint32 {
	millis := initial
	for range min(tries-1, 31) {
		millis = min(2*millis, limit)
	}
	return millis
}

// Requests numbers a machine's requests and tracks those in flight. It must not be copied after its first use.
type Requests struct {
	last     uint32
	inFlight []uint32  // ascending
	buffer   [2]uint32 // saves most transactions an allocation
}

// Next returns the number of a new request, starting at 1. A request that needs a response is in flight until Finish.
func (r *Requests) Next(needsResponse bool) uint32 {
	r.last++
	if needsResponse {
		if r.inFlight == nil {
			r.inFlight = r.buffer[:0]
		}
		r.inFlight = append(r.inFlight, r.last)
	}
	return r.last
}

// Finish records that a request got a response or failed. It ignores numbers that are not in flight.
func (r *Requests) Finish(number uint32) {
	if i, found := slices.BinarySearch(r.inFlight, number); found {
		r.inFlight = slices.Delete(r.inFlight, i, i+1)
	}
}

// InFlight returns the numbers of the requests in flight, in ascending order.
func (r *Requests) InFlight() []uint32 { return r.inFlight }
