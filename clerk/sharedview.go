package clerk

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/env"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

const (
	// sharedReadsMax limits the keys and scans that a sharedView records, and sharedBytesMax their size. Beyond that, it
	// pins the snapshot.
	sharedReadsMax = txn.TxnScannedKeysMax
	sharedBytesMax = txn.TxnBytesMax
)

// sharedView serves the reads of Txn.Snapshot from the view of a consistent run. It records them, so that the view can
// still advance while they are unchanged. The commit does not validate them.
//
// A Snapshot may be used by another goroutine than its Txn, so the methods of both hold a lock. It is a channel, because
// its holder waits for responses.
type sharedView struct {
	txn    *Txn
	token  chan struct{}     // has a value while the lock is free
	prints map[string]uint64 // the fingerprints of the values that were read
	scans  []*rangeRead
	// reads and bytes count against the limits.
	reads, bytes int
}

// shareView returns the run's sharedView. A new one is locked, as the caller's Txn.enter would have left it.
func (t *Txn) shareView() *sharedView {
	if t.view.shared == nil {
		t.view.shared = &sharedView{txn: t, token: make(chan struct{}, 1), prints: map[string]uint64{}}
	}
	return t.view.shared
}

// lock is for the methods without a context. The context of the holder limits the wait. v may be nil.
func (v *sharedView) lock() {
	if v != nil {
		env.Receive(context.Background(), v.txn.clerk.env, v.token)
	}
}

func (v *sharedView) lockWithin(ctx context.Context) error {
	if _, locked := env.Receive(ctx, v.txn.clerk.env, v.token); !locked {
		return v.txn.clerk.unavailable(ctx, ctxerr.Cause(ctx))
	}
	return nil
}

func (v *sharedView) unlock() {
	if v != nil {
		env.Notify(v.token)
	}
}

// timestamp returns that of the view. The function may rely on it, so the view stays there.
func (v *sharedView) timestamp() txn.Timestamp {
	v.lock()
	defer v.unlock()
	v.txn.view.isPinned = true // rule: KnownTimestampStays
	return v.txn.view.at
}

// mayAdvance reports whether the view can still move, so that reads must be recorded.
func (v *sharedView) mayAdvance() bool { return !v.txn.view.isPinned && !v.txn.done }

// takesTurns reports whether reads reserve their keys. A change of one would pin the view, and a run that then finds a
// newer value at its turn could not commit. Earlier runs take that risk, because a snapshot should delay no writer.
func (v *sharedView) takesTurns() bool {
	return v.mayAdvance() && v.txn.reservations().isStrict() // rule: ConsistentRetryTakesTurns
}

// count reports whether a key or a scan of this size must be recorded.
func (v *sharedView) count(bytes int) bool {
	v.reads++
	v.bytes += bytes
	if v.reads > sharedReadsMax || v.bytes > sharedBytesMax {
		v.txn.view.isPinned = true
	}
	return v.mayAdvance()
}

// untilRetained calls read, and again while its snapshot has expired and can advance.
func (v *sharedView) untilRetained(ctx context.Context, read func() error) error {
	t := v.txn
	for {
		err := read()
		if !errors.Is(err, ErrSnapshotTooOld) || !v.mayAdvance() {
			return err
		}
		if failure := t.advance(ctx, t.beginAuxiliary()); failure != nil || !v.mayAdvance() {
			return cmp.Or(failure, err)
		}
	}
}

// fetch is Snapshot.fetch.
func (v *sharedView) fetch(ctx context.Context, s *Snapshot, oids []string, take func(string, *pb.Value)) error {
	if err := v.lockWithin(ctx); err != nil {
		return err
	}
	defer v.unlock()
	if v.takesTurns() && len(oids) > 0 {
		if err := v.txn.takeTurn(ctx, oids, plainRead); err != nil && !errors.Is(err, txn.ErrLimit) {
			return err
		}
	}
	reported := len(s.reads)
	values := make(map[string]*pb.Value, len(oids))
	err := v.untilRetained(ctx, func() error {
		s.timestamp = v.txn.view.at
		s.reads = s.reads[:reported]
		return s.fetchAtTimestamp(ctx, oids, func(oid string, value *pb.Value) { values[oid] = value })
	})
	if err != nil {
		return err
	}
	for _, oid := range oids {
		if _, known := v.prints[oid]; !known && v.count(len(oid)) {
			v.prints[oid] = values[oid].GetPrint()
		}
		take(oid, values[oid])
	}
	return nil
}

// scan is Snapshot.Scan. It does not hold the lock during yield.
func (v *sharedView) scan(ctx context.Context, s *Snapshot, within Range, options ScanOptions, yield func(Object, error) bool) {
	if err := v.lockWithin(ctx); err != nil {
		yield(Object{}, err)
		return
	}
	r := newRangeReader(v.txn, &v.scans, within, options)
	if !v.count(len(within.From) + len(within.To)) {
		r.scans = new([]*rangeRead)
	}
	r.takesTurns = v.takesTurns()
	r.start(ctx, within, options)
	v.unlock()
	defer r.stop()
	var reads []Read
	isReported := v.txn.clerk.options.Hooks.Viewed != nil
	defer func() {
		if isReported && r.recorded {
			s.recordScan([]Range{r.read.covers}, reads, options)
		}
	}()
	for n := 0; options.Limit == 0 || n < options.Limit; n++ {
		found, err := v.next(ctx, &r)
		if err != nil {
			yield(Object{}, err)
			return
		}
		if found != nil && isReported {
			reads = append(reads, found.asRead())
		}
		if found == nil || !yield(found.Object, nil) {
			return
		}
	}
}

// next returns the next result of a scan, or nil at the end.
func (v *sharedView) next(ctx context.Context, r *rangeReader) (*scanResult, error) {
	if err := v.lockWithin(ctx); err != nil {
		return nil, err
	}
	defer v.unlock()
	if r.turn != nil && !v.mayAdvance() {
		r.turn.stop()
		r.turn = nil
		r.takesTurns = false
	}
	if err := v.untilRetained(ctx, func() error { return r.fetchAhead(ctx) }); err != nil {
		return nil, err
	}
	found := r.ahead
	if found == nil {
		r.cover(r.within)
		return nil, nil
	}
	if v.count(len(found.OID)) {
		key := scannedKey{oid: found.OID, fingerprint: txn.KeyFingerprint(found.OID, found.fingerprint)}
		r.read.found = append(r.read.found, key)
	}
	r.coverTo(found.OID)
	r.ahead = nil
	return found, nil
}

// findChangedRead returns a key that differs between the recorded reads and a snapshot, or "".
func (v *sharedView) findChangedRead(ctx context.Context, at txn.Timestamp) (string, error) {
	hasChanged := func(after readValue) bool { return after.entry.Print != v.prints[after.entry.OID] }
	oid, err := v.txn.findChangedKey(ctx, at, slices.Sorted(maps.Keys(v.prints)), hasChanged)
	if oid != "" || err != nil {
		return oid, err
	}
	return v.txn.findChangedScan(ctx, at, v.scans)
}
