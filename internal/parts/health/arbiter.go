package health

import (
	"fmt"
	"slices"
)

// ContradictionRemedy is the advice for a replica that contradicts its group.
const ContradictionRemedy = `see "A replica that contradicts its group" in docs/operate/FAILURES.md`

// resumesMax limits how often a replica returns from a LogConflict, in case the majority is divided too.
const resumesMax = 5

// IsContradiction reports whether a replica has stopped because it contradicts its group.
func (c Cause) IsContradiction() bool { return c == LogConflict || c == Outvoted }

// Standing is what a replica reports about its history.
type Standing struct {
	Replica uint32
	Release string
	// Hash is that of its state after operation HashAt, unless that is 0.
	HashAt, Hash uint64
	Cause        Cause
	Serving      bool
}

// Verdict is what a node must do about one of its replicas.
type Verdict struct {
	// Stop, unless it is empty, says why the replica is Outvoted.
	Stop string
	// Resume is set if it may return from a LogConflict.
	Resume bool
	// Disputed is set while the state of a member that has not stopped differs from its own.
	Disputed bool
}

// Arbiter decides whether a replica or the rest of its group gives way when they contradict each other. The majority
// always continues.
//
// A backend stops whichever replica is asked to drop committed operations, so a single replica with a later view can
// stop all others. It is then outvoted, and they resume. That risks no data, because a backend that still finds a
// conflict stops again.
type Arbiter struct {
	// differing has the members whose state hash differed when it was last comparable.
	differing []uint32
}

// Judge returns the verdict on a replica that has resumed a number of times. peers are the other members that respond.
func (a *Arbiter) Judge(own Standing, resumes int, peers []Standing, members []uint32) Verdict {
	count := func(cause Cause) (count int) {
		for _, peer := range peers {
			if peer.Cause == cause {
				count++
			}
		}
		return count
	}
	if own.Cause.IsContradiction() {
		a.differing = nil
		isServed := slices.ContainsFunc(peers, func(peer Standing) bool { return peer.Serving })
		return Verdict{Resume: own.Cause == LogConflict && count(Outvoted) > 0 && !isServed && resumes < resumesMax}
	}
	verdict := Verdict{Disputed: a.isDisputed(own, peers, members)}
	if count(LogConflict) > len(members)/2 && resumes == 0 { // rule: MajorityContinues
		verdict.Stop = "most members have stopped because their committed operations differ from those of this replica"
	}
	if a.isHashOutvoted(own, peers, len(members)) { // rule: OtherHashStops
		verdict.Stop = fmt.Sprintf("its state after operation %d differs from that of the majority", own.HashAt)
	}
	return verdict
}

// isHashOutvoted reports whether a majority agrees on another hash of the same state.
func (a *Arbiter) isHashOutvoted(own Standing, peers []Standing, members int) bool {
	votes := map[uint64]int{}
	for _, peer := range peers {
		if own.HashAt == 0 || peer.Hash == own.Hash {
			continue
		}
		if peer.HashAt != own.HashAt { // rule: SameOperation
			continue
		}
		if peer.Release != own.Release { // rule: SameRelease
			continue
		}
		votes[peer.Hash]++
		if votes[peer.Hash] > members/2 { // rule: HashMajority (true)
			return true
		}
	}
	return false
}

// isDisputed remembers a difference while the hashes are of different operations.
func (a *Arbiter) isDisputed(own Standing, peers []Standing, members []uint32) bool {
	for _, peer := range peers {
		hasStopped := peer.Cause.IsContradiction()
		if !hasStopped && (own.HashAt == 0 || peer.HashAt != own.HashAt) {
			continue
		}
		a.differing = slices.DeleteFunc(a.differing, func(id uint32) bool { return id == peer.Replica })
		if !hasStopped && peer.Hash != own.Hash {
			a.differing = append(a.differing, peer.Replica)
		}
	}
	a.differing = slices.DeleteFunc(a.differing, func(id uint32) bool { return !slices.Contains(members, id) })
	return len(a.differing) > 0
}
