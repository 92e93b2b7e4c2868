package listing

import (
	"context"
	"slices"
)

// desiredDirectory is the content that a directory should have.
type desiredDirectory struct {
	names   []string // ascending
	entries map[string]sourceEntry
	fresh   map[string]string // an id for each name, for use if it is new
}

func newDesiredDirectory(entries []sourceEntry) (*desiredDirectory, error) {
	d := &desiredDirectory{entries: make(map[string]sourceEntry, len(entries)), fresh: make(map[string]string, len(entries))}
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

// pageLayout is a directory with its pages as they should be, and the entries to remove.
type pageLayout struct {
	id    string
	pages []*page
	// storedPages is the number of stored pages, and firstPage holds the stored entries of page 0.
	storedPages int
	firstPage   []entry
	// dropped and removed are lists by page. removed counts only entries that are not replaced by one with the same
	// name.
	dropped [][]entry
	removed []int
}

// arrange reads a directory's pages, but not its files. It removes entries that no longer exist or have another
// kind, and inserts new ones.
func (t *Tree) arrange(ctx context.Context, r reader, id string, want *desiredDirectory) (*pageLayout, error) {
	pages, err := t.pages(ctx, r, id)
	if err != nil {
		return nil, err
	}
	if len(pages) == 0 {
		pages = []*page{{pages: 1}}
	}
	a := &pageLayout{id: id, pages: pages, storedPages: len(pages), firstPage: slices.Clone(pages[0].entries)}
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
	// writes holds the new value of each key; nil means delete.
	writes map[string][]byte
	// droppedDirs are the directories that must be emptied and deleted before the page can drop them.
	droppedDirs []string
	removed     int
}

func (p *plan) empty() bool { return len(p.writes) == 0 && len(p.droppedDirs) == 0 }

// planPage compares one page, its files and its links with the stored values. It reads only these, so a
// transaction never needs more keys than one page has, however large the directory is.
func (t *Tree) planPage(ctx context.Context, r reader, a *pageLayout, number int, want *desiredDirectory) (*plan, error) {
	next := &plan{writes: map[string][]byte{}}
	if number < a.storedPages {
		next.drop(t, a.dropped[number])
		next.removed = a.removed[number]
	}
	if err := t.comparePage(ctx, r, next, a, number, want); err != nil {
		return nil, err
	}
	if number >= a.storedPages {
		// Only the number of pages in page 0 changes, to include the added page.
		counted := &page{pages: number + 1, entries: a.firstPage}
		next.writes[t.pageOID(a.id, 0)] = counted.encode()
	}
	return next, nil
}

func (p *plan) drop(t *Tree, entries []entry) {
	for _, e := range entries {
		if e.kind == Directory {
			p.droppedDirs = append(p.droppedDirs, e.id)
		} else {
			p.writes[t.oid(e.id)] = nil
		}
	}
}

// comparePage finds the differences in one page, its files, links and new directories.
func (t *Tree) comparePage(ctx context.Context, r reader, next *plan, a *pageLayout, number int, want *desiredDirectory) error {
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
		text = (&page{pages: a.storedPages, entries: p.entries}).encode()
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
