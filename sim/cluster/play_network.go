package cluster

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/trace"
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
func (w *playNetwork) send(from, to *node, payload []byte) {
	event := len(w.events) - 1
	w.launch(&packet{PlayMessage: PlayMessage{Group: from.group.id, Event: event, Message: *w.events[event].Message}, from: from, to: to, payload: payload})
}

// launch gives a packet its id and puts it in flight.
func (w *playNetwork) launch(m *packet) {
	w.packets = append(w.packets, m)
	m.ID, m.Sent = len(w.packets), w.micros()
	w.schedule(m, playLatency)
}

// schedule makes a packet arrive after a delay, and after the packets that are already in flight on its link.
func (w *playNetwork) schedule(m *packet, delay time.Duration) {
	if w.lastArrival == nil {
		w.lastArrival = map[[2]*node]int64{}
	}
	link := [2]*node{m.from, m.to}
	m.State, m.Arrives = stateInFlight, max(w.micros()+delay.Microseconds(), w.lastArrival[link]+1)
	w.lastArrival[link] = m.Arrives
	arrives := m.Arrives
	w.operator.AfterFunc(time.Duration(arrives)*time.Microsecond-w.world.Now(), func() {
		switch {
		case m.State != stateInFlight || m.Arrives != arrives: // an action has taken it
		case !w.matchesHold(m):
			w.deliver(m)
		case len(w.held) < heldMax:
			m.State, w.held = stateHeld, append(w.held, m)
		default:
			m.State = stateLost
		}
	})
}

func (w *playNetwork) matchesHold(m *packet) bool {
	return slices.ContainsFunc(w.faults, func(f activeFault) bool {
		rule := f.Undo
		return rule.Do == "release" && rule.Clerk == "" && rule.Group == m.Group && (rule.Type == "" || rule.Type == m.Message.Type) &&
			(rule.From == 0 || rule.From == m.from.id) && (rule.To == 0 || rule.To == m.to.id)
	})
}

func (w *playNetwork) deliver(m *packet) {
	t := m.to.transport
	m.State, m.Arrives = stateLost, w.micros()
	if t.deliver != nil && !t.process.Dead() && !w.world.Blocked(m.from.machine, m.to.machine) {
		m.State = stateDelivered
		t.process.AfterFunc(0, func() { t.deliver(core.ReplicaID(m.from.id), m.payload) })
	}
}

// release sends the held packets on that no rule holds any more.
func (w *playNetwork) release() {
	w.held = slices.DeleteFunc(w.held, func(m *packet) bool {
		if m.pinned || w.matchesHold(m) {
			return false
		}
		w.schedule(m, 0)
		return true
	})
}

func (w *playNetwork) releaseAll() {
	for _, m := range w.held {
		m.pinned = false
	}
	w.release()
}

// apply performs an action on one message.
func (w *playNetwork) apply(a Action) error {
	if a.Message < 1 || a.Message > len(w.packets) {
		return fmt.Errorf("message %d has not been sent", a.Message)
	}
	m := w.packets[a.Message-1]
	if m.State != stateInFlight && m.State != stateHeld {
		return fmt.Errorf("message %d is already %s", m.ID, m.State)
	}
	record := func(result string) {
		text := fmt.Sprintf("%s from replica %d to replica %d of %s is %s.", m.Message.Type, m.from.id, m.to.id, groupName(m.Group), result)
		w.recordFault(Action{Group: m.Group}, trace.Fault{Type: a.Do, Text: text})
	}
	take := func() { w.held = slices.DeleteFunc(w.held, func(other *packet) bool { return other == m }) }
	switch a.Do {
	case "hold":
		take()
		m.State, m.pinned, w.held = stateHeld, true, append(w.held, m)
		record(stateHeld)
	case "deliver":
		take()
		w.deliver(m)
		record(m.State)
	case "drop":
		take()
		m.State = stateDropped
		record(stateDropped)
	case "duplicate":
		duplicate := *m
		duplicate.pinned = false
		w.launch(&duplicate)
		record("duplicated")
	default:
		return errors.New("an action on a message must be hold, deliver, drop or duplicate")
	}
	return nil
}

func (w *playNetwork) list() []PlayMessage {
	messages, recent := []PlayMessage{}, 0
	for _, m := range slices.Backward(w.packets) {
		if m.State != stateInFlight && m.State != stateHeld {
			if recent++; recent > recentMax {
				continue
			}
		}
		messages = append(messages, m.PlayMessage)
	}
	slices.Reverse(messages)
	return messages
}
