package history

import (
	"slices"

	"github.com/viewline/viewline/txn"
)

// A Delete of an absent key and a SetIfAbsent on a present one are idle: they leave the key as it is. The primary omits
// such a write from the log, so it creates no version and no event. It then rejects the earlier writes that would give
// the omitted one an effect.
//
// While an earlier writer of the key may still commit or abort, the primary cannot tell whether a write is idle. It
// then logs the write, because a blind write must not wait for a transaction in doubt.

// isIdle reports whether a write is certain to be idle.
func (v *validator) isIdle(entry *txn.WriteEntry) bool {
	if entry.Kind != txn.Delete && entry.Kind != txn.SetIfAbsent { // rule: IdleWriteIsOmitted (true)
		return false
	}
	access := v.state.line.accessOf(entry.OID)
	if v.earlierWriter(access) != nil { // rule: IdleNeedsDecidedWriters
		return false
	}
	current := v.primary.proposedVersionOf(access, entry.OID, v.txn.TS, v.txn.ID, false)
	return current.read(v.txn.TS).Present == (entry.Kind == txn.SetIfAbsent)
}

// checkPresence rejects a write that could make a key absent below an omitted SetIfAbsent. Other writes pass, so that
// atomic operations do not conflict with each other.
func (v *validator) checkPresence(entry *txn.WriteEntry) {
	mayRemove := entry.Kind == txn.Delete || entry.Lasts != 0
	if mayRemove && v.precedesRead(v.primary.presenceReads.get(entry.OID)) { // rule: IdleSetKeepsKey
		v.found.add(txn.ReadByLater, entry.OID, txn.Attempt{})
	}
}

// withoutIdleWrites returns an admitted transaction without the writes at some ascending indexes, and records what
// they have found.
func (p *Primary) withoutIdleWrites(t *txn.Transaction, idle []int) *txn.Transaction {
	if len(idle) == 0 {
		return t
	}
	logged := *t
	logged.Writes = make([]txn.WriteEntry, 0, len(t.Writes)-len(idle))
	for i, write := range t.Writes {
		switch _, isIdle := slices.BinarySearch(idle, i); {
		case !isIdle:
			logged.Writes = append(logged.Writes, write)
		case write.Kind == txn.Delete:
			p.keyReads.raise(write.OID, t.TS) // rule: IdleDeleteIsRead
		default:
			p.presenceReads.raise(txn.Range{From: write.OID, To: txn.Successor(write.OID)}, t.TS)
		}
	}
	return &logged
}
