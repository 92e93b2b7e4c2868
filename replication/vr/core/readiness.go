package core

// HasReady reports whether Ready would return anything to do.
func (r *Replica) HasReady() bool {
	if r.failure != nil {
		return len(r.reads) > 0 || len(r.staleness.answered) > 0 || len(r.dropped) > 0 || r.leadership != nil || r.handoverResult != nil || r.reconfigurationResult != nil
	}
	return len(r.out) > 0 || r.stateChanged() || r.logChanged() || r.commitHint.due ||
		r.commit > r.applied || len(r.reads) > 0 || len(r.staleness.answered) > 0 || len(r.dropped) > 0 || r.leadership != nil || r.fetch != nil ||
		r.handoverResult != nil || r.reconfigurationResult != nil || r.enteredEpoch != nil ||
		r.primary != nil && !r.primary.steppedDown && (len(r.primary.asked) > 0 || r.primary.needsRound || r.hasPrepareToSend())
}

// hasPrepareToSend reports whether any backup can be sent a PREPARE.
func (r *Replica) hasPrepareToSend() bool {
	for i := range r.primary.backups {
		if r.canSendPrepare(&r.primary.backups[i]) {
			return true
		}
	}
	return false
}

func (r *Replica) stateChanged() bool {
	epoch := r.membership.Epoch > 0 && r.encodedMembership != r.hardState.Membership // rule: EpochDurable
	return epoch || r.view != r.hardState.View || r.lastNormalView != r.hardState.LastNormalView
}

// Ready returns what the driver has to do. Between Ready and Advance only Status may be called.
func (r *Replica) Ready() Ready {
	if r.failure != nil {
		ready := Ready{
			Reads: r.reads, StaleReads: r.staleness.answered, Dropped: r.dropped, Leadership: r.leadership, Handover: r.handoverResult,
			Reconfiguration: r.reconfigurationResult,
		}
		r.readyPending, r.readySyncs, r.readyCommit = true, false, r.applied
		return ready
	}
	r.flushPrimary()
	ready := Ready{
		Messages: r.out, FetchCheckpoint: r.fetch, Reads: r.reads, StaleReads: r.staleness.answered, Dropped: r.dropped, Leadership: r.leadership,
		Handover:        r.handoverResult,
		Reconfiguration: r.reconfigurationResult, Membership: r.enteredEpoch,
	}
	if r.contactsChanged {
		r.contactsChanged, ready.Contacts = false, r.Contacts()
	}
	r.fillLogChanges(&ready)
	promised := r.stateChanged()
	if promised || len(ready.Entries) > 0 || ready.Truncate || ready.Replace != nil || r.commitHint.due {
		// Include the commit-number: it saves work after a restart, and costs nothing here.
		ready.HardState = &HardState{View: r.view, LastNormalView: r.lastNormalView, Commit: min(r.commit, r.log.last()), Membership: r.encodedMembership}
		ready.MustSync = r.mustSync(&ready, promised) || r.commitHint.due
		r.commitHint = commitHint{stored: ready.HardState.Commit}
	}
	ready.Deferrable = r.deferrable(&ready, promised)
	if len(r.deferred) > 0 && hasPromise(ready.Messages) {
		ready.MustSync = true
	}
	r.readySyncs = ready.MustSync
	if promised { // rule: ViewDurable
		for i := range ready.Messages {
			ready.Messages[i].BeforePersist = false
		}
	}
	r.readyPending, r.readyCommit = true, r.commit
	if len(r.dropped) > 0 {
		r.readyCommit = max(r.applied, min(r.commit, r.applyMax))
	}
	ready.Committed = r.log.slice(r.applied+1, r.readyCommit)
	return ready
}

// mustSync reports whether a Ready must be synced to disk. Acknowledged operations that a crash loses can be recovered
// from the other replicas, but a promise about a view cannot.
func (r *Replica) mustSync(ready *Ready, promised bool) bool {
	return promised || r.config.Durability == DurabilitySync || ready.Replace != nil // rule: ViewDurable
}

// Advance reports that everything in the last Ready is done.
func (r *Replica) Advance() {
	if r.readyPending && r.readySyncs {
		r.deferred = nil
	}
	r.advance()
}

// advance is the common part of Advance and Defer.
func (r *Replica) advance() {
	if !r.readyPending {
		return
	}
	r.readyPending = false
	clear(r.out) // release what the messages refer to; the slice is reused
	r.out = r.out[:0]
	r.reads, r.dropped, r.leadership, r.fetch, r.truncateBelow, r.handoverResult = nil, nil, nil, nil, 0, nil
	r.reconfigurationResult, r.enteredEpoch, r.staleness.answered = nil, nil, nil
	r.applied = r.readyCommit
	if r.failure != nil {
		return
	}
	r.hardState = HardState{View: r.view, LastNormalView: r.lastNormalView, Membership: r.encodedMembership}
	r.log.persisted, r.log.unstable = r.log.last(), r.log.last()+1
	r.replaceLog = r.replaceLog && r.lacksLog()
	if r.primary != nil {
		r.primary.durable = r.durableOp()
		r.maybeCommit()
	}
	r.answerStaleReads()
	r.advanceHandover()
	r.checkInvariants()
}

// Applied returns the last operation passed to the state machine, as of the last Advance. For a witness it is the
// commit-number.
func (r *Replica) Applied() OpNumber { return r.applied }

// ReplicaStatus describes the state of a replica.
type ReplicaStatus struct {
	Status Status
	// Epoch is the replica's epoch or, for a non-member, the last epoch that it knows. Members are in ascending order.
	Epoch   EpochNumber
	Members []ReplicaID
	// Member says whether this replica is a member. Learners counts the learners that have recently contacted it.
	Member         bool
	Learners       int
	View           ViewNumber
	LastNormalView ViewNumber
	Primary        ReplicaID // the primary of View; 0 in view 0
	Op             OpNumber
	Commit         OpNumber
	Applied        OpNumber
	FirstRetained  OpNumber
	Checkpoint     CheckpointMeta
	Leading        bool
	Transferring   bool
	// HandingOver means that a handover is in progress. Successor is its target once the view change has started, and 0
	// before.
	HandingOver bool
	Successor   ReplicaID
	// Awaited is a later view that a granted lease keeps this replica from joining; 0: none.
	Awaited ViewNumber
}

// ProtocolState is the part of a replica's status that determines its role in the protocol. It is cheap enough to read
// before and after every step.
type Standing struct {
	Status  Status
	Epoch   EpochNumber
	View    ViewNumber
	Awaited ViewNumber // as in ReplicaStatus
}

// ProtocolState returns the replica's protocol state.
func (r *Replica) Standing() Standing {
	return Standing{Status: r.status, Epoch: r.membership.Epoch, View: r.view, Awaited: r.awaitedView()}
}

// awaitedView returns a later view that a lease keeps this replica from joining, or 0.
func (r *Replica) awaitedView() ViewNumber {
	if r.leasing.awaited > r.view {
		return r.leasing.awaited
	}
	return 0
}

// Status describes the replica.
func (r *Replica) Status() (status ReplicaStatus) {
	r.Describe(&status)
	return status
}

// Describe is like Status, but reuses the memory of an old status.
func (r *Replica) Describe(status *ReplicaStatus) {
	status.Status, status.Epoch, status.Members = r.status, r.membership.Epoch, r.config.Members
	status.Member, status.Learners = r.isMember, len(r.learners)
	status.View, status.LastNormalView, status.Primary = r.view, r.lastNormalView, r.primaryOf(r.view)
	status.Op, status.Commit, status.Applied = r.log.last(), r.commit, r.applied
	status.FirstRetained, status.Checkpoint = r.log.base.Op+1, r.checkpoint
	status.Leading, status.Transferring, status.Awaited = r.leads, r.transfer != nil, r.awaitedView()
	status.HandingOver, status.Successor = r.handover != nil, 0
	if h := r.handover; h != nil && h.view > 0 {
		status.Successor = h.to
	}
}
