package core

import (
	"errors"
	"fmt"
)

// Replica is one replica's protocol state. It is not safe for concurrent use.
type Replica struct {
	config Config
	// membership is that of the replica's epoch, record its encoding; empty as long as the replica does not know the
	// members. config.Members are its members.
	membership Membership
	record     EncodedMembership
	others     []ReplicaID // members, ascending
	// advised are the members from the configuration, which are asked if no members are known that could answer.
	advised []ReplicaID
	// quorum is f+1 of 2f+1 (a majority of an even number).
	quorum int
	member bool // this replica is one
	flooring

	status Status
	// view and lastNormalView: the paper's v and v'. Invariant: lastNormalView <= view.
	view, lastNormalView ViewNumber
	log                  log
	// Invariant: applied <= commit <= log.last(). commitMax is the largest commit-number heard of in this view or
	// earlier, and may be above the end of the log.
	commit, commitMax, applied OpNumber
	checkpoint                 CheckpointMeta
	// fetched is up to where the log came from a checkpoint, possibly of a later view than this replica's.
	fetched OpNumber
	// renew: the storage is damaged, and its log is replaced as soon as this replica takes part.
	renew   bool
	failure error

	// elapsed counts ticks since the last message from the primary, or since the view change began; timeout is
	// random. attempts counts view changes since the last normal view that worked.
	elapsed, timeout, attempts int
	pace                       pace
	// claims are views that single members have named and that are too far ahead to follow one member's word.
	claims map[ReplicaID]ViewNumber

	probe      *probing
	viewChange *viewChanging // while status is view-change
	transfer   *transferring
	recovery   *recovery // while status is recovering
	primary    *leading  // while this replica is primary and status is normal
	handover   *handingOver
	leasing    leasing
	staleness  staleness

	// heard is a later epoch than this replica's, whose beginning has not arrived yet; epoch 0: none.
	heard    Membership
	learning *learning // while data is missing that only members of another epoch have
	leaving  *leaving  // while status is leaving
	learners []learner
	// told are the replicas that this one has told about an epoch in the last toldTicks.
	told      []ReplicaID
	toldTicks int
	// parting is for how many more ticks the members of the previous epoch are contacts; recontact: the contacts have
	// changed.
	parting       int
	recontact     bool
	reconfiguring *reconfiguring
	noting        noting
	memories      []memory
	full          bool // see SetFull

	// deferred are the deferred Readies that are not durable yet, deferrals is the number of the last one.
	deferred  []deferral
	deferrals uint64

	// The content of the next Ready.
	hardState  HardState // as storage has it
	out        []Outgoing
	reads      []Read
	dropped    []Dropped
	leadership *Leadership
	leads      bool
	handedOver *Handover
	// reconfigured is the result of a reconfiguration, entered an epoch that has begun.
	reconfigured *Reconfiguration
	entered      *Membership
	fetch        *FetchCheckpoint
	fetching     bool       // the driver is fetching a checkpoint: one at a time
	compacted    OpNumber   // the first op-number to keep, if it has risen
	retained     OpNumber   // see RetainAbove
	spared       ViewNumber // one above the view in which the primary was spared; see askElsewhere
	ready        bool       // the driver has a Ready
	handed       OpNumber   // the last op-number in its Committed
	synced       bool       // its Sync
	later        Ready      // the second part of a Ready that Turn has divided
	waits        bool       // there is one
	applyMax     OpNumber   // if dropped is not empty: the last op-number that Committed may contain
}

// New makes a replica from the content of its storage, or from the zero Restored the first time. Errors are ErrConfig
// and ErrRestored.
func New(config Config, restored Restored) (*Replica, error) {
	if err := config.Validate(); err != nil {
		return nil, err
	}
	r := &Replica{config: config.withDefaults(), claims: map[ReplicaID]ViewNumber{}}
	if err := r.restoreEpoch(restored); err != nil {
		return nil, err
	}
	if r.failure != nil {
		return nil, fmt.Errorf("%w: %w", ErrConfig, r.failure)
	}
	if err := r.restoreLog(restored); err != nil {
		return nil, err
	}
	if r.lastNormalView > r.view {
		return nil, fmt.Errorf("%w: last-normal-view %d above view %d", ErrRestored, r.lastNormalView, r.view)
	}
	r.renew = restored.Damaged
	r.commit = max(r.checkpoint.Op, min(restored.HardState.Commit, r.log.last()))
	r.commitMax, r.applied, r.fetched = r.commit, r.checkpoint.Op, r.checkpoint.Op
	r.noting.stored = restored.HardState.Commit
	r.skipApplying()
	r.startLeases()
	r.recontact = false // the driver asks for the first contacts itself
	if r.joins() && len(r.teachers()) == 0 {
		return nil, fmt.Errorf("%w: the only replica of its group is in a later incarnation, and nobody has what it knew", ErrRestored)
	}
	if !r.member {
		r.takeRole()
		return r, nil
	}
	if r.recovers(restored) {
		if len(r.others) == 0 {
			return nil, fmt.Errorf("%w: the only replica of its group may have lost what it acknowledged, and nobody has it", ErrRestored)
		}
		r.becomeRecovering(restored)
		return r, nil
	}
	r.restart()
	return r, nil
}

// primaryOf returns a view's primary; view 0, before the first one, has none.
func (r *Replica) primaryOf(view ViewNumber) ReplicaID {
	if view == 0 {
		return 0
	}
	return r.active[uint64(view)%uint64(len(r.active))]
}

// leadsView reports whether this replica accepts proposals and reads for a view.
func (r *Replica) leadsView(view ViewNumber) bool {
	return r.leads && r.view == view
}

// drawTimeout draws a new random time-out, longer after each failed view change.
func (r *Replica) drawTimeout() {
	spread := uint64(r.config.ViewChangeTicksMax - r.config.ViewChangeTicksMin + 1)
	r.timeout = (r.config.ViewChangeTicksMin + int(r.config.Rand()%spread)) << r.slower()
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
			r.tellEpoch(m.From) // it may not have heard that its incarnation is over
		}
		return err
	}
	switch {
	case m.Kind >= KindStartEpoch:
		r.stepEpoch(&m)
	case m.Epoch != r.membership.Epoch: // rule: EpochOfMessage
		r.otherEpoch(&m)
	case !r.member: // late
	default:
		r.stepMember(&m)
	}
	r.advanceHandover()
	r.checkInvariants()
	return nil
}

// stepMember handles a message from another member of the epoch.
func (r *Replica) stepMember(m *Message) {
	if r.reminded(m); r.failure != nil {
		return
	}
	if r.contradictsItself(m) {
		r.send(m.From, Message{Kind: KindProbeOK}) // this answers no probe; it only carries a reminder
		return
	}
	r.remember(m)
	switch {
	case r.status == StatusRecovering:
		r.stepRecovering(m)
	case r.withinReach(m) && !r.heldBack(m):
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
	case KindRecoveryResponse: // late: it has recovered
	case KindStartEpoch, KindEpochStarted, KindGetCommitted, KindNewCommitted: // handled by stepEpoch
	}
}

// viewMax is the largest accepted view-number; it leaves room for further increments.
const viewMax = 1 << 62

// Tick reports that one unit of time has passed.
func (r *Replica) Tick() {
	if r.failure != nil {
		return
	}
	r.tickLearning()
	r.tickLeaving()
	r.tickContacts()
	if r.status == StatusRecovering || !r.member {
		r.tickRecovery()
		r.checkInvariants()
		return
	}
	if r.primary != nil {
		r.tickPrimary()
	} else {
		r.elapsed++
		r.tickPace(r.elapsed)
	}
	r.tickProbe()
	r.tickLeases()
	r.tickStale()
	r.tickNoting()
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
	r.remind(&m)
	// Only messages that promise nothing new may be sent before the disk write: a primary's PREPARE and COMMIT.
	before := m.Kind == KindPrepare || m.Kind == KindCommit // rule: PrepareOKDurable, ViewDurable
	r.out = append(r.out, Outgoing{Message: m, BeforePersist: before})
}

func (r *Replica) broadcast(m Message) {
	for _, to := range r.others {
		r.send(to, m)
	}
}

// fail stops the replica: an invariant is broken, and continuing could destroy more.
func (r *Replica) fail(format string, arguments ...any) {
	r.failWith(fmt.Errorf("broken invariant: "+format, arguments...))
}

// failWith is like fail, with an error that callers can identify.
func (r *Replica) failWith(err error) {
	if r.failure == nil {
		r.failure = fmt.Errorf("vr: replica %d: %w", r.config.Self, err)
		r.stopLeading()
		r.status = StatusStopped
		r.reportReconfiguration()
	}
}

// Failure says which invariant was broken, or returns nil. A replica with a failure takes no part in the protocol.
func (r *Replica) Failure() error { return r.failure }
