package clerk

import (
	"context"
	"errors"
	"slices"

	"github.com/viewline/viewline/clerk/internal/control"
	"github.com/viewline/viewline/clerk/internal/link"
	"github.com/viewline/viewline/clerk/internal/workset"
	"github.com/viewline/viewline/txn"
)

// By default, a run reads the newest values, and each response has a span: the timestamps whose snapshots contain its
// values. If that overlaps the span of the earlier reads, the function gets the values without another request. Any
// state will do for Update, even a stale one, because it validates the reads. See readsSnapshot for Begin.
//
// Otherwise the function gets values from a snapshot, as with consistent reads. If the new values are too recent for
// the run's state, that state first advances.

// askForSpans precedes a read of the newest values. Their spans should reach the last timestamp that the clerk knew at
// the first read. A later one could be above the run's prefetched timestamp, and so reject its own commit.
func (t *Txn) askForSpans() {
	if t.run.HoldUntil == 0 && t.view.at == 0 { // rule: HoldPrecedesPrefetch (true)
		t.run.HoldUntil, _ = t.clerk.router.LastTimestamp()
	}
	t.run.HoldUntil = max(t.run.HoldUntil, t.view.span.From, 1)
}

// join reports whether values with this span belong to the run's state, and if so narrows that state to them.
func (v *runView) join(span workset.Span) bool {
	if span == workset.Always() {
		return true
	}
	both := v.span.And(span)
	if !both.IsState() { // rule: SpansOverlap
		return false
	}
	v.span = both
	v.at = both.Snapshot()
	return true
}

// fix makes a snapshot the run's state.
func (v *runView) fix(at txn.Timestamp) {
	v.at = at
	v.span = workset.At(at)
}

// readOneState adds keys to the reads, with values that belong to the run's state.
func (t *Txn) readOneState(ctx context.Context, oids []string, intent control.Intent) error {
	side := t.clerk.newSideRun()
	defer t.clerk.freeSideRun(side)
	t.askForSpans()
	err := t.findNewest(ctx, side, oids, intent)
	if err != nil { // rule: FailedReadIsForgotten
		return err
	}
	if t.view.join(side.found.SpanBeyond(&t.set)) {
		t.addReads(&side.found)
		return nil
	}
	newest := t.beginAuxiliary()
	defer newest.Abort()
	for oid, read := range side.found.Reads.All {
		if !t.set.Reads.Has(oid) {
			newest.set.AddRead(read)
		}
	}
	defer t.run.Watch.Start(link.StageReads).End()
	oids = newest.set.Reads.Keys()
	if err := t.prepareSnapshot(ctx, newest); err != nil {
		return err
	}
	oids = slices.DeleteFunc(oids, func(oid string) bool {
		read := t.run.Local.Known[oid]
		if read.Span.And(t.view.span).IsState() {
			t.addRead(read)
		}
		return t.set.Reads.Has(oid)
	})
	if len(oids) == 0 {
		return nil
	}
	return t.readFromView(ctx, oids)
}

// prepareSnapshot fixes the run's state at a snapshot that has the values of an auxiliary transaction, if it can. It
// reads the other keys that a retry expects to need in the same round.
func (t *Txn) prepareSnapshot(ctx context.Context, newest *Txn) error {
	wanted := newest.set.Reads.Len()
	for _, oid := range t.run.Local.Previous.Reads {
		if read, known := t.run.Local.Known[oid]; known && !t.set.Reads.Has(oid) {
			newest.set.Reads.Set(oid, read)
		}
	}
	before := t.view.at
	// Without a span, the values may lack an undecided writer that has returned. Only Update can afford to miss it.
	mayMissWriter := t.isManual() && newest.set.SpanBeyond(&t.set).From == 0
	if before == 0 || mayMissWriter || !newest.set.IsBelow(before+1) { // rule: NewerValuesAdvanceState
		if err := t.catchUp(ctx, newest); err != nil {
			return err
		}
	}
	t.view.fix(t.view.at) // rule: SnapshotNarrowsState
	if t.view.at == before && newest.set.Reads.Len() > wanted {
		return t.readAheadInView(ctx, newest.set.Reads.Keys())
	}
	return nil
}

// catchUp advances the run's state beyond the reads and the span of an auxiliary transaction. If an earlier read has
// changed, the state remains, so that the function can finish and its retry knows all its keys.
func (t *Txn) catchUp(ctx context.Context, newest *Txn) error {
	newest.view.at = max(t.view.at, t.view.span.From)
	newest.run.TakeTimestamps(&t.run)
	if err := t.advanceForTurn(ctx, newest); err != nil || t.view.at != 0 {
		return err
	}
	// The function has seen writes that were not replicated yet, and a change of term may have taken them back.
	move := t.newMove(t.view.span.From)
	ahead := t.startReadAhead(ctx, move.to, newest.set.Reads.Keys())
	defer ahead.stop()
	changed, err := move.check(ctx)
	if changed != "" || errors.Is(err, ErrSnapshotTooOld) { // rule: LostWriteEndsRun
		t.staleKey = changed
		t.view.expiry = err
		return t.poison(t.staleError())
	}
	if err != nil {
		return err
	}
	move.finish()
	return ahead.await(ctx)
}

// leaveNewest continues a scan on a snapshot, because its last page does not fit the run's state.
func (s *txnScan) leaveNewest(ctx context.Context) error {
	t := s.txn
	// The later pages may have any key, so the snapshot must be one that was issued during the run.
	if from := s.shards.span.From; t.view.advances == 0 || from == 0 || from > t.view.at {
		newest := t.beginAuxiliary()
		defer newest.Abort()
		newest.view.span.From = from
		if err := t.catchUp(ctx, newest); err != nil {
			return err
		}
	}
	t.view.fix(t.view.at)
	s.isNewest = false
	s.takesTurns = t.run.HasFootprint()
	return nil
}
