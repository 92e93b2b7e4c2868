package placement_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/viewline/viewline/internal/parts/placement"
)

// somePlan draws a plan over few short names, so that names, splits and pins often meet.
func somePlan(t *rapid.T) *placement.Plan {
	names := rapid.SliceOfDistinct(rapid.StringOfN(rapid.RuneFrom([]rune("abc")), 1, 3, -1), rapid.ID[string])
	plan := &placement.Plan{Splits: names.Draw(t, "splits")}
	slices.Sort(plan.Splits)
	pinned := names.Draw(t, "pinned")
	slices.Sort(pinned)
	for _, oid := range pinned {
		plan.Pins = append(plan.Pins, placement.Pin{OID: oid, Slot: rapid.Uint16Range(0, placement.SlotCount-1).Draw(t, "slot")})
	}
	return plan
}

// TestEveryNameHasOnePlace: the ranges follow each other in the order of the names and leave nothing out, pins come first, and
// Between names exactly the slots that a range of names can have.
func TestEveryNameHasOnePlace(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		plan := somePlan(t)
		require.NoError(t, plan.Validate())
		names := rapid.SliceOfN(rapid.StringOfN(rapid.RuneFrom([]rune("abcd")), 1, 4, -1), 1, 20).Draw(t, "names")
		slices.Sort(names)
		from, to := names[0], names[len(names)-1]
		between, everywhere := plan.Between(from, to), plan.Between("", "")
		last := uint16(0)
		for _, name := range names {
			slot := plan.Slot(name)
			require.Contains(t, everywhere, slot)
			if name < to {
				require.Contains(t, between, slot, "%q", name)
			}
			if at := slices.IndexFunc(plan.Pins, func(pin placement.Pin) bool { return pin.OID == name }); at >= 0 {
				require.True(t, plan.Pinned(name))
				require.Equal(t, plan.Pins[at].Slot, slot)
				continue
			}
			require.False(t, plan.Pinned(name))
			if len(plan.Splits) == 0 {
				require.Equal(t, placement.Slot(name), slot)
				continue
			}
			below := 0 // as the configuration describes it
			for _, split := range plan.Splits {
				if split <= name {
					below++
				}
			}
			require.EqualValues(t, below, slot)
			require.GreaterOrEqual(t, slot, last, "the order of the names is that of the slots")
			last = slot
			from, to := plan.Range(name)
			require.True(t, from <= name && (to == "" || name < to), "%q is not in [%q, %q)", name, from, to)
		}
	})
}

func TestBetweenLeavesOtherSlotsOut(t *testing.T) {
	plan := placement.Plan{Splits: []string{"g", "n"}, Pins: []placement.Pin{{OID: "b", Slot: 2}, {OID: "z", Slot: 0}}}
	for _, c := range []struct {
		from, to string
		slots    []uint16
	}{
		{"", "", []uint16{0, 1, 2}},
		{"", "b", []uint16{0}},
		{"", "c", []uint16{0, 2}},
		{"c", "g", []uint16{0}},
		{"c", "g\x00", []uint16{0, 1}},
		{"g", "n", []uint16{1}},
		{"n", "z", []uint16{2}},
		{"n", "", []uint16{0, 2}},
		{"z", "a", nil},
	} {
		require.Equal(t, c.slots, plan.Between(c.from, c.to), "%q to %q", c.from, c.to)
	}
	require.Len(t, (&placement.Plan{}).Between("a", "b"), placement.SlotCount, "a hash may be any")
}

func TestBadPlans(t *testing.T) {
	pins := make([]placement.Pin, placement.PinsMax+1)
	for name, plan := range map[string]placement.Plan{
		"an empty split":    {Splits: []string{""}},
		"a split twice":     {Splits: []string{"a", "a"}},
		"descending splits": {Splits: []string{"b", "a"}},
		"too many splits":   {Splits: make([]string, placement.SlotCount)},
		"too many pins":     {Pins: pins},
		"a pin twice":       {Pins: []placement.Pin{{OID: "a"}, {OID: "a", Slot: 1}}},
		"no such slot":      {Pins: []placement.Pin{{OID: "a", Slot: placement.SlotCount}}},
		"too many bytes":    {Splits: []string{strings.Repeat("a", placement.PlanBytesMax+1)}},
	} {
		require.ErrorIs(t, plan.Validate(), placement.ErrPlan, name)
	}
}
