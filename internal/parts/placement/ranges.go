package placement

import (
	"slices"
	"strings"
)

// KeyRange is the keys in [From, To). An empty To means no upper bound.
type KeyRange struct{ From, To string }

// Cover returns ascending, disjoint ranges that contain all keys of the selected slots. With splits, the only other
// keys in them are pinned ones. The result is never nil.
func Cover(p *Plan, selected func(slot uint16) bool) []KeyRange {
	if len(p.Splits) == 0 {
		return []KeyRange{{}}
	}
	ranges := []KeyRange{}
	bounds := slices.Concat([]string{""}, p.Splits, []string{""})
	for slot := range uint16(len(p.Splits) + 1) {
		switch {
		case !selected(slot):
		case slot > 0 && selected(slot-1):
			ranges[len(ranges)-1].To = bounds[slot+1]
		default:
			ranges = append(ranges, KeyRange{bounds[slot], bounds[slot+1]})
		}
	}
	for _, pin := range p.Pins {
		if selected(pin.Slot) && !selected(uint16(p.number(pin.OID))) {
			ranges = append(ranges, KeyRange{pin.OID, pin.OID + "\x00"})
		}
	}
	slices.SortFunc(ranges, func(a, b KeyRange) int { return strings.Compare(a.From, b.From) })
	return ranges
}

// RangesFrom returns what remains of ascending ranges from a key on.
func RangesFrom(ranges []KeyRange, from string) (rest []KeyRange) {
	for _, r := range ranges {
		if r.To == "" || from < r.To {
			rest = append(rest, KeyRange{max(r.From, from), r.To})
		}
	}
	return rest
}
