package core

import (
	"errors"
	"fmt"
)

// Replica is one replica's protocol state. It is not safe for concurrent use.
type Replica struct {
	config Config
	// membership describes the replica's epoch, and config.Members lists its ids. encodedMembership is empty while the
	// replica does not know the members.
	membership        Membership
	encodedMembership EncodedMembership
	others            []ReplicaID // the other members, ascending
	// seedMembers are the configured members. A learner asks them if it knows no other member.
	seedMembers []ReplicaID
	// quorum is f+1 of 2f+1 (a majority of an even number).
	quorum   int
	isMember bool // this replica is a member of the epoch
	active   activeSet

	status Status
	leads  bool // this replica is a primary that accepts proposals and reads
	// view and lastNormalView are the paper's v and v'. Invariant: lastNormalView <= view.
	view, lastNormalView ViewNumber
	log                  log
	// Invariant: applied <= commit <= log.last(). commitMax is the largest commit-number received in this view or an
	// earlier one, and may be beyond the end of the log.
	commit, commitMax, applied OpNumber
	checkpoint                 CheckpointMeta
	// installedOp is the op-number of the last checkpoint that was restored or installed. That checkpoint may be of a
	// later view than this replica's.
	installedOp OpNumber
	// replaceLog means that the stored log is damaged, and is replaced as soon as the replica has recovered.
	replaceLog bool
	failure    error

	// elapsed counts ticks since the last message from the primary, or since the view change began; timeout is its
	// randomized limit.
	elapsed, timeout int
	backoff          timeoutBackoff
	// farViews has, for each member, the largest view that it named more than viewJumpMax ahead of this replica's.
	farViews map[ReplicaID]ViewNumber

	probe      *probeState
	viewChange *viewChangeState // while status is view-change
	transfer   *stateTransfer
	recovery   *recovery     // while status is recovering
	primary    *primaryState // while this replica is primary and status is normal
	handover   *handoverState

	now       uint64 // the clock reading of the last setTime
	lease     primaryLease
	grant     leaseGrant
	staleness stalenessTracker

	// newerEpoch is a later epoch that this replica has heard of, but whose RECONFIGURATION it lacks. Epoch 0 means
	// none.
	newerEpoch             Membership
	committedFetch         *committedFetch // while the replica needs entries that it cannot get as a member
	departure              *departure      // while status is leaving
	learners               learnerSet
	notices                noticeLimiter
	contacts               contactState
	pendingReconfiguration *pendingReconfiguration
	commitHint             commitHint
	peers                  rollbackDetector
	diskFull               bool // see SetFull

	// deferred are the deferred Readies that are not durable yet; lastDeferral numbers them.
	deferred     []deferral
	lastDeferral uint64
	// lastWriteTicks is how long the last of them took to become durable.
	lastWriteTicks int
	// slowDiskTicks extends the timeouts while writes are slow; see SetWriteTicks.
	slowDiskTicks int

	fetchInFlight bool       // the driver is fetching a checkpoint; only one fetch runs at a time
	hasArchive    bool       // see SetArchive
	retainAbove   OpNumber   // see RetainAbove
	offloadedView ViewNumber // one above the view in which offloadPrimary last switched source

	// The content of the next Ready.
	hardState             HardState // as last persisted
	truncateBelow         OpNumber  // the first op-number to keep, if it has risen
	out                   []Outgoing
	fetch                 *FetchCheckpoint
	reads                 []Read
	dropped               []Dropped
	applyMax              OpNumber // if dropped is not empty: the last op-number that Committed may contain
	leadership            *Leadership
	handoverResult        *Handover
	reconfigurationResult *Reconfiguration
	enteredEpoch          *Membership

	// The Ready that the driver is handling.
	readyPending   bool     // the driver has not called Advance or Defer yet
	readyCommit    OpNumber // the last op-number in its Committed
	readySyncs     bool     // its MustSync
	secondReady    Ready    // its second part, if Process has split it
	hasSecondReady bool
}

// New creates a replica from the content of its storage, or from the zero Restored the first time. Errors are ErrConfig
// and ErrRestored.
func New(config Config, restored Restored) (*Replica, error) {
	if err := config.Validate(); err != nil {
		return nil, err
	}
	r := &Replica{config: config.withDefaults(), now: config.Now, farViews: map[ReplicaID]ViewNumber{}}
	r.lease = primaryLease{duration: config.LeaseDuration, margin: config.LeaseMargin}
	r.grant = leaseGrant{longest: config.LeaseLongest}
	r.staleness = stalenessTracker{clock: config.Clock, margin: config.ClockMargin}
	if err := r.restoreEpoch(restored); err != nil {
		return nil, err
	}
	if r.failure != nil {
		return nil, fmt.Errorf("%w: %w", ErrConfig, r.failure)
	}
	truncateBelow, err := r.log.restore(restored, r.lastNormalView)
	if err != nil {
		return nil, err
	}
	r.checkpoint, r.truncateBelow = restored.Checkpoint, truncateBelow
	if r.lastNormalView > r.view {
		return nil, fmt.Errorf("%w: last-normal-view %d above view %d", ErrRestored, r.lastNormalView, r.view)
	}
	r.replaceLog = restored.Damaged
	r.commit = max(r.checkpoint.Op, min(restored.HardState.Commit, r.log.last()))
	r.commitMax, r.applied, r.installedOp = r.commit, r.checkpoint.Op, r.checkpoint.Op
	r.commitHint.stored = restored.HardState.Commit
	r.skipApplying()
	// A primary or a replica in a view change had no valid grant.
	if r.view == r.lastNormalView && r.active.primaryOf(r.view) != config.Self {
		r.grant.assumeLongest(r.view, r.now)
	}
	r.contacts.changed = false // the driver calls Contacts itself at startup
	if r.isJoining() && len(r.learnSources()) == 0 {
		return nil, fmt.Errorf("%w: the only replica of its group cannot rejoin as a later incarnation: no other replica has its log", ErrRestored)
	}
	if !r.isMember {
		r.assumeRole()
		return r, nil
	}
	if r.needsRecovery(restored) {
		if len(r.others) == 0 {
			return nil, fmt.Errorf("%w: the only replica of its group may have lost acknowledged operations, and has no other replica to recover from", ErrRestored)
		}
		r.becomeRecovering(restored)
		return r, nil
	}
	r.restart()
	return r, nil
}

// leadsView reports whether this replica accepts proposals and reads for a view.
func (r *Replica) leadsView(view ViewNumber) bool {
	return r.leads && r.view == view
}

// resetTimeout restarts the timer with a new random timeout, which grows with each failed view change.
func (r *Replica) resetTimeout() {
	spread := uint64(r.config.ViewChangeTicksMax - r.config.ViewChangeTicksMin + 1)
	r.timeout = r.backoff.scale(r.config.ViewChangeTicksMin + int(r.config.Rand()%spread))
	r.elapsed = 0
}

// Step handles a message from another member. It returns an ErrRefused with the reason for a message that no correct
// member sends; late and repeated messages are not errors.
func (r *Replica) Step(m Message) error {
	if r.failure != nil {
		return ErrStopped
	}
	if err := r.check(&m); err != nil {
		if errors.Is(err, ErrIncarnation) && m.From != r.config.Self {
			r.notifyEpoch(m.From) // the sender may not know that it has been superseded
		}
		return err
	}
	switch {
	case m.Kind >= KindStartEpoch:
		r.stepEpoch(&m)
	case m.Epoch != r.membership.Epoch: // rule: EpochOfMessage
		r.onOtherEpoch(&m)
	case !r.isMember: // a late message
	default:
		r.stepMember(&m)
	}
	r.advanceHandover()
	r.checkInvariants()
	return nil
}

// stepMember handles a message from another member of the epoch.
func (r *Replica) stepMember(m *Message) {
	current := DurableState{View: r.view, Normal: r.lastNormalView, Op: r.log.last()}
	if err := r.peers.checkOwn(m, current, r.checkpoint.Op, r.status == StatusRecovering); err != nil && !r.config.Forced {
		r.failWith(err)
		return
	}
	if r.peers.hasRolledBack(m, &r.log, r.lastNormalView) {
		r.send(m.From, Message{Kind: KindProbeOK}) // matches no probe; it only carries Message.Past
		return
	}
	r.peers.record(m)
	switch {
	case r.status == StatusRecovering:
		r.stepRecovering(m)
	case r.acceptsView(m) && !r.grant.delays(m, r.view, r.active.primaryOf(r.view), r.now):
		r.handle(m)
	}
}

// handle passes a message to the handler of its kind.
func (r *Replica) handle(m *Message) {
	switch m.Kind {
	case KindPrepare:
		r.onPrepare(m)
	case KindPrepareOK:
		r.onPrepareOK(m)
	case KindCommit:
		r.onCommit(m)
	case KindCommitOK:
		r.onCommitOK(m)
	case KindStartViewChange:
		r.onStartViewChange(m)
	case KindDoViewChange:
		r.onDoViewChange(m)
	case KindStartView:
		r.onStartView(m)
	case KindGetState:
		r.onGetState(m)
	case KindNewState:
		r.onNewState(m)
	case KindProbe:
		r.onProbe(m)
	case KindProbeOK:
		r.onProbeOK(m)
	case KindRecovery:
		r.onRecovery(m)
	case KindRecoveryResponse: // late: recovery has finished
	case KindStartEpoch, KindEpochStarted, KindGetCommitted, KindNewCommitted: // handled by stepEpoch
	}
}

// viewMax is the largest accepted view-number. It is low enough that increments cannot overflow.
const viewMax = 1 << 62

// Tick reports that one unit of time has passed.
func (r *Replica) Tick() {
	if r.failure != nil {
		return
	}
	r.learners.tick(r.config.ViewChangeTicksMax)
	r.notices.tick(r.config.ResendTicks)
	r.contacts.tick()
	r.tickLearning()
	if r.departure != nil && r.departure.resendDue(r.config.ResendTicks) {
		r.announceEpoch()
	}
	if r.status == StatusRecovering || !r.isMember {
		r.tickRecovery()
		r.checkInvariants()
		return
	}
	if r.primary != nil {
		r.tickPrimary()
	} else {
		r.elapsed++
		r.backoff.tick(r.elapsed, &r.config)
	}
	r.tickProbe()
	if view := r.grant.awaitedAfter(r.view); view > 0 && !r.grant.binds(r.view, r.now) {
		r.becomeViewChange(view) // the grant that delayed it has expired
	}
	r.staleness.tick(r.config.ResendTicks)
	r.requestEcho()
	r.commitHint.ticks++
	if r.config.NoteTicks > 0 && r.commitHint.ticks >= r.config.NoteTicks {
		r.PersistCommit()
	}
	r.tickViewChange()
	r.tickTransfer()
	r.tickHandover()
	r.advanceHandover()
	r.checkInvariants()
}

// send queues a message of the replica's own view.
func (r *Replica) send(to ReplicaID, m Message) {
	m.From, m.To, m.Epoch, m.Incarnation = r.config.Self, to, r.membership.Epoch, r.config.Incarnation
	if m.View == 0 {
		m.View = r.view
	}
	r.peers.attach(&m)
	// Only a primary's PREPARE and COMMIT promise nothing about its disk, so only they may precede the write.
	before := m.Kind == KindPrepare || m.Kind == KindCommit // rule: PrepareOKDurable, ViewDurable
	r.out = append(r.out, Outgoing{Message: m, BeforePersist: before})
}

func (r *Replica) broadcast(m Message) {
	for _, to := range r.others {
		r.send(to, m)
	}
}

// fail stops the replica because an invariant is broken, and continuing could do more damage.
func (r *Replica) fail(format string, arguments ...any) {
	r.failWith(fmt.Errorf("broken invariant: "+format, arguments...))
}

// failWith is like fail, with an error that callers can identify.
func (r *Replica) failWith(err error) {
	if r.failure == nil {
		r.failure = fmt.Errorf("vr: replica %d: %w", r.config.Self, err)
		r.clearPrimary()
		r.status = StatusStopped
		r.reportReconfiguration()
	}
}

// Failure returns the reason why the replica has stopped, or nil. A stopped replica does not participate in the
// protocol.
func (r *Replica) Failure() error { return r.failure }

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
type ProtocolState struct {
	Status  Status
	Epoch   EpochNumber
	View    ViewNumber
	Awaited ViewNumber // as in ReplicaStatus
}

// ProtocolState returns the replica's protocol state.
func (r *Replica) ProtocolState() ProtocolState {
	return ProtocolState{Status: r.status, Epoch: r.membership.Epoch, View: r.view, Awaited: r.grant.awaitedAfter(r.view)}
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
	status.View, status.LastNormalView, status.Primary = r.view, r.lastNormalView, r.active.primaryOf(r.view)
	status.Op, status.Commit, status.Applied = r.log.last(), r.commit, r.applied
	status.FirstRetained, status.Checkpoint = r.log.base.Op+1, r.checkpoint
	status.Leading, status.Transferring, status.Awaited = r.leads, r.transfer != nil, r.grant.awaitedAfter(r.view)
	status.HandingOver, status.Successor = r.handover != nil, 0
	if h := r.handover; h != nil && h.view > 0 {
		status.Successor = h.to
	}
}

// String describes the replica in one line, for logs and traces.
func (r *Replica) String() string {
	role := "backup"
	if r.primary != nil {
		role = "primary"
	}
	return fmt.Sprintf("replica %d %s %v view %d/%d op %d commit %d applied %d checkpoint %d base %d",
		r.config.Self, role, r.status, r.view, r.lastNormalView, r.log.last(), r.commit, r.applied, r.checkpoint.Op, r.log.base.Op)
}
