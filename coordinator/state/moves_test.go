package state

import (
	"errors"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/parts/roster"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// movingSlot is a state in which move 2 takes slot 0 from shard 1 to shard 2.
func movingSlot(omitted omit.Set) *State {
	s, goal := omit.In(omitted, New()), layout().Slots
	goal[0] = 2
	_ = s.Apply(Bootstrap{Map: layout(), Format: FormatMoves})
	_ = s.Apply(SetGoal{Goal: &goal})
	_ = s.Apply(BeginMove{Number: 2, Source: 1, Target: 2})
	return s
}

// byRange is a state with the ranges below and from "m" on shards 1 and 2.
func byRange(omitted omit.Set) *State {
	s, m := omit.In(omitted, New()), layout()
	m.Technique, m.Plan.Splits, m.Slots = Names, []string{"m"}, placement.Even([]uint32{2})
	m.Slots[0] = 1
	_ = s.Apply(Bootstrap{Map: m, Format: FormatMoves})
	return s
}

func decideTwice(omitted omit.Set) error {
	s := movingSlot(omitted)
	if err := s.Apply(DecideMove{Number: 2}); err != nil {
		return err
	}
	if s.Apply(DecideMove{Number: 2, Done: true}) == nil {
		return errors.New("the map gives the target slots that the source may have taken back")
	}
	return nil
}

func shiftABoundary(omitted omit.Set) error {
	s := byRange(omitted)
	if s.Apply(SetRanges{Plan: placement.Plan{Splits: []string{"n"}}, Slots: s.Map().Slots}) == nil {
		return errors.New("the map gives the keys from m to n to a shard that does not have them")
	}
	return nil
}

func TestMoveChangesTheMapWhenItIsDone(t *testing.T) {
	s := movingSlot("")
	require.Equal(t, &Move{Number: 2, Source: 1, Target: 2, Slots: []uint16{0}}, s.Moves().Current)
	require.ErrorIs(t, s.Apply(EndMove{Number: 2}), ErrMovesChanged, "it is undecided")
	require.ErrorIs(t, s.Apply(BeginMove{Number: 3, Source: 1, Target: 2}), ErrMovesChanged, "one move at a time")
	before := s.Map()
	require.NoError(t, s.Apply(DecideMove{Number: 2, Done: true}))
	require.Equal(t, []uint32{1, 2}, []uint32{before.Slots[0], s.Map().Slots[0]})
	require.Equal(t, before.Version+1, s.Map().Version)
	require.ErrorIs(t, s.Apply(SetGoal{Seen: 2}), ErrMovesChanged, "its author has not seen the new map")
	require.NoError(t, s.Apply(EndMove{Number: 2}))
	require.False(t, s.Moves().HasWork())
}

func TestAMoveTakesOnlyItsPart(t *testing.T) {
	s := New()
	require.NoError(t, s.Apply(Bootstrap{Map: layout(), Format: FormatMoves}))
	require.NoError(t, s.Apply(SetGoal{Goal: new(placement.Even([]uint32{2}))}))
	for _, slots := range [][]uint16{{1, 0}, {0, 0}, {0, 1023}, {1024}} {
		require.ErrorIs(t, s.Apply(BeginMove{Number: 2, Source: 1, Target: 2, Slots: slots}), ErrLayout, "%v", slots)
	}
	require.NoError(t, s.Apply(BeginMove{Number: 2, Source: 1, Target: 2, Slots: []uint16{0, 2}}))
	require.NoError(t, s.Apply(DecideMove{Number: 2, Done: true}))
	require.NoError(t, s.Apply(EndMove{Number: 2}))
	require.Equal(t, []uint32{2, 1, 2, 1}, s.Map().Slots[:4])
	require.NoError(t, s.Apply(BeginMove{Number: 4, Source: 1, Target: 2}))
	require.Len(t, s.Moves().Current.Slots, 510)
}

func TestTheSizeOfAPart(t *testing.T) {
	const partBytes = 100
	for name, test := range map[string]struct {
		ranges, sourceBytes, want int
	}{
		"an empty source":                 {0, 0, 1024},
		"a small source":                  {0, partBytes, 1024},
		"four parts":                      {0, 4 * partBytes, 256},
		"a large source":                  {0, 1000 * partBytes, 64},
		"a few large ranges":              {4, 1000 * partBytes, 1},
		"many ranges":                     {160, 1000 * partBytes, 10},
		"small ranges, and slots without": {4, partBytes, 1024},
	} {
		m := &Map{Slots: placement.Even([]uint32{1}), Plan: placement.Plan{Splits: make([]string, max(test.ranges-1, 0))}}
		moves := Moves{Goal: new(placement.Even([]uint32{2}))}
		require.Equal(t, m.SlotsOf(1)[:test.want], moves.Part(m, 1, 2, uint64(test.sourceBytes), partBytes), name)
	}
}

func TestCancelledMoves(t *testing.T) {
	for name, test := range map[string]struct {
		operations []Operation
		goalStays  bool
	}{
		"a failure":           {[]Operation{DecideMove{Number: 2, Failure: "timeout"}}, true},
		"a permanent failure": {[]Operation{DecideMove{Number: 2, Failure: "full", Abandon: true}}, false},
		"the goal is gone":    {[]Operation{SetGoal{Seen: 2}, DecideMove{Number: 2, Done: true}}, false},
	} {
		s := movingSlot("")
		for _, operation := range test.operations {
			require.NoError(t, s.Apply(operation), name)
		}
		require.Equal(t, MoveCancelled, s.Moves().Current.Decision, name)
		require.Equal(t, layout(), s.Map(), name)
		require.Equal(t, test.goalStays, s.Moves().Goal != nil, name)
	}
}

func TestInvalidChangesOfSlots(t *testing.T) {
	unknown, even := placement.Even([]uint32{1, 3}), placement.Even([]uint32{2, 1})
	for name, test := range map[string]struct {
		state     *State
		operation Operation
		want      error
	}{
		"an older format":          {changed(""), SetGoal{Goal: &even}, ErrMovesDisabled},
		"an old version":           {movingSlot(""), SetGoal{Seen: 1}, ErrMovesChanged},
		"an unknown shard":         {byRange(""), SetGoal{Goal: &unknown}, ErrLayout},
		"slots for a removed one":  {byRange(""), SetGoal{Goal: &even, Removing: []uint32{2}}, ErrLayout},
		"removing the coordinator": {byRange(""), SetGoal{Removing: []uint32{0}}, ErrLayout},
		"a move without a goal":    {byRange(""), BeginMove{Number: 1, Source: 1, Target: 2}, ErrMovesChanged},
		"ranges during a move":     {movingSlot(""), SetRanges{Seen: 2}, ErrLayout},
		"no ranges":                {byRange(""), SetRanges{Slots: even}, ErrLayout},
	} {
		hash := test.state.Hash()
		require.ErrorIs(t, test.state.Apply(test.operation), test.want, name)
		require.Equal(t, hash, test.state.Hash(), name)
	}
}

func TestSplitAndMergeKeepEveryOwner(t *testing.T) {
	s := byRange("")
	s.current.Plan.Pins = []placement.Pin{{OID: "a", Slot: 1}, {OID: "z", Slot: 0}}
	first := s.Map()
	for i, key := range []string{"c", "t", "b", "c", "t", "b"} {
		next := SetRanges{Seen: uint64(i), Plan: s.Map().Plan, Slots: s.Map().Slots}
		if slices.Contains(next.Plan.Splits, key) {
			require.NoError(t, next.Plan.Merge(key, next.Slots[:]))
		} else {
			require.NoError(t, next.Plan.Split(key, next.Slots[:]))
		}
		require.NoError(t, s.Apply(next))
		for _, oid := range []string{"a", "aa", "b", "c", "l", "m", "t", "z", "zz"} {
			require.Equal(t, first.Locate(oid), s.Map().Locate(oid), "%s after %s", oid, key)
		}
	}
	require.Equal(t, first.Plan, s.Map().Plan)
}

func TestTheMaximumNumberOfShards(t *testing.T) {
	testutil.SkipUnlessFull(t)
	s, err := withNode("")
	require.NoError(t, err)
	require.NoError(t, s.Apply(RaiseFormat{Format: FormatMoves}))
	reach := func(goal SetGoal) (moves int) {
		goal.Seen = s.Moves().Version
		require.NoError(t, s.Apply(goal))
		found := roster.Change{Seen: s.Roster().Version}
		for _, id := range s.PlannedShards() {
			found.Assign = append(found.Assign, roster.Assignment{Group: id, Replica: 1, Incarnation: 1, Node: 7})
		}
		require.NoError(t, s.Apply(ChangeRoster{found}))
		for ; s.Moves().Goal != nil; moves++ {
			next := s.Moves().Next(s.Map(), func(uint32) bool { return true })
			next.Slots = s.Moves().Part(s.Map(), next.Source, next.Target, 1<<40, 1)
			require.NoError(t, errors.Join(s.Apply(next), s.Apply(DecideMove{Number: next.Number, Done: true}), s.Apply(EndMove{Number: next.Number})))
		}
		return moves
	}
	ids := make([]uint32, txn.ParticipantsMax)
	for i := range ids {
		ids[i] = uint32(i + 1)
	}
	require.Equal(t, 1023, reach(SetGoal{Goal: new(placement.Even(ids)), Adding: ids[1:]}))
	require.ErrorContains(t, s.Apply(SetGoal{Seen: s.Moves().Version, Adding: []uint32{s.NextShard()}}), "the limit is 1024")

	require.Equal(t, 1023, reach(SetGoal{Goal: new(placement.Even(ids[:1])), Removing: ids[1:]}))
	for _, id := range ids[1:] {
		require.NoError(t, s.Apply(RemoveUnusedShard{Seen: s.Moves().Version, ID: id}))
	}
	require.Len(t, s.Map().Shards, 1)
	require.Zero(t, reach(SetGoal{Adding: []uint32{s.NextShard()}}), "removed shards do not count")
}
