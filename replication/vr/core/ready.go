package core

import "slices"

// Outgoing is a message to send.
type Outgoing struct {
	Message Message
	// BeforePersist allows the message to be sent before this Ready is durable. It is set for a primary's PREPARE and
	// COMMIT. All other messages promise something in the Ready, and must wait.
	BeforePersist bool
	// InOrder marks a message that checks the delivery of earlier messages, and so must not overtake them. Any other
	// message without entries may overtake.
	InOrder bool
	// Archive, if set, means that the driver should send the result of its Complete instead, at any later time.
	Archive *ArchiveRead
}

// Read is the result of the ReadBarrier with this token.
type Read struct {
	Token uint64
	// OK means that this replica was primary of the view at some moment after the call, and that every operation
	// acknowledged before the call is in Committed of this Ready or an earlier one. Otherwise the replica has stopped
	// leading.
	OK bool
	// Lease means that the read was served under a lease, at the last time given to setTime before the call.
	Lease bool
}

// Dropped is a range of accepted proposals whose outcome this replica can no longer report: another primary may still
// commit them. Committed of the same Ready has no entries with these op-numbers, from any primary.
type Dropped struct {
	First, Last OpNumber // as Propose numbered them
}

// Leadership reports whether this replica leads, for Replicator.Events.
type Leadership struct {
	// Leading means that a quorum is in the view, and that the inherited log is in Committed of this Ready or an
	// earlier one.
	Leading bool
	View    ViewNumber
}

// Batch is one atomic change of a replica's storage.
type Batch struct {
	HardState *HardState
	// TruncateAbove is the last op-number to keep, if Truncate is set: later entries belong to an abandoned branch,
	// and Entries replace them.
	Truncate      bool
	TruncateAbove OpNumber
	Entries       []Entry
	// TruncateBelow is the first op-number to keep; 0: nothing to remove.
	TruncateBelow OpNumber
	// Replace, if set, is the checkpoint after which the log now begins. Entries replace the whole stored log, damaged
	// parts included, and all checkpoints but the newest intact one are removed. Truncate and TruncateBelow are then
	// not set.
	Replace *CheckpointMeta
	// Sync means that this change and all earlier ones must be on disk when the write returns.
	Sync bool
}

// Empty reports whether there is nothing to write. There may still be something to sync.
func (b Batch) Empty() bool {
	return b.HardState == nil && !b.Truncate && len(b.Entries) == 0 && b.TruncateBelow == 0 && b.Replace == nil
}

// Ready is the work that the driver must do, in this order:
//
//  1. pass the Contacts to the transport; send the Messages (without Process: only those that have BeforePersist);
//  2. write the Batch. MustSync says whether it must reach the disk before step 3, together with all deferred
//     writes, even if the Batch is empty;
//  3. without Process: send the other Messages;
//  4. if FetchCheckpoint is set, fetch that checkpoint from that replica in the background, make it durable
//     and call CheckpointInstalled or CheckpointFailed;
//  5. apply Committed, except that a RECONFIGURATION is not for the state machine;
//  6. complete Reads, StaleReads and Dropped, and report Leadership, Handover, Reconfiguration and Membership;
//  7. call Process, or Advance.
//
// The slices belong to the driver until then.
type Ready struct {
	// The fields from HardState to MustSync form the Batch; MustSync is Batch.Sync.
	HardState     *HardState
	Truncate      bool
	TruncateAbove OpNumber
	Entries       []Entry
	TruncateBelow OpNumber
	Replace       *CheckpointMeta
	MustSync      bool
	// Deferrable allows the driver to continue while storage writes Entries. A driver that does not use Process then
	// calls Defer instead of Advance.
	Deferrable bool
	// More means that the next call of Process returns the rest of this Ready.
	More bool

	Messages        []Outgoing
	FetchCheckpoint *FetchCheckpoint
	Committed       []Entry
	Reads           []Read
	// StaleReads do not depend on this Ready, and may be completed before step 1.
	StaleReads      []StaleRead
	Dropped         []Dropped
	Leadership      *Leadership
	Handover        *Handover
	Reconfiguration *Reconfiguration
	// Membership is set when the replica has entered an epoch.
	Membership *Membership
	// Contacts, if not nil, are the replicas that the transport must be able to reach from now on. Set them before
	// sending anything.
	Contacts []Member
}

// FetchCheckpoint asks the driver to fetch a checkpoint of at least Meta.Op from a replica.
type FetchCheckpoint struct {
	From ReplicaID
	Meta CheckpointMeta
}

// Batch returns what is to be written.
func (r *Ready) Batch() Batch {
	return Batch{
		HardState: r.HardState, Truncate: r.Truncate, TruncateAbove: r.TruncateAbove, Entries: r.Entries, TruncateBelow: r.TruncateBelow,
		Replace: r.Replace, Sync: r.MustSync,
	}
}

// Empty reports whether there is nothing to do.
func (r *Ready) Empty() bool {
	return r.Batch().Empty() && !r.MustSync && len(r.Messages) == 0 && r.FetchCheckpoint == nil && len(r.Committed) == 0 && len(r.Reads) == 0 &&
		len(r.StaleReads) == 0 && len(r.Dropped) == 0 && r.Leadership == nil &&
		r.Handover == nil && r.Reconfiguration == nil && r.Membership == nil
}

// In is the input that has arrived since the last call of Process.
type In struct {
	// Now is the host's clock reading, as for setTime. 0 keeps the previous reading.
	Now uint64
	// Written is the total number of deferred Readies that have become durable.
	Written uint64
	// Messages come from other replicas. Stepped, if set, is called after each message with the protocol state before
	// it and the error of Step.
	Messages []Message
	Stepped  func(m *Message, before ProtocolState, err error)
	// Ticked means that one unit of time has passed.
	Ticked bool
	// Calls, if set, makes the driver's queued calls, such as Propose and ReadBarrier.
	Calls func()
}

// Process runs one event-loop step: it consumes the input, and reports whether it has produced a Ready. If so, the
// driver handles the Ready and calls Process again with the same out. If not, the driver waits for more input, and may
// call the replica's other methods meanwhile.
//
// All messages of such a Ready may be sent before its write. Messages that must wait for the write come in a second
// Ready: the first has More set, and the call that returns the second ignores its input.
//
// The tick is handled after the messages, so a heartbeat that arrived during a long write prevents a timeout. Calls
// come last, so that all proposals form one batch.
func (r *Replica) Process(in *In, out *Ready) bool {
	if r.hasSecondReady {
		*out, r.secondReady, r.hasSecondReady = r.secondReady, Ready{}, false
		return true
	}
	if r.readyPending {
		if out.Deferrable {
			r.Defer()
		} else {
			r.Advance()
		}
		*out = Ready{}
	}
	r.Durable(in.Written)
	if in.Now > 0 {
		r.setTime(in.Now)
	}
	for i := range in.Messages {
		before := r.ProtocolState()
		err := r.Step(in.Messages[i])
		if in.Stepped != nil {
			in.Stepped(&in.Messages[i], before, err)
		}
	}
	if in.Ticked {
		r.Tick()
	}
	if in.Calls != nil {
		in.Calls()
	}
	if !r.HasReady() {
		return false
	}
	*out = r.Ready()
	if hasPromise(out.Messages) && (out.MustSync || !out.Batch().Empty()) {
		r.secondReady, r.hasSecondReady = splitReady(out), true
	}
	return true
}

// splitReady moves everything that must wait for the Ready's write into a second Ready.
func splitReady(out *Ready) Ready {
	var early []Outgoing
	second := *out
	second.Messages = slices.DeleteFunc(out.Messages, func(m Outgoing) bool {
		if m.BeforePersist {
			early = append(early, m)
		}
		return m.BeforePersist
	})
	second.HardState, second.Entries, second.Replace, second.MustSync = nil, nil, nil, false
	second.Truncate, second.TruncateBelow, second.Contacts, second.StaleReads = false, 0, nil, nil
	*out = Ready{
		HardState: out.HardState, Truncate: out.Truncate, TruncateAbove: out.TruncateAbove, Entries: out.Entries, TruncateBelow: out.TruncateBelow,
		Replace: out.Replace, MustSync: out.MustSync, Contacts: out.Contacts, StaleReads: out.StaleReads, Messages: early, More: true,
	}
	return second
}

// HasReady reports whether Ready would return anything to do.
func (r *Replica) HasReady() bool {
	hasResults := len(r.reads) > 0 || len(r.staleness.results) > 0 || len(r.dropped) > 0 || r.leadership != nil ||
		r.handoverResult != nil || r.reconfigurationResult != nil
	if hasResults || r.failure != nil {
		return hasResults // a stopped replica only reports results
	}
	return len(r.out) > 0 || r.stateChanged() || r.logChanged() || r.commitHint.due || r.commit > r.applied ||
		r.fetch != nil || r.enteredEpoch != nil ||
		r.primary != nil && !r.primary.steppedDown && (r.primary.wantsRound() || r.hasPrepareToSend())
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
			Reads: r.reads, StaleReads: r.staleness.results, Dropped: r.dropped, Leadership: r.leadership, Handover: r.handoverResult,
			Reconfiguration: r.reconfigurationResult,
		}
		r.readyPending, r.readySyncs, r.readyCommit = true, false, r.applied
		return ready
	}
	r.flushPrimary()
	ready := Ready{
		Messages: r.out, FetchCheckpoint: r.fetch, Reads: r.reads, StaleReads: r.staleness.results, Dropped: r.dropped, Leadership: r.leadership,
		Handover:        r.handoverResult,
		Reconfiguration: r.reconfigurationResult, Membership: r.enteredEpoch,
	}
	if r.contacts.changed {
		r.contacts.changed, ready.Contacts = false, r.Contacts()
	}
	r.fillLogChanges(&ready)
	promised := r.stateChanged()
	if promised || len(ready.Entries) > 0 || ready.Truncate || ready.Replace != nil || r.commitHint.due {
		// Include the commit-number: it saves work after a restart, and costs nothing here.
		ready.HardState = &HardState{View: r.view, LastNormalView: r.lastNormalView, Commit: min(r.commit, r.log.last()), Membership: r.encodedMembership}
		// Acknowledged operations that a crash loses can be recovered from the other replicas, but a promise cannot.
		mustSync := promised || r.config.Durability == DurabilitySync || ready.Replace != nil // rule: ViewDurable
		ready.MustSync = mustSync || r.commitHint.due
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
	r.reconfigurationResult, r.enteredEpoch, r.staleness.results = nil, nil, nil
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
	r.staleness.advance(r.applied)
	r.advanceHandover()
	r.checkInvariants()
}

// Applied returns the last operation passed to the state machine, as of the last Advance. For a witness it is the
// commit-number.
func (r *Replica) Applied() OpNumber { return r.applied }

// A primary need not wait for its own disk, because an operation is committed once any f+1 replicas have it on disk
// (docs/internals/PAPER.md). Entries that a primary only appends may therefore be written in the background while it
// sends the next operations. They count towards the quorum once they are durable. If the primary crashes first, it
// loses only entries that were not counted for it, and it never resumes that view anyway. Every other write or promise
// waits for all background writes.

// deferral describes the entries of a deferred Ready. number is the result of Defer.
type deferral struct {
	number uint64
	first  OpNumber
	bytes  int // of the payloads
	ticks  int // its age
}

// tickWrites ages the deferred Readies, and returns how long this replica's writes take, in ticks. A backup does not
// respond while it writes, so the primary waits that much longer for it: disks tend to become slow together.
func (r *Replica) tickWrites() int {
	ticks := r.lastWriteTicks
	for i := range r.deferred {
		r.deferred[i].ticks++
		ticks = max(ticks, r.deferred[i].ticks)
	}
	return min(ticks, r.config.ViewChangeTicksMin<<timeoutDoublingsMax)
}

// deferrable reports whether a Ready may be deferred: it only appends a primary's own entries, and the disk is not too
// far behind.
func (r *Replica) deferrable(ready *Ready, promised bool) bool {
	if r.primary == nil || !ready.MustSync || promised || len(ready.Entries) == 0 || ready.Truncate || ready.TruncateBelow > 0 || ready.Replace != nil {
		return false
	}
	return !hasPromise(ready.Messages) && len(r.deferred) < r.config.DeferredMax && r.DeferredBytes() < r.config.deferredBytesMax
}

// hasPromise reports whether one of the messages has to wait for the disk.
func hasPromise(messages []Outgoing) bool {
	for i := range messages {
		if !messages[i].BeforePersist {
			return true
		}
	}
	return false
}

// Defer replaces Advance for a Deferrable Ready. The driver has passed the entries to storage, which writes them in
// order with all other writes and may use them until they are durable. The driver then calls Durable with the number
// that Defer returned. The numbers increase.
func (r *Replica) Defer() uint64 {
	if !r.readyPending || r.failure != nil {
		return r.lastDeferral
	}
	r.lastDeferral++
	added := deferral{number: r.lastDeferral, first: r.log.unstable}
	for op := added.first; op <= r.log.last(); op++ {
		added.bytes += len(r.log.at(op).Payload)
	}
	r.deferred = append(r.deferred, added)
	r.advance()
	return r.lastDeferral
}

// DeferredBytes returns the size of the deferred operations that are not durable yet.
func (r *Replica) DeferredBytes() (bytes int) {
	for i := range r.deferred {
		bytes += r.deferred[i].bytes
	}
	return bytes
}

// Durable reports that the deferred Readies up to this number are durable. Repeating it has no effect.
func (r *Replica) Durable(number uint64) {
	done := 0
	for done < len(r.deferred) && r.deferred[done].number <= number {
		done++
	}
	if done == 0 || r.failure != nil {
		return
	}
	r.lastWriteTicks, r.deferred = r.deferred[0].ticks, r.deferred[done:]
	if r.primary != nil {
		r.primary.durable = r.durableOp()
		r.maybeCommit()
	}
	r.staleness.advance(r.applied)
	r.advanceHandover()
	r.checkInvariants()
}

// durableOp returns the op-number up to which the current log is certainly durable.
func (r *Replica) durableOp() OpNumber {
	op := r.log.persisted
	if r.log.unstable <= op {
		op = r.log.unstable - 1
	}
	if len(r.deferred) > 0 { // rule: OwnLogDurable
		op = min(op, r.deferred[0].first-1)
	}
	return op
}

// The stored commit-number is a hint that is normally written along with other changes. After a restart, however, it is
// a replica's only evidence that its newest operations were committed, and so its only way to detect that the others
// have lost them (ReplacedError). It is therefore also written on its own, after an idle period and before shutdown.

// commitHint is the state of the stored commit-number.
type commitHint struct {
	stored OpNumber
	ticks  int  // since the last write
	due    bool // the next Ready contains it
}

// PersistCommit makes the next Ready store the commit-number, if storage has an older one. Call it before shutdown. It
// does nothing with DurabilityMemory, where no log is on disk for the number to refer to.
func (r *Replica) PersistCommit() {
	takesPart := r.failure == nil && r.isMember && r.status != StatusRecovering && !r.replaceLog && !r.diskFull
	r.commitHint.due = takesPart && r.config.Durability != DurabilityMemory && min(r.commit, r.log.last()) > r.commitHint.stored
}
