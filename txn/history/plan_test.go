package history

import (
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/placement"
)

// planned is a shard whose log has a format, without slots.
func planned(t *testing.T, format uint32) *State {
	s, err := New(Options{Shard: 1, SlotOf: slotOf})
	require.NoError(t, err)
	s.Apply(1, BeginTerm{Number: 1, View: 1, Format: format})
	return s
}

// TestShardOwnsKeysByItsLoggedPlan: the plan arrives with the slots, never changes, and is part of the state.
func TestShardOwnsKeysByItsLoggedPlan(t *testing.T) {
	plan := placement.Plan{Splits: []string{"g", "n"}, Pins: []placement.Pin{{OID: "b", Slot: 1}, {OID: "k", Slot: 2}}}
	own := AssignSlots{MapVersion: 1, Shard: 1, Slots: []uint16{1}, Plan: plan}
	s := planned(t, FormatNewest)
	require.True(t, s.Apply(2, own).TookEffect)
	check := func(s *State) {
		for oid, owns := range map[string]bool{"a": false, "b": true, "g": true, "k": false, "m": true, "n": false, "z": false} {
			require.Equal(t, owns, s.Owns(oid), oid)
		}
	}
	check(s)
	other := own
	other.Plan = placement.Plan{Splits: []string{"h", "n"}}
	require.False(t, s.Apply(3, other).TookEffect, "another plan")
	other.Plan = placement.Plan{}
	require.False(t, s.Apply(4, other).TookEffect, "none")
	require.EqualValues(t, 2, s.Counters().InvariantBreaks)
	require.False(t, s.Apply(5, own).TookEffect, "repeating it is harmless")
	require.EqualValues(t, 2, s.Counters().InvariantBreaks)
	check(s)

	restored, err := Restore(s.options, recordReader(records(t, s.Snapshot())))
	require.NoError(t, err)
	require.Equal(t, s.Hash(), restored.Hash())
	check(restored)

	byHash := planned(t, FormatNewest)
	own.Plan = placement.Plan{}
	require.True(t, byHash.Apply(2, own).TookEffect)
	byPins := planned(t, FormatNewest)
	own.Plan = placement.Plan{Pins: plan.Pins}
	require.True(t, byPins.Apply(2, own).TookEffect)
	require.NotEqual(t, byHash.Hash(), byPins.Hash())
}

// TestNoPlanInAnOldLog: replicas of older releases may read a log below formatPlan, and would own different keys.
func TestNoPlanInAnOldLog(t *testing.T) {
	own := AssignSlots{MapVersion: 1, Shard: 1, Slots: []uint16{1}, Plan: placement.Plan{Splits: []string{"g"}}}
	s := planned(t, formatPlan-1)
	require.False(t, s.Apply(2, own).TookEffect)
	_, owned := s.Owned()
	require.False(t, owned)
	require.EqualValues(t, 1, s.Counters().InvariantBreaks)
	own.Plan.Splits = []string{"n", "g"}
	require.False(t, planned(t, formatPlan).Apply(2, own).TookEffect, "a bad plan")
}

// TestHashTagsArePartOfTheState: a replica that lost them would own different keys.
func TestHashTagsArePartOfTheState(t *testing.T) {
	pins := []placement.Pin{{OID: "pinned", Slot: 1}}
	own := AssignSlots{MapVersion: 1, Shard: 1, Slots: []uint16{placement.Slot("u7")}, Plan: placement.Plan{Tags: true, Pins: pins}}
	s := planned(t, formatTags)
	require.True(t, s.Apply(2, own).TookEffect)
	restored, err := Restore(s.options, recordReader(records(t, s.Snapshot())))
	require.NoError(t, err)
	require.True(t, restored.Owns("{u7}/name"))
	require.False(t, restored.Owns("{u8}/name"))

	untagged := planned(t, formatTags)
	own.Plan.Tags = false
	require.True(t, untagged.Apply(2, own).TookEffect)
	require.NotEqual(t, s.Hash(), untagged.Hash())
}

// TestStateHashWithoutAPlanIsUnchanged: replicas of releases without plans compare the hashes of their states with
// ours.
func TestStateHashWithoutAPlanIsUnchanged(t *testing.T) {
	for format, want := range map[uint32]string{1: "721a744814ce79cd", 3: "746b477aeae3b926"} {
		s := planned(t, format)
		s.Apply(2, AssignSlots{MapVersion: 1, Shard: 1, Slots: []uint16{1, 5}})
		hash := s.Hash()
		require.Equal(t, want, hex.EncodeToString(hash[:8]), "format %d", format)
	}
}
