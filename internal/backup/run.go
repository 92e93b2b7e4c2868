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
	// age is that of the snapshots. One of now would refuse the transactions that are under way, and any replica can answer an older one.
	age = time.Second
	// holdMost is how long one snapshot is read. The shards keep it, and what has changed since, for two minutes by default, so that
	// there is time for the watch that goes on from there. Each further snapshot means to read again what has changed meanwhile.
	// holdLeast is the time where shards forget much sooner.
	holdMost  = 90 * time.Second
	holdLeast = 5 * time.Second
	// At most so many objects wait until they are read again, with names of so many bytes.
	waitingMax      = 200_000
	waitingBytesMax = 16 << 20
	batchObjects    = 1000
	// objectCost is as how many bytes each object counts for the rate, beside its own. So much work it is for a shard to find it.
	objectCost = 1000
	lostMost   = 10 // watches that may end because the backup is slower than those who write
	tooOldMost = 10 // rounds in a row that may end without any progress
	// RateMin is the least Options.Rate. Slower, a snapshot would be good for less than a record.
	RateMin = 100_000
)

// Options say what Run does.
type Options struct {
	// Incremental reads only what has changed since the last backup in the store. If a file that this backup needs is missing or
	// truncated, Run makes a full backup instead, and calls BrokenChain, if set, with the reason.
	Incremental bool
	BrokenChain func(error)
	// Rate is how many bytes of names and values are read in a second, each object counted with 1,000 more; 0: no limit. The least
	// is RateMin.
	Rate int64
	// Program is the version of the program, for the manifest.
	Program string
	// Progress is called about every second. It must not block. nil: nobody wants to know.
	Progress func(Progress)
	// hold is how long one snapshot is read; 0: holdMost. Tests make it short.
	hold time.Duration
}

// Progress says how far a backup has come.
type Progress struct {
	Objects, Bytes int64
	Name           string // all names below it have been read; "" if all have
}

// running is a backup that is being made.
type running struct {
	options   Options
	clerk     *clerk.Clerk
	copy      *order.Copy
	out       *writer
	due       time.Time // when the next names may be read, for the rate
	shown     time.Time
	hold      time.Duration // how long one snapshot is read
	advanced  bool          // since the last snapshot that was too old
	fruitless int
	lost      int // watches
}

// errWatch: the shards have forgotten changes that the backup has not seen yet.
var errWatch = errors.New("backup: others write faster than it reads")

// Run makes a backup of a whole cluster. When it returns an error, the store has the backups that it had before. Errors are those of this
// package, of the store and of the clerk.
func Run(ctx context.Context, c *clerk.Clerk, store Store, options Options) (done *Backup, err error) {
	id := c.Cluster()
	cluster := hex.EncodeToString(id[:])
	admit := func(found *Manifest) (*Manifest, error) {
		switch {
		case found != nil && found.Cluster != cluster:
			return nil, fmt.Errorf("%w: they are of %s, and this is %s", ErrCluster, found.Cluster, cluster)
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
	r := &running{options: options, clerk: c, copy: order.New(now), out: newWriter(store, now), hold: cmp.Or(options.hold, holdMost)}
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
func (r *running) run(ctx context.Context) (at txn.Timestamp, err error) {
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

// tooOld goes on with shorter rounds after the shards have forgotten a snapshot or changes. It returns the error if that happens again and again.
func (r *running) tooOld(ctx context.Context, err error) error {
	r.hold = max(r.hold/2, holdLeast)
	switch {
	case errors.Is(err, errWatch):
		if r.lost++; r.lost == lostMost {
			return err
		}
		now, err := timestamp(ctx, r.clerk)
		if err != nil {
			return err
		}
		r.copy.Lost(now)
	case r.advanced:
		r.fruitless = 0
	default:
		if r.fruitless++; r.fruitless == tooOldMost {
			return err
		}
		return env.Sleep(ctx, env.Machine(), time.Second)
	}
	return nil
}

// round reads one snapshot until it gets old, and reports whether the backup is complete with it.
func (r *running) round(ctx context.Context, s *clerk.Snapshot) (complete bool, err error) {
	end := time.Now().Add(r.hold)
	if !r.copy.Begin(s.Timestamp()) {
		return false, env.Sleep(ctx, env.Machine(), age/10)
	}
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

// pages reads the next objects, until all are read or the snapshot gets old.
func (r *running) pages(ctx context.Context, s *clerk.Snapshot, end time.Time) error {
	if now := time.Now(); r.due.Before(now) {
		r.due = now
	}
	within, since := r.copy.Next()
	p := covering(within.From)
	for object, err := range s.Scan(ctx, within, clerk.ScanOptions{ChangedSince: since}) {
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

func covering(from string) *part {
	return &part{BackupPart: &pb.BackupPart{Covers: true, From: []byte(from)}}
}

// covered writes a part of the names, which ends before another one. Then it waits as long as the rate demands, but not longer than the
// snapshot is read: the next one begins with what has changed, and that must be read as fast as others write.
func (r *running) covered(ctx context.Context, p *part, to string, end time.Time) error {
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

// full reports whether no more objects may wait until they are read again.
func (r *running) full() bool {
	objects, bytes := r.copy.Waiting()
	return objects >= waitingMax || bytes >= waitingBytesMax
}

// follow finds out what has changed up to the snapshot, or until no more objects may wait.
func (r *running) follow(ctx context.Context) error {
	after, within := r.copy.Watch()
	for event, err := range r.clerk.Watch(ctx, after, clerk.WatchOptions{KeysOnly: true, Marks: true}, within) {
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

// readAgain reads the objects that have changed since they were read.
func (r *running) readAgain(ctx context.Context, s *clerk.Snapshot) error {
	for oids := range slices.Chunk(r.copy.Again(), batchObjects) {
		if err := r.readObjects(ctx, s, oids); err != nil {
			return err
		}
	}
	r.copy.ReadAgain()
	return nil
}

func (r *running) readObjects(ctx context.Context, s *clerk.Snapshot, oids []string) error {
	found, err := s.Objects(ctx, oids...)
	if errors.Is(err, txn.ErrLimit) && len(oids) > 1 { // they are too large together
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

// write writes a part, and says how far the backup has come.
func (r *running) write(ctx context.Context, p *part) error {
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
