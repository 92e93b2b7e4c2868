package core

import "slices"

// CheckpointCreated reports that a checkpoint of this replica's own state is durable. The log is kept back to the
// previous checkpoint, so that a slightly lagging replica can catch up from entries alone.
func (r *Replica) CheckpointCreated(meta CheckpointMeta) {
	if r.failure != nil || meta.Op <= r.checkpoint.Op {
		return
	}
	if !r.log.has(meta.Op, meta.Hash) || meta.Op > r.applied {
		r.fail("a checkpoint at op-number %d was made, whose hash %x is not that of the log", meta.Op, meta.Hash)
		return
	}
	keep := r.checkpoint
	r.checkpoint = meta
	if r.retainAbove > 0 && r.retainAbove < keep.Op {
		keep, _ = r.MetaAt(max(r.retainAbove, r.log.base.Op))
	}
	keep = r.keepForWitnesses(keep)
	if keep.Op > r.log.base.Op || r.hasArchive && keep.Op == r.log.base.Op { // storage still has evicted entries
		r.log.dropBelow(keep)
		// Storage keeps the base entry too, because it is the only source of the base hash after a restart.
		r.truncateBelow = max(r.truncateBelow, keep.Op)
	}
	r.evictCheckpointed()
}

// RetainAbove makes later checkpoints keep the log above an op-number. With 0, the log is kept back to the second
// newest checkpoint, as usual. The driver calls it while another replica fetches the checkpoint at that op-number,
// because that replica will need the entries after it.
func (r *Replica) RetainAbove(op OpNumber) { r.retainAbove = op }

// MetaAt describes a checkpoint at an op-number. It returns false if the log no longer has that op-number, or if the
// op-number belongs to a past epoch.
func (r *Replica) MetaAt(op OpNumber) (CheckpointMeta, bool) {
	switch {
	case op == r.checkpoint.Op:
		return r.checkpoint, true
	case op == r.log.base.Op:
		return r.log.base, true
	case op > r.log.base.Op && op <= r.log.last() && op >= r.membership.Op:
		e := r.log.at(op)
		meta := CheckpointMeta{Op: op, View: e.View, Hash: e.Hash}
		if r.membership.Epoch > 0 {
			meta.Membership = r.encodedMembership
		}
		return meta, true
	default:
		return CheckpointMeta{}, false
	}
}

// fetchCheckpoint asks the driver to fetch a checkpoint, since the sender no longer has the missing entries.
func (r *Replica) fetchCheckpoint(m *Message) {
	if m.Checkpoint.Op <= r.applied {
		return
	}
	r.fetchInFlight = true
	r.fetch = &FetchCheckpoint{From: m.From, Meta: m.Checkpoint}
}

// CheckpointInstalled reports that a checkpoint from another replica is durable, and that the state machine is being
// restored from it. The checkpoint must be above the applied op-number. If the log has the same entry at that
// op-number, the log stays. Otherwise the log is too short or an abandoned branch, and restarts after the checkpoint.
func (r *Replica) CheckpointInstalled(meta CheckpointMeta) {
	if r.failure != nil {
		return
	}
	if meta.Op <= r.applied {
		r.fail("a checkpoint at op-number %d was installed over a state at %d", meta.Op, r.applied)
		return
	}
	hash, retained := r.log.hashAt(meta.Op)
	same := retained && hash == meta.Hash
	if retained && !same && meta.Op <= r.commit {
		r.fail("op-number %d is committed with hash %x here, and has %x in a checkpoint: %w",
			meta.Op, hash, meta.Hash, ErrReplaced)
		return
	}
	if !same {
		r.stepDown()
		r.log.reset(meta)
		r.truncateBelow = meta.Op + 1
	}
	r.checkpoint, r.applied, r.installedOp, r.offloadedView = meta, meta.Op, meta.Op, 0
	r.commit = max(r.commit, meta.Op)
	r.commitMax = max(r.commitMax, r.commit)
	r.skipApplying()
	if !r.enterCheckpoint(meta) {
		r.reconcileInstalled(same)
	}
	r.reportReconfiguration()
	r.staleness.advance(r.applied)
	// Continue the transfer that needed the checkpoint, if any.
	r.fetchInFlight = false
	if r.transfer != nil && r.failure == nil {
		r.restartTransfer()
	}
	if r.committedFetch != nil && r.failure == nil {
		r.restartLearning()
	}
}

// enterCheckpoint enters the epoch of a checkpoint if it is a later one, and reports whether it is.
func (r *Replica) enterCheckpoint(meta CheckpointMeta) bool {
	if meta.Membership == "" {
		return false
	}
	m, err := meta.Membership.Decode()
	switch {
	case err != nil || m.Op > meta.Op:
		r.fail("a checkpoint at op-number %d is of epoch %d, begun at %d: %v", meta.Op, m.Epoch, m.Op, err)
		return true
	case m.Epoch <= r.membership.Epoch:
		return false
	}
	r.enterEpoch(m)
	return true
}

// reconcileInstalled updates the protocol state after a checkpoint from another replica was installed. same says
// whether the log was kept.
func (r *Replica) reconcileInstalled(same bool) {
	switch {
	case r.primary != nil && !same:
		// This primary's proposals are no longer part of the group's log.
		r.becomeViewChange(r.view + 1)
	case r.primary != nil:
		r.primary.bytes = bytesOf(r.log.slice(r.commit+1, r.log.last()))
	case r.status == StatusViewChange && r.transfer == nil:
		r.renewDoViewChange()
	}
}

// ResumeFrom names the member that a checkpoint came from, which also has the entries after it. Call it before
// CheckpointInstalled.
func (r *Replica) ResumeFrom(member ReplicaID) {
	if t := r.transfer; t != nil && t.kind != transferChosenLog && slices.Contains(r.others, member) {
		t.from = member
	}
}

// CheckpointFailed reports that the requested checkpoint could not be fetched, or is no longer needed. The transfer
// retries after ResendTicks, with another member if possible. Without the delay, a member that cannot serve its
// checkpoint would be retried in a tight loop.
func (r *Replica) CheckpointFailed() {
	r.fetchInFlight = false
	if r.transfer != nil {
		r.transfer.ticks = 0
		r.transfer.rewind(&r.log, r.commit) // responses still in flight would not connect to the log
	}
	if r.committedFetch != nil {
		r.committedFetch.ticks, r.committedFetch.buffer, r.committedFetch.below = 0, nil, r.commit
	}
}
