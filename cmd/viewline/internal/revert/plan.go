package revert

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/dump"
	"github.com/viewline/viewline/internal/backup"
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
}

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
	initial := newState(clusterOf(c), keys, source.at)
	return prepare(ctx, c, path, initial, options, func(r *Revert, add func(change) error) error {
		r.state.WasEmpty = true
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

// PrepareUndo is Prepare for the inverse of the revert in the directory of. It covers the keys which that may have
// written, and expects them to have the values that it wrote.
func PrepareUndo(ctx context.Context, c *clerk.Clerk, path, of string, options Options) (*Revert, error) {
	earlier, err := openDirectory(ctx, of, clusterOf(c))
	if err != nil {
		return nil, err
	}
	defer earlier.close()
	initial := newState(clusterOf(c), earlier.state.selection(), earlier.state.Began)
	absolute, err := filepath.Abs(of)
	if err != nil {
		return nil, err
	}
	initial.Undoes = &original{Path: []byte(absolute), Sent: earlier.state.Sent}
	return prepare(ctx, c, path, initial, options, func(_ *Revert, add func(change) error) error {
		return earlier.written(func(c change) error { return add(change{key: c.key, old: c.current, current: c.old}) })
	})
}

// planner calls add for the keys that may differ, in ascending order.
type planner func(r *Revert, add func(change) error) error

func prepare(
	ctx context.Context, c *clerk.Clerk, path string, initial state, options Options, plan planner,
) (*Revert, error) {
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
	limited, cancel := context.WithTimeout(ctx, r.options.Timeout)
	defer cancel()
	if r.state.Began, err = timestamp(limited, r.clerk); err != nil {
		return err
	}
	r.deletions.start(ctx, r.clerk, coverage{mark: r.state.Began})
	err = r.writeRecords(oldFile, func(old dump.Writer) error {
		return r.writeRecords(currentFile, func(current dump.Writer) error {
			return r.writePlan(ctx, plan, old, current)
		})
	})
	if err != nil {
		return err
	}
	return r.save()
}

// writePlan saves and counts the keys that differ.
func (r *Revert) writePlan(ctx context.Context, plan planner, old, current dump.Writer) error {
	s := &r.state
	keys := s.selection()
	counts := map[Action]*int64{Create: &s.Create, Replace: &s.Replace, Delete: &s.Delete}
	var total size
	var compared int64
	var shown time.Time
	err := plan(r, func(c change) error {
		compared++
		if time.Since(shown) >= progressInterval {
			shown = time.Now()
			r.options.Progress("compared %d keys; %d differ", compared, total.keys)
		}
		if c.old.hasExpired(s.Began) {
			c.old = value{}
		}
		if ctx.Err() != nil || !keys.contains(c.key) || c.old.equals(c.current) {
			return ctxerr.Cause(ctx)
		}
		total.add(c)
		*counts[c.action()]++
		return errors.Join(writeValue(old, c.key, c.old), writeValue(current, c.key, c.current))
	})
	s.Atomic = total.keys <= int64(r.options.KeysMax) && total.bytes() <= txn.TxnBytesMax
	return err
}

func writeValue(file dump.Writer, key string, v value) error {
	if !v.present {
		return nil
	}
	return file.Write(dump.Record{Key: key, Value: v.bytes, Expires: v.expires})
}

// compare passes each key that exists in the source or in the cluster to add.
func (r *Revert) compare(ctx context.Context, source Source, add func(change) error) (err error) {
	scratch := r.path(scratchDirectory)
	if err := os.Mkdir(scratch, 0o700); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(scratch)) }()
	var last txn.Timestamp
	old := func(emit func(clerk.Object) error) error { return r.readOld(ctx, source, scratch, emit) }
	current := func(emit func(clerk.Object) error) (err error) {
		last, err = r.readCurrent(ctx, emit)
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
	}
	return err
}

func (r *Revert) readOld(ctx context.Context, source Source, scratch string, emit func(clerk.Object) error) error {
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

// readCurrent scans the keys as of the revert's start. If the shards drop that snapshot, it continues with newer ones,
// which differ only in keys that will not be written. It returns the timestamp of the last.
func (r *Revert) readCurrent(ctx context.Context, emit func(clerk.Object) error) (txn.Timestamp, error) {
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
	err := r.clerk.ViewAt(scanning, r.state.Began, scan)
	for errors.Is(err, clerk.ErrSnapshotTooOld) {
		err = r.clerk.View(scanning, scan)
	}
	return last, stall.Explain(err)
}
