package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/parts/route"
)

// placementListMax is the maximum number of ranges, and of pins, that Placement.Text lists.
const placementListMax = 8

// Placement describes hash tags, range placement and pinned keys. It is empty if all keys are placed by hash.
type Placement struct {
	Ranges   []PlacementRange `json:"ranges,omitempty"`
	Pins     []config.Pin     `json:"pins,omitempty"`
	HashTags bool             `json:"hash_tags,omitempty"`
}

// PlacementRange is a key range that ends where the next one starts.
type PlacementRange struct {
	From  string `json:"from"`
	Shard uint32 `json:"shard"`
}

// PlacementOfLayout returns the placement of a new cluster.
func PlacementOfLayout(layout *config.Layout) *Placement {
	p := &Placement{Pins: layout.Pins, HashTags: layout.Placement == config.PlacementHashTag}
	for i, split := range append([]string{""}, slices.Sorted(slices.Values(layout.Splits))...) {
		if len(layout.Splits) > 0 {
			p.Ranges = append(p.Ranges, PlacementRange{From: split, Shard: layout.Shards[i].ID})
		}
	}
	return p
}

// placementOfMap returns the placement in a shard map.
func placementOfMap(m *route.Map) *Placement {
	plan := m.Plan()
	p := &Placement{HashTags: plan.Tags}
	for i, split := range append([]string{""}, plan.Splits...) {
		if len(plan.Splits) > 0 {
			p.Ranges = append(p.Ranges, PlacementRange{From: split, Shard: uint32(m.Owner(uint16(i)))})
		}
	}
	for _, pin := range plan.Pins {
		p.Pins = append(p.Pins, config.Pin{OID: pin.OID, Shard: uint32(m.Owner(pin.Slot))})
	}
	return p
}

// Text describes the placement in up to two lines. It returns "" if all keys are placed by hash.
func (p *Placement) Text(format KeyFormat) string {
	var ranges, pins []string
	for i, r := range p.Ranges {
		from := "from " + format.Display(r.From)
		if r.From == "" {
			from = "below " + format.Display(p.Ranges[i+1].From)
		}
		ranges = append(ranges, fmt.Sprintf("%s on shard %d", from, r.Shard))
	}
	for _, pin := range p.Pins {
		pins = append(pins, fmt.Sprintf("%s to shard %d", format.Display(pin.OID), pin.Shard))
	}
	method := listLine("Keys are placed by range: ", ranges)
	if p.HashTags {
		method = "Keys are placed by hash tag: keys with the same {tag} are on one shard.\n"
	}
	return method + listLine("Pinned: ", pins)
}

// JSON returns the placement for JSON output.
func (p *Placement) JSON(format KeyFormat) *Placement {
	shown := &Placement{Ranges: slices.Clone(p.Ranges), Pins: slices.Clone(p.Pins), HashTags: p.HashTags}
	for i := range shown.Ranges {
		shown.Ranges[i].From = format.Bound(shown.Ranges[i].From)
	}
	for i := range shown.Pins {
		shown.Pins[i].OID = format.Bound(shown.Pins[i].OID)
	}
	return shown
}

// listLine returns a line with a label and the first parts, or "" if there are none.
func listLine(label string, parts []string) string {
	if len(parts) == 0 {
		return ""
	}
	if more := len(parts) - placementListMax; more > 0 {
		parts = append(slices.Clone(parts[:placementListMax]), fmt.Sprintf("and %d more", more))
	}
	return label + strings.Join(parts, ", ") + ".\n"
}
