package core

// A storage may keep entries below the log in memory, in an archive. A replica that lags by more than that log then
// catches up from entries, and need not fetch a large checkpoint. The messages are those that a longer log would have
// caused, only later. This file also bounds the memory that such a long transfer takes at the receiver.

// SetArchive says whether the driver handles Outgoing.Archive. If so, less of the log stays in memory.
func (r *Replica) SetArchive(enabled bool) { r.hasArchive = enabled }

// ArchiveRead is a request for entries that are no longer in memory.
type ArchiveRead struct {
	base                 CheckpointMeta // of the log in memory
	entriesMax, bytesMax int
}

// Complete returns the response with the requested entries in place of its checkpoint, or unchanged if the storage
// lacks them. It may run on any goroutine. read returns consecutive stored entries that begin at an op-number, or none.
// All stored entries must belong to one hash chain.
func (a *ArchiveRead) Complete(response Message, read func(OpNumber) []Entry) Message {
	// The storage may still have a branch that a fetched checkpoint has replaced in memory.
	if stored := read(a.base.Op); len(stored) == 0 || stored[0].Hash != a.base.Hash { // rule: ArchiveCommitted
		return response
	}
	var found log
	if response.First > 1 {
		run := read(response.First - 1)
		if len(run) == 0 {
			return response
		}
		found.base = CheckpointMeta{Op: run[0].Op, Hash: run[0].Hash}
		found.append(run[1:]...)
	}
	for found.last() < a.base.Op && len(found.entries) < a.entriesMax && found.bytes < a.bytesMax {
		run := read(found.last() + 1)
		if len(run) == 0 {
			return response
		}
		found.append(run...)
	}
	if found.last() > a.base.Op { // rule: ArchiveBelowLog
		found.truncateAbove(a.base.Op)
	}
	response.Checkpoint, response.PreviousHash = CheckpointMeta{}, found.base.Hash
	response.Entries = found.batch(response.First, a.entriesMax, a.bytesMax)
	return response
}

// sendEntries sends the response to a GETSTATE or GETCOMMITTED. If it offers a checkpoint, the driver tries the
// archive first.
func (r *Replica) sendEntries(request *Message, response Message) {
	r.send(request.From, response)
	if r.hasArchive && response.Checkpoint.Op > 0 && r.prefersEntries(request) {
		r.out[len(r.out)-1].Archive = &ArchiveRead{
			base: r.log.base, entriesMax: r.config.BatchEntriesMax, bytesMax: r.config.BatchBytesMax,
		}
	}
}

// prefersEntries reports whether a long log serves the sender better than a checkpoint. A witness takes only the
// position of a checkpoint. A GETCOMMITTED without Kept is from a learner that has no state yet, or from a member of
// an earlier epoch, which would have to buffer all entries.
func (r *Replica) prefersEntries(request *Message) bool {
	isWitness := request.Agree || r.membership.IsWitness(request.From)
	return !isWitness && (request.Kind == KindGetState || request.Kept > 0)
}

// evictCheckpointed leaves at most BufferBytesMax of the log below the checkpoint in memory. A witness depends on where
// the logs of its group begin, so those stay.
func (r *Replica) evictCheckpointed() {
	if !r.hasArchive || r.active.hasWitness {
		return
	}
	op, size := r.checkpoint.Op, 0
	for ; op > r.log.base.Op; op-- {
		size += len(r.log.at(op).Payload)
		if size > r.config.BufferBytesMax {
			break
		}
	}
	if base, ok := r.MetaAt(op); ok && op > r.log.base.Op {
		r.log.dropBelow(base)
	}
}

// adoptCommitted moves the committed part of a transfer's full buffer to the log. Like a fetched checkpoint, these
// entries replace only ones that can never be committed, and leave the last-normal view unchanged.
func (r *Replica) adoptCommitted() {
	t := r.transfer
	if r.config.Witness || bytesOf(t.buffer) <= r.config.BufferBytesMax {
		return
	}
	below, last := t.buffer[0].Op-1, t.next-1
	if last > t.commit { // rule: AdoptCommitted
		last = t.commit
	}
	if last < r.log.last() { // rule: AdoptKeepsSuffix
		return
	}
	if last <= max(below, r.commit) {
		return
	}
	rest := t.buffer[last-below:]
	below, entries, ok := r.trimToBase(below, t.buffer[:last-below])
	if !ok {
		return
	}
	if r.view < t.view { // rule: AdoptInView
		r.promiseTransferView()
	}
	r.replaceAbove(below, entries)
	if r.failure == nil {
		t.buffer = append([]Entry(nil), rest...)
		r.advanceCommit(last)
	}
}

// promiseTransferView leaves the views before that of the transfer, whose logs may contradict the adopted entries. A
// damaged storage gets neither the entries nor the promise before the recovery ends.
func (r *Replica) promiseTransferView() {
	switch t := r.transfer; {
	case t.kind != transferRecovery:
		r.becomeViewChange(t.view)
		r.transfer = t
	case !r.replaceLog:
		r.view = t.view
	}
}
