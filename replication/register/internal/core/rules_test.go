package core

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
)

// storeDurably delivers a write of member 2, and syncs it.
func storeDurably(m *Member, w Write) {
	m.Receive(Message{From: 2, Kind: Store, Write: w})
	m.EndSync(m.BeginSync())
}

// respond delivers the response of member 2 to a query, and returns the results.
func respond(m *Member, query RequestID, w Write) []Result {
	m.Receive(Message{From: 2, Kind: QueryResponse, Request: query, Write: w})
	return m.TakeOutput().Results
}

// reportedTag returns the tag with which the member responds to a query.
func reportedTag(m *Member) Tag {
	m.TakeOutput()
	m.Receive(Message{From: 2, Kind: QueryTag, Write: Write{Key: "k"}})
	return m.TakeOutput().Messages[0].Write.Tag
}

func TestAPhaseNeedsAMajority(t *testing.T) {
	requireRule(t, "core.RuleMajority", func(m *Member) bool {
		m.identity.Members = []uint32{1, 2, 3, 4}
		return len(respond(m, m.Get("k"), Write{})) == 0
	})
	requireRule(t, "core.RuleDistinctMembers", func(m *Member) bool {
		response := Message{From: 2, Kind: StoreResponse, Request: m.Store(firstWrite())}
		m.Receive(response)
		m.Receive(response)
		return len(m.TakeOutput().Results) == 0
	})
	requireRule(t, "core.RuleMatchOperation", func(m *Member) bool {
		cancelled := m.Get("k")
		m.Cancel(cancelled)
		m.Get("k")
		return len(respond(m, cancelled, Write{})) == 0
	})
	requireRule(t, "core.RuleWriteBack", func(m *Member) bool { return len(respond(m, m.Get("k"), firstWrite())) == 0 })
	requireRule(t, "core.RuleRetransmit", func(m *Member) bool {
		m.Get("k")
		m.TakeOutput()
		for range backoffMin {
			m.Tick()
		}
		return len(m.TakeOutput().Messages) == 2
	})
}

func TestTagsOrderTheWrites(t *testing.T) {
	prepare := func(m *Member, response Write) Tag {
		results := respond(m, m.Prepare(Write{Key: "k"}), response)
		require.Len(t, results, 1)
		return results[0].Write.Tag
	}
	requireRule(t, "core.RuleHighestResponse", func(m *Member) bool {
		storeDurably(m, firstWrite())
		return prepare(m, Write{}).Counter == 2
	})
	requireRule(t, "core.RuleNextCounter", func(m *Member) bool { return prepare(m, firstWrite()).Counter == 2 })
	requireRule(t, "core.RuleUniqueTag", func(m *Member) bool {
		first := prepare(m, Write{})
		return prepare(m, Write{}) != first
	})
	requireRule(t, "core.RuleRetryKeepsTag", func(m *Member) bool {
		later := Write{Key: "k", Tag: Tag{Counter: 2}, Present: true}
		storeDurably(m, later)
		respond(m, m.Store(firstWrite()), later)
		m.EndSync(m.BeginSync())
		return reportedTag(m) == later.Tag
	})
}

func TestAMemberKeepsWhatItAcknowledges(t *testing.T) {
	tombstone := Write{Key: "k", Tag: Tag{Counter: 2}}
	requireRule(t, "core.RuleTagsIncrease", func(m *Member) bool {
		m.Receive(Message{From: 3, Kind: Store, Write: tombstone})
		storeDurably(m, firstWrite())
		return reportedTag(m) == tombstone.Tag
	})
	requireRule(t, "core.RuleKeepTombstones", func(m *Member) bool {
		storeDurably(m, tombstone)
		storeDurably(m, firstWrite())
		return reportedTag(m) == tombstone.Tag
	})
	requireRule(t, "core.RuleSyncBeforeResponse", func(m *Member) bool {
		m.Receive(Message{From: 2, Kind: Store, Write: firstWrite()})
		return len(m.TakeOutput().Messages) == 0
	})
	requireRule(t, "core.RuleStateRequired", func(m *Member) bool { return errors.Is(m.Restore(State{}), ErrNoState) })
}
