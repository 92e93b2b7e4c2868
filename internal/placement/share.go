package placement

import "encoding/binary"

// A share is the fingerprint of the set of keys that a shard serves. It does not depend on the numbers of the slots, so
// splitting and merging ranges does not change it. It is never 0, which in a request means that the client sends none.
// docs/internals/FORMATS.md defines it, because clients and servers of all releases must agree.

// The kinds of elements of a share.
const (
	elementSlot       = 's'
	elementRangeStart = '['
	elementRangeEnd   = ')'
	elementPin        = 'p'
)

// Shares holds the shares of all shards of a map.
type Shares struct{ sums map[uint32]uint64 }

// Of returns a shard's share.
func (s Shares) Of(shard uint32) uint64 { return s.sums[shard] | 1 }

// Shares returns the shares of the shards, given the owner of each slot.
func (p *Plan) Shares(owners *[SlotCount]uint32) Shares {
	s := Shares{sums: map[uint32]uint64{}}
	add := func(slot int, kind byte, text string) {
		hash := Hash(string([]byte{kind}) + text)
		s.sums[owners[slot]] += binary.BigEndian.Uint64(hash[:])
	}
	if len(p.Splits) == 0 {
		for slot := range owners {
			add(slot, elementSlot, string([]byte{byte(slot >> 8), byte(slot)}))
		}
	} else {
		add(0, elementRangeStart, "")
	}
	for i, split := range p.Splits {
		if owners[i] != owners[i+1] {
			add(i, elementRangeEnd, split)
			add(i+1, elementRangeStart, split)
		}
	}
	for _, pin := range p.Pins {
		add(int(pin.Slot), elementPin, pin.OID)
	}
	return s
}

// Share returns the share of a shard that serves the given slots, which must be below SlotCount.
func (p *Plan) Share(slots []uint16) uint64 {
	var owners [SlotCount]uint32
	for _, slot := range slots {
		owners[slot] = 1
	}
	return p.Shares(&owners).Of(1)
}
