package core

import (
	"errors"
	"fmt"
	"slices"
)

// The errors of Restore.
var (
	ErrNoState  = errors.New("register: no stored state")
	ErrIdentity = errors.New("register: the stored state belongs to another member or group")
)

// Identity names a member and its group. It never changes.
type Identity struct {
	Self uint32
	// Members are in ascending order, and include Self.
	Members []uint32
}

// State is the content of a member's disk. The zero State stands for a missing one.
type State struct {
	Identity Identity
	Writes   []Write
}

// Member is one member of a group. It is not safe for concurrent use.
type Member struct {
	identity Identity
	output   Output

	last       RequestID
	operations map[uint64]*operation // by sequence number

	synced map[string]Write
	// queued are the Store requests that wait for the next batch, and syncing those of the batch in flight.
	queued, syncing []Message
	queuedBytes     int
}

// New returns a member, which may be used once Restore has succeeded. session must be unique to this start.
func New(identity Identity, session uint64) *Member {
	return &Member{identity: identity, last: RequestID{Session: session}, operations: map[uint64]*operation{}, synced: map[string]Write{}}
}

// Restore loads the member's durable state.
func (m *Member) Restore(state State) error {
	stored := state.Identity
	if stored.Self == 0 { // rule: StateRequired
		return ErrNoState
	}
	if stored.Self != m.identity.Self || !slices.Equal(stored.Members, m.identity.Members) {
		return fmt.Errorf("%w: it is member %d of %v, not member %d of %v", ErrIdentity, stored.Self, stored.Members, m.identity.Self, m.identity.Members)
	}
	for _, w := range state.Writes {
		m.synced[w.Key] = w
	}
	return nil
}

// Receive handles a message. Messages may be lost, duplicated and reordered.
func (m *Member) Receive(message Message) {
	if !slices.Contains(m.identity.Members, message.From) { // rule: MembersOnly
		return
	}
	switch message.Kind {
	case QueryTag, QueryValue:
		m.onQuery(message)
	case Store:
		m.onStore(message)
	case QueryResponse, StoreResponse:
		m.onResponse(message)
	}
}

// TakeOutput returns the output since its last call.
func (m *Member) TakeOutput() Output {
	output := m.output
	m.output = Output{}
	return output
}

// send outputs a message, or handles it at once if it is for this member.
func (m *Member) send(to uint32, message Message) {
	message.From, message.To = m.identity.Self, to
	if to == m.identity.Self {
		m.Receive(message)
		return
	}
	m.output.Messages = append(m.output.Messages, message)
}
