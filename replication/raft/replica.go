package raft

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/sys/dirpin"
	"github.com/viewline/viewline/internal/parts/health/diskwatch"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/internal/telemetry"
)

var (
	_ replication.Replicator        = (*Replica)(nil)
	_ replication.PrimaryTransferer = (*Replica)(nil)
	_ replication.Reconfigurer      = (*Replica)(nil)
	_ replication.Measurer          = (*Replica)(nil)
	_ replication.StaleReader       = (*Replica)(nil)
)

// Replica is one replica of a group. Its methods are safe for concurrent use.
type Replica struct {
	options           Options
	raft              *hraft.Raft
	rpc               *rpc
	guard             *guard
	machine           *fsm
	reads             *readQuorum
	stale             *staleReads
	queue             *proposalQueue
	checkpointWaiters checkpointWaiters
	lostLog           lostLog
	counters          counters
	reason            string   // why the replica is recovering, if it is
	inheritedCommit   position // from the commit hint of an earlier run

	leading       atomic.Uint64 // the view in which this replica is the primary; 0: none
	barrierTerm   atomic.Uint64 // the last term in which this replica, as leader, applied a barrier
	transferring  atomic.Bool   // the leadership is being handed over
	reconfiguring atomic.Bool   // an epoch is proposed whose outcome is not known
	reported      atomic.Pointer[reportedMembership]
	invitation    atomic.Pointer[invitation]
	events        chan replication.Event
	pending       chan pendingProposal
	readDue       chan struct{} // signaled when a read waits
	readAcked     chan struct{} // signaled when a majority may have been heard
	snapshotDue   chan struct{} // signaled when a snapshot is to be written
	reconcileDue  chan struct{} // signaled when members or configuration may have changed
	statusChanged chan struct{} // signaled when Options.Trace should get the status
	maybeRemoved  chan struct{} // signaled when this replica may no longer be a member

	stopping chan struct{} // closed when shutdown begins
	stopOnce sync.Once
	stopped  chan struct{} // closed when the library has stopped
	running  sync.WaitGroup
	workers  sync.WaitGroup
	closing  sync.Once
	closeErr error         // the result of Close; written before closed is closed
	closed   chan struct{} // closed when Close has finished

	mu      sync.Mutex
	failure error // guarded by mu
}

// Open restores a replica from its storage and starts it. If it fails, nothing keeps running, and the caller still
// has to close the storage. Errors are ErrOptions, ErrOwner, ErrDamaged, ErrLogLost, those of the disk, and those
// of the state machine's Restore.
func Open(options Options) (_ *Replica, err error) {
	if err := options.Validate(); err != nil {
		return nil, err
	}
	options = options.withDefaults()
	pin := options.Storage.pin
	defer pin.ExplainResult(&err)
	options.Logger = dirpin.Logger(options.Logger, func() *dirpin.Dir { return pin })
	if err := options.Storage.claim(options); err != nil {
		return nil, err
	}
	lost, err := options.Storage.begin(options)
	if err != nil {
		return nil, withRecoveryHint(err)
	}
	r := &Replica{
		options: options, reads: newReadQuorum(options.ReadsMax), stale: newStaleReads(options.ReadsMax), queue: newProposalQueue(options),
		events: make(chan replication.Event, 1), pending: make(chan pendingProposal, pendingProposalsMax),
		readDue: make(chan struct{}, 1), readAcked: make(chan struct{}, 1), snapshotDue: make(chan struct{}, 1),
		reconcileDue: make(chan struct{}, 1), maybeRemoved: make(chan struct{}, 1), statusChanged: make(chan struct{}, 1),
		stopping: make(chan struct{}), stopped: make(chan struct{}), closed: make(chan struct{}),
	}
	if lost > 0 {
		r.lostLog.term.Store(lost)
		r.reason = "crashed with durability memory; waiting for a later view to recover the acknowledged entries"
	}
	if err := r.build(); err != nil {
		return nil, err
	}
	return r, nil
}

// build connects the components and starts them.
func (r *Replica) build() error {
	o := r.options
	var err error
	if r.guard, err = newGuard(o.Storage, o.EntryCacheBytesMax, &r.lostLog, &r.counters, r.fail); err != nil {
		return err
	}
	r.guard.disk = diskwatch.Of(o.DiskSpace)
	store := o.Storage.snapshots
	store.lostLog, store.fail, store.halted, store.align, store.markJoined = &r.lostLog, r.fail, &r.guard.halted, r.guard.alignLog, o.Storage.markJoined
	r.machine = &fsm{
		fileDamaged: func(err error) {
			r.options.Logger.Error("a file of the snapshot is damaged; it is written again", "group", r.options.Group, "replica", r.options.Self, "error", err)
		},
		inner: o.StateMachine, counters: &r.counters, fail: r.fail, stopErr: r.stopErr, requestSnapshot: r.requestSnapshot,
		every: o.CheckpointEvery, everyMax: o.CheckpointEveryMax, bytes: uint64(o.CheckpointBytes),
		changed: r.membersChanged, restoring: store.newestState, worker: make(worker), progressed: make(chan struct{}, 1),
	}
	r.machine.members.Store(o.firstMembership())
	r.reads.notify = r.signalReadAck
	r.rpc = newRPC(o, r.reads, &r.lostLog, telemetry.NewNotices(o.Logger), &r.counters)
	r.rpc.election, r.rpc.onAsk, r.rpc.onAskResponse = r, r.handleMembershipRequest, r.handleMembershipResponse
	r.rpc.readIndex, r.rpc.serveRepair, r.rpc.backlog = r.readIndex, r.serveRepair, r.newBacklog()
	r.rpc.checkHistory = r.checkHistory
	storedTerm := r.counters.lastTerm.Load()
	r.rpc.leases.start(o, storedTerm)
	var library atomic.Pointer[hraft.Raft]
	r.rpc.leads = func(term uint64) bool {
		made := library.Load()
		return made != nil && made.State() == hraft.Leader && made.CurrentTerm() == term
	}
	r.connectWriter(&library)
	r.rpc.log = r.newCatchUpLog(&library)
	r.guard.retention.bytesMax, r.guard.retention.needed = uint64(o.RetainedBytesMax), r.needsRetainedLog
	r.rpc.onSnapshot, r.rpc.onDamagedSnapshot = r.guard.retention.recordSnapshot, r.replaceDamagedSnapshot
	r.rpc.appliedIndex = func() uint64 {
		if made := library.Load(); made != nil {
			return made.AppliedIndex()
		}
		return 0
	}
	config := o.config()
	config.Logger = newSlogger(o.Logger)
	defers, err := r.defersToFirstPrimary()
	recovers := r.lostLog.recovering()
	if recovers { // it may receive old entries in which it is the only voter, and would then elect itself
		config.HeartbeatTimeout, config.ElectionTimeout = never, never
	} else if defers {
		extendTimeouts(config)
	}
	if err == nil {
		err = store.alignToNewest()
	}
	if err == nil {
		r.raft, err = hraft.NewRaft(config, r.machine, r.rpc.log, voteGate{r.guard, r.rpc}, store, r.rpc)
	}
	if err == nil {
		library.Store(r.raft)
	}
	if cause := r.failed(); cause != nil || err != nil {
		return r.abortOpen(errors.Join(cause, err))
	}
	r.logOpened()
	if recovers || defers {
		r.running.Go(r.restoreTimeouts)
	} else if r.hasAlwaysBeenAlone() {
		r.electSelf(storedTerm)
	}
	r.start()
	return nil
}

// start starts the goroutines of a replica whose library runs.
func (r *Replica) start() {
	o := r.options
	r.inheritCommit()
	if o.Storage.directory != "" {
		r.running.Go(r.storeCommitHints)
		r.running.Go(r.applyInheritedCommit)
	}
	r.workers.Go(func() { r.machine.worker.serve(r.stopping) })
	r.workers.Go(func() { r.guard.writer.worker.serve(r.stopping) })
	r.running.Go(r.propose)
	r.running.Go(r.completeProposals)
	r.running.Go(r.watchLeadership)
	r.running.Go(r.confirmReads)
	r.running.Go(r.readStale)
	r.running.Go(r.writeSnapshots)
	o.Transport.Reach(r.contacts())
	r.running.Go(r.reconcileLoop)
	if o.Trace != nil {
		r.running.Go(r.traceStatus)
	}
	r.rpc.start()
	go r.shutdown()
}

// flusher is a Transport that queues messages.
type flusher interface{ Flush() }

// connectWriter lets the log be written in the background.
func (r *Replica) connectWriter(library *atomic.Pointer[hraft.Raft]) {
	r.rpc.writer = r.guard.writer
	if transport, queues := r.options.Transport.(flusher); queues {
		r.guard.writer.flushTransport = transport.Flush
	}
	r.guard.onWrite = func(took time.Duration) { r.adaptElectionTimeout(library.Load(), took) }
	r.guard.hasOtherVoters = func() bool {
		made := library.Load()
		return made != nil && len(voters(made.GetConfiguration().Configuration())) > 1
	}
}

// abortOpen cleans up after a replica that cannot be opened.
func (r *Replica) abortOpen(err error) error {
	r.rpc.disconnect()
	if r.raft != nil {
		err = errors.Join(err, r.raft.Shutdown().Error())
	}
	return fmt.Errorf("raft: open: %w", err)
}

func (r *Replica) logOpened() {
	o := r.options
	r.options.Logger.Info("replica opened", "group", o.Group, "replica", o.Self, "backend", "raft", "view", r.raft.CurrentTerm(),
		"checkpoint", o.Storage.snapshots.newestIndex(), "op", r.raft.LastIndex(), "durability", o.Durability.String(), "log", o.Storage.Log(),
		"lacks", r.reason)
}

// signalReadAck is called by readQuorum for each acknowledgement while a read waits. It does not block.
func (r *Replica) signalReadAck() { env.Notify(r.readAcked) }

// fail stops and immediately disconnects a replica that cannot continue safely. It does not block, and may be called
// from any goroutine of the library.
func (r *Replica) fail(cause error) {
	cause = r.options.Storage.pin.Explain(cause)
	r.mu.Lock()
	first := r.failure == nil
	if first {
		r.failure = cause
	}
	r.mu.Unlock()
	r.guard.halted.Store(true)
	if r.rpc != nil {
		r.rpc.disconnect()
	}
	if first {
		r.options.Logger.Error("replica stopped", "group", r.options.Group, "replica", r.options.Self, "error", cause)
	}
	r.stop()
}

// stop begins to stop the replica.
func (r *Replica) stop() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stopOnce.Do(func() { close(r.stopping) })
}

// beginCall registers a call that shutdown must wait for; the caller must call running.Done. It fails if the replica is
// stopping.
func (r *Replica) beginCall() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	select {
	case <-r.stopping:
		return newClosedError(r.failure)
	default:
		r.running.Add(1)
		return nil
	}
}

// failed returns why the replica has stopped by itself, or nil.
func (r *Replica) failed() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.failure
}

// closedError returns the error for calls to a stopping replica.
func (r *Replica) closedError() error { return newClosedError(r.failed()) }

// stopErr returns closedError if the replica is stopping, and otherwise nil.
func (r *Replica) stopErr() error {
	select {
	case <-r.stopping:
		return r.closedError()
	default:
		return nil
	}
}

// shutdown waits for stop, completes all pending calls, and then shuts the library down. The library's Shutdown alone
// would never complete the futures of entries that are committed but not applied. So the log first rejects all writes,
// which makes the library step down, fail its uncommitted futures and apply what is committed.
func (r *Replica) shutdown() {
	defer close(r.stopped)
	<-r.stopping
	cause := r.closedError()
	r.queue.close(cause)
	r.checkpointWaiters.close(cause)
	r.stale.close(cause)
	r.rpc.disconnect()
	r.guard.halted.Store(true)
	_ = r.raft.Barrier(0).Error() // fails, but only after all earlier futures have completed
	r.running.Wait()
	r.failReads(r.reads.close(cause), cause)
	_ = r.raft.Shutdown().Error() // it waits, and returns no useful error
	r.rpc.stop()
	r.guard.writer.close()
	r.workers.Wait()
}

// Close implements replication.Replicator. It must not be called from a callback or from the state machine.
func (r *Replica) Close() error {
	r.closing.Do(func() {
		r.stop()
		<-r.stopped
		var err error
		if failure := r.failed(); (failure == nil || errors.Is(failure, ErrReplaced)) && !r.lostLog.recovering() {
			err = r.options.Storage.pin.Explain(r.options.Storage.saveClean())
		}
		r.closeErr = errors.Join(err, r.options.Storage.Close())
		close(r.events)
		close(r.closed)
	})
	<-r.closed
	return r.closeErr
}

// Events implements replication.Replicator.
func (r *Replica) Events() <-chan replication.Event { return r.events }

// Status implements replication.Replicator. Applied includes operations that the state machine may still be
// executing.
func (r *Replica) Status() replication.Status {
	o := r.options
	_, leader := r.raft.LeaderWithID()
	members := r.Membership()
	status := replication.Status{
		Group: o.Group, Replica: o.Self, Protocol: r.protocol(replicaID(leader)),
		View: replication.ViewNumber(r.raft.CurrentTerm()), Primary: replicaID(leader),
		Op: replication.OpNumber(r.raft.LastIndex()), Commit: replication.OpNumber(r.raft.CommitIndex()), Applied: replication.OpNumber(r.raft.AppliedIndex()),
		Checkpoint: replication.OpNumber(o.Storage.snapshots.newestIndex()), Epoch: members.Epoch, Members: members.IDs(),
		Backend: "raft", Durability: o.Durability.String(), Log: o.Storage.Log(), Failure: r.failed(), Counters: r.counters.all(),
	}
	if view := replication.ViewNumber(r.leading.Load()); view != 0 {
		status.Leading, status.View, status.Primary = true, view, o.Self
	}
	if status.Primary == o.Self && status.Protocol != "stopped" {
		status.Role = replication.RolePrimary
	}
	if r.lostLog.recovering() {
		status.Reason = r.reason
	} else if full := r.rpc.space.full(); full != nil && status.Failure == nil {
		status.Reason = full.Error()
	}
	status.Counters["fsyncs"] = o.Storage.Syncs()
	status.Counters["log_retained_bytes"] = r.retained()
	_, status.Counters["lag"] = r.commitLag()
	return status
}

// retained returns how much more of the log is kept for followers that restore a snapshot.
func (r *Replica) retained() uint64 {
	_, previous := r.options.Storage.snapshots.indexes()
	return r.guard.retention.bytes(previous)
}

// protocol returns the state of the replica, in the terms of the contract.
func (r *Replica) protocol(leader replication.ReplicaID) string {
	switch {
	case r.stopErr() != nil:
		return "stopped"
	case !r.isMember():
		return r.nonMemberProtocol() // a replica that has left does not recover
	case r.lostLog.recovering():
		return "recovering"
	case !r.isVoter():
		return "transitioning" // a member that does not vote yet
	case r.transferring.Load():
		return "transferring"
	case r.raft.State() == hraft.Candidate || leader == 0:
		return "view-change"
	case r.awaitsSnapshot():
		return "transferring"
	default:
		return "normal"
	}
}
