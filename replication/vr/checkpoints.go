package vr

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/parts/rows"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr/core"
)

// noSpaceBackoff is the delay before a checkpoint that failed for lack of space is retried. Calls of Checkpoint do not
// wait for it.
const noSpaceBackoff = 10 * time.Second

// jobKind is the kind of the background job. Only one job runs at a time, so each checkpoint is newer than the last.
type jobKind uint8

const (
	jobNone jobKind = iota
	jobWrite
	jobFetch
	jobRestore
)

// jobResult is the result of a background job, which writes, fetches or restores a checkpoint.
type jobResult struct {
	meta    core.CheckpointMeta
	fetched bool
	// restored means that the state machine has been restored from the fetched checkpoint.
	restored bool
	from     core.ReplicaID // the replica that it was fetched from
	// peerErr is a failure of the peer or the connection, after which the core retries. err is a failure of the local
	// storage or state machine, after which the replica stops.
	peerErr, err error
	size         uint64 // of the state that was written or, with files, of the head
}

// queueCheckpointCalls queues callers of Checkpoint, whose checkpoint must include everything applied so far.
func (l *eventLoop) queueCheckpointCalls(callers []chan<- error) {
	for _, done := range callers {
		if l.dispatched == l.checkpointed || l.options.isWitness() {
			done <- nil
		} else {
			l.nextCheckpointWaiters = append(l.nextCheckpointWaiters, done)
		}
	}
}

// recheckCheckpointCalls completes the queued calls of Checkpoint that the newest checkpoint satisfies, although it was
// started before them.
func (l *eventLoop) recheckCheckpointCalls() {
	waiters := l.nextCheckpointWaiters
	l.nextCheckpointWaiters = nil
	l.queueCheckpointCalls(waiters)
}

// startJob starts the next background job, if none is running. A fetch has priority, because the replica is useless to
// its group without that checkpoint.
func (l *eventLoop) startJob() error {
	l.skipApplying()
	if l.job != jobNone {
		l.unthrottleIfUrgent()
		return nil
	}
	if wanted := l.pendingFetch; wanted != nil {
		l.pendingFetch = nil
		if wanted.Meta.Op <= l.dispatched || l.checkpointBackoff > 0 {
			l.core.CheckpointFailed() // it is no longer needed, or there is no space for it
			return nil
		}
		l.job = jobFetch
		l.counters.fetchesBegun.Add(1)
		l.trace(TraceEvent{Kind: TraceFetch, From: wanted.From, Checkpoint: wanted.Meta})
		l.options.Logger.Info("fetching a checkpoint", "group", l.options.Group, "replica", l.options.Self, "from", wanted.From, "op", wanted.Meta.Op)
		l.jobs.Go(l.env, l.fetchJob(wanted))
		return nil
	}
	to := l.checkpointOp()
	since := uint64(to - l.checkpointed)
	due := l.checkpointBackoff == 0 && (l.rewriteCheckpoint || l.options.isWitness() ||
		since >= l.checkpointEvery() || l.dispatchedBytes >= l.options.CheckpointBytes)
	if since == 0 && !l.rewriteCheckpoint || len(l.nextCheckpointWaiters) == 0 && !due {
		return nil
	}
	meta, ok := l.core.MetaAt(to)
	if !ok && to < l.core.Membership().Op {
		return nil // a leaving replica that lacks the end of a past epoch cannot checkpoint before it
	}
	if !ok {
		return fmt.Errorf("vr: broken invariant: operation %d is applied and not in the log", to)
	}
	l.holdInterval.add(since, l.dispatchedBytes)
	l.job, l.dispatchedBytes, l.rewriteCheckpoint = jobWrite, 0, false
	l.counters.checkpointsBegun.Add(1)
	l.checkpointWaiters, l.nextCheckpointWaiters, l.snapshotOp = l.nextCheckpointWaiters, nil, to
	l.unthrottled.Store(false)
	l.unthrottleIfUrgent()
	// The snapshot is queued behind all dispatched entries, so it has the state at exactly that operation.
	l.executor.enqueue(task{method: "Snapshot", run: func() error { return l.beginCheckpoint(meta) }})
	return nil
}

// checkpointEvery returns after how many operations the next checkpoint is due.
func (l *eventLoop) checkpointEvery() uint64 {
	if uint64(l.dispatchedBytes) < l.checkpointSize {
		return max(l.options.CheckpointEvery, l.options.CheckpointEveryMax)
	}
	return l.options.CheckpointEvery
}

// beginCheckpoint takes a snapshot and starts a job that writes it while later operations are applied.
func (r *Replica) beginCheckpoint(meta core.CheckpointMeta) error {
	snapshot, err := r.options.StateMachine.Snapshot()
	if err == nil && snapshot == nil {
		err = errors.New("it returned neither a snapshot nor an error")
	}
	if err != nil {
		return fmt.Errorf("%w: snapshot at operation %d: %w", errStateMachine, meta.Op, err)
	}
	r.jobs.Go(r.env, func() {
		job := jobResult{meta: meta}
		guard("WriteTo or Release of a snapshot", func() { job.size, job.err = r.writeCheckpoint(meta, snapshot) },
			func(err error) { r.finishJob(jobResult{meta: meta, err: err}) })
		r.finishJob(job)
	})
	return nil
}

// finishJob reports the result of the background job.
func (r *Replica) finishJob(job jobResult) {
	r.mailbox.post(func(w *work) { w.finished = &job })
}

// fetchJob returns the job that fetches a checkpoint.
func (l *eventLoop) fetchJob(wanted *core.FetchCheckpoint) func() {
	members := l.core.Membership()
	contacts := core.Membership{Members: l.core.Contacts()}
	above, others := l.dispatched, slices.DeleteFunc(contacts.IDs(), members.IsWitness)
	return func() {
		if l.options.isWitness() {
			l.finishJob(l.adoptPosition(wanted))
		} else {
			l.finishJob(l.fetchCheckpoint(wanted, others, above))
		}
	}
}

// writeCheckpoint runs on the job's goroutine. It returns the bytes that the next checkpoint has to write again: the
// state or, with files, the head.
func (r *Replica) writeCheckpoint(meta core.CheckpointMeta, snapshot replication.Snapshot) (size uint64, err error) {
	defer snapshot.Release()
	size, asFiles, err := r.writeFiles(meta, snapshot)
	if !asFiles {
		size, err = r.writeStream(meta, snapshot)
	}
	if err != nil {
		return 0, fmt.Errorf("vr: checkpoint at operation %d: %w", meta.Op, err)
	}
	return size, nil
}

// writeStream writes a checkpoint without files.
func (r *Replica) writeStream(meta core.CheckpointMeta, snapshot replication.Snapshot) (size uint64, err error) {
	writer, err := r.options.Storage.CreateCheckpoint(meta)
	if err != nil {
		return 0, err
	}
	state := r.newWriteThrottle().wrap(writer)
	if _, err = snapshot.WriteTo(state); err == nil {
		err = writer.Commit()
	}
	if err != nil {
		return 0, errors.Join(err, writer.Abort())
	}
	return state.size, nil
}

// jobFinished handles the result of a background job.
func (l *eventLoop) jobFinished(job *jobResult) error {
	l.job = jobNone
	l.skipApplying()
	switch {
	case errors.Is(job.err, ErrNoSpace):
		l.backOffCheckpoints(job)
		return nil
	case errors.Is(job.err, rows.ErrClosed) && !job.fetched: // a shard server is closed before its replica
		l.abandonCheckpoint(job)
		return nil
	case job.err != nil:
		return job.err
	case job.restored:
		return nil
	case !job.fetched:
		l.counters.checkpoints.Add(1)
		l.checkpointed, l.checkpointSize = job.meta.Op, job.size
		l.retainAbove(l.checkpointServer.advance(job.meta.Op, l.takeHoldInterval()))
		l.core.CheckpointCreated(job.meta)
		l.observe(overtaken)
		l.publish() // callers of Checkpoint must find the new checkpoint in the status
		for _, done := range l.checkpointWaiters {
			done <- nil
		}
		l.checkpointWaiters = nil
		l.recheckCheckpointCalls()
		return nil
	case job.peerErr != nil:
		l.options.Logger.Warn("checkpoint not fetched", "group", l.options.Group, "replica", l.options.Self, "reason", job.peerErr)
		l.counters.fetchesFailed.Add(1)
		l.trace(TraceEvent{Kind: TraceFetchFailed, Err: job.peerErr})
		l.core.CheckpointFailed()
		return nil //nolint:nilerr // the peer failed, not this replica
	}
	l.counters.fetches.Add(1)
	l.trace(TraceEvent{Kind: TraceFetched, Checkpoint: job.meta})
	l.checkpointed = job.meta.Op
	if job.meta.Op <= l.dispatched {
		// Entries have arrived by another path meanwhile, and the state is already past the checkpoint.
		l.core.CheckpointFailed()
		return nil
	}
	l.core.ResumeFrom(job.from)
	l.archive.declined = nil
	l.install(job.meta)
	return nil
}

// backOffCheckpoints abandons a checkpoint that the disk has no space for, and delays the next attempt. The replica
// keeps running; otherwise replicas with equal disks would all stop together.
func (l *eventLoop) backOffCheckpoints(job *jobResult) {
	l.options.Logger.Error("no space left for a checkpoint; the log grows until space is freed", "group", l.options.Group, "replica", l.options.Self,
		"op", job.meta.Op, "error", job.err)
	l.abandonCheckpoint(job)
}

// abandonCheckpoint reports a failed job to those that wait for it, and delays the next one.
func (l *eventLoop) abandonCheckpoint(job *jobResult) {
	l.checkpointBackoff = max(1, int(noSpaceBackoff/l.options.TickInterval))
	if job.fetched {
		l.counters.fetchesFailed.Add(1)
		l.trace(TraceEvent{Kind: TraceFetchFailed, Err: job.err})
		l.core.CheckpointFailed()
		return
	}
	for _, done := range l.checkpointWaiters {
		done <- job.err
	}
	l.checkpointWaiters = nil
}

// install restores the state machine from a fetched, durable checkpoint. Meanwhile the replica keeps accepting the
// entries after the checkpoint, while others still have them. Committed entries queue behind the Restore.
func (l *eventLoop) install(meta core.CheckpointMeta) {
	l.job = jobRestore // no other checkpoint may replace this one before it is read
	l.dispatched, l.dispatchedBytes = meta.Op, 0
	l.restoring.Store(true)
	l.executor.replace(task{method: "Restore", run: func() error { return l.restoreFetched(meta) }}, errDropped)
	// The checkpoint does not show whether it includes this replica's pending proposals.
	l.failUnknown(l.pending.takeRange(0, meta.Op), errDropped)
	l.core.CheckpointInstalled(meta)
	l.observe(overtaken)
	l.recheckCheckpointCalls()
}

// restoreFetched is the part of install that runs on the executor.
func (r *Replica) restoreFetched(meta core.CheckpointMeta) error {
	if err := r.restore(meta); err != nil {
		return err
	}
	r.applied.Store(uint64(meta.Op))
	r.restoring.Store(false)
	r.finishJob(jobResult{meta: meta, restored: true})
	return nil
}

func (r *Replica) reportDamage(err error) {
	if errors.Is(err, ErrDamaged) {
		r.mailbox.post(func(w *work) { w.damage = err })
	}
}
