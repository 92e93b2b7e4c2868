package history

import (
	"slices"

	"github.com/viewline/viewline/txn"
)

// attemptStatus is the state of an attempt according to the record of its transaction.
type attemptStatus uint8

const (
	// unknown: nothing is decided about this attempt; it may be the first one heard of.
	attemptUnknown attemptStatus = iota
	// prepared: it is on the line.
	attemptPrepared
	// committed, aborted: as recorded.
	attemptCommitted
	attemptAborted
	// superseded: a higher attempt is known and this one is not on the line, so it never prepares.
	attemptSuperseded
	// shut: a fence has closed the transaction to this attempt.
	attemptFenced
	// otherCommitted: another attempt has committed, so this one never prepares.
	otherAttemptCommitted
)

// statusOf finds the standing of an attempt by its number. known is nil if there is no record of its transaction.
func statusOf(record *txnRecord, attempt txn.Attempt) attemptStatus {
	switch {
	case record == nil:
		return attemptUnknown
	case record.prepared != nil && record.prepared.txn.Number == attempt.Number:
		return attemptPrepared
	case record.number == attempt.Number && record.committed():
		return attemptCommitted
	case record.number == attempt.Number && record.number != 0:
		return attemptAborted
	case record.committed():
		return otherAttemptCommitted
	case attempt.Number < record.highestAttempt():
		return attemptSuperseded
	case record.closed:
		return attemptFenced
	default:
		return attemptUnknown
	}
}

// mayBeForgotten reports whether an unknown attempt may have been decided and forgotten, which is so at or below the
// record horizon. Above it, an unknown attempt was never prepared here.
func (s *State) mayBeForgotten(attempt txn.Attempt) bool {
	return attempt.TS <= s.records.horizon && !s.omits(RuleForgotten)
}

// recordedVerdict returns the log's decision about a known attempt.
func (s *State) recordedVerdict(record *txnRecord, status attemptStatus, attempt txn.Attempt) txn.Verdict {
	switch status {
	case attemptPrepared:
		m := record.prepared
		v := s.verdict(txn.StatusPrepared, txn.ReasonNone, m.txn.Attempt, m.op)
		v.Participants = m.txn.Participants
		return v
	case attemptCommitted:
		v := s.verdict(txn.StatusCommitted, txn.ReasonNone, record.attempt(attempt.ID), record.op)
		v.Participants = s.participantsOf(record)
		return v
	case attemptAborted:
		v := s.verdict(txn.StatusAborted, record.reason, attempt, record.op)
		v.Participants = record.participants
		return v
	case attemptFenced:
		return s.verdict(txn.StatusAborted, txn.Fenced, attempt, record.latestOp())
	default:
		return s.verdict(txn.StatusAborted, txn.Superseded, attempt, record.latestOp())
	}
}

// latestOp returns the op-number of the latest entry in the record, for answers that depend on all of it.
func (r *txnRecord) latestOp() txn.OpNumber {
	if r.prepared == nil {
		return r.op
	}
	return max(r.op, r.prepared.op)
}

// participantsOf returns a committed attempt's participants.
func (s *State) participantsOf(record *txnRecord) []txn.ShardID {
	if len(record.participants) > 0 {
		return record.participants
	}
	return []txn.ShardID{s.options.Shard}
}

// compactParticipants returns nil for a list of participants that contains only this shard.
func compactParticipants(participants []txn.ShardID) []txn.ShardID {
	if len(participants) <= 1 {
		return nil
	}
	return participants
}

// wellFormed reports whether an attempt is valid at all.
func wellFormed(attempt txn.Attempt) bool {
	return attempt.Number != 0 && attempt.TS != 0 && attempt.ID.Home != 0
}

// wellFormedTxn reports whether a transaction fulfils the contract of txn.Transaction, as far as the rules rely on
// it.
func (s *State) wellFormedTxn(t *txn.Transaction) bool {
	if t == nil || !wellFormed(t.Attempt) || len(t.Reads) > txn.KeysMax || len(t.Writes) > txn.KeysMax || len(t.Ranges) > txn.RangesMax ||
		len(t.Participants) > txn.ParticipantsMax {
		return false
	}
	for i := range t.Participants {
		if t.Participants[i] == 0 || i > 0 && t.Participants[i-1] >= t.Participants[i] {
			return false
		}
	}
	if !contains(t.Participants, s.options.Shard) || !contains(t.Participants, t.ID.Home) {
		return false
	}
	for i := range t.Reads {
		if txn.CheckOID(t.Reads[i].OID) != nil || i > 0 && t.Reads[i-1].OID >= t.Reads[i].OID {
			return false
		}
	}
	for i := range t.Ranges {
		if t.Ranges[i].Check() != nil {
			return false
		}
	}
	for i := range t.Writes {
		w := &t.Writes[i]
		if txn.CheckOID(w.OID) != nil || txn.CheckValue(w.Value) != nil || i > 0 && t.Writes[i-1].OID >= w.OID {
			return false
		}
		if !s.wellFormedWrite(w) {
			return false
		}
	}
	return len(t.Conditions) == 0 || s.format >= FormatAtomicOps
}

// NeedsAtomicOps reports whether a transaction needs a log with FormatChanges.
func NeedsAtomicOps(t *txn.Transaction) bool {
	for i := range t.Writes {
		if needsAtomicOps(&t.Writes[i]) {
			return true
		}
	}
	return len(t.Conditions) > 0
}

func needsAtomicOps(w *txn.WriteEntry) bool {
	return w.Lasts != 0 || w.Kind != txn.Put && w.Kind != txn.Delete
}

// wellFormedWrite reports whether the log may have a write of this kind.
func (s *State) wellFormedWrite(w *txn.WriteEntry) bool {
	return w.Until == 0 && (!needsAtomicOps(w) || s.format >= FormatAtomicOps && w.Check() == nil)
}

func contains(ascending []txn.ShardID, shard txn.ShardID) bool {
	_, found := slices.BinarySearch(ascending, shard)
	return found
}
