package raft

import "sync/atomic"

// lostLog is the recovery state of a replica that crashed with DurabilityMemory, and so lacks entries that it
// acknowledged. Such a replica can violate safety in only two ways: by voting for a candidate that also lacks those
// entries, and by being elected without them. So it does neither until it is certain to have them again.
//
// That is the case once its log or snapshot has an entry of a later term than the replica was ever in before the crash.
// It acknowledged entries only in its own terms. The leader of the later term was elected without its vote, by a
// majority that has everything committed, including entries committed with its old acknowledgements. In the leader's
// log, the later term's entries come after those, and a follower accepts an entry only if its preceding log matches the
// leader's. To force a later term, the replica increments its own term at startup: it then rejects the old leader,
// which triggers an election.
//
// If a majority is in this state, no leader can be elected and the group stays unavailable, because the set of
// acknowledged entries can no longer be determined.
type lostLog struct {
	term atomic.Uint64 // the replica may lack entries up to this term; 0: it lacks nothing
}

// recovering reports whether the replica may lack entries.
func (f *lostLog) recovering() bool { return f.term.Load() > 0 }

// observeTerm ends recovery if term is late enough. One goroutine calls it with the last term of each log write or
// snapshot.
func (f *lostLog) observeTerm(term uint64) {
	if lost := f.term.Load(); lost > 0 && term > lost {
		f.term.Store(0)
	}
}
