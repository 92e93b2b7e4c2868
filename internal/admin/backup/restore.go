package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/admin/backup/bulk"
	"github.com/viewline/viewline/internal/parts/callopt"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

var (
	// ErrDiffers means that the restored cluster does not match the backup.
	ErrDiffers = errors.New("backup: the cluster differs from the backup")
	// ErrClock means that the cluster issues timestamps below the backup's, and could not be moved past it.
	ErrClock = errors.New("backup: the coordinator's clock is behind the backup")
)

// commitTimeout is how long a restore waits for a shard without a primary.
const commitTimeout = time.Minute

// RestoreOptions configure Restore.
type RestoreOptions struct {
	// ResetHistory makes the cluster issue only timestamps above a floor, and discard all old versions. Restore calls it before the
	// first write and after the last. nil: the cluster keeps its history.
	ResetHistory func(ctx context.Context, floor txn.Timestamp) error
	// Progress is called after each file, if it is not nil. It must not block.
	Progress func(RestoreProgress)
	// Admit, if set, is called with the chain of backups before the first write. Its error ends the restore.
	Admit func([]Backup) error
	// indexBytes replaces indexBytesMax in tests.
	indexBytes int
}

// RestoreProgress says how many files of how many were verified or written.
type RestoreProgress struct {
	Files, Of int
	Writing   bool
}

// Restored describes the result of a restore.
type Restored struct {
	Timestamp txn.Timestamp `json:"timestamp,string"`
	Time      time.Time     `json:"time"`
	Objects   int64         `json:"objects"` // keys in the restored cluster
}

// restore is a call of Restore.
type restore struct {
	options RestoreOptions
	clerk   *clerk.Clerk
	store   Store
	files   []File
	loader  *bulk.Writer
	result  Restored
}

// Restore replaces the contents of a cluster by the newest backup at or before a timestamp, and compares the two. It changes nothing
// unless all files of that backup are intact. No other client may write meanwhile.
func Restore(ctx context.Context, c *clerk.Clerk, store Store, at txn.Timestamp, options RestoreOptions) (*Restored, error) {
	chain, err := ReadChain(ctx, store, at)
	if err == nil && options.Admit != nil {
		err = options.Admit(chain)
	}
	if err != nil {
		return nil, err
	}
	newest := chain[len(chain)-1]
	r := &restore{
		options: options, clerk: c, store: store, files: filesOf(chain), loader: bulk.NewWriter(ctx, c, commitTimeout),
		result: Restored{Timestamp: newest.Timestamp, Time: newest.Time},
	}
	err = r.run(ctx)
	if err = cmp.Or(err, r.loader.Close()); err != nil {
		return nil, err
	}
	if err := r.resetHistory(ctx); err != nil {
		return nil, err
	}
	return &r.result, nil
}

// run reads the files twice: to verify and index them, and to write the final values.
func (r *restore) run(ctx context.Context) error {
	x := newIndex("", cmp.Or(r.options.indexBytes, indexBytesMax))
	defer x.close()
	if err := x.build(ctx, r.store, r.files, r.progress(false)); err != nil {
		return err
	}
	if err := r.clear(ctx); err != nil {
		return err
	}
	if err := r.write(ctx, x); err != nil {
		return err
	}
	return r.compare(ctx, x)
}

func (r *restore) progress(writing bool) func(files int) {
	return func(files int) {
		if r.options.Progress != nil {
			r.options.Progress(RestoreProgress{Files: files, Of: len(r.files), Writing: writing})
		}
	}
}

// clear deletes what an interrupted restore has left, and frees its memory.
func (r *restore) clear(ctx context.Context) error {
	err := scan(ctx, r.clerk, clerk.Range{}, true, func(object clerk.Object) error { return r.loader.Delete(object.OID) })
	if err = cmp.Or(err, r.loader.Flush()); err != nil {
		return err
	}
	return r.resetHistory(ctx)
}

// resetHistory also checks that the cluster's timestamps are above the backup's: restored values may contain those, as fencing tokens.
func (r *restore) resetHistory(ctx context.Context) error {
	if r.options.ResetHistory != nil {
		if err := r.options.ResetHistory(ctx, r.result.Timestamp); err != nil {
			return err
		}
	}
	now, err := timestamp(ctx, r.clerk)
	if err == nil && now <= r.result.Timestamp {
		behind := time.Duration(r.result.Timestamp.Millis()-now.Millis()) * time.Millisecond
		return fmt.Errorf("%w by %v", ErrClock, behind)
	}
	return err
}

func (r *restore) write(ctx context.Context, x *index) error {
	now, err := timestamp(ctx, r.clerk)
	if err != nil {
		return err
	}
	err = x.values(ctx, r.store, r.files, r.progress(true), func(object *pb.BackupObject) error {
		if expired(txn.Timestamp(object.GetExpires()), now) {
			return nil
		}
		return r.loader.Put(string(object.GetOid()), object.GetValue(), txn.Timestamp(object.GetExpires()))
	})
	return cmp.Or(err, r.loader.Flush())
}

// expired reports whether a TTL has ended at a timestamp, to the millisecond with which a restore can set it.
func expired(expires, at txn.Timestamp) bool { return expires != 0 && expires.Millis() <= at.Millis() }

// compare checks that the cluster has exactly the unexpired keys of the index.
func (r *restore) compare(ctx context.Context, x *index) error {
	c := comparison{clerk: r.clerk, want: x.merge()}
	c.more = c.want.next(ctx)
	err := scan(ctx, r.clerk, clerk.Range{}, false, func(object clerk.Object) error {
		if err := c.skipMissing(ctx, object.OID); err != nil {
			return err
		}
		e := c.want.entry
		if !c.more || e.key != object.OID {
			c.differs(object.OID)
			return nil
		}
		c.more = c.want.next(ctx)
		switch {
		case expired(e.expires, object.Version): // it expired in flight, so PutUntil gave it another millisecond
			return r.loader.Delete(object.OID)
		case e.hash == x.hash(object.Value) && e.expires.Millis() == object.Expires.Millis():
			r.result.Objects++
		default:
			c.differs(object.OID)
		}
		return nil
	})
	if err = cmp.Or(err, r.loader.Flush()); err != nil {
		return err
	}
	if err := c.skipMissing(ctx, ""); err != nil || c.differences == 0 {
		return err
	}
	return fmt.Errorf("%w in %d keys; the first is %.100q", ErrDiffers, c.differences, c.first)
}

// comparison follows a scan of the cluster through the keys of a backup.
type comparison struct {
	clerk       *clerk.Clerk
	want        *merger
	more        bool // want is at a key
	now         txn.Timestamp
	first       string
	differences int
}

func (c *comparison) differs(key string) {
	c.first, c.differences = cmp.Or(c.first, key), c.differences+1
}

// skipMissing passes the backup's keys below to, or all if to is empty. The cluster lacks them, so they must have
// expired.
func (c *comparison) skipMissing(ctx context.Context, to string) (err error) {
	for fresh := false; c.more && (to == "" || c.want.entry.key < to); c.more = c.want.next(ctx) {
		e := &c.want.entry
		if !fresh && e.expires != 0 && !expired(e.expires, c.now) {
			if c.now, err = timestamp(ctx, c.clerk); err != nil {
				return err
			}
			fresh = true
		}
		if !expired(e.expires, c.now) {
			c.differs(e.key)
		}
	}
	return c.want.err
}

// scan calls fn for all objects of a range.
func scan(ctx context.Context, c *clerk.Clerk, within clerk.Range, keysOnly bool, fn func(clerk.Object) error) error {
	for {
		err := c.View(ctx, func(s *clerk.Snapshot) error {
			for object, err := range s.Scan(callopt.IncludeRecords(ctx), within, clerk.ScanOptions{KeysOnly: keysOnly}) {
				if err != nil {
					return err
				}
				if err := fn(object); err != nil {
					return err
				}
				within.From = txn.Successor(object.OID)
			}
			return nil
		})
		if !errors.Is(err, clerk.ErrSnapshotTooOld) { // there is no other writer, so the rest is the same in the next snapshot
			return err
		}
	}
}
