package history

import "github.com/viewline/viewline/txn"

// FormatNewest is the newest format of a group's log. In format 1 every replica validates a transaction again when it
// applies it. From format 2 on, the primary decides, and the others install what it has decided. So they need no reads and
// no read stamps.
//
// What the primary relied on must then be in the log. It has read only what is applied, what a CommitTxn is on its way for,
// which is proof enough, and what a CommitOnePhase writes that is on its way. Therefore each entry says how many of those
// were proposed before it under its Lead (After), and has no effect unless that many have committed.
//
// From format 3 on, one entry can have many commits: see CommitMany. From format 4 on a shard answers scans, can get its slots
// with a Plan (see Own), and has the changes of txn.WriteEntry.Change and objects that expire.
const FormatNewest = 4

const (
	formatFirst = 1
	// FormatCommitMany is the first format with CommitMany.
	FormatCommitMany = 3
	// FormatScans is the first format of a log whose shard may be scanned: every release that knows it knows scans. An older one
	// would become primary and then neither answer them nor check what was scanned.
	FormatScans = 4
	// FormatPlan is the first format in which an Own may have a Plan.
	FormatPlan = 4
	// FormatAtomicOps is the first format with all kinds of writes, with objects that expire, and with prints of what was read.
	FormatAtomicOps = 4
)

// primaryValidates reports whether the primary decides.
func (s *State) primaryValidates() bool { return s.format > formatFirst }

// raiseFormat begins another format. What was read up to now lies at or below the floor of the Lead that does this, so
// no transaction can write below it any more.
func (s *State) raiseFormat(format uint32) {
	s.format = format
	s.keyReads.clear()
	var readers []*pendingTxn
	s.line.byTS.Scan(func(e lineEntry) bool {
		if len(e.pending.txn.Reads) > 0 {
			readers = append(readers, e.pending)
		}
		return true
	})
	for _, reader := range readers {
		record := s.records.get(reader.txn.ID)
		next := *record
		next.prepared = &pendingTxn{txn: withoutReads(reader.txn), op: reader.op}
		s.line.remove(reader)
		s.line.add(next.prepared)
		s.setRecord(reader.txn.ID, record, next)
	}
}

func withoutReads(t *txn.Transaction) *txn.Transaction {
	if len(t.Reads)+len(t.Ranges)+len(t.Conditions) == 0 {
		return t
	}
	decided := *t
	decided.Reads, decided.Ranges, decided.Conditions = nil, nil, nil
	return &decided
}

// mayTakeEffect reports whether an entry may have an effect: it was admitted under the present Lead, in the format of that, and all
// that it may have read has committed.
func (s *State) mayTakeEffect(o *PrepareTxn) bool {
	if o.Lead != s.term { // rule: Lead
		return false
	}
	if o.Decided != s.primaryValidates() { // rule: Format
		return false
	}
	return !o.Decided || o.After == s.commits // rule: After (true)
}

// NeedsAtomicOps reports whether a transaction needs a log with FormatChanges.
func NeedsAtomicOps(t *txn.Transaction) bool {
	for i := range t.Writes {
		if needsAtomicOps(&t.Writes[i]) {
			return true
		}
	}
	return len(t.Conditions) > 0
}

func needsAtomicOps(w *txn.WriteEntry) bool {
	return w.Lasts != 0 || w.Kind != txn.Put && w.Kind != txn.Delete
}
