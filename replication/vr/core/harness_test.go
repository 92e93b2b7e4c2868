package core

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
)

// harness drives one replica of the group 1, 2, 3; the test plays the other members. The primary of view v is replica 1
// + v mod 3: replica 2 in view 1, replica 3 in view 2, replica 1 in view 3.
type harness struct {
	*testing.T
	*Replica
	config    Config
	committed []Entry
	hard      HardState
	log       []Entry
	reads     []Read
	stale     []StaleRead
	leads     bool
	dropped   []Dropped
	first     OpNumber         // the first op-number that storage must keep
	replaced  []CheckpointMeta // the base of the log after each Replace
}

// mutantModes returns the values of "the rule is disabled" that this build can test.
func mutantModes() []bool {
	if omit.Enabled {
		return []bool{false, true}
	}
	return []bool{false}
}

// omitIf returns the rules to disable.
func omitIf(broken bool, rule omit.Rule) []omit.Rule {
	if broken {
		return []omit.Rule{rule}
	}
	return nil
}

func newHarness(t *testing.T, self ReplicaID, restored Restored, rules ...omit.Rule) *harness {
	t.Helper()
	random := rand.New(rand.NewPCG(1, uint64(self)))
	b := &harness{T: t, config: omit.In(omit.Of(rules...), Config{
		Self: self, Members: []ReplicaID{1, 2, 3}, Rand: random.Uint64,
	}), hard: restored.HardState, log: restored.Entries}
	b.restart(restored)
	return b
}

func (h *harness) restart(restored Restored) {
	h.Helper()
	replica, err := New(h.config, restored)
	require.NoError(h, err)
	h.Replica = replica
}

// crash restarts the replica from what it had made durable.
func (h *harness) crash() { h.restart(Restored{HardState: h.hard, Entries: h.log}) }

// step delivers a message, handles the resulting Readies, and returns the messages sent.
func (h *harness) step(m Message) []Outgoing {
	h.Helper()
	m.To = h.config.Self
	require.NoError(h, h.Step(m))
	return h.drain()
}

// drain handles all pending Readies and returns the messages sent.
func (h *harness) drain() []Outgoing {
	var sent []Outgoing
	for rounds := 0; h.HasReady(); rounds++ {
		require.Less(h, rounds, 1000, "the replica never becomes idle")
		ready := h.Ready()
		h.persist(&ready)
		sent = append(sent, ready.Messages...)
		h.committed = append(h.committed, ready.Committed...)
		h.reads = append(h.reads, ready.Reads...)
		h.stale = append(h.stale, ready.StaleReads...)
		h.dropped = append(h.dropped, ready.Dropped...)
		if ready.Leadership != nil {
			h.leads = ready.Leadership.Leading
		}
		h.Advance()
	}
	return sent
}

func (h *harness) persist(ready *Ready) {
	if ready.HardState != nil {
		h.hard = *ready.HardState
	}
	if ready.Replace != nil {
		h.log, h.replaced = nil, append(h.replaced, *ready.Replace)
	}
	if ready.Truncate {
		h.log = h.log[:ready.TruncateAbove]
	}
	h.log = append(h.log[:len(h.log):len(h.log)], ready.Entries...)
	h.first = max(h.first, ready.TruncateBelow)
}

func (h *harness) ticks(n int) []Outgoing {
	var sent []Outgoing
	for range n {
		h.Tick()
		sent = append(sent, h.drain()...)
	}
	return sent
}

// ofKind filters sent messages by kind.
func ofKind(sent []Outgoing, kind Kind) []Message {
	var found []Message
	for _, outgoing := range sent {
		if outgoing.Message.Kind == kind {
			found = append(found, outgoing.Message)
		}
	}
	return found
}

// entries makes a hash-chained log from op-number 1, with one entry per given view. branch distinguishes its payloads
// from those of other logs.
func entries(branch string, views ...ViewNumber) []Entry {
	var made []Entry
	previous := Hash(0)
	for i, view := range views {
		e := Chained(previous, OpNumber(i+1), view, fmt.Appendf(nil, "%s%d", branch, i+1))
		made, previous = append(made, e), e.Hash
	}
	return made
}

func hashOf(log []Entry, op OpNumber) Hash {
	if op == 0 {
		return 0
	}
	return log[op-1].Hash
}

// suffix makes a message that carries a log from an op-number on.
func suffix(kind Kind, from ReplicaID, view ViewNumber, log []Entry, first OpNumber) Message {
	last := OpNumber(len(log))
	return Message{
		Kind: kind, From: from, View: view, Op: last, Hash: hashOf(log, last), First: first, PreviousHash: hashOf(log, first-1),
		Entries: log[first-1:],
	}
}

// backup1 is replica 1 as a normal backup of view 1 with a log from that view.
func backup1(t *testing.T, log []Entry, rules ...omit.Rule) *harness {
	b := newHarness(t, 1, Restored{}, rules...)
	sent := b.step(suffix(KindStartView, 2, 1, log, 1))
	require.Equal(t, OpNumber(len(log)), ofKind(sent, KindPrepareOK)[0].Op)
	require.Equal(t, StatusNormal, b.Status().Status)
	return b
}

// primary2 is replica 2 as the leading primary of view 1 with an empty log, acknowledged by replica 1.
func primary2(t *testing.T, rules ...omit.Rule) *harness {
	b := newHarness(t, 2, Restored{}, rules...)
	b.step(Message{Kind: KindStartViewChange, From: 1, View: 1})
	b.step(Message{Kind: KindDoViewChange, From: 1, View: 1, First: 1})
	b.step(Message{Kind: KindPrepareOK, From: 1, View: 1})
	require.True(t, b.leads)
	return b
}
