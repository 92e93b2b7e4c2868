package vr

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr/core"
)

// owner is the one goroutine that uses the core and, except for the entry writer, calls the storage's Write. Input
// that arrives while it is busy waits in the mailbox. The executor runs the state machine.
type owner struct {
	*Replica
	core *core.Replica

	// given is the last operation given to the state machine; checkpointed is the newest durable checkpoint.
	given, checkpointed core.OpNumber
	checkpointSize      uint64 // its bytes, if this replica has written it since it was opened; or 0
	givenBytes          int    // since the newest snapshot was taken
	view                core.ViewNumber
	seen                core.ReplicaStatus // the core's status at the last observe

	pending pendings
	reads   map[uint64][]read // by the core's token
	token   uint64
	stale   map[uint64]*staleRead // by the core's token
	handing *handover             // the caller of the present handover
	// changing is the caller of the proposed reconfiguration.
	changing *reconfiguration

	behind   entryWriter
	written  uint64 // batches that the entry writer has written, as far as the owner knows
	executor *executor
	ahead    AheadSender // nil: the transport does not have this method
	lag      lag
	aged     uint64 // the last published time that the state is as of
	room     room

	job     jobKind               // what runs now
	wanted  *core.FetchCheckpoint // to be fetched when no job runs
	resting int                   // ticks until the next attempt to write a checkpoint
	// damaged: the storage was damaged, and the replacement for the log is not complete yet. renewing: the checkpoint
	// was damaged, and a new one is to be written.
	damaged, renewing bool
	ended             bool           // finish has begun
	writing           []chan<- error // callers of Checkpoint that the present job will answer
	writingAt         core.OpNumber  // of the newest snapshot
	asking            []chan<- error // callers of Checkpoint that the next job will answer

	// Reused memory.
	taken    work // what the present turn is about
	payloads [][]byte
	// The functions for the core, made once and not for each turn.
	calls    func()
	stepping func(m *core.Message, before core.ProtocolState, err error)
}

func newOwner(r *Replica, machine *core.Replica, loaded Loaded) *owner {
	ahead, _ := r.options.Transport.(AheadSender)
	o := &owner{
		Replica: r, core: machine, ahead: ahead, executor: newExecutor(r), given: loaded.Checkpoint.Op, checkpointed: loaded.Checkpoint.Op, view: loaded.HardState.View,
		damaged: len(loaded.Damage) > 0, reads: map[uint64][]read{}, stale: map[uint64]*staleRead{}, seen: core.ReplicaStatus{View: loaded.HardState.View},
	}
	o.calls, o.stepping = func() { o.call(&o.taken) }, o.stepped
	return o
}

// run drives the core until Close, or until a failure after which the replica must not continue.
func (o *owner) run() {
	defer close(o.stopped)
	guard("a callback", o.loop, o.finish)
}

func (o *owner) loop() {
	o.jobs.Go(o.env, o.executor.run)
	// All replicas of a process tick at the same moments, which wakes the process once and not once for each.
	began, interval := o.env.Now(), o.options.TickInterval
	wait := interval - time.Duration(began.UnixNano()%int64(interval))
	due := began.Add(wait)
	ticker := o.env.AfterFunc(wait, func() { o.mailbox.note(func(w *work) { w.ticked = true }) })
	defer ticker.Stop()
	o.observe(ownRestart)
	err := o.turn()
	for err == nil {
		env.Receive(o.background, o.env, o.mailbox.wake)
		env.Yield(o.env) // callers that were just answered may submit again, into the same batch
		o.taken = o.mailbox.take(o.taken)
		if o.background.Err() != nil { // it closes; what has failed because of that is of no interest
			o.core.PersistCommit()
			err = o.carryOutAll(core.In{})
			o.refuseWork(&o.taken, replication.ErrClosed)
			break
		}
		if o.taken.ticked {
			now := o.env.Now()
			due = due.Add(now.Sub(due).Truncate(o.options.TickInterval) + o.options.TickInterval) // missed ticks are left out
			ticker.Reset(due.Sub(now))
		}
		err = o.turn()
		o.taken.clear()
		o.publish()
	}
	o.finish(err)
}

// turn gives the core everything that has arrived, carries out what comes of it, and starts a checkpoint when one is
// due.
func (o *owner) turn() error {
	taken := &o.taken
	if err := o.hear(taken); err != nil {
		o.refuseWork(taken, stoppedBy(err))
		return err
	}
	// The clock is read after all this input has arrived, and before the core sees any of it.
	in := core.In{
		Now: o.clock(), Messages: o.withRoom(taken.messages), Stepped: o.stepping, Ticked: taken.ticked,
		Calls: o.calls,
	}
	for {
		if err := o.carryOutAll(in); err != nil {
			return err
		}
		o.observe(higherView)
		if err := o.core.Failure(); err != nil {
			return err
		}
		if err := o.startJob(); err != nil || !o.core.HasReady() {
			return err
		}
		in = core.In{}
	}
}

// hear handles the results of the goroutines that work for the owner.
func (o *owner) hear(taken *work) error {
	if taken.damage != nil {
		o.checkpointDamaged(taken.damage)
	}
	err := taken.failure
	if err == nil {
		err = o.wrote()
	}
	if err == nil && taken.finished != nil {
		err = o.jobFinished(taken.finished)
	}
	return err
}

// call makes the calls that wait, after the messages and the tick.
func (o *owner) call(taken *work) {
	if taken.ticked {
		o.resting = max(o.resting-1, 0)
		o.tickRoom()
		o.observe(primaryLost)
		o.passOn()
	}
	o.askCheckpoints(taken.checkpoints)
	o.propose(taken.proposals)
	o.askReads(taken.reads)
	o.askStale(taken.stale)
	o.handOver(taken.handovers)
	o.reconfigure(taken.reconfigurations)
}

// carryOutAll runs turns until the core has nothing more to do.
func (o *owner) carryOutAll(in core.In) error {
	var ready core.Ready
	in.Written = o.written
	for o.core.Process(&in, &ready) {
		o.observe(higherView)
		if err := o.carryOut(&ready); err != nil {
			return err
		}
		in = core.In{Written: o.written}
	}
	return nil
}

// carryOut carries out a Ready in its order. What must be announced only after an operation is applied goes to the
// executor, behind the operation.
func (o *owner) carryOut(ready *core.Ready) error {
	if ready.Contacts != nil {
		o.options.Transport.Reach(ready.Contacts)
	}
	o.answerStale(ready.StaleReads)
	o.send(ready.Messages)
	if err := o.persist(ready); err != nil {
		return err
	}
	if ready.FetchCheckpoint != nil && o.job != jobFetches {
		// While a fetch runs, another one need not be remembered: the core asks anew when it ends.
		o.wanted = ready.FetchCheckpoint
	}
	if err := o.apply(ready.Committed); err != nil {
		return err
	}
	o.answerReads(ready.Reads)
	for _, dropped := range ready.Dropped {
		o.answerUnknown(o.pending.takeRange(dropped.First, dropped.Last), errDropped)
	}
	if ready.Leadership != nil {
		o.reportLeadership(*ready.Leadership)
	}
	if ready.Handover != nil {
		o.answerHandover(ready.Handover)
	}
	if ready.Membership != nil {
		o.enter(ready.Membership)
	}
	if ready.Reconfiguration != nil {
		o.answerReconfiguration(ready.Reconfiguration)
	}
	return nil
}

// send sends messages. A PREPARE for all backups is encoded once.
func (o *owner) send(messages []core.Outgoing) {
	var last *core.Message
	var payload []byte
	for i := range messages {
		m := &messages[i].Message
		if last == nil || !sameContent(last, m) {
			last, payload = m, encodeMessage(m)
		}
		o.counters.sent.add(m.Kind, len(payload))
		o.counters.countGrant(m)
		o.traceMessage(TraceSent, m, nil)
		if o.ahead != nil && isSignOfLife(m.Kind) && !messages[i].InOrder {
			o.ahead.SendAhead(m.To, payload)
		} else {
			o.options.Transport.Send(m.To, payload)
		}
	}
}

// withRoom drops the messages with operations for which there is no room: not on the disk, or, at a backup whose state
// machine is too far behind, not in memory. The log then falls behind as well, and the sender repeats them.
func (o *owner) withRoom(messages []core.Message) []core.Message {
	full := len(messages) > 0 && o.executor.isFull(executorBytesMax)
	return slices.DeleteFunc(messages, func(m core.Message) bool {
		drop := full && o.isMore(&m) || o.lacksRoomFor(&m)
		if drop {
			o.counters.messagesDropped.Add(1)
		}
		return drop
	})
}

// isMore reports whether a message brings a backup operations to apply.
func (o *owner) isMore(m *core.Message) bool {
	return o.seen.Status == core.StatusNormal && (m.Kind == core.KindPrepare || m.Kind == core.KindNewState)
}

// isSignOfLife reports whether replicas use such a message to detect each other's failure: it must not wait in a
// queue.
func isSignOfLife(kind core.Kind) bool {
	switch kind {
	case core.KindCommit, core.KindCommitOK, core.KindStartViewChange, core.KindProbe, core.KindProbeOK:
		return true
	default:
		return false
	}
}

// persist makes the Ready durable, or gives it to the entry writer if it is deferred.
func (o *owner) persist(ready *core.Ready) error {
	nothing := ready.Batch().Empty()
	switch {
	case ready.Deferrable:
		o.writeBehind(Batch(ready.Batch()))
		return nil
	case nothing && !ready.MustSync:
		return nil
	}
	if err := o.awaitWrites(); err != nil || nothing {
		return err
	}
	began := o.env.Now()
	if err := o.options.Storage.Write(Batch(ready.Batch())); err != nil {
		return fmt.Errorf("vr: write: %w", err)
	}
	if ready.MustSync {
		o.counters.durableWrites.Add(o.env.Now().Sub(began))
		o.trace(TraceEvent{Kind: TraceDurable, Durable: o.seen.Op})
	}
	o.counters.entriesPersisted.Add(uint64(len(ready.Entries)))
	return nil
}

// apply gives the executor committed entries. A RECONFIGURATION is not for the state machine, whose op-numbers skip
// it.
func (o *owner) apply(entries []core.Entry) error {
	for len(entries) > 0 {
		run := 0
		for run < min(len(entries), applyMax) && entries[run].Kind == core.EntryOperation {
			run++
		}
		if run == 0 {
			op := entries[0].Op
			o.given, run = op, 1
			o.executor.give(task{what: "a change of the members", run: func() error { o.applied.Store(uint64(op)); return nil }, superfluous: true})
		} else if err := o.applyRun(entries[:run]); err != nil {
			return err
		}
		entries = entries[run:]
	}
	return nil
}

// applyRun gives the executor a contiguous run of operations, with the callers that proposed them here.
func (o *owner) applyRun(entries []core.Entry) error {
	size := 0
	for i := range entries {
		if want := o.given + 1 + core.OpNumber(i); entries[i].Op != want {
			return fmt.Errorf("vr: broken invariant: operation %d is committed where %d is to be applied", entries[i].Op, want)
		}
		size += len(entries[i].Payload)
	}
	o.given = entries[len(entries)-1].Op
	o.givenBytes += size
	run := &applying{Replica: o.Replica, entries: entries, callers: o.callersOf(entries)}
	o.executor.give(task{what: "Apply", run: run.run, drop: run.drop, bytes: size + len(entries)*entryBytes, superfluous: true})
	return nil
}

// publish updates what Status returns.
func (o *owner) publish() {
	status := o.core.Status()
	if status.View != o.view {
		o.options.Logger.Info("view", "group", o.options.Group, "replica", o.options.Self, "view", status.View, "status", status.Status.String(),
			"primary", status.Primary)
		o.view = status.View
	}
	if o.status.Status == core.StatusRecovering && status.Status != core.StatusRecovering {
		o.repaired(&status)
	}
	o.publishAge()
	o.mu.Lock()
	defer o.mu.Unlock()
	o.status, o.lease = status, o.core.HoldsLease()
	if o.membership.Members == nil || o.membership.Epoch != uint64(status.Epoch) {
		o.membership = describeMembership(o.core.Membership())
	}
}

// finish ends the replica's part in the group and answers all callers. If err is not nil, the replica has failed for
// good.
func (o *owner) finish(err error) {
	if o.ended {
		return // a caller's function ended the goroutine, and all callers have been answered
	}
	o.ended = true
	refusal := replication.ErrClosed
	if err != nil {
		refusal = stoppedBy(err)
		o.options.Logger.Error("replica stopped", "group", o.options.Group, "replica", o.options.Self, "failure", err)
	}
	rest := o.mailbox.close(refusal)
	o.options.Transport.Receive(nil)
	o.options.Transport.ServeCheckpoints(nil)
	o.cancel()
	o.serving.close()
	o.mu.Lock()
	o.failure, o.lease = err, false
	o.mu.Unlock()
	failed := err != nil
	if !failed {
		err = errClosing
	} else {
		o.trace(TraceEvent{Kind: TraceStopped, Err: err})
	}
	each([]func(){
		func() { o.refuseWork(&rest, refusal) },
		func() { o.executor.end(failed, err) },
		func() { o.answerUnknown(o.pending.takeAll(), err) },
		func() { each(slices.Concat(inOrder(o.reads)...), func(r read) { r.done(refusal) }) },
		func() { o.endRest(refusal) },
	}, func(step func()) { step() })
}

// endRest answers the callers that wait on a channel.
func (o *owner) endRest(refusal error) {
	o.asOf.Store(nil)
	for _, asked := range inOrder(o.stale) {
		asked.done <- staleAnswer{err: refusal}
	}
	for _, done := range append(o.writing, o.asking...) {
		done <- refusal
	}
	o.leadership.report(o.Replica, replication.Event{View: replication.ViewNumber(o.view)}, o.leadership.next())
}

// inOrder returns what waits, the oldest first.
func inOrder[T any](waiting map[uint64]T) []T {
	ordered := make([]T, 0, len(waiting))
	for _, token := range slices.Sorted(maps.Keys(waiting)) {
		ordered = append(ordered, waiting[token])
	}
	return ordered
}

// refuseWork answers requests that were never begun; they certainly did not happen.
func (o *owner) refuseWork(rest *work, refusal error) {
	for _, done := range rest.checkpoints {
		done <- refusal
	}
	o.refuseHandovers(rest.handovers, refusal)
	o.refuseStale(rest.stale, refusal)
	o.refuseReconfigurations(rest.reconfigurations, refusal)
	defer each(rest.reads, func(r read) { r.done(refusal) })
	each(rest.proposals, func(p proposal) { p.done(replication.Result{Err: refusal}) })
}

// stoppedBy returns the error for callers of a failed replica; it guarantees that nothing happened.
func stoppedBy(err error) error { return fmt.Errorf("%w: %w", replication.ErrClosed, err) }
