package waitqueue

import "slices"

// Until its commit request, the table must guess whether a transaction writes a key. If it expects a write in vain, the
// key is idle for a turn. If it lets many writers run at once, all but one of their runs are wasted. So guessed
// writers take turns one at a time, and each wrong guess lets one more of them run at once.

const (
	// doubtMax limits a doubt. At this value, all guessed writers may run at once.
	doubtMax = 32
	// A right guess cancels this many wrong ones, so a doubt grows only if most guesses are wrong.
	rightGuessWeight = 2
)

// doubts counts the recent wrong guesses at one key. First runs and retries can differ completely: with "refresh it if
// it is stale", all running calls write the key, and none of their retries does.
type doubts struct{ firstRuns, retries int8 }

// of returns the doubt about a guessed write.
func (d *doubts) of(guess access) *int8 {
	if guess&repeated != 0 {
		return &d.retries
	}
	return &d.firstRuns
}

// accessOf returns the declared or expected access of an entry.
func (q *queue) accessOf(e entry) access {
	if e.access&guessed != 0 && *q.doubts.of(e.access) == 0 {
		return e.access | writes
	}
	return e.access
}

// excessWriter returns the transaction for which a doubted writer waits, because enough others are ahead of it.
func (s search) excessWriter(q *queue, own access) *Reservation {
	allowed := *q.doubts.of(own)
	if own&guessed == 0 || allowed == 0 || allowed == doubtMax { // rule: DoubtAdmitsFew (true)
		return nil
	}
	for _, e := range slices.Backward(q.entries[:q.position(s.priority)]) {
		if e.access&guessed == 0 || !s.yieldsTo(e.reservation) || (!e.inUse && e.reservation.awaited != q) {
			continue
		}
		if allowed == 0 {
			return e.reservation
		}
		allowed--
	}
	return nil
}

// Leave is Release at the client's request. A run that has read from a snapshot and written nothing sends no commit
// request, so this shows whether its guesses were right.
func (t *Table) Leave(r *Reservation, run Run) {
	if run.WroteNothing && !r.isBlocked {
		t.doubtRangeWrites(r)
	}
	for _, q := range r.queues {
		if own := q.entryOf(r); run.WroteNothing && own.inUse && own.access&guessed != 0 {
			t.observeGuess(q, own.access&guessed, false)
		}
	}
	t.Release(r)
}

// observeGuess updates a doubt after a run, and wakes the waiters that may now run.
func (t *Table) observeGuess(q *queue, guess access, written bool) {
	doubt := q.doubts.of(guess)
	switch {
	case written:
		*doubt = max(*doubt-rightGuessWeight, 0)
	case *doubt < doubtMax:
		*doubt++
		for _, e := range q.entries[:min(len(q.entries), doubtMax+1)] { // each wakes its own waiters in turn
			if e.access&guess != 0 {
				t.wake(e.reservation)
			}
		}
	}
}
