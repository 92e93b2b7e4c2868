package backup

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/admin/backup/order"
	"github.com/viewline/viewline/internal/admin/operator/storelayout"
	"github.com/viewline/viewline/internal/base/buildinfo"
	"github.com/viewline/viewline/txn"
)

// RateMin is the minimum Options.Rate.
const RateMin = 100_000

// Options configure Run.
type Options struct {
	// Incremental reads only what has changed since the last backup in the store. If a file that this backup needs is
	// missing, truncated or suspect, or the cluster may have lost writes that it contains, Run makes a full backup
	// instead. It then calls BrokenChain, if set, with an ErrDamaged, an ErrSuspect or an ErrRolledBack.
	Incremental bool
	BrokenChain func(error)
	// IdempotencyKey, if set, is the same for all attempts at one backup. If the store has an intact backup with this
	// key, Run calls Repeated, if set, and returns that backup. So retries do not displace older backups in Prune.
	IdempotencyKey string
	Repeated       func()
	// CleanupFailed, if set, is told of unused files that could not be removed. They do not prevent the backup.
	CleanupFailed func(error)
	// Rate limits the bytes of keys and values read per second, with an extra 1,000 per key. It is 0 for no limit, or
	// at least RateMin.
	Rate int64
	// IsIdle, if set, reports whether the cluster has served no other client since its last call. Rate does not apply
	// while that is so.
	IsIdle func(context.Context) bool
	// Program is the version of the program, for the manifest. The default is that of this build.
	Program string
	// Layout is that of the cluster, for the manifest. It may be nil.
	Layout *storelayout.Layout
	// Progress, if set, is called about once a second. It must not block.
	Progress func(Progress)
	// These replace scanPeriodFirst, pendingBytesMax and fileBytes in tests.
	scanPeriod              time.Duration
	pendingBytes, fileBytes int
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
	add := func(ctx context.Context, m Manifest) (_ []Backup, err error) {
		if done, err = options.earlierAttempt(ctx, store, m.Backups); done != nil || err != nil {
			return m.Backups, err
		}
		start, err := begin(ctx, c, &m)
		if err != nil {
			return nil, err
		}
		base, err := options.baseOf(ctx, c, store, &m, start)
		if err != nil {
			return nil, err
		}
		if done, err = save(ctx, c, store, base, start, options); err != nil {
			return nil, err
		}
		done.IdempotencyKey = options.IdempotencyKey
		return append(slices.Clip(m.Backups), *done), nil
	}
	err = editManifest(ctx, store, edit{admit: admit, change: add, cleanupFailed: options.CleanupFailed})
	if err != nil {
		return nil, err
	}
	return done, nil
}

// earlierAttempt returns the last backup with the idempotency key, or nil if there is none, or it is damaged or suspect.
// An incremental backup does not stand in for a full one.
func (o *Options) earlierAttempt(ctx context.Context, store Store, backups []Backup) (*Backup, error) {
	for i, b := range slices.Backward(backups) {
		if o.IdempotencyKey == "" || b.IdempotencyKey != o.IdempotencyKey || (b.Incremental && !o.Incremental) {
			continue
		}
		err := verifyLast(ctx, store, backups[:i+1])
		if errors.Is(err, ErrDamaged) || errors.Is(err, ErrSuspect) {
			break
		}
		if err != nil {
			return nil, err
		}
		if o.Repeated != nil {
			o.Repeated()
		}
		return &b, nil
	}
	return nil, nil
}

// verifyLast reads the last of the backups, and checks that its chain is reliable and has all its files.
func verifyLast(ctx context.Context, store Store, backups []Backup) error {
	chain, err := (&Manifest{Backups: backups}).Until(math.MaxUint64)
	if err != nil {
		return err
	}
	if err := CheckReliable(chain); err != nil {
		return err
	}
	for _, file := range chain[len(chain)-1].Files {
		if err := intact(ctx, store, file); err != nil {
			return err
		}
	}
	return CheckListed(ctx, store, chain)
}

// begin returns the anchor of a new timestamp. That also names the backup's files, and a cluster that has returned to an
// earlier state may issue it a second time.
func begin(ctx context.Context, c *clerk.Clerk, m *Manifest) (anchor, error) {
	for {
		now, err := timestamp(ctx, c)
		if err != nil {
			return anchor{}, err
		}
		if !slices.ContainsFunc(filesOf(m.Backups), func(f File) bool { return strings.HasPrefix(f.Name, fileStem(now)) }) {
			return firstAnchor(ctx, c, now)
		}
	}
}

// baseOf returns the chain of backups that the new one builds on, or none for a full backup.
func (o *Options) baseOf(ctx context.Context, c *clerk.Clerk, store Store, m *Manifest, start anchor) ([]Backup, error) {
	if !o.Incremental {
		return nil, nil
	}
	chain, err := m.Until(math.MaxUint64)
	if err == nil {
		err = CheckReliable(chain)
	}
	if err == nil {
		err = CheckListed(ctx, store, chain)
	}
	if err == nil { // rule: VerifyBase
		err = verifyBase(ctx, c, &chain[len(chain)-1], start)
	}
	if !errors.Is(err, ErrDamaged) && !errors.Is(err, ErrSuspect) && !errors.Is(err, ErrRolledBack) {
		return chain, err
	}
	if o.BrokenChain != nil {
		o.BrokenChain(err)
	}
	return nil, nil
}

// verifyBase returns an ErrRolledBack unless the cluster has the history that a backup has saved, and the anchor
// of the new backup protects it from now on.
func verifyBase(ctx context.Context, c *clerk.Clerk, base *Backup, start anchor) error {
	if len(base.Terms) > 0 && len(start.terms) > 0 && base.Timestamp < start.at {
		return anchor{at: base.Timestamp, terms: base.Terms}.verify(ctx, c)
	}
	if _, err := awaitTerms(ctx, c, base.Timestamp, base.Timestamp); err != nil {
		return err // a more precise reason
	}
	return fmt.Errorf("%w: the history since the last backup is not identified", ErrRolledBack)
}

// save writes the files of a backup. If it fails, it removes them.
func save(
	ctx context.Context, c *clerk.Clerk, store Store, base []Backup, start anchor, options Options,
) (done *Backup, err error) {
	state, out := order.New(start.at), newWriter(store, start.at)
	out.fileBytes = cmp.Or(options.fileBytes, out.fileBytes)
	if len(base) > 0 {
		state = order.Since(base[len(base)-1].Timestamp, start.at)
	}
	defer func() {
		if err != nil {
			out.discard(ctx)
		}
	}()
	r := newCopier(c, clerk.Range{}, state, start, out, options)
	at, err := r.run(ctx)
	if err != nil {
		return nil, err
	}
	done = &Backup{
		Timestamp: at, Time: timeOf(at), Incremental: len(base) > 0, Terms: r.anchor.terms,
		Program: cmp.Or(options.Program, buildinfo.Current().String()),
		Objects: out.objects, Bytes: out.bytes, Files: append([]File{}, out.files...), // never null in JSON
	}
	done.Layout = layoutToRecord(options.Layout, base)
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
