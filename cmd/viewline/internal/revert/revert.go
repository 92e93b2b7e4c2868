// Package revert returns a range of keys to an earlier state while the cluster serves.
//
// Prepare compares the old keys with the current ones, and saves the differences in a directory (plan.go,
// directory.go). Apply writes them in key order (apply.go), and needs only that directory. It fails if any selected key
// has changed since the revert began (exact.go, drift.go). An inexact revert leaves those keys instead (judge.go,
// deletions.go), and one that only creates absent keys counts the newer ones (kept.go). None may damage a table or a
// tree (structures.go). Undos and new plans derive from a saved revert (derive.go). delete.go saves and deletes
// in one transaction. docs/internals/REVERT.md explains the guarantees.
package revert

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/linked"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/txn"
)

var (
	// ErrNone means that a directory has no saved revert.
	ErrNone = errors.New("revert: there is no saved revert")
	// ErrDirectory means that a directory is in use, or belongs to another cluster or a newer release.
	ErrDirectory = errors.New("revert: cannot use the directory")
	// ErrOccupied is the cause of an ErrDirectory for a new plan.
	ErrOccupied = errors.New("already has a file")
	// ErrUndone is the cause of an ErrDirectory for a revert that was undone.
	ErrUndone = errors.New("was undone")
	// ErrDamaged means that a file of a saved revert is missing, truncated or altered.
	ErrDamaged = errors.New("revert: a saved file is damaged")
	// ErrDrift means that a revert has stopped because of another writer. Revert.Drift has the keys or, with
	// Mode.OnlyMissing, Revert.Kept.
	ErrDrift = errors.New("revert: other writers have changed selected keys")
	// ErrInconsistent means that a plan could damage a table or a tree, even without another writer.
	ErrInconsistent = errors.New("revert: the result could be inconsistent")
	// ErrStopped marks the error of a revert that has written some of its keys.
	ErrStopped = errors.New("revert: stopped after some of its transactions")
	// ErrPartial means that a directory lacks the state that an exact revert or a new plan needs.
	ErrPartial = errors.New("revert: the saved keys are not a complete snapshot")
	// ErrTooSlow means that a revert cannot tell which keys were changed while it scanned them.
	ErrTooSlow = errors.New("revert: keys change faster than the revert can follow them")
)

// Mode excludes keys from a plan.
type Mode struct {
	// OnlyMissing leaves all keys that exist. Apply fails if a table or a tree has been written since the old state.
	OnlyMissing bool `json:"only_missing,omitempty"`
	// KeepRenewed leaves the keys whose old expiry has passed.
	KeepRenewed bool `json:"keep_renewed,omitempty"`
}

// Options configure a revert.
type Options struct {
	// Mode is saved with a plan, so Open ignores it.
	Mode Mode
	// Inexact lets Apply leave the keys that others have changed. Without it or Mode.OnlyMissing, Apply succeeds only if
	// every selected key ends in its old state.
	Inexact bool
	// BatchBytes, if set, ends each transaction at the key that reaches this size.
	BatchBytes int64
	// Timeout limits each transaction, and each other wait for the cluster. The default is one minute.
	Timeout time.Duration
	// Progress, if set, receives a line of status. It must not block.
	Progress func(format string, arguments ...any)
	// IsRaw treats the keys of tables and trees like any others, as a delete does.
	IsRaw bool
	// Verb replaces "reverted" in those lines.
	Verb string
	// NotAtomic, if set, is called before Apply begins to write in several transactions.
	NotAtomic func()
	// KeysMax lowers the number of keys in a transaction.
	KeysMax int
	// ScannedKeysMax lowers the number of keys that a transaction scans, for tests.
	ScannedKeysMax int
}

// isExact reports whether a revert with a plan of this mode is exact.
func (o Options) isExact(mode Mode) bool {
	return !o.Inexact && !mode.OnlyMissing // rule: ExactByDefault
}

// Selection is the set of keys to revert.
type Selection struct {
	Within clerk.Range
	Skip   []clerk.Range
}

func (s Selection) contains(key string) bool {
	return s.Within.Contains(key) && !slices.ContainsFunc(s.Skip, func(r clerk.Range) bool { return r.Contains(key) })
}

// ranges returns the selected keys as ascending ranges.
func (s Selection) ranges() (ranges []clerk.Range) {
	rest := s.Within
	byStart := func(a, b clerk.Range) int { return cmp.Compare(a.From, b.From) }
	for _, skipped := range slices.SortedFunc(slices.Values(s.Skip), byStart) {
		if rest.To != "" && skipped.From >= rest.To {
			break
		}
		if skipped.From > rest.From {
			ranges = append(ranges, clerk.Range{From: rest.From, To: skipped.From})
		}
		if skipped.To == "" || (rest.To != "" && skipped.To >= rest.To) {
			return ranges
		}
		rest.From = max(rest.From, skipped.To)
	}
	return append(ranges, rest)
}

// Expiries counts the keys that cannot have their old value again, because its expiry has passed.
type Expiries struct {
	// Renewed counts those that existed when the revert began. They are part of Report.Delete, unless they are kept.
	Renewed int64 `json:"renewed,omitempty"`
	// Expired counts those that were absent then, and stay so.
	Expired int64 `json:"expired,omitempty"`
	// Lapsed counts those whose old expiry has passed between the plan and their transaction.
	Lapsed int64 `json:"lapsed,omitempty"`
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
	drift       Drift
	kept        Kept
	// written has the tables and trees of the plan, once CheckStructures has accepted it.
	written map[linked.Structure]bool
	// committed is the timestamp of the last transaction of this run.
	committed txn.Timestamp
	// isWatched is set while an exact revert relies on the watch, instead of a scan in its transaction.
	isWatched bool
	scanRuns  int
	// marked is the revert that MarkUndone has marked.
	marked *original
}

func newRevert(c *clerk.Clerk, d *directory, options Options) *Revert {
	options.Timeout = cmp.Or(options.Timeout, time.Minute)
	options.KeysMax = cmp.Or(options.KeysMax, txn.TxnKeysMax)
	options.ScannedKeysMax = cmp.Or(options.ScannedKeysMax, txn.TxnScannedKeysMax)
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
	r := newRevert(c, d, options)
	switch {
	case d.state.Undone:
		err = fmt.Errorf("%w: %s %w", ErrDirectory, path, ErrUndone)
	case r.IsExact() && !d.state.WholeTarget:
		err = d.partial()
	default:
		err = r.limitBatch()
	}
	if err == nil {
		err = r.resumeWatch(ctx)
	}
	if err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}

// resumeWatch continues where the previous run has stopped, and waits to learn whether the history reaches back there.
func (r *Revert) resumeWatch(ctx context.Context) error {
	s := &r.state
	if r.IsFinished() {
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

// IsExact reports whether Apply is exact.
func (r *Revert) IsExact() bool { return r.options.isExact(r.state.Mode) }

// Mode returns the mode of the plan.
func (r *Revert) Mode() Mode { return r.state.Mode }

// Expiries returns the counts of the keys whose old expiry has passed.
func (r *Revert) Expiries() Expiries { return r.state.Expiries }

// IsFinished reports whether Apply has nothing to write or to check.
func (r *Revert) IsFinished() bool {
	return r.state.Done() == r.state.Keys() && !r.IsExact()
}

// MayHaveWritten reports whether any run of the revert may have written a key.
func (r *Revert) MayHaveWritten() bool { return r.state.Sent > 0 }

// AllowsExact reports whether the revert and its undo can be exact, and can be planned again.
func (r *Revert) AllowsExact() (revert, undo bool) { return r.state.WholeTarget, r.state.WholeOrigin }

// UnusedSkips returns the ranges of Selection.Skip in which Prepare has found no key, old or current.
func (r *Revert) UnusedSkips() []clerk.Range { return r.unusedSkips }

// Outcome counts the keys that a finished revert has reverted, by action. It omits those of Expiries.Lapsed.
func (r *Revert) Outcome(ctx context.Context) (map[Action]int64, error) {
	s := &r.state
	counts := map[Action]int64{
		Create: s.Create - s.LapsedCreates, Replace: s.Replace - (s.Lapsed - s.LapsedCreates), Delete: s.Delete,
	}
	if s.Changed == 0 {
		return counts, nil
	}
	err := r.entries(s.Sent, union(), func(e entry, _ observation) error {
		if e.stage == stageLeft {
			counts[e.action()]--
		}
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
	// IsRenewed is set if the key is deleted because its old expiry has passed.
	IsRenewed bool
}

// Examples returns the first keys of the plan, and the first that were left to another writer.
func (r *Revert) Examples(limit int) (planned []Example, changed []string, err error) {
	defer r.pin.ExplainResult(&err)
	files := []stream{r.records(oldFile), r.records(currentFile), r.records(expiredFile)}
	err = merge(files, func(key string, found []observation) error {
		if c := (change{old: found[0].value, current: found[1].value}); c.old.present || c.current.present {
			planned = append(planned, Example{key, c.action(), found[2].present})
		}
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

// judgeAt returns the judge for keys that were read before a timestamp.
func (r *Revert) judgeAt(now txn.Timestamp) judge {
	s := &r.state
	return judge{began: s.Began, now: now, allKeys: s.AllKeys, inverted: s.Inverted, keepRenewed: s.KeepRenewed}
}

func clusterOf(c *clerk.Clerk) string { return fmt.Sprintf("%x", c.Cluster()) }

// now returns a new timestamp.
func (r *Revert) now(ctx context.Context) (txn.Timestamp, error) {
	ctx, cancel := context.WithTimeout(ctx, r.options.Timeout)
	defer cancel()
	return clerk.DoView(ctx, r.clerk, func(s *clerk.Snapshot) (txn.Timestamp, error) { return s.Timestamp(), nil })
}
