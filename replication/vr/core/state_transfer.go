package core

// transferKind is the purpose of a state transfer.
type transferKind uint8

const (
	// transferCatchUp appends the entries that a backup missed within its view.
	transferCatchUp transferKind = iota + 1
	// transferNewView replaces the log with that of a later view, or of the view that the replica is changing to.
	transferNewView
	// transferChosenLog fetches, for a new primary, the missing part of the log that it has chosen.
	transferChosenLog
	// transferRecovery replaces the log of a recovering replica with the log of a primary.
	transferRecovery
)

// stateTransfer is the state of a state transfer (VRR 5.2). Unlike in the paper, the log stays unchanged until the
// transfer is complete: truncating it first could lose operations that this replica has acknowledged. Only
// committed entries may enter it earlier (adoptCommitted).
type stateTransfer struct {
	kind transferKind
	view ViewNumber
	from ReplicaID
	pendingRequest
	// next is the op-number to request, and previous the hash of the entry before it.
	next     OpNumber
	previous Hash
	// want is the op-number that the log must reach, or 0 if it is not known yet. wantHash is the hash there, for
	// transferChosenLog and transferRecovery.
	want     OpNumber
	wantHash Hash
	buffer   []Entry
	// commit is the largest commit-number received from the target view. It does not apply to the local log until the
	// transfer is complete, because the log of an earlier view may have other operations there.
	commit OpNumber
}

// rewind discards the buffer and returns to the first missing entry.
func (t *stateTransfer) rewind(own *log, commit OpNumber) {
	t.next, t.buffer = commit+1, nil
	if t.kind == transferCatchUp {
		t.next = own.last() + 1
	}
	t.previous, _ = own.hashAt(t.next - 1)
}

// hasOmittedPrefix reports whether the local log has the requested entries that a response omits. Two logs with the
// same hash at an op-number are identical up to there.
func (t *stateTransfer) hasOmittedPrefix(m *Message, own *log) bool {
	return m.First > t.next && own.has(m.First-1, m.PreviousHash)
}

// reachesTarget reports whether the local log, continued by the buffer, has wantHash at the op-number want.
func (t *stateTransfer) reachesTarget(own *log) bool {
	below := t.next - OpNumber(len(t.buffer)) - 1
	if t.want <= below {
		return own.has(t.want, t.wantHash)
	}
	return t.want < t.next && t.buffer[t.want-below-1].Hash == t.wantHash
}

// catchUp requests the entries that are missing within the view.
func (r *Replica) catchUp() {
	if r.transfer != nil && r.transfer.kind == transferCatchUp {
		return
	}
	r.beginTransfer(&stateTransfer{kind: transferCatchUp, view: r.view, from: r.active.primaryOf(r.view)})
}

// fetchViewLog requests a view's log from a member that is normal in that view.
func (r *Replica) fetchViewLog(view ViewNumber, from ReplicaID) {
	if t := r.transfer; t != nil && t.kind == transferNewView && t.view >= view {
		return
	}
	r.stepDown() // rule: KeepBeforeTransfer
	r.beginTransfer(&stateTransfer{kind: transferNewView, view: view, from: from})
}

func (r *Replica) beginTransfer(t *stateTransfer) {
	r.transfer = t
	r.restartTransfer()
}

// restartTransfer restarts from the commit-number, up to which all logs are identical.
func (r *Replica) restartTransfer() {
	t := r.transfer
	if t.kind == transferChosenLog && t.want <= r.commit {
		// A checkpoint has made the choice of the log obsolete, so choose again.
		r.transfer = nil
		r.renewDoViewChange()
		return
	}
	t.rewind(&r.log, r.commit)
	r.sendGetState()
}

func (r *Replica) sendGetState() {
	t := r.transfer
	if r.fetchInFlight {
		return
	}
	t.open(t.next, r.config.Rand)
	r.send(t.from, Message{Kind: KindGetState, View: t.view, First: t.next, Nonce: t.nonce, Agree: r.config.Witness && t.kind == transferRecovery})
}

// tickTransfer retries the request, with another member if one can serve it.
func (r *Replica) tickTransfer() {
	t := r.transfer
	if t == nil || r.fetchInFlight || !t.due(r.config.ResendTicks) {
		return
	}
	if t.kind != transferChosenLog {
		t.from = nextAfter(r.active.others, t.from)
	}
	if len(t.buffer) == 0 {
		r.restartTransfer()
		return
	}
	r.sendGetState()
}

// onGetState serves a log that is known to be the view's (VRR 5.2). During a view change it also serves the frozen log,
// but only to the new primary.
func (r *Replica) onGetState(m *Message) {
	frozen := r.status == StatusViewChange && m.From == r.active.primaryOf(m.View)
	if m.View == r.view && m.First > r.log.last()+1 {
		// The sender has committed more than this view's log contains. The STARTVIEW lets it detect that.
		r.resendStartView(m.From, r.commit)
	}
	if m.View != r.view || r.status != StatusNormal && !frozen || m.First == 0 || m.First > r.log.last()+1 {
		return
	}
	response := Message{Kind: KindNewState, Nonce: m.Nonce, Op: r.log.last(), Commit: r.commit, First: m.First}
	response.Hash, _ = r.log.hashAt(response.Op)
	if r.config.Witness {
		// A witness has no checkpoint to offer. The sender may have the earlier entries above its own commit-number.
		response.First = max(m.First, r.log.base.Op+1)
	}
	if response.First <= r.log.base.Op {
		given, ok := r.checkpointFor(m)
		response.Checkpoint = given
		if !ok {
			return
		}
		if r.membership.IsWitness(m.From) && !m.Agree { // rule: WitnessOwn
			response.First = r.log.base.Op + 1 // the sender may have the log up to there (hasOmittedPrefix)
		}
	}
	if response.First > r.log.base.Op {
		response.Entries = r.log.batch(response.First, r.config.BatchEntriesMax, r.config.BatchBytesMax)
		response.PreviousHash, _ = r.log.hashAt(response.First - 1)
	}
	r.sendEntries(m, response)
}

// onNewState accepts the first response to the pending request, from any member, and ignores all others.
func (r *Replica) onNewState(m *Message) {
	t := r.transfer
	if t == nil || r.fetchInFlight || m.View != t.view || !t.accept(m, r.config.ResendTicks) { // rule: NewStateAsked
		return
	}
	t.from = m.From
	if t.kind == transferCatchUp && (r.status != StatusNormal || r.view != t.view) {
		r.transfer = nil
		return
	}
	if len(m.Entries) > 0 {
		r.elapsed = 0 // the transfer makes progress
		if r.recovery != nil {
			r.recovery.idleTicks = 0
		}
	}
	t.commit = max(t.commit, m.Commit)
	if t.kind == transferCatchUp {
		r.commitMax = max(r.commitMax, m.Commit)
	}
	// A witness that has the omitted entries must keep them instead of restarting from a checkpoint: its acknowledgement
	// may have committed operations that another active member lacks.
	needsCheckpoint := m.Checkpoint.Op > 0 && !(r.config.Witness && t.hasOmittedPrefix(m, &r.log))
	switch {
	case needsCheckpoint && m.Checkpoint.Op > r.applied && r.offloadPrimary(m.From):
		r.restartTransfer() // ask a backup for the checkpoint, because the primary is busy serving the group
	case needsCheckpoint:
		r.fetchCheckpoint(m)
	case t.kind == transferCatchUp:
		r.appendMissing(m)
	default:
		r.bufferLog(m)
	}
}

// offloadPrimary switches the source from the primary to the next member, when one response is not enough. It switches
// only once per view, so if no other member responds, the primary completes the transfer. A checkpoint or a completed
// transfer allows another switch.
func (r *Replica) offloadPrimary(from ReplicaID) bool {
	t := r.transfer
	if t.kind == transferChosenLog || from != r.active.primaryOf(t.view) || r.offloadedView > t.view || len(r.active.others) < 2 {
		return false
	}
	r.offloadedView = t.view + 1
	t.from = nextAfter(r.active.others, t.from)
	return true
}

// appendMissing appends entries of the view in which this replica is normal.
func (r *Replica) appendMissing(m *Message) {
	before := r.log.last()
	if m.First > before+1 || !r.appendLinked(m) {
		return
	}
	r.advanceCommit(r.commitMax)
	r.sendPrepareOK()
	if r.log.last() < m.Op && r.log.last() > before {
		r.offloadPrimary(m.From)
		r.restartTransfer()
		return
	}
	if r.commitMax > r.log.last() && m.From != r.active.primaryOf(r.view) {
		r.transfer.from = nextAfter(r.active.others, r.transfer.from) // the sender lacks the same entries
		r.restartTransfer()
		return
	}
	r.transfer, r.offloadedView = nil, 0
}

// bufferLog collects the log of another view and adopts it atomically once it is complete. The log is complete when it
// reaches the op-number in the sender's first response, because the view inherited no more than that.
func (r *Replica) bufferLog(m *Message) {
	t := r.transfer
	if len(t.buffer) == 0 && t.hasOmittedPrefix(m, &r.log) {
		// The sender is a witness that no longer has these entries, so use the local ones.
		t.buffer = append(t.buffer, r.log.slice(t.next, m.First-1)...)
		t.next, t.previous = m.First, m.PreviousHash
	}
	if m.First != t.next || m.PreviousHash != t.previous {
		if len(t.buffer) == 0 && m.First == t.next && t.next <= r.commit+1 {
			r.failOnConflictWith(m, t.next-1, m.PreviousHash)
			r.transfer = nil
		}
		return
	}
	if t.kind == transferNewView && (t.want == 0 || m.Op < t.want) {
		// A shorter log from another sender suffices: that sender is normal in the view too, and the sender of the
		// longer log may be down.
		t.want = m.Op
	}
	t.buffer = append(t.buffer, m.Entries...)
	if last := len(t.buffer) - 1; last >= 0 {
		t.next, t.previous = t.buffer[last].Op+1, t.buffer[last].Hash
	}
	if t.next <= t.want { // rule: WholeInherited
		if len(m.Entries) > 0 {
			r.offloadPrimary(m.From)
			r.sendGetState()
			r.adoptCommitted()
		}
		return
	}
	r.finishTransfer()
}

// finishTransfer adopts the buffered log.
func (r *Replica) finishTransfer() {
	t := r.transfer
	if t.kind == transferChosenLog {
		t.buffer = t.buffer[:len(t.buffer)-int(t.next-1-t.want)]
		if last := len(t.buffer) - 1; last < 0 || t.buffer[last].Hash != t.wantHash {
			r.restartTransfer()
			return
		}
	}
	// A recovered log must match the one in the RECOVERYRESPONSE. Operations covered by a checkpoint were committed in
	// that view or a later one, and need no comparison.
	if t.kind == transferRecovery && t.want > r.installedOp && !t.reachesTarget(&r.log) { // rule: RecoveryHash
		r.transfer = nil
		return
	}
	below, entries, ok := r.trimToBase(t.next-OpNumber(len(t.buffer))-1, t.buffer)
	if !ok {
		r.transfer = nil
		return
	}
	r.replaceAbove(below, entries)
	if r.failure != nil {
		return
	}
	if t.kind == transferChosenLog {
		r.transfer = nil
		r.startView()
		return
	}
	r.commitMax, r.offloadedView = max(r.commitMax, t.commit), 0
	r.becomeBackup(t.view)
}

// trimToBase removes the entries that the log no longer retains: during the transfer, they may have been committed and
// covered by a checkpoint. It returns false if they differ from the committed log.
func (r *Replica) trimToBase(below OpNumber, entries []Entry) (OpNumber, []Entry, bool) {
	base := r.log.base
	if below >= base.Op {
		return below, entries, true
	}
	skip := base.Op - below
	if skip > OpNumber(len(entries)) {
		return below, entries, false
	}
	if hash := entries[skip-1].Hash; hash != base.Hash {
		r.failOnConflict(base.Op, hash, r.transfer.view)
		return below, entries, false
	}
	return base.Op, entries[skip:], true
}

// becomeBackup makes the replica a normal backup of a view whose log it has.
func (r *Replica) becomeBackup(view ViewNumber) {
	r.clearPrimary()
	r.becomeNormal(view)
	r.advanceCommit(r.commitMax)
	r.sendPrepareOK()
}
