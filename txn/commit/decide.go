package commit

import (
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/internal/delivery"
)

// decide commits or aborts as soon as the votes allow it, and otherwise fences the participants that need it. A later
// vote that contradicts the decision is detected when the decision is delivered.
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
	case anyAborted: // rule: AbortedBeforeNext
		m.abort()
		return
	case anyForgotten: // rule: ForgottenUnknown
		// The shard can never prepare the attempt again, but may have committed it before it dropped the record.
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

// commit reports success to the caller, and delivers the decision in the background. A single participant has already
// installed the transaction, so nothing needs to be sent.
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

// abort ends an attempt that some participant will never prepare. It sends AbortTxn to every participant that may have
// prepared it, and then starts the next attempt or answers the caller. AbortTxn needs the attempt's timestamp; if the
// shards assigned one that is still unknown, their terminators abort the attempt instead.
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

// abortCause returns the verdict that explains the abort, whether a new timestamp is enough, and whether every retry
// would fail. A verdict that requires retrying the caller's function takes precedence.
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

// nextAttempt requests a new timestamp: at once if the old one was the problem, and otherwise after a backoff, which
// gives an overloaded shard or a new primary time.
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

// end sends EndTxn, which lets the participants drop the transaction's record. If it is lost, they redrive the commit.
func (m *Machine) end() {
	for _, part := range m.parts {
		m.send(EndTxn, part.Shard, m.attempt, nil)
	}
}
