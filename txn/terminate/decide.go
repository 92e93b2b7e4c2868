package terminate

import (
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/internal/delivery"
)

// fenceAll fences all participants that have not responded yet. A terminator fences its own shard too, because it needs
// a logged verdict, not what the primary believed when it started the machine.
func (m *Machine) fenceAll() {
	for i := range m.participants {
		if m.participants[i].status == txn.StatusUnknown {
			m.fence(&m.participants[i])
		}
	}
}

// fence sends a Fence to one participant, and returns the request's number.
func (m *Machine) fence(p *participant) uint32 {
	p.tries++
	return m.send(Fence, p.shard)
}

// retryFence retries a failed fence after a backoff: without limit while a clerk waits for the outcome, and otherwise
// up to TriesMax tries, after which a later terminator continues. A failure never decides the attempt.
func (m *Machine) retryFence(p *participant) {
	if clerkWaits := m.self == 0 && !m.answered; !clerkWaits && p.tries >= m.options.TriesMax { // rule: NoTimeout
		m.giveUp(Outcome{Kind: Unknown})
		return
	}
	m.startBackoff(p.shard, p.tries)
}

func (m *Machine) onFenceReply(p *participant, event Reply) {
	verdict := event.Verdict
	switch verdict.Status {
	case txn.StatusPrepared, txn.StatusCommitted, txn.StatusAborted, txn.StatusForgotten:
	default: // not a logged verdict
		m.onFailed(event.Send)
		return
	}
	switch m.phase {
	case fencingHome:
		m.onHomeReply(p, verdict)
	case fencingAll:
		m.recordStatus(p, verdict)
		m.decide()
	case fencingSelf:
		if event.Send.Copy == m.selfFence && p.shard == m.self {
			m.onSelfReply(p, verdict)
		}
	case delivering, noDecision, finished:
	}
}

// onHomeReply handles the home shard's response in a machine from NewOutcome. The home shard takes part in every
// attempt: if it has aborted the attempt, that is the outcome, and if it has prepared it, it knows all participants.
//
// The response may concern another attempt, namely the one that is committed or prepared. No later attempt can follow
// that one and no earlier one can have committed, so its outcome is the transaction's.
func (m *Machine) onHomeReply(p *participant, verdict txn.Verdict) {
	if verdict.Attempt.ID == m.attempt.ID && verdict.Attempt.Number > 0 {
		m.attempt = verdict.Attempt
	}
	m.recordStatus(p, verdict)
	m.addParticipants(verdict.Participants)
	m.phase = fencingAll
	if verdict.Status == txn.StatusPrepared { // rule: OutcomeFencesAll
		m.fenceAll()
	}
	m.decide()
}

// recordStatus records a participant's logged verdict. The first one is final, except that a prepared attempt may later
// be reported as decided.
func (m *Machine) recordStatus(p *participant, verdict txn.Verdict) {
	if p.status == txn.StatusUnknown || p.status == txn.StatusPrepared {
		p.status = verdict.Status
	}
	if verdict.Status == txn.StatusForgotten && m.forgotten.Status != txn.StatusForgotten {
		m.forgotten = verdict
	}
	if verdict.Status == txn.StatusAborted && m.aborted.Status != txn.StatusAborted {
		m.aborted = verdict
	}
}

// decide commits if any participant has committed or all have prepared, and aborts if any has aborted. It does not wait
// for further responses; one that contradicts the decision is detected when the decision is delivered.
func (m *Machine) decide() {
	var counts [txn.StatusForgotten + 1]int
	for i := range m.participants {
		counts[m.participants[i].status]++
	}
	switch {
	case counts[txn.StatusCommitted] > 0: // rule: CommittedEverywhere
		m.deliver(CommitTxn)
	case counts[txn.StatusPrepared] == len(m.participants): // rule: EveryPrepared
		m.deliver(CommitTxn)
	case counts[txn.StatusAborted] > 0:
		m.deliver(AbortTxn)
	case counts[txn.StatusForgotten] > 0 && counts[txn.StatusUnknown] == 0: // rule: ForgottenNotAborted
		m.onAnyForgotten()
	}
}

// onAnyForgotten handles the case that all participants have responded, none knows the decision, and one has forgotten
// the attempt. That one can never prepare it, but may have committed it.
//
// A commit record is kept until all participants have applied the commit. So if this shard still has the attempt
// prepared after the other one forgot it, the attempt never committed. That takes a new fence of this shard, because
// its earlier response may predate the other's. A clerk has no shard, and reports Forgotten.
func (m *Machine) onAnyForgotten() {
	if m.self == 0 {
		m.giveUp(Outcome{Kind: Forgotten, Verdict: m.forgotten})
		return
	}
	self := m.find(m.self)
	m.phase = fencingSelf // rule: OwnFencedAfterForgotten
	self.tries = 0
	m.selfFence = m.fence(self)
}

func (m *Machine) onSelfReply(self *participant, verdict txn.Verdict) {
	self.status = verdict.Status
	switch verdict.Status {
	case txn.StatusPrepared, txn.StatusAborted:
		m.deliver(AbortTxn)
	case txn.StatusCommitted:
		m.deliver(CommitTxn)
	case txn.StatusForgotten, txn.StatusUnknown, txn.StatusRefused:
		m.giveUp(Outcome{Kind: Forgotten, Verdict: verdict}) // the attempt was finished long ago
	}
}

func (m *Machine) giveUp(outcome Outcome) {
	m.phase = noDecision
	m.answer(outcome)
}

// deliver reports the outcome, and sends the decision to every participant that does not have it yet.
func (m *Machine) deliver(decision Kind) {
	m.phase, m.decision = delivering, decision
	outcome := Outcome{Kind: Committed}
	if decision == AbortTxn {
		outcome = Outcome{Kind: Aborted, Verdict: m.aborted}
	}
	m.answer(outcome)
	for _, p := range m.participants {
		if m.decisions.Add(m.decisionFor(p.shard), p.status) {
			m.send(decision, p.shard)
		}
	}
	m.endWhenApplied()
}

func (m *Machine) decisionFor(shard txn.ShardID) delivery.Decision {
	return delivery.Decision{Attempt: m.attempt, Shard: shard, Commit: m.decision == CommitTxn}
}

// onDecisionResult handles the result of a CommitTxn or AbortTxn; the status is StatusUnknown if the request failed.
func (m *Machine) onDecisionResult(shard txn.ShardID, status txn.Status) {
	if tries, retry := m.decisions.Record(m.decisionFor(shard), status, m.options.TriesMax); retry {
		m.startBackoff(shard, tries)
	}
	m.endWhenApplied()
}

// endWhenApplied sends EndTxn once every participant has applied the commit. If it is lost, a later redrive sends it
// again. A transaction with one participant needs none.
func (m *Machine) endWhenApplied() {
	if len(m.participants) > 1 && m.decisions.TakeEnd() { // rule: EndWhenApplied
		for _, p := range m.participants {
			m.send(EndTxn, p.shard)
		}
	}
}
