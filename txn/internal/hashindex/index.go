// Package hashindex maps the keys of a table to the numbers of their items. An index stores only hashes, and leaves the
// comparison of keys to the table. Compared to a Go map it is a quarter of the size, has no pointers for the garbage
// collector to follow, and grows without loading a key.
//
// As in a Go map, the hashes are seeded at random, so that clients cannot choose colliding keys. Deterministic state
// machines may use an index all the same: a Hash is opaque, and there is no iterator.
package hashindex

import (
	"hash/maphash"
	"math/bits"
	"slices"

	"github.com/viewline/viewline/txn"
)

const (
	// partBits splits an index into parts that grow separately, so that no insert moves more than a small share of it.
	partBits = 6
	slotsMin = 8
	// shrunkSlotsMin is the size of a part that is not worth shrinking.
	shrunkSlotsMin = 32
)

// Index is a set of numbers, each stored under a Hash. Create it with New.
type Index struct {
	seed   maphash.Seed
	parts  []table // nil until the first insert
	count  int
	loaded uint32 // keeps the compiler from removing the loads of Prefetch
}

// table is a hash table with linear probing. Its length is 0 or a power of two, and it is at most 3/4 full.
type table struct {
	slots   []entry
	count   int
	pending []entry // from InsertLater; they are not in slots or count
}

type entry struct {
	hash   uint32 // 0 if the slot is empty
	number uint32
}

// None is the number of a key that is not in a table.
const None = ^uint32(0)

// New returns an empty index.
func New() Index { return Index{seed: maphash.MakeSeed()} }

// Len returns the count of numbers in the index.
func (index *Index) Len() int { return index.count }

// Hash is the hash of a key. It is valid only for the index that computed it.
type Hash struct{ value uint64 }

// HashString returns the hash of a string.
func (index *Index) HashString(key string) Hash { return Hash{maphash.String(index.seed, key)} }

// HashID returns the hash of a transaction id. Consecutive ids of a clerk get adjacent slots, so that their lookups share
// a cache line.
func (index *Index) HashID(id txn.TxnID) Hash {
	const slotsPerLine = 8
	offset := id.Sequence % slotsPerLine
	id.Sequence -= offset
	return Hash{maphash.Comparable(index.seed, id)&^(slotsPerLine-1) | offset}
}

// locate returns the part for a hash, and the form in which that stores the hash.
func (index *Index) locate(hash Hash) (part *table, short uint32) {
	return &index.parts[hash.value>>(64-partBits)], uint32(hash.value) | 1<<31
}

// Find returns the number with this hash for which matches is true, or None.
func (index *Index) Find(hash Hash, matches func(number uint32) bool) uint32 {
	if index.count == 0 {
		return None
	}
	t, short := index.locate(hash)
	if len(t.pending) > 0 {
		t.settle()
	}
	if t.count == 0 {
		return None
	}
	for i := t.wrap(short); t.slots[i].hash != 0; i = t.wrap(i + 1) {
		if slot := t.slots[i]; slot.hash == short && matches(slot.number) {
			return slot.number
		}
	}
	return None
}

// Prefetch loads the slots of the hashes into the CPU cache, with their cache misses overlapping.
func (index *Index) Prefetch(hashes []Hash) {
	if index.count == 0 {
		return
	}
	for _, hash := range hashes {
		if t, short := index.locate(hash); t.count > 0 {
			index.loaded += t.slots[t.wrap(short)].number
		}
	}
}

// Insert adds a number that is not in the index.
func (index *Index) Insert(hash Hash, number uint32) {
	t, slot := index.admit(hash, number)
	t.insert(slot)
}

// InsertLater is Insert for many numbers in a row. They are placed when their part is next used, so that it grows only
// once and stays in the CPU cache meanwhile. Until the next Settle, Find modifies the index.
func (index *Index) InsertLater(hash Hash, number uint32) {
	t, slot := index.admit(hash, number)
	if len(t.pending) == cap(t.pending) {
		t.pending = slices.Grow(t.pending, len(t.pending)) // append would grow it in smaller steps
	}
	t.pending = append(t.pending, slot)
}

// Settle completes the work of InsertLater, and frees its memory.
func (index *Index) Settle() {
	for i := range index.parts {
		index.parts[i].settle()
		index.parts[i].pending = nil
	}
}

// admit counts a new number, and returns its part and its entry.
func (index *Index) admit(hash Hash, number uint32) (*table, entry) {
	if index.parts == nil {
		index.parts = make([]table, 1<<partBits)
	}
	index.count++
	t, short := index.locate(hash)
	return t, entry{hash: short, number: number}
}

// Delete removes a number that is in the index. It moves later slots into the gap if a probe would otherwise miss them.
func (index *Index) Delete(hash Hash, number uint32) {
	t, short := index.locate(hash)
	if len(t.pending) > 0 {
		t.settle()
	}
	gap := t.wrap(short)
	for t.slots[gap] != (entry{hash: short, number: number}) {
		if t.slots[gap].hash == 0 {
			return
		}
		gap = t.wrap(gap + 1)
	}
	for i := t.wrap(gap + 1); t.slots[i].hash != 0; i = t.wrap(i + 1) {
		if t.wrap(i-t.slots[i].hash) >= t.wrap(i-gap) { // its probe begins at or before the gap
			t.slots[gap], gap = t.slots[i], i
		}
	}
	t.slots[gap] = entry{}
	t.count--
	index.count--
}

// Shrink frees the unused memory of at most one part that is less than a quarter full. Delete does not, so that an
// index that is filled and emptied all the time keeps its size.
func (index *Index) Shrink() {
	for i := range index.parts {
		if t := &index.parts[i]; len(t.slots) > max(4*t.count, shrunkSlotsMin) {
			t.resize(max(2<<bits.Len(uint(t.count)), shrunkSlotsMin))
			return
		}
	}
}

func (t *table) wrap(i uint32) uint32 { return i & uint32(len(t.slots)-1) }

func (t *table) settle() {
	t.insert(t.pending...)
	t.pending = t.pending[:0]
}

func (t *table) insert(entries ...entry) {
	t.count += len(entries)
	slots := len(t.slots)
	for 4*t.count > 3*slots {
		slots = max(2*slots, slotsMin)
	}
	if slots > len(t.slots) {
		t.resize(slots)
	}
	for _, slot := range entries {
		t.place(slot)
	}
}

func (t *table) place(slot entry) {
	i := t.wrap(slot.hash)
	for t.slots[i].hash != 0 {
		i = t.wrap(i + 1)
	}
	t.slots[i] = slot
}

func (t *table) resize(slots int) {
	old := t.slots
	t.slots = make([]entry, slots)
	clear(t.slots) // new memory that is read before it is written takes two page faults instead of one
	for _, slot := range old {
		if slot.hash != 0 {
			t.place(slot)
		}
	}
}
