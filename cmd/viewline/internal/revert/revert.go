// Package revert returns a range of keys to an earlier state while the cluster serves.
//
// Prepare compares the old keys with the current ones, and saves the differences in a directory (plan.go,
// directory.go). Apply writes them in key order (apply.go), and needs only that directory. It leaves every key that has
// changed since the revert began (judge.go, deletions.go). docs/internals/REVERT.md explains the guarantees.
package revert

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/sentinel"
	"github.com/viewline/viewline/txn"
)

var (
	// ErrNone means that a directory has no saved revert.
	ErrNone = sentinel.New("revert: there is no saved revert")
	// ErrDirectory means that a directory is in use, or belongs to another cluster or a newer release.
	ErrDirectory = sentinel.New("revert: cannot use the directory")
	// ErrDamaged means that a file of a saved revert is missing, truncated or altered.
	ErrDamaged = sentinel.New("revert: a saved file is damaged")
	// ErrTooSlow means that Prepare cannot tell which keys were deleted while it ran.
	ErrTooSlow = sentinel.New("revert: keys change faster than the revert can follow them")
)

// Options configure a revert.
type Options struct {
	// Timeout limits each transaction, and each other wait for the cluster. The default is one minute.
	Timeout time.Duration
	// Progress, if set, receives a line of status. It must not block.
	Progress func(format string, arguments ...any)
	// NotAtomic, if set, is called before Apply begins to write in several transactions.
	NotAtomic func()
	// KeysMax lowers the number of keys in a transaction, for tests.
	KeysMax int
}

// Selection is the set of keys to revert.
type Selection struct {
	Within clerk.Range
	Skip   []clerk.Range
}

func (s Selection) contains(key string) bool {
	return s.Within.Contains(key) && !slices.ContainsFunc(s.Skip, func(r clerk.Range) bool { return r.Contains(key) })
}

// Report describes the plan of a revert, and its progress over all runs.
type Report struct {
	// Timestamp is that of the old state. No key that has changed after Began is written.
	Timestamp txn.Timestamp `json:"timestamp,string"`
	Began     txn.Timestamp `json:"began,string"`
	// Create, Replace and Delete count the keys that differ from the old state.
	Create  int64 `json:"create"`
	Replace int64 `json:"replace"`
	Delete  int64 `json:"delete"`
	// WasEmpty is set if the old state has none of the selected keys.
	WasEmpty bool `json:"was_empty,omitempty"`
	// Atomic is set if one transaction writes all of them.
	Atomic bool `json:"atomic"`
	// Reverted counts those that have their old state again, and Changed those that were left to another writer.
	Reverted int64 `json:"reverted"`
	Changed  int64 `json:"changed"`
	// Gap is set if the revert may have missed deletions. Unverified counts the absent keys that it has created since,
	// without evidence that nobody had deleted them.
	Gap        bool  `json:"gap"`
	Unverified int64 `json:"unverified"`
}

// Keys returns the number of keys in the plan.
func (r Report) Keys() int64 { return r.Create + r.Replace + r.Delete }

// Done returns the number of keys, from the start of the plan, whose outcome is known.
func (r Report) Done() int64 { return r.Reverted + r.Changed }

// Revert is a saved revert. It must be used by one goroutine, and closed.
type Revert struct {
	*directory
	clerk     *clerk.Clerk
	options   Options
	deletions *deletions

	unusedSkips []clerk.Range
}

func newRevert(c *clerk.Clerk, d *directory, options Options) *Revert {
	options.Timeout = cmp.Or(options.Timeout, time.Minute)
	options.KeysMax = cmp.Or(options.KeysMax, txn.TxnKeysMax)
	if options.Progress == nil {
		options.Progress = func(string, ...any) {}
	}
	if options.NotAtomic == nil {
		options.NotAtomic = func() {}
	}
	return &Revert{
		directory: d, clerk: c, options: options,
		deletions: newDeletions(d.state.selection(), deletionBytesMax),
	}
}

// Open verifies and returns the revert that is saved in a directory.
func Open(ctx context.Context, c *clerk.Clerk, path string, options Options) (*Revert, error) {
	d, err := openDirectory(ctx, path, clusterOf(c))
	if err != nil {
		return nil, err
	}
	if d.state.Undone {
		d.close()
		return nil, fmt.Errorf("%w: %s was undone; begin a new revert, or import its %s", ErrDirectory, path, oldFile)
	}
	r := newRevert(c, d, options)
	if err := r.resumeWatch(ctx); err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}

// MarkUndone must precede the Apply of an undo, and has no effect on other reverts. It makes Open refuse the original
// revert, if that is still in its directory.
func (r *Revert) MarkUndone(ctx context.Context) error {
	of := r.state.Undoes
	if of == nil {
		return nil
	}
	r.state.Undoes = nil // Apply saves this
	d, err := openDirectory(ctx, string(of.Path), r.state.Cluster)
	if errors.Is(err, ErrNone) || errors.Is(err, ErrDamaged) { // it cannot be resumed anyway
		return nil
	} else if err != nil {
		return err
	}
	defer d.close()
	if d.state.Began != r.state.Timestamp { // another revert has reused the directory
		return nil
	}
	if d.state.Sent != of.Sent {
		return fmt.Errorf("%w: %s has continued since this undo was saved; begin a new undo", ErrDirectory, d.name)
	}
	d.state.Undone = true
	return d.pin.Explain(d.writeState())
}

// resumeWatch continues where the previous run has stopped, and waits to learn whether the history reaches back there.
func (r *Revert) resumeWatch(ctx context.Context) error {
	s := &r.state
	if s.Done() == s.Keys() {
		return nil
	}
	r.deletions.pass(string(s.LastKey))
	err := r.keys(deletedFile)(func(deleted clerk.Object) error {
		r.deletions.load(deleted.OID, deleted.Version)
		return nil
	})
	if err != nil {
		return r.pin.Explain(err)
	}
	r.deletions.start(ctx, r.clerk, coverage{mark: s.Watched, gap: s.Gap})
	ctx, cancel := context.WithTimeout(ctx, r.options.Timeout)
	defer cancel()
	covered, err := r.deletions.await(ctx, s.Watched+1)
	s.Gap = covered.gap
	return err
}

// Report returns the plan and the progress.
func (r *Revert) Report() Report { return r.state.Report }

// UnusedSkips returns the ranges of Selection.Skip in which Prepare has found no key, old or current.
func (r *Revert) UnusedSkips() []clerk.Range { return r.unusedSkips }

// Outcome counts the keys that a finished revert has reverted, by action.
func (r *Revert) Outcome(ctx context.Context) (map[Action]int64, error) {
	if s := r.Report(); s.Changed == 0 {
		return map[Action]int64{Create: s.Create, Replace: s.Replace, Delete: s.Delete}, nil
	}
	counts := map[Action]int64{}
	err := r.written(func(c change) error {
		counts[c.action()]++
		return ctxerr.Cause(ctx)
	})
	return counts, err
}

// Close releases the directory.
func (r *Revert) Close() {
	r.deletions.stop()
	r.close()
}

// Example is a key of the plan.
type Example struct {
	Key    string
	Action Action
}

// Examples returns the first keys of the plan, and the first that were left to another writer.
func (r *Revert) Examples(limit int) (planned []Example, changed []string, err error) {
	defer r.pin.ExplainResult(&err)
	err = r.changes(func(c change) error {
		planned = append(planned, Example{c.key, c.action()})
		return stopIf(len(planned) == limit)
	})
	if err := ignoreStop(err); err != nil {
		return nil, nil, err
	}
	err = r.keys(ChangedFile)(func(object clerk.Object) error {
		changed = append(changed, object.OID)
		return stopIf(len(changed) == limit)
	})
	return planned, changed, ignoreStop(err)
}

// save makes the progress durable, with the deletions that the watch has seen.
func (r *Revert) save() error {
	deleted, covered := r.deletions.drain()
	if err := r.appendKeys(deletedFile, deleted); err != nil {
		return err
	}
	r.state.Watched = covered.mark
	r.state.Gap = covered.gap
	return r.writeState()
}

func clusterOf(c *clerk.Clerk) string { return fmt.Sprintf("%x", c.Cluster()) }

func timestamp(ctx context.Context, c *clerk.Clerk) (txn.Timestamp, error) {
	return clerk.DoView(ctx, c, func(s *clerk.Snapshot) (txn.Timestamp, error) { return s.Timestamp(), nil })
}
