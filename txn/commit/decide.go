package commit

import (
	"slices"

	"github.com/viewline/viewline/txn"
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
	m.errands = slices.Grow(m.errands, len(m.parts))
	for _, part := range m.parts {
		m.errand(CommitTxn, m.attempt, part.Shard)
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
			m.errand(AbortTxn, m.attempt, m.parts[i].Shard)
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

// errand is one CommitTxn or AbortTxn for one participant. The request is idempotent, so it is repeated until it is
// answered.
type errand struct {
	kind    Kind
	attempt txn.Attempt
	shard   txn.ShardID
	tries   int
	over    bool // answered, or given up
	applied bool // for a commit: the participant has applied it
}

func (m *Machine) errand(kind Kind, attempt txn.Attempt, shard txn.ShardID) {
	m.errands = append(m.errands, errand{kind: kind, attempt: attempt, shard: shard, tries: 1})
	m.send(kind, shard, attempt, nil)
}

func (m *Machine) findErrand(send Send) *errand {
	for i := range m.errands {
		e := &m.errands[i]
		if e.kind == send.Kind && e.shard == send.Shard && e.attempt == send.Attempt && !e.over {
			return e
		}
	}
	return nil
}

func (m *Machine) onErrandReply(event Reply) {
	e := m.findErrand(event.Send)
	if e == nil {
		return
	}
	switch event.Verdict.Status {
	case txn.StatusCommitted:
		e.over, e.applied = true, e.kind == CommitTxn
		m.contradiction = m.contradiction || e.kind == AbortTxn
	case txn.StatusAborted:
		e.over = true
		m.contradiction = m.contradiction || e.kind == CommitTxn
	case txn.StatusForgotten:
		// A shard forgets a commit only after an END, which is sent only when all participants have applied it.
		e.over, e.applied = true, e.kind == CommitTxn
	default:
		m.retryErrand(e)
		return
	}
	if e.kind == CommitTxn && m.everyoneApplied() { // rule: EndWhenApplied
		m.end()
	}
}

func (m *Machine) onErrandFailed(send Send) {
	if e := m.findErrand(send); e != nil {
		m.retryErrand(e)
	}
}

func (m *Machine) retryErrand(e *errand) {
	if e.tries >= m.options.TriesMax {
		e.over = true
		return
	}
	e.tries++
	kind, shard, attempt := e.kind, e.shard, e.attempt
	m.afterBackoff(e.tries-1, func() { m.send(kind, shard, attempt, nil) })
}

func (m *Machine) everyoneApplied() bool {
	applied := 0
	for _, e := range m.errands {
		if e.kind == CommitTxn && e.applied {
			applied++
		}
	}
	return applied == len(m.parts)
}

// end tells all participants that no one will ask them about this transaction again. If the message is lost, the
// shards find out by themselves.
func (m *Machine) end() {
	for _, part := range m.parts {
		m.send(EndTxn, part.Shard, m.attempt, nil)
	}
}
