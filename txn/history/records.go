package history

import (
	"bytes"
	"cmp"
	"iter"
	"slices"

	"github.com/viewline/viewline/txn"
)

// txnRecord is the record of one transaction. Only decisionTable.set may change it once it is in a table. There may be
// millions of records, so a record does not repeat the id, and omits the participants of a transaction that has only
// this one.
//
// Invariant: it has a decided attempt or a prepared one. If the decided attempt is committed, none is prepared.
type txnRecord struct {
	closed bool // no later attempt may prepare
	// What follows, down to participants, is about the highest decided attempt.
	ended        bool       // every participant has applied the commit
	status       txn.Status // Committed or Aborted
	reason       txn.Reason
	number       uint32 // 0 when there is none
	ts           txn.Timestamp
	op           txn.OpNumber
	participants []txn.ShardID // nil: unknown, or only this shard
	// prepared is the attempt on the line, or nil. Its number may be below that of the decided attempt, if a later
	// attempt was fenced meanwhile; it is still undecided.
	prepared *pendingTxn
	slot     uint32 // the number of the record in its table
}

func (r *txnRecord) committed() bool { return r.status == txn.StatusCommitted }

// attempt returns the decided attempt.
func (r *txnRecord) attempt(id txn.TxnID) txn.Attempt {
	return txn.Attempt{ID: id, Number: r.number, TS: r.ts}
}

// forgetDecision keeps only the prepared attempt and whether the transaction is closed.
func (r *txnRecord) forgetDecision() { *r = txnRecord{closed: r.closed, prepared: r.prepared} }

// awaitsEnd reports whether the decision must be kept although it is below the record horizon.
func (r *txnRecord) awaitsEnd() bool {
	return r.committed() && len(r.participants) > 1 && !r.ended
}

// highestAttempt returns the number of the highest attempt known.
func (r *txnRecord) highestAttempt() uint32 {
	if r.prepared == nil {
		return r.number
	}
	return max(r.number, r.prepared.txn.Number)
}

// recordEntry is a memory with its id.
type recordEntry struct {
	id txn.TxnID
	txnRecord
}

// exists reports whether there is a record, and not only the place of one.
func (r *recordEntry) exists() bool { return r.number != 0 || r.prepared != nil }

const (
	// A table shrinks when this many records are gone, and at most one in shrinkPart of them has stayed.
	shrinkMin, shrinkRatio = 1 << 16, 256
)

// recordTable holds the records of all transactions.
//
// Invariant: byTS holds exactly the decisions above the horizon; unended holds exactly the commits that have
// several participants and no END.
type recordTable struct {
	numbers map[txn.TxnID]uint32
	entries pages[recordEntry]
	free    []uint32 // numbers without a record
	byTS    timeIndex
	unended timeIndex
	horizon txn.Timestamp // the record horizon
}

func newRecordTable() recordTable {
	return recordTable{numbers: map[txn.TxnID]uint32{}}
}

func (t *recordTable) len() int { return len(t.numbers) }

// get returns the record of a transaction, or nil.
func (t *recordTable) get(id txn.TxnID) *txnRecord {
	if number, ok := t.numbers[id]; ok {
		return &t.entries.at(number).txnRecord
	}
	return nil
}

// set replaces the record of a transaction; known is the present one, or nil. A decision that need not be kept is dropped
// at once; if nothing is prepared either, the whole record is dropped.
func (t *recordTable) set(id txn.TxnID, record *txnRecord, next txnRecord) {
	if next.ts <= t.horizon && !next.awaitsEnd() { // rule: CommitUntilEnd
		next.forgetDecision()
	}
	keep := next.number != 0 || next.prepared != nil
	switch {
	case record != nil:
		next.slot = record.slot
	case keep:
		next.slot = allocateNumber(&t.free, len(t.numbers))
		t.numbers[id] = next.slot
	default:
		return
	}
	t.updateIndexes(record, &next)
	if keep {
		*t.entries.mutable(next.slot) = recordEntry{id: id, txnRecord: next}
	} else {
		t.drop(next.slot)
	}
}

// drop removes a record that is in none of the timelines.
func (t *recordTable) drop(number uint32) {
	pos := t.entries.mutable(number)
	delete(t.numbers, pos.id)
	*pos = recordEntry{}
	t.free = append(t.free, number)
}

// updateIndexes makes byTS and unended agree with a new record. There may be no previous one.
func (t *recordTable) updateIndexes(previous, next *txnRecord) {
	was, wasRecent, wasUnended := t.indexEntryOf(previous)
	is, isRecent, isUnended := t.indexEntryOf(next)
	same := was == is
	if wasRecent && !(isRecent && same) {
		t.byTS.delete(was)
	}
	if isRecent && !(wasRecent && same) {
		t.byTS.insert(is)
	}
	if wasUnended && !(isUnended && same) {
		t.unended.delete(was)
	}
	if isUnended && !(wasUnended && same) {
		t.unended.insert(is)
	}
}

// indexEntryOf returns where a record belongs in timestamp order, and in which of the timelines.
func (t *recordTable) indexEntryOf(r *txnRecord) (pos timeEntry, recent, unended bool) {
	if r == nil || r.number == 0 {
		return timeEntry{}, false, false
	}
	return timeEntry{ts: r.ts, number: r.slot}, r.ts > t.horizon, r.awaitsEnd()
}

// raiseHorizon moves the record horizon up and forgets the decisions that it passes. No record that get has returned may be used
// afterwards.
func (t *recordTable) raiseHorizon(horizon txn.Timestamp) {
	t.horizon = max(t.horizon, horizon)
	for {
		first, ok := t.byTS.min()
		if !ok || first.ts > t.horizon {
			t.shrink()
			return
		}
		t.byTS.popMin()
		passed := t.entries.at(first.number)
		if passed.prepared != nil || passed.awaitsEnd() { // few
			t.set(passed.id, &passed.txnRecord, passed.txnRecord)
		} else {
			t.drop(first.number)
		}
	}
}

// shrink frees the memory of records that are gone, if few are left. Their numbers change.
func (t *recordTable) shrink() {
	if len(t.free) < shrinkMin || len(t.numbers) > len(t.free)/shrinkRatio {
		return
	}
	smaller := newRecordTable()
	smaller.horizon = t.horizon
	for r := range recordsByID(&t.entries) {
		smaller.set(r.id, nil, r.txnRecord)
	}
	*t = smaller
}

// committedAt returns the attempt that committed at ts, if it is still remembered. Only faulty clocks produce several;
// of these it is the one with the smallest id.
func (t *recordTable) committedAt(ts txn.Timestamp) (txn.Attempt, bool) {
	var found *recordEntry
	t.byTS.ascend(ts, func(pos timeEntry) bool {
		if pos.ts != ts {
			return false
		}
		if r := t.entries.at(pos.number); r.committed() && (found == nil || r.id.Compare(found.id) < 0) {
			found = r
		}
		return true
	})
	if found == nil {
		return txn.Attempt{}, false
	}
	return found.attempt(found.id), true
}

// unendedAfter returns at most limit of the unended commits behind a place in the order of timestamps and ids.
func (t *recordTable) unendedAfter(ts txn.Timestamp, id txn.TxnID, limit int) []*recordEntry {
	var found []*recordEntry
	t.unended.ascend(ts, func(pos timeEntry) bool {
		r := t.entries.at(pos.number)
		if len(found) >= limit && (limit <= 0 || r.ts != found[len(found)-1].ts) {
			return false
		}
		if r.ts > ts || r.id.Compare(id) > 0 {
			found = append(found, r)
		}
		return true
	})
	slices.SortFunc(found, func(a, b *recordEntry) int { return cmp.Or(cmp.Compare(a.ts, b.ts), a.id.Compare(b.id)) })
	return found[:min(len(found), max(limit, 0))]
}

// sortKey is the place of a record among those of its clerk.
type sortKey struct {
	sequence uint64
	home     txn.ShardID
	number   uint32
}

// recordsByID returns the records ascending by id. Mostly there are many of each clerk.
func recordsByID(records *pages[recordEntry]) iter.Seq[*recordEntry] {
	return func(yield func(*recordEntry) bool) {
		byClerk := map[txn.ClerkID][]sortKey{}
		var clerks []txn.ClerkID
		for i, page := range records.all {
			for j := range page.items {
				if r := &page.items[j]; r.exists() {
					pos := sortKey{sequence: r.id.Sequence, home: r.id.Home, number: uint32(i*pageItems + j)}
					if byClerk[r.id.Clerk] == nil {
						clerks = append(clerks, r.id.Clerk)
					}
					byClerk[r.id.Clerk] = append(byClerk[r.id.Clerk], pos)
				}
			}
		}
		slices.SortFunc(clerks, func(a, b txn.ClerkID) int { return bytes.Compare(a[:], b[:]) })
		for _, clerk := range clerks {
			slices.SortFunc(byClerk[clerk], func(a, b sortKey) int {
				return cmp.Or(cmp.Compare(a.sequence, b.sequence), cmp.Compare(a.home, b.home))
			})
			for _, pos := range byClerk[clerk] {
				if !yield(records.at(pos.number)) {
					return
				}
			}
		}
	}
}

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
	return attempt.TS <= s.records.horizon // rule: Forgotten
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
