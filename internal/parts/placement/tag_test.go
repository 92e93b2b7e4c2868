package placement_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/parts/placement"
)

// TestTagsAreFixed: the placement of stored data depends on this rule.
func TestTagsAreFixed(t *testing.T) {
	tagged, plain := placement.Plan{Tags: true}, placement.Plan{}
	for oid, hashed := range map[string]string{
		"{u7}/name": "u7", "orders/{u7}/1": "u7", "{u7}": "u7", "{a}{b}": "a", "{{a}}": "{a", "}{a}": "a", "{\x00\xff}": "\x00\xff",
		"plain": "plain", "{}{a}": "{}{a}", "{open": "{open", "close}": "close}", "}{": "}{",
	} {
		require.Equal(t, placement.Slot(hashed), tagged.Slot(oid), oid)
		require.Equal(t, placement.Slot(oid), plain.Slot(oid), oid)
	}
}

func TestPinsOverrideTags(t *testing.T) {
	slot := placement.Slot("u7")
	plan := placement.Plan{Tags: true, Pins: []placement.Pin{{OID: "{u7}/big", Slot: slot + 1}}}
	require.NoError(t, plan.Validate())
	require.Equal(t, slot+1, plan.Slot("{u7}/big"))
	require.Equal(t, []uint16{slot, slot + 1}, plan.Between("{u7}/", "{u7}0"))
	require.Equal(t, []uint16{slot}, plan.Between("{u7}/c", "{u7~"))

	plan.Splits = []string{"m"}
	require.ErrorIs(t, plan.Validate(), placement.ErrPlan)
}

// TestBetweenHasTheSlotOfEveryTaggedKey: a scan that omitted a key's slot would miss the key.
func TestBetweenHasTheSlotOfEveryTaggedKey(t *testing.T) {
	require.NoError(t, compareSlotsOfRanges(t, ""))
	if omit.Enabled {
		require.Error(t, compareSlotsOfRanges(t, omit.Of("placement.RuleRangeTag")))
	}
}

// compareSlotsOfRanges returns an error if a random key has another slot than a range that contains it.
func compareSlotsOfRanges(t *testing.T, omitted omit.Set) error {
	plan, random := placement.Plan{Tags: true}, rand.New(rand.NewPCG(1, 2))
	omitted.Apply(&plan)
	key := func() string {
		text := []byte("{a}")[:random.IntN(4)]
		for range random.IntN(4) {
			text = append(text, "a{|}~"[random.IntN(5)])
		}
		return string(text)
	}
	single := 0
	for range 2000 {
		from, to := key(), key()
		slots := plan.Between(from, to)
		if len(slots) == placement.SlotCount {
			continue
		}
		for range 100 {
			if oid := key(); from <= oid && (to == "" || oid < to) {
				if !slices.Equal(slots, []uint16{plan.Slot(oid)}) {
					return fmt.Errorf("%q has slot %d, and [%q, %q) has %v", oid, plan.Slot(oid), from, to, slots)
				}
				single++
			}
		}
	}
	require.Greater(t, single, 500)
	return nil
}

func TestScattersAgreesWithBetween(t *testing.T) {
	for _, plan := range []*placement.Plan{{}, {Tags: true}, {Splits: []string{"m"}}} {
		for _, r := range [][2]string{{"", ""}, {"a", "b"}, {"{u7}/", "{u7}0"}, {"{u7}/", "{u8}/"}} {
			hasAllSlots := len(plan.Between(r[0], r[1])) == placement.SlotCount
			require.Equal(t, hasAllSlots, placement.Scatters(plan, r[0], r[1]), "%+v %q", plan, r)
		}
	}
}
