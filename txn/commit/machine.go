package commit

import (
	"fmt"

	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/internal/delivery"
)

// phase is the state of the machine.
type phase uint8

const (
	waitingForTimestamp phase = iota + 1
	backingOff                // before the next attempt
	preparing                 // the attempt may still commit or abort
	decided                   // committed, or aborted with no further attempt
	finished                  // Done was returned
)

// Machine drives one transaction. Create it with New.
type Machine struct {
	options    Options
	id         txn.TxnID
	parts      []Part
	shards     []txn.ShardID
	mapVersion uint64

	phase phase
	// attempt is the last attempt that was sent; its Number is 0 before the first.
	attempt txn.Attempt
	// shardAssigned is set while attempt.TS is only a placeholder; see Timestamp.Earlier.
	shardAssigned bool
	// firstTS is the timestamp of the first attempt; lastAbort is the reason why the previous attempt aborted.
	firstTS   txn.Timestamp
	lastAbort txn.Verdict
	// participants has the state of each part in the current attempt.
	participants []participant

	answered  bool
	cancelled bool

	decisions delivery.Tracker
	requests  delivery.Requests
	tokens    uint64            // numbers the timers
	timers    map[uint64]func() // at most one for each fence and decision, and one before the next attempt
	out       []Action

	// The initial storage of out and shards, which saves most transactions their allocation.
	firstOut    [4]Action
	firstShards [2]txn.ShardID
}

// New returns the machine for one transaction. The home shard in its id must be one of the parts' shards. Parts
// must be ascending by shard; they are kept and must not be changed. Errors are errOptions and errParts.
func New(options Options, id txn.TxnID, parts []Part, mapVersion uint64) (*Machine, error) {
	if err := options.Validate(); err != nil {
		return nil, err
	}
	if err := checkParts(id.Home, parts); err != nil {
		return nil, err
	}
	m := &Machine{options: options.withDefaults(), id: id, parts: parts, mapVersion: mapVersion}
	m.shards = m.firstShards[:0]
	for _, part := range parts {
		m.shards = append(m.shards, part.Shard)
	}
	m.out = m.firstOut[:0]
	return m, nil
}

// Start returns the first actions. It must be called once, before Step. The returned slices of Start and Step are
// valid until the next call.
func (m *Machine) Start() []Action {
	m.wantTimestamp()
	return m.endStep()
}

// Step handles one event. Late, repeated and unknown events have no effect.
func (m *Machine) Step(event Event) []Action {
	m.out = m.out[:0]
	if m.phase == finished {
		return nil
	}
	switch event := event.(type) {
	case Timestamp:
		m.onTimestamp(event)
	case Reply:
		m.requests.Finish(event.Send.Copy)
		m.onReply(event)
	case Failed:
		m.requests.Finish(event.Send.Copy)
		m.onFailed(event)
	case Timer:
		if do, ok := m.timers[event.Token]; ok {
			delete(m.timers, event.Token)
			do()
		}
	case Cancelled:
		m.onCancelled()
	}
	return m.endStep()
}

// Attempt returns the last attempt that was sent; its Number is 0 before the first.
func (m *Machine) Attempt() txn.Attempt { return m.attempt }

// String describes the machine for logs and traces.
func (m *Machine) String() string {
	return fmt.Sprintf("commit of %v over %v: phase %d, answered %t, open %v", m.attempt, m.shards, m.phase, m.answered, m.requests.InFlight())
}

// endStep returns the step's actions, followed by Done if nothing is outstanding.
func (m *Machine) endStep() []Action {
	if m.answered && m.phase != finished && len(m.requests.InFlight()) == 0 && len(m.timers) == 0 {
		m.phase = finished
		m.out = append(m.out, Done{Contradiction: m.decisions.Contradiction()})
	}
	return m.out
}

func (m *Machine) send(kind Kind, shard txn.ShardID, attempt txn.Attempt, part *txn.Transaction) Send {
	number := m.requests.Next(kind != EndTxn)
	send := Send{Kind: kind, Shard: shard, Attempt: attempt, Copy: number, Txn: part, Undated: part != nil && m.shardAssigned}
	m.out = append(m.out, send)
	return send
}

// afterBackoff schedules do, with the backoff for this number of tries.
func (m *Machine) afterBackoff(tries int, do func()) {
	millis := delivery.BackoffMillis(tries, DefaultBackoffMillisMin, DefaultBackoffMillisMax)
	if m.timers == nil {
		m.timers = map[uint64]func(){} // most transactions need none
	}
	m.tokens++
	m.timers[m.tokens] = do
	m.out = append(m.out, WantTimer{Millis: millis, Token: m.tokens})
}

func (m *Machine) wantTimestamp() {
	m.phase = waitingForTimestamp
	m.out = append(m.out, WantTimestamp{})
}

func (m *Machine) answer(outcome Outcome) {
	if m.answered {
		return
	}
	m.answered = true
	outcome.Attempt = m.attempt
	m.out = append(m.out, Answer{Outcome: outcome})
}

// onCancelled tells the caller what is certain at this point. Requests in flight continue, because they may unblock
// other transactions.
func (m *Machine) onCancelled() {
	if m.cancelled || m.answered {
		return
	}
	m.cancelled = true
	switch {
	case m.phase != preparing:
		// No attempt was sent, or the last one has aborted, so the transaction can have no effect.
		m.phase = decided
		m.answer(Outcome{Kind: Aborted})
	default: // rule: CancelledUnknown
		m.answer(Outcome{Kind: Unknown})
	}
}
