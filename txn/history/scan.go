package history

import (
	"cmp"
	"slices"
	"strings"

	"github.com/viewline/viewline/internal/parts/rows"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/internal/opaque"
)

// pageStepsMax limits the work for one page of a scan or watch.
const pageStepsMax = rows.PageStepsMax

// pageBufferKeys is the capacity of Primary.pageBuffer. Larger pages grow on the heap, by the factor pageGrowth. The
// small steps of append would allocate five times the size of a full page.
const (
	pageBufferKeys = 128
	pageGrowth     = 6
)

// Scan is a request for one page of a range at a timestamp.
type Scan struct {
	Range     txn.Range
	At        txn.Timestamp
	Reverse   bool // in descending key order
	NamesOnly bool
	CountOnly bool // leaves Page.Found empty
	// ChangedSince omits the values of keys whose Version is at or below it.
	ChangedSince txn.Timestamp
	// Limit is the maximum number of keys in a page, or 0 for no limit. Bytes is the maximum size of its keys and
	// values, which a page with a single key may exceed.
	Limit, Bytes int
}

// Page is the result of a Scan.
type Page struct {
	// Covers is the range that was read: from the start of the scan to the last key examined, or to the end of the
	// range.
	Covers txn.Range
	More   bool // the page ends before the range does
	Found  []Found
	Count  int // of the keys
	// Changed is set by ScanNewest. It is at least the timestamp of the last write, deletion or expiry in Covers, unless
	// that is compacted.
	Changed txn.Timestamp
}

// Found is a key with its value.
type Found struct {
	OID string
	Value
}

// Scan reads a page at scan.At and raises the read timestamp of the range that the page covers. If undecided
// transactions write or insert keys there at or below scan.At, Scan returns them instead, and the caller retries when
// they are decided.
//
// Both happen in one step. Raising the read timestamp before the page is known would reject writes outside the page;
// raising it later would let a writer commit unseen.
func (p *Primary) Scan(scan Scan) (Page, []txn.Attempt, error) {
	if scan.At < p.state.OldestReadable() { // rule: SnapshotHorizon
		return Page{}, nil, ErrSnapshotTooOld
	}
	p.maxObserved = max(p.maxObserved, scan.At)
	page := p.readPage(scan, false)
	if writers := p.writersIn(page.Covers, scan.At, false); len(writers) > 0 { // rule: WritersOfRange
		return Page{}, writers, nil
	}
	p.rangeReads.raise(page.Covers, scan.At)
	return page, nil, nil
}

// ScanNewest reads a page of the proposed state, for a transaction that will validate it as a txn.RangeEntry. It
// ignores scan.At. It also returns the transactions that write into the page and may still abort; waiting for them
// makes the page less likely to be stale.
func (p *Primary) ScanNewest(scan Scan) (Page, []txn.Attempt) {
	scan.At = ^txn.Timestamp(0)
	p.changed = 0
	page := p.readPage(scan, true)
	page.Changed = p.changed
	return page, p.writersIn(page.Covers, scan.At, true)
}

// readPage reads a page of the applied or the proposed state. A full page ends at its last key, so that inserts after
// that key do not conflict with it.
func (p *Primary) readPage(scan Scan, proposed bool) Page {
	page, steps, size, last := Page{Found: p.pageBuffer[:0]}, 0, 0, ""
	p.eachObject(scan, proposed, func(v Found, cost int) bool {
		p.changed = max(p.changed, v.Version) // rule: SpanFollowsDeletes
		if scan.NamesOnly || v.Version <= scan.ChangedSince {
			v.Value.Value = nil
		}
		if v.Present {
			size += len(v.OID) + len(v.Value.Value)
		}
		if page.More = steps >= pageStepsMax || page.Count > 0 && size > scan.Bytes; page.More {
			return false
		}
		if v.Present {
			page.Count++
		}
		if v.Present && !scan.CountOnly {
			page.Found = append(growPage(page.Found, scan.Limit), v)
		}
		steps, last = steps+cost, v.OID
		page.More = scan.Limit > 0 && page.Count == scan.Limit
		return !page.More
	})
	if count := len(page.Found); count <= pageBufferKeys || 2*count <= cap(page.Found) {
		page.Found = append([]Found(nil), page.Found...)
	}
	clear(p.pageBuffer[:min(len(page.Found), pageBufferKeys)]) // or it would keep old values alive
	page.Covers = scan.Range
	switch {
	case page.More && scan.Reverse:
		page.Covers.From = last
	case page.More:
		page.Covers.To = txn.Successor(last)
	}
	page.More = page.Covers != scan.Range
	return page
}

// growPage makes room for more keys if there is none, within the limit of the scan.
func growPage(found []Found, limit int) []Found {
	if len(found) < cap(found) {
		return found
	}
	keysMax := min(pageGrowth*len(found), cmp.Or(limit, pageStepsMax), pageStepsMax)
	return slices.Grow(found, max(keysMax-len(found), 1))
}

// eachKeyIn calls fn for the keys of a range in order, until fn returns false.
func (s *State) eachKeyIn(r txn.Range, reverse bool, fn func(keyView) bool) {
	s.eachKeyAt(r, reverse, readTime{}, fn)
}

// eachKeyAt is eachKeyIn, but skips most keys that are absent at a readTime; see keyWalk.
func (s *State) eachKeyAt(r txn.Range, reverse bool, when readTime, fn func(keyView) bool) {
	walk := keyWalk{readTime: when, objects: s.objects, within: r, reverse: reverse}
	s.versions.base.merge(r, reverse, s.versions.horizon, walk.each, func(view keyView) bool {
		if when.at != 0 && !view.hasVersions() { // rule: SkippedKeyHidesRow
			if skipped := s.objects.get(view.oid); skipped.hasVersions() {
				view.object = skipped
			}
		}
		return fn(view)
	})
}

// writersIn returns the prepared and in-flight transactions that write into a range at or below at, in timestamp order.
// If undecided is set, it returns only those that may still both commit and abort.
func (p *Primary) writersIn(within txn.Range, at txn.Timestamp, undecided bool) []txn.Attempt {
	var writers []txn.Attempt
	p.eachWriterIn(within, at, func(pending *pendingTxn, _ int) {
		if !undecided || p.mayGoEitherWay(pending) {
			writers = append(writers, pending.txn.Attempt)
		}
	})
	slices.SortFunc(writers, compareAttempts)
	return slices.Compact(writers)
}

// PageAt reads a page as of a timestamp for which ReadableAt holds.
func (p *Primary) PageAt(scan Scan) Page { return p.readPage(scan, false) }

// eachObject calls fn for the keys of a range at scan.At, in order, until fn returns false. That includes some absent
// keys, so that the steps bound the work. If proposed is set, it reads the proposed state. At latest, it evaluates
// expiry at MaxObserved.
func (p *Primary) eachObject(scan Scan, proposed bool, fn func(found Found, steps int) bool) {
	var writes []string
	if proposed {
		writes = p.proposedKeysIn(scan.Range, scan.At, scan.Reverse)
	}
	p.eachObjectWith(scan, writes, fn)
}

// eachObjectWith is eachObject for a caller that has the result of proposedKeysIn.
func (p *Primary) eachObjectWith(scan Scan, writes []string, fn func(found Found, steps int) bool) {
	now := scan.At
	if now == latest {
		now = p.MaxObserved()
	}
	when := readTime{at: scan.At, now: now, passed: &p.changed}
	// A hidden key may be the last delete of a run, and so stand for keys that the shard serves; see keyWalk.
	visitHidden := func(oid string, steps int) bool {
		when.pass(min(p.state.objects.get(oid).current.ts, now)) // rule: SpanFollowsHiddenKeys
		return fn(Found{OID: oid}, steps)
	}
	visitProposed := func(oid string) bool {
		if p.state.isHidden(oid) {
			return visitHidden(oid, 1)
		}
		v := p.proposedVersion(oid, scan.At, txn.TxnID{}, !scan.NamesOnly)
		return fn(Found{OID: oid, Value: v.read(now)}, 1)
	}
	more := true
	p.state.eachKeyAt(scan.Range, scan.Reverse, when, func(o keyView) bool {
		for more && len(writes) > 0 && compareKeys(writes[0], o.oid, scan.Reverse) < 0 {
			more, writes = visitProposed(writes[0]), writes[1:]
		}
		switch {
		case !more:
		case len(writes) > 0 && writes[0] == o.oid:
			more, writes = visitProposed(o.oid), writes[1:]
		case p.state.isHidden(o.oid):
			more = visitHidden(o.oid, o.steps)
		default:
			more = fn(Found{OID: o.oid, Value: p.state.versions.ofView(o, scan.At).read(now)}, o.steps)
		}
		return more
	})
	for ; more && len(writes) > 0; writes = writes[1:] {
		more = visitProposed(writes[0])
	}
}

func compareKeys(a, b string, reverse bool) int {
	if reverse {
		a, b = b, a
	}
	return strings.Compare(a, b)
}

// proposedKeysIn returns the keys in a range that have a proposed write at or below at, in scan order.
func (p *Primary) proposedKeysIn(r txn.Range, at txn.Timestamp, reverse bool) []string {
	var names []string
	p.eachWriterIn(r, at, func(pending *pendingTxn, first int) {
		if !p.inProposedState(pending) {
			return
		}
		for _, w := range pending.txn.Writes[first:] {
			if !r.Contains(w.OID) {
				return
			}
			names = append(names, w.OID)
		}
	})
	slices.SortFunc(names, func(a, b string) int { return compareKeys(a, b, reverse) })
	return slices.Compact(names)
}

// eachWriterIn calls fn for the prepared and in-flight transactions that write into a range at or below at, with the
// index of their first write in the range.
func (p *Primary) eachWriterIn(r txn.Range, at txn.Timestamp, fn func(pending *pendingTxn, first int)) {
	visit := func(e lineEntry) bool {
		if e.ts > at {
			return false
		}
		writes := e.pending.txn.Writes
		first, _ := slices.BinarySearchFunc(writes, r.From, func(w txn.WriteEntry, oid string) int { return strings.Compare(w.OID, oid) })
		if first < len(writes) && r.Contains(writes[first].OID) {
			fn(e.pending, first)
		}
		return true
	}
	opaque.Unwrap(p.state.line.byTS).Scan(visit)
	opaque.Unwrap(p.inFlight.byTS).Scan(visit) // rule: InFlight
}
