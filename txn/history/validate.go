package history

import "github.com/viewline/viewline/txn"

// refusal says why an attempt cannot prepare: the rule, all objects that break it, and the first conflicting
// transaction, if known. The zero obstacle means that the attempt may prepare.
type refusal struct {
	reason txn.Reason
	oids   []string
	other  txn.Attempt
}

// precedence orders the reasons found in one validation. A reason after which the function must run again outweighs one
// that a new timestamp would solve, because the new attempt would meet the first reason again.
func precedence(reason txn.Reason) int {
	switch reason {
	case txn.StaleRead:
		return 6
	case txn.ConflictWithPrepared:
		return 5
	case txn.ConditionFailed:
		return 4
	case txn.Unfit:
		return 3
	case txn.NeedsNewerTimestamp:
		return 2
	case txn.ReadByLater:
		return 1
	default:
		return 0
	}
}

// add adds a finding. Only the findings with the highest weight are kept.
func (o *refusal) add(reason txn.Reason, oid string, other txn.Attempt) {
	switch {
	case precedence(reason) < precedence(o.reason):
	case reason == o.reason:
		if o.oids[len(o.oids)-1] != oid {
			o.oids = append(o.oids, oid)
		}
		if o.other == (txn.Attempt{}) {
			o.other = other
		}
	default:
		*o = refusal{reason: reason, oids: []string{oid}, other: other}
	}
}

// validator checks one attempt. In Apply it uses only the replicated state, so that all replicas get the same
// result; in pre-validation it also uses the primary's front.
type validator struct {
	state   *State
	primary *Primary // nil in Apply
	txn     *txn.Transaction
	found   refusal
}

// validate runs steps 2 to 4 of a PrepareTxn.
func (s *State) validate(t *txn.Transaction, primary *Primary) refusal {
	if s.tooOld(t.TS) {
		return refusal{reason: txn.TooOld}
	}
	if primary != nil && t.TS <= primary.closed && !primary.omits(RuleClosed) {
		// Not 'too old': that says that no copy can ever prepare, also under the Lead of another primary, and only an applied
		// threshold proves it.
		return refusal{reason: txn.NeedsNewerTimestamp}
	}
	v := validator{state: s, primary: primary, txn: t}
	if other, taken := v.sameTimestamp(); taken {
		return refusal{reason: txn.NeedsNewerTimestamp, other: other}
	}
	for i := range t.Reads {
		v.checkRead(&t.Reads[i])
	}
	for i := range t.Ranges {
		v.checkRange(&t.Ranges[i])
	}
	if s.omits(RuleStampOfWrites) {
		for i := range t.Reads {
			v.checkStamps(t.Reads[i].OID, s.line.find(t.Reads[i].OID))
		}
	}
	for i := range t.Conditions {
		v.checkCondition(&t.Conditions[i])
	}
	for i := range t.Writes {
		v.checkWrite(t.Writes[i].OID)
		if primary != nil && s.format >= FormatAtomicOps {
			v.checkFits(&t.Writes[i])
		}
	}
	return v.found
}

// tooOld is step 2: decisions and reads at or below these timestamps may have been forgotten.
func (s *State) tooOld(ts txn.Timestamp) bool {
	return ts <= s.threshold && !s.omits(RuleThreshold) || ts <= s.floor && !s.omits(RuleFloor)
}

// sameTimestamp finds another transaction with the same timestamp. The coordinator never issues a timestamp twice;
// if it happened anyway, the order of the two would be undefined.
func (v *validator) sameTimestamp() (txn.Attempt, bool) {
	if v.state.omits(RuleUniqueTimestamp) {
		return txn.Attempt{}, false
	}
	ts := v.txn.TS
	if m := v.state.line.otherAt(ts, v.txn.ID); m != nil {
		return m.txn.Attempt, true
	}
	if v.primary != nil {
		if m := v.primary.inFlight.otherAt(ts, v.txn.ID); m != nil {
			return m.txn.Attempt, true
		}
	}
	other, found := v.state.records.committedAt(ts)
	return other, found && other.ID != v.txn.ID
}

// checkRead is step 3 for one element of the ROS.
func (v *validator) checkRead(read *txn.ReadEntry) {
	s, t := v.state, v.txn
	if v.primary != nil && s.format >= FormatAtomicOps && v.checkPrint(read) {
		return
	}
	if read.Version == 0 && s.omits(RuleAbsent) {
		return
	}
	if read.Version >= t.TS && !s.omits(RuleNeedsNewer) { // 3a
		v.found.add(txn.NeedsNewerTimestamp, read.OID, txn.Attempt{})
	}
	access := s.line.accessOf(read.OID)
	if stale, writer := v.stale(read, access); stale { // 3b
		v.found.add(txn.StaleRead, read.OID, writer)
	}
	if !s.omits(RuleConflictWithPrepared) { // 3c
		if m := v.writerUpTo(access, t.TS); m != nil {
			v.found.add(txn.ConflictWithPrepared, read.OID, m.txn.Attempt)
		}
	}
}

// stale is 3b: with b the newest Put or Delete at or below the version read, no version w with b <= w < ts may lie
// above the version read, or have been installed after the read. It returns the writer if it is still known. For
// pre-validation, versions on their way into the log are installed.
func (v *validator) stale(read *txn.ReadEntry, access *keyAccess) (stale bool, writer txn.Attempt) {
	s, ts, reached, exists := v.state, v.txn.TS, v.state.applied, false
	if v.looksInFlight() {
		reached, exists = v.primary.ProposedOp(), access.hasProposedAt(read.Version)
		if w := access.proposedBetween(read.Version, ts, v.txn.ID); w != nil && !s.omits(RuleStaleRead) {
			return true, w.txn.Attempt
		}
	}
	if (read.Shard != s.options.Shard || read.At > reached) && !s.omits(RuleReadHere) {
		return true, txn.Attempt{}
	}
	var unseen txn.Timestamp
	s.objects.get(read.OID).each(max(ts-1, read.Version), func(w *version) bool {
		between := read.Version < w.ts && !s.omits(RuleStaleRead)
		late := w.installed > read.At && !s.omits(RuleInstalledAfter)
		if w.ts < ts && (between || late) {
			unseen = w.ts
		}
		exists = exists || w.ts == read.Version
		return (w.ts > read.Version || w.isAtomicOp()) && unseen == 0
	})
	if unseen != 0 {
		writer, _ = s.records.committedAt(unseen)
		return true, writer
	}
	return read.Version != 0 && !exists && !s.omits(RuleVersionGone), txn.Attempt{}
}

// checkWrite is step 4 for one element of the MOS.
func (v *validator) checkWrite(oid string) {
	number := v.state.line.find(oid)
	if !v.state.omits(RuleStampOfWrites) { // 4a
		v.checkStamps(oid, number)
	}
	if v.state.omits(RulePreparedReader) { // 4b
		return
	}
	if m := v.readerFrom(v.state.line.objects.accessOf(number), v.txn.TS); m != nil {
		v.found.add(txn.ReadByLater, oid, m.txn.Attempt)
	}
}

// checkStamps is 4a: the object was read at or after this timestamp by a reader that did not see this write.
func (v *validator) checkStamps(oid string, number uint32) {
	s, ts := v.state, v.txn.TS
	below := func(stamp txn.Timestamp) bool {
		return ts < stamp || ts == stamp && !s.omits(RuleStampEqual)
	}
	if stamp := s.keyReads.get(oid); below(stamp) && !s.omits(RuleReadStamp) {
		reader, _ := s.records.committedAt(stamp)
		v.found.add(txn.ReadByLater, oid, reader)
		return
	}
	if v.primary == nil {
		return
	}
	if below(v.primary.keyReads.getByNumber(number)) && !v.primary.omits(RuleSnapStamp) ||
		below(v.primary.rangeReads.get(oid)) && !v.primary.omits(RuleRangeStamp) {
		v.found.add(txn.ReadByLater, oid, txn.Attempt{})
	}
}

// writerUpTo finds another transaction, prepared or in flight, that writes an object at or before ts and may still abort.
func (v *validator) writerUpTo(access *keyAccess, ts txn.Timestamp) (found *pendingTxn) {
	if !v.looksInFlight() {
		return firstOther(access.prepared.writers, 0, ts, v.self())
	}
	for _, writers := range access.writers() {
		eachBetween(writers, 0, ts, func(m *pendingTxn) bool {
			if m.txn.ID != v.txn.ID && !m.committing && !v.primary.isCommitting(m.txn.Attempt) {
				found = m
			}
			return found == nil
		})
	}
	return found
}

// readerFrom finds another transaction, prepared or in flight, that read an object at or after ts.
func (v *validator) readerFrom(access *keyAccess, ts txn.Timestamp) *pendingTxn {
	latest := txn.Timestamp(^uint64(0))
	if m := firstOther(access.prepared.readers, ts, latest, v.self()); m != nil || !v.looksInFlight() {
		return m
	}
	return firstOther(access.inFlight.readers, ts, latest, &v.txn.ID)
}

func (v *validator) looksInFlight() bool {
	return v.primary != nil && !v.primary.omits(RuleInFlight)
}

// self is the transaction whose own prepared attempt is ignored: an older attempt of the same transaction is dead.
func (v *validator) self() *txn.TxnID {
	if v.state.omits(RuleTakeOffOlder) {
		return nil
	}
	return &v.txn.ID
}
