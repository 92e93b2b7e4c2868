package cluster

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/base/text/groupname"
	"github.com/viewline/viewline/internal/parts/trace"
	"github.com/viewline/viewline/replication/vr/core"
)

const (
	// heldMax limits the held messages. Further ones are lost, as in a full queue.
	heldMax = 1000
	// recentMax is the number of delivered, dropped and lost messages that a Playback lists.
	recentMax = 100
)

// The values of PlayMessage.State.
const (
	stateInFlight  = "in_flight"
	stateHeld      = "held"
	stateDelivered = "delivered"
	stateDropped   = "dropped"
	stateLost      = "lost"
)

// PlayMessage is a replication message in the playground.
type PlayMessage struct {
	// ID counts the messages from 1, so later actions do not change it.
	ID    int    `json:"id"`
	Group uint32 `json:"group"`
	// Event is the index of the event that sent it. A duplicate has that of its original.
	Event   int           `json:"event"`
	Message trace.Message `json:"message"`
	// State is in_flight, held, delivered, dropped, or lost: its link was cut, its receiver was down, or too many
	// messages were held.
	State string `json:"state"`
	// Sent is the time at which it was sent, and Arrives that at which it reaches or has reached the end of its link.
	Sent    int64 `json:"sent"`
	Arrives int64 `json:"arrives"`
}

// packet is a message with its content.
type packet struct {
	PlayMessage
	from, to *node
	payload  []byte
	pinned   bool // held individually, so that the end of a rule does not release it
}

// playNetwork carries the replication messages of a playground. Unlike virtual.Process.Post, it keeps the order of each
// link, and lets actions change a message's fate.
type playNetwork struct {
	*playground
	packets []*packet // by ID - 1
	held    []*packet
	// lastArrival is the latest scheduled arrival on each link.
	lastArrival map[[2]*node]int64
}

// send is called right after the replica has traced the message as sent.
func (n *playNetwork) send(from, to *node, payload []byte) {
	event := len(n.events) - 1
	n.launch(&packet{PlayMessage: PlayMessage{Group: from.group.id, Event: event, Message: *n.events[event].Message}, from: from, to: to, payload: payload})
}

// launch gives a packet its id and puts it in flight.
func (n *playNetwork) launch(m *packet) {
	n.packets = append(n.packets, m)
	m.ID, m.Sent = len(n.packets), n.micros()
	n.schedule(m, playLatency)
}

// schedule makes a packet arrive after a delay, and after the packets that are already in flight on its link.
func (n *playNetwork) schedule(m *packet, delay time.Duration) {
	if n.lastArrival == nil {
		n.lastArrival = map[[2]*node]int64{}
	}
	link := [2]*node{m.from, m.to}
	m.State, m.Arrives = stateInFlight, max(n.micros()+delay.Microseconds(), n.lastArrival[link]+1)
	n.lastArrival[link] = m.Arrives
	arrives := m.Arrives
	n.operator.AfterFunc(time.Duration(arrives)*time.Microsecond-n.world.Now(), func() {
		switch {
		case m.State != stateInFlight || m.Arrives != arrives: // an action has taken it
		case !n.matchesHold(m):
			n.deliver(m)
		case len(n.held) < heldMax:
			m.State, n.held = stateHeld, append(n.held, m)
		default:
			m.State = stateLost
		}
	})
}

func (n *playNetwork) matchesHold(m *packet) bool {
	return slices.ContainsFunc(n.faults, func(f activeFault) bool {
		rule := f.Undo
		return rule.Do == "release" && rule.Clerk == "" && rule.Group == m.Group && (rule.Type == "" || rule.Type == m.Message.Type) &&
			(rule.From == 0 || rule.From == m.from.id) && (rule.To == 0 || rule.To == m.to.id)
	})
}

func (n *playNetwork) deliver(m *packet) {
	t := m.to.transport
	m.State, m.Arrives = stateLost, n.micros()
	if t.deliver != nil && !t.process.Dead() && !n.world.Blocked(m.from.machine, m.to.machine) {
		m.State = stateDelivered
		t.process.AfterFunc(0, func() { t.deliver(core.ReplicaID(m.from.id), m.payload) })
	}
}

// release sends the held packets on that no rule holds any more.
func (n *playNetwork) release() {
	n.held = slices.DeleteFunc(n.held, func(m *packet) bool {
		if m.pinned || n.matchesHold(m) {
			return false
		}
		n.schedule(m, 0)
		return true
	})
}

func (n *playNetwork) releaseAll() {
	for _, m := range n.held {
		m.pinned = false
	}
	n.release()
}

// apply performs an action on one message.
func (n *playNetwork) apply(a Action) error {
	if a.Message < 1 || a.Message > len(n.packets) {
		return fmt.Errorf("message %d has not been sent", a.Message)
	}
	m := n.packets[a.Message-1]
	if m.State != stateInFlight && m.State != stateHeld {
		return fmt.Errorf("message %d is already %s", m.ID, m.State)
	}
	record := func(result string) {
		text := fmt.Sprintf("%s from replica %d to replica %d of %s is %s.", m.Message.Type, m.from.id, m.to.id, groupname.Label(m.Group), result)
		n.recordFault(Action{Group: m.Group}, trace.Fault{Type: a.Do, Text: text})
	}
	take := func() { n.held = slices.DeleteFunc(n.held, func(other *packet) bool { return other == m }) }
	switch a.Do {
	case "hold":
		take()
		m.State, m.pinned, n.held = stateHeld, true, append(n.held, m)
		record(stateHeld)
	case "deliver":
		take()
		n.deliver(m)
		record(m.State)
	case "drop":
		take()
		m.State = stateDropped
		record(stateDropped)
	case "duplicate":
		duplicate := *m
		duplicate.pinned = false
		n.launch(&duplicate)
		record("duplicated")
	default:
		return errors.New("an action on a message must be hold, deliver, drop or duplicate")
	}
	return nil
}

func (n *playNetwork) list() []PlayMessage {
	messages, recent := []PlayMessage{}, 0
	for _, m := range slices.Backward(n.packets) {
		if m.State != stateInFlight && m.State != stateHeld {
			recent++
			if recent > recentMax {
				continue
			}
		}
		messages = append(messages, m.PlayMessage)
	}
	slices.Reverse(messages)
	return messages
}
