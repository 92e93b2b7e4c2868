package commit

import (
	"slices"

	"github.com/viewline/viewline/txn"
)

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
	if m.options.Omit.Has(RuleEndWhenApplied) {
		m.end()
	}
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
	if e.kind == CommitTxn && m.everyoneApplied() && !m.options.Omit.Has(RuleEndWhenApplied) {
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
