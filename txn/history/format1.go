package history

import "github.com/viewline/viewline/txn"

// primaryValidates reports whether validation happens only on the primary, and not again in Apply.
func (s *State) primaryValidates() bool { return s.format > formatFirst }

// raiseFormat switches to a newer format and drops the replicated reads. That is safe because all reads so far are at
// or below the new term's floor, where no transaction can write.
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

// ReadStamp is a key's read timestamp: the highest timestamp of a committed transaction that read it.
type ReadStamp struct {
	OID string
	TS  txn.Timestamp
}

func (r *restorer) readTimestamp(read ReadStamp) error {
	table := &r.state.keyReads
	if r.state.primaryValidates() || read.OID <= r.lastOID || read.TS <= table.lowWater || table.byTS.len() >= table.max {
		return checkpointError("an invalid or misplaced read timestamp: %q at %d", read.OID, read.TS)
	}
	r.lastOID = read.OID
	table.raise(read.OID, read.TS)
	return nil
}
