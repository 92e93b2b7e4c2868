package group

import (
	"errors"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/replication/vr/core"
	"github.com/viewline/viewline/replication/vr/transfer"
)

// host is one replica with its environment: driver, state machine, disk and clock. It makes no protocol decisions.
type host struct {
	number int // from 0
	id     core.ReplicaID
	random stream
	// tickEvery is the time between two ticks of this host's clock.
	tickEvery instant
	witness   bool // it has no state machine, in any incarnation

	// The embedded state belongs to the current incarnation, and other to another one whose disk still exists.
	// lastIncarnation is the highest incarnation so far. copy is an old copy of the disk.
	incarnationState
	other           *incarnationState
	lastIncarnation uint64
	copy            *image

	// replica is nil while the process is down, and dead means that it is never restarted. generation identifies the
	// process; it increases whenever the process ends.
	replica    *core.Replica
	generation uint32
	paused     bool
	dead       bool
	// decommissioned: the replica has left the group and was shut down.
	decommissioned bool
	// forced: an operator forced the replica to start from the data on its disk.
	forced bool
	// pendingIndex is the 1-based index in checker.pending of this replica's latest RECONFIGURATION.
	pendingIndex int
	entered      core.EpochNumber // at the last call of coverEpoch
	// The state of recovery, for coverage and checks. responders has a bit for each replica that responded to the
	// latest RECOVERY.
	lastNonce                 uint64
	responders                uint64
	requestedState, installed bool
	machine                   machine
	// in holds the messages that have arrived, and calls the queued method calls.
	in    core.In
	calls []func()
	// busy: a Ready is being handled. crashStep is the step in it at which the process will die, or -1.
	busy      bool
	ready     core.Ready
	crashStep Event
	deferred  uint64 // Readies since the start
	// creating and fetching report that a checkpoint is being written or fetched. attempt is the index in
	// simulation.transfers of the fetch's latest request.
	creating, fetching bool
	fetch              *transfer.Fetch
	attempt            int
	// holding decides which checkpoints are retained for other replicas; held stores them by number.
	holding transfer.HoldSet
	held    map[uint64]*chunkedCheckpoint
	// archiveReads are the responses that wait for a read of the archive.
	archiveReads []core.Outgoing
	// proposals are the accepted proposals without an outcome. reads maps each pending read to the op-number that it
	// must observe.
	proposals map[core.OpNumber]operation
	reads     map[uint64]core.OpNumber
	stale     map[uint64]pendingStaleRead
	// status is the last observed one; leading is what the replica last reported.
	status  core.ReplicaStatus
	leading bool
	// primaryChecked: the primary that this replica assumes for its view has been compared with that of the others.
	primaryChecked bool
	// lastLedView is the last view in which this replica was the primary.
	lastLedView core.ViewNumber
	// clockRate is the increase of the host's clock per moment, and clockOffset its reading at moment 0.
	clockRate, clockOffset uint64
	// clockStopped is the reading of the clock when the process last ended.
	clockStopped uint64
	// suspended means that the clock has stood still since suspendedAt. clockStops are the process's earlier stops.
	suspended   bool
	suspendedAt instant
	clockStops  []clockStop
	// sent is what this replica has sent to each other replica.
	sent [hostsMax]lastSent
}

func newHost(s *simulation, number int) *host {
	random := streamReplica + uint64(number)
	if number >= membersMax {
		random = streamLearners + uint64(number)
	}
	h := s.arena.newHost()
	h.number, h.id, h.random = number, core.ReplicaID(number+1), newStream(s.options.Seed, random)
	h.tickEvery, h.crashStep = momentsPerTick, -1
	if s.profile.process.drift {
		h.tickEvery = s.faultRandom.span(momentsPerTick-2, momentsPerTick+3)
	}
	h.clockRate, h.clockOffset = s.drawClock()
	h.holding = omit.In(s.options.Omit, transfer.NewHoldSet(s.profile.chunks.behindMax))
	h.disk.durability = s.profile.durability
	h.disk.inspect = func(b *core.Batch) { s.checker.beforeWrite(h, b) }
	h.in.Stepped = func(m *core.Message, before core.ProtocolState, err error) { s.afterMessage(h, m, before, err) }
	h.in.Calls = func() { s.runCalls(h) }
	return h
}

// progress returns the last applied op-number or, for a witness, the commit-number.
func (h *host) progress() core.OpNumber {
	if h.witness {
		return h.status.Commit
	}
	return h.machine.applied
}

func (h *host) running() bool { return h.replica != nil }

func (h *host) inMemory() bool { return h.disk.durability == core.DurabilityMemory }

// boot starts the process from its disk.
func (s *simulation) boot(h *host) {
	config := s.profile.limits.config
	config.Self, config.Rand = h.id, h.random.source.Uint64
	s.options.Omit.Apply(&config)
	config.Durability, config.BufferBytesMax = s.profile.durability, s.profile.archive.bufferBytes
	again := h.generation > 0
	if again {
		s.newClock(h)
		s.wipe(h)
		s.maybeDamageDisk(h)
		s.maybeRollBack(h)
	}
	config.Incarnation, config.Witness, config.Forced = h.incarnation, h.witness, h.forced
	if config.DeferredMax = s.profile.behind.inFlightMax; config.DeferredMax == 0 {
		config.DeferredMax = -1
	}
	s.leaseConfig(h, &config)
	config.Members, config.Joining = h.initialMembers, h.joins
	if !h.joins {
		config.Members, config.FirstWitness = s.checker.epochs[0].members, s.firstWitness()
	}
	restored := h.disk.restored()
	h.machine.restore(h.disk.checkpoint)
	replica, err := core.New(config, restored)
	if err != nil {
		s.violated(claimRuns, "r%d does not start: %v", h.id, err)
		return
	}
	h.replica, h.status, h.primaryChecked = replica, core.ReplicaStatus{}, false
	h.deferred, h.in.Written, h.archiveReads = 0, 0, nil
	replica.SetArchive(s.archives(h))
	clear(h.proposals)
	clear(h.reads)
	clear(h.stale)
	if again {
		s.coverRestart(h)
	}
	h.lossy = h.lossy && (h.replica.Status().Status == core.StatusRecovering || h.lacksItsEpoch())
	h.disk.clean = false
	s.trace(h, "started, generation %d", h.generation)
	s.checker.restarted(h)
	s.pump(h)
}

func (s *simulation) coverRestart(h *host) {
	s.covered.count(EventRestart)
	state := &h.disk.hardState
	s.countIf(h.replica.Status().Status == core.StatusLeaving, EventRestartLeaving)
	s.countIf(epochOf(h.disk.checkpoint.meta.Membership) > epochOf(state.Membership), EventRestartByCheckpointsEpoch)
	if state.View > state.LastNormalView {
		s.covered.count(EventRestartInViewChange)
	}
	s.coverRecovery(h)
	if s.checker.primaryOf(epochOf(state.Membership), state.View) == h.id {
		s.covered.count(EventRestartOfPrimary)
	}
	if last, any := h.disk.last(); any && last < h.disk.checkpoint.meta.Op {
		s.covered.count(EventRestartAboveLog)
	}
}

// mayLose reports whether the group must survive this replica losing data in a crash, which at most f replicas may have
// done at a time. A group of one that has lost data can never start again.
func (s *simulation) mayLose(h *host) bool {
	if s.profile.durability == core.DurabilitySync || s.options.BeyondF && len(s.hosts) > 1 {
		return true
	}
	promised := h.disk.hardState.LastNormalView > 0
	// A replica that has lost data has nothing more to lose until it enters another epoch. The write that enters the
	// epoch may be in flight, and may survive a crash.
	if epochOf(h.disk.hardState.Membership) <= h.lostIn && h.lossy {
		return true
	}
	for _, group := range s.checker.groups() {
		if group.has(h) && (promised || s.reliedOnAsLearner(&group, h)) && s.lossyOf(&group, h) >= (len(group.members)-1)/2 {
			return false
		}
	}
	return true
}

// lossyOf counts the members of a group, except one, that may lack operations that they acknowledged.
func (s *simulation) lossyOf(group *epochRecord, but *host) int {
	count := 0
	for _, h := range s.hosts {
		if h != but && s.mayLack(group, h) {
			count++
		}
	}
	return count
}

// mayLack reports whether a replica counts as one of a group's f failures.
func (s *simulation) mayLack(group *epochRecord, h *host) bool {
	return (h.lossy || s.slowest(h)) && group.has(h) || group.lacks(h) || s.lostCatchUp(group, h)
}

// lossy counts the members of the newest epoch that may lack operations that they acknowledged.
func (s *simulation) lossy() int { return s.lossyOf(s.checker.newest(), nil) }

// failuresMax is the paper's f for the newest epoch.
func (s *simulation) failuresMax() int { return (len(s.checker.newest().members) - 1) / 2 }

// lacksItsEpoch reports whether this replica was removed from the group and has lost the RECONFIGURATION that removed
// it.
func (h *host) lacksItsEpoch() bool {
	status := h.replica.Status()
	return status.Status == core.StatusLeaving && status.Commit < h.replica.Membership().Op
}

// crash kills the process; a power failure also loses unsynced writes. If the durability mode does not tolerate another
// crash, the process shuts down cleanly instead, if it can. crash reports whether the process has ended.
func (s *simulation) crash(h *host, restart bool) bool {
	if !s.mayLose(h) {
		if h.busy || h.paused || h.replica.HasReady() {
			return false // a driver handles every Ready before it ends
		}
		s.covered.count(EventCrashSpared)
		s.stop(h, restart)
		return true
	}
	unsynced := len(h.disk.unsynced)
	survivors := unsynced
	if s.profile.disk.powerFails || s.profile.durability != core.DurabilitySync {
		survivors = s.diskRandom.below(unsynced + 1)
	}
	if survivors < unsynced {
		s.covered.count(EventWritesLostAtCrash)
	} else if unsynced > 0 {
		s.covered.count(EventWritesKeptAtCrash)
	}
	if err := h.disk.crash(survivors); err != nil {
		s.violated(claimDisk, "r%d: %v", h.id, err)
	}
	if h.disk.lossy() {
		h.lossy, h.lostIn = true, epochOf(h.disk.hardState.Membership)
	}
	h.mayHaveLostCatchUp = h.mayHaveLostCatchUp || s.profile.durability != core.DurabilitySync
	if h.creating {
		s.covered.count(EventCrashDuringCheckpoint)
	}
	if h.fetching {
		s.covered.count(EventCrashDuringTransfer)
	}
	s.losePart(h, s.profile.disk.powerFails || s.profile.durability != core.DurabilitySync)
	s.trace(h, "crash, %d of %d unsynced writes kept", survivors, unsynced)
	s.endProcess(h, restart)
	return true
}

// stop shuts the process down cleanly. A recovering replica lacks operations that it acknowledged, so it writes no
// shutdown marker.
func (s *simulation) stop(h *host, restart bool) {
	s.covered.count(EventCleanStop)
	s.trace(h, "stops cleanly")
	if h.replica.Status().Status != core.StatusRecovering {
		h.disk.shutDown()
	} else if h.disk.durability == core.DurabilityAsync {
		_ = h.disk.sync() // as storage.Close does; the next Ready reports a failure
	}
	s.losePart(h, false)
	s.endProcess(h, restart)
}

// endProcess clears the volatile state of a host, and schedules a restart if requested.
func (s *simulation) endProcess(h *host, restart bool) {
	if h.fetch != nil {
		s.stopServing(&s.transfers[h.attempt])
		h.fetch = nil
	}
	h.holding = omit.In(s.options.Omit, transfer.NewHoldSet(s.profile.chunks.behindMax))
	clear(h.held)
	h.replica, h.calls, h.ready = nil, h.calls[:0], core.Ready{}
	h.in.Messages, h.in.Ticked = h.in.Messages[:0], false
	h.busy, h.paused, h.creating, h.fetching, h.leading = false, false, false, false, false
	h.crashStep = -1
	h.generation++
	s.restartClock(h)
	h.clockStopped, h.clockStops = s.clock(h), nil
	if restart {
		down := s.faultRandom.span(0, instant(s.profile.process.downTickMax)*momentsPerTick)
		s.after(down, eventRestart, h, 0)
	}
}

// tick advances the host's clock by a tick. A busy or paused process sees only one tick when it continues, however many
// it has missed.
func (s *simulation) tick(h *host) {
	if !h.dead {
		s.events.push(event{at: s.now + h.tickEvery, kind: eventTick, replica: h.number})
	}
	if !h.running() {
		return
	}
	if !h.paused {
		s.finishArchiveReads(h)
	}
	h.in.Ticked = true
	s.pump(h)
}

// deliver adds a message to its replica's inbox, unless that is full.
func (s *simulation) deliver(slot int) {
	arrived := s.network.take(slot)
	h := s.hosts[arrived.message.To-1]
	if h.running() && s.inboxHasSpace(h) {
		h.in.Messages = append(h.in.Messages, arrived.message)
	}
	s.network.recycle(arrived)
	s.onInput(h)
}

// call queues a method call for a later step of the replica's event loop.
func (s *simulation) call(h *host, call func()) {
	h.calls = append(h.calls, call)
	s.onInput(h)
}

func (s *simulation) inboxHasSpace(h *host) bool {
	full := len(h.in.Messages)+len(h.calls) >= s.profile.limits.inboxMax
	s.countIf(full, EventInboxOverflowed)
	return !full
}

// onInput lets a host process its inputs, or sometimes wait for more of them.
func (s *simulation) onInput(h *host) {
	if h.running() && !h.busy && s.faultRandom.chance(s.profile.process.gather) {
		s.covered.count(EventInputsGathered)
		return
	}
	s.pump(h)
}

// readiesMax bounds the consecutive Readies at one moment.
const readiesMax = 1000

// pump lets a host work until it waits for the disk or has nothing to do.
func (s *simulation) pump(h *host) {
	for range readiesMax {
		if !h.running() || h.paused || h.busy || s.checker.violation != nil || !s.step(h) {
			return
		}
	}
	s.violated(claimProgress, "r%d: more than %d consecutive Readies", h.id, readiesMax)
}

// step runs one step of a replica's event loop with some of the queued inputs, and starts to handle the resulting
// Ready. It returns false if there is nothing to do.
func (s *simulation) step(h *host) bool {
	in := core.In{Written: h.in.Written}
	if !h.ready.More {
		in, h.in.Ticked = h.in, false
		in.Now, in.Messages = s.clock(h), in.Messages[:min(len(in.Messages), s.profile.limits.inputsMax)]
	}
	is := h.replica.Process(&in, &h.ready)
	if !h.running() || s.checker.violation != nil {
		h.ready = core.Ready{}
		return false // the process crashed during the step
	}
	h.in.Messages = h.in.Messages[:copy(h.in.Messages, h.in.Messages[len(in.Messages):])]
	s.checker.observe(h)
	switch {
	case is:
		s.startReady(h)
	case h.witness:
		s.createBase(h)
	}
	return is || h.in.Ticked || len(h.in.Messages)+len(h.calls) > 0
}

// runCalls runs some of the queued calls.
func (s *simulation) runCalls(h *host) {
	count := min(len(h.calls), s.profile.limits.inputsMax)
	for _, call := range h.calls[:count] {
		call()
		if !h.running() || s.checker.violation != nil {
			return
		}
	}
	h.calls = h.calls[:copy(h.calls, h.calls[count:])]
}

// afterMessage checks and counts the effect of a message. before is the replica's state before the message.
func (s *simulation) afterMessage(h *host, m *core.Message, before core.ProtocolState, err error) {
	s.hash = mix(s.hash, uint64(m.Kind)<<56^uint64(m.From)<<48^uint64(m.View)<<32^uint64(m.Op)<<16^uint64(m.Commit))
	s.coverSlow(m)
	now := h.replica.ProtocolState()
	s.coverEntry(h, before, now, m.Kind)
	s.countIf(m.Kind == core.KindRecovery && before.Status == core.StatusNormal && before.View > 0 && now.View > before.View,
		EventRecoveryRaisesView)
	s.countIf(now.Awaited > before.Awaited, EventGrantHeldBack)
	if s.tracing() {
		s.trace(h, "<- %s", describe(m))
	}
	if errors.Is(err, core.ErrIncarnation) {
		s.covered.count(EventStaleRefused)
		s.trace(h, "%v", err)
		return
	}
	if err != nil {
		s.violated(claimRefused, "r%d rejects %s: %v", h.id, describe(m), err)
	}
}
