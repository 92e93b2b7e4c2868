package core

import (
	"fmt"
	"slices"
)

// restoreEpoch determines this replica's epoch and view. If the checkpoint belongs to a later epoch than the hard
// state, it became durable just before the restart, and nothing was promised in its epoch yet.
func (r *Replica) restoreEpoch(restored Restored) error {
	r.hardState, r.seedMembers = restored.HardState, r.config.Members
	r.view, r.lastNormalView = r.hardState.View, r.hardState.LastNormalView
	newest := Membership{}
	for _, record := range []EncodedMembership{r.hardState.Membership, restored.Checkpoint.Membership} {
		if record == "" {
			continue
		}
		m, err := record.Decode()
		if err != nil {
			return fmt.Errorf("%w: %w", ErrRestored, err)
		}
		if m.Epoch > newest.Epoch && record != r.hardState.Membership {
			r.view, r.lastNormalView = m.View, m.View
		}
		if m.Epoch > newest.Epoch || newest.Members == nil {
			newest = m
		}
	}
	if newest.Members != nil {
		r.setMembership(newest)
		return nil
	}
	return r.firstMembership()
}

// firstMembership takes the membership from the configuration, which lists the members of epoch 0 or, for a learner,
// the replicas to fetch from.
func (r *Replica) firstMembership() error {
	first := Membership{}
	for _, id := range r.config.Members {
		if !r.config.Joining || id != r.config.Self { // rule: WipedNeedsIncarnation (true)
			first.Members = append(first.Members, Member{ID: id, Witness: id == r.config.FirstWitness})
			first.LargestID = id
		}
	}
	r.setMembership(first)
	if r.config.Joining && !r.isMember {
		r.encodedMembership = "" // the members are not known
		if !r.isJoining() {
			return fmt.Errorf("%w: replica %d cannot join %v: a new id must be above all others", ErrConfig, r.config.Self, first.IDs())
		}
	}
	return nil
}

// restore loads the stored entries, and returns the first op-number that storage must keep, or 0. Entries that
// contradict the checkpoint or end before it are dropped: a checkpoint from another replica replaced them just before
// the restart.
func (l *log) restore(restored Restored, lastNormalView ViewNumber) (truncateBelow OpNumber, err error) {
	checkpoint, entries := restored.Checkpoint, restored.Entries
	for i := 1; i < len(entries); i++ {
		if entries[i].Op != entries[i-1].Op+1 {
			return 0, fmt.Errorf("%w: op-number %d follows %d", ErrRestored, entries[i].Op, entries[i-1].Op)
		}
	}
	for i := range entries {
		// Committed entries may be of any view (appendCommitted, adoptCommitted).
		if e := &entries[i]; e.View > lastNormalView && e.Op > restored.HardState.Commit {
			if restored.Damaged { // the commit-number that was written with them may be lost
				entries = entries[:i]
				break
			}
			return 0, fmt.Errorf("%w: entry %d is of view %d, above last-normal-view %d", ErrRestored, e.Op, e.View, lastNormalView)
		}
	}
	*l = log{base: checkpoint, unstable: checkpoint.Op + 1, persisted: checkpoint.Op}
	if len(entries) == 0 {
		// A checkpoint from another replica may have become durable just before the restart. The stored log then ends
		// before it, and storage must be told to continue from the checkpoint.
		if checkpoint.Op > 0 {
			return checkpoint.Op + 1, nil
		}
		return 0, nil
	}
	first, last := entries[0], entries[len(entries)-1]
	switch {
	case first.Op > checkpoint.Op+1:
		return 0, fmt.Errorf("%w: the log starts at %d, the checkpoint is at %d", ErrRestored, first.Op, checkpoint.Op)
	case first.Op == checkpoint.Op+1:
		l.entries = slices.Clone(entries)
	default:
		// The hash before the first entry is no longer known, so the first entry itself becomes the base, except
		// before operation 1.
		kept := log{base: CheckpointMeta{Op: first.Op, View: first.View, Hash: first.Hash}, entries: slices.Clone(entries[1:])}
		if first.Op == 1 {
			kept = log{entries: slices.Clone(entries)}
		}
		if m, err := checkpoint.Membership.Decode(); err == nil && m.Op <= kept.base.Op {
			kept.base.Membership = checkpoint.Membership
		}
		hash, ok := kept.hashAt(checkpoint.Op)
		if ok && hash != checkpoint.Hash && checkpoint.Op <= restored.HardState.Commit {
			return 0, fmt.Errorf("%w: op-number %d is committed with hash %x, and has %x in the checkpoint", ErrRestored,
				checkpoint.Op, hash, checkpoint.Hash)
		}
		if !ok || hash != checkpoint.Hash {
			l.persisted = last.Op
			return checkpoint.Op + 1, nil
		}
		*l = kept
	}
	l.persisted, l.unstable, l.bytes = last.Op, last.Op+1, bytesOf(l.entries)
	return 0, nil
}

// restart rejoins the group with a log that has every acknowledged operation, which needs no recovery protocol
// (docs/internals/PAPER.md).
func (r *Replica) restart() {
	r.status = StatusNormal
	r.resetTimeout()
	switch {
	case r.view > r.lastNormalView:
		r.becomeViewChange(r.view)
	case r.view > 0 && r.active.primaryOf(r.view) == r.config.Self:
		// The primary may have sent PREPAREs that it never persisted. In its old view, it could assign their op-numbers
		// to other operations.
		r.becomeViewChange(r.view + 1) // rule: NeverResume
	case r.view == 0:
		// The group has never had a primary, so there is none to wait for.
		r.timeout = r.config.HeartbeatTicks + int(r.config.Rand()%uint64(r.config.HeartbeatTicks))
		if len(r.others) == 0 {
			r.becomeViewChange(1)
		}
	}
}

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

// responseFrom returns a member's response to this attempt, or nil.
func (r *recovery) responseFrom(member ReplicaID) *Message {
	if at := slices.IndexFunc(r.responses, func(m Message) bool { return m.From == member }); at >= 0 {
		return &r.responses[at]
	}
	return nil
}

// record keeps each member's response with the latest view. It returns false for a response to another attempt, or
// from a view before the promised one.
func (r *recovery) record(m *Message, promised ViewNumber) bool {
	if m.Nonce != r.nonce { // rule: RecoveryNonce
		return false
	}
	if m.View < promised { // rule: RecoveryLeastView
		return false
	}
	if known := r.responseFrom(m.From); known == nil {
		r.responses = append(r.responses, *m)
	} else if known.View <= m.View {
		*known = *m
	}
	return true
}

// choose returns the response from the primary of the largest reported view, once enough (f+1) other replicas have
// responded; until then it returns nil. As in acceptsView, a view far ahead counts only if that many members name it.
func (r *recovery) choose(enough int, promised ViewNumber, active *activeSet) *Message {
	if len(r.responses) < enough { // rule: RecoveryQuorum
		return nil
	}
	best, votes := &r.responses[0], 0
	for i := range r.responses {
		switch m := &r.responses[i]; {
		case m.View > best.View:
			best, votes = m, 1
		case m.View == best.View:
			votes++
			if m.From == active.primaryOf(m.View) {
				best = m
			}
		}
	}
	switch {
	case best.From != active.primaryOf(best.View): // rule: RecoveryPrimary
		return nil
	case best.View > promised+viewJumpMax && votes < enough:
		return nil
	}
	return best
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
		if r.recovery.responseFrom(to) == nil {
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
	c.idleTicks++
	if c.idleTicks >= recoveryTimeoutResends*r.config.ResendTicks<<min(c.attempts, resendDoublingsMax) {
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
	if c == nil || r.transfer != nil || r.fetchInFlight || !c.record(m, r.view) {
		return
	}
	if best := c.choose(len(r.others)/2+1, r.view, &r.active); best != nil {
		r.recoverFrom(*best)
	}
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
	if r.log.has(m.Op, m.Hash) {
		r.replaceAbove(m.Op, nil)
		r.commitMax = max(r.commitMax, m.Commit)
		if r.failure == nil {
			r.becomeBackup(m.View)
		}
		return
	}
	r.beginTransfer(&stateTransfer{kind: transferRecovery, view: m.View, from: m.From, want: m.Op, wantHash: m.Hash, commit: m.Commit})
}

// A replica with a damaged log or checkpoint may have lost acknowledged operations, so it recovers. Its storage stays
// unchanged until the replacement log is complete, even if a checkpoint arrives meanwhile. After a crash in between,
// the replica therefore finds the damage again, not an intact log that is too short.

// lacksLog reports whether the replica is still fetching entries that it may have lost: it is recovering, or it is
// leaving and the remaining members may need those entries from it.
func (r *Replica) lacksLog() bool {
	return r.status == StatusRecovering || r.status == StatusLeaving && r.lacksEpochStart()
}

// logChanged reports whether the log in storage has to change.
func (r *Replica) logChanged() bool {
	if r.replaceLog {
		return !r.lacksLog()
	}
	return r.log.unstable <= r.log.last() || r.log.unstable <= r.log.persisted || r.truncateBelow > 0
}

// fillLogChanges adds the changes of the stored log to a Ready.
func (r *Replica) fillLogChanges(ready *Ready) {
	switch {
	case !r.logChanged():
	case r.replaceLog:
		base := r.log.base
		ready.Replace, ready.Entries = &base, r.log.slice(base.Op+1, r.log.last())
	default:
		ready.TruncateBelow = r.truncateBelow
		if r.log.unstable <= r.log.persisted {
			ready.Truncate, ready.TruncateAbove = true, r.log.unstable-1
		}
		if r.log.unstable <= r.log.last() {
			ready.Entries = r.log.slice(r.log.unstable, r.log.last())
		}
	}
}
