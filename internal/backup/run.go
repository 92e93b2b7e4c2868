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
	"github.com/viewline/viewline/internal/env"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

const (
	// age is the staleness of the snapshots. A current snapshot would abort transactions in flight, and any replica can
	// serve an older one.
	age = time.Second
	// holdMax is how long one snapshot is read. Shards retain it and its later changes for two minutes by default,
	// which leaves time for the watch that continues from it. Each further snapshot requires reading the changed keys
	// again. holdMin applies where the retention is shortest, as at a shard's memory limit.
	holdMax = 90 * time.Second
	holdMin = 250 * time.Millisecond
	// These limit the number and size of the keys that are waiting to be read again.
	waitingMax      = 200_000
	waitingBytesMax = 16 << 20
	batchObjects    = 1000
	// objectCost is the number of bytes that the rate limit charges for each key in addition to its size, for the
	// shard's work to find it.
	objectCost       = 1000
	lostWatchesMax   = 10 // watches that may fall behind the retention
	stalledRoundsMax = 10 // consecutive rounds without progress
	// RateMin is the minimum Options.Rate. At a lower rate a snapshot would expire before one record is read.
	RateMin = 100_000
)

// Options configure Run.
type Options struct {
	// Incremental reads only what has changed since the last backup in the store. If a file that this backup needs is missing or
	// truncated, Run makes a full backup instead, and calls BrokenChain, if set, with the reason.
	Incremental bool
	BrokenChain func(error)
	// Rate limits the bytes of keys and values read per second, with an extra 1,000 per key. It is 0 for no limit, or
	// at least RateMin.
	Rate int64
	// Program is the version of the program, for the manifest.
	Program string
	// Progress, if set, is called about once a second. It must not block.
	Progress func(Progress)
	// hold is how long one snapshot is read; 0: holdMax. Tests make it short.
	hold time.Duration
}

// Progress describes how far a backup has come.
type Progress struct {
	Objects, Bytes int64
	Name           string // all keys below it have been read; "" once all have
}

// backupRun is a backup in progress.
type backupRun struct {
	options         Options
	clerk           *clerk.Clerk
	within          clerk.Range // the keys to read
	copy            *order.Copy
	out             *writer
	due             time.Time // when the rate limit allows the next read
	shown           time.Time
	hold            time.Duration // how long one snapshot is read
	advanced        bool          // since the last snapshot that was too old
	stalledAttempts int
	lost            int // watches
	snapshots       int // that were read
}

// errWatch means that the shards no longer retain changes that the backup has not seen.
var errWatch = errors.New("backup: keys change faster than the backup reads them")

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
	if !errors.Is(err, ErrDamaged) {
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
	r := &backupRun{options: options, clerk: c, copy: order.New(now), out: newWriter(store, now), hold: cmp.Or(options.hold, holdMax)}
	if len(base) > 0 {
		r.copy = order.Since(base[len(base)-1].Timestamp, now)
	}
	defer func() {
		if err != nil {
			r.out.discard(ctx)
		}
	}()
	at, err := r.run(ctx)
	if err != nil {
		return nil, err
	}
	if err := r.out.flush(ctx); err != nil {
		return nil, err
	}
	done = &Backup{
		Timestamp: at, Time: time.UnixMilli(int64(at.Millis())).UTC(), Incremental: len(base) > 0, Program: options.Program,
		Objects: r.out.objects, Bytes: r.out.bytes, Files: append([]File{}, r.out.files...), // never null in JSON
	}
	// A lifecycle rule, or a release without leases, may have removed files meanwhile.
	return done, CheckListed(ctx, store, append(slices.Clip(base), *done))
}

// timestamp returns a new timestamp.
func timestamp(ctx context.Context, c *clerk.Clerk) (now txn.Timestamp, err error) {
	err = c.View(ctx, func(s *clerk.Snapshot) error {
		now = s.Timestamp()
		return nil
	})
	return now, err
}

// run reads until the backup is complete, and returns its timestamp.
func (r *backupRun) run(ctx context.Context) (at txn.Timestamp, err error) {
	for {
		err := r.clerk.ViewAgo(ctx, age, func(s *clerk.Snapshot) error {
			complete, err := r.round(ctx, s)
			if complete {
				at = s.Timestamp()
			}
			return err
		})
		switch {
		case err == nil && at != 0:
			return at, nil
		case err == nil:
		case !errors.Is(err, clerk.ErrSnapshotTooOld):
			return 0, err
		default:
			if err := r.tooOld(ctx, err); err != nil {
				return 0, err
			}
		}
		r.advanced = false
	}
}

// tooOld continues with shorter rounds after the shards have dropped a snapshot or its changes. It returns the error if
// that keeps happening.
func (r *backupRun) tooOld(ctx context.Context, err error) error {
	r.hold /= 2
	if limit, ok := errors.AsType[*txn.LimitError](err); ok { // leave half of the retention for the next round's watch
		r.hold = min(r.hold, (time.Duration(limit.Limit)*time.Millisecond-age)/2)
	}
	r.hold = max(r.hold, holdMin)
	switch {
	case errors.Is(err, errWatch):
		if r.lost++; r.lost == lostWatchesMax {
			return err
		}
		now, err := timestamp(ctx, r.clerk)
		if err != nil {
			return err
		}
		r.copy.Lost(now)
	case r.advanced:
		r.stalledAttempts = 0
	default:
		if r.stalledAttempts++; r.stalledAttempts == stalledRoundsMax {
			return err
		}
		return env.Sleep(ctx, env.Machine(), time.Second)
	}
	return nil
}

// round reads from one snapshot until it ages out, and reports whether the backup is complete.
func (r *backupRun) round(ctx context.Context, s *clerk.Snapshot) (complete bool, err error) {
	end := time.Now().Add(r.hold)
	if !r.copy.Begin(s.Timestamp()) {
		return false, env.Sleep(ctx, env.Machine(), age/10)
	}
	r.snapshots++
	for !r.copy.Seen() {
		if r.full() {
			err = r.readAgain(ctx, s)
		} else {
			err = r.follow(ctx)
		}
		if err != nil {
			return false, err
		}
	}
	for !r.copy.ReadAll() {
		if err := r.pages(ctx, s, end); err != nil || !r.copy.ReadAll() && time.Now().After(end) {
			return false, err
		}
	}
	return true, r.readAgain(ctx, s)
}

// pages reads further keys until all are read or the snapshot ages out.
func (r *backupRun) pages(ctx context.Context, s *clerk.Snapshot, end time.Time) error {
	if now := time.Now(); r.due.Before(now) {
		r.due = now
	}
	within, since := r.copy.Next()
	p := covering(within.From)
	for object, err := range s.Scan(ctx, r.clip(within), clerk.ScanOptions{ChangedSince: since}) {
		if err != nil {
			return err
		}
		if object.Version > since {
			p.add(object.OID, pb.BackupState_BACKUP_STATE_PRESENT, object.Value, object.Expires)
		} else {
			p.add(object.OID, pb.BackupState_BACKUP_STATE_UNCHANGED, nil, 0)
		}
		if !p.full() {
			continue
		}
		next := txn.Successor(object.OID)
		if err := r.covered(ctx, p, next, end); err != nil || time.Now().After(end) {
			return err
		}
		p = covering(next)
	}
	return r.covered(ctx, p, within.To, end)
}

// clip restricts a range to the keys of the run. Its bounds are either open or lie within those of the run.
func (r *backupRun) clip(keys clerk.Range) clerk.Range {
	return clerk.Range{From: cmp.Or(keys.From, r.within.From), To: cmp.Or(keys.To, r.within.To)}
}

func covering(from string) *part {
	return &part{BackupPart: &pb.BackupPart{Covers: true, From: []byte(from)}}
}

// covered writes a record for the keys below to. It then throttles, but not beyond the end of the round: the next round
// starts with the changed keys, which must be read as fast as they are written.
func (r *backupRun) covered(ctx context.Context, p *part, to string, end time.Time) error {
	p.To = []byte(to)
	if err := r.write(ctx, p); err != nil {
		return err
	}
	if r.copy.Read(to); r.options.Rate == 0 || r.copy.ReadAll() {
		return nil
	}
	cost := float64(p.bytes + (objectCost-objectBytes)*len(p.Objects))
	r.due = r.due.Add(time.Duration(cost / float64(max(r.options.Rate, RateMin)) * float64(time.Second)))
	return env.Sleep(ctx, env.Machine(), min(time.Until(r.due), time.Until(end)))
}

// full reports whether the set of keys to read again is at its limit.
func (r *backupRun) full() bool {
	objects, bytes := r.copy.Waiting()
	return objects >= waitingMax || bytes >= waitingBytesMax
}

// follow watches for changes up to the snapshot, or until the set of keys to read again is full.
func (r *backupRun) follow(ctx context.Context) error {
	after, within := r.copy.Watch()
	for event, err := range r.clerk.Watch(ctx, after, clerk.WatchOptions{KeysOnly: true, Marks: true}, r.clip(within)) {
		if errors.Is(err, clerk.ErrSnapshotTooOld) {
			return fmt.Errorf("%w: %w", errWatch, err)
		}
		if err != nil {
			return err
		}
		if r.copy.Take(event.OID, event.Timestamp, event.Mark); r.full() || r.copy.Seen() {
			break
		}
	}
	return nil
}

// readAgain reads the keys that have changed since they were read.
func (r *backupRun) readAgain(ctx context.Context, s *clerk.Snapshot) error {
	for oids := range slices.Chunk(r.copy.Again(), batchObjects) {
		if err := r.readObjects(ctx, s, oids); err != nil {
			return err
		}
	}
	r.copy.ReadAgain()
	return nil
}

func (r *backupRun) readObjects(ctx context.Context, s *clerk.Snapshot, oids []string) error {
	found, err := s.Objects(ctx, oids...)
	if errors.Is(err, txn.ErrLimit) && len(oids) > 1 { // the batch is too large
		if err := r.readObjects(ctx, s, oids[:len(oids)/2]); err != nil {
			return err
		}
		return r.readObjects(ctx, s, oids[len(oids)/2:])
	}
	if err != nil {
		return err
	}
	p := &part{BackupPart: &pb.BackupPart{}}
	for _, oid := range oids {
		if object, exists := found[oid]; exists {
			p.add(oid, pb.BackupState_BACKUP_STATE_PRESENT, object.Value, object.Expires)
		} else {
			p.add(oid, pb.BackupState_BACKUP_STATE_ABSENT, nil, 0)
		}
		if p.full() {
			if err := r.write(ctx, p); err != nil {
				return err
			}
			p = &part{BackupPart: &pb.BackupPart{}}
		}
	}
	return r.write(ctx, p)
}

// write writes a record and reports progress.
func (r *backupRun) write(ctx context.Context, p *part) error {
	if err := r.out.write(ctx, p); err != nil {
		return err
	}
	r.advanced = true
	if r.options.Progress != nil && time.Since(r.shown) > time.Second {
		r.shown = time.Now()
		r.options.Progress(Progress{Objects: r.out.objects, Bytes: r.out.written(), Name: string(p.GetTo())})
	}
	return nil
}
