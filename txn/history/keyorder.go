package history

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/internal/opaque"
)

const (
	// leafKeysMax makes a leaf 4 KiB, with the allocator's header.
	leafKeysMax = 1014
	// A leaf with fewer than leafKeysMin keys is merged with a neighbor, if they have at most mergedKeysMax together.
	leafKeysMin, mergedKeysMax = 128, 768
	// Up to unsortedFew keys are sorted into a leaf one by one, which loads fewer keys than sorting all.
	unsortedFew = 64
)

// keyOrder lists the keys of an objectTable in byte order. It divides the key space into ranges, and stores the key
// numbers of each in a leaf. An insert only appends to its leaf, which is sorted when it is scanned or split. So an
// insert into a large table searches only the ranges, which are few enough to stay in the CPU cache.
//
// Invariant: the first range begins at the empty key. A leaf is empty only if it is the only one.
type keyOrder struct {
	objects *pages[object]
	ranges  opaque.Tree[keyRange]
	// split is the upper range of the last split, which ascending keys fill next. Its leaf is nil after a merge. splitEnd
	// is the start of the following range, or "" if there is none.
	split    keyRange
	splitEnd string
}

// keyRange extends to the start of the next one.
type keyRange struct {
	start prefixedKey
	leaf  *orderLeaf
}

type orderLeaf struct {
	// deleted counts the keys whose newest version is a delete. None of those is above lastDelete, whose key is in the
	// leaf's range, but may have been written again or removed.
	lastDelete    deletion
	deleted       uint16
	count, sorted uint16 // numbers[:sorted] are in key order
	numbers       [leafKeysMax]uint32
}

type deletion struct {
	oid string
	ts  txn.Timestamp
}

// prefixedKey repeats the first 12 bytes of a key, so that most comparisons need not load the key.
type prefixedKey struct {
	oid    string
	first  uint64 // bytes 0 to 7, padded with zeros
	second uint32 // bytes 8 to 11
	number uint32 // not compared
}

func newPrefixedKey(oid string, number uint32) prefixedKey {
	var prefix [12]byte
	copy(prefix[:], oid)
	return prefixedKey{oid: oid, first: binary.BigEndian.Uint64(prefix[:]), second: binary.BigEndian.Uint32(prefix[8:]), number: number}
}

func (k prefixedKey) compare(other prefixedKey) int {
	switch {
	case k.first != other.first:
		return cmp.Compare(k.first, other.first)
	case k.second != other.second:
		return cmp.Compare(k.second, other.second)
	default:
		return strings.Compare(k.oid, other.oid)
	}
}

func newKeyOrder(objects *pages[object]) *keyOrder {
	ranges := opaque.NewTree(func(a, b keyRange) bool { return a.start.compare(b.start) < 0 })
	opaque.Unwrap(ranges).Set(keyRange{leaf: &orderLeaf{}})
	return &keyOrder{objects: objects, ranges: ranges}
}

// rangeOf returns the range that contains a key.
func (o *keyOrder) rangeOf(oid string) (found keyRange) {
	if o.split.leaf != nil && oid >= o.split.start.oid && (o.splitEnd == "" || oid < o.splitEnd) {
		return o.split
	}
	opaque.Unwrap(o.ranges).Descend(keyRange{start: newPrefixedKey(oid, 0)}, func(r keyRange) bool {
		found = r
		return false
	})
	return found
}

// insert adds a new key, whose object must already have its oid.
func (o *keyOrder) insert(oid string, number uint32) {
	leaf := o.rangeOf(oid).leaf
	last := int(leaf.count) - 1
	if leaf.sorted == leaf.count && (last < 0 || o.objects.at(leaf.numbers[last]).oid < oid) {
		leaf.sorted++ // ascending keys need no sort
	}
	leaf.numbers[leaf.count] = number
	leaf.count++
	if leaf.count < leafKeysMax {
		return
	}
	const half = leafKeysMax / 2
	upper := &orderLeaf{count: leafKeysMax - half, sorted: leafKeysMax - half}
	copy(upper.numbers[:], leaf.sort(o.objects)[half:])
	leaf.count, leaf.sorted = half, half
	if leaf.lastDelete.ts != 0 {
		leaf.recountDeleted(o.objects)
		upper.recountDeleted(o.objects)
	}
	o.split = keyRange{start: newPrefixedKey(o.objects.at(upper.numbers[0]).oid, 0), leaf: upper}
	opaque.Unwrap(o.ranges).Set(o.split)
	o.splitEnd = ""
	if next, ok := neighbor(o.split, opaque.Unwrap(o.ranges).Ascend); ok {
		o.splitEnd = next.start.oid
	}
}

// delete removes a key that is in the index.
func (o *keyOrder) delete(oid string, number uint32) {
	r := o.rangeOf(oid)
	leaf := r.leaf
	pos := slices.Index(leaf.numbers[:leaf.count], number)
	copy(leaf.numbers[pos:], leaf.numbers[pos+1:leaf.count])
	leaf.count--
	if pos < int(leaf.sorted) {
		leaf.sorted--
	}
	if leaf.count >= leafKeysMin {
		return
	}
	if next, ok := neighbor(r, opaque.Unwrap(o.ranges).Ascend); ok && o.merge(r, next) {
		return
	}
	if previous, ok := neighbor(r, opaque.Unwrap(o.ranges).Descend); ok {
		o.merge(previous, r)
	}
}

// renumber changes the number of a key that is in the index.
func (o *keyOrder) renumber(oid string, from, to uint32) {
	leaf := o.rangeOf(oid).leaf
	leaf.numbers[slices.Index(leaf.numbers[:leaf.count], from)] = to
}

// neighbor returns the range that follows r in the direction of iterate.
func neighbor(r keyRange, iterate func(keyRange, func(keyRange) bool)) (found keyRange, ok bool) {
	iterate(r, func(other keyRange) bool {
		found, ok = other, other.leaf != r.leaf
		return !ok
	})
	return found, ok
}

// merge joins two adjacent ranges if one is empty or both are small, and reports whether it did.
func (o *keyOrder) merge(lower, upper keyRange) bool {
	into, from := lower.leaf, upper.leaf
	if into.count > 0 && from.count > 0 && into.count+from.count > mergedKeysMax {
		return false
	}
	if into.sorted == into.count {
		into.sorted += from.sorted
	}
	into.count += uint16(copy(into.numbers[into.count:], from.numbers[:from.count]))
	into.addDeleted(from.deleted, from.lastDelete)
	opaque.Unwrap(o.ranges).Delete(upper)
	o.split = keyRange{}
	return true
}

// countDeleted adds (1) or subtracts (-1) a key whose newest version is a delete.
func (o *keyOrder) countDeleted(key *object, sign int64) {
	if leaf := o.rangeOf(key.oid).leaf; sign > 0 {
		leaf.addDeleted(1, deletion{key.oid, key.current.ts})
	} else {
		leaf.deleted--
	}
}

func (l *orderLeaf) addDeleted(count uint16, last deletion) {
	l.deleted += count
	if last.ts > l.lastDelete.ts {
		l.lastDelete = last
	}
}

func (l *orderLeaf) recountDeleted(objects *pages[object]) {
	l.deleted = 0
	l.lastDelete = deletion{}
	for _, number := range l.numbers[:l.count] {
		if o := objects.at(number); o.isDeleted() {
			l.addDeleted(1, deletion{o.oid, o.current.ts})
		}
	}
}

// copyLeaves returns a copy of all leaves, in order.
func (o *keyOrder) copyLeaves() []orderLeaf {
	leaves := make([]orderLeaf, 0, opaque.Unwrap(o.ranges).Len())
	opaque.Unwrap(o.ranges).Scan(func(r keyRange) bool {
		leaves = append(leaves, *r.leaf)
		return true
	})
	return leaves
}

// searchKey returns how many of the sorted numbers belong to keys below oid.
func searchKey(objects *pages[object], numbers []uint32, oid string) int {
	pos, _ := slices.BinarySearchFunc(numbers, oid, func(number uint32, oid string) int { return strings.Compare(objects.at(number).oid, oid) })
	return pos
}

// sort puts the leaf's numbers in key order, and returns them.
func (l *orderLeaf) sort(objects *pages[object]) []uint32 {
	numbers := l.numbers[:l.count]
	if l.count-l.sorted > unsortedFew {
		sortByKey(objects, numbers)
		l.sorted = l.count
	}
	for ; l.sorted < l.count; l.sorted++ {
		number := numbers[l.sorted]
		pos := searchKey(objects, numbers[:l.sorted], objects.at(number).oid)
		copy(numbers[pos+1:], numbers[pos:l.sorted])
		numbers[pos] = number
	}
	return numbers
}

// sortByKey sorts the numbers of a leaf. It loads the objects and the keys in separate loops, so that the CPU overlaps
// their cache misses.
func sortByKey(objects *pages[object], numbers []uint32) {
	var buffer [leafKeysMax]prefixedKey
	keys := buffer[:len(numbers)]
	for i, number := range numbers {
		keys[i].oid = objects.at(number).oid
	}
	for i, number := range numbers {
		keys[i] = newPrefixedKey(keys[i].oid, number)
	}
	slices.SortFunc(keys, prefixedKey.compare)
	for i := range keys {
		numbers[i] = keys[i].number
	}
}
