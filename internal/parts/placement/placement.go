package placement

import (
	"crypto/sha256"
	"encoding/binary"
)

// SlotCount is the number of slots, which are equal parts of the hash space. Slots are numbered from 0.
const SlotCount = 1 << slotBits

// slotBits is the number of leading bits of a hash that determine its slot.
const slotBits = 10

// HashBytes is the size of a hash.
const HashBytes = 16

// Hash returns the first 128 bits of a key's SHA-256. A weaker hash would put keys that differ only in their last
// digits, which are common, into a few slots.
func Hash(oid string) [HashBytes]byte {
	var buffer [128]byte // avoids an allocation for short keys
	sum := sha256.Sum256(append(buffer[:0], oid...))
	return [HashBytes]byte(sum[:HashBytes])
}

// Slot returns the slot of an oid: the first 10 bits of its hash.
func Slot(oid string) uint16 {
	hash := Hash(oid)
	return binary.BigEndian.Uint16(hash[:2]) >> (16 - slotBits)
}

// Even assigns every shard, in the given order, an equal range of slots. If the slots cannot be divided equally,
// some shards get one more than others. Without any shards, every slot is 0, which is no shard. If there are more
// than 1,024 shards, those after the first 1,024 get none.
func Even(shards []uint32) [SlotCount]uint32 {
	var slots [SlotCount]uint32
	count := min(len(shards), SlotCount)
	if count == 0 {
		return slots
	}
	for slot := range slots {
		slots[slot] = shards[slot*count/SlotCount]
	}
	return slots
}
