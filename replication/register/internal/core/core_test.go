package core

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/rulefile"
	"github.com/viewline/viewline/internal/testing/testutil"
)

func TestHistoriesAreLinearizable(t *testing.T) {
	seeds, events := testutil.Size(300, 3000), map[string]int{}
	for seed := range uint64(seeds) {
		s := newSimulation(seed, "")
		require.NoError(t, s.run(), "seed %d", seed)
		for event, count := range s.events {
			events[event] += count
		}
	}
	t.Log(events)
	for _, event := range []string{
		"get", "put", "delete", "loss", "duplicate", "delay", "crash", "restart", "power failure", "lost disk", "timeout", "abandoned", "repeated store",
	} {
		require.Greater(t, events[event], seeds/10, "%s is too rare", event)
	}
}

func TestSimulationIsDeterministic(t *testing.T) {
	first, second := newSimulation(7, ""), newSimulation(7, "")
	require.NoError(t, first.run())
	require.NoError(t, second.run())
	require.NotEmpty(t, first.history)
	require.Equal(t, first.history, second.history)
}

// TestSimulationDetectsMutants tests the simulation. It leaves out the mutants that need a rare schedule.
func TestSimulationDetectsMutants(t *testing.T) {
	testutil.SkipUnlessMutants(t)
	for _, rule := range rulefile.Names(t, ".") {
		want := errNotLinearizable
		switch rule {
		case "core.RuleMembersOnly", "core.RuleMatchPhase", "core.RuleMatchSession", "core.RuleQuerySynced":
			continue
		case "core.RuleRetransmit":
			want = errStuck
		default:
		}
		var err error
		seed := uint64(0)
		for ; seed < 3000 && err == nil; seed++ {
			err = newSimulation(seed, omit.Of(rule)).run()
		}
		t.Logf("rule %s: seed %d: %v", rule, seed-1, err)
		require.ErrorIs(t, err, want, "rule %s", rule)
	}
}

// memberOfThree returns member 1 of a group of three.
func memberOfThree(t *testing.T, session uint64, omitted omit.Set) *Member {
	t.Helper()
	identity := Identity{Self: 1, Members: []uint32{1, 2, 3}}
	m := New(identity, session)
	omitted.Apply(m)
	require.NoError(t, m.Restore(State{Identity: identity}))
	return m
}

// requireRule checks that a property holds, and in a build with mutants that it fails without the rule.
func requireRule(t *testing.T, rule omit.Rule, holds func(m *Member) bool) {
	t.Helper()
	require.True(t, holds(memberOfThree(t, 1, "")))
	if omit.Enabled {
		require.False(t, holds(memberOfThree(t, 1, omit.Of(rule))), "the mutant was not detected")
	}
}

func firstWrite() Write {
	return Write{Key: "k", Tag: Tag{Counter: 1}, Present: true, Value: []byte("v")}
}

func TestNonMemberDoesNotCount(t *testing.T) {
	requireRule(t, "core.RuleMembersOnly", func(m *Member) bool {
		m.Receive(Message{From: 4, Kind: QueryResponse, Request: m.Get("k")})
		return len(m.TakeOutput().Results) == 0
	})
}

func TestResponseFromBeforeARestartDoesNotCount(t *testing.T) {
	requireRule(t, "core.RuleMatchSession", func(m *Member) bool {
		old := memberOfThree(t, 2, "").Get("k")
		m.Get("k")
		m.Receive(Message{From: 2, Kind: QueryResponse, Request: old})
		return len(m.TakeOutput().Results) == 0
	})
}

// Only member 1 has the write, so the late response of member 3 must not end the write-back.
func TestLateQueryResponseDoesNotEndTheWriteBack(t *testing.T) {
	requireRule(t, "core.RuleMatchPhase", func(m *Member) bool {
		m.Receive(Message{From: 2, Kind: Store, Write: firstWrite()})
		m.EndSync(m.BeginSync())
		get := m.Get("k")
		m.Receive(Message{From: 2, Kind: QueryResponse, Request: get})
		m.Receive(Message{From: 3, Kind: QueryResponse, Request: get})
		return len(m.TakeOutput().Results) == 0
	})
}

// Member 2 has synced the write and member 1 has not. If the read returned now and member 1 crashed, a later read at
// members 1 and 3 would miss the write.
func TestReadWaitsForAWriteThatIsNotSynced(t *testing.T) {
	requireRule(t, "core.RuleQuerySynced", func(m *Member) bool {
		m.Receive(Message{From: 2, Kind: Store, Write: firstWrite()})
		m.BeginSync()
		m.Receive(Message{From: 2, Kind: QueryResponse, Request: m.Get("k"), Write: firstWrite()})
		return len(m.TakeOutput().Results) == 0
	})
}

func TestReadSkipsTheWriteBackIfTagsAgree(t *testing.T) {
	m := memberOfThree(t, 1, "")
	m.Receive(Message{From: 2, Kind: Store, Write: firstWrite()})
	m.EndSync(m.BeginSync())
	get := m.Get("k")
	m.Receive(Message{From: 2, Kind: QueryResponse, Request: get, Write: firstWrite()})
	require.Equal(t, []Result{{get, firstWrite()}}, m.TakeOutput().Results)
}

func TestQueueIsBounded(t *testing.T) {
	m := memberOfThree(t, 1, "")
	w := firstWrite()
	w.Value = make([]byte, ValueBytesMax)
	for range 100 {
		m.Receive(Message{From: 2, Kind: Store, Write: w})
	}
	batch := m.BeginSync()
	require.Len(t, batch, 1, "duplicates are written once")
	m.EndSync(batch)
	require.Len(t, m.TakeOutput().Messages, queueBytesMax/ValueBytesMax-1, "dropped requests get no response")
}
