package revert

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/admin/backup"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/txn"
)

// progressInterval is the time between two reports of a comparison.
const progressInterval = 200 * time.Millisecond

// Source is the state to return to.
type Source struct {
	at    txn.Timestamp
	store backup.Store // nil for the history
	chain []backup.Backup
	keys  stream // replaces both
}

// FromNothing returns a state without keys. A revert to it is a deletion that can be undone.
func FromNothing() Source { return Source{keys: union()} }

// FromHistory returns the cluster's own snapshot at a timestamp.
func FromHistory(at txn.Timestamp) Source { return Source{at: at} }

// FromBackup returns the state of a chain from Manifest.Until.
func FromBackup(store backup.Store, chain []backup.Backup) Source {
	return Source{at: chain[len(chain)-1].Timestamp, store: store, chain: chain}
}

// Prepare begins a revert, and saves its plan in a directory that has none. It writes no key. After an error, it leaves
// no files behind.
func Prepare(
	ctx context.Context, c *clerk.Clerk, path string, keys Selection, source Source, options Options,
) (*Revert, error) {
	initial := wholeState(c, keys, source.at)
	return prepare(ctx, c, path, initial, options, func(r *Revert, add func(change) error) error {
		r.state.WasEmpty = source.keys == nil
		r.unusedSkips = slices.Clone(keys.Skip)
		return r.compare(ctx, source, func(c change) error {
			if c.old.present && keys.contains(c.key) {
				r.state.WasEmpty = false
			}
			r.unusedSkips = slices.DeleteFunc(r.unusedSkips, func(s clerk.Range) bool { return s.Contains(c.key) })
			return add(c)
		})
	})
}

// wholeState returns the initial state of a revert that compares two complete states.
func wholeState(c *clerk.Clerk, keys Selection, at txn.Timestamp) state {
	s := newState(clusterOf(c), keys, at)
	s.AllKeys = true
	s.WholeTarget = true
	s.WholeOrigin = true
	return s
}

// planner calls add for the keys of the old and the current state, in ascending order.
type planner func(r *Revert, add func(change) error) error

func prepare(
	ctx context.Context, c *clerk.Clerk, path string, initial state, options Options, plan planner,
) (*Revert, error) {
	initial.Mode = options.Mode
	initial.PlannedExact = options.isExact(options.Mode)
	initial.WholeSource = initial.WholeTarget && initial.OnlyMissing
	initial.WholeTarget = initial.WholeTarget && !initial.OnlyMissing
	d, err := createDirectory(path, initial)
	if err != nil {
		return nil, err
	}
	r := newRevert(c, d, options)
	if err := r.pin.Explain(r.begin(ctx, plan)); err != nil {
		r.Discard()
		return nil, err
	}
	return r, nil
}

// Discard is Close for a revert that has written nothing. It removes the files.
func (r *Revert) Discard() {
	r.deletions.stop()
	r.remove()
}

func (r *Revert) begin(ctx context.Context, plan planner) (err error) {
	if r.state.Began, err = r.now(ctx); err != nil {
		return err
	}
	r.deletions.logWrites(r.state.Began)
	r.deletions.start(ctx, r.clerk, coverage{mark: r.state.Began})
	scratch := r.path(scratchDirectory)
	if err := os.Mkdir(scratch, 0o700); err != nil {
		return err
	}
	names := []string{oldFile, currentFile, sameFile, expiredFile}
	if r.state.OnlyMissing {
		names = append(names, unusedFile)
	}
	err = r.writeRecords(names, func(files exportFiles) error { return r.writePlan(ctx, plan, files) })
	if err := errors.Join(err, os.RemoveAll(scratch)); err != nil {
		return err
	}
	r.state.Timestamp = cmp.Or(r.state.Timestamp, r.state.Began) // FromNothing has no time
	if err := r.limitBatch(); err != nil {
		return err
	}
	return r.save()
}

// writePlan saves the selected keys, and counts those that differ.
func (r *Revert) writePlan(ctx context.Context, plan planner, files exportFiles) error {
	s := &r.state
	keys := s.selection()
	counts := map[Action]*int64{Create: &s.Create, Replace: &s.Replace, Delete: &s.Delete}
	var total size
	var compared int64
	var shown time.Time
	err := plan(r, func(c change) (err error) {
		compared++
		if time.Since(shown) >= progressInterval {
			shown = time.Now()
			r.options.Progress("compared %d keys; %d differ", compared, total.keys)
		}
		if ctx.Err() != nil || !keys.contains(c.key) {
			return ctxerr.Cause(ctx)
		}
		s.Scanned.add(c)
		if c.old, err = r.chooseValue(c, files); err != nil {
			return err
		}
		if c.old.equals(c.current) {
			return files.add(sameFile, c.key, c.old)
		}
		total.add(c)
		*counts[c.action()]++
		return errors.Join(files.add(oldFile, c.key, c.old), files.add(currentFile, c.key, c.current))
	})
	s.Atomic = total.keys <= int64(r.options.KeysMax) && total.bytes() <= txn.TxnBytesMax
	return err
}

// chooseValue returns the value that a key is to have. It saves an old value that it does not choose, and counts one
// that has expired.
func (r *Revert) chooseValue(c change, files exportFiles) (chosen value, _ error) {
	s := &r.state
	switch {
	case s.OnlyMissing && (c.current.present || c.isExcluded): // rule: OnlyMissing
		return c.current, files.add(unusedFile, c.key, c.old)
	case !c.old.hasExpired(s.Began) || c.old.equals(c.current):
		return r.withoutLowering(c), nil
	case c.current.present:
		s.Renewed++
	default:
		s.Expired++
	}
	if r.judgeAt(s.Began).keeps(c) {
		chosen = c.current
	}
	return chosen, files.add(expiredFile, c.key, c.old)
}

// compare passes each key that exists in the source or in the cluster to add.
func (r *Revert) compare(ctx context.Context, source Source, add func(change) error) error {
	scratch := r.path(scratchDirectory)
	var last txn.Timestamp
	old := func(emit func(clerk.Object) error) error { return r.readOld(ctx, source, scratch, emit) }
	current := func(emit func(clerk.Object) error) (err error) {
		last, err = r.readCurrent(ctx, r.state.Began, emit)
		return err
	}
	if err := join(old, current, add); err != nil || last == r.state.Began {
		return err
	}
	// In a later snapshot, only the watch can tell a new deletion from one that is to be reverted.
	limited, cancel := context.WithTimeout(ctx, r.options.Timeout)
	defer cancel()
	covered, err := r.deletions.await(limited, last)
	if covered.gap {
		return ErrTooSlow
	} else if err != nil {
		return err
	}
	log, err := r.deletions.drainWrites(limited, last)
	if len(log.writes) > 0 && log.writes[0].Timestamp <= last { // rule: OriginIsOneSnapshot
		r.state.WholeOrigin = false
	}
	return err
}

func (r *Revert) readOld(ctx context.Context, source Source, scratch string, emit func(clerk.Object) error) error {
	if source.keys != nil {
		return source.keys(emit)
	}
	within := r.state.selection().Within
	if source.store != nil {
		progress := func(files, of int) { r.options.Progress("read %d of %d files of the backup", files, of) }
		return backup.ReadSorted(ctx, source.store, source.chain, within, scratch, progress, emit)
	}
	files := backup.NewDirectory(scratch)
	defer files.Close()
	options := backup.SnapshotOptions{
		Timeout:  r.options.Timeout,
		Progress: func(p backup.Progress) { r.options.Progress("read %d old keys", p.Objects) },
	}
	limited, cancel := context.WithTimeout(ctx, r.options.Timeout) // only for the timestamp
	defer cancel()
	return r.clerk.ViewAt(limited, source.at, func(s *clerk.Snapshot) error {
		return backup.ExportSnapshot(ctx, s, within, files, options, emit)
	})
}

// readCurrent scans the keys as of a timestamp. If the shards drop that snapshot, it continues with newer ones, which
// differ only in keys that will not be written. It returns the timestamp of the last.
func (r *Revert) readCurrent(
	ctx context.Context, at txn.Timestamp, emit func(clerk.Object) error,
) (txn.Timestamp, error) {
	scanning, stall := backup.WithStallTimer(ctx, r.options.Timeout)
	defer stall.Close()
	rest := r.state.selection().Within
	var last txn.Timestamp
	scan := func(s *clerk.Snapshot) error {
		last = s.Timestamp()
		for object, err := range s.Scan(scanning, rest, clerk.ScanOptions{}) {
			if err != nil {
				return err
			}
			stall.Pause()
			if err := emit(object); err != nil {
				return err
			}
			stall.Restart()
			rest.From = txn.Successor(object.OID)
		}
		return nil
	}
	err := r.clerk.ViewAt(scanning, at, scan)
	for errors.Is(err, clerk.ErrSnapshotTooOld) {
		err = r.clerk.View(scanning, scan)
	}
	return last, stall.Explain(err)
}
