package terminate

import "github.com/viewline/viewline/txn"

// deliver sends the decision to every participant that has not applied it yet.
func (m *Machine) deliver(decision Kind) {
	m.phase, m.decision = delivering, decision
	outcome := Outcome{Kind: Committed}
	if decision == AbortTxn {
		outcome = Outcome{Kind: Aborted, Verdict: m.aborted}
	}
	m.answer(outcome)
	for i := range m.participants {
		p := &m.participants[i]
		p.tries = 0
		p.applied = decision == CommitTxn && p.status == txn.StatusCommitted
		p.over = p.applied || decision == AbortTxn && p.status == txn.StatusAborted
		if !p.over {
			p.tries++
			m.send(decision, p.shard)
		}
	}
	m.endWhenApplied()
}

// onDecisionReply handles a participant's answer to the decision.
func (m *Machine) onDecisionReply(p *participant, verdict txn.Verdict) {
	if p.over {
		return
	}
	switch verdict.Status {
	case txn.StatusCommitted:
		p.over, p.applied = true, m.decision == CommitTxn
		m.contradiction = m.contradiction || m.decision == AbortTxn
	case txn.StatusAborted:
		p.over = true
		m.contradiction = m.contradiction || m.decision == CommitTxn
	case txn.StatusForgotten:
		// A shard forgets a commit only after an END, which is sent only when all participants have applied it.
		p.over, p.applied = true, m.decision == CommitTxn
	default:
		m.retry(p)
		return
	}
	m.endWhenApplied()
}

// endWhenApplied sends the END of a commit when all participants have applied it. If it is lost, a later redrive
// sends it again.
func (m *Machine) endWhenApplied() {
	if m.decision != CommitTxn || m.ended || len(m.participants) == 1 {
		return
	}
	for i := range m.participants {
		if !m.participants[i].applied && !m.options.Omit.Has(RuleEndWhenApplied) {
			return
		}
	}
	m.ended = true
	for i := range m.participants {
		m.send(EndTxn, m.participants[i].shard)
	}
}

func (m *Machine) onFailed(send Send) {
	if p := m.find(send.Shard); p != nil && send.Attempt == m.attempt {
		switch {
		case send.Kind == Fence && m.phase <= fencingSelf, send.Kind == m.decision && m.phase == delivering && !p.over:
			m.retry(p)
		}
	}
}

// retry repeats a request to a participant after a pause. A fence is repeated without limit while a caller waits
// for the outcome. Everything else stops after TriesMax tries and is left to the next terminator.
func (m *Machine) retry(p *participant) {
	if m.phase != delivering && m.options.Omit.Has(RuleNoTimeout) && p.tries > 1 {
		m.deliver(AbortTxn)
		return
	}
	if callerWaits := m.self == 0 && m.phase != delivering && !m.answered; !callerWaits && p.tries >= m.options.TriesMax {
		m.onExhausted(p)
		return
	}
	millis := m.options.BackoffMillisMin
	for range min(p.tries-1, 31) {
		millis = min(2*millis, m.options.BackoffMillisMax)
	}
	m.tokens++
	m.timers[m.tokens] = p.shard
	m.out = append(m.out, WantTimer{Millis: millis, Token: m.tokens})
}

func (m *Machine) onExhausted(p *participant) {
	if m.phase == delivering {
		p.over = true
		return
	}
	m.giveUp(Outcome{Kind: Unknown})
}

func (m *Machine) onTimer(event Timer) {
	shard, ok := m.timers[event.Token]
	if !ok {
		return
	}
	delete(m.timers, event.Token)
	p := m.find(shard)
	switch m.phase {
	case fencingHome, fencingAll, fencingSelf:
		if m.phase == fencingSelf && shard != m.self || m.phase == fencingAll && p.status != txn.StatusUnknown {
			return
		}
		m.fence(p)
		m.selfFence = m.copies
	case delivering:
		if !p.over {
			p.tries++
			m.send(m.decision, p.shard)
		}
	case noDecision, finished:
	}
}
