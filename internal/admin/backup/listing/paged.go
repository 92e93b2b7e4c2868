package listing

import (
	"context"
	"errors"
	"fmt"

	"github.com/viewline/viewline/clerk"
)

// ErrName means that the name is not valid for a listing.
var ErrName = errors.New("tree: bad name")

// pagedListing is the name of a listing in the paged format.
type pagedListing string

func (t pagedListing) rootOID() string { return "tree/" + string(t) }

func (t pagedListing) oid(id string) string { return "tree/" + string(t) + "/" + id }

// pageOID returns the oid of page n of a directory; page 0 is the directory itself.
func (t pagedListing) pageOID(id string, n int) string {
	if n == 0 {
		return t.oid(id)
	}
	return fmt.Sprintf("%s/%d", t.oid(id), n)
}

// pagesPerRead is the number of pages in one read. Each has up to 1 MiB, and the response must fit into one message.
const pagesPerRead = 16

// pages reads all pages of a directory, or returns none if it is not stored.
func (t pagedListing) pages(ctx context.Context, r clerk.Reader, id string) ([]*page, error) {
	values, err := r.GetMulti(ctx, t.pageOID(id, 0))
	if err != nil || !values[0].Present {
		return nil, err
	}
	first, err := decodePage(values[0].Bytes)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", t.oid(id), err)
	}
	pages := []*page{first}
	for n := 1; n < first.pages; n += pagesPerRead {
		var oids []string
		for number := n; number < min(n+pagesPerRead, first.pages); number++ {
			oids = append(oids, t.pageOID(id, number))
		}
		if pages, err = appendPages(ctx, r, pages, oids); err != nil {
			return nil, err
		}
	}
	return pages, nil
}

func appendPages(ctx context.Context, r clerk.Reader, pages []*page, oids []string) ([]*page, error) {
	values, err := r.GetMulti(ctx, oids...)
	if err != nil {
		return nil, err
	}
	for i, value := range values {
		if !value.Present {
			return nil, fmt.Errorf("%w: page %s is missing", ErrFormat, oids[i])
		}
		next, err := decodePage(value.Bytes)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", oids[i], err)
		}
		pages = append(pages, next)
	}
	return pages, nil
}

// lookup finds an entry among a directory's pages.
func lookup(pages []*page, name string) (entry, bool) {
	for _, p := range pages {
		if at, found := p.find(name); found {
			return p.entries[at], true
		}
	}
	return entry{}, false
}

// ErrNoTree means that no tree with that name is stored.
var ErrNoTree = errors.New("tree: no such tree")

// root reads the id of the tree's top directory.
func (t pagedListing) root(ctx context.Context, r *clerk.Snapshot) (string, error) {
	values, err := r.GetMulti(ctx, t.rootOID())
	if err != nil {
		return "", err
	}
	if !values[0].Present {
		return "", fmt.Errorf("%w: %q", ErrNoTree, t)
	}
	return decodeRoot(values[0].Bytes)
}
