package clerk

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/viewline/viewline/clerk/internal/control"
	"github.com/viewline/viewline/clerk/internal/link"
	"github.com/viewline/viewline/clerk/internal/workset"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/txn"
)

// comparedKeysMax limits the earlier reads that a turn asks its shard to compare. It keeps the work of a run linear in
// its keys.
const comparedKeysMax = 32

// viewMove advances the snapshot of a consistent run. The run usually holds a turn meanwhile, so each round of requests
// delays a whole queue:
//
//   - If one shard has the keys of the turn and all earlier reads, it offers a snapshot with the turn. That takes no
//     further request.
//   - Otherwise the turn is an ordinary read, whose values the function never sees. One more round then compares the
//     earlier reads with the new snapshot, and reads the keys of the turn from it.
//
// That round could outlast the history in a long run. So once a snapshot of the run has expired, the shards validate
// the earlier reads from their fingerprints instead, as for a commit. That takes one request at any age, but a round
// of its own.
type viewMove struct {
	txn    *Txn
	to     txn.Timestamp
	prints []uint64 // of the compared keys of an offer, as the function has seen them
	// keys and scans are the reads of the run that check has to compare.
	keys  []string
	scans []*workset.Scan
}

func (t *Txn) newMove(to txn.Timestamp) *viewMove {
	return &viewMove{txn: t, to: to, keys: t.set.Reads.Keys(), scans: t.set.Scans}
}

// chooseTarget sets the new snapshot, which follows the reads of an auxiliary transaction. It may already find a read
// of the run that has changed, and then returns its key.
func (m *viewMove) chooseTarget(ctx context.Context, after *Txn) (changed string, err error) {
	t := m.txn
	after.timestamps.dropUnusable()
	defer t.lock.reclaim(t.lock.lend())
	if t.view.hasExpired { // rule: LongRunIsValidated
		if fixed := m.takeFixedReads(); len(fixed.Reads)+len(fixed.Scans) > 0 {
			return m.validate(ctx, fixed)
		}
	}
	m.to, _, err = after.timestamps.take(ctx)
	return "", err
}

// takeFixedReads returns the reads that must be unchanged. It leaves those to check that a renewal may have changed,
// because only their values show that.
func (m *viewMove) takeFixedReads() (fixed workset.Content) {
	t := m.txn
	m.keys = t.tolerant.renewableKeys(&t.set)
	slices.Sort(m.keys)
	for _, oid := range slices.Sorted(slices.Values(t.set.Reads.Keys())) {
		if _, isRenewable := slices.BinarySearch(m.keys, oid); !isRenewable {
			read, _ := t.set.Reads.Get(oid)
			fixed.Reads = append(fixed.Reads, read.Entry)
		}
	}
	m.scans = nil
	for _, scan := range t.set.Scans {
		if isRenewable(scan) {
			m.scans = append(m.scans, scan)
		} else {
			fixed.Scans = append(fixed.Scans, scan)
		}
	}
	return fixed
}

// validate makes the new snapshot a timestamp at which the shards have found some reads unchanged, or returns a key
// that has changed. Like a snapshot, it waits for undecided writers.
func (m *viewMove) validate(ctx context.Context, reads workset.Content) (changed string, err error) {
	t := m.txn
	defer t.run.Watch.Start(link.StageReads).End()
	check := t.beginAuxiliary()
	defer check.Abort()
	check.call = nil // the log of slow calls must not take this for the commit
	check.control = control.Unqueued{Plain: control.Plain{Shared: &t.clerk.controls}}
	for pause := t.clerk.options.BackoffMin; ; pause = min(2*pause, t.clerk.options.BackoffMax) {
		t.control.Observe(control.Event{Kind: control.Reading})
		round, aborted := check.validateReadOnly(ctx, reads)
		switch {
		case aborted == nil:
			m.to = round.attempt.TS
			return "", nil
		case ctx.Err() != nil:
			return "", t.clerk.link.Unavailable(ctx, cmp.Or(aborted.Last, ctxerr.Cause(ctx)))
		case errors.Is(aborted.Cause, ErrOverloaded):
			return "", t.clerk.link.Unavailable(ctx, aborted.Cause)
		case aborted.Cause != nil:
			return "", aborted.Cause
		case aborted.Verdict.Reason == txn.TooOld:
			return "", ErrSnapshotTooOld
		case aborted.Verdict.Reason == txn.StaleRead && len(aborted.Verdict.OIDs) > 0: // rule: ValidationKeepsReads
			return aborted.Verdict.OIDs[0], nil
		}
		_ = t.clerk.link.Backoff(ctx, pause) // it fails only if ctx has ended
	}
}

// requestOffer returns the offer for the read of a turn to fill, or nil if the run could not use one.
func (m *viewMove) requestOffer() *control.Offer {
	t := m.txn
	var shared map[string]uint64
	scans := len(t.set.Scans)
	if t.view.shared != nil { // rule: AdvanceKeepsSharedReads
		shared = t.view.shared.prints
		scans += len(t.view.shared.scans)
	}
	if t.view.isPinned || t.set.Reads.Len()+len(shared) > comparedKeysMax { // rule: TurnAdvancesSnapshot
		return nil
	}
	if scans > 0 { // rule: OfferExcludesScans
		return nil
	}
	offer := &control.Offer{}
	for oid, read := range t.set.Reads.All {
		offer.Compared = append(offer.Compared, oid)
		m.prints = append(m.prints, read.Entry.Print)
	}
	for _, oid := range slices.Sorted(maps.Keys(shared)) {
		offer.Compared = append(offer.Compared, oid)
		m.prints = append(m.prints, shared[oid])
	}
	return offer
}

// useOffer advances to the snapshot that came with a turn, and reports whether it has. If an earlier read has changed,
// it pins a snapshot that is older than the keys of the turn.
func (m *viewMove) useOffer(turn *control.Run, isStale bool) bool {
	t, offer := m.txn, turn.Offer
	if m.isOutdated() { // rule: OfferCoversAllReads
		return false
	}
	for i, oid := range offer.Compared {
		if offer.Prints[i] == m.prints[i] { // rule: AdvanceKeepsReads
			continue
		}
		if isStale {
			t.view.pin(oid)
		}
		return false
	}
	m.to = offer.At
	m.finish()
	t.keepAhead(offer.Reads)
	t.run.TakeTimestamps(turn)
	return true
}

// isOutdated reports whether other goroutines have read more, or pinned the snapshot, since requestOffer.
func (m *viewMove) isOutdated() bool {
	now := viewMove{txn: m.txn}
	return now.requestOffer() == nil || len(now.prints) != len(m.prints)
}

// check returns a read of the run that differs in the new snapshot, or "".
func (m *viewMove) check(ctx context.Context) (changed string, err error) {
	t := m.txn
	defer t.lock.reclaim(t.lock.lend())
	defer t.run.Watch.Start(link.StageReads).End()
	t.control.Observe(control.Event{Kind: control.Reading})
	limited, cancel := context.WithCancel(ctx)
	defer cancel()
	var first struct {
		atomic.Bool
		changed string
		err     error
	}
	var requests env.Group
	for _, find := range m.checks() {
		requests.Go(t.clerk.env, func() {
			if changed, err := find(limited); (changed != "" || err != nil) && first.CompareAndSwap(false, true) {
				first.changed = changed
				first.err = err
				cancel()
			}
		})
	}
	requests.Wait(t.clerk.env)
	return first.changed, first.err
}

// checks returns a function for each kind of read that the run has. They may run concurrently.
func (m *viewMove) checks() (checks []func(context.Context) (changed string, err error)) {
	t := m.txn
	if len(m.keys) > 0 {
		checks = append(checks, func(ctx context.Context) (string, error) {
			check := t.checkAt(m.to).unwatched()
			return check.findChangedKey(ctx, m.keys, check.hasChanged)
		})
	}
	if len(m.scans) > 0 {
		checks = append(checks, func(ctx context.Context) (string, error) {
			return t.checkAt(m.to).unwatched().findChangedScan(ctx, m.scans)
		})
	}
	if t.view.shared != nil { // rule: AdvanceKeepsSharedReads
		checks = append(checks, func(ctx context.Context) (string, error) {
			return t.view.shared.findChangedRead(ctx, t.checkAt(m.to).unwatched())
		})
	}
	return checks
}

// unwatched returns the check for another goroutine than that of the run's stopwatch.
func (c readCheck) unwatched() readCheck {
	c.snapshot.watch = nil
	return c
}

// finish makes the new snapshot that of the run.
func (m *viewMove) finish() {
	t := m.txn
	t.view.fix(m.to)
	clear(t.run.Local.Known) // rule: AdvanceDropsReadAhead
}
