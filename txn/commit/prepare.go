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
	copyRejected           // it had no effect and will have none
)

type sentCopy struct {
	number uint32
	state  copyState
}

// participant is the state of one shard in the current attempt.
type participant struct {
	vote vote
	// verdict explains the vote, or the last rejection.
	verdict txn.Verdict
	copies  []sentCopy
	first   [1]sentCopy // backs copies, which usually has one element
	// mustFence is set while only a fence can determine the vote.
	mustFence bool
	// fencing is set while a fence is in flight or its backoff runs.
	fencing    bool
	fenceTries int
	permanent  bool
	wrongShard bool
}

// setCopyState records the state of a copy. The state copyRejected is final.
func (p *participant) setCopyState(number uint32, state copyState) {
	for i := range p.copies {
		if p.copies[i].number == number && p.copies[i].state != copyRejected {
			p.copies[i].state = state
		}
	}
}

// allCopiesRejected reports whether no copy had or can have an effect.
func (p *participant) allCopiesRejected() bool {
	for _, sent := range p.copies {
		if sent.state != copyRejected {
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
	return p.vote == votePrepared || p.vote != voteAborted && !p.allCopiesRejected()
}

// needsOnlyNewTimestamp reports whether the participant may accept the same reads and writes with a new timestamp. That
// includes a fenced attempt: this clerk fences after a lost copy, and a terminator fences a slow attempt.
func (p *participant) needsOnlyNewTimestamp() bool {
	reason := p.verdict.Reason
	return reason.Retimeable() || reason == txn.Fenced || reason == txn.ReasonNone
}

// onTimestamp begins the next attempt by sending one copy to every participant.
func (m *Machine) onTimestamp(event Timestamp) {
	if m.phase != waitingForTimestamp {
		return
	}
	if event.Earlier && m.attempt.Number > 0 {
		m.wantTimestamp()
		return
	}
	if m.attempt.Number == 0 {
		m.firstTS = event.TS
	}
	if event.TS-m.firstTS > m.options.AttemptSpan { // rule: AttemptSpan
		m.phase = decided
		m.answer(Outcome{Kind: Aborted, Verdict: m.lastAbort, Rerun: true})
		return
	}
	m.attempt = txn.Attempt{ID: m.id, Number: m.attempt.Number + 1, TS: event.TS}
	m.shardAssigned = event.Earlier
	m.phase = preparing
	m.participants = make([]participant, len(m.parts))
	for i := range m.parts {
		m.participants[i].copies = m.participants[i].first[:0]
		m.sendPrepare(i)
	}
}

func (m *Machine) sendPrepare(i int) {
	part := &m.parts[i]
	kind := PrepareTxn
	if len(m.parts) == 1 {
		kind = CommitOnePhase
	}
	// rule: AllParticipants
	sent := m.send(kind, part.Shard, m.attempt, &txn.Transaction{
		Attempt: m.attempt, Participants: m.shards, MapVersion: m.mapVersion,
		Reads: part.Reads, Writes: part.Writes, Ranges: part.Ranges, Conditions: part.Conditions,
	})
	m.participants[i].copies = append(m.participants[i].copies, sentCopy{number: sent.Copy})
}

// participantOf returns the index of a request's participant, if the request belongs to the attempt being prepared. It
// compares attempt numbers, because the timestamp may have replaced a placeholder since.
func (m *Machine) participantOf(send Send) (int, bool) {
	if m.phase != preparing || send.Attempt.Number != m.attempt.Number {
		return 0, false
	}
	for i, shard := range m.shards {
		if shard == send.Shard {
			return i, true
		}
	}
	return 0, false
}

func (m *Machine) onReply(event Reply) {
	switch event.Send.Kind {
	case PrepareTxn, CommitOnePhase, Fence:
		if i, ok := m.participantOf(event.Send); ok {
			m.onVerdict(i, event.Send, event.Verdict)
			m.decide()
		}
	case CommitTxn, AbortTxn:
		m.onDecisionResult(event.Send, event.Verdict.Status)
	case EndTxn:
	}
}

// onVerdict handles a participant's response to a PrepareTxn, CommitOnePhase or Fence.
func (m *Machine) onVerdict(i int, send Send, verdict txn.Verdict) {
	p := &m.participants[i]
	fence := send.Kind == Fence
	if fence {
		p.fencing = false
	}
	m.learnTimestamp(verdict.Attempt)
	switch verdict.Status {
	case txn.StatusPrepared:
		m.recordVote(p, votePrepared, verdict)
	case txn.StatusCommitted:
		m.recordVote(p, voteCommitted, verdict) // rule: CommittedEverywhere
	case txn.StatusForgotten:
		if p.allCopiesRejected() { // the shard has refused the keys, and was then removed
			m.recordVote(p, voteAborted, p.verdict)
			return
		}
		m.recordVote(p, voteForgotten, verdict)
	case txn.StatusAborted:
		m.recordVote(p, voteAborted, verdict)
	case txn.StatusRefused:
		if fence {
			m.retryFence(i)
			return
		}
		p.wrongShard = p.wrongShard || verdict.Reason == txn.WrongShard
		m.onRejected(p, send, verdict)
	default:
		m.onLost(i, send)
	}
}

// learnTimestamp replaces the placeholder with the shard-assigned timestamp, which is the same at all participants.
func (m *Machine) learnTimestamp(attempt txn.Attempt) {
	if m.shardAssigned && attempt.Number == m.attempt.Number && attempt.TS > m.attempt.TS {
		m.attempt.TS, m.shardAssigned = attempt.TS, false
	}
}

// recordVote stores a logged vote. It is final, except that a prepared attempt may later be reported as committed or,
// if another participant voted to abort, as aborted or forgotten.
func (m *Machine) recordVote(p *participant, vote vote, verdict txn.Verdict) {
	if p.vote == voteUnknown || p.vote == votePrepared {
		if vote == voteAborted && p.verdict.Status == txn.StatusRefused && verdict.Reason == txn.Fenced {
			verdict = p.verdict // the reason for the rejection is more useful than Fenced
		}
		p.vote, p.verdict = vote, verdict
	}
	p.mustFence = false
}

// onRejected handles a rejection that was not logged, which shows only that this copy had no effect. It counts as a
// vote to abort if the reason is TooOld, which applies to every copy, or if all other copies were rejected too.
// Otherwise the participant must be fenced.
func (m *Machine) onRejected(p *participant, send Send, verdict txn.Verdict) {
	p.setCopyState(send.Copy, copyRejected)
	if p.vote != voteUnknown {
		return
	}
	if p.verdict.Status != txn.StatusRefused || verdict.Reason != txn.TooOld {
		p.verdict = verdict
	}
	switch {
	case p.wrongShard: // rule: WrongShardFenced
		p.mustFence = true
	case verdict.Reason == txn.TooOld, p.allCopiesRejected(): // rule: EveryCopyRejected
		p.vote, p.mustFence = voteAborted, false
	default:
		p.mustFence = true
	}
}

func (m *Machine) onFailed(event Failed) {
	switch event.Send.Kind {
	case PrepareTxn, CommitOnePhase:
		i, ok := m.participantOf(event.Send)
		if !ok {
			return
		}
		p := &m.participants[i]
		switch {
		case event.Certain || event.WrongShard || event.Hopeless:
			p.wrongShard = p.wrongShard || event.WrongShard
			p.permanent = p.permanent || event.Hopeless
			verdict := txn.Verdict{Status: txn.StatusRefused, Attempt: m.attempt, Shard: event.Send.Shard}
			if event.WrongShard {
				verdict.Reason = txn.WrongShard
			}
			m.onRejected(p, event.Send, verdict)
		default:
			m.onLost(i, event.Send)
		}
		m.decide()
	case Fence:
		if i, ok := m.participantOf(event.Send); ok {
			m.participants[i].fencing = false
			m.retryFence(i)
			m.decide()
		}
	case CommitTxn, AbortTxn:
		m.onDecisionResult(event.Send, txn.StatusUnknown)
	case EndTxn:
	}
}

// onLost handles a copy whose outcome is unknown. It sends another copy if the options allow that; otherwise the
// participant must be fenced.
func (m *Machine) onLost(i int, send Send) {
	p := &m.participants[i]
	if send.Kind == Fence {
		m.retryFence(i)
		return
	}
	p.setCopyState(send.Copy, copyLost)
	switch {
	case p.vote != voteUnknown || p.mustFence:
	case len(p.copies) < m.options.CopiesMax && !m.cancelled:
		m.sendPrepare(i)
	case !p.hasCopyInFlight(): // rule: LostCopyFenced
		p.mustFence = true
	}
}

// sendFences fences every participant that needs it, with at most one fence in flight for each.
func (m *Machine) sendFences() {
	for i := range m.participants {
		p := &m.participants[i]
		if p.mustFence && !p.fencing {
			p.fencing = true
			p.fenceTries++
			m.send(Fence, m.parts[i].Shard, m.attempt, nil)
		}
	}
}

// retryFence retries a fence after a backoff: without limit while the caller waits, and then up to TriesMax tries.
func (m *Machine) retryFence(i int) {
	p := &m.participants[i]
	if !p.mustFence {
		return
	}
	if m.answered && p.fenceTries >= m.options.TriesMax {
		p.mustFence = false
		return
	}
	p.fencing = true
	number := m.attempt.Number
	m.afterBackoff(p.fenceTries, func() {
		if m.phase == preparing && m.attempt.Number == number {
			m.participants[i].fencing = false
			m.sendFences()
		}
	})
}
