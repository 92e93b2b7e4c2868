package history

import (
	"bytes"
	"slices"

	"github.com/viewline/viewline/txn"
)

// Validation decides whether an attempt T can take the position of its timestamp in the serial order. It follows the
// algorithm of Thor (Adya, Gruber, Liskov and Maheshwari, SIGMOD 1995); the history line is Thor's validation queue.
// The documentation and the tests refer to the checks by these numbers:
//
//	1   known attempt     T is not prepared or decided already (State.answerFromRecord)
//	2   threshold check   T is above the timestamps whose reads and decisions may be forgotten
//	3   for each key or range that T read:
//	3a  version order     the version that T read is older than T
//	3b  current version   no other committed version lies between that version and T
//	3c  earlier writer    no undecided transaction before T writes the key, unless T depends on it (dependencies.go)
//	4   for each key that T writes:
//	4a  read timestamp    no committed transaction or snapshot after T has read the key
//	4b  later reader      no undecided transaction after T has read the key
//
// Thor also aborts T if a later transaction writes a key that T read. That check is unnecessary here, because a shard
// keeps versions in timestamp order. For the same reason two writes of a key never conflict, unless one of them is an
// atomic operation that can fail (validate_atomic.go).

// validator checks one attempt. On the primary it sees the operations in flight and the read timestamps in memory.
// In Apply, which validates only in log format 1, it sees only the replicated state, so all replicas agree.
type validator struct {
	state   *State
	primary *Primary // nil in Apply
	txn     *txn.Transaction
	found   refusal
	// dependencies are the undecided writers whose writes T has read, and undecided is the result of check 3c if T
	// cannot depend on them.
	dependencies []txn.Attempt
	undecided    refusal
}

// validate runs checks 2 to 4. It does not stop at the first conflict, so the verdict can name every conflicting key.
func (s *State) validate(t *txn.Transaction, primary *Primary) (found refusal, dependencies []txn.Attempt) {
	if s.tooOld(t.TS) {
		return refusal{reason: txn.TooOld}, nil
	}
	if primary != nil && t.TS <= primary.closed { // rule: Closed
		// TooOld would promise that no copy can ever prepare, even under another primary. Only an applied threshold
		// guarantees that, and this one is merely proposed.
		return refusal{reason: txn.NeedsNewerTimestamp}, nil
	}
	v := validator{state: s, primary: primary, txn: t}
	if other, found := v.findSameTimestamp(); found { // rule: UniqueTimestamp
		return refusal{reason: txn.NeedsNewerTimestamp, other: other}, nil
	}
	for i := range t.Reads {
		v.checkRead(&t.Reads[i])
	}
	for i := range t.Ranges {
		v.checkRange(&t.Ranges[i])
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
	v.checkDependencies()
	return v.found, v.dependencies
}

// tooOld is the threshold check (2). Decisions at or below the threshold may be forgotten, and the read timestamps at
// or below the floor were lost with the memory of an earlier primary.
func (s *State) tooOld(ts txn.Timestamp) bool {
	if ts <= s.threshold { // rule: Threshold
		return true
	}
	return ts <= s.floor // rule: Floor
}

// findSameTimestamp returns another transaction with T's timestamp. The coordinator never issues a timestamp twice;
// if it did, the order of the two transactions would be undefined.
func (v *validator) findSameTimestamp() (txn.Attempt, bool) {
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

// checkRead is check 3 for one key. It compares version timestamps unless checkReadByValue applies.
func (v *validator) checkRead(read *txn.ReadEntry) {
	if v.primary != nil && v.state.format >= FormatAtomicOps && v.checkReadByValue(read) {
		return
	}
	// An absent key has version 0 and is validated like any other. rule: Absent
	access := v.state.line.accessOf(read.OID)
	if read.Version >= v.txn.TS { // 3a, rule: NeedsNewer
		v.found.add(txn.NeedsNewerTimestamp, read.OID, txn.Attempt{})
	}
	if writer, stale := v.isStale(read, access); stale { // 3b
		v.found.add(txn.StaleRead, read.OID, writer)
	}
	v.checkEarlierWriter(access, read.OID) // 3c
}

// isStale is the current-version check (3b) by version timestamps. It also returns the transaction whose write T
// missed, if that is still known. On the primary, the proposed state counts as installed.
//
// The read is stale if a version below T is newer than the version that was read. It is also stale if a version that
// contributes to the value was installed after the read: an atomic operation depends on all versions down to the
// nearest Put or Delete.
func (v *validator) isStale(read *txn.ReadEntry, access *keyAccess) (writer txn.Attempt, stale bool) {
	s, ts := v.state, v.txn.TS
	lastOp, exists := s.applied, false
	if v.seesInFlight() {
		lastOp, exists = v.primary.ProposedOp(), access.hasProposedAt(read.Version)
		if m := access.proposedBetween(read.Version, ts, v.txn.ID); m != nil { // rule: StaleRead
			return m.txn.Attempt, true
		}
	}
	// A position in another shard's log, or beyond the end of this log, proves nothing.
	if read.Shard != s.options.Shard || read.At > lastOp { // rule: ReadHere
		return txn.Attempt{}, true
	}
	var missed txn.Timestamp
	s.objects.get(read.OID).each(max(ts-1, read.Version), func(w *version) bool {
		switch {
		case w.ts >= ts: // left to 3a
		case w.ts > read.Version: // rule: StaleRead
			missed = w.ts
		case w.installed > read.At: // rule: InstalledAfter
			missed = w.ts
		}
		exists = exists || w.ts == read.Version
		return (w.ts > read.Version || w.isAtomicOp()) && missed == 0
	})
	if missed != 0 {
		writer, _ = s.records.committedAt(missed)
		return writer, true
	}
	// Compaction drops a version only if it has expired or a newer one replaces it.
	return txn.Attempt{}, read.Version != 0 && !exists // rule: VersionGone
}

// checkReadByValue is check 3 on the primary from FormatAtomicOps on: it compares what T read with the proposed state
// at T's timestamp. A match stays valid, because admitting T raises the key's read timestamp.
//
// It compares fingerprints. Old clerks send none, so for a key with a TTL it compares version timestamps, which
// change when the key expires. For their other reads it does nothing and returns false.
func (v *validator) checkReadByValue(read *txn.ReadEntry) (checked bool) {
	p, ts := v.primary, v.txn.TS
	access := v.state.line.accessOf(read.OID)
	current := p.proposedVersionOf(access, read.OID, ts, v.txn.ID, false)
	if !read.Printed && current.expiry() == 0 {
		return false
	}
	if v.dependOnWriters(access, read) || v.checkEarlierWriter(access, read.OID) { // 3c
		return true
	}
	value := current.read(ts)     // rule: ExpiryOfReader
	if matchesRead(value, read) { // rule: Print (true)
		return true
	}
	newest := p.proposedVersion(read.OID, latest, v.txn.ID, false)
	if matchesRead(newest.read(p.MaxObserved()), read) { // 3a
		v.found.add(txn.NeedsNewerTimestamp, read.OID, txn.Attempt{})
	} else { // 3b
		v.found.add(txn.StaleRead, read.OID, v.writerAt(access, current.ts))
	}
	return true
}

func matchesRead(value Value, read *txn.ReadEntry) bool {
	if read.Printed {
		return value.Print == read.Print
	}
	return value.Version == read.Version
}

// writerAt returns the transaction that wrote a key's version at ts, if it is still known.
func (v *validator) writerAt(access *keyAccess, ts txn.Timestamp) txn.Attempt {
	if ts == 0 {
		return txn.Attempt{}
	}
	if m := access.proposedBetween(ts-1, ts+1, v.txn.ID); m != nil {
		return m.txn.Attempt
	}
	writer, _ := v.state.records.committedAt(ts)
	return writer
}

// checkRange is check 3 for a range that T scanned. The scan is current if the range has the same fingerprint in the
// proposed state at T's timestamp. This also detects phantoms: keys that were inserted or deleted.
func (v *validator) checkRange(read *txn.RangeEntry) {
	p, ts := v.primary, v.txn.TS
	p.eachWriterIn(read.Range, ts, func(m *pendingTxn, first int) {
		if m.txn.ID != v.txn.ID && !p.inProposedState(m) { // 3c, rule: ConflictWithPrepared
			v.found.add(txn.ConflictWithPrepared, m.txn.Writes[first].OID, m.txn.Attempt)
		}
	})
	fingerprint, oid := p.rangeFingerprint(read, ts)
	if fingerprint == read.Print { // rule: RangePrint (true)
		return
	}
	reason := txn.StaleRead // 3b
	if newest, lastWritten := p.rangeFingerprint(read, latest); newest == read.Print {
		reason, oid = txn.NeedsNewerTimestamp, lastWritten // 3a
	}
	if oid == "" { // every key of the range was deleted and compacted away
		oid = max(read.From, "\x00")
	}
	v.found.add(reason, oid[:min(len(oid), txn.OIDBytesMax)], txn.Attempt{})
}

// checkCondition compares a key's value in the proposed state at T's timestamp with the value that T requires. Like a
// read, a condition stays true because admitting T raises the key's read timestamp.
func (v *validator) checkCondition(c *txn.Condition) {
	access := v.state.line.accessOf(c.OID)
	if v.checkEarlierWriter(access, c.OID) {
		return
	}
	current := v.primary.proposedVersionOf(access, c.OID, v.txn.TS, v.txn.ID, true)
	if value := current.read(v.txn.TS); value.Present != c.Present || !bytes.Equal(value.Value, c.Value) {
		v.found.add(txn.ConditionFailed, c.OID, txn.Attempt{})
	}
}

// checkEarlierWriter is check 3c. While an earlier writer of a key can still commit or abort, the key's value at T's
// timestamp is unknown.
func (v *validator) checkEarlierWriter(access *keyAccess, oid string) (conflict bool) {
	if m := v.earlierWriter(access); m != nil { // rule: ConflictWithPrepared
		v.found.add(txn.ConflictWithPrepared, oid, m.txn.Attempt)
		return true
	}
	return false
}

// earlierWriter returns a transaction at or before T that writes the key and may still abort. T's own older attempt
// does not count: the arrival of a new attempt proves that the older one can never commit.
func (v *validator) earlierWriter(access *keyAccess) (found *pendingTxn) {
	if !v.seesInFlight() {
		return firstOther(access.prepared.writers, 0, v.txn.TS, v.txn.ID)
	}
	for _, writers := range access.writers() {
		eachBetween(writers, 0, v.txn.TS, func(m *pendingTxn) bool {
			if m.txn.ID != v.txn.ID && !v.primary.inProposedState(m) && v.primary.mayCommit(m) {
				found = m
			}
			return found == nil
		})
	}
	return found
}

// checkWrite is check 4 for one key: a reader after T would have missed T's write.
func (v *validator) checkWrite(oid string) {
	number := v.state.line.find(oid)
	v.checkReadTimestamps(oid, number)                                       // 4a, rule: StampOfWrites
	if m := v.laterReader(v.state.line.objects.accessOf(number)); m != nil { // 4b, rule: PreparedReader
		v.found.add(txn.ReadByLater, oid, m.txn.Attempt)
	}
}

// checkReadTimestamps is check 4a. In log format 1 the read timestamps of committed transactions are replicated.
// Those of snapshots and ranges, and from format 2 on all of them, are in the primary's memory.
func (v *validator) checkReadTimestamps(oid string, number uint32) {
	committed := v.state.keyReads.get(oid)
	switch p := v.primary; {
	case v.precedesRead(committed): // rule: ReadStamp
		reader, _ := v.state.records.committedAt(committed)
		v.found.add(txn.ReadByLater, oid, reader)
	case p == nil:
	case v.precedesRead(p.keyReads.getByNumber(number)): // rule: SnapStamp
		v.found.add(txn.ReadByLater, oid, txn.Attempt{})
	case v.precedesRead(p.rangeReads.get(oid)): // rule: RangeStamp
		v.found.add(txn.ReadByLater, oid, txn.Attempt{})
	}
}

// precedesRead reports whether a read at this timestamp must see T's writes. That includes T's own timestamp,
// because a snapshot can be taken at any issued timestamp.
func (v *validator) precedesRead(read txn.Timestamp) bool {
	return v.txn.TS <= read // rule: StampEqual
}

// laterReader returns another undecided transaction at or after T that has read the key (4b).
func (v *validator) laterReader(access *keyAccess) *pendingTxn {
	m := firstOther(access.prepared.readers, v.txn.TS, latest, v.txn.ID)
	if m == nil && v.seesInFlight() {
		m = firstOther(access.inFlight.readers, v.txn.TS, latest, v.txn.ID)
	}
	return m
}

// seesInFlight reports whether the operations that are proposed but not yet applied count. On the primary they must,
// because they precede T in the log.
func (v *validator) seesInFlight() bool {
	return v.primary != nil // rule: InFlight
}

// checkOwnership refuses a transaction with keys whose slots this shard does not serve, or with ranges for another share.
func (s *State) checkOwnership(t *txn.Transaction) refusal {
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
	for i := range t.Ranges {
		// The clerk has divided the range among the shards by its map.
		if r := &t.Ranges[i]; r.Share != 0 && r.Share != s.share { // rule: RangeShare
			oids = append(oids, max(r.From[:min(len(r.From), txn.OIDBytesMax)], "\x00"))
		}
	}
	if len(oids) > 0 { // rule: OwnSlots
		slices.Sort(oids)
		return refusal{reason: txn.WrongShard, oids: slices.Compact(oids)}
	}
	return refusal{}
}

// refusal is the result of validation: the reason, every key to which it applies, and the first conflicting
// transaction that is known. The zero value means that the attempt may prepare.
type refusal struct {
	reason txn.Reason
	oids   []string
	other  txn.Attempt
}

// add records a conflict. Only the conflicts of the reason with the highest precedence are kept.
func (r *refusal) add(reason txn.Reason, oid string, other txn.Attempt) {
	switch {
	case precedence(reason) < precedence(r.reason):
	case reason == r.reason:
		if r.oids[len(r.oids)-1] != oid {
			r.oids = append(r.oids, oid)
		}
		if r.other == (txn.Attempt{}) {
			r.other = other
		}
	default:
		*r = refusal{reason: reason, oids: []string{oid}, other: other}
	}
}

// precedence ranks the reasons found in one validation. Reasons that require the transaction's function to be retried
// rank above those that a new timestamp resolves, because an attempt with a new timestamp would fail on them again.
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
