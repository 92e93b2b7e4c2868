package commit

import "github.com/viewline/viewline/txn"

// sendFences sends a fence to every participant whose state cannot be found out in another way, one fence at a time
// each.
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

// retryFence repeats a fence after a pause: without limit while the caller waits, and TriesMax times after that.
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
