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
	if !p.omits(RuleInFlight) {
		p.inFlight.byTS.Scan(visit)
	}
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

// checkRange is step 3 for a range that the transaction has read.
func (v *validator) checkRange(read *txn.RangeEntry) {
	p, ts := v.primary, v.txn.TS
	p.eachWriterIn(read.Range, ts, func(m *pendingTxn, first int) {
		if m.txn.ID != v.txn.ID && !p.inProposedState(m) && !p.omits(RuleConflictWithPrepared) { // 3c
			v.found.add(txn.ConflictWithPrepared, m.txn.Writes[first].OID, m.txn.Attempt)
		}
	})
	fingerprint, last := p.rangeFingerprint(read, ts)
	if fingerprint == read.Print || p.omits(RuleRangePrint) {
		return
	}
	reason := txn.StaleRead // 3b
	if now, later := p.rangeFingerprint(read, latest); now == read.Print {
		reason, last = txn.NeedsNewerTimestamp, later // 3a
	}
	if last == "" { // what was there is deleted and forgotten
		last = max(read.From, "\x00")
	}
	v.found.add(reason, last[:min(len(last), txn.OIDBytesMax)], txn.Attempt{})
}
