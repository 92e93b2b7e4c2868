package history

import (
	"cmp"
	"slices"
	"strings"

	"github.com/viewline/viewline/txn"
)

// The proposed state is what the next transaction in the log will find, as far as it is not applied yet: the writes of
// transactions that were admitted to commit in one operation, and of prepared ones whose CommitTxn is proposed. Their members
// on the two lines say so.
//
// The log may take another course, because an operation is lost or finds an obstacle. Then a transaction that has read
// such a version has no effect either; see format.go.

// latest is above all timestamps.
const latest = ^txn.Timestamp(0)

// eachProposed calls fn for the writers of an object in the proposed state, each line descending by timestamp, until it returns
// false for one of that line.
func (u *keyAccess) eachProposed(fn func(*pendingTxn) bool) {
	for _, writers := range u.writers() {
		for i := len(writers) - 1; i >= 0; i-- {
			if writers[i].committing && !fn(writers[i]) {
				break
			}
		}
	}
}

// proposedBetween finds the newest writer above one timestamp and below another that does not belong to a transaction.
func (u *keyAccess) proposedBetween(above, below txn.Timestamp, self txn.TxnID) (newest *pendingTxn) {
	u.eachProposed(func(m *pendingTxn) bool {
		if ts := m.txn.TS; ts > above && ts < below && m.txn.ID != self {
			newest, above = m, ts
		}
		return m.txn.TS > above
	})
	return newest
}

// hasProposedAt reports whether there is a writer with exactly this timestamp.
func (u *keyAccess) hasProposedAt(ts txn.Timestamp) (found bool) {
	u.eachProposed(func(m *pendingTxn) bool {
		found = found || m.txn.TS == ts
		return m.txn.TS > ts
	})
	return found
}

// writeOf returns what a member writes to an object.
func (m *pendingTxn) writeOf(oid string) Version {
	writes := m.txn.Writes
	i, _ := slices.BinarySearchFunc(writes, oid, func(w txn.WriteEntry, oid string) int { return strings.Compare(w.OID, oid) })
	w := &writes[i]
	return Version{TS: m.txn.TS, Kind: w.Kind, Value: slices.Clip(w.Value), Expires: w.Expires(m.txn.TS)}
}

// proposedVersion returns the newest version of an object up to a timestamp in the proposed state, without what a transaction
// writes. Without values, it makes none where changes are on their way; the rest is the same.
func (p *Primary) proposedVersion(oid string, at txn.Timestamp, self txn.TxnID, values bool) version {
	return p.proposedVersionOf(p.state.line.accessOf(oid), oid, at, self, values)
}

// proposedVersionOf is proposedVersion for an object with known users.
func (p *Primary) proposedVersionOf(access *keyAccess, oid string, at txn.Timestamp, self txn.TxnID, values bool) version {
	applied := p.state.versions.at(oid, at)
	if len(access.prepared.writers)+len(access.inFlight.writers) == 0 {
		return *applied
	}
	var buffer [4]Version
	writes := buffer[:0]
	access.eachProposed(func(m *pendingTxn) bool {
		if m.txn.TS > at || m.txn.ID == self {
			return true
		}
		if m.txn.TS <= p.state.versions.horizon {
			return false // at or below the horizon it is a copy of what was applied before
		}
		writes = append(writes, m.writeOf(oid))
		return isAtomicOp(writes[len(writes)-1].Kind)
	})
	if len(writes) == 0 {
		return *applied
	}
	return p.mergeProposed(oid, at, applied, writes, values)
}

// mergeProposed puts writes on their way in the place of their timestamps among the applied versions.
func (p *Primary) mergeProposed(oid string, at txn.Timestamp, applied *version, writes []Version, values bool) version {
	newestFirst := func(a, b Version) int { return cmp.Or(cmp.Compare(b.TS, a.TS), cmp.Compare(b.Installed, a.Installed)) }
	slices.SortFunc(writes, newestFirst)
	switch first := &writes[0]; {
	case applied.ts >= first.TS && !applied.isAtomicOp():
		return *applied
	case applied.ts < first.TS && first.isPlainPut():
		return version{ts: first.TS, value: first.Value}
	}
	oldest, below := writes[len(writes)-1].TS, keyState{}
	p.state.objects.get(oid).each(at, func(v *version) bool {
		if v.ts < oldest {
			below = v.state()
			return false
		}
		writes = append(writes, v.write())
		return v.isAtomicOp()
	})
	slices.SortFunc(writes, newestFirst)
	// What is on its way may be applied already, as another copy.
	writes = slices.CompactFunc(writes, func(a, b Version) bool { return a.TS == b.TS })
	first := len(writes) - 1
	if i := slices.IndexFunc(writes, func(w Version) bool { return !isAtomicOp(w.Kind) }); i >= 0 {
		first = i
	}
	below.value = slices.Clip(below.value)
	for i := first; i >= 0; i-- {
		if writes[i].Kind == txn.Append && !values {
			writes[i].Value = nil
		}
		below = applyWrite(below, &writes[i])
	}
	composed := version{ts: writes[0].TS, value: below.value, meta: &versionMeta{kind: writes[0].Kind}}
	composed.meta.setResult(below)
	return composed
}

// Read returns the newest version of an object in the proposed state, for a transaction that will be in the log behind
// everything proposed so far. The caller must first wait for the transactions of Undecided.
func (p *Primary) Read(oid string) Value {
	v := p.proposedVersion(oid, latest, txn.TxnID{}, true)
	return v.read(p.MaxObserved())
}

// ReadApplied is Read without what is on its way into the log.
func (p *Primary) ReadApplied(oid string) Value { return p.state.read(oid, p.MaxObserved()) }

// Undecided returns the transactions that write one of the objects and may still abort, in ascending timestamp order.
func (p *Primary) Undecided(oids []string) []txn.Attempt {
	return slices.DeleteFunc(p.Blockers(oids), func(attempt txn.Attempt) bool {
		if copies := p.copies[attempt]; len(copies) > 0 && copies[0].committing {
			return true
		}
		return p.isCommitting(attempt)
	})
}

// AddPendingCommit notes that the CommitTxn of an attempt is proposed. From now on others may read what it wrote: whoever sends a
// CommitTxn has proof that the transaction is committed.
func (p *Primary) AddPendingCommit(attempt txn.Attempt) {
	if m := p.state.findPrepared(attempt); m != nil && !m.committing && p.Serving() {
		m.committing = true
		p.waits.unblock(attempt)
	}
}

// RemovePendingCommit takes Committing back, after the CommitTxn was applied, or may have been lost.
func (p *Primary) RemovePendingCommit(attempt txn.Attempt) {
	if m := p.state.findPrepared(attempt); m != nil {
		m.committing = false
	}
}

func (p *Primary) isCommitting(attempt txn.Attempt) bool {
	m := p.state.findPrepared(attempt)
	return m != nil && m.committing
}

// SetProposedOp sets the op-number that the last proposed operation will have, as far as that is known. A transaction that
// read the proposed state names it as the place up to which it has seen everything.
func (p *Primary) SetProposedOp(op txn.OpNumber) { p.proposedOp = op }

// ProposedOp returns the place in the log up to which a read of the proposed state has seen everything.
func (p *Primary) ProposedOp() txn.OpNumber { return max(p.proposedOp, p.state.applied) }
