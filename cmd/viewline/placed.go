package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/viewline/viewline/internal/route"
	"github.com/viewline/viewline/internal/server"
)

const initPlacementHelp = `placement = "range" with splits = ["g", "n"] puts the names below g on the first shard, those from g on the second, and those
from n on the third. [[pin]] with oid and shard puts a single object on a shard. Neither can be changed later.

`

// placedMax is how many ranges and pins the text about them names.
const placedMax = 8

// placed says where objects lie that are not placed by their hash. It is empty in most clusters.
type placed struct {
	Ranges []placedRange `json:"ranges,omitempty"`
	Pins   []server.Pin  `json:"pins,omitempty"`
}

// placedRange is the names from one on, until the next range begins.
type placedRange struct {
	From  string `json:"from"`
	Shard uint32 `json:"shard"`
}

// placedBy returns the placement of a new cluster.
func placedBy(layout *server.Layout) *placed {
	p := &placed{Pins: layout.Pins}
	for i, split := range append([]string{""}, slices.Sorted(slices.Values(layout.Splits))...) {
		if len(layout.Splits) > 0 {
			p.Ranges = append(p.Ranges, placedRange{From: split, Shard: layout.Shards[i].ID})
		}
	}
	return p
}

// placedIn returns the placement in a map.
func placedIn(m *route.Map) *placed {
	p, plan := &placed{}, m.Plan()
	for i, split := range append([]string{""}, plan.Splits...) {
		if len(plan.Splits) > 0 {
			p.Ranges = append(p.Ranges, placedRange{From: split, Shard: uint32(m.Owner(uint16(i)))})
		}
	}
	for _, pin := range plan.Pins {
		p.Pins = append(p.Pins, server.Pin{OID: pin.OID, Shard: uint32(m.Owner(pin.Slot))})
	}
	return p
}

// text returns lines about the placement, or "" if the hash decides.
func (p *placed) text(format keyFormat) string {
	var ranges, pins []string
	for i, r := range p.Ranges {
		from := "from " + format.word(r.From)
		if r.From == "" {
			from = "below " + format.word(p.Ranges[i+1].From)
		}
		ranges = append(ranges, fmt.Sprintf("%s on shard %d", from, r.Shard))
	}
	for _, pin := range p.Pins {
		pins = append(pins, fmt.Sprintf("%s to shard %d", format.word(pin.OID), pin.Shard))
	}
	return listed("Objects are placed by range: ", ranges) + listed("Pinned: ", pins)
}

// json returns the placement for JSON output.
func (p *placed) json(format keyFormat) *placed {
	shown := &placed{Ranges: slices.Clone(p.Ranges), Pins: slices.Clone(p.Pins)}
	for i := range shown.Ranges {
		shown.Ranges[i].From = format.bound(shown.Ranges[i].From)
	}
	for i := range shown.Pins {
		shown.Pins[i].OID = format.bound(shown.Pins[i].OID)
	}
	return shown
}

// listed returns a line with the first parts, or "" if there are none.
func listed(what string, parts []string) string {
	if len(parts) == 0 {
		return ""
	}
	if more := len(parts) - placedMax; more > 0 {
		parts = append(slices.Clone(parts[:placedMax]), fmt.Sprintf("and %d more", more))
	}
	return what + strings.Join(parts, ", ") + ".\n"
}
