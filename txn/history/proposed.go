package history

import (
	"cmp"
	"slices"
	"strings"

	"github.com/viewline/viewline/txn"
)

// The proposed state is the state that the next log entry will find. It consists of the applied versions, the writes of
// CommitOnePhase operations in flight, and the writes of prepared transactions whose CommitTxn is in flight. Reading it
// lets a transaction proceed without waiting for its predecessors to be replicated.
//
// If one of those CommitOnePhase operations is lost or has no effect, a transaction that read its writes has no effect
// either; see FormatNewest.

// latest is above all timestamps.
const latest = ^txn.Timestamp(0)

// eachProposed calls fn for a key's writers in the proposed state, one line after the other, newest first. If fn
// returns false, the rest of that line is skipped.
func (a *keyAccess) eachProposed(fn func(*pendingTxn) bool) { a.eachWriter(isProposed, fn) }

func isProposed(pending *pendingTxn) bool { return pending.committing }

// eachWriter is eachProposed for the writers that include selects.
func (a *keyAccess) eachWriter(include, fn func(*pendingTxn) bool) {
	for _, writers := range a.writers() {
		for i := len(writers) - 1; i >= 0; i-- {
			if include(writers[i]) && !fn(writers[i]) {
				break
			}
		}
	}
}

// proposedBetween returns the newest proposed writer other than self with a timestamp in (above, below), or nil.
func (a *keyAccess) proposedBetween(above, below txn.Timestamp, self txn.TxnID) (newest *pendingTxn) {
	a.eachProposed(func(pending *pendingTxn) bool {
		if ts := pending.txn.TS; ts > above && ts < below && pending.txn.ID != self {
			newest, above = pending, ts
		}
		return pending.txn.TS > above
	})
	return newest
}

// hasProposedAt reports whether a proposed writer has exactly this timestamp.
func (a *keyAccess) hasProposedAt(ts txn.Timestamp) (found bool) {
	a.eachProposed(func(pending *pendingTxn) bool {
		found = found || pending.txn.TS == ts
		return pending.txn.TS > ts
	})
	return found
}

// writeOf returns the transaction's write to a key, which must be in its write set.
func (pending *pendingTxn) writeOf(oid string) Version {
	writes := pending.txn.Writes
	i, _ := slices.BinarySearchFunc(writes, oid, func(w txn.WriteEntry, oid string) int { return strings.Compare(w.OID, oid) })
	w := &writes[i]
	return Version{TS: pending.txn.TS, Kind: w.Kind, Value: slices.Clip(w.Value), Expires: w.Expires(pending.txn.TS)}
}

// proposedVersion returns a key's newest version at or below at in the proposed state, ignoring the writes of self. If
// values is false, the value may be incomplete, which avoids copying appends; the other fields are exact.
func (p *Primary) proposedVersion(oid string, at txn.Timestamp, self txn.TxnID, values bool) version {
	return p.proposedVersionOf(p.state.line.accessOf(oid), oid, at, self, values)
}

// proposedVersionOf is proposedVersion for a caller that has already looked up the key's access lists.
func (p *Primary) proposedVersionOf(access *keyAccess, oid string, at txn.Timestamp, self txn.TxnID, values bool) version {
	return p.versionWith(isProposed, access, oid, at, self, values)
}

// versionWith is proposedVersionOf in the state that results if the writers that include selects commit.
func (p *Primary) versionWith(include func(*pendingTxn) bool, access *keyAccess, oid string, at txn.Timestamp, self txn.TxnID, values bool) version {
	applied := p.state.versions.at(oid, at)
	if len(access.prepared.writers)+len(access.inFlight.writers) == 0 {
		return *applied
	}
	var buffer [4]Version
	writes := buffer[:0]
	access.eachWriter(include, func(pending *pendingTxn) bool {
		if pending.txn.TS > at || pending.txn.ID == self {
			return true
		}
		if pending.txn.TS <= p.state.versions.horizon {
			return false // a duplicate of a write that is already applied
		}
		writes = append(writes, pending.writeOf(oid))
		return isAtomicOp(writes[len(writes)-1].Kind)
	})
	if len(writes) == 0 {
		return *applied
	}
	return p.mergeProposed(oid, at, applied, writes, values)
}

// mergeProposed merges proposed writes with a key's applied versions in timestamp order, and evaluates the result.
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
	p.state.versions.descendKey(oid, at, func(v *version) bool {
		if v.ts < oldest {
			below = v.state()
			return false
		}
		writes = append(writes, v.write())
		return v.isAtomicOp()
	})
	slices.SortFunc(writes, newestFirst)
	// A proposed write may be a duplicate of an applied one.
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

// Read returns a key's newest version in the proposed state, for a transaction that will follow all proposed operations
// in the log. The caller must first wait for the transactions that Undecided returns.
func (p *Primary) Read(oid string) Value {
	v := p.proposedVersion(oid, latest, txn.TxnID{}, true)
	return v.read(p.MaxObserved())
}

// ReadUndecided is like Read, but assumes that the undecided transactions commit. Validation admits the reader only if
// they do, and compares fingerprints to find out.
func (p *Primary) ReadUndecided(oid string) Value {
	v := p.versionWith(p.mayCommit, p.state.line.accessOf(oid), oid, latest, txn.TxnID{}, true)
	return v.read(p.MaxObserved())
}

// Uncommitted returns those of some attempts that are undecided, and whose CommitTxn has not been proposed.
func (p *Primary) Uncommitted(attempts []txn.Attempt) []txn.Attempt {
	return slices.DeleteFunc(slices.Clone(attempts), func(a txn.Attempt) bool { return !p.isBlocking(a, true) })
}

// ReadCommittedAt is State.ReadAt for a caller that has waited only for the Uncommitted blockers. It includes the
// writes whose CommitTxn is in flight, which are committed even if that operation is lost.
func (p *Primary) ReadCommittedAt(oid string, ts txn.Timestamp) (Value, error) {
	applied, err := p.state.ReadAt(oid, ts)
	access := p.state.line.accessOf(oid)
	if err != nil || len(access.prepared.writers) == 0 {
		return applied, err
	}
	isCommitted := func(pending *pendingTxn) bool { return pending.committing && p.isCommitting(pending.txn.Attempt) }
	v := p.versionWith(isCommitted, access, oid, ts, txn.TxnID{}, true)
	return v.read(ts), nil
}

// mayCommit reports whether an undecided transaction is not known to abort; see AddPendingAbort.
func (p *Primary) mayCommit(pending *pendingTxn) bool {
	return len(p.doomed) == 0 || !p.doomed[pending.txn.Attempt]
}

// mayGoEitherWay reports whether a transaction is known neither to commit nor to abort. Only such a writer delays or
// rejects a reader. Otherwise a clerk's next request could conflict with the attempt that it has just aborted.
func (p *Primary) mayGoEitherWay(pending *pendingTxn) bool {
	return !p.inProposedState(pending) && p.mayCommit(pending)
}

// LastWrite returns the highest timestamp at which a key is written, by an applied or an undecided transaction. It
// may ignore writes at or below the version horizon.
func (p *Primary) LastWrite(oid string) txn.Timestamp {
	last := p.state.objects.get(oid).current.ts
	for _, writers := range p.state.line.accessOf(oid).writers() {
		if len(writers) > 0 {
			last = max(last, writers[len(writers)-1].txn.TS)
		}
	}
	return last
}

// LastRead returns a key's read timestamp. A write at or below it is rejected.
func (p *Primary) LastRead(oid string) txn.Timestamp {
	return max(p.keyReads.get(oid), p.rangeReads.get(oid), p.watchReads.get(oid), p.presenceReads.get(oid))
}

// ReadApplied is like Read, but ignores the writes that are not yet applied.
func (p *Primary) ReadApplied(oid string) Value { return p.state.read(oid, p.MaxObserved()) }

// Undecided returns the transactions that write one of the keys and may still abort, in timestamp order.
func (p *Primary) Undecided(oids []string) []txn.Attempt { return p.UndecidedBelow(oids, latest) }

// UndecidedBelow is Undecided for the transactions with a timestamp below ts, which must not be 0.
func (p *Primary) UndecidedBelow(oids []string, ts txn.Timestamp) []txn.Attempt {
	return slices.DeleteFunc(p.BlockersAt(oids, ts-1), func(attempt txn.Attempt) bool {
		if copies := p.copies[attempt]; len(copies) > 0 && copies[0].committing {
			return true
		}
		return p.isCommitting(attempt) || p.doomed[attempt]
	})
}

// AddPendingCommit records that an attempt's CommitTxn has been proposed, which adds its writes to the proposed state.
// That is safe because the sender of a CommitTxn has proof that the transaction is committed.
func (p *Primary) AddPendingCommit(attempt txn.Attempt) {
	if pending := p.state.findPrepared(attempt); pending != nil && !pending.committing && p.Serving() {
		pending.committing = true
		p.waits.unblock(attempt)
		p.recheckVotes(pending)
	}
}

// RemovePendingCommit undoes AddPendingCommit, when the CommitTxn has been applied or may have been lost.
func (p *Primary) RemovePendingCommit(attempt txn.Attempt) {
	if pending := p.state.findPrepared(attempt); pending != nil {
		pending.committing = false
	}
}

func (p *Primary) isCommitting(attempt txn.Attempt) bool {
	pending := p.state.findPrepared(attempt)
	return pending != nil && pending.committing
}

// inProposedState reports whether a transaction's writes are part of the proposed state.
func (p *Primary) inProposedState(pending *pendingTxn) bool {
	return pending.committing || p.isCommitting(pending.txn.Attempt)
}

// SetProposedOp sets the expected op-number of the last proposed operation; see ProposedOp.
func (p *Primary) SetProposedOp(op txn.OpNumber) { p.proposedOp = op }

// ProposedOp returns the log position that a read of the proposed state reflects. The clerk sends it back as
// txn.ReadEntry.At.
func (p *Primary) ProposedOp() txn.OpNumber { return max(p.proposedOp, p.state.applied) }
