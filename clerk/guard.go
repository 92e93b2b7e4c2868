package clerk

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/txn"
)

// The reads of a run may show a state that never existed, such as a cycle of parent pointers. A function could follow
// that forever without sending a request. So a read fails once the run cannot commit: its context has ended, or a check
// has found that an earlier read is stale. Only runs that repeat reads are checked, because the limits of a transaction
// end the others.

const (
	// firstCheckRepeats is the number of repeated reads before the first check of a fast loop. It then doubles.
	firstCheckRepeats = 1 << 14
	// A slow loop is checked after checkInterval. It looks at the clock once in clockRepeats repeated reads.
	checkInterval = time.Second
	clockRepeats  = 32
	// checkSpacing times the duration of a check is the least interval that follows it.
	checkSpacing = 10
)

// checkSchedule decides when the reads of a run are checked. Its times count from the start of the run.
type checkSchedule struct {
	keys    int // of the transaction, at its last read
	repeats int
	next    time.Duration
}

// isDue is called before each read. The previous read was a repeat if it has added no key to the transaction.
func (s *checkSchedule) isDue(keys int, age func() time.Duration) bool {
	if keys != s.keys {
		s.keys = keys
		return false
	}
	s.repeats++
	if s.repeats >= firstCheckRepeats && s.repeats&(s.repeats-1) == 0 {
		return true
	}
	return s.repeats%clockRepeats == 0 && age() >= max(s.next, checkInterval)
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
	if err != nil || !t.isGuarded() || t.view.isEnabled || !t.checks.isDue(t.keys+t.scannedKeys(), t.age) {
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

// staleError returns the conflict that a check has found, or nil.
func (t *Txn) staleError() error {
	if t.staleKey == "" {
		return nil
	}
	return &AbortedError{Verdict: txn.Verdict{
		Status: txn.StatusRefused, Reason: txn.StaleRead, OIDs: []string{t.staleKey},
		Shard: t.clerk.router.Map().Locate(t.staleKey),
	}}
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
	oid, err = t.findStaleKey(ctx, at, t.footprint().reads)
	for i := 0; oid == "" && err == nil && i < len(t.scans); i++ {
		oid, err = t.findStaleInScan(ctx, at, t.scans[i])
	}
	return oid, err
}

func (t *Txn) findStaleKey(ctx context.Context, at txn.Timestamp, oids []string) (stale string, err error) {
	err = t.readSnapshot(ctx, at, oids, func(after readValue) {
		oid := after.entry.OID
		before, _ := t.reads.get(oid)
		isEqual := before.present == after.present && bytes.Equal(before.value, after.value)
		if isEqual && (!t.view.isEnabled || before.entry.Print == after.entry.Print) {
			return
		}
		if _, tolerant := t.tolerant.keys[oid]; !tolerant || !t.isRenewal(oid, before.value, after.value) {
			stale = cmp.Or(stale, oid)
		}
	})
	if half := len(oids) / 2; half > 0 && errors.Is(err, txn.ErrLimit) { // the values exceed one response
		if stale, err = t.findStaleKey(ctx, at, oids[:half]); stale != "" || err != nil {
			return stale, err
		}
		return t.findStaleKey(ctx, at, oids[half:])
	}
	return stale, err
}

func (t *Txn) findStaleInScan(ctx context.Context, at txn.Timestamp, scan *rangeRead) (string, error) {
	options := ScanOptions{KeysOnly: scan.namesOnly, Reverse: scan.reverse, Limit: len(scan.found) + 1}
	current := t.clerk.newScanMerger(ctx, t.snapshotAt(at), nil, scan.covers, options)
	defer current.stop()
	for _, before := range scan.found {
		after, err := current.next(ctx)
		switch {
		case err != nil:
			return "", err
		case after == nil || options.compare(before.oid, after.OID) < 0:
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
