package waitqueue

import (
	"slices"
	"strings"

	"github.com/viewline/viewline/txn"
)

// If a scan decides which key a function writes, the key of one run does not predict that of the next, but the range
// does. So a retry may expect to write anywhere in some of its reserved ranges. Such range writers take turns where
// their ranges overlap. They wait only for older ones, so the waits cannot form a cycle.

// rangeWritesMax limits the ranges in which one transaction expects to write.
const rangeWritesMax = 64

// rangeWrite is a range in which a retry expects to write, and the key that the previous run has written there.
type rangeWrite struct {
	txn.Range
	key string
}

// ExpectRangeWrites replaces the ranges in which a retry expects to write by the reserved ones that contain some keys.
func (t *Table) ExpectRangeWrites(r *Reservation, keys []string) {
	for _, write := range r.rangeWrites {
		t.charge(r, -rangeBytes-len(write.key))
	}
	if len(r.rangeWrites) > len(keys) {
		t.wake(r)
	}
	r.rangeWrites = nil
	r.hasScanned = false
	for _, key := range keys[:min(len(keys), rangeWritesMax)] {
		if scanned, found := r.ranges.find(key); found && t.charge(r, rangeBytes+len(key)) {
			r.rangeWrites = append(r.rangeWrites, rangeWrite{scanned, strings.Clone(key)})
		}
	}
}

// ExpectsRangeWrites reports whether the transaction, which may be nil, expects to write in any range.
func (r *Reservation) ExpectsRangeWrites() bool { return r != nil && len(r.rangeWrites) > 0 }

// writesIn returns the key of a range in which the transaction expects to write, if that overlaps some ranges.
func (r *Reservation) writesIn(ranges rangeSet) (key string, found bool) {
	for _, write := range r.rangeWrites {
		if ranges.overlaps(write.Range) {
			return write.key, true
		}
	}
	return "", false
}

// mayWrite reports whether a key is in a range in which the transaction, which may be nil, expects to write.
func (r *Reservation) mayWrite(key string) bool {
	return r != nil && slices.ContainsFunc(r.rangeWrites, func(write rangeWrite) bool { return write.Contains(key) })
}

// sharesRange reports whether the request and another transaction both expect to write in the range of a key. Their
// turns at the range then replace those at the key.
func (s search) sharesRange(other *Reservation, key string) bool {
	return s.reader.mayWrite(key) && other.mayWrite(key)
}

// rangeWriter returns the last of the older transactions that expect to write in some ranges.
func (t *Table) rangeWriter(s search, ranges rangeSet, isIgnored func(*Reservation) bool) (last Blocker) {
	for _, r := range t.scanners {
		if len(r.rangeWrites) == 0 || !s.yieldsTo(r) {
			continue
		}
		if last.Found() && r.Priority().Compare(last.Reservation.Priority()) < 0 {
			continue
		}
		if key, found := r.writesIn(ranges); found && !isIgnored(r) {
			last = Blocker{r, key}
		}
	}
	return last
}

// retryRangeWriter returns the range writer for which a retry waits before it runs. One that only reads its ranges
// may commit between two turns, so it waits only if it has no run left to lose.
//
// A retry needs a round trip from the end of this wait to its scan, and so does its predecessor from its scan to its
// commit. At a single shard the two overlap, and the scan waits for the rest of a short turn; see TakeScanTurn.
func (t *Table) retryRangeWriter(r *Reservation) Blocker {
	if len(r.rangeWrites) == 0 && !r.run.KeepsTurn {
		return Blocker{}
	}
	startsEarly := r.run.Optimistic && r.run.LastWait
	return t.rangeWriter(readBy(r), r.ranges, func(other *Reservation) bool {
		return startsEarly && other.hasScanned && other.run.IsShort
	})
}

// TakeScanTurn returns the blocker of a page that a transaction has reserved, if it expects to write there. The
// expectation then extends to the page. That holds only for a run at a single shard: with several, a page reaches
// beyond the keys that the function will see, and a wait could be part of a cycle.
func (t *Table) TakeScanTurn(r *Reservation, covered txn.Range) (blocker Blocker) {
	page := rangeSet{covered}
	if _, found := r.writesIn(page); !found || !r.run.LastWait {
		return blocker
	}
	for i, write := range r.rangeWrites {
		if extended, found := r.ranges.find(write.key); found {
			r.rangeWrites[i].Range = extended
		}
	}
	blocker = t.rangeWriter(readBy(r), page, func(*Reservation) bool { return false })
	if !blocker.Found() {
		r.hasScanned = true
		t.setBlocker(r, blocker)
		t.wake(r)
	}
	return blocker
}

// SkipScanTurn notes that a scan has stopped waiting, and continues without its turn.
func (t *Table) SkipScanTurn(r *Reservation) { t.setBlocker(r, Blocker{}) }

// competingWriter returns an older transaction that has its turn at a range, if a commit writes a key there that it
// has scanned itself. Other writers, such as the producers of a queue, treat the range as one that is only read.
func (t *Table) competingWriter(s search, commit *txn.Transaction) Blocker {
	var scanned rangeSet
	for _, r := range t.scanners {
		if len(r.rangeWrites) == 0 || r.isBlocked || !s.yieldsTo(r) {
			continue
		}
		if scanned == nil {
			scanned = unionOf(commit.Ranges, nil)
		}
		for i := range commit.Writes {
			if key := commit.Writes[i].OID; r.mayWrite(key) && scanned.contains(key) {
				return Blocker{r, key}
			}
		}
	}
	return Blocker{}
}

// doubtRangeWrites follows a run that has not written in its ranges as expected, as when a queue has become empty. The
// retries that wait for it probably will not either, so their keys decide again whether they take turns. A call that
// has no run left to lose keeps its expectation.
func (t *Table) doubtRangeWrites(r *Reservation) {
	if len(r.rangeWrites) == 0 {
		return
	}
	for _, other := range t.scanners {
		if other == r || !other.isBlocked || other.run.KeepsTurn {
			continue
		}
		if _, found := r.writesIn(other.ranges); found { // rule: RetriesAreDoubted
			t.ExpectRangeWrites(other, nil)
		}
	}
	t.ExpectRangeWrites(r, nil)
}
