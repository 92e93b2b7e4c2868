package vr

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/sys/fsutil"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/internal/telemetry"
	"github.com/viewline/viewline/replication/vr/core"
)

var (
	_ replication.Replicator        = (*Replica)(nil)
	_ replication.Measurer          = (*Replica)(nil)
	_ replication.PrimaryTransferer = (*Replica)(nil)
	_ replication.StaleReader       = (*Replica)(nil)
	_ replication.Reconfigurer      = (*Replica)(nil)
)

// Replica is one replica of a group. Its methods are safe for concurrent use.
type Replica struct {
	env              env.Env
	options          Options
	mailbox          *mailbox
	counters         counters
	notices          *telemetry.Notices
	checkpointServer checkpointServer
	opened           time.Time
	events           chan replication.Event

	closing atomic.Bool   // Close was called
	stopped chan struct{} // closed when the event loop has ended
	closed  chan struct{} // closed when everything has ended
	result  error         // of Close; written before closed is closed

	// asOf is the clock reading that the state is as of, or nil if unknown.
	asOf atomic.Pointer[uint64]
	// diskFull is the reason why the disk has no space for operations, or nil.
	diskFull atomic.Pointer[string]
	// applied is the last operation that the state machine has executed. restoring means that a fetched checkpoint is
	// being restored.
	applied     atomic.Uint64
	restoring   atomic.Bool
	unthrottled atomic.Bool // the running checkpoint writer must not sleep; see unthrottleIfUrgent
	// lastWrite is the time.Duration of the last durable write.
	lastWrite  atomic.Int64
	leadership leadership

	reason string // why it is recovering, if it is; set by Open

	// background is cancelled by Close or by a failure, which ends all goroutines besides the event loop. writes tracks
	// the entry writer.
	background   context.Context
	cancel       context.CancelFunc
	jobs, writes env.Group

	mu      sync.Mutex // guards what follows
	status  core.ReplicaStatus
	failure error
	lease   bool
	// membership belongs to the epoch of status.
	membership replication.Membership
}

// Open restores a replica from its storage and starts it. If it fails, nothing keeps running, and the caller still
// has to close the storage. Errors are ErrOptions, an *OwnerError, those of the storage (among them damage that no
// other member can repair, and any damage with RefuseDamage) and those of the state machine's Restore.
func Open(options Options) (*Replica, error) { return OpenIn(env.Machine(), options) }

// OpenIn is Open with the time, goroutines and random numbers of an env.Env, for the simulator of whole clusters.
func OpenIn(e env.Env, options Options) (*Replica, error) {
	if err := options.Validate(); err != nil {
		return nil, err
	}
	e = env.Or(e)
	r := &Replica{
		env: e, options: options.withDefaults(), opened: e.Now(), events: make(chan replication.Event, 1),
		stopped: make(chan struct{}), closed: make(chan struct{}),
	}
	if r.options.Seed == 0 {
		r.options.Seed = e.Uint64()
	}
	r.mailbox, r.notices, r.checkpointServer = newMailbox(r.options), telemetry.NoticesByClock(r.options.Logger, e.Now), newCheckpointServer(e, r.options)
	// Check this before Load removes the clean-shutdown marker, so that invalid options do not force a recovery.
	if kept := r.options.Storage.Durability(); kept > r.options.Durability {
		return nil, fmt.Errorf("%w: Durability is %v, but the Storage only provides %v", ErrOptions, r.options.Durability, kept)
	}
	if err := r.options.Storage.Claim(r.options.owner()); err != nil {
		return nil, fmt.Errorf("vr: %w", err)
	}
	loaded, err := r.options.Storage.Load()
	if err != nil {
		r.offerRepair(&loaded, err) // for a checkpoint that stays unreadable
		return nil, fmt.Errorf("vr: load: %w", err)
	}
	if err := r.checkDamage(&loaded); err != nil {
		return nil, err
	}
	r.background, r.cancel = context.WithCancel(context.Background())
	if loaded.Checkpoint.Op > 0 {
		if err := r.restore(loaded.Checkpoint); err != nil {
			return nil, errors.Join(err, r.keepClean(&loaded))
		}
		r.applied.Store(uint64(loaded.Checkpoint.Op))
	}
	config := r.options.core()
	config.Clock, config.Forced = e.Uint64(), len(loaded.Forced) > 0
	machine, err := core.New(config, core.Restored{
		HardState: loaded.HardState, Checkpoint: loaded.Checkpoint, Entries: loaded.Entries,
		Recover: r.options.mayLack(&loaded), Damaged: len(loaded.Damage) > 0,
	})
	if err != nil {
		return nil, err
	}
	r.reason = r.options.reasonToRecover(&loaded)
	loop := newEventLoop(r, machine, loaded)
	loop.publish()
	r.options.Logger.Info("replica opened", "group", r.options.Group, "replica", r.options.Self,
		"view", loaded.HardState.View, "checkpoint", loaded.Checkpoint.Op, "entries", len(loaded.Entries),
		"durability", r.options.Durability.String(), "log", r.options.Storage.Log(), "status", machine.Status().Status.String())
	r.options.Transport.Reach(machine.Contacts())
	r.options.Transport.ServeCheckpoints(r.serveCheckpoint)
	r.options.Transport.Receive(r.receive)
	e.Go(loop.run)
	return r, nil
}

// restore reads the newest checkpoint, which must be the given one, into the state machine.
func (r *Replica) restore(want core.CheckpointMeta) (err error) {
	meta, body, err := r.options.Storage.OpenCheckpoint()
	if errors.Is(err, ErrFileCheckpoint) {
		return r.restoreFiles(want)
	} else if err != nil {
		return fmt.Errorf("vr: open checkpoint: %w", err)
	}
	defer func() { err = errors.Join(err, body.Close()) }()
	return r.restoreFrom(want, meta, body, r.options.StateMachine.Restore)
}

// restoreFrom passes the state or the head of a checkpoint to the state machine, which must read all of it.
func (r *Replica) restoreFrom(want, meta core.CheckpointMeta, body io.Reader, restore func(io.Reader) error) error {
	if meta != want {
		return fmt.Errorf("vr: the newest checkpoint is of operation %d, not %d", meta.Op, want.Op)
	}
	if err := restore(cancellableReader{ctx: r.background, reader: body}); err != nil {
		return fmt.Errorf("vr: restore the state at operation %d: %w", meta.Op, err)
	}
	// The checksums are verified only when the body has been read to its end.
	if rest, err := io.Copy(io.Discard, body); err != nil {
		return fmt.Errorf("vr: restore the state at operation %d: %w", meta.Op, err)
	} else if rest > 0 {
		return fmt.Errorf("%w: Restore left %d bytes of the state at operation %d", errStateMachine, rest, meta.Op)
	}
	return nil
}

// cancellableReader aborts a long Restore when the replica closes.
type cancellableReader struct {
	ctx    context.Context
	reader io.Reader
}

func (r cancellableReader) Read(data []byte) (int, error) {
	if r.ctx.Err() != nil {
		return 0, errClosing
	}
	return r.reader.Read(data)
}

// Submit implements replication.Replicator.
func (r *Replica) Submit(view replication.ViewNumber, operation []byte, done func(replication.Result)) {
	if len(operation) > r.options.OperationBytesMax {
		done(replication.Result{Err: fmt.Errorf("%w: %d bytes, at most %d", replication.ErrTooLarge, len(operation), r.options.OperationBytesMax)})
		return
	}
	if err := r.mailbox.putProposal(proposal{view: core.ViewNumber(view), operation: operation, done: done}); err != nil {
		r.countRefusal(err)
		done(replication.Result{Err: err})
	}
}

// ReadBarrier implements replication.Replicator.
func (r *Replica) ReadBarrier(view replication.ViewNumber, done func(error)) {
	if err := r.mailbox.putRead(read{view: core.ViewNumber(view), done: done}); err != nil {
		r.countRefusal(err)
		done(err)
	}
}

func (r *Replica) countRefusal(err error) {
	if errors.Is(err, replication.ErrOverloaded) {
		r.counters.overloads.Add(1)
	}
}

// Events implements replication.Replicator.
func (r *Replica) Events() <-chan replication.Event { return r.events }

// Checkpoint implements replication.Replicator. It returns at once if nothing was applied since the last checkpoint.
func (r *Replica) Checkpoint(ctx context.Context) error {
	done := make(chan error, 1)
	if err := r.mailbox.putCheckpoint(done); err != nil {
		return err
	}
	if err, ok := env.Receive(ctx, r.env, done); ok {
		return err
	}
	return ctxerr.Cause(ctx)
}

// Status implements replication.Replicator.
func (r *Replica) Status() replication.Status {
	r.mu.Lock()
	status, failure := r.status, r.failure
	r.mu.Unlock()
	described := replication.Status{
		Group: r.options.Group, Replica: r.options.Self, Protocol: status.Status.String(), Epoch: uint64(status.Epoch),
		View: replication.ViewNumber(status.View), Primary: replication.ReplicaID(status.Primary),
		Op: replication.OpNumber(status.Op), Commit: replication.OpNumber(status.Commit), Applied: replication.OpNumber(r.applied.Load()),
		Checkpoint: replication.OpNumber(status.Checkpoint.Op), Members: replicaIDs(status.Members),
		Backend: "vr", Durability: r.options.Durability.String(), Log: r.options.Storage.Log(), Leading: failure == nil && r.leadership.isLeading(),
		Failure: failure, Counters: r.counters.all(),
	}
	described.Counters["fsyncs"] = r.options.Storage.Syncs()
	r.describeLag(described.Counters)
	switch {
	case failure != nil:
		described.Protocol = core.StatusStopped.String()
	case status.Status == core.StatusRecovering:
	case status.Transferring, r.restoring.Load():
		described.Protocol = "transferring"
	case status.Status == core.StatusNormal && described.Primary == r.options.Self:
		described.Role = replication.RolePrimary
	}
	if r.options.isWitness() {
		described.Role = replication.RoleWitness
	}
	described.Reason = r.reasonFor(&described)
	return described
}

// Done returns a channel that is closed when the replica has stopped: by Close, or by itself because it could not
// continue safely; Status().Failure then gives the reason. The replica must still be closed.
func (r *Replica) Done() <-chan struct{} { return r.stopped }

// Close implements replication.Replicator. It must not be called from a function that the replica calls.
func (r *Replica) Close() error {
	if !r.closing.Swap(true) {
		r.cancel()
		env.Receive(context.Background(), r.env, r.stopped)
		r.writes.Wait(r.env)
		r.jobs.Wait(r.env)
		r.result = errors.Join(r.markClean(), r.options.Storage.Close())
		close(r.events)
		close(r.closed)
	}
	env.Receive(context.Background(), r.env, r.closed)
	return r.result
}

// markClean writes the clean-shutdown marker, after the event loop and its jobs have ended. A replica that has failed
// or is still recovering may lack entries, and gets no marker. With sync, none is needed. An I/O error of a checkpoint
// or of the state machine leaves the log complete.
func (r *Replica) markClean() error {
	if r.options.Durability == DurabilitySync || !r.hasWholeLog() {
		return nil
	}
	if err := r.options.Storage.MarkClean(); err != nil {
		return fmt.Errorf("vr: clean shutdown: %w", err)
	}
	return nil
}

// keepClean restores the shutdown marker that Load has removed, when Open fails before it has written anything else.
func (r *Replica) keepClean(loaded *Loaded) error {
	if r.options.mayLack(loaded) || len(loaded.Damage) > 0 {
		return nil
	}
	return r.markClean()
}

func (r *Replica) hasWholeLog() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	intact := r.failure == nil || fsutil.IsIOError(r.failure) && !errors.Is(r.failure, errWrite)
	return intact && r.status.Status != core.StatusRecovering
}

// receive accepts a message from the transport, on any goroutine.
func (r *Replica) receive(from core.ReplicaID, payload []byte) {
	message, err := decodeMessage(from, core.ReplicaID(r.options.Self), payload)
	r.counters.received.add(message.Kind, len(payload)) // kind 0 if it could not be decoded
	if err != nil {
		r.refuse(from, err)
		return
	}
	if !r.mailbox.putMessage(message, len(payload)) {
		r.counters.messagesDropped.Add(1)
	}
}

// noTransport is the Transport of a group of one.
type noTransport struct{}

func (noTransport) Send(core.ReplicaID, []byte)          {}
func (noTransport) Reach([]core.Member)                  {}
func (noTransport) Receive(func(core.ReplicaID, []byte)) {}
func (noTransport) ServeCheckpoints(OpenFunc)            {}
func (noTransport) FetchCheckpoint(context.Context, core.ReplicaID, replication.CheckpointRequest) ([]byte, replication.ChunkReader, error) {
	return nil, nil, ErrNoCheckpoint
}
