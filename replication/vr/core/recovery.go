package core

import "slices"

// recoveryTimeoutResends is how many times ResendTicks a recovery attempt may go without progress before it restarts.
const recoveryTimeoutResends = 4

// recovery is the state of a replica that may have lost acknowledged operations (VRR 4.3). The replica does not
// participate in the protocol until it has the log of a view at least as new as any that it has promised.
type recovery struct {
	// nonce identifies this attempt. Responses to earlier attempts may predate operations that the replica has
	// acknowledged since.
	nonce uint64
	// responses has the newest RECOVERYRESPONSE of each member to this attempt.
	responses []Message
	// idleTicks counts ticks since the last progress.
	retryTimer
	idleTicks int
	// attempts counts the earlier attempts since startup. Each attempt gets a longer timeout; otherwise, on a slow
	// link, every response would arrive after its attempt had ended.
	attempts int
}

// needsRecovery reports whether a starting replica must recover. A replica that was never normal in a view need not: it
// has acknowledged nothing, and its promises are durable. Without this exception, a group that crashes during its first
// view change could never start. Nor need a replica that entered its epoch only through a checkpoint, since it has
// acknowledged nothing in that epoch.
func (r *Replica) needsRecovery(restored Restored) bool {
	lacks := restored.Recover || restored.Damaged // rule: Recover, Repair
	promised, _ := restored.HardState.Membership.Decode()
	return lacks && r.lastNormalView > 0 && promised.Epoch == r.membership.Epoch
}

// becomeRecovering starts recovery. Entries known to be committed are identical everywhere and are not fetched again.
// Later entries are ignored, but stay on disk until their replacement has arrived.
func (r *Replica) becomeRecovering(restored Restored) {
	r.status = StatusRecovering
	// Operations up to the stored commit-number may be lost here, but the fetched log must have them.
	r.commitMax = max(r.commitMax, restored.HardState.Commit)
	r.attemptRecovery()
}

// attemptRecovery sends RECOVERY to all other members, with a new nonce (VRR 4.3, step 1).
func (r *Replica) attemptRecovery() {
	r.transfer = nil
	before := -1
	if r.recovery != nil {
		before = r.recovery.attempts
	}
	r.recovery = &recovery{nonce: r.config.Rand(), attempts: before + 1}
	r.sendRecovery()
}

// sendRecovery sends RECOVERY to the members that have not responded. The message names the view that this replica has
// promised, which the others must reach before they respond.
func (r *Replica) sendRecovery() {
	for _, to := range r.others {
		if !slices.ContainsFunc(r.recovery.responses, func(m Message) bool { return m.From == to }) {
			r.send(to, Message{Kind: KindRecovery, Nonce: r.recovery.nonce, First: r.commit + 1})
		}
	}
}

// tickRecovery resends requests, and starts a new attempt if there is no progress: the view may be over, or its primary
// down. Only the driver can abandon a checkpoint fetch.
func (r *Replica) tickRecovery() {
	c := r.recovery
	if r.fetchInFlight || c == nil {
		return
	}
	if c.idleTicks++; c.idleTicks >= recoveryTimeoutResends*r.config.ResendTicks<<min(c.attempts, resendDoublingsMax) {
		r.attemptRecovery()
		return
	}
	if r.transfer != nil {
		r.tickTransfer()
		return
	}
	if c.due(r.config.ResendTicks) {
		r.sendRecovery()
	}
}

// stepRecovering handles only responses to the replica's own requests. Any response from a recovering replica could
// contradict a promise that it has forgotten.
func (r *Replica) stepRecovering(m *Message) {
	switch m.Kind { // rule: RecoveringTakesNoPart
	case KindRecoveryResponse:
		r.onRecoveryResponse(m)
	case KindNewState:
		r.onNewState(m)
	default:
	}
}

// onRecovery responds with the view in which this replica is normal (VRR 4.3, step 2). If the sender has promised a
// later view, that view must start first. Only the primary reports its log, because only that log is certain to contain
// everything that the sender acknowledged in this view. This holds even if the primary has stopped leading, as long as
// it is normal in the view.
func (r *Replica) onRecovery(m *Message) {
	if m.View > r.view { // rule: RecoveryLeastView
		r.becomeViewChange(m.View)
		return
	}
	if r.status != StatusNormal || r.view == 0 {
		return
	}
	response := Message{Kind: KindRecoveryResponse, Nonce: m.Nonce, LastNormalView: r.lastNormalView}
	if r.primary != nil { // rule: RecoveryPrimary (true)
		response.Op, response.Commit = r.log.last(), r.commit
		response.Hash, _ = r.log.hashAt(response.Op)
	}
	r.send(m.From, response)
}

// onRecoveryResponse collects the responses (VRR 4.3, step 3).
func (r *Replica) onRecoveryResponse(m *Message) {
	c := r.recovery
	if c == nil || r.transfer != nil || r.fetchInFlight {
		return
	}
	if m.Nonce != c.nonce { // rule: RecoveryNonce
		return
	}
	if m.View < r.view { // rule: RecoveryLeastView
		return
	}
	c.responses = slices.DeleteFunc(c.responses, func(a Message) bool { return a.From == m.From && a.View <= m.View })
	if !slices.ContainsFunc(c.responses, func(a Message) bool { return a.From == m.From }) {
		c.responses = append(c.responses, *m)
	}
	if best := r.chooseRecoveryResponse(); best != nil {
		r.recoverFrom(*best)
	}
}

// chooseRecoveryResponse returns the response from the primary of the largest reported view, once f+1 other replicas
// have responded; until then it returns nil. As in acceptsView, a view far ahead counts only if f+1 members name it.
func (r *Replica) chooseRecoveryResponse() *Message {
	responses, enough := r.recovery.responses, len(r.others)/2+1
	if len(responses) < enough { // rule: RecoveryQuorum
		return nil
	}
	best := &responses[0]
	for i := range responses {
		if responses[i].View > best.View || responses[i].View == best.View && r.primaryOf(best.View) == responses[i].From {
			best = &responses[i]
		}
	}
	votes := 0
	for i := range responses {
		if responses[i].View == best.View {
			votes++
		}
	}
	switch {
	case best.From != r.primaryOf(best.View): // rule: RecoveryPrimary
		return nil
	case best.View > r.view+viewJumpMax && votes < enough:
		return nil
	}
	return best
}

// recoverFrom makes the local log equal to the primary's. Missing entries come by state transfer from any member that
// is normal in that view.
func (r *Replica) recoverFrom(m Message) {
	r.recovery.idleTicks = 0
	if m.Op < r.commitMax {
		r.failOnShortLog(m.Op, r.commitMax, m.View) // the primary's log must contain every committed operation
		return
	}
	if r.conflictsWithCommitted(&m) {
		return
	}
	if hash, ok := r.log.hashAt(m.Op); ok && hash == m.Hash {
		r.replaceAbove(m.Op, nil)
		r.commitMax = max(r.commitMax, m.Commit)
		if r.failure == nil {
			r.becomeBackup(m.View)
		}
		return
	}
	r.beginTransfer(&stateTransfer{kind: transferRecovery, view: m.View, from: m.From, want: m.Op, wantHash: m.Hash, commit: m.Commit})
}

// matchesRecoveryTarget reports whether a fetched log matches the primary's up to the op-number in its
// RECOVERYRESPONSE. below is the op-number before the first fetched entry. Operations covered by a checkpoint were
// committed in that view or a later one, and need no comparison.
func (r *Replica) matchesRecoveryTarget(t *stateTransfer, below OpNumber) bool {
	if t.want <= r.installedOp { // rule: RecoveryHash (true)
		return true
	}
	if t.want > below {
		at := int(t.want - below - 1)
		return at < len(t.buffer) && t.buffer[at].Hash == t.wantHash
	}
	hash, ok := r.log.hashAt(t.want)
	return ok && hash == t.wantHash
}
