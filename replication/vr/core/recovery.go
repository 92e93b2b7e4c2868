package core

import "slices"

// recoveryPatience: an attempt to recover starts again after this many times ResendTicks without progress.
const recoveryPatience = 4

// recovery is the state of a replica that may have lost operations that it acknowledged (VRR 4.3). It takes no part
// in the protocol until it has the log of a view that is no older than its own promises.
type recovery struct {
	// nonce distinguishes the answers to this attempt from answers to earlier ones, which may be older than what this
	// replica has acknowledged since.
	nonce uint64
	// answers are the RECOVERYRESPONSEs to this attempt: the newest one of each member.
	answers []Message
	// still counts ticks since the last progress.
	patience
	still int
	// attempts is the number of earlier attempts since the start. Each one gets more time than the previous one: over
	// a slow link, every answer would otherwise arrive in a later attempt.
	attempts int
}

// recovers reports whether a replica has to recover after its start. It need not if it was never normal in a view:
// then it has acknowledged nothing, and its promises are durable. (Otherwise a whole group that crashes in its first
// view change could not come back.) It also need not if only its checkpoint belongs to its epoch, since it has
// acknowledged nothing in that epoch.
func (r *Replica) recovers(restored Restored) bool {
	lacks := restored.Recover || restored.Damaged // rule: Recover, Repair
	promised, _ := restored.HardState.Membership.Decode()
	return lacks && r.lastNormalView > 0 && promised.Epoch == r.membership.Epoch
}

// becomeRecovering begins to recover. Entries that this replica knows to be committed are the same everywhere and
// need not be fetched. Later entries stay on disk until the log that replaces them has arrived, and are ignored.
func (r *Replica) becomeRecovering(restored Restored) {
	r.status = StatusRecovering
	// It was committed, even if it is lost here, so the fetched log has it.
	r.commitMax = max(r.commitMax, restored.HardState.Commit)
	r.attemptRecovery()
}

// attemptRecovery asks all other members, with a new nonce (VRR 4.3, step 1).
func (r *Replica) attemptRecovery() {
	r.transfer = nil
	before := -1
	if r.recovery != nil {
		before = r.recovery.attempts
	}
	r.recovery = &recovery{nonce: r.config.Rand(), attempts: before + 1}
	r.sendRecovery()
}

// sendRecovery asks the members that have not answered yet. The message names the lowest view that this replica may
// accept: the others have to reach the view that it promised.
func (r *Replica) sendRecovery() {
	for _, to := range r.others {
		if !slices.ContainsFunc(r.recovery.answers, func(m Message) bool { return m.From == to }) {
			r.send(to, Message{Kind: KindRecovery, Nonce: r.recovery.nonce, First: r.commit + 1})
		}
	}
}

// tickRecovery repeats the question, and starts a new attempt if there is no progress: the view may be over, or its
// primary gone. Only the driver gives up the fetch of a checkpoint.
func (r *Replica) tickRecovery() {
	c := r.recovery
	if r.fetching || c == nil {
		return
	}
	if c.still++; c.still >= recoveryPatience*r.config.ResendTicks<<min(c.attempts, resendDoublingsMax) {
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

// stepRecovering handles only what a recovering replica has asked for: any answer that it gave could count as a
// promise that it has forgotten.
func (r *Replica) stepRecovering(m *Message) {
	switch m.Kind { // rule: RecoveringTakesNoPart
	case KindRecoveryResponse:
		r.onRecoveryResponse(m)
	case KindNewState:
		r.onNewState(m)
	default:
	}
}

// onRecovery answers a recovering replica with the view in which this one is normal (VRR 4.3, step 2). If the other
// one has promised a later view, that view has to begin first. Only the primary's log certainly has everything that
// the other one acknowledged in this view. The primary need not be leading for that: while it is normal in its view,
// no replica can have acknowledged anything in that view that it lacks, whether it hears the others or not.
func (r *Replica) onRecovery(m *Message) {
	if m.View > r.view { // rule: RecoveryLeastView
		r.becomeViewChange(m.View)
		return
	}
	if r.status != StatusNormal || r.view == 0 {
		return
	}
	answer := Message{Kind: KindRecoveryResponse, Nonce: m.Nonce, LastNormalView: r.lastNormalView}
	if r.primary != nil { // rule: RecoveryPrimary (true)
		answer.Op, answer.Commit = r.log.last(), r.commit
		answer.Hash, _ = r.log.hashAt(answer.Op)
	}
	r.send(m.From, answer)
}

// onRecoveryResponse collects the answers (VRR 4.3, step 3).
func (r *Replica) onRecoveryResponse(m *Message) {
	c := r.recovery
	if c == nil || r.transfer != nil || r.fetching {
		return
	}
	if m.Nonce != c.nonce { // rule: RecoveryNonce
		return
	}
	if m.View < r.view { // rule: RecoveryLeastView
		return
	}
	c.answers = slices.DeleteFunc(c.answers, func(a Message) bool { return a.From == m.From && a.View <= m.View })
	if !slices.ContainsFunc(c.answers, func(a Message) bool { return a.From == m.From }) {
		c.answers = append(c.answers, *m)
	}
	if best := r.recoveryChoice(); best != nil {
		r.recoverFrom(*best)
	}
}

// recoveryChoice returns, once f+1 others have answered, the answer of the primary of the largest view among them;
// nil: not yet. As everywhere, a view far ahead counts only if f+1 members name it.
func (r *Replica) recoveryChoice() *Message {
	answers, enough := r.recovery.answers, len(r.others)/2+1
	if len(answers) < enough { // rule: RecoveryQuorum
		return nil
	}
	best := &answers[0]
	for i := range answers {
		if answers[i].View > best.View || answers[i].View == best.View && r.primaryOf(best.View) == answers[i].From {
			best = &answers[i]
		}
	}
	voices := 0
	for i := range answers {
		if answers[i].View == best.View {
			voices++
		}
	}
	switch {
	case best.From != r.primaryOf(best.View): // rule: RecoveryPrimary
		return nil
	case best.View > r.view+claimAheadMax && voices < enough:
		return nil
	}
	return best
}

// recoverFrom makes this log the same as the primary's. It uses the present log if that is the same, and otherwise a
// state transfer of the missing part, from any member that is normal in that view.
func (r *Replica) recoverFrom(m Message) {
	r.recovery.still = 0
	if m.Op < r.commitMax {
		r.ends(m.Op, r.commitMax, m.View) // such a log has everything that it knew to be committed
		return
	}
	if r.contradicts(&m) {
		return
	}
	if hash, ok := r.log.hashAt(m.Op); ok && hash == m.Hash {
		r.replaceAbove(m.Op, nil)
		r.commitMax = max(r.commitMax, m.Commit)
		if r.failure == nil {
			r.takePart(m.View)
		}
		return
	}
	r.beginTransfer(&transferring{kind: recovering, view: m.View, from: m.From, want: m.Op, wantHash: m.Hash, commit: m.Commit})
}

// hasRecovered reports whether a fetched log is the primary's, up to the end that the primary's log had when it
// answered. below is the op-number before its first entry. The content of a checkpoint was committed in that view or
// later, and need not be compared.
func (r *Replica) hasRecovered(t *transferring, below OpNumber) bool {
	if t.want <= r.fetched { // rule: RecoveryHash (true)
		return true
	}
	if t.want > below {
		at := int(t.want - below - 1)
		return at < len(t.buffer) && t.buffer[at].Hash == t.wantHash
	}
	hash, ok := r.log.hashAt(t.want)
	return ok && hash == t.wantHash
}
