package tree

import (
	"context"
	"slices"
)

// desired is the content that a directory should have.
type desired struct {
	names   []string // ascending
	entries map[string]found
	fresh   map[string]string // an id for each name, for use if it is new
}

func newDesired(entries []found) (*desired, error) {
	d := &desired{entries: make(map[string]found, len(entries)), fresh: make(map[string]string, len(entries))}
	for _, e := range entries {
		id, err := newID()
		if err != nil {
			return nil, err
		}
		d.names = append(d.names, e.name)
		d.entries[e.name], d.fresh[e.name] = e, id
	}
	slices.Sort(d.names)
	return d, nil
}

// arrangement is a directory with its pages as they should be, and the entries to remove.
type arrangement struct {
	id    string
	pages []*page
	// stood is the number of stored pages; first are the stored entries of page 0.
	stood int
	first []entry
	// dropped and removed are lists by page. removed counts only entries that are not replaced by one with the same
	// name.
	dropped [][]entry
	removed []int
}

// arrange reads a directory's pages, but not its files. It removes entries that no longer exist or have another
// kind, and inserts new ones.
func (t *Tree) arrange(ctx context.Context, r reader, id string, want *desired) (*arrangement, error) {
	pages, err := t.pages(ctx, r, id)
	if err != nil {
		return nil, err
	}
	if len(pages) == 0 {
		pages = []*page{{pages: 1}}
	}
	a := &arrangement{id: id, pages: pages, stood: len(pages), first: slices.Clone(pages[0].entries)}
	a.dropped, a.removed = make([][]entry, len(pages)), make([]int, len(pages))
	stays := map[string]bool{}
	for number, p := range pages {
		p.entries = slices.DeleteFunc(slices.Clone(p.entries), func(e entry) bool {
			wanted, ok := want.entries[e.name]
			if ok && wanted.kind == e.kind {
				stays[e.name] = true
				return false
			}
			a.dropped[number] = append(a.dropped[number], e)
			if !ok {
				a.removed[number]++
			}
			return true
		})
	}
	for _, name := range want.names {
		if !stays[name] {
			a.pages, _ = t.insert(a.pages, entry{name: name, kind: want.entries[name].kind, id: want.fresh[name]})
		}
	}
	return a, nil
}

// plan is the work of one transaction on a directory: one page, with the files of that page.
type plan struct {
	// writes are the objects to write; nil means delete.
	writes map[string][]byte
	// gone are directories that must be empty and removed before the page may drop them.
	gone    []string
	removed int
}

func (p *plan) empty() bool { return len(p.writes) == 0 && len(p.gone) == 0 }

// planPage compares one page, its files and its links with the stored objects. It reads only these, so a
// transaction never needs more keys than one page has, however large the directory is.
func (t *Tree) planPage(ctx context.Context, r reader, a *arrangement, number int, want *desired) (*plan, error) {
	next := &plan{writes: map[string][]byte{}}
	if number < a.stood {
		next.drop(t, a.dropped[number])
		next.removed = a.removed[number]
	}
	if err := t.comparePage(ctx, r, next, a, number, want); err != nil {
		return nil, err
	}
	if number >= a.stood {
		// Only the number of pages in page 0 changes, to include the added page.
		counted := &page{pages: number + 1, entries: a.first}
		next.writes[t.pageOID(a.id, 0)] = counted.encode()
	}
	return next, nil
}

func (p *plan) drop(t *Tree, entries []entry) {
	for _, e := range entries {
		if e.kind == Directory {
			p.gone = append(p.gone, e.id)
		} else {
			p.writes[t.oid(e.id)] = nil
		}
	}
}

// comparePage finds the differences in one page, its files, links and new directories.
func (t *Tree) comparePage(ctx context.Context, r reader, next *plan, a *arrangement, number int, want *desired) error {
	p := a.pages[number]
	oids := []string{t.pageOID(a.id, number)}
	for _, e := range p.entries {
		oids = append(oids, t.oid(e.id))
	}
	values, err := r.GetMulti(ctx, oids...)
	if err != nil {
		return err
	}
	text := p.encode()
	if number == 0 {
		// The number of pages increases only together with the added page.
		text = (&page{pages: a.stood, entries: p.entries}).encode()
	}
	next.putIfDifferent(oids[0], text, values[0])
	for i, e := range p.entries {
		switch stored := values[i+1]; {
		case e.kind != Directory:
			next.putIfDifferent(oids[i+1], want.entries[e.name].text, stored)
		case !stored.Present:
			next.writes[oids[i+1]] = (&page{pages: 1}).encode()
		}
	}
	return nil
}
