package check

import (
	"errors"
	"fmt"
	"slices"
)

// ErrHorizon means that a transaction was added to a Stream too late to be checked: it started before an earlier horizon.
var ErrHorizon = errors.New("check: a transaction started before the horizon")

// pruneMin is the number of keys below which a Stream keeps absent keys. Their state only makes a counterexample more precise.
const pruneMin = 1 << 16

// Stream checks a history while it is being recorded, and accepts the same histories as Strict. Its memory is
// proportional to the present keys and to the transactions since the horizon.
//
// Real time bounds the claimed order: if T ended before the horizon, every transaction that is still to come must be
// ordered after T. So the prefix up to T is complete, and can be verified and discarded. A transaction that later
// claims a position in that prefix violates real-time order.
//
// In a Counterexample, a writer that was discarded has only its timestamp. The zero value is an empty history. A
// Stream is not safe for concurrent use.
type Stream struct {
	// Forward is for a partial history, such as that of one client among several. If it is set, the Stream checks only
	// real-time order, and passes on each transaction in the claimed order, to be merged into a Replay.
	Forward func(Transaction)

	pending  []Transaction
	verified *Transaction // the last transaction of the verified prefix; it ended before the horizon
	replay   replay
	order    realTimeOrder
	err      error // the first; it ends the check
}

// Add appends transactions, in any order.
func (s *Stream) Add(transactions ...Transaction) {
	for i := 0; s.err == nil && s.verified != nil && i < len(transactions); i++ {
		switch t := &transactions[i]; {
		case compareClaimed(t, s.verified) >= 0:
		case s.verified.endedBefore(t.Start):
			s.err = misordered(s.verified, new(*t))
		default:
			s.err = fmt.Errorf("%w: %v", ErrHorizon, t)
		}
	}
	if s.err == nil {
		s.pending = append(s.pending, transactions...)
	}
}

// Advance verifies and discards the prefix that is complete. The caller promises that every transaction that it adds
// later has a Start of at least horizon; that includes transactions in flight and those with an unknown outcome.
// After an error, Advance and Finish keep returning it.
func (s *Stream) Advance(horizon uint64) error {
	var last *Transaction
	for i := range s.pending {
		if t := &s.pending[i]; t.endedBefore(horizon) && (last == nil || compareClaimed(t, last) > 0) {
			last = t
		}
	}
	if s.err != nil || last == nil {
		return s.err
	}
	s.verified = new(*last)
	complete := func(t Transaction) bool { return compareClaimed(&t, s.verified) <= 0 }
	if s.err = s.verify(complete); s.err != nil {
		return s.err
	}
	s.pending = slices.DeleteFunc(s.pending, complete)
	s.replay.pruneIfDoubled()
	return nil
}

// Finish verifies the rest of the history. The Stream must not be used afterwards.
func (s *Stream) Finish() error {
	if s.err == nil {
		s.err = s.verify(func(Transaction) bool { return true })
	}
	return s.err
}

// Pending returns the number of transactions that are not verified yet.
func (s *Stream) Pending() int { return len(s.pending) }

// verify replays the pending transactions in the claimed order, as long as they are complete.
func (s *Stream) verify(complete func(Transaction) bool) error {
	for _, i := range inOrder(s.pending) {
		t := &s.pending[i]
		if !complete(*t) {
			break
		}
		if s.Forward != nil {
			s.Forward(*t)
		} else if err := s.replay.apply(t, nil); err != nil {
			return err
		}
		if err := s.order.apply(t); err != nil {
			return err
		}
	}
	for _, retained := range []**Transaction{&s.replay.lastUpdate, &s.order.latest} { // they may point into s.pending
		if *retained != nil {
			*retained = new(**retained)
		}
	}
	return nil
}

func (r *replay) pruneIfDoubled() {
	if len(r.keys) > max(pruneMin, 2*r.pruned) {
		r.prune()
	}
}

// prune drops the absent keys, which behave like keys that were never written.
func (r *replay) prune() {
	r.listed = slices.DeleteFunc(r.listed, func(key indexedKey) bool {
		if !key.state.present {
			delete(r.keys, key.oid)
		}
		return !key.state.present
	})
	r.pruned = len(r.keys)
}
