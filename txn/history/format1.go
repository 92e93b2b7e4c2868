package history

import (
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/internal/opaque"
)

// Log format 1 is that of the first release, and a group keeps it until it is upgraded. Its log entries and checkpoints
// include the reads. The primary validates as in any format, and then every replica validates again in Apply, where it
// may use only the replicated state. Replicas of different releases must agree, so these verdicts can never change.

// primaryValidates reports whether validation happens only on the primary, and not again in Apply.
func (s *State) primaryValidates() bool { return s.format > formatFirst }

// validateFormat1 runs checks 2 to 4 of validate.go against the replicated state. Format 1 has no ranges, conditions or
// atomic operations.
func (s *State) validateFormat1(t *txn.Transaction) rejection {
	if found := s.checkOwnership(t); found.reason != txn.ReasonNone {
		return found
	}
	if s.tooOld(t.TS) {
		return rejection{reason: txn.TooOld}
	}
	if other, found := s.findSameTimestamp(t, &s.line); found {
		return rejection{reason: txn.NeedsNewerTimestamp, other: other}
	}
	c := conflictFinder{state: s, txn: t}
	for i := range t.Reads {
		read := &t.Reads[i]
		c.checkVersionOrder(read)                        // 3a, rule: Absent
		c.checkInstalledVersions(read, s.applied, false) // 3b
		c.checkPreparedWriters(read.OID)                 // 3c
	}
	for i := range t.Writes {
		oid := t.Writes[i].OID
		c.checkReplicatedReadTimestamp(oid)                             // 4a, rule: ReadTimestampOfWrites
		c.checkLaterReaders(oid, s.line.accessOf(oid).prepared.readers) // 4b
	}
	return c.found
}

// checkPreparedWriters is check 3c without the primary's knowledge of the decisions in flight.
func (c *conflictFinder) checkPreparedWriters(oid string) {
	writers := c.state.line.accessOf(oid).prepared.writers
	if pending := firstOther(writers, 0, c.txn.TS, c.txn.ID); pending != nil { // rule: ConflictWithPrepared
		c.found.add(txn.ConflictWithPrepared, oid, pending.txn.Attempt)
	}
}

// checkReplicatedReadTimestamp is check 4a for the reads of committed transactions. It finds nothing in later formats.
func (c *conflictFinder) checkReplicatedReadTimestamp(oid string) {
	if read := c.state.keyReads.get(oid); c.precedesRead(read) { // rule: ReplicatedReadTimestamp
		reader, _ := c.state.records.committedAt(read)
		c.found.add(txn.ReadByLater, oid, reader)
	}
}

// raiseReplicatedReadTimestamps records the reads of a committed transaction. Entries of later formats have none.
func (s *State) raiseReplicatedReadTimestamps(t *txn.Transaction) {
	for i := range t.Reads {
		s.keyReads.raise(t.Reads[i].OID, t.TS) // rule: ReadTimestampAtCommit
	}
}

// dropReplicatedReads removes all reads from the state when a term begins with a newer format. That is safe because
// they are at or below the new term's floor, where no transaction can write.
func (s *State) dropReplicatedReads() {
	s.keyReads.clear()
	var readers []*pendingTxn
	opaque.Unwrap(s.line.byTS).Scan(func(e lineEntry) bool {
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

// ReadStamp is the checkpoint record of a key's read timestamp in log format 1: the highest timestamp of a committed
// transaction that read it.
type ReadStamp struct {
	OID string
	TS  txn.Timestamp
}

func (r *restorer) readTimestamp(read ReadStamp) error {
	table := &r.state.keyReads
	full := table.byTS.len() >= table.max
	if r.state.primaryValidates() || read.OID <= r.lastOID || read.TS <= table.lowWater || full {
		return checkpointError("an invalid or misplaced read timestamp: %q at %d", read.OID, read.TS)
	}
	r.lastOID = read.OID
	table.raise(read.OID, read.TS)
	return nil
}
