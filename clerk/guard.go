package clerk

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/viewline/viewline/clerk/internal/control"
	"github.com/viewline/viewline/clerk/internal/link"
	"github.com/viewline/viewline/clerk/internal/workset"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/txn"
)

// With Speculative or Optimistic, the reads of a run may show a state that never existed, such as a cycle of parent
// pointers. A function could follow that forever without sending a request. So a read fails once the run cannot commit:
// its context has ended, or a check has found that an earlier read is stale. A run is checked only while it makes no
// progress, because the limits of a transaction end the others.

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
func (s *checkSchedule) isDue(keys int, scans []*workset.Scan, age func() time.Duration) bool {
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
func (s *checkSchedule) endsWithNewRange(scans []*workset.Scan) bool {
	if s.ranges == nil {
		s.ranges = map[Range]int{}
	}
	for ; s.indexed < len(scans); s.indexed++ {
		if _, known := s.ranges[scans[s.indexed].Covers]; !known {
			s.ranges[scans[s.indexed].Covers] = s.indexed
		}
	}
	last := len(scans) - 1
	return s.ranges[scans[last].Covers] == last
}

func (s *checkSchedule) recordCheck(began, ended time.Duration) {
	s.next = ended + max(checkInterval, checkSpacing*(ended-began))
}

func (t *Txn) age() time.Duration { return t.clerk.env.Now().Sub(t.run.Began) }

// guardRead is called before a read. It returns an error if the transaction cannot commit.
func (t *Txn) guardRead(ctx context.Context) error {
	err := t.checkAlive(ctx)
	isRemote := t.run.RemoteDeadline != nil // the function of a remote client gets its values from a snapshot
	if err != nil || isRemote || t.view.kind != noView || !t.checks.isDue(t.set.Keys(), t.set.Scans, t.age) {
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

// bind returns the context for the waits of a call, which also end with that of Update. The function of a remote client
// is an exception: each of its requests has a timeout of its own.
func (t *Txn) bind(ctx context.Context) (_ context.Context, release func()) {
	if !callopt.IsRetried(t) || t.run.RemoteDeadline != nil { // rule: WaitsEndWithUpdate (true)
		return ctx, func() {}
	}
	return env.Join(ctx, t.call.ctx, t.clerk.env)
}

// checkAlive is guardRead without a new check of the reads.
func (t *Txn) checkAlive(ctx context.Context) error {
	if t.call != nil && t.run.RemoteDeadline == nil && ctx.Err() == nil { // the function may read with another context
		ctx = t.call.ctx
	}
	if ctx.Err() != nil { // rule: ReadsEndWithContext
		return t.clerk.link.Unavailable(ctx, ctxerr.Cause(ctx))
	}
	if t.clerk.link.Closed.Load() {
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
	if !t.set.HasRead() {
		return ""
	}
	defer t.lock.reclaim(t.lock.lend())
	defer t.run.Watch.Start(link.StageReads).End()
	// The limit grows with the run, so that even a large check eventually completes.
	ctx, cancel := env.WithTimeout(ctx, t.clerk.env, max(checkInterval, t.age()))
	defer cancel()
	timestamp, err := t.timestamps.forSnapshot(ctx)
	if err != nil {
		return ""
	}
	oid, _ := t.checkAt(timestamp).findChangedRead(ctx)
	return oid
}

// readCheck compares what a run has read with a later snapshot.
type readCheck struct {
	snapshot *Snapshot
	control  control.Control
	set      *workset.Set
	tolerant *tolerantReads
	view     viewKind
}

func (t *Txn) checkAt(at txn.Timestamp) readCheck {
	return readCheck{t.snapshotAt(at), t.control, &t.set, &t.tolerant, t.view.kind}
}

// findChangedRead returns a key that differs between the transaction's reads and the snapshot, or "".
func (c readCheck) findChangedRead(ctx context.Context) (oid string, err error) {
	c.control.Observe(control.Event{Kind: control.Reading})
	oid, err = c.findChangedKey(ctx, c.set.Reads.Keys(), c.hasChanged)
	if oid != "" || err != nil {
		return oid, err
	}
	return c.findChangedScan(ctx, c.set.Scans)
}

// hasChanged compares a value with the one that the transaction has read.
func (c readCheck) hasChanged(after workset.Read) bool {
	oid := after.Entry.OID
	before, _ := c.set.Reads.Get(oid)
	isEqual := before.Present == after.Present && bytes.Equal(before.Bytes, after.Bytes)
	if isEqual && (c.view == noView || before.Entry.Print == after.Entry.Print) {
		return false
	}
	_, tolerant := c.tolerant.keys[oid]
	return !tolerant || !c.isRenewal(oid, before.Bytes, after.Bytes)
}

// findChangedKey reads keys from the snapshot, and returns one whose value has changed, or "".
func (c readCheck) findChangedKey(
	ctx context.Context, oids []string, hasChanged func(workset.Read) bool,
) (changed string, err error) {
	err = c.snapshot.readForRun(callopt.WithSplitReads(ctx, true), oids, func(after workset.Read) {
		if changed == "" && hasChanged(after) {
			changed = after.Entry.OID
		}
	})
	return changed, err
}

// findChangedScan repeats scans on the snapshot, and returns a key that differs, or "".
func (c readCheck) findChangedScan(ctx context.Context, scans []*workset.Scan) (oid string, err error) {
	for batch := range slices.Chunk(scans, concurrentChecks) {
		c.control.Observe(control.Event{Kind: control.Reading})
		repeated := make([]*scanMerger, len(batch))
		for i, scan := range batch {
			options := ScanOptions{KeysOnly: scan.NamesOnly, Reverse: scan.Reverse, Limit: len(scan.Found) + 1}
			repeated[i] = c.snapshot.scan(ctx, c.snapshot.clerk.plain(), scan.Covers, options)
		}
		for i, current := range repeated {
			if oid == "" && err == nil {
				oid, err = c.findStaleInScan(ctx, batch[i], current)
			}
			current.stop()
		}
		if oid != "" || err != nil {
			break
		}
	}
	return oid, err
}

func (c readCheck) findStaleInScan(ctx context.Context, scan *workset.Scan, current *scanMerger) (string, error) {
	for _, before := range scan.Found {
		after, err := current.next(ctx)
		switch {
		case err != nil:
			return "", err
		case after == nil || workset.Compare(before.OID, after.OID, scan.Reverse) < 0:
			return before.OID, nil
		case before.OID != after.OID:
			return after.OID, nil
		case before.Fingerprint == txn.KeyFingerprint(after.OID, after.fingerprint):
		case before.Renewable == nil || !c.isRenewal(before.OID, before.Renewable, after.Value):
			return before.OID, nil
		}
	}
	inserted, err := current.next(ctx)
	if inserted != nil {
		return inserted.OID, nil
	}
	return "", err
}

// isRenewal reports whether only renewals have changed the value of a read that tolerates them.
func (c readCheck) isRenewal(oid string, before, after []byte) bool {
	_, renewed := c.tolerant.format.Renewed(oid, before, after)
	return renewed && c.view != freshView // rule: CheckToleratesRenewals
}
