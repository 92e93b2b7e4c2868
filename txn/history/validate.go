package history

import (
	"bytes"
	"slices"

	"github.com/viewline/viewline/txn"
)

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

// checkOwnership returns the keys whose slots this shard does not serve.
func (s *State) checkOwnership(t *txn.Transaction) refusal {
	if s.omits(RuleOwnSlots) {
		return refusal{}
	}
	var oids []string
	for i := range t.Reads {
		if !s.Owns(t.Reads[i].OID) {
			oids = append(oids, t.Reads[i].OID)
		}
	}
	for i := range t.Writes {
		if !s.Owns(t.Writes[i].OID) {
			oids = append(oids, t.Writes[i].OID)
		}
	}
	for i := range t.Conditions {
		if !s.Owns(t.Conditions[i].OID) {
			oids = append(oids, t.Conditions[i].OID)
		}
	}
	if len(oids) == 0 {
		return refusal{}
	}
	slices.Sort(oids)
	return refusal{reason: txn.WrongShard, oids: slices.Compact(oids)}
}

// What the primary compares with the proposed state as of a transaction's timestamp, from FormatChanges on. Reads and conditions that
// hold then go on to hold: the stamps of their objects rise when the transaction is admitted.

// checkPrint is step 3 for an element of the ROS that has a print. It returns false for those without one, which only have the
// timestamp of the newest write. That says enough of an object that expires, because it changes when the object does.
func (v *validator) checkPrint(read *txn.ReadEntry) bool {
	p, ts := v.primary, v.txn.TS
	access := v.state.line.accessOf(read.OID)
	version := p.proposedVersionOf(access, read.OID, ts, v.txn.ID, false)
	if !read.Printed && version.expiry() == 0 {
		return false
	}
	same := func(value Value) bool {
		if !read.Printed {
			return value.Version == read.Version
		}
		return value.Print == read.Print
	}
	now := ts
	if p.omits(RuleExpiryOfReader) {
		now = 0
	}
	if v.waitsFor(access, read.OID) || same(version.read(now)) || p.omits(RulePrint) { // 3c
		return true
	}
	newest := p.proposedVersion(read.OID, latest, v.txn.ID, false)
	if same(newest.read(p.MaxObserved())) { // 3a
		v.found.add(txn.NeedsNewerTimestamp, read.OID, txn.Attempt{})
	} else { // 3b
		v.found.add(txn.StaleRead, read.OID, v.writerAt(read.OID, version.ts))
	}
	return true
}

// waitsFor reports whether another transaction writes an object at or before the timestamp of this one, and may still abort.
func (v *validator) waitsFor(access *keyAccess, oid string) bool {
	m := v.writerUpTo(access, v.txn.TS)
	if m == nil || v.primary.omits(RuleConflictWithPrepared) {
		return false
	}
	v.found.add(txn.ConflictWithPrepared, oid, m.txn.Attempt)
	return true
}

// writerAt returns the transaction that has written an object at a timestamp, if it is still known.
func (v *validator) writerAt(oid string, ts txn.Timestamp) txn.Attempt {
	if ts == 0 {
		return txn.Attempt{}
	}
	if m := v.state.line.accessOf(oid).proposedBetween(ts-1, ts+1, v.txn.ID); m != nil {
		return m.txn.Attempt
	}
	writer, _ := v.state.records.committedAt(ts)
	return writer
}

// checkCondition compares an object with what it must be.
func (v *validator) checkCondition(c *txn.Condition) {
	access := v.state.line.accessOf(c.OID)
	if v.waitsFor(access, c.OID) {
		return
	}
	version := v.primary.proposedVersionOf(access, c.OID, v.txn.TS, v.txn.ID, true)
	if value := version.read(v.txn.TS); value.Present != c.Present || !bytes.Equal(value.Value, c.Value) {
		v.found.add(txn.ConditionFailed, c.OID, txn.Attempt{})
	}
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
