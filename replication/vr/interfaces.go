package vr

import (
	"context"
	"errors"
	"io"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr/core"
	"github.com/viewline/viewline/replication/vr/transfer"
)

// Transport carries a group's messages between its replicas. It may lose, duplicate, reorder and delay messages, but
// must not deliver corrupted ones.
//
// If it has a method Flush(), a primary calls that between sending entries and writing them, concurrently with the
// other methods. Flush should return when the queued messages have left, and must not wait for a slow peer.
type Transport interface {
	// Send queues a message and returns at once; it drops the message if the bounded queue is full. The payload must
	// not be changed afterwards.
	Send(to core.ReplicaID, payload []byte)

	// Reach sets the replicas to send to: the other members, and for a while those of the previous or the next epoch.
	// Each call replaces the previous set. If a member's Address is empty, the transport uses its own configuration or
	// the address that the member has announced. Messages are accepted from every replica of the group, and a message
	// to a replica outside the set is delivered if the transport has a reply address. That is needed because a learner
	// sends requests before it is a member, and a lagging replica hears of a new epoch from members that it does not
	// know. Reach is called from one goroutine at a time and does not block.
	Reach(members []core.Member)

	// Receive sets the function that gets every message for this replica, possibly from many goroutines; it must not
	// block. The payload belongs to the receiver and is never changed afterwards. nil stops the delivery, and returns
	// when no call is running.
	Receive(deliver func(from core.ReplicaID, payload []byte))

	// ServeCheckpoints sets the function that opens a durable checkpoint for a peer, at the requested chunk, and
	// returns it with its header. nil stops the service.
	ServeCheckpoints(open OpenFunc)

	// FetchCheckpoint requests a checkpoint from a peer. The chunks end with io.EOF only if the peer says that it has
	// sent the last one, and with an error when ctx ends. The error is replication.ErrCheckpointGone if the
	// checkpoint to resume has been removed.
	FetchCheckpoint(ctx context.Context, from core.ReplicaID, request replication.CheckpointRequest) (header []byte, chunks replication.ChunkReader, err error)
}

// AheadSender is a Transport that can also send a message ahead of its queue: on a slow link, a heartbeat behind an
// operation of several megabytes would arrive too late. streams.Of returns one. With any other Transport, the
// timeouts must be longer than the transmission of the largest operation.
type AheadSender interface {
	// SendAhead is Send for a message of at most a few hundred bytes, which may overtake earlier messages.
	SendAhead(to core.ReplicaID, payload []byte)
}

// OpenFunc opens a checkpoint for a peer. Its errors are replication.ErrCheckpointGone, an ErrNoCheckpoint and those
// of the storage.
type OpenFunc = func(from core.ReplicaID, request replication.CheckpointRequest) (header []byte, chunks replication.ChunkReader, err error)

// Loaded is the content of a replica's storage at Open.
type Loaded struct {
	HardState core.HardState
	// Checkpoint is the newest durable one; the zero value means the empty state.
	Checkpoint core.CheckpointMeta
	// Entries are all stored entries, without a gap; the first may be below the checkpoint.
	Entries []core.Entry
	// Fresh means that nothing was ever written, so this replica has acknowledged nothing.
	Fresh bool
	// Clean means that no write is missing, because the last user called MarkClean or because every Write was synced.
	// It is reported once: Load removes the shutdown marker.
	Clean bool
	// Damage lists corrupt data that other replicas can supply. The other fields hold the intact rest, and the disk is
	// unchanged.
	Damage []Damage
	// Forced has one line for each time that an operator forced this replica to start from the data that it had.
	Forced []string
}

// Damage is a damaged part of a log or a checkpoint, with the operations that it affects.
type Damage struct {
	File string
	// First and Last delimit the operations whose entries are lost; for a checkpoint, the operations that made its
	// state.
	First, Last core.OpNumber
	// Err is an ErrDamaged with the details.
	Err error
}

// Batch is one atomic change of a replica's storage; see core.Batch.
type Batch struct {
	HardState     *core.HardState
	Truncate      bool
	TruncateAbove core.OpNumber
	Entries       []core.Entry
	TruncateBelow core.OpNumber
	Replace       *core.CheckpointMeta
	Sync          bool
}

// ErrNoSpace matches the errors of a checkpoint on a full disk. Only that checkpoint fails: it is discarded and may be
// retried, and the log continues.
var ErrNoSpace = errors.New("vr: no space left for a checkpoint")

// Storage stores one replica's log, hard state and checkpoints. Claim, Load and Write are called from one goroutine;
// the checkpoint methods may be called concurrently with them. Every error stops the replica, except an ErrChunk, and
// an ErrNoSpace from CreateCheckpoint, ReceiveCheckpoint or the objects that they return.
type Storage interface {
	// Claim is called first. It durably records the owner in a storage that has none yet, and otherwise checks the
	// recorded one by Owner.Succeeds. After an *OwnerError nothing has changed.
	Claim(owner Owner) error

	// Load returns everything that is stored. It syncs the data first, because a killed process may have left unsynced
	// writes and the replica will acknowledge whatever Load returns. It verifies all data, including the checkpoint.
	// Every Load lists damaged entries and a damaged checkpoint in Loaded, until a Batch with Replace is durable. Any
	// other damage is an ErrDamaged that names the file.
	Load() (Loaded, error)

	// Write stores a batch completely or not at all. When it returns, a batch with Sync, or with a new view-number or
	// last-normal view, is durable, and so are all earlier ones. Any other batch may be lost in a crash, together
	// with all later ones.
	Write(batch Batch) error

	// CreateCheckpoint starts a new checkpoint. It exists once its writer's Commit has returned nil.
	CreateCheckpoint(meta core.CheckpointMeta) (CheckpointWriter, error)

	// OpenCheckpoint opens the newest durable checkpoint; ErrNoCheckpoint if there is none. Reading it to io.EOF
	// verifies its checksums; damage is an ErrDamaged.
	OpenCheckpoint() (core.CheckpointMeta, io.ReadCloser, error)

	// HoldCheckpoint opens the newest durable checkpoint for other replicas; ErrNoCheckpoint if there is none. It can
	// be read until it is closed, even when newer ones exist.
	HoldCheckpoint() (HeldCheckpoint, error)

	// Unfinished returns the identity of a partly received checkpoint, possibly from before a restart, or false.
	Unfinished() (CheckpointIdentity, bool)

	// ReceiveCheckpoint prepares to receive a checkpoint of another replica. It verifies and keeps the chunks already
	// received of the same checkpoint, and removes those of another one. Only one receiver may exist at a time.
	ReceiveCheckpoint(identity CheckpointIdentity) (CheckpointReceiver, error)

	// Durability returns the guarantee of Write. Open refuses a storage with a weaker one than the replica's.
	Durability() core.Durability

	// Log names the kind of log in one word, for status and log messages.
	Log() string

	// Syncs is the number of fsyncs and similar calls so far.
	Syncs() uint64

	// MarkClean syncs all writes and then writes the shutdown marker, so that the next Load is Clean. Call it on the
	// goroutine of Write, after the last Write and the last checkpoint. Do not call it for a replica that may lack
	// entries, as after a failed Write or during a recovery.
	MarkClean() error

	// Close closes the files without writing the shutdown marker. Closing twice is harmless.
	Close() error
}

// CheckpointWriter receives the bytes of one checkpoint.
type CheckpointWriter interface {
	io.Writer
	// Commit makes the checkpoint durable and the newest, and removes the previous one.
	Commit() error
	// Abort discards it; harmless after Commit.
	Abort() error
}

// CheckpointIdentity identifies a checkpoint exactly: two with the same identity consist of the same chunks.
// (Replicas in the same state need not write the same bytes.)
type CheckpointIdentity = transfer.Identity

// HeldCheckpoint is a checkpoint that other replicas read. Its methods are safe for concurrent use, but not during or
// after Close.
type HeldCheckpoint interface {
	Identity() CheckpointIdentity
	// Bytes is the length of the state.
	Bytes() uint64
	// Chunk reads and verifies a chunk. It returns io.EOF if there are no more, and an ErrDamaged if the data is not
	// what was written.
	Chunk(index uint64) (replication.Chunk, error)
	// Close releases it.
	Close() error
}

// ErrChunk matches the errors of a CheckpointReceiver for bad data from the sender: a chunk that is not the next one
// or fails its checksum, or a set of chunks whose digest is wrong.
var ErrChunk = transfer.ErrChunk

// CheckpointReceiver receives one checkpoint of another replica. It must not be used by two goroutines.
type CheckpointReceiver interface {
	// Next is the index of the next chunk; all earlier ones are stored and verified.
	Next() uint64
	// Bytes is the length of the state received so far.
	Bytes() uint64
	// Write verifies and stores the next chunk. After an ErrChunk nothing has changed.
	Write(chunk replication.Chunk) error
	// Commit makes the checkpoint durable and the newest, once all chunks are stored and their digest matches the
	// identity. After an ErrChunk all its chunks are removed.
	Commit() error
	// Keep leaves the stored chunks for a later ReceiveCheckpoint; harmless after Commit and Abort.
	Keep() error
	// Abort removes the stored chunks; harmless after Commit and Keep.
	Abort() error
}
