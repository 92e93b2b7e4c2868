package backup

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/backup/order"
	"github.com/viewline/viewline/internal/sentinel"
	"github.com/viewline/viewline/txn"
)

// RateMin is the minimum Options.Rate.
const RateMin = 100_000

// ErrRolledBack means that a shard has returned to an earlier state.
var ErrRolledBack = sentinel.New("backup: a shard may have lost writes")

// Options configure Run.
type Options struct {
	// Incremental reads only what has changed since the last backup in the store. If a file that this backup needs is missing or
	// truncated, Run makes a full backup instead, and calls BrokenChain, if set, with the reason.
	Incremental bool
	BrokenChain func(error)
	// CheckRollback, if set, returns ErrRolledBack if a shard may have lost writes since a time. A watch does not report
	// that, so an increment becomes a full backup, as with a broken chain, and a backup in progress fails.
	CheckRollback func(ctx context.Context, since time.Time) error
	// Rate limits the bytes of keys and values read per second, with an extra 1,000 per key. It is 0 for no limit, or
	// at least RateMin.
	Rate int64
	// Program is the version of the program, for the manifest.
	Program string
	// Progress, if set, is called about once a second. It must not block.
	Progress func(Progress)
	// Suspect, if set, is called if an incremental backup builds on a backup for which Backup.IsSuspect is true.
	Suspect func([]Backup)
	// These replace scanPeriodFirst, pendingBytesMax and fileBytes in tests.
	scanPeriod              time.Duration
	pendingBytes, fileBytes int
}

func (o *Options) checkRollback(ctx context.Context, since txn.Timestamp) error {
	if o.CheckRollback == nil {
		return nil
	}
	return o.CheckRollback(ctx, time.UnixMilli(int64(since.Millis())))
}

// Progress describes how far a backup has come.
type Progress struct {
	Objects, Bytes int64
	Name           string // all keys below it have been read; "" once all have
}

// Run backs up a whole cluster. After an error the store contains the same backups as before. Errors come from this
// package, the store or the clerk.
func Run(ctx context.Context, c *clerk.Clerk, store Store, options Options) (done *Backup, err error) {
	id := c.Cluster()
	cluster := hex.EncodeToString(id[:])
	admit := func(found *Manifest) (*Manifest, error) {
		switch {
		case found != nil && found.Cluster != cluster:
			return nil, fmt.Errorf("%w: they belong to cluster %s, but this is cluster %s", ErrCluster, found.Cluster, cluster)
		case options.Incremental && (found == nil || len(found.Backups) == 0):
			return nil, fmt.Errorf("%w in %s: an incremental backup needs a full one", ErrNone, store)
		case found == nil:
			return &Manifest{Format: FormatNewest, Cluster: cluster, Backups: []Backup{}}, nil
		default:
			return found, nil
		}
	}
	err = editManifest(ctx, store, admit, func(ctx context.Context, m Manifest) ([]Backup, error) {
		base, err := baseOf(ctx, store, &m, &options)
		if err != nil {
			return nil, err
		}
		ReportSuspect(base, options.Suspect)
		if done, err = save(ctx, c, store, base, options); err != nil {
			return nil, err
		}
		return append(slices.Clip(m.Backups), *done), nil
	})
	if err != nil {
		return nil, err
	}
	return done, nil
}

// baseOf returns the chain of backups that the new one builds on, or none for a full backup.
func baseOf(ctx context.Context, store Store, m *Manifest, options *Options) ([]Backup, error) {
	if !options.Incremental {
		return nil, nil
	}
	chain, err := m.Until(math.MaxUint64)
	if err == nil {
		err = CheckListed(ctx, store, chain)
	}
	if err == nil {
		err = options.checkRollback(ctx, chain[len(chain)-1].Timestamp)
	}
	if !errors.Is(err, ErrDamaged) && !errors.Is(err, ErrRolledBack) {
		return chain, err
	}
	if options.BrokenChain != nil {
		options.BrokenChain(err)
	}
	return nil, nil
}

// save writes the files of a backup. If it fails, it removes them.
func save(ctx context.Context, c *clerk.Clerk, store Store, base []Backup, options Options) (done *Backup, err error) {
	now, err := timestamp(ctx, c)
	if err != nil {
		return nil, err
	}
	state, out := order.New(now), newWriter(store, now)
	out.fileBytes = cmp.Or(options.fileBytes, out.fileBytes)
	if len(base) > 0 {
		state = order.Since(base[len(base)-1].Timestamp, now)
	}
	defer func() {
		if err != nil {
			out.discard(ctx)
		}
	}()
	at, err := newCopier(c, clerk.Range{}, state, out, options).run(ctx)
	if err != nil {
		return nil, err
	}
	if err := options.checkRollback(ctx, now); err != nil {
		return nil, err
	}
	done = &Backup{
		Timestamp: at, Time: time.UnixMilli(int64(at.Millis())).UTC(), Incremental: len(base) > 0, Program: options.Program,
		Objects: out.objects, Bytes: out.bytes, Files: append([]File{}, out.files...), // never null in JSON
	}
	// A lifecycle rule, or a release without leases, may have removed files meanwhile.
	return done, CheckListed(ctx, store, append(slices.Clip(base), *done))
}

// timestamp returns a new timestamp.
func timestamp(ctx context.Context, c *clerk.Clerk) (now txn.Timestamp, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, stallTimeout, errStalled)
	defer cancel()
	err = c.View(ctx, func(s *clerk.Snapshot) error {
		now = s.Timestamp()
		return nil
	})
	return now, err
}
