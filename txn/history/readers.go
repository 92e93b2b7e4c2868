package history

import (
	"bytes"

	"github.com/viewline/viewline/txn"
)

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
