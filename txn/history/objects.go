package history

import (
	"slices"

	"github.com/tidwall/btree"

	"github.com/viewline/viewline/txn"
)

// object is everything that the log says of one object. Its versions are in blocks, ascending by timestamp. Snapshots
// share the blocks: a change replaces a block, unless it only appends to the newest one.
type object struct {
	oid    string
	newest []version     // the newest block
	older  [][]version   // the other blocks, which few objects have
	readTS txn.Timestamp // the largest reader; 0 if the object has no stamp of its own
}

// objectTable has every object that has a version, a read stamp or users.
type objectTable struct {
	numbers  map[string]uint32
	pages    pages[object]
	free     []uint32                  // numbers without an object
	order    *btree.BTreeG[orderEntry] // nil: nobody asks for it
	empty    object                    // what is known of all others
	keyBytes int64                     // bytes of their names

	// access has those of each object by its number; see line.objects.
	access      []*keyAccess
	spareAccess []*keyAccess
	noAccess    keyAccess // those of all other objects
}

// noObject is the number of an object that is not in a table.
const noObject = ^uint32(0)

// orderEntry is the number of an object, in the order of the names.
type orderEntry struct {
	oid    string
	number uint32
}

func newObjectTable() *objectTable {
	return &objectTable{numbers: map[string]uint32{}, order: newTree(func(a, b orderEntry) bool { return a.oid < b.oid })}
}

// newTree returns a tree that can be copied cheaply. Its items must not be changed.
func newTree[T any](less func(a, b T) bool) *btree.BTreeG[T] {
	return btree.NewBTreeGOptions(less, btree.Options{NoLocks: true})
}

// find returns the number of an object, or nowhere.
func (t *objectTable) find(oid string) uint32 {
	if number, ok := t.numbers[oid]; ok {
		return number
	}
	return noObject
}

// get returns an object that must not be changed. It is empty if nothing is known of it.
func (t *objectTable) get(oid string) *object {
	if number, ok := t.numbers[oid]; ok {
		return t.pages.at(number)
	}
	return &t.empty
}

// mutable returns an object to be changed at once, and its number.
func (t *objectTable) mutable(oid string) (*object, uint32) {
	number, ok := t.numbers[oid]
	if !ok {
		number = t.add(oid)
	}
	return t.pages.mutable(number), number
}

// add gives a number to an object that has none. The object must then be changed.
func (t *objectTable) add(oid string) uint32 {
	number := allocateNumber(&t.free, len(t.numbers))
	t.numbers[oid] = number
	t.keyBytes += int64(len(oid))
	if t.order != nil {
		t.order.Set(orderEntry{oid: oid, number: number})
	}
	t.pages.mutable(number).oid = oid
	return number
}

// removeIfUnused removes an object if nothing is left of it.
func (t *objectTable) removeIfUnused(number uint32) {
	o := t.pages.at(number)
	if len(o.newest) > 0 || o.readTS != 0 || int(number) < len(t.access) && t.access[number] != nil {
		return
	}
	delete(t.numbers, o.oid)
	t.keyBytes -= int64(len(o.oid))
	if t.order != nil {
		t.order.Delete(orderEntry{oid: o.oid})
	}
	*t.pages.mutable(number) = object{}
	t.free = append(t.free, number)
}

// pageItems is small, because a page is copied for the first change after a snapshot.
const pageItems = 16

// pages keeps items under numbers from 0. A copy is cheap: it shares the pages, and the original copies a page before
// it changes it.
type pages[T any] struct {
	all []*page[T]
	// generation is how many copies were made. A page that has a smaller number belongs to some of them too.
	generation uint64
}

type page[T any] struct {
	generation uint64
	items      [pageItems]T
}

// at returns an item that must not be changed.
func (p *pages[T]) at(number uint32) *T { return &p.all[number/pageItems].items[number%pageItems] }

// mutable returns an item that may be changed until the next copy.
func (p *pages[T]) mutable(number uint32) *T {
	for int(number/pageItems) >= len(p.all) {
		p.all = append(p.all, &page[T]{generation: p.generation})
	}
	pos := &p.all[number/pageItems]
	if (*pos).generation != p.generation {
		own := **pos
		own.generation = p.generation
		*pos = &own
	}
	return &(*pos).items[number%pageItems]
}

// allocateNumber returns a number that is free; used is how many are not.
func allocateNumber(free *[]uint32, used int) uint32 {
	last := len(*free) - 1
	if last < 0 {
		return uint32(used)
	}
	number := (*free)[last]
	*free = (*free)[:last]
	return number
}

func (p *pages[T]) copy() pages[T] {
	p.generation++
	return pages[T]{all: slices.Clone(p.all)}
}
