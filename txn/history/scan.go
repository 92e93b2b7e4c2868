package history

import (
	"slices"
	"strings"

	"github.com/viewline/viewline/txn"
)

// pageStepsMax limits the objects that a page looks at, absent ones too, because nothing else happens meanwhile.
const pageStepsMax = 4096

// Scan asks for a page of a range as of a timestamp.
type Scan struct {
	Range     txn.Range
	At        txn.Timestamp
	Reverse   bool // from the end of the range to its beginning
	NamesOnly bool
	// ChangedSince leaves out the bytes of objects that have not changed since this timestamp: their Version is at or below it.
	ChangedSince txn.Timestamp
	// Limit and Bytes are the most objects, and the most bytes of names and values, in a page. It has at least one object, if
	// there is any. A Limit of 0 is none.
	Limit, Bytes int
}

// Page is a part of a range.
type Page struct {
	// Covers is the part, from where the scan began to the last object in it, or to the end of the range.
	Covers txn.Range
	More   bool // the page ends before the range does
	Found  []Found
}

// Found is an object that has a value.
type Found struct {
	OID string
	Value
}

// Scan reads a page. It cannot be read yet while undecided transactions write into it at or below its timestamp, also objects
// that do not exist yet. It returns these transactions then, and the caller tries again when they are decided. Otherwise
// no transaction writes into the page any more up to that timestamp.
//
// All this is one step. If the stamp rose before the page is known, it would refuse writes that the page does not cover. If it
// rose later, a writer could get in between.
func (p *Primary) Scan(scan Scan) (Page, []txn.Attempt, error) {
	if scan.At < p.state.versions.horizon { // rule: SnapshotHorizon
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

// ScanNewest reads a page of the proposed state, for a transaction that will name it as a txn.RangeEntry. It also returns the
// transactions that write into the page and may still abort: with their writes, the page would be of more use. The scan's At
// has no effect.
func (p *Primary) ScanNewest(scan Scan) (Page, []txn.Attempt) {
	scan.At = ^txn.Timestamp(0)
	page := p.readPage(scan, true)
	return page, p.writersIn(page.Covers, scan.At, true)
}

// readPage reads what is applied, or the proposed state. It ends with the last object that the limit allows, so that others may still be added behind it.
func (p *Primary) readPage(scan Scan, proposed bool) Page {
	page, steps, size, last := Page{}, 0, 0, ""
	p.eachObject(scan, proposed, func(v Found) bool {
		if scan.NamesOnly || v.Version <= scan.ChangedSince {
			v.Value.Value = nil
		}
		if v.Present {
			size += len(v.OID) + len(v.Value.Value)
		}
		if page.More = steps == pageStepsMax || len(page.Found) > 0 && size > scan.Bytes; page.More {
			return false
		}
		if v.Present {
			page.Found = append(page.Found, v)
		}
		steps, last = steps+1, v.OID
		page.More = scan.Limit > 0 && len(page.Found) == scan.Limit
		return !page.More
	})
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

// eachObjectIn calls fn for the objects of a range in order, until it returns false.
func (s *State) eachObjectIn(r txn.Range, reverse bool, fn func(*object) bool) {
	visit := func(n orderEntry) bool {
		switch {
		case r.Contains(n.oid):
			return fn(s.objects.pages.at(n.number))
		default:
			return reverse && n.oid == r.To // where the way back begins, but not a part of the range
		}
	}
	switch {
	case !reverse:
		s.objects.order.Ascend(orderEntry{oid: r.From}, visit)
	case r.To == "":
		s.objects.order.Reverse(visit)
	default:
		s.objects.order.Descend(orderEntry{oid: r.To}, visit)
	}
}

// writersIn returns the transactions on both lines that write into a range with a timestamp up to at, ascending; or only those
// that may still abort.
func (p *Primary) writersIn(within txn.Range, at txn.Timestamp, undecided bool) []txn.Attempt {
	var writers []txn.Attempt
	p.eachWriterIn(within, at, func(m *pendingTxn, _ int) {
		if !undecided || !p.inProposedState(m) {
			writers = append(writers, m.txn.Attempt)
		}
	})
	slices.SortFunc(writers, compareAttempts)
	return slices.Compact(writers)
}

// PageAt reads a page as of a timestamp for which ReadableAt holds.
func (p *Primary) PageAt(scan Scan) Page { return p.readPage(scan, false) }

// What a transaction has scanned is as it was if the print of the range is the same as of the transaction's timestamp, in the
// proposed state. This also finds what was inserted or deleted.

// eachObject calls fn for the objects of a range in order, as of the timestamp of the scan, also for absent ones, until it returns
// false. If proposed is set, that is in the proposed state, and the newest one is as it is at the largest timestamp met.
func (p *Primary) eachObject(scan Scan, proposed bool, fn func(Found) bool) {
	var writes []string
	if proposed {
		writes = p.proposedKeysIn(scan.Range, scan.At, scan.Reverse)
	}
	now := scan.At
	if now == latest {
		now = p.MaxObserved()
	}
	visitProposed := func(oid string) bool {
		v := p.proposedVersion(oid, scan.At, txn.TxnID{}, !scan.NamesOnly)
		return fn(Found{OID: oid, Value: v.read(now)})
	}
	more := true
	p.state.eachObjectIn(scan.Range, scan.Reverse, func(o *object) bool {
		for more && len(writes) > 0 && compareKeys(writes[0], o.oid, scan.Reverse) < 0 {
			more, writes = visitProposed(writes[0]), writes[1:]
		}
		switch {
		case !more:
		case len(writes) > 0 && writes[0] == o.oid:
			more, writes = visitProposed(o.oid), writes[1:]
		default:
			more = fn(Found{OID: o.oid, Value: p.state.versions.of(o, scan.At).read(now)})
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

// proposedKeysIn returns the objects in a range that are written on the way into the log up to a timestamp.
func (p *Primary) proposedKeysIn(r txn.Range, at txn.Timestamp, reverse bool) []string {
	var names []string
	p.eachWriterIn(r, at, func(m *pendingTxn, first int) {
		if !p.inProposedState(m) {
			return
		}
		for _, w := range m.txn.Writes[first:] {
			if !r.Contains(w.OID) {
				return
			}
			names = append(names, w.OID)
		}
	})
	slices.SortFunc(names, func(a, b string) int { return compareKeys(a, b, reverse) })
	return slices.Compact(names)
}

// eachWriterIn calls fn for the transactions on both lines that write into a range with a timestamp up to at, with the place of
// their first write there.
func (p *Primary) eachWriterIn(r txn.Range, at txn.Timestamp, fn func(m *pendingTxn, first int)) {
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
	p.state.line.byTS.Scan(visit)
	p.inFlight.byTS.Scan(visit) // rule: InFlight
}

// inProposedState reports whether a transaction on a line is in the proposed state.
func (p *Primary) inProposedState(m *pendingTxn) bool {
	return m.committing || p.isCommitting(m.txn.Attempt)
}

// rangeFingerprint returns the print of a range up to a timestamp, and the object there that was written last.
func (p *Primary) rangeFingerprint(read *txn.RangeEntry, at txn.Timestamp) (fingerprint uint64, last string) {
	newest, found := txn.Timestamp(0), 0
	p.eachObject(Scan{Range: read.Range, At: at, NamesOnly: true}, true, func(v Found) bool {
		if v.Version > newest {
			newest, last = v.Version, v.OID
		}
		if !v.Present {
			return true
		}
		if read.NamesOnly {
			v.Print = 0
		}
		fingerprint += txn.KeyFingerprint(v.OID, v.Print)
		found++
		return found <= txn.KeysMax // no transaction can have read more
	})
	return fingerprint, last
}
