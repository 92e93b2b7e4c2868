package history

import (
	"cmp"
	"slices"

	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/internal/opaque"
)

// Old logs are replayed, but never extended. Every BeginTerm has FormatNewest, and a primary serves only after its own,
// so a state has an older format only while it applies what an earlier release has logged. This file has the rules of
// those formats. Their verdicts were sent to clients long ago, so they can never change.

// FormatNewest is the format in which a shard serves. Its log has no reads, because only the primary validates.
//
// The log must then contain everything that the primary's validation relied on. The primary reads applied writes, the
// writes of transactions whose CommitTxn is in flight, and the writes of CommitOnePhase operations in flight. Only the
// last kind can fail to commit. So each entry records how many CommitOnePhase operations were proposed before it in its
// term (After), and has no effect unless exactly that many have committed.
const FormatNewest = 10

// Each constant is the first format with a feature.
const (
	// formatFirst has the reads in its entries and checkpoints, and every replica validates them again in Apply.
	formatFirst = 1
	// formatCommitMany has CommitMany.
	formatCommitMany = 3
	// formatPlan allows a Plan in AssignSlots.
	formatPlan = 4
	// formatAtomicOps has atomic operations, TTLs and conditions.
	formatAtomicOps = 4
	// formatTags allows hash tags in a Plan.
	formatTags = 5
	// formatManyDecisions keeps up to manyDecisionsMaxDefault records.
	formatManyDecisions = 5
	// FormatFiles allows a checkpoint to be a head and immutable files, instead of one stream.
	FormatFiles = 5
	// formatDependencies has commit dependencies and AbortDependent.
	formatDependencies = 5
	// FormatMoves can hold moves of slots. A BeginTerm with exactly this format also enables them.
	FormatMoves = 7
	// FormatSpill allows a replica to keep its compacted keys on disk.
	FormatSpill = 8
	// formatLineage gives terms IDs; see State.TermsAt.
	formatLineage = 9
)

// Format returns the format of the group's log, from 1 to FormatNewest. It never decreases.
func (s *State) Format() uint32 { return s.format }

// isOld reports whether the state has not yet applied a BeginTerm with FormatNewest.
func (s *State) isOld() bool { return s.format < FormatNewest }

// raiseFormat applies the format of a BeginTerm, which may skip any number of formats.
func (s *State) raiseFormat(o *BeginTerm) {
	if o.Format > s.format {
		s.setFormat(o.Format)
		s.dropReplicatedReads()
	}
	if o.Format == FormatMoves || o.Format > FormatMoves && o.EnableMoves {
		s.movesEnabled = true
	}
}

// setFormat also selects the limit on records, and how versions are compacted.
func (s *State) setFormat(format uint32) {
	s.format = format
	s.decisionsMax = s.recordLimits.from
	if s.format < formatManyDecisions { // rule: DecisionsMaxOfFormat
		s.decisionsMax = s.recordLimits.before
	}
	// A restore replays compactions in the format of the head, so the next checkpoint must not reuse delta files from
	// before this change.
	if format >= FormatSpill && !s.versions.putHidesInstalled {
		s.versions.putHidesInstalled = true
		s.versions.journal.layouts = nil // rule: UpgradeRewrites
	}
}

// recordLimits are the limits on the number of records before and from formatManyDecisions.
type recordLimits struct{ before, from int }

func recordLimitsOf(o Options) recordLimits {
	return recordLimits{
		before: cmp.Or(o.DecisionsMax, decisionsMaxDefault), from: cmp.Or(o.DecisionsMax, manyDecisionsMaxDefault),
	}
}

// exceedsOldFormat reports whether a well-formed transaction has something that the log's format lacks. The releases of
// that format have skipped such an entry.
func (s *State) exceedsOldFormat(t *txn.Transaction) bool {
	if !s.isOld() {
		return false
	}
	if checkSize(t, txn.KeysMax, txn.RangesMax) != nil { // rule: SizeOfFormat
		return true
	}
	isAtomic := len(t.Conditions) > 0 || slices.ContainsFunc(t.Writes, func(w txn.WriteEntry) bool {
		return !isPlainWrite(&w)
	})
	return isAtomic && s.format < formatAtomicOps || len(t.Dependencies) > 0 && !s.hasDependencies()
}

func (s *State) hasCommitMany() bool   { return s.format >= formatCommitMany }
func (s *State) hasDependencies() bool { return s.format >= formatDependencies }
func (s *State) hasLineage() bool      { return s.format >= formatLineage }

// validPlan reports whether the plan is well formed and allowed in this log format.
func validPlan(plan *placement.Plan, format uint32) bool {
	needed := uint32(formatPlan)
	if plan.Tags {
		needed = formatTags
	}
	return plan.ByHash() || format >= needed && plan.Validate() == nil
}

// checkHeaderFormat checks that a checkpoint has nothing that its format lacks.
func checkHeaderFormat(h *Header) error {
	switch {
	case !validPlan(&h.Plan, h.Format):
		return checkpointError("invalid placement plan for format %d", h.Format)
	case h.Format > FormatNewest:
		return checkpointError("log format %d is newer than %d", h.Format, FormatNewest)
	case h.Format < FormatMoves && (h.Move != Move{} || h.ImportHorizon != 0), h.Format <= FormatMoves && h.MovesEnabled:
		return checkpointError("an invalid move for format %d", h.Format)
	case h.Format < formatLineage && len(h.Lineage)+len(h.CopyLineage) > 0:
		return checkpointError("an invalid lineage for format %d", h.Format)
	case h.Format == formatFirst && h.Commits > 0 || h.Format > formatFirst && h.ReadStampLow > 0:
		return checkpointError("commit count %d or read timestamp %d is invalid in format %d",
			h.Commits, h.ReadStampLow, h.Format)
	}
	return nil
}

// The rest of this file is format 1.

// primaryValidates reports whether validation happened only on the primary, and not again in Apply.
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

// checkReplicatedReadTimestamp is check 4a for the reads of committed transactions.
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
