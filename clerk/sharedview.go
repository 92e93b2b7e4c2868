package clerk

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/viewline/viewline/clerk/internal/control"
	"github.com/viewline/viewline/clerk/internal/workset"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/env"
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
// A Snapshot may be used by another goroutine than its Txn, so the methods of both take a lock. It is a channel,
// because the Txn holds it during its requests. A Snapshot must not delay the call: it makes its reads without the
// lock, and is interrupted in any other request.
type sharedView struct {
	txn   *Txn
	token chan struct{} // has a value while the lock is free
	// waiting counts the callers of lock, and interrupt ends the requests that a Snapshot makes with the lock.
	waiting   atomic.Int32
	interrupt atomic.Pointer[context.CancelFunc]
	prints    map[string]uint64 // the fingerprints of the values that were read
	scans     []*workset.Scan
	// reads and bytes count against the limits.
	reads, bytes int
}

// shareView opens the run's view, and gives it a sharedView. A new one is locked, as after txnLock.acquire.
func (t *Txn) shareView(ctx context.Context) error {
	err := t.openView(ctx)
	if err == nil && t.view.shared == nil {
		t.run.SharesSnapshot = true
		t.view.shared = &sharedView{txn: t, token: make(chan struct{}, 1), prints: map[string]uint64{}}
		t.lock.shared = t.view.shared
	}
	return err
}

// lock is for the methods of the Txn. v may be nil.
func (v *sharedView) lock() {
	if v == nil {
		return
	}
	v.waiting.Add(1)
	defer v.waiting.Add(-1)
	if cancel := v.interrupt.Load(); cancel != nil {
		(*cancel)()
	}
	env.Receive(context.Background(), v.txn.clerk.env, v.token) // an interrupted request ends promptly
}

// locked calls a function of a Snapshot with the lock. If that is interrupted, the result is nil.
func (v *sharedView) locked(ctx context.Context, use func(context.Context) error) error {
	if _, isLocked := env.Receive(ctx, v.txn.clerk.env, v.token); !isLocked {
		return v.txn.clerk.link.Unavailable(ctx, ctxerr.Cause(ctx))
	}
	defer v.unlock()
	limited, cancel := context.WithCancel(ctx)
	defer cancel()
	v.interrupt.Store(&cancel)
	defer v.interrupt.Store(nil)
	if v.waiting.Load() > 0 {
		cancel()
	}
	if err := use(limited); limited.Err() == nil || ctx.Err() != nil {
		return err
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
	return v.mayAdvance() && v.txn.control.ExpectsConflict(nil, control.ToConsult) // rule: ConsistentRetryTakesTurns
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

// sharedRead is one read of a Snapshot. Only request is called without the lock.
type sharedRead struct {
	begin func()
	// request reports false if a turn has found a newer value.
	request func() (isCurrent bool, err error)
	record  func()
}

// read repeats a read until its result is that of the run's view. It advances the view if that has expired, and once
// for a turn.
func (v *sharedView) read(ctx context.Context, r sharedRead) error {
	t := v.txn
	for isFirst := true; ; isFirst = false {
		var at txn.Timestamp
		err := v.locked(ctx, func(context.Context) error {
			at = t.view.at
			r.begin()
			return nil
		})
		if err != nil {
			return err
		}
		isCurrent, failure := r.request()
		if errors.Is(failure, ErrUnavailable) {
			return failure
		}
		isFinal := false
		err = v.locked(ctx, func(ctx context.Context) error {
			mustAdvance := errors.Is(failure, ErrSnapshotTooOld) || (failure == nil && !isCurrent && isFirst)
			if t.view.at != at {
				return nil
			}
			if mustAdvance && v.mayAdvance() {
				t.view.hasExpired = t.view.hasExpired || failure != nil
				return t.advance(ctx, t.beginAuxiliary())
			}
			isFinal = true
			if failure == nil {
				r.record()
			}
			return nil
		})
		if err != nil || isFinal {
			return cmp.Or(err, failure)
		}
	}
}

// fetch is Snapshot.fetch.
func (v *sharedView) fetch(ctx context.Context, s *Snapshot, oids []string, take func(string, *pb.Value)) error {
	err := v.locked(ctx, func(ctx context.Context) error {
		if v.takesTurns() && len(oids) > 0 {
			return v.txn.takeTurn(ctx, oids, control.ToRead)
		}
		return nil
	})
	if err != nil && !errors.Is(err, txn.ErrLimit) { // the limits of a transaction do not apply
		return err
	}
	var current *Snapshot
	values := make(map[string]*pb.Value, len(oids))
	return v.read(ctx, sharedRead{
		begin: func() {
			current = v.txn.snapshotAt(v.txn.view.at)
			current.admitted.Store(s.admitted.Load())
		},
		request: func() (bool, error) {
			return true, current.fetch(ctx, oids, func(oid string, value *pb.Value) { values[oid] = value })
		},
		record: func() {
			s.admitted.Store(true)
			s.record(current.seen)
			for _, oid := range oids {
				if _, known := v.prints[oid]; !known && v.count(len(oid)) {
					v.prints[oid] = values[oid].GetPrint()
				}
				take(oid, values[oid])
			}
		},
	})
}

// scan is Snapshot.Scan.
func (v *sharedView) scan(
	ctx context.Context, s *Snapshot, within Range, options ScanOptions, yield func(Object, error) bool,
) {
	r := newRangeReader(v.txn, &v.scans, within, options)
	err := v.locked(ctx, func(context.Context) error {
		if !v.count(len(within.From) + len(within.To)) {
			r.scans = new([]*workset.Scan)
		}
		r.takesTurns = v.takesTurns()
		r.start(ctx, within, options)
		return nil
	})
	if err != nil {
		yield(Object{}, err)
		return
	}
	defer r.stop()
	var reads []Read
	isReported := v.txn.clerk.options.Hooks.Viewed != nil
	defer func() {
		if isReported && r.recorded {
			s.recordScan([]Range{r.read.Covers}, reads, options)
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
func (v *sharedView) next(ctx context.Context, r *rangeReader) (found *scanResult, err error) {
	err = v.read(ctx, sharedRead{
		begin: func() {
			if r.turn != nil && !v.mayAdvance() {
				r.turn.stop()
				r.turn = nil
				r.takesTurns = false
			}
			r.followView(ctx)
		},
		request: func() (bool, error) { return r.fetchOnce(ctx) },
		record: func() {
			found = r.ahead
			r.ahead = nil
			if found == nil {
				r.cover(r.within)
				return
			}
			if v.count(len(found.OID)) {
				key := workset.ScannedKey{OID: found.OID, Fingerprint: txn.KeyFingerprint(found.OID, found.fingerprint)}
				r.read.Found = append(r.read.Found, key)
			}
			r.coverTo(found.OID)
		},
	})
	return found, err
}

// findChangedRead returns a key that differs between the recorded reads and the snapshot of a check, or "".
func (v *sharedView) findChangedRead(ctx context.Context, check readCheck) (string, error) {
	hasChanged := func(after workset.Read) bool { return after.Entry.Print != v.prints[after.Entry.OID] }
	oid, err := check.findChangedKey(ctx, slices.Sorted(maps.Keys(v.prints)), hasChanged)
	if oid != "" || err != nil {
		return oid, err
	}
	return check.findChangedScan(ctx, v.scans)
}
