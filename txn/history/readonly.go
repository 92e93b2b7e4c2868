package history

import (
	"slices"

	"github.com/viewline/viewline/txn"
)

// ValidateReadOnly validates a single-shard transaction without writes, which needs no log entry. Like a snapshot, it
// raises the read timestamps, and may lie below the threshold. For prefetched, see
// AdmitPrefetched. It may pause like Admit; see TakePaused.
//
// If it returns writers, the result depends on them. The caller should pass them to WaitForNewest, and then validate
// again in the same term, with prefetched only if t has conditions. The verdict is meanwhile ConflictWithPrepared if
// one of them may abort, and StatusUnknown if they only await replication.
//
// StatusCommitted is final only after a read barrier in the term's view.
func (p *Primary) ValidateReadOnly(t *txn.Transaction, prefetched bool) (verdict txn.Verdict, writers []txn.Attempt) {
	s := p.state
	if !s.wellFormedTxn(t) || !t.OnePhase() || len(t.Writes) > 0 {
		return s.rejectMalformed(t), nil
	}
	found := p.checkReadOnly(t, prefetched)
	if found.mayPass() {
		p.raiseReadTimestamps(t)      // rule: ReadOnlyRaisesReadTimestamps
		writers = p.writersOfReads(t) // rule: ReadOnlyAwaitsWriters
	}
	switch {
	case found.reason != txn.ReasonNone:
		verdict = s.reject(found.reason, t.Attempt)
		verdict.OIDs = found.oids
		verdict.Other = found.other
	case len(writers) == 0:
		verdict = s.verdict(txn.StatusCommitted, txn.ReasonNone, t.Attempt, 0)
	}
	return verdict, writers
}

// mayPass reports whether the attempt is valid, or may become so when its earlier writers are decided.
func (r *rejection) mayPass() bool {
	return r.reason == txn.ReasonNone || r.reason == txn.ConflictWithPrepared
}

func (p *Primary) checkReadOnly(t *txn.Transaction, prefetched bool) rejection {
	p.resumeAfterLostCommit()
	if !p.Serving() || p.commitLost {
		return rejection{reason: txn.OtherLead}
	}
	p.Observe(t.TS)
	if moved := p.state.checkOwnership(t); moved.reason != txn.ReasonNone {
		return moved
	}
	if t.TS <= max(p.state.floor, p.state.OldestReadable()) { // rule: ReadOnlyHorizon
		return rejection{reason: txn.TooOld}
	}
	found, _ := p.validateKeys(t)
	if prefetched && (found.mayPass() || found.mayPassLater()) { // rule: ReadOnlyGuards
		if later := p.checkPrefetched(t); later.reason != txn.ReasonNone {
			return later
		}
	}
	return found
}

// writersOfReads returns the earlier writers of what a transaction has read, unless they are certain to commit. That
// includes one-phase commits in flight: no log entry ties the transaction to their fate.
func (p *Primary) writersOfReads(t *txn.Transaction) []txn.Attempt {
	if p.inFlight.len()+p.state.line.len() == 0 {
		return nil
	}
	oids := make([]string, 0, len(t.Reads)+len(t.Conditions))
	for i := range t.Reads {
		oids = append(oids, t.Reads[i].OID)
	}
	for i := range t.Conditions {
		oids = append(oids, t.Conditions[i].OID)
	}
	writers := p.BlockersAt(oids, t.TS)
	if len(t.Ranges) > 0 {
		walk := newRangeWalk(t.Ranges, t.TS, p.spareSegments)
		p.eachWriterOf(&walk, func(writer *pendingTxn, _ []txn.WriteEntry) {
			writers = append(writers, writer.txn.Attempt)
		})
	}
	slices.SortFunc(writers, compareAttempts)
	return slices.DeleteFunc(slices.Compact(writers), p.isCommitting)
}
