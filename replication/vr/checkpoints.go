package vr

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr/core"
)

// checkpointRest is the pause after a checkpoint that the disk had no space for. Calls of Checkpoint do not wait for
// it.
const checkpointRest = 10 * time.Second

// jobKind is the kind of the background job. Only one runs at a time, so that each checkpoint is newer than the one
// before.
type jobKind uint8

const (
	jobNone jobKind = iota
	jobWrites
	jobFetches
	jobRestores
)

// finishedJob is the result of a background job: a checkpoint of this replica was written, or one of another replica
// was fetched.
type finishedJob struct {
	meta    core.CheckpointMeta
	fetched bool
	// restored: the state machine has the state of the fetched checkpoint.
	restored bool
	from     core.ReplicaID // the replica that it was fetched from
	// missed: the peer or the connection to it failed, and the core asks again. err: this replica's own storage or
	// state machine failed, and the replica stops.
	missed, err error
	size        uint64 // bytes that were written
}

// askCheckpoints accepts callers of Checkpoint. Their checkpoint must include everything that is applied now.
func (o *owner) askCheckpoints(callers []chan<- error) {
	for _, done := range callers {
		if o.given == o.checkpointed || o.options.isWitness() {
			done <- nil
		} else {
			o.asking = append(o.asking, done)
		}
	}
}

// askAgain answers callers of Checkpoint for whom the checkpoint that has just become durable is new enough, although
// it was begun before they asked.
func (o *owner) askAgain() {
	asking := o.asking
	o.asking = nil
	o.askCheckpoints(asking)
}

// startJob starts the next background job, if none runs. Fetching a checkpoint comes first: without it this replica
// is of no use to the group.
func (o *owner) startJob() error {
	o.passOver()
	if o.job != jobNone {
		o.hurry()
		return nil
	}
	if wanted := o.wanted; wanted != nil {
		o.wanted = nil
		if wanted.Meta.Op <= o.given || o.resting > 0 {
			o.core.CheckpointFailed() // it is not needed any more, or there is no space for it
			return nil
		}
		o.job = jobFetches
		o.counters.fetchesBegun.Add(1)
		o.trace(TraceEvent{Kind: TraceFetch, From: wanted.From, Checkpoint: wanted.Meta})
		o.options.Logger.Info("fetching a checkpoint", "group", o.options.Group, "replica", o.options.Self, "from", wanted.From, "op", wanted.Meta.Op)
		o.jobs.Go(o.env, o.fetching(wanted))
		return nil
	}
	to := o.checkpointTo()
	since := uint64(to - o.checkpointed)
	due := o.resting == 0 && (o.renewing || o.options.isWitness() || since >= o.checkpointEvery() || o.givenBytes >= o.options.CheckpointBytes)
	if since == 0 && !o.renewing || len(o.asking) == 0 && !due {
		return nil
	}
	meta, ok := o.core.MetaAt(to)
	if !ok && to < o.core.Membership().Op {
		return nil // the replica is leaving and lacks the end of a past epoch: it will have no checkpoint before that
	}
	if !ok {
		return fmt.Errorf("vr: broken invariant: operation %d is applied and not in the log", to)
	}
	o.job, o.givenBytes, o.renewing = jobWrites, 0, false
	o.counters.checkpointsBegun.Add(1)
	o.writing, o.asking, o.writingAt = o.asking, nil, to
	o.hurries.Store(false)
	o.hurry()
	// The snapshot waits behind all entries given so far, so it has the state at exactly that operation.
	o.executor.give(task{what: "Snapshot", run: func() error { return o.beginCheckpoint(meta) }})
	return nil
}

// checkpointEvery returns after how many operations the next checkpoint is due.
func (o *owner) checkpointEvery() uint64 {
	if uint64(o.givenBytes) < o.checkpointSize {
		return max(o.options.CheckpointEvery, o.options.CheckpointEveryMax)
	}
	return o.options.CheckpointEvery
}

// beginCheckpoint takes a snapshot and starts a job that writes it during later operations.
func (r *Replica) beginCheckpoint(meta core.CheckpointMeta) error {
	snapshot, err := r.options.StateMachine.Snapshot()
	if err == nil && snapshot == nil {
		err = errors.New("it returned neither a snapshot nor an error")
	}
	if err != nil {
		return fmt.Errorf("%w: snapshot at operation %d: %w", errStateMachine, meta.Op, err)
	}
	r.jobs.Go(r.env, func() {
		job, before := finishedJob{meta: meta}, r.counters.checkpointBytes.Load()
		guard("WriteTo or Release of a snapshot", func() { job.err = r.writeCheckpoint(meta, snapshot) }, func(gone error) { r.finishJob(finishedJob{meta: meta, err: gone}) })
		job.size = r.counters.checkpointBytes.Load() - before
		r.finishJob(job)
	})
	return nil
}

// finishJob reports the result of the background job.
func (r *Replica) finishJob(job finishedJob) {
	r.mailbox.note(func(w *work) { w.finished = &job })
}

// fetching returns the job that fetches a checkpoint.
func (o *owner) fetching(wanted *core.FetchCheckpoint) func() {
	members := o.core.Membership()
	above, others := o.given, slices.DeleteFunc(memberIDs(o.core.Contacts()), members.IsWitness)
	return func() {
		if o.options.isWitness() {
			o.finishJob(o.takePlace(wanted))
		} else {
			o.finishJob(o.fetchCheckpoint(wanted, others, above))
		}
	}
}

// writeCheckpoint runs on the job's goroutine.
func (r *Replica) writeCheckpoint(meta core.CheckpointMeta, snapshot replication.Snapshot) error {
	defer snapshot.Release()
	writer, err := r.options.Storage.CreateCheckpoint(meta)
	if err != nil {
		return fmt.Errorf("vr: checkpoint at operation %d: %w", meta.Op, err)
	}
	if _, err = snapshot.WriteTo(r.newUnhurriedWriter(writer)); err == nil {
		err = writer.Commit()
	}
	if err != nil {
		return errors.Join(fmt.Errorf("vr: checkpoint at operation %d: %w", meta.Op, err), writer.Abort())
	}
	return nil
}

// jobFinished handles the result of a background job.
func (o *owner) jobFinished(job *finishedJob) error {
	o.job = jobNone
	o.passOver()
	switch {
	case errors.Is(job.err, ErrNoSpace):
		o.rest(job)
		return nil
	case job.err != nil:
		return job.err
	case job.restored:
		return nil
	case !job.fetched:
		o.counters.checkpoints.Add(1)
		o.checkpointed, o.checkpointSize = job.meta.Op, job.size
		o.core.RetainAbove(o.serving.replaced(job.meta.Op))
		o.core.CheckpointCreated(job.meta)
		o.observe(overtaken)
		o.publish() // callers of Checkpoint must find the new checkpoint in the status
		for _, done := range o.writing {
			done <- nil
		}
		o.writing = nil
		o.askAgain()
		return nil
	case job.missed != nil:
		o.options.Logger.Warn("checkpoint not fetched", "group", o.options.Group, "replica", o.options.Self, "reason", job.missed)
		o.counters.fetchesFailed.Add(1)
		o.trace(TraceEvent{Kind: TraceFetchFailed, Err: job.missed})
		o.core.CheckpointFailed()
		return nil //nolint:nilerr // the peer failed, not this replica
	}
	o.counters.fetches.Add(1)
	o.trace(TraceEvent{Kind: TraceFetched, Checkpoint: job.meta})
	o.checkpointed = job.meta.Op
	if job.meta.Op <= o.given {
		// Meanwhile entries arrived in another way, and the state is already beyond the checkpoint.
		o.core.CheckpointFailed()
		return nil
	}
	o.core.ResumeFrom(job.from)
	o.install(job.meta)
	return nil
}

// rest gives up a checkpoint that the disk has no space for, and pauses. The log continues without it: otherwise
// replicas with equal disks would all stop together.
func (o *owner) rest(job *finishedJob) {
	o.resting = max(1, int(checkpointRest/o.options.TickInterval))
	o.options.Logger.Error("no space left for a checkpoint; the log grows until there is", "group", o.options.Group, "replica", o.options.Self,
		"op", job.meta.Op, "error", job.err)
	if job.fetched {
		o.counters.fetchesFailed.Add(1)
		o.trace(TraceEvent{Kind: TraceFetchFailed, Err: job.err})
		o.core.CheckpointFailed()
		return
	}
	for _, done := range o.writing {
		done <- job.err
	}
	o.writing = nil
}

// install replaces the state with the fetched one, which is durable. Meanwhile the replica continues: it accepts the
// entries after the checkpoint while others still have them, and committed ones wait behind the Restore.
func (o *owner) install(meta core.CheckpointMeta) {
	o.job = jobRestores // no other checkpoint may replace this one before it is read
	o.given, o.givenBytes = meta.Op, 0
	o.restoring.Store(true)
	o.executor.replace(task{what: "Restore", run: func() error { return o.restoreFetched(meta) }}, errDropped)
	// The state does not show whether the operations below it were this replica's own proposals.
	o.answerUnknown(o.pending.takeRange(0, meta.Op), errDropped)
	o.core.CheckpointInstalled(meta)
	o.observe(overtaken)
	o.askAgain()
}

// restoreFetched is the part of install that runs on the executor.
func (r *Replica) restoreFetched(meta core.CheckpointMeta) error {
	if err := r.restore(meta); err != nil {
		return err
	}
	r.applied.Store(uint64(meta.Op))
	r.restoring.Store(false)
	r.finishJob(finishedJob{meta: meta, restored: true})
	return nil
}

func (r *Replica) noteDamage(err error) {
	if errors.Is(err, ErrDamaged) {
		r.mailbox.note(func(w *work) { w.damage = err })
	}
}
