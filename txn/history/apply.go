package history

import (
	"slices"

	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/txn"
)

// Apply executes one log operation. It never fails: an invalid operation has no effect, and its result says so.
// Op-numbers must ascend. The state keeps the data that the operation points to, so the caller must not modify it.
func (s *State) Apply(op txn.OpNumber, o Operation) Result {
	var result Result
	if many, ok := o.(CommitMany); ok {
		result = s.applyCommitMany(op, many)
	} else {
		result = s.applyOne(op, o)
	}
	s.applied = op
	s.records.seal()
	if s.primary != nil {
		for _, attempt := range s.leftLine {
			s.primary.wakeWaiters(attempt)
		}
		s.leftLine = s.leftLine[:0]
	}
	return result
}

func (s *State) applyOne(op txn.OpNumber, o Operation) Result {
	s.changed, s.cascaded = false, nil
	verdict := s.dispatch(op, o)
	return Result{Verdict: verdict, TookEffect: s.changed, Cascaded: s.cascaded}
}

func (s *State) dispatch(op txn.OpNumber, o Operation) txn.Verdict {
	switch o := o.(type) {
	case BeginTerm:
		s.applyBeginTerm(o)
	case PrepareTxn:
		return s.applyPrepare(op, &o, false)
	case CommitOnePhase:
		return s.applyPrepare(op, (*PrepareTxn)(&o), true)
	case CommitTxn:
		return s.applyCommit(op, o.Attempt)
	case AbortTxn:
		return s.applyAbort(op, o.Attempt)
	case AbortDependent:
		return s.applyAbortDependent(op, o)
	case Fence:
		// rule: FenceWaits
		return fenceVerdict(s.applyFence(op, o))
	case EndTxn:
		s.applyEnd(o.IDs)
	case Advance:
		s.applyAdvance(o)
	case AssignSlots:
		s.applyAssignSlots(o)
	case Import:
		s.applyImport(op, &o)
	case Drop:
		s.applyDrop(op, &o)
	default:
		s.invariantBreaks++
	}
	return s.noVerdict(op)
}

// noVerdict returns the verdict of an operation that does not concern a single attempt.
func (s *State) noVerdict(op txn.OpNumber) txn.Verdict {
	return txn.Verdict{Shard: s.options.Shard, View: s.termView, Op: op}
}

func (s *State) applyBeginTerm(o BeginTerm) {
	if o.Format > FormatNewest {
		s.invariantBreaks++
		return
	}
	if o.Number != s.term+1 { // rule: TermSuccession
		return
	}
	before := s.termStart()
	s.changed = true
	s.term, s.termView = o.Number, o.View
	s.floor, s.commits = max(s.floor, o.Floor), 0
	s.line.dropIndex()
	s.raiseFormat(&o)
	if o.Reassign != nil {
		s.reassign(o.Reassign)
	}
	s.beginSpan(o.ID, before)
}

func (s *State) applyAssignSlots(o AssignSlots) {
	switch {
	case o.Shard != s.options.Shard || !validSlots(o.Slots) || !validPlan(&o.Plan, s.format): // rule: PlanFormat
		s.invariantBreaks++
	case s.hasSlots && s.movesEnabled: // the map may have changed since the first one
	case s.hasSlots && (!slices.Equal(s.slots, o.Slots) || !s.plan.Equal(&o.Plan)):
		// The map version is not compared. It also counts membership changes, which may happen between the proposals of
		// two primaries.
		s.invariantBreaks++
	case !s.hasSlots:
		s.changed = true
		s.setSlots(o.MapVersion, o.Slots, o.Plan)
	}
}

func validSlots(slots []uint16) bool {
	for i, slot := range slots {
		if slot >= txn.SlotCount || i > 0 && slots[i-1] >= slot {
			return false
		}
	}
	return true
}

func (s *State) setSlots(mapVersion uint64, slots []uint16, plan placement.Plan) {
	s.plan, s.share, s.served = plan, plan.Share(slots), [txn.SlotCount]bool{}
	s.hasSlots, s.mapVersion, s.slots, s.servesAll = true, mapVersion, slices.Clone(slots), len(slots) == txn.SlotCount
	for _, slot := range slots {
		s.served[slot] = true
	}
}

// applyAdvance raises the threshold and the horizons. The threshold may pass a prepared transaction, which stays
// prepared. The version horizon may not, because the transaction may still install a version there.
func (s *State) applyAdvance(o Advance) {
	if o.Lead != s.term { // rule: Term
		return
	}
	if o.Threshold > s.threshold {
		s.changed, s.threshold = true, o.Threshold
		s.versions.expireUpTo(s.threshold)
	}
	// rule: HorizonsBelowThreshold
	versions, records := min(o.VersionHorizon, s.threshold), min(o.RecordHorizon, s.recordHorizonMax())
	compacts := o.VersionHorizon > 0 // otherwise only the threshold rises, to resolve timestamps for watches
	s.horizonBlocked = s.horizonBlocked && !compacts
	if smallest, ok := s.line.minTimestamp(); ok && smallest <= versions { // rule: CompactBelowPrepared
		versions, s.horizonBlocked = smallest-1, true
	}
	if s.move.Phase == MoveImporting { // rule: CompactCompleteCopy
		versions = min(versions, s.move.Position.UpTo)
	}
	if compacts {
		s.shrink() // before the compaction, because a steady load reuses what that frees
	}
	if versions > s.versions.horizon {
		s.changed = true
		s.versions.compact(versions)
	}
	if !s.horizonBlocked && compacts {
		s.baselineBytes = s.versions.recentBytes
	}
	if records > s.records.horizon {
		s.changed = true
		s.records.raiseHorizon(records)
	}
}

// recordHorizonMax returns the limit of the record horizon. An attempt that can still prepare is above the threshold,
// so the first attempt of its transaction is above this limit.
func (s *State) recordHorizonMax() txn.Timestamp { return s.recordHorizonMaxAt(s.threshold) }

func (s *State) recordHorizonMaxAt(threshold txn.Timestamp) txn.Timestamp {
	if s.options.attemptSpan == attemptSpanNone { // rule: AttemptSpan (true)
		return threshold
	}
	return threshold - min(threshold, s.options.attemptSpan)
}

// verdict returns a verdict that was logged at op.
func (s *State) verdict(status txn.Status, reason txn.Reason, attempt txn.Attempt, op txn.OpNumber) txn.Verdict {
	return txn.Verdict{
		Status: status, Reason: reason, Attempt: attempt, Shard: s.options.Shard, View: s.termView, Op: op,
	}
}

// reject returns the verdict that this copy of a request had no effect.
func (s *State) reject(reason txn.Reason, attempt txn.Attempt) txn.Verdict {
	return s.verdict(txn.StatusRefused, reason, attempt, 0)
}

// invariantViolation counts and rejects an operation that a correct clerk or primary never sends.
func (s *State) invariantViolation(attempt txn.Attempt) txn.Verdict {
	s.invariantBreaks++
	return s.reject(txn.Invariant, attempt)
}

// setRecord replaces a transaction's current record, which may be nil, with next.
func (s *State) setRecord(id txn.TxnID, record *txnRecord, next txnRecord) {
	s.changed = true
	s.records.set(id, record, next)
}

// applyPrepare applies a PrepareTxn or CommitOnePhase. The order of its steps matters:
//
//  1. A known attempt gets its recorded verdict. That is safe in any term, because it has no effect.
//  2. An operation from another term, or one that depends on a lost commit, is rejected.
//  3. An older attempt leaves the line, with its dependents: this attempt proves that it can never commit.
//  4. The attempt is validated, unless the primary has done so. It may depend on an attempt that step 3 has aborted.
func (s *State) applyPrepare(op txn.OpNumber, o *PrepareTxn, onePhase bool) txn.Verdict {
	t := o.Txn
	if !s.wellFormedTxn(t) || s.exceedsOldFormat(t) || onePhase && !t.OnePhase() || o.Decided && len(t.Reads) > 0 ||
		len(t.Ranges)+len(t.Conditions) > 0 || txn.HasBounds(t.Writes) {
		s.invariantBreaks++
		return s.reject(txn.Invariant, attemptOf(t))
	}
	record := s.records.get(t.ID)
	if verdict, answered := s.answerFromRecord(record, t); answered {
		switch verdict.Reason {
		case txn.Invariant:
			s.invariantBreaks++
		case txn.Forgotten:
			verdict.Op = op
		default:
		}
		if onePhase && o.Decided && verdict.Status == txn.StatusCommitted && s.mayTakeEffect(o) { // rule: OnlyCommitsCount
			s.commits++ // a reader of this duplicate's writes saw those of the committed copy
		}
		return verdict
	}
	if !s.mayTakeEffect(o) {
		return s.reject(txn.OtherLead, t.Attempt)
	}
	if !s.reserveRecord(record) || !onePhase && s.lineIsFull(record) {
		return s.reject(txn.Limit, t.Attempt)
	}
	if record != nil && record.prepared != nil { // rule: RemoveOlderAttempt
		older := record.prepared.txn.Attempt
		s.removePrepared(t.ID, record, *record)
		s.abortDependents(op, older)
		record = s.records.get(t.ID)
	}
	if found := s.checkEntry(o); found.reason != txn.ReasonNone {
		return s.recordRejection(op, record, t, found)
	}
	if onePhase {
		s.objects.prefetch(t.Writes)
		s.objects.flushPrefetch()
		s.install(op, t, record)
		if o.Decided {
			s.commits++
		}
		return s.verdict(txn.StatusCommitted, txn.ReasonNone, t.Attempt, op)
	}
	pending := &pendingTxn{txn: t, op: op}
	s.addToLine(pending)
	s.setRecord(t.ID, record, txnRecord{prepared: pending})
	return s.preparedVerdict(pending)
}

// mayTakeEffect reports whether an entry's admission is still valid: it was admitted in the current term and format,
// and every CommitOnePhase whose writes it may have read has committed.
func (s *State) mayTakeEffect(o *PrepareTxn) bool {
	if o.Lead != s.term { // rule: Term
		return false
	}
	if o.Decided != s.primaryValidates() { // rule: Format
		return false
	}
	return !o.Decided || o.After == s.commits // rule: After (true)
}

// checkEntry checks what can have changed since the primary validated a log entry. That excludes the slots, which
// change only with the term.
func (s *State) checkEntry(o *PrepareTxn) rejection {
	if !o.Decided {
		return s.validateFormat1(o.Txn)
	}
	if s.tooOld(o.Txn.TS) {
		return rejection{reason: txn.TooOld}
	}
	if other, lost := s.lostDependency(o.Txn); lost { // rule: DependencyExists
		return rejection{reason: txn.StaleRead, other: other}
	}
	return rejection{}
}

func attemptOf(t *txn.Transaction) txn.Attempt {
	if t == nil {
		return txn.Attempt{}
	}
	return t.Attempt
}

// answerFromRecord returns the verdict for an attempt that is already prepared, decided or forgotten. It returns false
// if the attempt must be validated. Apply and Admit share it.
func (s *State) answerFromRecord(record *txnRecord, t *txn.Transaction) (txn.Verdict, bool) {
	status := statusOf(record, t.Attempt)
	switch status {
	case attemptUnknown:
		return s.verdict(txn.StatusForgotten, txn.Forgotten, t.Attempt, 0), s.mayBeForgotten(t.Attempt)
	case attemptPrepared, attemptCommitted:
		verdict := s.recordedVerdict(record, status, t.Attempt)
		if verdict.Attempt.TS != t.TS {
			return s.reject(txn.Invariant, t.Attempt), true
		}
		verdict.Participants = nil
		return verdict, true // rule: RecordedVerdict
	case otherAttemptCommitted:
		if t.Number > record.number {
			return s.reject(txn.Invariant, t.Attempt), true // rule: OneCommit
		}
	case attemptSuperseded: // rule: Superseded
	case attemptAborted, attemptFenced:
	}
	verdict := s.recordedVerdict(record, status, t.Attempt)
	verdict.Participants = nil
	return verdict, true
}

// lineIsFull reports whether no more transactions may prepare. A new attempt may replace an older attempt of the
// same transaction.
func (s *State) lineIsFull(record *txnRecord) bool {
	return s.line.len() >= s.options.PreparedMax && (record == nil || record.prepared == nil)
}

// recordRejection records that the attempt can never prepare on this shard, and returns the verdict.
func (s *State) recordRejection(op txn.OpNumber, record *txnRecord, t *txn.Transaction, found rejection) txn.Verdict {
	next := txnRecord{
		number: t.Number, ts: t.TS, status: txn.StatusAborted, reason: found.reason, op: op,
		participants: compactParticipants(t.Participants),
	}
	if record != nil {
		next.prepared = record.prepared
	}
	s.setRecord(t.ID, record, next)
	verdict := s.verdict(txn.StatusAborted, found.reason, t.Attempt, op)
	verdict.OIDs, verdict.Other = found.oids, found.other
	return verdict
}

// removePrepared removes a transaction's prepared attempt from the line and replaces its record with next. It returns
// the stored record, or nil if nothing had to be kept.
func (s *State) removePrepared(id txn.TxnID, record *txnRecord, next txnRecord) *txnRecord {
	s.removeFromLine(record.prepared)
	next.prepared = nil
	s.setRecord(id, record, next)
	return s.records.get(id)
}

func (s *State) removeFromLine(pending *pendingTxn) {
	s.line.remove(pending)
	s.unlinkDependent(pending)
	if s.primary != nil {
		s.primary.recheckVotes(pending)
		s.leftLine = append(s.leftLine, pending.txn.Attempt)
	}
}

// install commits a transaction: it adds the writes as versions, raises the read timestamps and records the decision.
// The current record may be nil.
func (s *State) install(op txn.OpNumber, t *txn.Transaction, record *txnRecord) {
	for i := range t.Writes {
		w := &t.Writes[i]
		s.versions.install(w.OID, Version{TS: t.TS, Installed: op, Kind: w.Kind, Value: w.Value, Expires: w.Expires(t.TS)})
	}
	s.raiseReplicatedReadTimestamps(t)
	// rule: RememberCommit
	s.setRecord(t.ID, record, txnRecord{
		number: t.Number, ts: t.TS, status: txn.StatusCommitted, op: op, participants: compactParticipants(t.Participants),
	})
}

func (s *State) applyCommit(op txn.OpNumber, attempt txn.Attempt) txn.Verdict {
	if !wellFormed(attempt) {
		return s.invariantViolation(attempt)
	}
	record := s.records.get(attempt.ID)
	status := statusOf(record, attempt)
	switch status {
	case attemptPrepared:
		t := record.prepared.txn
		if t.TS != attempt.TS {
			return s.invariantViolation(attempt)
		}
		s.removeFromLine(record.prepared)
		s.install(op, t, record)
		return s.verdict(txn.StatusCommitted, txn.ReasonNone, attempt, op)
	case attemptCommitted:
		if record.ts != attempt.TS {
			return s.invariantViolation(attempt)
		}
		return s.recordedVerdict(record, status, attempt)
	case attemptUnknown:
		if s.mayBeForgotten(attempt) {
			return s.verdict(txn.StatusForgotten, txn.Forgotten, attempt, op)
		}
	case attemptAborted, attemptSuperseded, attemptFenced, otherAttemptCommitted:
	}
	return s.invariantViolation(attempt)
}

func (s *State) applyCommitMany(op txn.OpNumber, o CommitMany) Result {
	if !s.hasCommitMany() || len(o.Attempts) > CommitManyMax {
		s.invariantBreaks++
		return Result{Verdict: s.noVerdict(op)}
	}
	for _, attempt := range o.Attempts {
		if pending := s.findPrepared(attempt); pending != nil {
			s.objects.prefetch(pending.txn.Writes)
		}
	}
	s.objects.flushPrefetch()
	all := Result{Verdict: s.noVerdict(op), Each: make([]Result, len(o.Attempts))}
	for i, attempt := range o.Attempts {
		all.Each[i] = s.applyOne(op, CommitTxn{Attempt: attempt})
		all.TookEffect = all.TookEffect || all.Each[i].TookEffect
	}
	return all
}

func (s *State) applyAbort(op txn.OpNumber, attempt txn.Attempt) txn.Verdict {
	if !wellFormed(attempt) {
		return s.invariantViolation(attempt)
	}
	record := s.records.get(attempt.ID)
	status := statusOf(record, attempt)
	switch status {
	case attemptUnknown:
		return s.recordTombstone(op, record, attempt, false)
	case attemptPrepared:
		if record.prepared.txn.TS != attempt.TS {
			return s.invariantViolation(attempt)
		}
		return s.abortPrepared(op, record, txn.Fenced)
	case attemptCommitted:
		return s.invariantViolation(attempt)
	case attemptAborted, attemptSuperseded, attemptFenced, otherAttemptCommitted:
	}
	return s.recordedVerdict(record, status, attempt)
}

// abortPrepared aborts a transaction's prepared attempt and its dependents.
func (s *State) abortPrepared(op txn.OpNumber, record *txnRecord, reason txn.Reason) txn.Verdict {
	attempt := record.prepared.txn.Attempt
	s.recordAbort(op, record, reason)
	s.abortDependents(op, attempt)
	return s.verdict(txn.StatusAborted, reason, attempt, op)
}

// recordAbort removes a transaction's prepared attempt from the line and records it as aborted. If a later attempt is
// already decided, its record is kept and covers this attempt too.
func (s *State) recordAbort(op txn.OpNumber, record *txnRecord, reason txn.Reason) {
	attempt, participants := record.prepared.txn.Attempt, record.prepared.txn.Participants
	next := *record
	if next.number < attempt.Number {
		next = txnRecord{
			number: attempt.Number, ts: attempt.TS, status: txn.StatusAborted, reason: reason, op: op,
			participants: compactParticipants(participants), closed: record.closed, prepared: record.prepared,
		}
	}
	s.removePrepared(attempt.ID, record, next)
}

// recordTombstone records an unknown attempt as aborted, so that a delayed PrepareTxn cannot prepare it.
func (s *State) recordTombstone(op txn.OpNumber, record *txnRecord, attempt txn.Attempt, everyLater bool) txn.Verdict {
	if s.mayBeForgotten(attempt) {
		return s.verdict(txn.StatusForgotten, txn.Forgotten, attempt, op)
	}
	if !s.reserveRecord(record) {
		return s.reject(txn.Limit, attempt)
	}
	next := txnRecord{
		number: attempt.Number, ts: attempt.TS, status: txn.StatusAborted, reason: txn.Fenced, op: op, closed: everyLater,
	}
	if record != nil {
		next.prepared = record.prepared
	}
	s.setRecord(attempt.ID, record, next) // rule: Tombstone
	return s.verdict(txn.StatusAborted, txn.Fenced, attempt, op)
}

func (s *State) applyFence(op txn.OpNumber, o Fence) txn.Verdict {
	if !wellFormed(o.Attempt) {
		return s.invariantViolation(o.Attempt)
	}
	record := s.records.get(o.Attempt.ID)
	if record != nil && o.EveryLater { // rule: CloseLater
		return s.fenceEveryLater(record, o.Attempt)
	}
	if status := statusOf(record, o.Attempt); status != attemptUnknown {
		return s.recordedVerdict(record, status, o.Attempt)
	}
	return s.recordTombstone(op, record, o.Attempt, o.EveryLater)
}

// fenceEveryLater closes a known transaction to later attempts and returns the verdict described at Fence.
func (s *State) fenceEveryLater(record *txnRecord, attempt txn.Attempt) txn.Verdict {
	if !record.closed {
		next := *record
		next.closed = true
		s.setRecord(attempt.ID, record, next)
		record = &next
	}
	switch {
	case record.committed():
		return s.recordedVerdict(record, attemptCommitted, attempt)
	case record.prepared != nil:
		return s.recordedVerdict(record, attemptPrepared, attempt)
	case attempt.Number > record.number:
		return s.recordedVerdict(record, attemptFenced, attempt)
	default:
		return s.recordedVerdict(record, attemptAborted, record.attempt(attempt.ID))
	}
}

// applyEnd marks commits as applied everywhere. Their records are dropped only below the record horizon: above it, a
// delayed PrepareTxn or a request for the outcome may still arrive.
func (s *State) applyEnd(ids []txn.TxnID) {
	for _, id := range ids {
		record := s.records.get(id)
		if record == nil || !record.awaitsEnd() {
			continue
		}
		next := *record
		next.ended = true
		s.setRecord(id, record, next) // rule: EndKeepsCommit
	}
}
