package placement

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// These limits keep a Plan small enough for every map and for one log entry.
const (
	// PinsMax is the maximum number of pinned keys.
	PinsMax = 1000
	// PlanBytesMax limits the total size of the keys in a Plan.
	PlanBytesMax = 256 << 10
)

// ErrPlan matches every error of Plan.Validate.
var ErrPlan = errors.New("placement: bad plan")

// Plan maps every key to a slot. Only its Splits can change during the life of a cluster. The zero Plan places all keys by hash.
type Plan struct {
	// Splits are the ascending boundaries of key ranges. A key's slot is the index of its range: 0 below the first
	// split, 1 from there to the second, and so on. Without splits, keys are placed by hash.
	Splits []string
	// Pins override the slots of single keys. They are sorted by key.
	Pins []Pin
	// Tags places a key that has a hash tag by the hash of that tag alone. It excludes Splits.
	Tags bool
}

// Pin assigns one key to a slot.
type Pin struct {
	OID  string
	Slot uint16
}

// ByHash reports whether every key is placed by the hash of the whole key.
func (p *Plan) ByHash() bool { return len(p.Splits) == 0 && len(p.Pins) == 0 && !p.Tags }

// Slot returns the slot of a key.
func (p *Plan) Slot(oid string) uint16 {
	if at, pinned := p.pin(oid); pinned {
		return p.Pins[at].Slot
	}
	if len(p.Splits) == 0 {
		return Slot(cmp.Or(p.Tag(oid), oid))
	}
	return uint16(p.number(oid))
}

// Tag returns a key's hash tag, or "" if it has none or the plan ignores tags.
func (p *Plan) Tag(oid string) string {
	if !p.Tags {
		return ""
	}
	return Tag(oid)
}

// number returns the index of a key's range.
func (p *Plan) number(oid string) int {
	at, found := slices.BinarySearch(p.Splits, oid)
	if found { // a range begins with its split
		at++
	}
	return at
}

// Range returns the bounds of a key's range, [from, to). An empty bound means no limit.
func (p *Plan) Range(oid string) (from, to string) {
	at := p.number(oid)
	if at > 0 {
		from = p.Splits[at-1]
	}
	if at < len(p.Splits) {
		to = p.Splits[at]
	}
	return from, to
}

// Pinned reports whether a key is pinned.
func (p *Plan) Pinned(oid string) bool {
	_, pinned := p.pin(oid)
	return pinned
}

// pin returns the index of the first pin at or after a key, and whether it is that key's.
func (p *Plan) pin(oid string) (at int, found bool) {
	return slices.BinarySearchFunc(p.Pins, oid, func(pin Pin, oid string) int { return strings.Compare(pin.OID, oid) })
}

// Scatters reports whether a plan hashes the keys in [from, to) over all slots.
func Scatters(p *Plan, from, to string) bool {
	return len(p.Splits) == 0 && (!p.Tags || rangeTag(from, to) == "")
}

// Between returns, in ascending order, the slots that keys in [from, to) may have. An empty to means no upper bound.
func (p *Plan) Between(from, to string) []uint16 {
	first, last := 0, SlotCount-1
	if tag := rangeTag(from, to); p.Tags && tag != "" { // rule: RangeTag
		first = int(Slot(tag))
		last = first
	} else if len(p.Splits) > 0 {
		first, last = p.number(from), len(p.Splits)
		if to != "" {
			last, _ = slices.BinarySearch(p.Splits, to)
		}
	}
	var between []uint16
	for slot := first; slot <= last; slot++ {
		between = append(between, uint16(slot))
	}
	pins, _ := p.pin(from)
	for _, pin := range p.Pins[pins:] {
		if to != "" && pin.OID >= to {
			break
		}
		between = append(between, pin.Slot)
	}
	slices.Sort(between)
	return slices.Compact(between)
}

// Equal reports whether two plans are the same.
func (p *Plan) Equal(other *Plan) bool {
	return slices.Equal(p.Splits, other.Splits) && slices.Equal(p.Pins, other.Pins) && p.Tags == other.Tags
}

// Validate returns an ErrPlan for the first problem, or nil.
func (p *Plan) Validate() error {
	if len(p.Splits) >= SlotCount || len(p.Pins) > PinsMax {
		return fmt.Errorf("%w: %d splits and %d pins, at most %d and %d", ErrPlan, len(p.Splits), len(p.Pins), SlotCount-1, PinsMax)
	}
	if p.Tags && len(p.Splits) > 0 {
		return fmt.Errorf("%w: it has both splits and hash tags", ErrPlan)
	}
	bytes, last := 0, ""
	for _, split := range p.Splits {
		if split <= last {
			return fmt.Errorf("%w: split %q does not ascend", ErrPlan, split)
		}
		bytes, last = bytes+len(split), split
	}
	last = ""
	for _, pin := range p.Pins {
		if pin.OID <= last || pin.Slot >= SlotCount {
			return fmt.Errorf("%w: pin %q to slot %d does not ascend, or there is no such slot", ErrPlan, pin.OID, pin.Slot)
		}
		bytes, last = bytes+len(pin.OID), pin.OID
	}
	if bytes > PlanBytesMax {
		return fmt.Errorf("%w: its names have %d bytes, at most %d", ErrPlan, bytes, PlanBytesMax)
	}
	return nil
}

// Split makes a key the start of a new range, which belongs to the same shard as the range that it divides. It renumbers the
// later slots, in the plan and in owners, which has the shard of each slot. After an error, which is an ErrPlan, nothing
// has changed.
func (p *Plan) Split(key string, owners []uint32) error {
	at, found := slices.BinarySearch(p.Splits, key)
	switch {
	case len(p.Splits) == 0:
		return fmt.Errorf("%w: keys are placed by hash, so there are no ranges", ErrPlan)
	case found:
		return fmt.Errorf("%w: a range begins at %q already", ErrPlan, key)
	}
	next := Plan{Splits: slices.Insert(slices.Clone(p.Splits), at, key), Pins: shiftPins(p.Pins, at, 1)}
	if err := next.Validate(); err != nil {
		return err
	}
	*p = next
	copy(owners[at+1:], owners[at:])
	return nil
}

// Merge is the reverse of Split: it joins the range that begins at a key with the one before it. Both must belong to the same
// shard.
func (p *Plan) Merge(key string, owners []uint32) error {
	at, found := slices.BinarySearch(p.Splits, key)
	switch {
	case !found:
		return fmt.Errorf("%w: no range begins at %q", ErrPlan, key)
	case len(p.Splits) == 1:
		return fmt.Errorf("%w: range placement needs at least two ranges", ErrPlan)
	case owners[at] != owners[at+1]:
		return fmt.Errorf("%w: the ranges at %q belong to shards %d and %d", ErrPlan, key, owners[at], owners[at+1])
	}
	*p = Plan{Splits: slices.Delete(slices.Clone(p.Splits), at, at+1), Pins: shiftPins(p.Pins, at, -1)}
	copy(owners[at:], owners[at+1:])
	return nil
}

// shiftPins returns a copy of pins in which the slots above a given one have changed by delta.
func shiftPins(pins []Pin, above, delta int) []Pin {
	pins = slices.Clone(pins)
	for i := range pins {
		if slot := int(pins[i].Slot); slot > above {
			pins[i].Slot = uint16(slot + delta)
		}
	}
	return pins
}
