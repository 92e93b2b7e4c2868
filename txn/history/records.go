package history

import (
	"bytes"
	"cmp"
	"iter"
	"slices"

	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/internal/hashindex"
	"github.com/viewline/viewline/txn/internal/packed"
)

// txnRecord is what a shard remembers about one transaction. Once stored, only recordTable.set may modify it. A record
// holds neither its id nor a participant list that consists of this shard alone.
//
// Invariant: a record has a decided attempt, a prepared attempt or both. If the decided one committed, none is
// prepared.
type txnRecord struct {
	closed bool // no later attempt may prepare
	// The fields from ended to participants describe the highest decided attempt.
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
	index    uint32 // in recordTable.entries, unless sealed
	sealed   bool   // this is a copy of a row of a run
}

func (r *txnRecord) committed() bool { return r.status == txn.StatusCommitted }

// attempt returns the decided attempt.
func (r *txnRecord) attempt(id txn.TxnID) txn.Attempt {
	return txn.Attempt{ID: id, Number: r.number, TS: r.ts}
}

// forgetDecision keeps only the prepared attempt and whether the transaction is closed.
func (r *txnRecord) forgetDecision() { *r = txnRecord{closed: r.closed, prepared: r.prepared} }

// awaitsEnd reports whether the record must outlive the record horizon: another participant may still have the attempt
// prepared, and needs this record to learn that it committed.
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

// recordEntry is a record with its transaction's id.
type recordEntry struct {
	id txn.TxnID
	txnRecord
}

// exists reports whether the entry is in use.
func (r *recordEntry) exists() bool { return r.number != 0 || r.prepared != nil }

const (
	// A table shrinks when it has shrinkMin free entries, and shrinkRatio of them for each one in use.
	shrinkMin, shrinkRatio = 1 << 14, 16
)

// recordTable holds the records of all transactions. New and changed records are in the open table. The sealer moves
// them to packed runs, which take a twentieth of the memory.
//
// Invariant: byTS holds exactly the open decisions above the horizon, and unended exactly the commits that await EndTxn.
type recordTable struct {
	openTable
	sealed     sealedRecords
	sealer     sealer
	runRowsMax int
	horizon    txn.Timestamp // the record horizon
}

// openTable holds the records that are not sealed.
type openTable struct {
	numbers     hashindex.Index
	entries     pages[recordEntry]
	free        []uint32 // unused entries
	byTS        timeIndex
	unended     timeIndex
	openSettled int // the records that may be sealed
}

// find returns the number of a transaction's open record, or noNumber.
func (t *openTable) find(id txn.TxnID) uint32 {
	return t.numbers.Find(t.numbers.HashID(id), func(number uint32) bool { return t.entries.at(number).id == id })
}

func newRecordTable(runRowsMax int) recordTable {
	return recordTable{
		openTable: openTable{numbers: hashindex.New()}, sealed: sealedRecords{clerks: map[txn.ClerkID]clerkSpans{}},
		runRowsMax: runRowsMax,
	}
}

func (t *recordTable) len() int { return t.numbers.Len() + t.sealed.live }

// openRecordBytes is the approximate memory of an entry of the open table.
const openRecordBytes = 200

// bytes returns the approximate memory of the table.
func (t *recordTable) bytes() int64 { return t.usedBytes() + openRecordBytes*int64(len(t.free)) }

// usedBytes is bytes without the free entries, which a higher horizon does not reduce.
func (t *recordTable) usedBytes() int64 {
	return openRecordBytes*int64(t.numbers.Len()) + t.sealed.bytes()
}

// oldest returns the smallest timestamp of a decision above the horizon.
func (t *recordTable) oldest() (txn.Timestamp, bool) {
	ts, ok := t.sealed.oldest()
	if open, isOpen := t.byTS.min(); isOpen && (!ok || open.ts < ts) {
		return open.ts, true
	}
	return ts, ok
}

// get returns the record of a transaction, or nil.
func (t *recordTable) get(id txn.TxnID) *txnRecord {
	if number := t.find(id); number != noNumber {
		return &t.entries.at(number).txnRecord
	}
	return t.getSealed(id)
}

// set replaces a transaction's current record, which may be nil, with next. A decision at or below the horizon is
// dropped unless it awaits EndTxn. If no attempt is prepared either, the whole record is dropped.
func (t *recordTable) set(id txn.TxnID, record *txnRecord, next txnRecord) {
	if next.ts <= t.horizon && !next.awaitsEnd() { // rule: CommitUntilEnd
		next.forgetDecision()
	}
	if record != nil && record.sealed {
		t.sealed.replace(id, t.horizon) // rule: ReplaceSealed
		record = nil
	}
	next.sealed = false
	keep := next.number != 0 || next.prepared != nil
	switch {
	case record != nil:
		next.index = record.index
	case keep:
		next.index = allocateNumber(&t.free, t.numbers.Len())
		t.numbers.Insert(t.numbers.HashID(id), next.index)
	default:
		return
	}
	t.updateIndexes(record, &next)
	if keep {
		t.store(next.index, recordEntry{id: id, txnRecord: next})
	} else {
		t.drop(next.index)
	}
}

func (t *recordTable) store(number uint32, entry recordEntry) {
	pos := t.entries.mutable(number)
	if t.settled(&pos.txnRecord) {
		t.openSettled--
	}
	*pos = entry
	if t.settled(&pos.txnRecord) {
		t.openSettled++
	}
}

// drop removes an open record that is in neither index.
func (t *recordTable) drop(number uint32) {
	t.numbers.Delete(t.numbers.HashID(t.entries.at(number).id), number)
	t.store(number, recordEntry{})
	t.free = append(t.free, number)
}

// updateIndexes updates byTS and unended when next replaces previous. Either may be nil.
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

// indexEntryOf returns a record's index entry, and whether it belongs in byTS and in unended.
func (t *recordTable) indexEntryOf(r *txnRecord) (pos timeEntry, recent, unended bool) {
	if r == nil || r.number == 0 {
		return timeEntry{}, false, false
	}
	return timeEntry{ts: r.ts, number: r.index}, r.ts > t.horizon, r.awaitsEnd()
}

// raiseHorizon raises the record horizon and drops the decisions that it passes. It invalidates the pointers that get
// has returned.
func (t *recordTable) raiseHorizon(horizon txn.Timestamp) {
	t.horizon = max(t.horizon, horizon)
	t.sealed.raiseHorizon(t.horizon)
	for {
		first, ok := t.byTS.min()
		if !ok || first.ts > t.horizon {
			break
		}
		t.byTS.popMin()
		passed := t.entries.at(first.number)
		if passed.prepared != nil || passed.awaitsEnd() { // rare
			t.set(passed.id, &passed.txnRecord, passed.txnRecord)
		} else {
			t.drop(first.number)
		}
	}
	if t.openSettled == 0 { // an idle shard would need hours to finish a run that is of no use
		t.stopSealing()
	}
	t.shrink()
}

// shrink rebuilds a mostly empty open table to free its memory. The records get new indexes.
func (t *recordTable) shrink() {
	if len(t.free) < shrinkMin || t.numbers.Len() > len(t.free)/shrinkRatio {
		return
	}
	entries := t.entries
	t.openTable = openTable{numbers: hashindex.New()}
	for r := range recordsByID(&entries) {
		t.set(r.id, nil, r.txnRecord)
	}
}

// committedAt returns the attempt that committed at ts, if it still has a record. If a faulty clock produced several,
// it returns the one with the smallest id.
func (t *recordTable) committedAt(ts txn.Timestamp) (txn.Attempt, bool) {
	var found txn.Attempt
	consider := func(d packed.Decision) {
		if d.Status == txn.StatusCommitted && (found.Number == 0 || d.Attempt.ID.Compare(found.ID) < 0) {
			found = d.Attempt
		}
	}
	t.byTS.ascend(ts, func(pos timeEntry) bool {
		if pos.ts != ts {
			return false
		}
		r := t.entries.at(pos.number)
		consider(r.pack(r.id))
		return true
	})
	t.sealed.eachAt(ts, consider)
	return found, found.Number != 0
}

// unendedAfter returns up to limit commits that await EndTxn and follow (ts, id) in the order of timestamps and ids.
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

// sortKey orders the records of one clerk.
type sortKey struct {
	sequence uint64
	home     txn.ShardID
	number   uint32
}

// recordsByID returns open records ascending by id. It groups them by clerk first, because a clerk usually has many.
func recordsByID(records *pages[recordEntry]) iter.Seq[*recordEntry] {
	return func(yield func(*recordEntry) bool) {
		for _, group := range groupByClerk(records) {
			slices.SortFunc(group.keys, func(a, b sortKey) int {
				return cmp.Or(cmp.Compare(a.sequence, b.sequence), cmp.Compare(a.home, b.home))
			})
			for _, key := range group.keys {
				if !yield(records.at(key.number)) {
					return
				}
			}
		}
	}
}

// clerkRecords are the records of one clerk, in no particular order.
type clerkRecords struct {
	clerk txn.ClerkID
	keys  []sortKey
}

// groupByClerk returns the records by ascending clerk. It looks up a clerk only when that changes.
func groupByClerk(records *pages[recordEntry]) (groups []*clerkRecords) {
	byClerk := map[txn.ClerkID]*clerkRecords{}
	var group *clerkRecords
	for i, page := range records.all {
		for j := range page.items {
			r := &page.items[j]
			if !r.exists() {
				continue
			}
			if group == nil || group.clerk != r.id.Clerk {
				if group = byClerk[r.id.Clerk]; group == nil {
					group = &clerkRecords{clerk: r.id.Clerk}
					byClerk[r.id.Clerk], groups = group, append(groups, group)
				}
			}
			group.keys = append(group.keys, sortKey{sequence: r.id.Sequence, home: r.id.Home, number: uint32(i*pageItems + j)})
		}
	}
	slices.SortFunc(groups, func(a, b *clerkRecords) int { return bytes.Compare(a.clerk[:], b.clerk[:]) })
	return groups
}

// attemptStatus is the state of an attempt according to the record of its transaction.
type attemptStatus uint8

const (
	// attemptUnknown: the attempt is neither prepared nor decided here.
	attemptUnknown attemptStatus = iota
	// attemptPrepared: the attempt is on the history line.
	attemptPrepared
	// attemptCommitted and attemptAborted: the record has this decision.
	attemptCommitted
	attemptAborted
	// attemptSuperseded: a higher attempt is known and this one is not prepared, so it never will be.
	attemptSuperseded
	// attemptFenced: a Fence with EveryLater has closed the transaction to this attempt.
	attemptFenced
	// otherAttemptCommitted: another attempt has committed, so this one never prepares.
	otherAttemptCommitted
)

// statusOf returns the status of an attempt, identified by its number. The record may be nil.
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

// mayBeForgotten reports whether an unknown attempt may have had a record that was dropped. Above the record horizon,
// an unknown attempt was certainly never prepared here.
func (s *State) mayBeForgotten(attempt txn.Attempt) bool {
	return attempt.TS <= s.records.horizon // rule: Forgotten
}

// recordedVerdict returns the logged verdict of a known attempt.
func (s *State) recordedVerdict(record *txnRecord, status attemptStatus, attempt txn.Attempt) txn.Verdict {
	switch status {
	case attemptPrepared:
		pending := record.prepared
		v := s.preparedVerdict(pending)
		v.Participants = pending.txn.Participants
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

// latestOp returns the op-number of the record's last update, for verdicts that depend on the whole record.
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

// compactParticipants returns nil instead of a list that contains only this shard.
func compactParticipants(participants []txn.ShardID) []txn.ShardID {
	if len(participants) <= 1 {
		return nil
	}
	return participants
}
