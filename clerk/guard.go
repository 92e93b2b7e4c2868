package clerk

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/txn"
)

// The reads of a run may show a state that never existed, such as a cycle of parent pointers. A function could follow
// that forever without sending a request. So a read fails once the run cannot commit: its context has ended, or a check
// has found that an earlier read is stale. A run is checked only while it makes no progress, because the limits of a
// transaction end the others.

const (
	// firstCheckRepeats is the number of repeated reads before the first check of a fast loop. It then doubles.
	firstCheckRepeats = 1 << 14
	// A slow loop is checked after checkInterval. It looks at the clock once in clockRepeats repeated reads.
	checkInterval = time.Second
	clockRepeats  = 32
	// checkSpacing times the duration of a check is the least interval that follows it.
	checkSpacing = 10
	// concurrentChecks is the number of scans that a check repeats at once.
	concurrentChecks = 32
)

// checkSchedule decides when the reads of a run are checked. Its times count from the start of the run.
type checkSchedule struct {
	keys, scans int // of the transaction, at its last read
	repeats     int // the reads since the last progress
	next        time.Duration
	// ranges has the index of the first scan of each range. It is built only up to indexed, because most runs never
	// need it.
	ranges  map[Range]int
	indexed int
}

// isDue is called before each read. A run makes progress when it adds a key to the transaction, or scans a new range.
func (s *checkSchedule) isDue(keys int, scans []*rangeRead, age func() time.Duration) bool {
	hasProgressed := keys != s.keys || (len(scans) > s.scans && s.endsWithNewRange(scans))
	s.keys = keys
	s.scans = len(scans)
	if hasProgressed {
		s.repeats = 0
		return false
	}
	s.repeats++
	if s.repeats >= firstCheckRepeats && s.repeats&(s.repeats-1) == 0 {
		return true
	}
	return s.repeats%clockRepeats == 0 && age() >= max(s.next, checkInterval)
}

// endsWithNewRange reports whether the last scan is the first of its range.
func (s *checkSchedule) endsWithNewRange(scans []*rangeRead) bool {
	if s.ranges == nil {
		s.ranges = map[Range]int{}
	}
	for ; s.indexed < len(scans); s.indexed++ {
		if _, known := s.ranges[scans[s.indexed].covers]; !known {
			s.ranges[scans[s.indexed].covers] = s.indexed
		}
	}
	last := len(scans) - 1
	return s.ranges[scans[last].covers] == last
}

func (s *checkSchedule) recordCheck(began, ended time.Duration) {
	s.next = ended + max(checkInterval, checkSpacing*(ended-began))
}

func (t *Txn) age() time.Duration { return t.clerk.env.Now().Sub(t.began) }

// isGuarded is false for the run of a remote client, whose function gets its values from a snapshot.
func (t *Txn) isGuarded() bool { return t.call == nil || !t.call.reservations.isRemote() }

// guardRead is called before a read. It returns an error if the transaction cannot commit.
func (t *Txn) guardRead(ctx context.Context) error {
	err := t.checkAlive(ctx)
	if err != nil || !t.isGuarded() || t.view.isEnabled || !t.checks.isDue(t.keys+t.scannedKeys(), t.scans, t.age) {
		return err
	}
	began := t.age()
	oid := t.findStaleRead(ctx)
	t.checks.recordCheck(began, t.age())
	if oid != "" { // rule: StaleRunEnds
		t.staleKey = oid
		t.clerk.cache.drop(oid)
		return t.poison(t.staleError())
	}
	return t.checkAlive(ctx)
}

// checkAlive is guardRead without a new check of the reads.
func (t *Txn) checkAlive(ctx context.Context) error {
	if t.call != nil && t.isGuarded() && ctx.Err() == nil { // the function may read with another context
		ctx = t.call.ctx
	}
	if ctx.Err() != nil { // rule: ReadsEndWithContext
		return t.clerk.unavailable(ctx, ctxerr.Cause(ctx))
	}
	if t.clerk.closed.Load() {
		return ErrClosed
	}
	return t.staleError()
}

// staleError returns the conflict that has ended the run before its commit, or nil.
func (t *Txn) staleError() error {
	switch {
	case t.staleKey != "":
		return &AbortedError{Last: t.view.expiry, Verdict: txn.Verdict{
			Status: txn.StatusRefused, Reason: txn.StaleRead, OIDs: []string{t.staleKey},
			Shard: t.clerk.router.Map().Locate(t.staleKey),
		}}
	case t.view.expiry != nil:
		return &AbortedError{Last: t.view.expiry, Verdict: txn.Verdict{Status: txn.StatusRefused, Reason: txn.TooOld}}
	default:
		return nil
	}
}

// findStaleRead returns a key that differs between the transaction's reads and a new snapshot. It returns "" if there
// is none, or if it cannot tell. Unlike a commit of the reads, a snapshot leaves the run its turn, and never reports a
// write that may still abort.
func (t *Txn) findStaleRead(ctx context.Context) string {
	if t.reads.len()+len(t.scans) == 0 {
		return ""
	}
	defer t.watch().start(stageReads).end()
	// The limit grows with the run, so that even a large check eventually completes.
	ctx, cancel := env.WithTimeout(ctx, t.clerk.env, max(checkInterval, t.age()))
	defer cancel()
	timestamp, err := t.clerk.timestamp(ctx)
	if err != nil {
		return ""
	}
	t.snapshotted = true
	oid, _ := t.findChangedRead(ctx, timestamp)
	return oid
}

// findChangedRead returns a key that differs between the transaction's reads and a snapshot, or "".
func (t *Txn) findChangedRead(ctx context.Context, at txn.Timestamp) (oid string, err error) {
	t.reservations().renew()
	oid, err = t.findChangedKey(ctx, at, t.footprint().reads, t.hasChanged)
	if oid != "" || err != nil {
		return oid, err
	}
	return t.findChangedScan(ctx, at, t.scans)
}

// hasChanged compares a value with the one that the transaction has read.
func (t *Txn) hasChanged(after readValue) bool {
	oid := after.entry.OID
	before, _ := t.reads.get(oid)
	isEqual := before.present == after.present && bytes.Equal(before.value, after.value)
	if isEqual && (!t.view.isEnabled || before.entry.Print == after.entry.Print) {
		return false
	}
	_, tolerant := t.tolerant.keys[oid]
	return !tolerant || !t.isRenewal(oid, before.value, after.value)
}

// findChangedKey reads keys from a snapshot, and returns one whose value has changed, or "".
func (t *Txn) findChangedKey(
	ctx context.Context, at txn.Timestamp, oids []string, hasChanged func(readValue) bool,
) (changed string, err error) {
	err = t.readSnapshot(ctx, at, oids, func(after readValue) {
		if changed == "" && hasChanged(after) {
			changed = after.entry.OID
		}
	})
	if half := len(oids) / 2; half > 0 && errors.Is(err, txn.ErrLimit) { // the values exceed one response
		if changed, err = t.findChangedKey(ctx, at, oids[:half], hasChanged); changed != "" || err != nil {
			return changed, err
		}
		return t.findChangedKey(ctx, at, oids[half:], hasChanged)
	}
	return changed, err
}

// findChangedScan repeats scans on a snapshot, and returns a key that differs, or "".
func (t *Txn) findChangedScan(ctx context.Context, at txn.Timestamp, scans []*rangeRead) (oid string, err error) {
	for batch := range slices.Chunk(scans, concurrentChecks) {
		t.reservations().renew()
		repeated := make([]*scanMerger, len(batch))
		for i, scan := range batch {
			options := ScanOptions{KeysOnly: scan.namesOnly, Reverse: scan.reverse, Limit: len(scan.found) + 1}
			repeated[i] = t.clerk.newScanMerger(ctx, t.snapshotAt(at), nil, scan.covers, options)
		}
		for i, current := range repeated {
			if oid == "" && err == nil {
				oid, err = t.findStaleInScan(ctx, batch[i], current)
			}
			current.stop()
		}
		if oid != "" || err != nil {
			break
		}
	}
	return oid, err
}

func (t *Txn) findStaleInScan(ctx context.Context, scan *rangeRead, current *scanMerger) (string, error) {
	for _, before := range scan.found {
		after, err := current.next(ctx)
		switch {
		case err != nil:
			return "", err
		case after == nil || current.options.compare(before.oid, after.OID) < 0:
			return before.oid, nil
		case before.oid != after.OID:
			return after.OID, nil
		case before.fingerprint == txn.KeyFingerprint(after.OID, after.fingerprint):
		case before.renewable == nil || !t.isRenewal(before.oid, before.renewable, after.Value):
			return before.oid, nil
		}
	}
	inserted, err := current.next(ctx)
	if inserted != nil {
		return inserted.OID, nil
	}
	return "", err
}

// isRenewal reports whether only renewals have changed the value of a read that tolerates them. A snapshot
// tolerates no change.
func (t *Txn) isRenewal(oid string, before, after []byte) bool {
	_, renewed := t.tolerant.format.Renewed(oid, before, after)
	return renewed && !t.view.isEnabled // rule: CheckToleratesRenewals
}
