package terminate

import (
	"fmt"
	"slices"

	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/internal/delivery"
)

// phase is the state of the machine.
type phase uint8

const (
	fencingHome phase = iota + 1 // NewOutcome only: the home shard names the participants
	fencingAll                   // collecting the status of every participant
	fencingSelf                  // see onAnyForgotten
	delivering                   // sending the decision
	noDecision                   // the outcome is Unknown or Forgotten
	finished                     // Done was returned
)

// Machine finishes one attempt, or finds out its outcome. Create it with New, NewRedrive or NewOutcome.
type Machine struct {
	options Options
	// self is the shard that the machine works for; 0 for a clerk.
	self         txn.ShardID
	attempt      txn.Attempt
	participants []participant

	phase phase
	// decision is CommitTxn or AbortTxn, from the phase delivering on.
	decision  Kind
	forgotten txn.Verdict // the first verdict with this status
	aborted   txn.Verdict // the first verdict with this status
	selfFence uint32      // in fencingSelf, the number of the fence whose response counts
	answered  bool

	decisions delivery.Tracker
	requests  delivery.Requests
	tokens    uint64 // numbers the timers
	timers    map[uint64]txn.ShardID
	out       []Action
}

// participant is the state of one shard of the attempt.
type participant struct {
	shard  txn.ShardID
	status txn.Status // from its logged verdicts; StatusUnknown before the first
	tries  int        // of its fence
}

// New returns a terminator for an attempt that the shard self has prepared. Participants are those named in its
// PrepareTxn, including self. Errors are errOptions and errParticipants.
func New(options Options, self txn.ShardID, attempt txn.Attempt, participants []txn.ShardID) (*Machine, error) {
	if err := checkParticipants(self, participants); err != nil {
		return nil, err
	}
	m, err := newMachine(options, self, attempt)
	if err != nil {
		return nil, err
	}
	m.phase = fencingAll
	m.addParticipants(participants)
	return m, nil
}

// NewRedrive returns a machine for a commit whose EndTxn the shard self has not received. It delivers the commit to all
// participants again, and then sends EndTxn. Errors are errOptions and errParticipants.
func NewRedrive(options Options, self txn.ShardID, attempt txn.Attempt, participants []txn.ShardID) (*Machine, error) {
	m, err := New(options, self, attempt, participants)
	if err != nil {
		return nil, err
	}
	m.phase, m.decision = delivering, CommitTxn
	return m, nil
}

// NewOutcome returns a machine that finds out the outcome of an attempt for a clerk. If the attempt is undecided,
// the machine decides it, so that the answer is final. The only error is errOptions.
func NewOutcome(options Options, attempt txn.Attempt) (*Machine, error) {
	m, err := newMachine(options, 0, attempt)
	if err != nil {
		return nil, err
	}
	m.phase = fencingHome
	m.addParticipants([]txn.ShardID{attempt.ID.Home})
	return m, nil
}

func newMachine(options Options, self txn.ShardID, attempt txn.Attempt) (*Machine, error) {
	if err := options.Validate(); err != nil {
		return nil, err
	}
	return &Machine{options: options.withDefaults(), self: self, attempt: attempt, timers: map[uint64]txn.ShardID{}}, nil
}

// addParticipants adds the shards that are not yet known, keeping the list sorted.
func (m *Machine) addParticipants(participants []txn.ShardID) {
	for _, shard := range participants {
		i, found := slices.BinarySearchFunc(m.participants, shard, func(p participant, s txn.ShardID) int { return int(p.shard) - int(s) })
		if !found {
			m.participants = slices.Insert(m.participants, i, participant{shard: shard})
		}
	}
}

// Start returns the first actions. It must be called once, before Step. The returned slices of Start and Step are
// valid until the next call.
func (m *Machine) Start() []Action {
	switch m.phase {
	case delivering:
		m.deliver(m.decision)
	case fencingHome, fencingAll, fencingSelf, noDecision, finished:
		m.fenceAll()
	}
	return m.endStep()
}

// Step handles one event. Late, repeated and unknown events have no effect.
func (m *Machine) Step(event Event) []Action {
	m.out = m.out[:0]
	if m.phase == finished {
		return nil
	}
	switch event := event.(type) {
	case Reply:
		m.requests.Finish(event.Send.Copy)
		m.onReply(event)
	case Failed:
		m.requests.Finish(event.Send.Copy)
		m.onFailed(event.Send)
	case Timer:
		m.onTimer(event)
	case Cancelled:
		m.onCancelled()
	}
	return m.endStep()
}

// String describes the machine for logs and traces.
func (m *Machine) String() string {
	return fmt.Sprintf("terminate by shard %d of %v: phase %d, answered %t, open %v", m.self, m.attempt, m.phase, m.answered, m.requests.InFlight())
}

// endStep returns the step's actions, followed by Done if nothing is outstanding.
func (m *Machine) endStep() []Action {
	if m.answered && m.phase != finished && len(m.requests.InFlight()) == 0 && len(m.timers) == 0 {
		m.phase = finished
		m.out = append(m.out, Done{Contradiction: m.decisions.Contradiction()})
	}
	return m.out
}

func (m *Machine) send(kind Kind, shard txn.ShardID) uint32 {
	number := m.requests.Next(kind != EndTxn)
	m.out = append(m.out, Send{
		Kind: kind, Shard: shard, Attempt: m.attempt, Copy: number,
		EveryLater: kind == Fence && m.self == 0 && shard == m.attempt.ID.Home, // rule: EveryLaterFenced
	})
	return number
}

func (m *Machine) find(shard txn.ShardID) *participant {
	for i := range m.participants {
		if m.participants[i].shard == shard {
			return &m.participants[i]
		}
	}
	return nil
}

func (m *Machine) answer(outcome Outcome) {
	if !m.answered {
		m.answered = true
		outcome.Attempt = m.attempt
		m.out = append(m.out, Answer{Outcome: outcome})
	}
}

// onCancelled answers Unknown. Requests in flight continue and may still decide the attempt.
func (m *Machine) onCancelled() {
	m.answer(Outcome{Kind: Unknown})
}

func (m *Machine) onReply(event Reply) {
	switch p := m.find(event.Send.Shard); {
	case p == nil || event.Send.Attempt != m.attempt:
	case event.Send.Kind == Fence:
		m.onFenceReply(p, event)
	case event.Send.Kind == m.decision && m.phase == delivering:
		m.onDecisionResult(p.shard, event.Verdict.Status)
	}
}

func (m *Machine) onFailed(send Send) {
	switch p := m.find(send.Shard); {
	case p == nil || send.Attempt != m.attempt:
	case send.Kind == Fence && m.phase <= fencingSelf:
		m.retryFence(p)
	case send.Kind == m.decision && m.phase == delivering:
		m.onDecisionResult(p.shard, txn.StatusUnknown)
	}
}

// startBackoff asks for a timer after which the current request to a shard is retried.
func (m *Machine) startBackoff(shard txn.ShardID, tries int) {
	m.tokens++
	m.timers[m.tokens] = shard
	millis := delivery.BackoffMillis(tries, defaultBackoffMillisMin, defaultBackoffMillisMax)
	m.out = append(m.out, WantTimer{Millis: millis, Token: m.tokens})
}

func (m *Machine) onTimer(event Timer) {
	shard, ok := m.timers[event.Token]
	if !ok {
		return
	}
	delete(m.timers, event.Token)
	switch m.phase {
	case fencingHome, fencingAll, fencingSelf:
		p := m.find(shard)
		if m.phase == fencingSelf && shard != m.self || m.phase == fencingAll && p.status != txn.StatusUnknown {
			return
		}
		m.selfFence = m.fence(p)
	case delivering:
		if m.decisions.Retry(m.decisionFor(shard)) {
			m.send(m.decision, shard)
		}
	case noDecision, finished:
	}
}
