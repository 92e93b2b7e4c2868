package clerk

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/viewline/viewline/clerk/internal/control"
	"github.com/viewline/viewline/clerk/internal/link"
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
type viewMove struct {
	txn    *Txn
	to     txn.Timestamp
	prints []uint64 // of the compared keys of an offer, as the function has seen them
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
	if t.set.Reads.Len() > 0 {
		checks = append(checks, func(ctx context.Context) (string, error) {
			check := t.checkAt(m.to).unwatched()
			return check.findChangedKey(ctx, t.set.Reads.Keys(), check.hasChanged)
		})
	}
	if len(t.set.Scans) > 0 {
		checks = append(checks, func(ctx context.Context) (string, error) {
			return t.checkAt(m.to).unwatched().findChangedScan(ctx, t.set.Scans)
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
