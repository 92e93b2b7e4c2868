package listing

import (
	"context"
	"sync"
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
	// Origin is stored as the origin of the tree, for Mirror.Origin. If empty, the stored origin is not changed.
	Origin string
}

// runLoader stores all directories, each after its parent, and adds their counts to a report.
func (m *Mirror) runLoader(ctx context.Context, source *Source, report Report, options LoadOptions) (Report, error) {
	if options.Workers <= 0 {
		options.Workers = 16
	}
	work := &loader{mirror: m, source: source, options: options, report: report, pending: []directoryRef{{id: m.top}}}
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
	mirror  *Mirror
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
		children, report, err := l.mirror.storeDirectory(ctx, l.source, next)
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
