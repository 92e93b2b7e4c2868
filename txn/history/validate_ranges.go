package history

import (
	"slices"
	"sort"
	"strings"

	"github.com/viewline/viewline/txn"
)

// A scan is current if its range has the same fingerprint in the proposed state at T's timestamp. This also detects
// phantoms: keys that were inserted or deleted. Fingerprints are sums, so one walk over the union of T's ranges yields
// them all, however the ranges overlap.
//
// No limit of T bounds the cost of that walk, which also passes absent keys and reads values from the disk. So the walk
// pauses after walkStepsMax steps, and a later validation of T continues it. What it has passed cannot change
// meanwhile: no undecided transaction before T writes there, and the pause raises the read timestamps like a snapshot.

const (
	// walkStepsMax fits the largest transaction, if its keys take one step each. A pause gives later readers of T's
	// writes the time to overtake T, so it should be rare.
	walkStepsMax = 1 << 18
	// explainedRangesMax limits the changed ranges for which a verdict names a key.
	explainedRangesMax = 64
	// spareSegmentsMax limits the segments that a primary keeps for the next walk.
	spareSegmentsMax = 64
)

// rangeWalk computes the fingerprints of ranges in the proposed state at a timestamp.
type rangeWalk struct {
	at       txn.Timestamp
	segments []segment // ascending; one begins at every bound of a range
	next     int       // the first segment that is not complete
	from     string    // the walk has passed all keys below it
	sums     fingerprints
	found    int        // present keys
	expiring writtenKey // the one of them that expires first, with its expiry
}

// segment extends to the start of the next one.
type segment struct {
	from   string
	ranges int          // that contain it
	sums   fingerprints // of the walk at the end of the segment
	newest writtenKey
}

type fingerprints struct{ names, values uint64 }

type writtenKey struct {
	oid string
	ts  txn.Timestamp
}

// newRangeWalk returns a walk over at least one range. It uses the memory of spare.
func newRangeWalk(ranges []txn.RangeEntry, at txn.Timestamp, spare []segment) rangeWalk {
	bounds := slices.Grow(spare[:0], 2*len(ranges))
	for i := range ranges {
		bounds = append(bounds, segment{from: ranges[i].From, ranges: 1})
		if ranges[i].To != "" {
			bounds = append(bounds, segment{from: ranges[i].To, ranges: -1})
		}
	}
	slices.SortFunc(bounds, func(a, b segment) int { return strings.Compare(a.from, b.from) })
	segments := bounds[:1]
	for _, bound := range bounds[1:] {
		last := &segments[len(segments)-1]
		bound.ranges += last.ranges
		if bound.from == last.from {
			*last = bound
		} else {
			segments = append(segments, bound)
		}
	}
	return rangeWalk{at: at, segments: segments}
}

func (w *rangeWalk) isComplete() bool { return w.next == len(w.segments) }

// rangeOf returns the keys of a segment.
func (w *rangeWalk) rangeOf(i int) txn.Range {
	if i+1 == len(w.segments) {
		return txn.Range{From: w.segments[i].from}
	}
	return txn.Range{From: w.segments[i].from, To: w.segments[i+1].from}
}

// segmentOf returns the index of the segment that contains a key.
func (w *rangeWalk) segmentOf(oid string) int {
	return sort.Search(len(w.segments), func(i int) bool { return w.segments[i].from > oid }) - 1
}

// segmentsOf returns the indexes of the segments that make up one of the walk's ranges.
func (w *rangeWalk) segmentsOf(r txn.Range) (first, end int) {
	if r.To == "" {
		return w.segmentOf(r.From), len(w.segments)
	}
	return w.segmentOf(r.From), w.segmentOf(r.To)
}

// matches reports whether a range of a complete walk has the fingerprint that T has read.
func (w *rangeWalk) matches(read *txn.RangeEntry) bool {
	first, end := w.segmentsOf(read.Range)
	var before fingerprints
	if first > 0 {
		before = w.segments[first-1].sums
	}
	if read.NamesOnly {
		return w.segments[end-1].sums.names-before.names == read.Print
	}
	return w.segments[end-1].sums.values-before.values == read.Print
}

// lastWritten returns the most recently written key that the walk has passed in one of its ranges, or else the range's
// first possible key.
func (w *rangeWalk) lastWritten(r txn.Range) string {
	newest := writtenKey{oid: max(r.From[:min(len(r.From), txn.OIDBytesMax)], "\x00")}
	first, end := w.segmentsOf(r)
	for i := first; i < end; i++ {
		if w.segments[i].newest.ts > newest.ts {
			newest = w.segments[i].newest
		}
	}
	return newest.oid
}

// add adds a key of the current segment.
func (w *rangeWalk) add(key *Found) {
	if current := &w.segments[w.next]; key.Version > current.newest.ts {
		current.newest = writtenKey{oid: key.OID, ts: key.Version}
	}
	if key.Present {
		w.sums.names += txn.KeyFingerprint(key.OID, 0)
		w.sums.values += txn.KeyFingerprint(key.OID, key.Print)
		w.found++
	}
	if key.Expires != 0 && (w.expiring.ts == 0 || key.Expires < w.expiring.ts) {
		w.expiring = writtenKey{oid: key.OID, ts: key.Expires}
	}
}

// eachWriterOf calls fn with the writes of each prepared or in-flight transaction in each segment of a walk's ranges.
// It examines a transaction once, not once for each range.
func (p *Primary) eachWriterOf(w *rangeWalk, fn func(*pendingTxn, []txn.WriteEntry)) {
	hull := txn.Range{From: w.segments[0].from}
	if last := &w.segments[len(w.segments)-1]; last.ranges == 0 {
		hull.To = last.from
	}
	p.eachWriterIn(hull, w.at, func(pending *pendingTxn, first int) {
		for writes := pending.txn.Writes[first:]; len(writes) > 0; {
			i := w.segmentOf(writes[0].OID)
			within := w.rangeOf(i)
			count := sort.Search(len(writes), func(n int) bool { return !within.Contains(writes[n].OID) })
			if w.segments[i].ranges > 0 {
				fn(pending, writes[:count])
			}
			writes = writes[count:]
		}
	})
}

// advance continues a walk for about this many steps, and returns how many are left. It also calls undecided for the
// writers in all of the walk's ranges that may still commit or abort.
func (p *Primary) advance(w *rangeWalk, steps int, undecided func(writer *pendingTxn, oid string)) int {
	var proposed []string
	p.eachWriterOf(w, func(pending *pendingTxn, writes []txn.WriteEntry) {
		if p.mayGoEitherWay(pending) {
			undecided(pending, writes[0].OID)
		} else if p.inProposedState(pending) {
			for i := range writes {
				proposed = append(proposed, writes[i].OID)
			}
		}
	})
	slices.Sort(proposed)
	proposed = slices.Compact(proposed)
	for ; !w.isComplete(); w.next++ {
		if w.segments[w.next].ranges > 0 {
			var complete bool
			if steps, complete = p.walkSegment(w, proposed, steps); !complete {
				break
			}
		}
		w.segments[w.next].sums = w.sums
	}
	return steps
}

// walkSegment is advance for the rest of the current segment. proposed has the sorted keys of the proposed writes.
func (p *Primary) walkSegment(w *rangeWalk, proposed []string, steps int) (left int, complete bool) {
	rest := w.rangeOf(w.next)
	rest.From = max(rest.From, w.from)
	proposed = proposed[sort.SearchStrings(proposed, rest.From):]
	if rest.To != "" {
		proposed = proposed[:sort.SearchStrings(proposed, rest.To)]
	}
	complete = true
	p.eachObjectWith(Scan{Range: rest, At: w.at, NamesOnly: true}, proposed, func(key Found, cost int) bool {
		if steps <= 0 {
			w.from = key.OID
			complete = false
			return false
		}
		w.add(&key)
		steps -= cost
		return true
	})
	return steps, complete
}

// checkRanges is check 3 for the ranges that T scanned. If the walk needs more steps, it sets v.unfinished.
//
// As with a key, an undecided writer prevents the comparison. T may have read its writes from an earlier primary, which
// had received its CommitTxn.
func (v *validator) checkRanges() {
	p := v.primary
	w, isUndecided := p.beginWalk(v.txn), false
	steps := p.advance(&w, p.walkStepsMax, func(writer *pendingTxn, oid string) {
		if writer.txn.ID != v.txn.ID { // 3c, rule: ConflictWithPrepared
			v.found.add(txn.ConflictWithPrepared, oid, writer.txn.Attempt)
			isUndecided = true
		}
	})
	switch {
	case isUndecided:
	case w.found > txn.TxnScannedKeysMax: // T cannot have read them all
		v.found.add(txn.StaleRead, w.lastWritten(txn.Range{From: w.segments[0].from}), txn.Attempt{})
	case !w.isComplete():
		v.unfinished = &pausedWalk{rangeWalk: w, txn: v.txn, basis: p.walkBasis()}
		return
	default:
		v.compareRanges(&w, steps)
	}
	if cap(w.segments) <= spareSegmentsMax {
		p.spareSegments = w.segments
	}
}

// compareRanges rejects T if a range differs from a complete walk. A newer timestamp suffices if T has read the newest
// state (3a), as far as the remaining steps can tell. Otherwise the read is stale (3b).
func (v *validator) compareRanges(w *rangeWalk, steps int) {
	var changed []txn.RangeEntry
	for i := 0; i < len(v.txn.Ranges) && len(changed) < explainedRangesMax; i++ {
		if !w.matches(&v.txn.Ranges[i]) { // rule: RangeFingerprint
			changed = append(changed, v.txn.Ranges[i])
		}
	}
	if len(changed) == 0 {
		return
	}
	newest := newRangeWalk(changed, latest, nil)
	v.primary.advance(&newest, steps, func(*pendingTxn, string) {})
	for i := range changed {
		if read := &changed[i]; newest.isComplete() && newest.matches(read) {
			v.found.add(txn.NeedsNewerTimestamp, newest.lastWritten(read.Range), txn.Attempt{})
		} else {
			v.found.add(txn.StaleRead, w.lastWritten(read.Range), txn.Attempt{})
		}
	}
}

// checkPrefetchedRanges rejects t unless its ranges would also be valid at a timestamp that is issued now. If it takes
// more than a page to find out, t needs such a timestamp.
func (p *Primary) checkPrefetchedRanges(t *txn.Transaction, found *rejection) {
	w := newRangeWalk(t.Ranges, latest, nil)
	p.eachWriterOf(&w, func(pending *pendingTxn, writes []txn.WriteEntry) {
		if pending.txn.TS > t.TS { // rule: PrefetchedRangeWriters
			found.add(txn.NeedsNewerTimestamp, writes[0].OID, txn.Attempt{})
		}
	})
	changed := txn.StaleRead
	p.advance(&w, pageStepsMax, func(*pendingTxn, string) { changed = txn.NeedsNewerTimestamp }) // see checkRanges
	if !w.isComplete() {
		found.add(txn.NeedsNewerTimestamp, w.from, txn.Attempt{})
		return
	}
	if w.expiring.ts != 0 && w.expiring.ts.Before(prefetchedMillisMax) <= t.TS { // rule: PrefetchedRangeExpiry
		found.add(txn.NeedsNewerTimestamp, w.expiring.oid, txn.Attempt{})
	}
	for i := range t.Ranges {
		if !w.matches(&t.Ranges[i]) { // rule: PrefetchedRange
			found.add(changed, w.lastWritten(t.Ranges[i].Range), txn.Attempt{})
			return
		}
	}
}

// pausedWalk is the progress of one request's validation.
type pausedWalk struct {
	rangeWalk
	txn   *txn.Transaction
	basis walkBasis
}

// walkBasis changes whenever keys may change below their read timestamps.
type walkBasis struct{ term, share, lostCommits uint64 }

func (p *Primary) walkBasis() walkBasis {
	return walkBasis{term: p.term, share: p.state.share, lostCommits: p.lostCommits}
}

// beginWalk returns the transaction's paused walk if that is still valid, or else a new one.
func (p *Primary) beginWalk(t *txn.Transaction) rangeWalk {
	if resumed := p.resumed; resumed != nil && resumed.txn == t {
		p.resumed = nil
		if resumed.basis == p.walkBasis() { // rule: WalkRestarts
			return resumed.rangeWalk
		}
	}
	w := newRangeWalk(t.Ranges, t.TS, p.spareSegments)
	p.spareSegments = nil
	return w
}

// pause keeps a walk for TakePaused, and rejects earlier writes in the segments that it has begun. The read timestamp
// is just below T's, because it would otherwise reject T's own writes.
func (p *Primary) pause(w *pausedWalk) rejection {
	for i := range w.next + 1 {
		if w.segments[i].ranges > 0 { // rule: PauseIsRead
			p.rangeReads.raise(w.rangeOf(i), w.at-1)
		}
	}
	p.paused = w
	return rejection{reason: txn.Limit}
}

// TakePaused returns nil unless the last validation has refused t with txn.Limit only because its ranges need more work
// than one call may do. The caller should then serve other requests, call resume, and at once submit the same t again.
// To give up, it drops resume.
func (p *Primary) TakePaused(t *txn.Transaction) (resume func()) {
	paused := p.paused
	p.paused = nil
	p.resumed = nil
	if paused == nil || paused.txn != t {
		return nil
	}
	return func() { p.resumed = paused }
}
