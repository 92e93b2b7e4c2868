package history

import "slices"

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
