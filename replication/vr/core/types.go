package core

import (
	"github.com/viewline/viewline/internal/base/enum"
)

// ReplicaID identifies a replica; 0 means none.
type ReplicaID uint32

// ViewNumber is the paper's view-number.
type ViewNumber uint64

// OpNumber is the paper's op-number; the first operation is 1.
type OpNumber uint64

// Hash is the chained hash of an entry. It covers the entry's op-number, view, kind and payload, and the hash of the
// previous entry. Two logs with the same hash at an op-number are identical up to that op-number.
type Hash uint64

// Entry is one operation of the log.
type Entry struct {
	Op OpNumber
	// View is the view in which the entry was first proposed. It never changes, even if a later view commits the entry.
	View    ViewNumber
	Kind    EntryKind
	Payload []byte
	Hash    Hash
}

// EntryKind is the kind of an entry.
type EntryKind uint8

const (
	// EntryOperation is an operation for the state machine.
	EntryOperation EntryKind = iota
	// EntryReconfiguration is the paper's RECONFIGURATION, the last entry of its epoch. Its payload is the next
	// epoch's membership; the state machine never sees it.
	EntryReconfiguration
)

// Durability says how much of a replica's log a crash may destroy. The view-number and the last-normal view are durable
// in every mode.
type Durability uint8

const (
	// DurabilitySync means that acknowledged entries are durable, and a replica restarts from its own log.
	DurabilitySync Durability = iota
	// DurabilityAsync means that the log is written at once and synced shortly afterwards.
	DurabilityAsync
	// DurabilityMemory means that the log is kept in memory and written only at a clean shutdown.
	DurabilityMemory
)

// String returns the name used in configurations.
func (d Durability) String() string {
	names := []string{DurabilitySync: "sync", DurabilityAsync: "async", DurabilityMemory: "memory"}
	return enum.Name(d, names, "durability %d")
}

// HardState must be durable before a message that depends on it is sent.
type HardState struct {
	View           ViewNumber
	LastNormalView ViewNumber
	// Commit is a hint that saves work after a restart. It may be lower than the true commit-number.
	Commit OpNumber
	// Membership identifies the epoch that the views belong to, and is a promise like them. It is empty if the log was
	// written by a version without epochs, or if the replica does not know the members.
	Membership EncodedMembership
}

// CheckpointMeta identifies a checkpoint: the state after applying all operations up to Op. View and Hash are those of
// the entry at Op. The zero value is the empty state before operation 1.
type CheckpointMeta struct {
	Op   OpNumber
	View ViewNumber
	Hash Hash
	// Membership is that of the epoch to which the operation after Op belongs; empty in epoch 0.
	Membership EncodedMembership
}

// Kind is the kind of a message.
type Kind uint8

// The paper's messages, and these additions (docs/internals/PAPER.md): COMMITOK, PROBE and PROBEOK, and GETCOMMITTED
// and NEWCOMMITTED, by which a replica outside the epoch fetches committed entries.
const (
	KindPrepare          Kind = iota + 1 // 4.1: the primary sends new entries
	KindPrepareOK                        // 4.1: a backup's log is durable up to an op-number
	KindCommit                           // 4.1: heartbeat; also starts a read round and requests a lease
	KindCommitOK                         // not in the paper: acknowledges a round and grants the lease
	KindStartViewChange                  // 4.2: the sender has left all earlier views
	KindDoViewChange                     // 4.2: the sender's log, for the new primary
	KindStartView                        // 4.2: the log with which the view begins
	KindGetState                         // 5.2: requests missing entries
	KindNewState                         // 5.2: the entries, or the checkpoint that contains them
	KindProbe                            // not in the paper: asks whether the receiver has also lost the primary
	KindProbeOK                          // the response
	KindRecovery                         // 4.3: the sender may have lost acknowledged entries
	KindRecoveryResponse                 // 4.3: the view and, from its primary, the end of the log
	KindStartEpoch                       // 7.1: announces an epoch and its members
	KindEpochStarted                     // 7.1: the sender has begun the epoch
	KindGetCommitted                     // not in the paper: a learner or lagging replica requests committed entries
	KindNewCommitted                     // the entries, or a checkpoint
)

// String returns the paper's name of the kind.
func (k Kind) String() string {
	names := [...]string{
		"", "PREPARE", "PREPAREOK", "COMMIT", "COMMITOK", "STARTVIEWCHANGE", "DOVIEWCHANGE", "STARTVIEW", "GETSTATE",
		"NEWSTATE", "PROBE", "PROBEOK", "RECOVERY", "RECOVERYRESPONSE",
		"STARTEPOCH", "EPOCHSTARTED", "GETCOMMITTED", "NEWCOMMITTED",
	}
	return enum.Name(k, names[:], "KIND%d")
}

// Message is any message of the protocol. The handler of each kind says which fields it uses. Entries are shared and
// never changed.
type Message struct {
	Kind     Kind
	From, To ReplicaID
	// Incarnation is the sender's incarnation.
	Incarnation    uint64
	Epoch          EpochNumber
	View           ViewNumber
	Op             OpNumber
	Commit         OpNumber
	LastNormalView ViewNumber
	Nonce          uint64
	Round          uint64
	// Lease is the duration of the lease that a COMMIT requests or a COMMITOK grants.
	Lease uint64
	// Stamp, in a COMMITOK, is a reading of the sender's clock, and Clock identifies that clock. A COMMIT echoes both
	// (stale_reads.go).
	Stamp, Clock uint64
	// Kept is the op-number of a checkpoint. In a PREPAREOK or COMMITOK it is the checkpoint of the active member that
	// sends it. In a COMMIT it is the floor (witness.go). In a GETCOMMITTED it is the base of the learner's log.
	Kept OpNumber
	// First is the op-number of Entries[0] (in a GETSTATE, of the first entry wanted); PreviousHash is the hash of
	// the entry before it.
	First        OpNumber
	PreviousHash Hash
	Entries      []Entry
	// Hash is the hash of the sender's log at Op.
	Hash       Hash
	Checkpoint CheckpointMeta
	// Agree is a flag whose meaning depends on Kind:
	//   - PROBEOK: the sender has lost contact with the primary too.
	//   - COMMITOK: the message only requests an echo of Stamp.
	//   - COMMIT: the entries that the backup lacks are in flight or queued, and the primary resends them if necessary.
	//   - GETSTATE: the sender is a recovering witness.
	//   - GETCOMMITTED: the sender is joining as a witness.
	Agree bool
	// Membership, in a STARTEPOCH, describes the epoch that has started.
	Membership EncodedMembership
	// Full, in a COMMITOK, means that the sender's disk has no space for operations.
	Full bool
	// Past is the durable state that the receiver has previously reported to the sender (rollback.go).
	Past DurableState
}

// Status is the paper's status of a replica.
type Status uint8

// The statuses.
const (
	StatusNormal Status = iota + 1
	StatusViewChange
	// StatusRecovering: the replica may have lost acknowledged operations, and does not participate in the protocol.
	StatusRecovering
	// StatusStopped: the replica found a broken invariant; Replica.Failure says which.
	StatusStopped
	// StatusTransitioning: the replica is a learner. It fetches committed entries in order to become a member, and does
	// not participate in the protocol yet.
	StatusTransitioning
	// StatusLeaving: the replica is no longer a member, and helps the new epoch to start.
	StatusLeaving
	// StatusLeft: the replica is no longer a member, and no longer needed.
	StatusLeft
)

// String returns the status's name.
func (s Status) String() string {
	names := []string{
		StatusNormal: "normal", StatusViewChange: "view-change", StatusRecovering: "recovering",
		StatusStopped: "stopped", StatusTransitioning: "transitioning", StatusLeaving: "leaving", StatusLeft: "left",
	}
	return enum.Name(s, names, "status %d")
}
