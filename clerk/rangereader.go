package clerk

import (
	"context"

	"github.com/viewline/viewline/clerk/internal/workset"
	"github.com/viewline/viewline/txn"
)

// rangeReader fetches the stored keys of one scan of a run, and records how much of the range the function has seen.
// Unless isNewest is set, it reads the run's snapshot, and follows when that advances.
type rangeReader struct {
	txn      *Txn
	within   Range
	shards   *scanMerger
	ahead    *scanResult // the next result of the shards, or nil if not fetched yet
	failed   bool        // the requests must be started again
	isNewest bool        // it reads the newest values, with their spans
	// A scan of a snapshot reserves nothing. So if takesTurns is set, the ordinary scan turn runs in step with it, and
	// reserves each page. The snapshot must advance only where their results differ.
	takesTurns bool
	turn       *scanMerger
	// read is in the list scans once recorded is set.
	read     *workset.Scan
	scans    *[]*workset.Scan
	recorded bool
}

func newRangeReader(t *Txn, scans *[]*workset.Scan, within Range, options ScanOptions) rangeReader {
	read := &workset.Scan{Layout: t.clerk.router.Map(), NamesOnly: options.KeysOnly, Reverse: options.Reverse}
	return rangeReader{txn: t, within: within, read: read, scans: scans}
}

// start requests the rest of the range.
func (r *rangeReader) start(ctx context.Context, rest Range, options ScanOptions) {
	t := r.txn
	from := t.snapshotAt(t.view.at)
	if r.isNewest {
		from.timestamp = 0
		from.holdUntil = t.run.HoldUntil
	}
	r.shards = from.scan(ctx, t.control, rest, options)
	r.ahead = nil
	r.failed = false
	if r.takesTurns {
		r.turn = t.snapshotAt(0).scan(ctx, t.control, rest, options)
	}
}

// stop cancels the requests in flight.
func (r *rangeReader) stop() {
	if r.shards != nil {
		r.shards.stop()
	}
	if r.turn != nil {
		r.turn.stop()
	}
}

// followView continues the scan at the run's snapshot, if that has advanced.
func (r *rangeReader) followView(ctx context.Context) {
	t := r.txn
	if (r.isNewest || r.shards.timestamp == t.view.at) && !r.failed { // rule: ScanFollowsSnapshot
		return
	}
	rest := r.within
	switch {
	case !r.recorded:
	case r.read.Reverse:
		rest.To = r.read.Covers.From
	default:
		rest.From = r.read.Covers.To
	}
	r.stop()
	r.start(ctx, rest, r.shards.options)
}

// fetchOnce gets the next result of the shards, unless the scan has it. It reports false if the turn has found another.
// It does not use the transaction's state, and so needs no lock.
func (r *rangeReader) fetchOnce(ctx context.Context) (isCurrent bool, err error) {
	if r.ahead != nil || r.shards.ended {
		return true, nil
	}
	r.ahead, err = r.shards.next(ctx)
	r.failed = err != nil
	if err != nil || r.turn == nil {
		return true, err
	}
	newest, err := r.turn.next(ctx)
	r.failed = err != nil
	if newest == nil || r.ahead == nil {
		return newest == r.ahead, err
	}
	return newest.OID == r.ahead.OID && newest.fingerprint == r.ahead.fingerprint, nil
}

// coverTo records that the function has seen the range up to a key.
func (r *rangeReader) coverTo(oid string) {
	part := r.within
	if r.read.Reverse {
		part.From = oid
	} else {
		part.To = txn.Successor(oid)
	}
	r.cover(part)
}

// cover records the part of the range that has been scanned.
func (r *rangeReader) cover(part Range) {
	r.read.Covers = part
	if !isEmpty(part) && !r.recorded {
		r.recorded = true
		*r.scans = append(*r.scans, r.read)
	}
}
