package history

import (
	"slices"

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
	if scan.At < p.state.versions.horizon && !p.omits(RuleSnapshotHorizon) {
		return Page{}, nil, ErrSnapshotTooOld
	}
	p.maxObserved = max(p.maxObserved, scan.At)
	page := p.readPage(scan, false)
	if writers := p.writersIn(page.Covers, scan.At, false); len(writers) > 0 && !p.omits(RuleWritersOfRange) {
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
