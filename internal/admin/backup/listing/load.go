package listing

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/viewline/viewline/clerk"
)

// Report has the counts of a load or a verification.
type Report struct {
	Directories  int   `json:"directories"`
	Files        int   `json:"files"`
	Links        int   `json:"links"`
	Bytes        int64 `json:"bytes"`
	Skipped      int   `json:"skipped"` // entries of an unsupported kind
	Removed      int   `json:"removed"` // stored entries that no longer exist in the directory
	Transactions int   `json:"transactions"`
	// Snapshots is the number of successive snapshots that a verification used.
	Snapshots int `json:"snapshots,omitempty"`
}

// Entries returns the number of processed entries, including the root. When all are processed, it is Source.Count.
func (r Report) Entries() int { return r.Directories + r.Files + r.Links }

func (r *Report) add(other Report) {
	r.Directories += other.Directories
	r.Files += other.Files
	r.Links += other.Links
	r.Bytes += other.Bytes
	r.Skipped += other.Skipped
	r.Removed += other.Removed
	r.Transactions += other.Transactions
}

// LoadOptions configure a load; the zero value is valid.
type LoadOptions struct {
	// Workers is the number of directories that are stored concurrently; default 16.
	Workers int
	// Progress is called with the counts after each directory, never concurrently; may be nil.
	Progress func(Report)
	// Origin is stored as the origin of the tree, for Tree.Origin. If empty, the stored origin is not changed.
	Origin string
}

// Load makes the stored tree equal to that in the file system: it writes what differs, removes what no longer
// exists, and writes nothing if there is no difference. It may be interrupted at any time and run again.
func (t *Tree) Load(ctx context.Context, source *Source, options LoadOptions) (Report, error) {
	var report Report
	id, err := t.ensureRoot(ctx, &report)
	if err == nil {
		err = t.setOrigin(ctx, options.Origin, &report)
	}
	if err != nil {
		return report, err
	}
	return runLoader(ctx, t.storeDirectory, source, id, report, options)
}

// storeFunc updates one stored directory, and returns its subdirectories.
type storeFunc func(context.Context, *Source, directoryRef) ([]directoryRef, Report, error)

// runLoader stores all directories, each after its parent, and adds their counts to a report.
func runLoader(ctx context.Context, store storeFunc, source *Source, root string, report Report, options LoadOptions) (Report, error) {
	if options.Workers <= 0 {
		options.Workers = 16
	}
	work := &loader{store: store, source: source, options: options, report: report, pending: []directoryRef{{id: root}}}
	work.changed = sync.NewCond(&work.mu)
	var workers sync.WaitGroup
	for range options.Workers {
		workers.Go(func() { work.run(ctx) })
	}
	workers.Wait()
	return work.report, work.err
}

// directoryRef identifies a directory by its path in the source and its ID in the store. The ID in a Mirror is the path
// of its node.
type directoryRef struct{ path, id string }

// loader is the state that the workers of a load share.
type loader struct {
	store   storeFunc
	source  *Source
	options LoadOptions

	mu      sync.Mutex
	changed *sync.Cond
	pending []directoryRef // at most one for each directory of the source
	active  int
	report  Report
	err     error
}

func (l *loader) run(ctx context.Context) {
	for {
		next, ok := l.take()
		if !ok {
			return
		}
		children, report, err := l.store(ctx, l.source, next)
		l.finish(children, report, err)
	}
}

func (l *loader) take() (directoryRef, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(l.pending) == 0 && l.active > 0 && l.err == nil {
		l.changed.Wait()
	}
	if len(l.pending) == 0 || l.err != nil {
		return directoryRef{}, false
	}
	last := len(l.pending) - 1
	next := l.pending[last]
	l.pending = l.pending[:last]
	l.active++
	return next, true
}

func (l *loader) finish(children []directoryRef, report Report, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.active--
	l.pending = append(l.pending, children...)
	l.report.add(report)
	if l.err == nil {
		l.err = err
	}
	if l.options.Progress != nil && err == nil {
		l.options.Progress(l.report)
	}
	l.changed.Broadcast()
}

// storeDirectory updates one stored directory, in one transaction for each page that differs, and returns its
// subdirectories.
func (t *Tree) storeDirectory(ctx context.Context, source *Source, at directoryRef) ([]directoryRef, Report, error) {
	entries, skipped, err := source.list(ctx, at.path)
	if err != nil {
		return nil, Report{}, err
	}
	report := countEntries(entries)
	report.Directories, report.Skipped = 1, skipped
	want, err := newDesiredDirectory(entries)
	if err != nil {
		return nil, report, err
	}
	for number := 0; ; {
		var arranged *pageLayout
		var next *plan
		err := t.clerk.View(ctx, func(s *clerk.Snapshot) (err error) {
			arranged, number, next, err = t.firstDifference(ctx, s, at.id, number, want)
			return err
		})
		if err != nil {
			return nil, report, fmt.Errorf("tree: %s: %w", at.path, err)
		}
		if next == nil {
			return childrenOf(arranged.pages, at), report, nil
		}
		if err := t.dropDirectories(ctx, next.droppedDirs, &report); err != nil {
			return nil, report, err
		}
		err = t.clerk.Update(ctx, func(tx *clerk.Txn) (err error) {
			arranged, next, err = t.storePage(ctx, tx, at.id, number, want)
			return err
		})
		switch {
		case errors.Is(err, errPlanOutdated):
			continue
		case err != nil:
			return nil, report, fmt.Errorf("tree: %s: %w", at.path, err)
		}
		if len(next.writes) > 0 {
			report.Transactions++
			report.Removed += next.removed
		}
		number++
		if number == len(arranged.pages) {
			return childrenOf(arranged.pages, at), report, nil
		}
	}
}

// countEntries counts files and links; directories are counted when they are stored.
func countEntries(entries []sourceEntry) Report {
	var report Report
	for _, e := range entries {
		switch e.kind {
		case File:
			report.Files++
			report.Bytes += e.size
		case Link:
			report.Links++
		case Directory:
		}
	}
	return report
}

// firstDifference returns the plan for the first page, starting at from, that must be changed, or nil if there is
// none.
func (t *Tree) firstDifference(ctx context.Context, r reader, id string, from int, want *desiredDirectory) (*pageLayout, int, *plan, error) {
	arranged, err := t.arrange(ctx, r, id, want)
	if err != nil {
		return nil, from, nil, err
	}
	// Another client may have shrunk the directory, and pages must be added without a gap.
	for number := min(from, arranged.storedPages); number < len(arranged.pages); number++ {
		next, err := t.planPage(ctx, r, arranged, number, want)
		if err != nil || !next.empty() {
			return arranged, number, next, err
		}
	}
	return arranged, len(arranged.pages), nil, nil
}

func childrenOf(pages []*page, at directoryRef) []directoryRef {
	var children []directoryRef
	for _, p := range pages {
		for _, e := range p.entries {
			if e.kind == Directory {
				children = append(children, directoryRef{path: path.Join(at.path, e.name), id: e.id})
			}
		}
	}
	return children
}

// errPlanOutdated means that the directory has changed since the plan was made: a subdirectory to be dropped is not
// empty, or the page no longer exists.
var errPlanOutdated = errors.New("tree: directory changed meanwhile")

// storePage writes a page that differs, in a transaction, and returns what it changed.
func (t *Tree) storePage(ctx context.Context, tx *clerk.Txn, id string, number int, want *desiredDirectory) (*pageLayout, *plan, error) {
	arranged, err := t.arrange(ctx, tx, id, want)
	if err != nil {
		return nil, nil, err
	}
	if number > arranged.storedPages || number >= len(arranged.pages) {
		return nil, nil, errPlanOutdated
	}
	next, err := t.planPage(ctx, tx, arranged, number, want)
	if err != nil {
		return nil, nil, err
	}
	for _, directory := range next.droppedDirs {
		values, err := tx.GetMulti(ctx, t.oid(directory))
		if err != nil {
			return nil, nil, err
		}
		if values[0].Present {
			return nil, nil, errPlanOutdated
		}
	}
	for _, oid := range slices.Sorted(maps.Keys(next.writes)) {
		if text := next.writes[oid]; text == nil {
			err = errors.Join(err, tx.Delete(oid))
		} else {
			err = errors.Join(err, tx.Put(oid, text))
		}
	}
	return arranged, next, err
}

// putIfDifferent writes a key unless it already has that value.
func (p *plan) putIfDifferent(oid string, text []byte, stored clerk.Value) {
	if !stored.Present || !bytes.Equal(stored.Bytes, text) {
		p.writes[oid] = text
	}
}

// dropDirectories removes stored directories with their content, deepest first, so that an interrupted run leaves
// no unreachable keys.
func (t *Tree) dropDirectories(ctx context.Context, ids []string, report *Report) error {
	for _, id := range ids {
		var pages []*page
		err := t.clerk.View(ctx, func(s *clerk.Snapshot) (err error) {
			pages, err = t.pages(ctx, s, id)
			return err
		})
		if err != nil {
			return err
		}
		var below []string
		for _, p := range pages {
			for _, e := range p.entries {
				if e.kind == Directory {
					below = append(below, e.id)
				}
			}
		}
		if err := t.dropDirectories(ctx, below, report); err != nil {
			return err
		}
		// Remove the last page first, because page 0 contains the number of pages.
		for number := len(pages) - 1; number >= 0; number-- {
			if err := t.clerk.Update(ctx, func(tx *clerk.Txn) error { return t.dropPage(ctx, tx, id, number) }); err != nil {
				return err
			}
			report.Transactions++
		}
	}
	return nil
}

// dropPage removes a directory's last page and the files on it.
func (t *Tree) dropPage(ctx context.Context, tx *clerk.Txn, id string, number int) error {
	pages, err := t.pages(ctx, tx, id)
	if err != nil || number >= len(pages) {
		return err
	}
	if number != len(pages)-1 {
		return fmt.Errorf("tree: directory %s grew while it was removed", id)
	}
	for _, e := range pages[number].entries {
		if e.kind != Directory {
			err = errors.Join(err, tx.Delete(t.oid(e.id)))
		}
	}
	if number > 0 {
		pages[0].pages = number
		err = errors.Join(err, tx.Put(t.pageOID(id, 0), pages[0].encode()))
	}
	return errors.Join(err, tx.Delete(t.pageOID(id, number)))
}

// originOID returns the oid of the tree's origin. It cannot be that of an entry, whose ids are hexadecimal.
func (t *Tree) originOID() string { return "tree/" + t.name + "/origin" }

// Origin returns where the stored tree was loaded from, according to LoadOptions.Origin, or "" if that is unknown.
func (t *Tree) Origin(ctx context.Context) (string, error) {
	values, err := t.clerk.GetMulti(ctx, t.originOID())
	if err != nil || !values[0].Present {
		return "", err
	}
	quoted, ok := strings.CutPrefix(strings.TrimSuffix(string(values[0].Bytes), "\n"), "origin ")
	origin, err := strconv.Unquote(quoted)
	if !ok || err != nil {
		return "", fmt.Errorf("%w: %.40q is not an origin", ErrFormat, values[0].Bytes)
	}
	return origin, nil
}

// setOrigin writes the origin only if it differs, so that loading an unchanged tree writes nothing.
func (t *Tree) setOrigin(ctx context.Context, origin string, count *Report) error {
	if origin == "" {
		return nil
	}
	if stored, err := t.Origin(ctx); err != nil || stored == origin {
		return err
	}
	count.Transactions++
	return t.clerk.Update(ctx, func(tx *clerk.Txn) error {
		return tx.Put(t.originOID(), fmt.Appendf(nil, "origin %s\n", strconv.Quote(origin)))
	})
}
