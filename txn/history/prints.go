package history

import (
	"slices"
	"strings"

	"github.com/viewline/viewline/txn"
)

// What a transaction has scanned is as it was if the print of the range is the same as of the transaction's timestamp, in the
// proposed state. This also finds what was inserted or deleted.

// eachObject calls fn for the objects of a range in order, as of the timestamp of the scan, also for absent ones, until it returns
// false. If proposed is set, that is in the proposed state, and the newest one is as it is at the largest timestamp met.
func (f *Primary) eachObject(scan Scan, proposed bool, fn func(Found) bool) {
	var writes []string
	if proposed {
		writes = f.proposedIn(scan.Range, scan.At, scan.Reverse)
	}
	now := scan.At
	if now == latest {
		now = f.MaxObserved()
	}
	onItsWay := func(oid string) bool {
		v := f.proposedVersion(oid, scan.At, txn.TxnID{}, !scan.NamesOnly)
		return fn(Found{OID: oid, Value: v.read(now)})
	}
	goesOn := true
	f.state.eachIn(scan.Range, scan.Reverse, func(o *object) bool {
		for goesOn && len(writes) > 0 && compareNames(writes[0], o.oid, scan.Reverse) < 0 {
			goesOn, writes = onItsWay(writes[0]), writes[1:]
		}
		switch {
		case !goesOn:
		case len(writes) > 0 && writes[0] == o.oid:
			goesOn, writes = onItsWay(o.oid), writes[1:]
		default:
			goesOn = fn(Found{OID: o.oid, Value: f.state.versions.of(o, scan.At).read(now)})
		}
		return goesOn
	})
	for ; goesOn && len(writes) > 0; writes = writes[1:] {
		goesOn = onItsWay(writes[0])
	}
}

func compareNames(a, b string, reverse bool) int {
	if reverse {
		a, b = b, a
	}
	return strings.Compare(a, b)
}

// proposedIn returns the objects in a range that are written on the way into the log up to a timestamp.
func (f *Primary) proposedIn(r txn.Range, at txn.Timestamp, reverse bool) []string {
	var names []string
	f.eachWriterIn(r, at, func(m *member, first int) {
		if !f.decided(m) {
			return
		}
		for _, w := range m.txn.Writes[first:] {
			if !r.Contains(w.OID) {
				return
			}
			names = append(names, w.OID)
		}
	})
	slices.SortFunc(names, func(a, b string) int { return compareNames(a, b, reverse) })
	return slices.Compact(names)
}

// eachWriterIn calls fn for the transactions on both lines that write into a range with a timestamp up to at, with the place of
// their first write there.
func (f *Primary) eachWriterIn(r txn.Range, at txn.Timestamp, fn func(m *member, first int)) {
	look := func(e entry) bool {
		if e.ts > at {
			return false
		}
		writes := e.member.txn.Writes
		first, _ := slices.BinarySearchFunc(writes, r.From, func(w txn.WriteEntry, oid string) int { return strings.Compare(w.OID, oid) })
		if first < len(writes) && r.Contains(writes[first].OID) {
			fn(e.member, first)
		}
		return true
	}
	f.state.line.byTS.Scan(look)
	if !f.omits(RuleInFlight) {
		f.inFlight.byTS.Scan(look)
	}
}

// decided reports whether a transaction on a line is in the proposed state.
func (f *Primary) decided(m *member) bool { return m.commits || f.isCommitting(m.txn.Attempt) }

// print returns the print of a range up to a timestamp, and the object there that was written last.
func (f *Primary) print(of *txn.RangeEntry, at txn.Timestamp) (print uint64, last string) {
	newest, found := txn.Timestamp(0), 0
	f.eachObject(Scan{Range: of.Range, At: at, NamesOnly: true}, true, func(v Found) bool {
		if v.Version > newest {
			newest, last = v.Version, v.OID
		}
		if !v.Present {
			return true
		}
		if of.NamesOnly {
			v.Print = 0
		}
		print += txn.KeyFingerprint(v.OID, v.Print)
		found++
		return found <= txn.KeysMax // no transaction can have read more
	})
	return print, last
}

// checkRange is step 3 for a range that the transaction has read.
func (v *validation) checkRange(read *txn.RangeEntry) {
	f, ts := v.front, v.txn.TS
	f.eachWriterIn(read.Range, ts, func(m *member, first int) {
		if m.txn.ID != v.txn.ID && !f.decided(m) && !f.omits(RuleConflictWithPrepared) { // 3c
			v.found.add(txn.ConflictWithPrepared, m.txn.Writes[first].OID, m.txn.Attempt)
		}
	})
	print, last := f.print(read, ts)
	if print == read.Print || f.omits(RuleRangePrint) {
		return
	}
	reason := txn.StaleRead // 3b
	if now, later := f.print(read, latest); now == read.Print {
		reason, last = txn.NeedsNewerTimestamp, later // 3a
	}
	if last == "" { // what was there is deleted and forgotten
		last = max(read.From, "\x00")
	}
	v.found.add(reason, last[:min(len(last), txn.OIDBytesMax)], txn.Attempt{})
}
