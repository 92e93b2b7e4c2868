package vr

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr/core"
)

// eventLoop is the only goroutine that uses the core and, apart from the entry writer, the only one that calls
// Storage.Write. Each step takes all input from the mailbox, passes it to the core, and handles the resulting Readies.
// The executor runs the state machine.
type eventLoop struct {
	*Replica
	core *core.Replica

	// dispatched is the last operation queued for the state machine; checkpointed is the newest durable checkpoint.
	dispatched, checkpointed core.OpNumber
	checkpointSize           uint64 // of its state or head, if this replica wrote it since Open; otherwise 0
	dispatchedBytes          int    // since the newest snapshot was taken
	holdInterval             holdInterval
	loggedView               core.ViewNumber
	observed                 core.ReplicaStatus // the core's status at the last observe

	pending         proposalQueue
	reads           map[uint64][]read // by the core's token
	token           uint64
	stale           map[uint64]*staleRead // by the core's token
	pendingHandover *handover             // the caller of the handover in progress
	// pendingReconfiguration is the caller of the proposed reconfiguration.
	pendingReconfiguration *reconfiguration

	writer        entryWriter
	written       uint64 // the entry writer's durable batches, as of the last pollWrites
	executor      *executor
	ahead         AheadSender // nil if the transport is not an AheadSender
	lag           applyLag
	publishedAsOf uint64 // the last value stored in Replica.asOf
	space         diskSpace
	archive       archive

	job               jobKind               // the running job
	pendingFetch      *core.FetchCheckpoint // to be fetched when no job runs
	checkpointBackoff int                   // ticks until the next attempt to write a checkpoint
	// damaged means that the stored log is damaged and not replaced yet. rewriteCheckpoint means that the checkpoint is
	// damaged and a new one is due.
	damaged, rewriteCheckpoint bool
	ended                      bool           // finish has begun
	checkpointWaiters          []chan<- error // callers of Checkpoint that wait for the running job
	snapshotOp                 core.OpNumber  // of the newest snapshot
	nextCheckpointWaiters      []chan<- error // callers of Checkpoint that wait for the next job

	// Reused memory.
	input    work // of the current step
	payloads [][]byte
	// Callbacks for core.In, allocated once.
	calls     func()
	onStepped func(m *core.Message, before core.ProtocolState, err error)
}

func newEventLoop(r *Replica, machine *core.Replica, loaded Loaded) *eventLoop {
	ahead, _ := r.options.Transport.(AheadSender)
	l := &eventLoop{
		Replica: r, core: machine, ahead: ahead, executor: newExecutor(r),
		dispatched: loaded.Checkpoint.Op, checkpointed: loaded.Checkpoint.Op, loggedView: loaded.HardState.View,
		damaged: len(loaded.Damage) > 0, reads: map[uint64][]read{}, stale: map[uint64]*staleRead{},
		observed: core.ReplicaStatus{View: loaded.HardState.View},
	}
	l.calls, l.onStepped = func() { l.makeCalls(&l.input) }, l.stepped
	l.updateArchive()
	return l
}

// run drives the core until Close, or until a failure after which the replica must not continue.
func (l *eventLoop) run() {
	defer close(l.stopped)
	guard("a callback", l.loop, l.finish)
}

func (l *eventLoop) loop() {
	l.jobs.Go(l.env, l.executor.run)
	ticks := newTicker(l.env, l.options.TickInterval, func() { l.mailbox.post(func(w *work) { w.ticked = true }) })
	defer ticks.timer.Stop()
	l.observe(ownRestart)
	err := l.step()
	for err == nil {
		env.Receive(l.background, l.env, l.mailbox.wake)
		env.Yield(l.env) // lets callers that just got a result submit again, into the same batch
		l.input = l.mailbox.take(l.input)
		if l.background.Err() != nil { // closing: ignore the failures that the cancellation has caused
			l.core.PersistCommit()
			err = l.processAll(core.In{})
			l.refuseWork(&l.input, replication.ErrClosed)
			break
		}
		l.takeTicks(ticks)
		err = l.step()
		l.input.clear()
		l.publish()
		l.scheduleTicks(ticks)
	}
	l.finish(err)
}

// step passes the input to the core, handles the resulting Readies, and starts a checkpoint if one is due.
func (l *eventLoop) step() error {
	input := &l.input
	if err := l.handleResults(input); err != nil {
		l.refuseWork(input, stoppedBy(err))
		return err
	}
	// The clock is read after all this input has arrived, and before the core sees any of it.
	in := core.In{
		Now: l.clock(), Messages: l.dropOverflow(input.messages), Stepped: l.onStepped, Ticked: input.ticked,
		Calls: l.calls,
	}
	for {
		if err := l.processAll(in); err != nil {
			return err
		}
		l.observe(higherView)
		if err := l.core.Failure(); err != nil {
			return err
		}
		if err := l.startJob(); err != nil || !l.core.HasReady() {
			return err
		}
		in = core.In{}
	}
}

// handleResults handles the results of the executor, the entry writer, the background job and reads of the archive.
func (l *eventLoop) handleResults(input *work) error {
	l.send(input.responses)
	if input.damage != nil {
		l.checkpointDamaged(input.damage)
	}
	err := input.failure
	if err == nil {
		err = l.pollWrites()
	}
	if err == nil && input.finished != nil {
		l.updateArchive()
		err = l.jobFinished(input.finished)
	}
	return err
}

// makeCalls passes the queued requests to the core, after the messages and the tick.
func (l *eventLoop) makeCalls(input *work) {
	if input.ticked {
		l.checkpointBackoff = max(l.checkpointBackoff-1, 0)
		l.tickSpace()
		l.observe(primaryLost)
		l.yieldIfLagging()
	}
	l.queueCheckpointCalls(input.checkpoints)
	l.propose(input.proposals)
	l.startReads(input.reads)
	l.startStaleReads(input.stale)
	l.handOver(input.handovers)
	l.reconfigure(input.reconfigurations)
}

// processAll calls core.Process until the core has nothing more to do.
func (l *eventLoop) processAll(in core.In) error {
	var ready core.Ready
	in.Written = l.written
	for l.core.Process(&in, &ready) {
		l.observe(higherView)
		if err := l.handleReady(&ready); err != nil {
			return err
		}
		in = core.In{Written: l.written}
	}
	return nil
}

// handleReady does the work of a Ready, in its documented order. Results that must wait until an operation is applied
// are queued in the executor, behind that operation.
func (l *eventLoop) handleReady(ready *core.Ready) error {
	if ready.Contacts != nil {
		l.options.Transport.Reach(ready.Contacts)
	}
	l.completeStaleReads(ready.StaleReads)
	l.send(ready.Messages)
	if err := l.persist(ready); err != nil {
		return err
	}
	if ready.FetchCheckpoint != nil && l.job != jobFetch {
		// A request during a running fetch can be dropped: the core repeats it when that fetch ends.
		l.pendingFetch = ready.FetchCheckpoint
	}
	if err := l.apply(ready.Committed); err != nil {
		return err
	}
	l.completeReads(ready.Reads)
	for _, dropped := range ready.Dropped {
		l.failUnknown(l.pending.takeRange(dropped.First, dropped.Last), errDropped)
	}
	if ready.Leadership != nil {
		l.reportLeadership(*ready.Leadership)
	}
	if ready.Handover != nil {
		l.completeHandover(ready.Handover)
	}
	if ready.Membership != nil {
		l.recordEpoch(ready.Membership)
	}
	if ready.Reconfiguration != nil {
		l.completeReconfiguration(ready.Reconfiguration)
	}
	return nil
}

// send sends messages. A PREPARE for all backups is encoded once.
func (l *eventLoop) send(messages []core.Outgoing) {
	var last *core.Message
	var payload []byte
	for i := range messages {
		if messages[i].Archive != nil {
			l.sendFromArchive(messages[i])
			continue
		}
		m := &messages[i].Message
		if last == nil || !sameContent(last, m) {
			last, payload = m, encodeMessage(m)
		}
		l.counters.sent.add(m.Kind, len(payload))
		l.counters.countGrant(m)
		l.traceMessage(TraceSent, m, nil)
		if l.ahead != nil && isLivenessMessage(m.Kind) && !messages[i].InOrder {
			l.ahead.SendAhead(m.To, payload)
		} else {
			l.options.Transport.Send(m.To, payload)
		}
	}
}

// dropOverflow drops messages whose entries do not fit on the disk or, at a backup whose state machine is too far
// behind, in memory. The log then lags too, and the sender resends them. It also drops declinedOffers.
func (l *eventLoop) dropOverflow(messages []core.Message) []core.Message {
	archives, bytesMax := l.archive.storage != nil, executorBytesMax
	if archives {
		bytesMax = archivedExecutorBytesMax
	}
	bytesMax = min(bytesMax, cmp.Or(l.options.BacklogBytesMax, bytesMax))
	full := len(messages) > 0 && l.executor.isFull(bytesMax)
	return slices.DeleteFunc(messages, func(m core.Message) bool {
		drop := archives && l.archive.declined.observe(&m) || full && l.addsApplyWork(&m) || l.lacksSpaceFor(&m)
		if drop {
			l.counters.messagesDropped.Add(1)
		}
		return drop
	})
}

// addsApplyWork reports whether a message brings a backup operations to apply.
func (l *eventLoop) addsApplyWork(m *core.Message) bool {
	if m.Kind == core.KindNewState || m.Kind == core.KindNewCommitted {
		if n := len(m.Entries); n > 0 && m.Entries[n-1].Op <= m.Commit {
			return true // a long transfer applies committed entries in every status
		}
	}
	return l.observed.Status == core.StatusNormal && (m.Kind == core.KindPrepare || m.Kind == core.KindNewState)
}

// isLivenessMessage reports whether failure detection depends on a kind of message, which therefore must not be queued
// behind others.
func isLivenessMessage(kind core.Kind) bool {
	switch kind {
	case core.KindCommit, core.KindCommitOK, core.KindStartViewChange, core.KindProbe, core.KindProbeOK:
		return true
	default:
		return false
	}
}

// persist makes the Ready durable, or gives it to the entry writer if it is deferred.
func (l *eventLoop) persist(ready *core.Ready) error {
	nothing := ready.Batch().Empty()
	switch {
	case ready.Deferrable:
		l.writeDeferred(Batch(ready.Batch()))
		return nil
	case nothing && !ready.MustSync:
		return nil
	}
	if err := l.awaitWrites(); err != nil || nothing {
		return err
	}
	batch := Batch(ready.Batch())
	if batch.TruncateBelow > 0 && len(l.observed.Members) == 1 {
		batch.Sync = true // otherwise it waits for the next write, before which a single node may rest or exit
	}
	began := l.env.Now()
	if err := l.options.Storage.Write(batch); err != nil {
		return fmt.Errorf("%w: %w", errWrite, err)
	}
	if ready.MustSync {
		l.recordWrite(began)
		l.trace(TraceEvent{Kind: TraceDurable, Durable: l.observed.Op})
	}
	l.counters.entriesPersisted.Add(uint64(len(ready.Entries)))
	return nil
}

// apply queues committed entries in the executor. The state machine does not see a RECONFIGURATION; its op-numbers skip
// that entry.
func (l *eventLoop) apply(entries []core.Entry) error {
	for len(entries) > 0 {
		run := 0
		for run < min(len(entries), applyMax) && entries[run].Kind == core.EntryOperation {
			run++
		}
		if run == 0 {
			op := entries[0].Op
			l.dispatched, run = op, 1
			l.executor.enqueue(task{method: "a reconfiguration", run: func() error { l.applied.Store(uint64(op)); return nil }, superfluous: true})
		} else if err := l.applyRun(entries[:run]); err != nil {
			return err
		}
		entries = entries[run:]
	}
	return nil
}

// applyRun queues a contiguous run of operations, with the local callers that proposed them.
func (l *eventLoop) applyRun(entries []core.Entry) error {
	size := 0
	for i := range entries {
		if want := l.dispatched + 1 + core.OpNumber(i); entries[i].Op != want {
			return fmt.Errorf("vr: broken invariant: operation %d is committed where %d is to be applied", entries[i].Op, want)
		}
		size += len(entries[i].Payload)
	}
	l.dispatched = entries[len(entries)-1].Op
	l.dispatchedBytes += size
	run := &applyBatch{Replica: l.Replica, entries: entries, callers: l.takeCallers(entries)}
	l.executor.enqueue(task{method: "Apply", run: run.run, drop: run.drop, bytes: size + len(entries)*entryBytes, superfluous: true})
	return nil
}

// publish updates what Status returns, and the age of stale reads.
func (l *eventLoop) publish() {
	l.publishAge()
	l.publishStatus()
}

// publishStatus updates what Status and Membership return.
func (l *eventLoop) publishStatus() {
	status := l.core.Status()
	if status.View != l.loggedView {
		l.options.Logger.Info("view", "group", l.options.Group, "replica", l.options.Self, "view", status.View, "status", status.Status.String(),
			"primary", status.Primary)
		l.loggedView = status.View
	}
	if l.status.Status == core.StatusRecovering && status.Status != core.StatusRecovering {
		l.recordRecovery(&status)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.status, l.lease = status, l.core.HoldsLease()
	if l.membership.Members == nil || l.membership.Epoch != uint64(status.Epoch) {
		l.membership = describeMembership(l.core.Membership())
	}
}

// finish stops the replica and fails all pending requests. A non-nil err is a permanent failure.
func (l *eventLoop) finish(err error) {
	if l.ended {
		return // a callback exited the goroutine during finish, which has still failed all requests
	}
	l.ended = true
	refusal := replication.ErrClosed
	if err != nil {
		refusal = stoppedBy(err)
		l.options.Logger.Error("replica stopped", "group", l.options.Group, "replica", l.options.Self, "failure", err)
	}
	rest := l.mailbox.close(refusal)
	l.options.Transport.Receive(nil)
	l.options.Transport.ServeCheckpoints(nil)
	l.cancel()
	l.checkpointServer.close()
	l.mu.Lock()
	l.failure, l.lease = err, false
	l.mu.Unlock()
	failed := err != nil
	if !failed {
		err = errClosing
	} else {
		l.trace(TraceEvent{Kind: TraceStopped, Err: err})
	}
	each([]func(){
		func() { l.refuseWork(&rest, refusal) },
		func() { l.executor.end(failed, err) },
		func() { l.failUnknown(l.pending.takeAll(), err) },
		func() { each(slices.Concat(inOrder(l.reads)...), func(r read) { r.done(refusal) }) },
		func() { l.failWaiters(refusal) },
	}, func(step func()) { step() })
}

// failWaiters fails the callers that wait on a channel.
func (l *eventLoop) failWaiters(refusal error) {
	l.asOf.Store(nil)
	for _, asked := range inOrder(l.stale) {
		asked.done <- staleResult{err: refusal}
	}
	for _, done := range append(l.checkpointWaiters, l.nextCheckpointWaiters...) {
		done <- refusal
	}
	l.leadership.report(l.Replica, replication.Event{View: replication.ViewNumber(l.loggedView)}, l.leadership.next())
}

// inOrder returns the values in ascending order of token, which is oldest first.
func inOrder[T any](waiting map[uint64]T) []T {
	ordered := make([]T, 0, len(waiting))
	for _, token := range slices.Sorted(maps.Keys(waiting)) {
		ordered = append(ordered, waiting[token])
	}
	return ordered
}

// refuseWork fails requests that were never started, and so certainly did not happen.
func (l *eventLoop) refuseWork(rest *work, refusal error) {
	for _, done := range rest.checkpoints {
		done <- refusal
	}
	l.refuseHandovers(rest.handovers, refusal)
	l.refuseStale(rest.stale, refusal)
	l.refuseReconfigurations(rest.reconfigurations, refusal)
	defer each(rest.reads, func(r read) { r.done(refusal) })
	each(rest.proposals, func(p proposal) { p.done(replication.Result{Err: refusal}) })
}

// stoppedBy returns the error for callers of a failed replica; it guarantees that nothing happened.
func stoppedBy(err error) error { return fmt.Errorf("%w: %w", replication.ErrClosed, err) }
