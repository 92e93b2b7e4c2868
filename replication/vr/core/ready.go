package core

// Outgoing is a message to send.
type Outgoing struct {
	Message Message
	// BeforePersist allows the message to be sent before this Ready is durable. It is set for a primary's PREPARE and
	// COMMIT. All other messages promise something in the Ready, and must wait.
	BeforePersist bool
	// InOrder marks a message that checks the delivery of earlier messages, and so must not overtake them. Any other
	// message without entries may overtake.
	InOrder bool
}

// Read is the result of the ReadBarrier with this token.
type Read struct {
	Token uint64
	// OK means that this replica was primary of the view at some moment after the call, and that every operation
	// acknowledged before the call is in Committed of this Ready or an earlier one. Otherwise the replica has stopped
	// leading.
	OK bool
	// Lease means that the read was served under a lease, at the last time given to SetTime before the call.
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
//  1. tell the transport the Contacts; send the Messages (without Process: only those that have BeforePersist);
//  2. write the Batch. MustSync says whether it must reach the disk before step 3, together with all deferred
//     writes, even if the Batch is empty;
//  3. without Process: send the other Messages;
//  4. if FetchCheckpoint is set, fetch that checkpoint from that replica in the background, make it durable
//     and call CheckpointInstalled or CheckpointFailed;
//  5. apply Committed, except that a RECONFIGURATION is not for the state machine;
//  6. answer Reads, StaleReads and Dropped, and report Leadership, Handover, Reconfiguration and Membership;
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
	// StaleReads do not depend on this Ready, and may be answered before step 1.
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
