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

func hashElement(kind byte, text string) uint64 {
	hash := Hash(string([]byte{kind}) + text)
	return binary.BigEndian.Uint64(hash[:])
}

// slotHashes holds the hash of each slot's element, which is the same in every plan.
var slotHashes = func() (hashes [SlotCount]uint64) {
	for slot := range hashes {
		hashes[slot] = hashElement(elementSlot, string([]byte{byte(slot >> 8), byte(slot)}))
	}
	return hashes
}()

// Shares holds the shares of all shards of a map.
type Shares struct{ sums map[uint32]uint64 }

// Of returns a shard's share.
func (s Shares) Of(shard uint32) uint64 { return s.sums[shard] | 1 }

// Shares returns the shares of the shards, given the owner of each slot.
func (p *Plan) Shares(owners *[SlotCount]uint32) Shares {
	s := Shares{sums: map[uint32]uint64{}}
	add := func(slot int, kind byte, text string) { s.sums[owners[slot]] += hashElement(kind, text) }
	if len(p.Splits) == 0 {
		for slot, owner := range owners {
			s.sums[owner] += slotHashes[slot]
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
