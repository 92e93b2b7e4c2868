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
	r.attempts++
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
	if r.viewChange.startViewChangeFrom[m.From] {
		return
	}
	r.viewChange.startViewChangeFrom[m.From] = true
	if len(r.viewChange.startViewChangeFrom) == r.quorum {
		r.sendDoViewChange()
	}
}

// sendDoViewChange sends this replica's log to the new primary, once f other replicas have joined the view change. The
// message carries as many of the newest entries as fit; the primary fetches older ones if it lacks them.
func (r *Replica) sendDoViewChange() {
	if len(r.viewChange.startViewChangeFrom) < r.quorum {
		return
	}
	entries := r.log.tail(r.commit+1, r.config.BatchEntriesMax, r.config.BatchBytesMax)
	last := r.log.last()
	hash, _ := r.log.hashAt(last)
	m := Message{
		Kind: KindDoViewChange, LastNormalView: r.lastNormalView, Op: last, Hash: hash, Commit: r.commit, Entries: entries,
		First: last + 1 - OpNumber(len(entries)),
	}
	m.PreviousHash, _ = r.log.hashAt(m.First - 1)
	if primary := r.primaryOf(r.view); primary != r.config.Self {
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
	if !r.viewChange.startViewChangeFrom[m.From] {
		r.viewChange.startViewChangeFrom[m.From] = true
		r.sendDoViewChange()
	}
	if r.status == StatusViewChange && r.view == m.View {
		r.recordDoViewChange(m)
	}
}

// recordDoViewChange counts one DOVIEWCHANGE per replica. The sender's log is frozen, so a second message has the same
// content.
func (r *Replica) recordDoViewChange(m *Message) {
	c := r.viewChange
	if t := r.transfer; t != nil && (t.kind == transferChosenLog || t.view > r.view) {
		return // the log is chosen already, or a later view has begun
	}
	known := false
	for i := range c.doViewChanges {
		known = known || c.doViewChanges[i].From == m.From
	}
	if !known { // rule: OneDoViewChange (true)
		c.doViewChanges = append(c.doViewChanges, *m)
	}
	own := false
	for i := range c.doViewChanges {
		own = own || c.doViewChanges[i].From == r.config.Self
	}
	if len(c.doViewChanges) >= r.quorum && own {
		r.chooseLog()
	}
}

// chooseLog chooses the longest of the logs with the largest last-normal view, which contains every operation committed
// in an earlier view. Entries missing from its DOVIEWCHANGE are fetched before the view starts.
func (r *Replica) chooseLog() {
	best := &r.viewChange.doViewChanges[0]
	for i := range r.viewChange.doViewChanges {
		m := &r.viewChange.doViewChanges[i]
		r.commitMax = max(r.commitMax, m.Commit)
		if r.betterLog(m, best) {
			best = m
		}
	}
	if r.conflictsWithCommitted(best) {
		return
	}
	if hash, ok := r.log.hashAt(best.Op); ok && hash == best.Hash {
		r.replaceAbove(best.Op, nil) // the logs are identical up to best.Op
	} else if !r.joinSuffix(best) {
		r.fetchChosenLog(best)
		return
	}
	r.startView()
}

func (r *Replica) betterLog(a, b *Message) bool {
	if a.LastNormalView != b.LastNormalView { // rule: LogChoice
		return a.LastNormalView > b.LastNormalView
	}
	if a.Op != b.Op {
		return a.Op > b.Op
	}
	return a.From == r.config.Self // this replica's own log need not be fetched
}

// startView begins the view with the present log (VRR 4.2, steps 3 and 4).
func (r *Replica) startView() {
	if r.failure != nil {
		return
	}
	least := r.commit
	for i := range r.viewChange.doViewChanges {
		least = min(least, r.viewChange.doViewChanges[i].Commit)
	}
	r.becomePrimary()
	p := r.primary
	r.advanceCommit(r.commitMax)
	if r.primary != p {
		return // the epoch is over
	}
	for _, to := range r.others {
		r.sendStartView(to, least)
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
	entries := r.log.tail(above+1, r.config.BatchEntriesMax, r.config.BatchBytesMax)
	last := r.log.last()
	m := Message{
		Kind: KindStartView, Op: last, Commit: r.commit, Entries: entries, First: last + 1 - OpNumber(len(entries)),
	}
	m.Hash, _ = r.log.hashAt(last)
	m.PreviousHash, _ = r.log.hashAt(m.First - 1)
	r.send(to, m)
}

// onStartView adopts the new view's log (VRR 4.2, step 5). It does so only once per view, because a late duplicate
// would remove entries acknowledged since. If the suffix does not connect to the local log, the replica keeps its log
// and its promise, and starts a state transfer.
func (r *Replica) onStartView(m *Message) {
	if m.View < r.view || m.View == r.view && r.status != StatusViewChange { // rule: StartViewOnce
		return
	}
	if r.conflictsWithCommitted(m) {
		return
	}
	r.stepDown()
	if hash, ok := r.log.hashAt(m.Op); ok && hash == m.Hash {
		r.replaceAbove(m.Op, nil)
	} else if !r.joinSuffix(m) {
		r.fetchViewLog(m.View, m.From)
		return
	}
	if r.failure != nil {
		return
	}
	r.commitMax = max(r.commitMax, m.Commit)
	r.becomeBackup(m.View)
}

// joinSuffix replaces the end of the log with a message's suffix if both logs have the same entry just before it, and
// reports whether they do. Every log that can be chosen is identical up to the commit-number.
func (r *Replica) joinSuffix(m *Message) bool {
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
		return true
	}
	differs := func(op OpNumber, hash Hash) bool {
		own, ok := r.log.hashAt(op)
		if !ok || op > r.commit || own == hash {
			return false
		}
		r.failOnConflict(op, hash, m.View)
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
	for same < len(entries) {
		hash, ok := r.log.hashAt(entries[same].Op)
		if !ok || hash != entries[same].Hash {
			break
		}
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

// probeState is the state of a probe, which asks the other replicas whether they have lost contact with the primary
// too. Like Raft's pre-vote, it must succeed before a timeout may start a view change. Otherwise a partitioned replica
// would return with a much later view and disrupt a working group. Probes are not in the paper (docs/PAPER.md).
type probeState struct {
	nonce uint64
	// earlier are the nonces of previous probes, latest first. They are kept until one gets a response.
	earlier []uint64
	agreed  map[ReplicaID]bool
	// age and resend count ticks. Votes expire with their probe, so that brief losses of contact at different times do
	// not add up to a majority.
	age, resend int
}

// probeHistoryMax bounds probeState.earlier.
const probeHistoryMax = 8

// tickProbe starts a probe after a timeout, and resends it until it expires.
func (r *Replica) tickProbe() {
	if r.primary != nil && !r.primary.steppedDown || r.elapsed < r.timeout || r.grant.binds(r.view, r.now) {
		return
	}
	if r.probe != nil {
		r.probe.age++
		r.probe.resend++
	}
	switch {
	case r.probe == nil || r.probe.age >= r.timeoutMin():
		var earlier []uint64
		if p := r.probe; p != nil {
			earlier = append([]uint64{p.nonce}, p.earlier[:min(len(p.earlier), probeHistoryMax-1)]...)
		}
		r.probe = &probeState{nonce: r.config.Rand(), earlier: earlier, agreed: map[ReplicaID]bool{r.config.Self: true}}
		r.maybeStartViewChange()
	case r.probe.resend < r.config.ResendTicks:
		return
	}
	if r.probe != nil {
		r.probe.resend = 0
		r.sendProbe()
	}
}

func (r *Replica) sendProbe() {
	for _, to := range r.others {
		if !r.probe.agreed[to] {
			r.send(to, Message{Kind: KindProbe, Nonce: r.probe.nonce})
		}
	}
}

// primaryLost reports whether this replica has lost contact with its primary, or its view change has stalled.
func (r *Replica) primaryLost() bool { return r.primaryLostFor(r.timeoutMin()) }

func (r *Replica) primaryLostFor(ticks int) bool {
	switch {
	case r.primary != nil:
		return r.primary.steppedDown
	case r.view == 0:
		return true
	default:
		return r.elapsed >= ticks && !r.grant.binds(r.view, r.now)
	}
}

// onProbe agrees if this replica has lost contact with the primary of the probe's view or an earlier one.
func (r *Replica) onProbe(m *Message) {
	agree := m.View >= r.view && r.primaryLost()
	r.send(m.From, Message{Kind: KindProbeOK, Nonce: m.Nonce, Agree: agree})
}

// onProbeOK counts the votes for the current probe.
func (r *Replica) onProbeOK(m *Message) {
	r.backoff.onProbeOK(m)
	if r.probe != nil && slices.Contains(r.probe.earlier, m.Nonce) {
		r.probe.earlier = nil
		r.backoff.raiseTo(r.backoff.doublings + 1) // responses take longer than the timeout
	}
	if r.probe == nil || m.Nonce != r.probe.nonce || !m.Agree || m.View > r.view {
		return
	}
	r.probe.agreed[m.From] = true
	r.maybeStartViewChange()
}

// maybeStartViewChange moves to the next view once a majority has lost contact with the primary.
func (r *Replica) maybeStartViewChange() {
	if len(r.probe.agreed) >= r.quorum { // rule: Probe (true)
		next := r.view + 1
		if r.view == 0 {
			next = max(next, r.config.FirstView)
		}
		if r.status == StatusNormal {
			r.backoff.suspect, r.backoff.probeNonces = r.primaryOf(r.view), append(r.probe.earlier, r.probe.nonce)
		}
		r.becomeViewChange(next)
	}
}
