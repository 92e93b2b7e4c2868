package commit

import (
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/internal/delivery"
)

// decide decides from the votes: committed, dead, or which participants to fence. The first decisive vote ends the
// attempt. A participant that contradicts it is noticed when the decision is sent to it.
func (m *Machine) decide() {
	everyPrepared, anyCommitted, anyAborted, anyForgotten := true, false, false, false
	for i := range m.participants {
		switch m.participants[i].vote {
		case voteCommitted:
			anyCommitted = true
		case votePrepared:
		case voteAborted:
			anyAborted, everyPrepared = true, false
		case voteForgotten:
			anyForgotten, everyPrepared = true, false
		case voteUnknown:
			everyPrepared = false // rule: EveryPrepared
		}
	}
	switch {
	case anyCommitted || everyPrepared:
		m.commit()
		return
	case anyAborted: // rule: DeadBeforeNext
		m.abort()
		return
	case anyForgotten: // rule: ForgottenUnknown
		// The shard can never prepare the attempt again, but may have committed it before it forgot.
		m.answerForgotten()
	}
	m.sendFences()
}

func (m *Machine) answerForgotten() {
	for i := range m.participants {
		if m.participants[i].vote == voteForgotten {
			m.answer(Outcome{Kind: Unknown, Verdict: m.participants[i].verdict, Forgotten: true})
			return
		}
	}
}

// commit answers the caller and sends the decision to all participants in the background. With a single
// participant, the operation that validated the transaction has also installed it, so there is nothing to send.
func (m *Machine) commit() {
	m.phase = decided
	m.answer(Outcome{Kind: Committed})
	if len(m.participants) == 1 && m.participants[0].vote == voteCommitted {
		return
	}
	m.decisions.Grow(len(m.parts))
	for _, part := range m.parts {
		m.deliver(CommitTxn, part.Shard)
	}
}

// abort ends an attempt that one participant will never prepare. It sends an abort to every participant that may
// have prepared the attempt; then it begins the next attempt or answers the caller. An abort has to name the attempt's
// timestamp. If that is not known, the terminators of the participants find out.
func (m *Machine) abort() {
	verdict, newTimestamp, permanent := m.abortCause()
	m.phase, m.lastAbort = decided, verdict
	for i := range m.participants {
		if m.participants[i].mayHavePrepared() && !m.shardAssigned {
			m.deliver(AbortTxn, m.parts[i].Shard)
		}
	}
	switch {
	case m.answered:
	case newTimestamp && m.attempt.Number < uint32(m.options.AttemptsMax):
		m.nextAttempt(verdict)
	default:
		m.answer(Outcome{Kind: Aborted, Verdict: verdict, Rerun: !permanent})
	}
}

// abortCause returns the verdict that explains why the attempt failed, and whether a new timestamp may help. A verdict
// after which the function must run again takes precedence.
func (m *Machine) abortCause() (verdict txn.Verdict, newTimestamp, permanent bool) {
	newTimestamp = true
	for i := range m.participants {
		p := &m.participants[i]
		permanent = permanent || p.permanent || p.verdict.Reason == txn.Invariant
		known := p.vote == voteAborted || p.verdict.Status == txn.StatusRefused
		if !known && p.vote != voteForgotten {
			continue
		}
		fixable := p.needsOnlyNewTimestamp() && !p.wrongShard && !p.permanent && p.vote != voteForgotten
		if verdict.Status == txn.StatusUnknown || newTimestamp && !fixable {
			verdict = p.verdict
		}
		newTimestamp = newTimestamp && fixable
	}
	return verdict, newTimestamp, permanent
}

// nextAttempt asks for a new timestamp: at once if the old timestamp was the problem, otherwise after a pause,
// which gives an overloaded or changing shard time.
func (m *Machine) nextAttempt(verdict txn.Verdict) {
	switch verdict.Reason {
	case txn.TooOld, txn.NeedsNewerTimestamp, txn.ReadByLater, txn.Fenced:
		m.wantTimestamp()
	default:
		m.phase = backingOff
		m.afterBackoff(int(m.attempt.Number), func() {
			if m.phase == backingOff {
				m.wantTimestamp()
			}
		})
	}
}

// deliver sends a CommitTxn or AbortTxn for the current attempt. Delivery continues after the caller has its answer.
func (m *Machine) deliver(kind Kind, shard txn.ShardID) {
	m.decisions.Add(delivery.Decision{Attempt: m.attempt, Shard: shard, Commit: kind == CommitTxn}, txn.StatusUnknown)
	m.send(kind, shard, m.attempt, nil)
}

// onDecisionResult handles the result of a CommitTxn or AbortTxn; the status is StatusUnknown if the request failed.
func (m *Machine) onDecisionResult(send Send, status txn.Status) {
	kind, d := send.Kind, delivery.Decision{Attempt: send.Attempt, Shard: send.Shard, Commit: send.Kind == CommitTxn}
	if tries, retry := m.decisions.Record(d, status, m.options.TriesMax); retry {
		m.afterBackoff(tries, func() {
			if m.decisions.Retry(d) {
				m.send(kind, d.Shard, d.Attempt, nil)
			}
		})
	}
	if m.decisions.TakeEnd() { // rule: EndWhenApplied
		m.end()
	}
}

// end tells all participants that no one will ask them about this transaction again. If the message is lost, the
// shards find out by themselves.
func (m *Machine) end() {
	for _, part := range m.parts {
		m.send(EndTxn, part.Shard, m.attempt, nil)
	}
}
