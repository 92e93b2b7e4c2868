package state

import (
	"errors"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/placement"
)

// movingSlot is a state in which move 2 takes slot 0 from shard 1 to shard 2.
func movingSlot(options Options) *State {
	s, goal := New(options), layout().Slots
	goal[0] = 2
	_ = s.Apply(Bootstrap{Map: layout(), Format: FormatMoves})
	_ = s.Apply(SetGoal{Goal: &goal})
	_ = s.Apply(BeginMove{Number: 2, Source: 1, Target: 2})
	return s
}

// byRange is a state with the ranges below and from "m" on shards 1 and 2.
func byRange(options Options) *State {
	s, m := New(options), layout()
	m.Technique, m.Plan.Splits, m.Slots = Names, []string{"m"}, placement.Even([]uint32{2})
	m.Slots[0] = 1
	_ = s.Apply(Bootstrap{Map: m, Format: FormatMoves})
	return s
}

func decideTwice(options Options) error {
	s := movingSlot(options)
	if err := s.Apply(DecideMove{Number: 2}); err != nil {
		return err
	}
	if s.Apply(DecideMove{Number: 2, Done: true}) == nil {
		return errors.New("the map gives the target slots that the source may have taken back")
	}
	return nil
}

func shiftABoundary(options Options) error {
	s := byRange(options)
	if s.Apply(SetRanges{Plan: placement.Plan{Splits: []string{"n"}}, Slots: s.Map().Slots}) == nil {
		return errors.New("the map gives the keys from m to n to a shard that does not have them")
	}
	return nil
}

func TestMoveChangesTheMapWhenItIsDone(t *testing.T) {
	s := movingSlot(Options{})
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

func TestCancelledMoves(t *testing.T) {
	for name, test := range map[string]struct {
		operations []Operation
		goalStays  bool
	}{
		"a failure":           {[]Operation{DecideMove{Number: 2, Failure: "timeout"}}, true},
		"a permanent failure": {[]Operation{DecideMove{Number: 2, Failure: "full", Abandon: true}}, false},
		"the goal is gone":    {[]Operation{SetGoal{Seen: 2}, DecideMove{Number: 2, Done: true}}, false},
	} {
		s := movingSlot(Options{})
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
		"an older format":          {changed(Options{}), SetGoal{Goal: &even}, ErrMovesDisabled},
		"an old version":           {movingSlot(Options{}), SetGoal{Seen: 1}, ErrMovesChanged},
		"an unknown shard":         {byRange(Options{}), SetGoal{Goal: &unknown}, ErrLayout},
		"slots for a removed one":  {byRange(Options{}), SetGoal{Goal: &even, Removing: []uint32{2}}, ErrLayout},
		"removing the coordinator": {byRange(Options{}), SetGoal{Removing: []uint32{0}}, ErrLayout},
		"a move without a goal":    {byRange(Options{}), BeginMove{Number: 1, Source: 1, Target: 2}, ErrMovesChanged},
		"ranges during a move":     {movingSlot(Options{}), SetRanges{Seen: 2}, ErrLayout},
		"no ranges":                {byRange(Options{}), SetRanges{Slots: even}, ErrLayout},
	} {
		hash := test.state.Hash()
		require.ErrorIs(t, test.state.Apply(test.operation), test.want, name)
		require.Equal(t, hash, test.state.Hash(), name)
	}
}

func TestSplitAndMergeKeepEveryOwner(t *testing.T) {
	s := byRange(Options{})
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
