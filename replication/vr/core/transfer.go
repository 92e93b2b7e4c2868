package core

import "slices"

// transferKind is the purpose of a state transfer.
type transferKind uint8

const (
	// catchingUp appends what this backup missed within its view.
	catchingUp transferKind = iota + 1
	// adopting replaces the log with that of a later view, or of the view in which this replica waits to become
	// normal.
	adopting
	// gather is for a new primary that lacks a part of the log with which it has to start the view.
	gather
	// recovering replaces the log of a replica that may have lost a part of it with the log of a view's primary.
	recovering
)

// transferring is the state of a state transfer (VRR 5.2). The log stays unchanged until the transfer is complete: if
// it were cut before the answer arrives, operations that this replica has acknowledged would be lost.
type transferring struct {
	kind transferKind
	view ViewNumber
	from ReplicaID
	question
	// next is the op-number to ask for, previous the hash of the entry before it.
	next     OpNumber
	previous Hash
	// want is how far the log has to go, wantHash its hash there (gather and recovering only). 0: not known yet.
	want     OpNumber
	wantHash Hash
	buffer   []Entry
	// commit is the largest commit-number heard from that view. It does not apply to this replica's log before the
	// transfer is complete: a log of an earlier view may have other operations there.
	commit OpNumber
}

// catchUp asks for what is missing within the view.
func (r *Replica) catchUp() {
	if r.transfer != nil && r.transfer.kind == catchingUp {
		return
	}
	r.beginTransfer(&transferring{kind: catchingUp, view: r.view, from: r.primaryOf(r.view)})
}

// adopt asks a member that is normal in a view for that view's log.
func (r *Replica) adopt(view ViewNumber, from ReplicaID) {
	if t := r.transfer; t != nil && t.kind == adopting && t.view >= view {
		return
	}
	r.abdicate() // rule: KeepBeforeTransfer
	r.beginTransfer(&transferring{kind: adopting, view: view, from: from})
}

// gather asks the replica whose log was chosen for the part that is missing here.
func (r *Replica) gather(best *Message) {
	r.beginTransfer(&transferring{kind: gather, view: r.view, from: best.From, want: best.Op, wantHash: best.Hash})
}

func (r *Replica) beginTransfer(t *transferring) {
	r.transfer = t
	r.restartTransfer()
}

// restartTransfer starts again from this replica's own state: everything up to commit is the same everywhere.
func (r *Replica) restartTransfer() {
	t := r.transfer
	if t.kind == gather && t.want <= r.commit {
		// A checkpoint has made the choice of the log obsolete: choose again with what this replica has now.
		r.transfer = nil
		r.renewDoViewChange()
		return
	}
	r.rewind()
	r.askState()
}

// rewind goes back to the first missing entry, and discards what has arrived.
func (r *Replica) rewind() {
	t := r.transfer
	t.next, t.buffer = r.commit+1, nil
	if t.kind == catchingUp {
		t.next = r.log.last() + 1
	}
	t.previous, _ = r.log.hashAt(t.next - 1)
}

func (r *Replica) askState() {
	t := r.transfer
	if r.fetching {
		return
	}
	t.ask(t.next, r.config.Rand)
	r.send(t.from, Message{Kind: KindGetState, View: t.view, First: t.next, Nonce: t.nonce, Agree: r.config.Witness && t.kind == recovering})
}

// tickTransfer repeats the question, to another member if another one can answer.
func (r *Replica) tickTransfer() {
	t := r.transfer
	if t == nil || r.fetching || !t.due(r.config.ResendTicks) {
		return
	}
	if t.kind != gather {
		r.askNext()
	}
	if len(t.buffer) == 0 {
		r.restartTransfer()
		return
	}
	r.askState()
}

// onGetState answers from a log that is known to be the view's (VRR 5.2). The new primary of the same view change
// also gets answers from the frozen log.
func (r *Replica) onGetState(m *Message) {
	frozen := r.status == StatusViewChange && m.From == r.primaryOf(m.View)
	if m.View == r.view && m.First > r.log.last()+1 {
		// The sender has more committed than this view's log has, and finds that out from the end of the log.
		r.tellAgain(m.From, r.commit)
	}
	if m.View != r.view || r.status != StatusNormal && !frozen || m.First == 0 || m.First > r.log.last()+1 {
		return
	}
	answer := Message{Kind: KindNewState, Nonce: m.Nonce, Op: r.log.last(), Commit: r.commit, First: m.First}
	answer.Hash, _ = r.log.hashAt(answer.Op)
	if r.config.Witness {
		// This replica has nothing before its log. The sender may have those entries, above its own commit-number.
		answer.First = max(m.First, r.log.base.Op+1)
	}
	if answer.First <= r.log.base.Op {
		given, ok := r.checkpointFor(m)
		if answer.Checkpoint = given; !ok {
			return
		}
		if r.membership.IsWitness(m.From) && !m.Agree { // rule: WitnessOwn
			answer.First = r.log.base.Op + 1 // the sender may have the log up to there (hasBelow)
		}
	}
	if answer.First > r.log.base.Op {
		answer.Entries = r.log.batch(answer.First, r.config.BatchEntriesMax, r.config.BatchBytesMax)
		answer.PreviousHash, _ = r.log.hashAt(answer.First - 1)
	}
	r.send(m.From, answer)
}

// onNewState handles the first answer to the open question, from any member, and ignores everything else.
func (r *Replica) onNewState(m *Message) {
	t := r.transfer
	if t == nil || r.fetching || m.View != t.view || !t.answers(m, r.config.ResendTicks) { // rule: NewStateAsked
		return
	}
	t.from = m.From
	if t.kind == catchingUp && (r.status != StatusNormal || r.view != t.view) {
		r.transfer = nil
		return
	}
	if len(m.Entries) > 0 {
		r.elapsed = 0 // the transfer makes progress
		if r.recovery != nil {
			r.recovery.still = 0
		}
	}
	t.commit = max(t.commit, m.Commit)
	if t.kind == catchingUp {
		r.commitMax = max(r.commitMax, m.Commit)
	}
	if m.Checkpoint.Op > 0 && !r.hasBelow(m) {
		if !r.sparePrimary(m) {
			r.fetchCheckpoint(m)
		}
		return
	}
	switch t.kind {
	case catchingUp:
		r.takeMissing(m)
	default:
		r.takeLog(m)
	}
}

// sparePrimary asks the other members in turn for the checkpoint, since the primary has to serve the group.
func (r *Replica) sparePrimary(m *Message) bool {
	if m.Checkpoint.Op <= r.applied || !r.askElsewhere(m.From) {
		return false
	}
	r.restartTransfer()
	return true
}

// askElsewhere turns from the primary to the next member if more is missing than one answer of the primary can
// supply. It does so once per view. So if no other member answers, the primary is asked again, until the transfer is
// complete. It may do so once more after a checkpoint or everything missing has arrived.
func (r *Replica) askElsewhere(from ReplicaID) bool {
	t := r.transfer
	if t.kind == gather || from != r.primaryOf(t.view) || r.spared > t.view || len(r.sources) < 2 {
		return false
	}
	r.spared = t.view + 1
	r.askNext()
	return true
}

// askNext continues with the next member that has a state.
func (r *Replica) askNext() {
	if len(r.sources) > 0 {
		at := slices.Index(r.sources, r.transfer.from)
		r.transfer.from = r.sources[(at+1)%len(r.sources)]
	}
}

// hasBelow reports whether a witness itself has the entries that an answer omits. It must then keep them instead of
// continuing from a checkpoint: with its acknowledgement of these entries, operations may have been committed that
// another active member lacks.
func (r *Replica) hasBelow(m *Message) bool {
	hash, ok := r.log.hashAt(m.First - 1)
	return r.config.Witness && m.First > r.transfer.next && ok && hash == m.PreviousHash
}

// takeMissing appends entries of the view in which this replica is normal.
func (r *Replica) takeMissing(m *Message) {
	before := r.log.last()
	if m.First > before+1 || !r.appendLinked(m.First, m.PreviousHash, m.Entries) {
		return
	}
	r.advanceCommit(r.commitMax)
	r.acknowledge()
	if r.log.last() < m.Op && r.log.last() > before {
		r.askElsewhere(m.From)
		r.restartTransfer()
		return
	}
	if r.commitMax > r.log.last() && m.From != r.primaryOf(r.view) {
		r.askNext() // the sender lacks the same entries
		r.restartTransfer()
		return
	}
	r.transfer, r.spared = nil, 0
}

// takeLog collects the log of another view and, once it is complete, takes it over in one step. It is complete when
// it reaches the end that the sender's log had at its first answer; the view inherited no more than that.
func (r *Replica) takeLog(m *Message) {
	t := r.transfer
	r.takeOwn(m)
	if m.First != t.next || m.PreviousHash != t.previous {
		if len(t.buffer) == 0 && m.First == t.next && t.next <= r.commit+1 {
			r.contradiction(t.next-1, m.PreviousHash, m.View)
			r.transfer = nil
		}
		return
	}
	if t.kind == adopting && (t.want == 0 || m.Op < t.want) {
		// Another sender with a shorter log is acceptable: it is normal in the view too, and the sender with the
		// longer log may be gone.
		t.want = m.Op
	}
	t.buffer = append(t.buffer, m.Entries...)
	if last := len(t.buffer) - 1; last >= 0 {
		t.next, t.previous = t.buffer[last].Op+1, t.buffer[last].Hash
	}
	if t.next <= t.want { // rule: WholeInherited
		if len(m.Entries) > 0 {
			r.askElsewhere(m.From)
			r.askState()
		}
		return
	}
	r.takeOver()
}

// takeOwn uses this replica's own entries in place of those that a witness no longer has: two logs with the same hash
// at an op-number are the same up to there.
func (r *Replica) takeOwn(m *Message) {
	t := r.transfer
	if m.First <= t.next || len(t.buffer) > 0 {
		return
	}
	if hash, ok := r.log.hashAt(m.First - 1); ok && hash == m.PreviousHash {
		t.buffer = append(t.buffer, r.log.slice(t.next, m.First-1)...)
		t.next, t.previous = m.First, m.PreviousHash
	}
}

// takeOver ends a completed transfer.
func (r *Replica) takeOver() {
	t := r.transfer
	if t.kind == gather {
		t.buffer = t.buffer[:len(t.buffer)-int(t.next-1-t.want)]
		if last := len(t.buffer) - 1; last < 0 || t.buffer[last].Hash != t.wantHash {
			r.restartTransfer()
			return
		}
	}
	below := t.next - OpNumber(len(t.buffer)) - 1
	if t.kind == recovering && !r.hasRecovered(t, below) {
		r.transfer = nil
		return
	}
	below, entries, ok := r.aboveBase(below, t.buffer)
	if !ok {
		r.transfer = nil
		return
	}
	r.replaceAbove(below, entries)
	if r.failure != nil {
		return
	}
	if t.kind == gather {
		r.transfer = nil
		r.startView()
		return
	}
	r.commitMax, r.spared = max(r.commitMax, t.commit), 0
	r.takePart(t.view)
}

// aboveBase removes the entries that this log no longer retains: during the transfer, this replica's view may have
// committed them, and a checkpoint may include them. Not ok: they differ from what is committed here.
func (r *Replica) aboveBase(below OpNumber, entries []Entry) (OpNumber, []Entry, bool) {
	base := r.log.base
	if below >= base.Op {
		return below, entries, true
	}
	skip := base.Op - below
	if skip > OpNumber(len(entries)) {
		return below, entries, false
	}
	if hash := entries[skip-1].Hash; hash != base.Hash {
		r.contradiction(base.Op, hash, r.transfer.view)
		return below, entries, false
	}
	return base.Op, entries[skip:], true
}

// takePart makes the replica a normal backup of a view whose log it has.
func (r *Replica) takePart(view ViewNumber) {
	r.stopLeading()
	r.enterNormal(view)
	r.advanceCommit(r.commitMax)
	r.acknowledge()
}
