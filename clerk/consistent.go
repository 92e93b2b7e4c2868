package clerk

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/contention/turns"
	"github.com/viewline/viewline/internal/env"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// With Options.ConsistentReads, a run gets every value from a snapshot. Its timestamp is issued during the run, so a
// run without writes can be ordered there. Any other run is validated at a later timestamp, as usual.
//
// A snapshot of a hot key is stale at once. So a run that expects a conflict first takes its turn with an ordinary
// read, whose values the function never sees. If those are newer than the snapshot, the run advances it.
//
// Invariant: all values that the function has seen are those at runView.at. The snapshot therefore advances only if
// none of them has changed. Otherwise the run continues in the past, and fails at its commit if it writes. The
// invariant includes the values from Txn.Snapshot; see sharedView.

const (
	// Each advance repeats the reads of its run: the gets count as one round, and each scan as another. After
	// advancesMax rounds, the turns of a first run no longer advance the snapshot. The retry takes those turns together.
	advancesMax = 16
	// expiriesMax is the number of runs that may outlast the history before their call fails. One may be a stall.
	expiriesMax = 2
	// readAheadTimeout limits a snapshot read of keys that the function may not need.
	readAheadTimeout = time.Second
)

// runView is the snapshot of one run.
type runView struct {
	isEnabled bool
	// isPinned is set once the snapshot cannot advance. changedKey is then the read that has changed, if one has.
	isPinned   bool
	changedKey string
	advances   int           // in rounds
	at         txn.Timestamp // 0 before the first read
	// expiry is the ErrSnapshotTooOld that has ended the run, or nil.
	expiry error
	// retry is what the run's first turn can use from the previous run. Txn.local has only values of the snapshot.
	retry  *localValues
	shared *sharedView // nil until Txn.Snapshot is called
}

// beginView adapts a new run to consistent reads.
func (u *updateCall) beginView(t *Txn, isRetry bool) {
	if t.locks != nil { // locks keep the reads consistent
		t.view.isEnabled = false
	}
	if !t.view.isEnabled {
		return
	}
	if isRetry {
		t.view.retry = new(t.local)
	}
	t.local = localValues{previous: t.local.previous} // rule: OnlySnapshotValues
}

// countExpiry ends a call whose runs keep outlasting the history, by giving its conflict a Cause.
func (u *updateCall) countExpiry(view *runView, conflict *AbortedError) {
	if view.expiry == nil {
		return
	}
	u.expiries++
	if u.expiries >= expiriesMax { // rule: ExpiriesAreLimited
		conflict.Cause = fmt.Errorf("the function takes longer than the history: %w", view.expiry)
		conflict.Last = nil
	}
}

func (t *Txn) snapshotAt(at txn.Timestamp) *Snapshot {
	return &Snapshot{clerk: t.clerk, watch: t.watch(), timestamp: at, admitted: true}
}

// openView chooses the snapshot, unless the run has one. The commit timestamp shares the request.
func (t *Txn) openView(ctx context.Context) (err error) {
	if t.view.at != 0 {
		return nil
	}
	var next timestampPrefetch
	t.prefetch.discard()
	t.prefetch.request(t.clerk)
	next.request(t.clerk)
	t.view.at, _, err = t.takeTimestamp(ctx) // rule: SnapshotIsFresh
	t.prefetch = next
	return err
}

// readConsistently adds keys to the reads, with their values in the snapshot.
func (t *Txn) readConsistently(ctx context.Context, oids []string, intent readIntent) error {
	oids = t.readLocally(oids, intent)
	if len(oids) == 0 {
		return nil
	}
	defer t.watch().start(stageReads).end()
	oids, err := t.admitReads(ctx, oids)
	if err != nil {
		return err
	}
	if t.expectsConflict(oids, intent) {
		if err := t.takeTurn(ctx, oids, intent); err != nil {
			return err
		}
		oids = t.readLocally(oids, intent)
	}
	if err := t.openView(ctx); err != nil {
		return err
	}
	t.reservations().renew()
	for {
		err := t.readSnapshot(ctx, t.view.at, oids, t.addRead)
		if !errors.Is(err, ErrSnapshotTooOld) {
			return err
		}
		if err := t.replaceSnapshot(ctx, err); err != nil {
			return err
		}
	}
}

func (t *Txn) readSnapshot(ctx context.Context, at txn.Timestamp, oids []string, take func(readValue)) error {
	current := t.clerk.router.Map()
	return t.snapshotAt(at).fetch(ctx, oids, func(oid string, value *pb.Value) {
		read := readOf(oid, current.Locate(oid), value, 0)
		read.inSnapshot = true
		take(read)
	})
}

// expectsConflict reports whether a read should take its turn first.
func (t *Txn) expectsConflict(oids []string, intent readIntent) bool {
	if t.reservations() == nil {
		return false
	}
	if intent == writeIntent || t.isRetry() { // rule: ConsistentRetryTakesTurns
		return true
	}
	return len(oids) <= turns.ProfiledKeysMax && slices.ContainsFunc(oids, func(oid string) bool {
		return t.clerk.profiles.Estimate(oid).IsOftenWritten() // rule: HotKeysTakeTurns
	})
}

// takeTurn waits for the turn at some keys, and tries to advance the snapshot to their newest values.
func (t *Txn) takeTurn(ctx context.Context, oids []string, intent readIntent) error {
	turn := t.beginAuxiliary()
	defer turn.Abort()
	turn.local = localValues{previous: t.local.previous, known: map[string]readValue{}}
	var expected []string
	if t.view.retry != nil {
		turn.local = *t.view.retry
		t.view.retry = nil
		expected = t.local.previous.reads
	}
	if err := turn.readNewest(ctx, slices.Clone(oids), intent); err != nil {
		return err
	}
	for _, oid := range expected {
		if read, known := turn.local.known[oid]; known {
			turn.reads.set(oid, read)
		}
	}
	if !turn.readBelow(t.view.at) {
		if err := t.advanceForTurn(ctx, turn); err != nil {
			return err
		}
	}
	if turn.reads.len() > len(oids) { // rule: SnapshotIsReadAhead
		t.readSnapshotAhead(ctx, turn.footprint().reads)
	}
	return nil
}

// readSnapshotAhead reads all keys of a turn in one round. After an error, the function's own reads may still succeed.
func (t *Txn) readSnapshotAhead(ctx context.Context, oids []string) {
	ctx, cancel := env.WithTimeout(ctx, t.clerk.env, readAheadTimeout)
	defer cancel()
	t.local.known = make(map[string]readValue, len(oids))
	_ = t.readSnapshot(ctx, t.view.at, oids, func(read readValue) { t.local.known[read.entry.OID] = read })
	t.local.knownAt = t.clerk.env.Now()
}

func (t *Txn) advanceForTurn(ctx context.Context, turn *Txn) error {
	if t.view.at != 0 && !t.isRetry() && t.view.advances >= advancesMax { // rule: AdvancesAreLimited
		return nil
	}
	t.view.advances += 1 + len(t.scans)
	return t.advance(ctx, turn) // rule: TurnAdvancesSnapshot
}

// advance moves the snapshot to a timestamp after the reads of an auxiliary transaction, or pins it.
func (t *Txn) advance(ctx context.Context, after *Txn) error {
	if t.view.isPinned {
		return nil
	}
	after.dropUnusableTimestamps()
	to, _, err := after.takeTimestamp(ctx)
	if err != nil {
		return err
	}
	changed, err := t.findChangedRead(ctx, to)
	if changed == "" && err == nil && t.view.shared != nil { // rule: AdvanceKeepsSharedReads
		changed, err = t.view.shared.findChangedRead(ctx, to)
	}
	if changed != "" || errors.Is(err, ErrSnapshotTooOld) { // rule: AdvanceKeepsReads
		t.view.isPinned = true
		t.view.changedKey = changed
		return nil
	}
	if err != nil {
		return err
	}
	t.view.at = to
	clear(t.local.known) // rule: AdvanceDropsReadAhead
	t.prefetch.discard()
	t.prefetch.request(t.clerk)
	return nil
}

// replaceSnapshot is called with the error of a shard that no longer has the snapshot. If the snapshot cannot advance,
// the run ends with a conflict.
func (t *Txn) replaceSnapshot(ctx context.Context, tooOld error) error {
	expired := t.view.at
	if err := t.advance(ctx, t.beginAuxiliary()); err != nil || t.view.at != expired {
		return err
	}
	t.view.expiry = tooOld
	t.staleKey = t.view.changedKey
	return t.poison(t.staleError())
}

// reportView passes what the function has seen to Hooks.Viewed, for a run that Hooks.Committed does not report.
func (t *Txn) reportView(scans []*rangeRead) {
	viewed := t.clerk.options.Hooks.Viewed
	if viewed == nil || t.view.at == 0 {
		return
	}
	var entries []txn.ReadEntry
	for _, read := range t.reads.all {
		if read.inSnapshot { // the commit may have read more
			entries = append(entries, read.entry)
		}
	}
	run := &Txn{scans: scans}
	report := Viewed{Timestamp: t.view.at, Began: t.began, Answered: t.clerk.env.Now()}
	report.Reads, report.Ranges = run.scansForHooks(t.readsForHooks(entries))
	report.KeyRanges, report.Keys = run.keyScansForHooks()
	viewed(report)
}
