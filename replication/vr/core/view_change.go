package core

import "slices"

// viewJumpMax is how many views ahead a message from a single member can move a replica.
const viewJumpMax = 1000

// viewChangeState is the state of a view change.
type viewChangeState struct {
	// startViewChangeFrom are the members known to be in this view change, this replica included.
	startViewChangeFrom map[ReplicaID]bool
	// doViewChanges are the messages that the new primary has collected: one per replica, its own included.
	doViewChanges []Message
	retryTimer
}

// join records that a member is in this view change, and reports whether that is news.
func (c *viewChangeState) join(member ReplicaID) bool {
	known := c.startViewChangeFrom[member]
	c.startViewChangeFrom[member] = true
	return !known
}

func (c *viewChangeState) hasLogOf(member ReplicaID) bool {
	return slices.ContainsFunc(c.doViewChanges, func(m Message) bool { return m.From == member })
}

// record counts one DOVIEWCHANGE per replica. The sender's log is frozen, so a second message has the same content.
func (c *viewChangeState) record(m *Message) {
	if !c.hasLogOf(m.From) { // rule: OneDoViewChange (true)
		c.doViewChanges = append(c.doViewChanges, *m)
	}
}

// chooseLog returns the longest of the logs with the largest last-normal view, which contains every operation committed
// in an earlier view. It returns nil until a quorum that includes the new primary, self, has sent its log.
func (c *viewChangeState) chooseLog(self ReplicaID, quorum int) *Message {
	if len(c.doViewChanges) < quorum || !c.hasLogOf(self) {
		return nil
	}
	best := &c.doViewChanges[0]
	for i := range c.doViewChanges {
		switch m := &c.doViewChanges[i]; {
		case m.LastNormalView != best.LastNormalView: // rule: LogChoice
			if m.LastNormalView > best.LastNormalView {
				best = m
			}
		case m.Op > best.Op, m.Op == best.Op && m.From == self: // the primary's own log need not be fetched
			best = m
		}
	}
	return best
}

// commitRange returns the lowest and the highest commit-number of the collected logs and the given one.
func (c *viewChangeState) commitRange(own OpNumber) (lowest, highest OpNumber) {
	lowest, highest = own, own
	for i := range c.doViewChanges {
		lowest, highest = min(lowest, c.doViewChanges[i].Commit), max(highest, c.doViewChanges[i].Commit)
	}
	return lowest, highest
}

// acceptsView reports whether the replica may move to the view that a message names. A view far ahead must be named by
// f+1 members, so that one faulty replica cannot exhaust the view-numbers. While f replicas are down, there may be no
// such f+1. A replica without a primary therefore approaches a far view in bounded jumps, until it is close enough for
// the replicas in that view to respond.
func (r *Replica) acceptsView(m *Message) bool {
	switch m.Kind {
	case KindPrepare, KindCommit, KindStartViewChange, KindDoViewChange, KindStartView, KindRecovery:
	default:
		return true // these kinds do not change the receiver's view
	}
	if m.View <= r.view+viewJumpMax {
		return true
	}
	r.farViews[m.From] = max(r.farViews[m.From], m.View)
	votes := 0
	for _, member := range r.others {
		if r.farViews[member] >= m.View {
			votes++
		}
	}
	if votes >= r.quorum {
		return true
	}
	if r.primaryLostFor(r.config.ViewChangeTicksMin) {
		r.becomeViewChange(r.view + viewJumpMax)
	}
	return false
}

// becomeViewChange enters a view change (VRR 4.2, step 1). The log is frozen until the replica has the log of the new
// view.
func (r *Replica) becomeViewChange(view ViewNumber) {
	r.clearPrimary()
	r.status = StatusViewChange
	r.view = view
	r.transfer, r.probe = nil, nil
	r.viewChange = &viewChangeState{startViewChangeFrom: map[ReplicaID]bool{r.config.Self: true}}
	r.backoff.attempts++
	r.resetTimeout()
	r.broadcast(Message{Kind: KindStartViewChange})
	r.sendDoViewChange()
}

// tickViewChange resends messages that may have been lost.
func (r *Replica) tickViewChange() {
	c := r.viewChange
	if c == nil || r.status != StatusViewChange || !c.due(r.config.ResendTicks) {
		return
	}
	r.broadcast(Message{Kind: KindStartViewChange})
	r.sendDoViewChange()
}

// onStartViewChange joins a later view change, and counts the members that are in this one (VRR 4.2, step 2).
func (r *Replica) onStartViewChange(m *Message) {
	switch {
	case m.View > r.view:
		r.becomeViewChange(m.View)
	case m.View < r.view || r.status == StatusNormal:
		// The sender missed the end of its view change, or a later view change.
		r.resendStartView(m.From, r.commit)
		return
	}
	if r.viewChange.join(m.From) && len(r.viewChange.startViewChangeFrom) == r.quorum {
		r.sendDoViewChange()
	}
}

// sendDoViewChange sends this replica's log to the new primary, once f other replicas have joined the view change. The
// message carries as many of the newest entries as fit; the primary fetches older ones if it lacks them.
func (r *Replica) sendDoViewChange() {
	if len(r.viewChange.startViewChangeFrom) < r.quorum {
		return
	}
	m := r.log.suffixMessage(r.commit, r.config.BatchEntriesMax, r.config.BatchBytesMax)
	m.Kind, m.LastNormalView, m.Commit = KindDoViewChange, r.lastNormalView, r.commit
	if primary := r.active.primaryOf(r.view); primary != r.config.Self {
		r.send(primary, m)
		return
	}
	m.From, m.To, m.View = r.config.Self, r.config.Self, r.view
	r.recordDoViewChange(&m)
}

// renewDoViewChange replaces this replica's own DOVIEWCHANGE, because its log has changed.
func (r *Replica) renewDoViewChange() {
	c := r.viewChange
	c.doViewChanges = slices.DeleteFunc(c.doViewChanges, func(m Message) bool { return m.From == r.config.Self })
	r.sendDoViewChange()
}

// onDoViewChange collects the logs of the others (VRR 4.2, step 3).
func (r *Replica) onDoViewChange(m *Message) {
	if m.View > r.view {
		r.becomeViewChange(m.View)
	}
	switch {
	case m.View < r.view:
		return
	case r.status != StatusViewChange:
		r.resendStartView(m.From, m.Commit)
		return
	}
	// The sender of a DOVIEWCHANGE has sent a STARTVIEWCHANGE before.
	if r.viewChange.join(m.From) {
		r.sendDoViewChange()
	}
	if r.status == StatusViewChange && r.view == m.View {
		r.recordDoViewChange(m)
	}
}

// recordDoViewChange starts the view once a log is chosen. Entries missing from the chosen DOVIEWCHANGE are first
// fetched from its sender.
func (r *Replica) recordDoViewChange(m *Message) {
	if t := r.transfer; t != nil && (t.kind == transferChosenLog || t.view > r.view) {
		return // the log is chosen already, or a later view has begun
	}
	r.viewChange.record(m)
	best := r.viewChange.chooseLog(r.config.Self, r.quorum)
	if best == nil {
		return
	}
	_, r.commitMax = r.viewChange.commitRange(r.commitMax)
	switch {
	case r.conflictsWithCommitted(best):
	case r.adoptLog(best):
		r.startView()
	default:
		r.beginTransfer(&stateTransfer{kind: transferChosenLog, view: r.view, from: best.From, want: best.Op, wantHash: best.Hash})
	}
}

// startView begins the view with the present log (VRR 4.2, steps 3 and 4).
func (r *Replica) startView() {
	if r.failure != nil {
		return
	}
	lowest, _ := r.viewChange.commitRange(r.commit)
	r.becomePrimary()
	p := r.primary
	r.advanceCommit(r.commitMax)
	if r.primary != p {
		return // the epoch is over
	}
	for _, to := range r.others {
		r.sendStartView(to, lowest)
	}
}

// resendStartView resends STARTVIEW to a backup that has missed it, with exponential backoff: the message is large, and
// a backup behind a slow link retries several times while one copy is in flight.
func (r *Replica) resendStartView(to ReplicaID, above OpNumber) {
	if p := r.primary; p != nil && !p.steppedDown && p.backups.get(to).mayResendStartView(r.config.ResendTicks) {
		r.sendStartView(to, above)
	}
}

// sendStartView sends the log suffix that the receiver probably lacks.
func (r *Replica) sendStartView(to ReplicaID, above OpNumber) {
	m := r.log.suffixMessage(above, r.config.BatchEntriesMax, r.config.BatchBytesMax)
	m.Kind, m.Commit = KindStartView, r.commit
	r.send(to, m)
}

// onStartView adopts the new view's log (VRR 4.2, step 5). It does so only once per view, because a late duplicate
// would remove entries acknowledged since. If the suffix does not connect to the local log, the replica keeps its log
// and its promise, and starts a state transfer.
func (r *Replica) onStartView(m *Message) {
	if m.View < r.view || m.View == r.view && r.status != StatusViewChange { // rule: StartViewOnce
		return
	}
	if m.Op < r.commit && r.log.viewAt(r.commit) == m.View {
		return // it is older than the entries that a transfer has adopted from its view
	}
	if r.conflictsWithCommitted(m) {
		return
	}
	r.stepDown()
	if !r.adoptLog(m) {
		r.fetchViewLog(m.View, m.From)
		return
	}
	if r.failure != nil {
		return
	}
	r.commitMax = max(r.commitMax, m.Commit)
	r.becomeBackup(m.View)
}

// adoptLog makes the log equal to the one whose suffix is in a message. It returns false, and changes nothing, unless
// both logs have the same entry at the end of that suffix or just before it. Every log that can be chosen is identical
// up to the commit-number.
func (r *Replica) adoptLog(m *Message) bool {
	if r.log.has(m.Op, m.Hash) {
		r.replaceAbove(m.Op, nil)
		return true
	}
	if len(m.Entries) == 0 && m.Op != m.First-1 || len(m.Entries) > 0 && m.Entries[len(m.Entries)-1].Op != m.Op {
		return false
	}
	below := m.First - 1
	entries, previous := m.Entries, m.PreviousHash
	if below < r.log.base.Op {
		// The suffix starts before the part that this replica retains.
		skip := r.log.base.Op - below
		if skip > OpNumber(len(entries)) {
			return false
		}
		below, previous, entries = r.log.base.Op, entries[skip-1].Hash, entries[skip:]
	}
	if hash, ok := r.log.hashAt(below); !ok || hash != previous { // rule: Link
		return false
	}
	r.replaceAbove(below, entries)
	return true
}

// conflictsWithCommitted reports whether the log in a message differs from the committed part of the local log. No
// later view's log can differ there, so either the message's view is over or an invariant is broken.
func (r *Replica) conflictsWithCommitted(m *Message) bool {
	if m.Op < r.commit {
		r.failOnShortLog(m.Op, r.commit, m.View)
		if own, ok := r.log.hashAt(m.Op); ok && own != m.Hash {
			r.failOnConflictWith(m, m.Op, m.Hash)
		}
		return true
	}
	differs := func(op OpNumber, hash Hash) bool {
		own, ok := r.log.hashAt(op)
		if !ok || op > r.commit || own == hash {
			return false
		}
		r.failOnConflictWith(m, op, hash)
		return true
	}
	if differs(m.Op, m.Hash) || differs(m.First-1, m.PreviousHash) {
		return true
	}
	for i := range m.Entries {
		if differs(m.Entries[i].Op, m.Entries[i].Hash) {
			return true
		}
	}
	return false
}

// replaceAbove replaces the log above an op-number with entries. Identical entries stay, so they are not rewritten.
func (r *Replica) replaceAbove(below OpNumber, entries []Entry) {
	same := 0
	for same < len(entries) && r.log.has(entries[same].Op, entries[same].Hash) {
		same++
	}
	keep := below + OpNumber(same)
	if keep < r.log.last() {
		if keep < r.commit {
			r.fail("op-numbers above %d are committed up to %d, and would be replaced", keep, r.commit)
			return
		}
		r.log.truncateAbove(keep)
	}
	r.log.append(entries[same:]...)
}
