package commit

import "github.com/viewline/viewline/txn"

// vote is what one participant is known to have done with the current attempt.
type vote uint8

const (
	voteUnknown vote = iota
	votePrepared
	voteCommitted
	voteAborted // it will never prepare the attempt
	voteForgotten
)

// copyState is the state of one copy of a PrepareTxn or CommitOnePhase.
type copyState uint8

const (
	copyInFlight copyState = iota
	copyLost               // it may have had an effect, or still have one
	copyRefused            // it had no effect and will have none
)

type sentCopy struct {
	number uint32
	state  copyState
}

// participant is one participant in the current attempt.
type participant struct {
	vote vote
	// verdict is the last one with a reason: why the attempt is dead, or why it was refused.
	verdict txn.Verdict
	copies  []sentCopy
	first   [1]sentCopy // where copies begins: mostly there is one
	// mustFence: only a fence can find out the vote. It stays set until the vote is known.
	mustFence bool
	// fencing: a fence, or the timer before the next one, is outstanding.
	fencing    bool
	fenceTries int
	permanent  bool
	wrongShard bool
}

// setCopyState records the state of a copy. A copy that is known to be harmless stays so.
func (p *participant) setCopyState(number uint32, state copyState) {
	for i := range p.copies {
		if p.copies[i].number == number && p.copies[i].state != copyRefused {
			p.copies[i].state = state
		}
	}
}

// allCopiesRefused reports whether no copy had or can have an effect.
func (p *participant) allCopiesRefused() bool {
	for _, sent := range p.copies {
		if sent.state != copyRefused {
			return false
		}
	}
	return true
}

func (p *participant) hasCopyInFlight() bool {
	for _, sent := range p.copies {
		if sent.state == copyInFlight {
			return true
		}
	}
	return false
}

// mayHavePrepared reports whether the participant may have prepared the attempt, or may still do so.
func (p *participant) mayHavePrepared() bool {
	return p.vote == votePrepared || p.vote != voteAborted && !p.allCopiesRefused()
}

// needsOnlyNewTimestamp reports whether a new timestamp is all that the participant needs. An attempt that was fenced (by this
// clerk after a lost copy, or by a terminator because it was too slow) may be repeated as it is.
func (p *participant) needsOnlyNewTimestamp() bool {
	reason := p.verdict.Reason
	return reason.Retimeable() || reason == txn.Fenced || reason == txn.ReasonNone
}
