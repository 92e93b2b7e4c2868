package history

import (
	"math"
	"slices"

	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/internal/hashindex"
)

// object holds the versions and the read timestamp of one key.
type object struct {
	oid     string
	readTS  txn.Timestamp // the read timestamp; 0 if the key has none of its own
	current version       // the newest version; its timestamp is 0 if the key has none
	old     versionList   // the versions below it
}

func (o *object) hasVersions() bool { return o.current.ts != 0 }

// isDeleted reports whether the newest version is a delete.
func (o *object) isDeleted() bool { return o.current.meta != nil && o.current.meta.kind == txn.Delete }

// hasVersionAt reports whether the object has a version at or below ts.
func (o *object) hasVersionAt(ts txn.Timestamp) bool {
	return o.hasVersions() && (o.current.ts <= ts || len(o.old.newest) > 0 && o.old.block(0)[0].ts <= ts)
}

// objectTable numbers and stores every key that has a version, a read timestamp or an undecided transaction.
type objectTable struct {
	slots[object]
	numbers    hashindex.Index
	order      *keyOrder // nil in a table that is never scanned
	empty      object    // returned for unknown keys
	keyBytes   int64     // the total length of the keys
	prefetcher keyPrefetcher
	// loading is set while a restore fills the table. No key is then above highest.
	loading bool
	highest string

	// access holds the undecided transactions of each key, by number; see line.objects.
	access      []*keyAccess
	spareAccess []*keyAccess
	noAccess    keyAccess // returned for keys without any
}

// noNumber is the number of a key or record that is not in its table.
const noNumber = hashindex.None

func newObjectTable() *objectTable {
	t := &objectTable{numbers: hashindex.New()}
	t.order = newKeyOrder(&t.pages)
	return t
}

// find returns a key's number, or noNumber.
func (t *objectTable) find(oid string) uint32 { return t.findHashed(oid, t.numbers.HashString(oid)) }

func (t *objectTable) findHashed(oid string, hash hashindex.Hash) uint32 {
	return t.numbers.Find(hash, func(number uint32) bool { return t.at(number).oid == oid })
}

// findOrAdd returns a key's number, and adds an unknown key. The caller must then give it a version, a read timestamp or
// a transaction.
func (t *objectTable) findOrAdd(oid string) uint32 {
	hash := t.numbers.HashString(oid)
	if t.isLoadedInOrder(oid) {
		t.highest = oid
		number := t.add(oid)
		t.numbers.InsertLater(hash, number)
		return number
	}
	number := t.findHashed(oid, hash)
	if number == noNumber {
		number = t.add(oid)
		t.numbers.Insert(hash, number)
	}
	return number
}

// isLoadedInOrder reports whether a restore has added only lower keys so far. The key is then new, and needs no lookup.
func (t *objectTable) isLoadedInOrder(oid string) bool { return t.loading && oid > t.highest }

func (t *objectTable) finishLoading() {
	t.loading, t.highest = false, ""
	t.numbers.Settle()
}

// get returns a key's object for reading. The object of an unknown key is empty.
func (t *objectTable) get(oid string) *object {
	if number := t.find(oid); number != noNumber {
		return t.at(number)
	}
	return &t.empty
}

// mutable returns a key's object for immediate modification, and its number. It adds an unknown key.
func (t *objectTable) mutable(oid string) (*object, uint32) {
	number := t.findOrAdd(oid)
	return t.pages.mutable(number), number
}

// add assigns a number to a new key. The caller inserts it into numbers.
func (t *objectTable) add(oid string) uint32 {
	number := t.slots.add(object{oid: oid})
	t.keyBytes += int64(len(oid))
	if t.order != nil {
		t.order.insert(oid, number)
	}
	return number
}

// removeIfUnused removes a key that has no version, read timestamp or undecided transaction.
func (t *objectTable) removeIfUnused(number uint32) {
	o := t.at(number)
	if o.hasVersions() || o.readTS != 0 || int(number) < len(t.access) && t.access[number] != nil {
		return
	}
	t.numbers.Delete(t.numbers.HashString(o.oid), number)
	t.keyBytes -= int64(len(o.oid))
	if t.order != nil {
		t.order.delete(o.oid, number)
	}
	t.vacate(number)
}

// renumber moves a key to the lowest unused number, and returns that. The caller updates references outside the table.
func (t *objectTable) renumber(from uint32) uint32 {
	o := *t.at(from)
	to, hash := t.slots.add(o), t.numbers.HashString(o.oid)
	t.vacate(from)
	t.numbers.Delete(hash, from)
	t.numbers.Insert(hash, to)
	t.order.renumber(o.oid, from, to)
	return to
}

// pageItems is small because the first write after a snapshot copies the page.
const pageItems = 16

// pages is a copy-on-write array. A copy shares all pages, and the original clones a page before it modifies it.
type pages[T any] struct {
	all []*page[T]
	// generation counts the copies. A page of an older generation is shared with at least one of them.
	generation uint64
	// blank stands in for freed pages, blanks times. It is of no generation, so it is cloned like a shared page.
	blank  *page[T]
	blanks int
	// reserve has empty pages that a restore has allocated ahead.
	reserve []*page[T]
}

type page[T any] struct {
	generation uint64
	items      [pageItems]T
}

// at returns an item for reading.
func (p *pages[T]) at(number uint32) *T { return &p.all[number/pageItems].items[number%pageItems] }

// mutable returns an item that may be modified until the next copy.
func (p *pages[T]) mutable(number uint32) *T {
	for int(number/pageItems) >= len(p.all) {
		p.all = append(p.all, p.newPage())
	}
	pos := &p.all[number/pageItems]
	if (*pos).generation != p.generation {
		if *pos == p.blank {
			p.blanks--
		}
		own := **pos
		own.generation = p.generation
		*pos = &own
	}
	return &(*pos).items[number%pageItems]
}

// newPage returns an empty page of the current generation.
func (p *pages[T]) newPage() *page[T] {
	if len(p.reserve) == 0 {
		return &page[T]{generation: p.generation}
	}
	fresh := p.reserve[0]
	fresh.generation = p.generation
	p.reserve = p.reserve[1:]
	return fresh
}

// newPages returns pages for the reserve.
func newPages[T any](count int) (fresh []*page[T]) {
	for range count {
		fresh = append(fresh, &page[T]{})
	}
	return fresh
}

// capacity returns the number of items in the allocated pages.
func (p *pages[T]) capacity() int { return (len(p.all) - p.blanks) * pageItems }

// freePage frees a page whose items are all zero. If it is the last one, the array becomes shorter.
func (p *pages[T]) freePage(i int) {
	if p.blank == nil {
		p.blank = &page[T]{generation: math.MaxUint64}
	}
	if p.all[i] != p.blank {
		p.all[i], p.blanks = p.blank, p.blanks+1
	}
	if i == len(p.all)-1 {
		p.all, p.blanks = p.all[:i], p.blanks-1
	}
}

// allocateNumber takes a number from the free list, or else returns used, the count of numbers in use.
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
