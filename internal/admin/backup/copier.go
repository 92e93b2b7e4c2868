package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/admin/backup/order"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/callopt"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

const (
	// age is the staleness of the snapshots. A current snapshot would abort transactions in flight, and any replica can
	// serve an older one. The first snapshot must contain the backup's start, so it only waits until that is resolved.
	age = time.Second
	// scanPeriodFirst is how long the scan runs before the backup first catches up with the changes, and so learns
	// whether it can. The period then doubles, so that keys that change all the time are saved only a few times.
	scanPeriodFirst = 90 * time.Second
	// Pending keys are read in batches of about batchBytes. The sizes of their values are not known in advance.
	batchBytes     = 1 << 20
	batchKeysFirst = 8
	batchKeysMax   = 1000
	// objectCost is the number of bytes that the rate limit charges for each key in addition to its size, for the
	// shard's work to find it.
	objectCost       = 1000
	lostWatchesMax   = 10 // watches that may fall behind the retention
	stalledRoundsMax = 10 // consecutive snapshots from which nothing could be read
	// stallTimeout is how long a backup waits for the cluster. It does not include the time in the store.
	stallTimeout = 5 * time.Minute
)

// ErrTooSlow means that a backup or an export has given up, because it would never reach a consistent state.
var ErrTooSlow = errors.New("backup: keys change faster than the backup reads them")

var errStalled = fmt.Errorf("backup: the cluster has not responded for %v: %w", stallTimeout, clerk.ErrUnavailable)

// copier writes the state of a range at one timestamp. It alternates between scanning and catching up with the changes
// of the scanned keys. It uses each snapshot for as long as the shards retain it, and keeps its progress when they
// drop it.
type copier struct {
	options Options
	clerk   *clerk.Clerk
	within  clerk.Range
	tracker *tracker
	out     *writer
	began   txn.Timestamp
	anchor  anchor      // of the current snapshot
	stall   *time.Timer // ends the run; reset by any progress

	scanPeriod time.Duration
	scanUntil  time.Time
	scanned    bool // the scan has advanced since it was resumed
	throttle   *order.Throttle
	cost       int         // of the scanned keys that the throttle has not charged yet
	pace       *order.Pace // set while catching up
	sampled    time.Time   // of the last sample of the pace or of the chase
	batchKeys  int

	shown         time.Time // when progress was last reported
	snapshots     int       // that were read
	stalledRounds int
	lostWatches   int
}

func newCopier(
	c *clerk.Clerk, within clerk.Range, state *order.Copy, start anchor, out *writer, options Options,
) *copier {
	rate := options.Rate
	if rate != 0 {
		rate = max(rate, RateMin)
	}
	r := &copier{
		options: options, clerk: c, within: within, out: out, batchKeys: batchKeysFirst,
		began: state.Snapshot(), anchor: start, sampled: time.Now(), throttle: order.NewThrottle(rate),
		tracker:    newTracker(state, start, cmp.Or(options.pendingBytes, pendingBytesMax)),
		scanPeriod: cmp.Or(options.scanPeriod, scanPeriodFirst),
	}
	r.scanUntil = time.Now().Add(r.scanPeriod)
	return r
}

// run writes all files, and returns the timestamp of their state.
func (r *copier) run(ctx context.Context) (txn.Timestamp, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	r.stall = time.AfterFunc(stallTimeout, func() { cancel(errStalled) })
	defer r.stall.Stop()
	at, err := r.copyAll(ctx)
	if err != nil && errors.Is(context.Cause(ctx), errStalled) {
		return 0, errStalled
	}
	return at, err
}

func (r *copier) copyAll(ctx context.Context) (txn.Timestamp, error) {
	r.tracker.watch(ctx, r.clerk, r.within)
	defer func() { r.tracker.stop() }() // rewatch replaces it
	for {
		if at := query(r.tracker, (*order.Copy).Complete); at != 0 {
			r.stall.Stop()
			return at, r.finish(ctx)
		}
		err := r.choosePhase(ctx)
		if err == nil {
			recent := callopt.WithSnapshotMin(ctx, query(r.tracker, (*order.Copy).Snapshot))
			err = r.clerk.ViewAgo(recent, age, func(s *clerk.Snapshot) error { return r.round(ctx, s) })
		}
		if errors.Is(err, clerk.ErrSnapshotTooOld) {
			err = r.continueAfter(ctx, err)
		}
		if err != nil {
			return 0, err
		}
	}
}

// finish checks that all that was read belongs to one history, and writes the last file.
func (r *copier) finish(ctx context.Context) error {
	r.tracker.stop()
	for _, a := range []anchor{r.anchor, r.tracker.anchor} {
		if err := a.verify(ctx, r.clerk); err != nil { // rule: VerifyAtEnd
			return err
		}
	}
	return r.out.flush(ctx)
}

// choosePhase starts to catch up if the scan has ended or must pause.
func (r *copier) choosePhase(ctx context.Context) error {
	if r.pace != nil || r.mayScan() {
		return nil
	}
	backlog, err := r.backlog(ctx)
	if err != nil {
		return err
	}
	r.pace, r.sampled = order.NewPace(backlog), time.Now()
	return nil
}

func (r *copier) mayScan() bool {
	if query(r.tracker, (*order.Copy).IsScanDone) {
		return false
	}
	return !r.scanned || time.Now().Before(r.scanUntil) && !query(r.tracker, r.tracker.isHalfFull)
}

// resumeScan ends the catching up.
func (r *copier) resumeScan() {
	r.pace, r.scanned = nil, false
	if !time.Now().Before(r.scanUntil) {
		r.scanPeriod = min(2*r.scanPeriod, 24*time.Hour)
		r.scanUntil = time.Now().Add(r.scanPeriod)
	}
}

func (r *copier) backlog(ctx context.Context) (order.Backlog, error) {
	now, err := timestamp(ctx, r.clerk)
	return query(r.tracker, func(state *order.Copy) order.Backlog {
		return order.Backlog{Lag: now - min(now, state.UpTo()), Bytes: state.PendingBytes()}
	}), err
}

// round reads from one snapshot.
func (r *copier) round(ctx context.Context, s *clerk.Snapshot) (err error) {
	var begun bool
	r.tracker.update(func(state *order.Copy) { begun = state.Begin(s.Timestamp()) })
	if !begun {
		return fmt.Errorf("backup: snapshot %d is older than the previous one", s.Timestamp())
	}
	if r.anchor, err = r.anchor.advance(ctx, r.clerk, s.Timestamp()); err != nil {
		return err
	}
	r.snapshots++
	if r.pace != nil {
		return r.catchUp(ctx, s)
	}
	if err := r.tracker.checkWatch(); err != nil {
		return err
	}
	for r.mayScan() {
		if err := r.scan(ctx, s); err != nil {
			return err
		}
	}
	return nil
}

// continueAfter prepares the next round after the shards have dropped a snapshot, or changes that the watch had not
// returned. It returns an error if the backup is not getting anywhere.
func (r *copier) continueAfter(ctx context.Context, tooOld error) error {
	if _, lost := errors.AsType[*watchError](tooOld); lost {
		return r.rewatch(ctx, tooOld)
	}
	r.stalledRounds++
	if r.stalledRounds == stalledRoundsMax {
		return fmt.Errorf("backup: %d snapshots in a row ended before a key was read: %w", stalledRoundsMax, tooOld)
	}
	if r.stalledRounds > 1 {
		return env.Sleep(ctx, env.Machine(), time.Second)
	}
	if err := r.checkPace(ctx); err != nil {
		return fmt.Errorf("%w: %w", err, tooOld)
	}
	return nil
}

// rewatch replaces a lost watch. The scan starts again, but skips the unchanged values.
func (r *copier) rewatch(ctx context.Context, tooOld error) error {
	r.lostWatches++
	if r.lostWatches == lostWatchesMax {
		return fmt.Errorf("%w: %d times, the shards dropped changes that it had not seen: %w", ErrTooSlow, lostWatchesMax, tooOld)
	}
	now, err := timestamp(ctx, r.clerk)
	if err != nil {
		return err
	}
	r.tracker.stop()
	r.tracker.update(func(state *order.Copy) { state.Lost(now) })
	r.tracker.watch(ctx, r.clerk, r.within)
	r.resumeScan()
	return nil
}

// checkPace returns an error if the backup is not gaining on the clients. It is called between snapshots: while one
// lasts, the backup may complete however slow it is.
func (r *copier) checkPace(ctx context.Context) error {
	if time.Since(r.sampled) < order.PaceInterval {
		return nil
	}
	r.sampled = time.Now()
	if r.pace == nil {
		if canEnd := r.tracker.sampleChase(); !canEnd {
			return fmt.Errorf("%w: clients add keys ahead of its scan", ErrTooSlow)
		}
		return nil
	}
	backlog, err := r.backlog(ctx)
	if err != nil {
		return err
	}
	r.pace.Sample(backlog)
	if !r.pace.IsTooSlow() {
		return nil
	}
	behind := (time.Duration(backlog.Lag.Millis()) * time.Millisecond).Round(time.Second)
	return fmt.Errorf("%w: it is %v behind and not catching up", ErrTooSlow, behind)
}

// scan reads the next range of keys, until that ends or the scan must pause.
func (r *copier) scan(ctx context.Context, s *clerk.Snapshot) error {
	r.throttle.Resume(time.Now())
	next := query(r.tracker, (*order.Copy).Next)
	keys := clerk.Range{From: cmp.Or(next.From, r.within.From), To: cmp.Or(next.To, r.within.To)}
	p, end := covering(next.From), ""
	for object, err := range s.Scan(callopt.IncludeRecords(ctx), keys, clerk.ScanOptions{ChangedSince: next.Since}) {
		if errors.Is(err, clerk.ErrSnapshotTooOld) && len(p.Objects) > 0 {
			return cmp.Or(r.covered(ctx, p, end), err)
		}
		if err != nil {
			return err
		}
		r.addScanned(p, object, next.Since)
		end = txn.Successor(object.OID)
		if end == keys.To {
			break // the rest of the range would be empty, which is not a valid range
		}
		if !p.full() {
			continue
		}
		if err := r.covered(ctx, p, end); err != nil || !r.mayScan() {
			return err
		}
		p = covering(end)
	}
	return r.covered(ctx, p, next.To)
}

// addScanned adds a key to a record. The rate limit does not apply to a key that was written after the backup began, so
// that the scan can overtake a writer of ascending keys.
func (r *copier) addScanned(p *part, object clerk.Object, since txn.Timestamp) {
	if object.Version > since {
		p.add(object.OID, pb.BackupState_BACKUP_STATE_PRESENT, object.Value, object.Expires)
	} else {
		p.add(object.OID, pb.BackupState_BACKUP_STATE_UNCHANGED, nil, 0)
	}
	isNew := object.Version > r.began
	if !isNew {
		r.cost += len(object.OID) + len(object.Value) + objectCost
	}
	r.tracker.scanned(isNew)
}

func covering(from string) *part {
	return &part{BackupPart: &pb.BackupPart{Covers: true, From: []byte(from)}}
}

// covered writes a record for the keys below to, and waits for the rate limit.
func (r *copier) covered(ctx context.Context, p *part, to string) error {
	p.To = []byte(to)
	if err := r.write(ctx, p); err != nil {
		return err
	}
	r.tracker.update(func(state *order.Copy) { state.Scanned(to) })
	r.scanned = true
	cost := r.cost
	r.cost = 0
	if to == "" {
		return nil
	}
	if r.options.IsIdle != nil && r.throttle.NeedsSample(time.Now()) {
		isIdle := r.options.IsIdle(ctx)
		r.throttle.Sample(time.Now(), isIdle)
	}
	if pause := r.throttle.Charge(time.Now(), cost); pause > 0 {
		return env.Sleep(ctx, env.Machine(), pause)
	}
	return nil
}

// catchUp reads all scanned keys that have changed up to the snapshot. The rate limit does not apply, because they must
// be read faster than they change.
func (r *copier) catchUp(ctx context.Context, s *clerk.Snapshot) error {
	if !query(r.tracker, (*order.Copy).HasSeenAll) { // an idle watch advances only every few seconds
		if _, err := r.clerk.RequestMark(ctx, r.within); err != nil {
			return err
		}
	}
	for seenAll := false; !seenAll; {
		err := r.tracker.await(ctx, func(state *order.Copy) bool {
			r.stall.Reset(stallTimeout) // the watch has advanced
			seenAll = state.HasSeenAll()
			return seenAll || !r.tracker.hasRoom(state)
		})
		if err != nil {
			return err
		}
		if err := r.reread(ctx, s, query(r.tracker, (*order.Copy).Due)); err != nil {
			return err
		}
	}
	if query(r.tracker, (*order.Copy).IsScanDone) || !query(r.tracker, r.tracker.isHalfFull) {
		r.resumeScan()
		return nil
	}
	if err := r.checkPace(ctx); err != nil {
		return err
	}
	return env.Sleep(ctx, env.Machine(), age/10) // until there is a newer snapshot
}

// reread reads pending keys in batches, and records each batch once it is written.
func (r *copier) reread(ctx context.Context, s *clerk.Snapshot, oids []string) error {
	for len(oids) > 0 {
		batch := slices.Sorted(slices.Values(oids[:min(len(oids), r.batchKeys)]))
		found, err := s.Objects(callopt.WithSplitReads(ctx, false), batch...)
		if errors.Is(err, txn.ErrLimit) && !errors.Is(err, clerk.ErrSnapshotTooOld) && len(batch) > 1 {
			r.batchKeys = len(batch) / 2
			continue
		}
		if err != nil {
			return err
		}
		size, err := r.writeBatch(ctx, batch, found)
		if err != nil {
			return err
		}
		r.tracker.update(func(state *order.Copy) { state.Reread(batch) })
		r.batchKeys = max(min(batchBytes/(size/len(batch)), 2*r.batchKeys, batchKeysMax), 1)
		oids = oids[len(batch):]
	}
	return nil
}

// writeBatch writes the state of sorted keys, and returns its approximate size.
func (r *copier) writeBatch(ctx context.Context, oids []string, found map[string]clerk.Object) (size int, _ error) {
	p := &part{BackupPart: &pb.BackupPart{}}
	for i, oid := range oids {
		if object, exists := found[oid]; exists {
			p.add(oid, pb.BackupState_BACKUP_STATE_PRESENT, object.Value, object.Expires)
		} else {
			p.add(oid, pb.BackupState_BACKUP_STATE_ABSENT, nil, 0)
		}
		if !p.full() && i < len(oids)-1 {
			continue
		}
		if err := r.write(ctx, p); err != nil {
			return 0, err
		}
		size += p.bytes
		p = &part{BackupPart: &pb.BackupPart{}}
	}
	return size, nil
}

// write writes a record and reports progress.
func (r *copier) write(ctx context.Context, p *part) error {
	r.stall.Stop()
	if err := r.out.write(ctx, p); err != nil {
		return err
	}
	r.stall.Reset(stallTimeout)
	r.stalledRounds = 0
	if r.options.Progress != nil && time.Since(r.shown) > time.Second {
		r.shown = time.Now()
		r.options.Progress(Progress{Objects: r.out.objects, Bytes: r.out.written(), Name: string(p.GetTo())})
	}
	return nil
}
