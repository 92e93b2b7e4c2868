package group

import (
	"errors"

	"github.com/viewline/viewline/replication/vr/core"
	"github.com/viewline/viewline/replication/vr/transfer"
)

// host is one replica with its surroundings: driver, state machine, disk and clock. It makes no protocol decisions.
type host struct {
	number int // from 0
	id     core.ReplicaID
	random stream
	// tickEvery is the time between two ticks of this host's clock.
	tickEvery instant
	witness   bool // it has no state machine, in any incarnation

	// lifeState belongs to the present incarnation, other to another one whose disk was not lost, and lives counts
	// the incarnations after the first. copy is an old copy of its disk.
	lifeState
	other *lifeState
	lives uint64
	copy  *image

	// replica is nil while the process is down; dead: it stays down.
	replica     *core.Replica
	incarnation uint32
	paused      bool
	dead        bool
	// gone: it has left, and was shut down.
	gone bool
	// forced: an operator made it start from what it had.
	forced bool
	// reconfigures is the index, from 1, of its own newest RECONFIGURATION among the pending ones.
	reconfigures int
	entered      core.EpochNumber // at the last call of coverEpoch
	// For counting how it recovers: answered has a bit for each replica that answered its last question.
	lastNonce        uint64
	answered         uint64
	asked, installed bool
	machine          machine
	// in has the messages that have arrived, and calls the calls that wait.
	in    core.In
	calls []func()
	// busy: a Ready is being handled. crashStep is the step in it at which the process will die, or -1.
	busy      bool
	ready     core.Ready
	crashStep Event
	deferred  uint64 // Readies since the start
	// creating and fetching: a checkpoint is being written or fetched. attempt is the shipment of the fetch's newest
	// request.
	creating, fetching bool
	fetch              *transfer.Fetch
	attempt            int
	// holding decides which checkpoints are held for others; held has them by number.
	holding transfer.HoldSet
	held    map[uint64]*parcel
	// proposals are the accepted ones without an outcome, reads the unanswered ones, with what they have to see.
	proposals map[core.OpNumber]operation
	reads     map[uint64]core.OpNumber
	stale     map[uint64]staleAsked
	// status is the last observed one; leading is what the replica last reported.
	status  core.ReplicaStatus
	leading bool
	// claimed: its opinion about the primary of its view was compared with that of the others.
	claimed bool
	// led is the last view in which a client may believe this replica to be primary.
	led core.ViewNumber
	// clockRate is by how much its clock increases per moment, clockAhead what it showed in the first moment.
	clockRate, clockAhead uint64
	// clockStopped is what it showed at the last end of the process.
	clockStopped uint64
	// sent is what this replica has sent to each other replica.
	sent [hostsMax]sentBefore
}

func newHost(s *simulation, number int) *host {
	random := streamReplica + uint64(number)
	if number >= membersMax {
		random = streamNewcomers + uint64(number)
	}
	h := s.memory.newHost()
	h.number, h.id, h.random = number, core.ReplicaID(number+1), newStream(s.options.Seed, random)
	h.tickEvery, h.crashStep = momentsPerTick, -1
	if s.mixture.fault.drift {
		h.tickEvery = s.faultRandom.span(momentsPerTick-2, momentsPerTick+3)
	}
	h.clockRate, h.clockAhead = s.drawClock()
	h.holding = transfer.NewHoldSet(s.mixture.chunks.behindMax, s.options.OmitTransfer)
	h.disk.durability = s.mixture.durability
	h.disk.inspect = func(b *core.Batch) { s.checks.aboutToChange(h, b) }
	h.in.Stepped = func(m *core.Message, before core.ProtocolState, err error) { s.stepped(h, m, before, err) }
	h.in.Calls = func() { s.takeCalls(h) }
	return h
}

// reached returns what this replica has applied or, without a state, what it knows to be committed.
func (h *host) reached() core.OpNumber {
	if h.witness {
		return h.status.Commit
	}
	return h.machine.applied
}

func (h *host) running() bool { return h.replica != nil }

func (h *host) inMemory() bool { return h.disk.durability == core.DurabilityMemory }

// boot starts the process from its disk.
func (s *simulation) boot(h *host) {
	config := s.mixture.limits.config
	config.Self, config.Rand, config.Omit = h.id, h.random.source.Uint64, s.options.Omit
	config.Durability = s.mixture.durability
	again := h.incarnation > 0
	if again {
		s.newClock(h)
		s.wipe(h)
		s.spoil(h)
		s.putBack(h)
	}
	config.Incarnation, config.Witness, config.Forced = h.life, h.witness, h.forced
	if config.DeferredMax = s.mixture.behind.most; config.DeferredMax == 0 {
		config.DeferredMax = -1
	}
	s.leaseConfig(h, &config)
	config.Members, config.Joining = h.told, h.joins
	if !h.joins {
		config.Members, config.FirstWitness = s.checks.epochs[0].members, s.firstWitness()
	}
	restored := h.disk.restored()
	h.machine.restore(h.disk.checkpoint)
	replica, err := core.New(config, restored)
	if err != nil {
		s.violated(claimRuns, "r%d does not start: %v", h.id, err)
		return
	}
	h.replica, h.status, h.claimed = replica, core.ReplicaStatus{}, false
	h.deferred, h.in.Written = 0, 0
	clear(h.proposals)
	clear(h.reads)
	clear(h.stale)
	if again {
		s.coverRestart(h)
	}
	h.lossy = h.lossy && (h.replica.Status().Status == core.StatusRecovering || h.lacksItsEpoch())
	h.disk.clean = false
	s.trace(h, "started, incarnation %d", h.incarnation)
	s.checks.restarted(h)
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
	if s.checks.primaryOf(epochOf(state.Membership), state.View) == h.id {
		s.covered.count(EventRestartOfPrimary)
	}
	if last, any := h.disk.last(); any && last < h.disk.checkpoint.meta.Op {
		s.covered.count(EventRestartAboveLog)
	}
}

// mayLose reports whether the group must survive that a replica loses what a crash destroys: f replicas at a time. (A
// group of one that has lost something can never start again.)
func (s *simulation) mayLose(h *host) bool {
	if s.mixture.durability == core.DurabilitySync || s.options.BeyondF && len(s.hosts) > 1 {
		return true
	}
	promised := h.disk.hardState.LastNormalView > 0
	// A replica that has lost something has nothing more to lose until it enters another epoch. The entry into an
	// epoch may be on its way to the disk, and survive a crash.
	if epochOf(h.disk.hardState.Membership) <= h.lostIn && h.lossy {
		return true
	}
	for _, group := range s.checks.groups() {
		if group.has(h) && (promised || s.owes(&group, h)) && s.lossyOf(&group, h) >= (len(group.members)-1)/2 {
			return false
		}
	}
	return true
}

// lossyOf counts the replicas of a group, without one of them, that may lack operations that they acknowledged.
func (s *simulation) lossyOf(group *epochRecord, but *host) int {
	count := 0
	for _, h := range s.hosts {
		if h != but && s.mayLack(group, h) {
			count++
		}
	}
	return count
}

// mayLack reports whether a replica is one of a group's f.
func (s *simulation) mayLack(group *epochRecord, h *host) bool {
	return (h.lossy || s.slowest(h)) && group.has(h) || group.lacks(h) || s.unbegun(group, h)
}

// lossy counts those of the newest epoch.
func (s *simulation) lossy() int { return s.lossyOf(s.checks.newest(), nil) }

// failuresMax is the paper's f for the newest epoch.
func (s *simulation) failuresMax() int { return (len(s.checks.newest().members) - 1) / 2 }

// lacksItsEpoch reports whether this replica has left its group, and has lost the beginning of the epoch that removed
// it.
func (h *host) lacksItsEpoch() bool {
	status := h.replica.Status()
	return status.Status == core.StatusLeaving && status.Commit < h.replica.Membership().Op
}

// crash kills the process and, in a power cut, destroys everything that was not synced. It returns true if it did. If
// the durability does not cover another crash, the process ends cleanly instead, if it can.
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
	if s.mixture.disk.powerFails || s.mixture.durability != core.DurabilitySync {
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
	h.bereft = h.bereft || s.mixture.durability != core.DurabilitySync
	if h.creating {
		s.covered.count(EventCrashDuringCheckpoint)
	}
	if h.fetching {
		s.covered.count(EventCrashDuringTransfer)
	}
	s.losePart(h, s.mixture.disk.powerFails || s.mixture.durability != core.DurabilitySync)
	s.trace(h, "crash, %d of %d unsynced writes kept", survivors, unsynced)
	s.goDown(h, restart)
	return true
}

// stop ends the process cleanly. A recovering replica lacks operations that it acknowledged, and sets no mark.
func (s *simulation) stop(h *host, restart bool) {
	s.covered.count(EventCleanStop)
	s.trace(h, "stops cleanly")
	if h.replica.Status().Status != core.StatusRecovering {
		h.disk.end()
	}
	s.losePart(h, false)
	s.goDown(h, restart)
}

// goDown is the common part of all ends of a process.
func (s *simulation) goDown(h *host, restart bool) {
	if h.fetch != nil {
		s.stopServing(&s.transfers[h.attempt])
		h.fetch = nil
	}
	h.holding = transfer.NewHoldSet(s.mixture.chunks.behindMax, s.options.OmitTransfer)
	clear(h.held)
	h.replica, h.calls, h.ready = nil, h.calls[:0], core.Ready{}
	h.in.Messages, h.in.Ticked = h.in.Messages[:0], false
	h.busy, h.paused, h.creating, h.fetching, h.leading = false, false, false, false, false
	h.crashStep = -1
	h.incarnation++
	h.clockStopped = s.clock(h)
	if restart {
		down := s.faultRandom.span(0, instant(s.mixture.fault.downTickMax)*momentsPerTick)
		s.after(down, eventRestart, h, 0)
	}
}

// tick makes the host's clock tick. The clock does not wait for a busy or paused process; such a process finds one
// tick when it continues, not all that it has missed.
func (s *simulation) tick(h *host) {
	if !h.dead {
		s.events.push(event{at: s.now + h.tickEvery, kind: eventTick, replica: h.number})
	}
	if !h.running() {
		return
	}
	h.in.Ticked = true
	s.pump(h)
}

// deliver delivers a message to its replica, if there is room.
func (s *simulation) deliver(slot int) {
	arrived := s.network.take(slot)
	h := s.hosts[arrived.message.To-1]
	if h.running() && s.hasRoom(h) {
		h.in.Messages = append(h.in.Messages, arrived.message)
	}
	s.network.land(arrived)
	s.arrived(h)
}

// call lets a host make a call of its replica's methods in its next turns.
func (s *simulation) call(h *host, call func()) {
	h.calls = append(h.calls, call)
	s.arrived(h)
}

func (s *simulation) hasRoom(h *host) bool {
	full := len(h.in.Messages)+len(h.calls) >= s.mixture.limits.inboxMax
	s.countIf(full, EventInboxOverflowed)
	return !full
}

// arrived lets a host handle its inputs, or sometimes wait for more of them.
func (s *simulation) arrived(h *host) {
	if h.running() && !h.busy && s.faultRandom.chance(s.mixture.fault.gather) {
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
		if !h.running() || h.paused || h.busy || s.checks.violation != nil || !s.turn(h) {
			return
		}
	}
	s.violated(claimProgress, "r%d: %d Readies without an end", h.id, readiesMax)
}

// turn runs a turn of a replica, with some of the waiting messages, and begins to handle the Ready. It returns false
// if there is nothing to do.
func (s *simulation) turn(h *host) bool {
	in := core.In{Written: h.in.Written}
	if !h.ready.More {
		in, h.in.Ticked = h.in, false
		in.Now, in.Messages = s.clock(h), in.Messages[:min(len(in.Messages), s.mixture.limits.inputsMax)]
	}
	is := h.replica.Process(&in, &h.ready)
	if !h.running() || s.checks.violation != nil {
		h.ready = core.Ready{}
		return false // it died in between
	}
	h.in.Messages = h.in.Messages[:copy(h.in.Messages, h.in.Messages[len(in.Messages):])]
	s.checks.observe(h)
	switch {
	case is:
		s.startReady(h)
	case h.witness:
		s.createBase(h)
	}
	return is || h.in.Ticked || len(h.in.Messages)+len(h.calls) > 0
}

// takeCalls makes some of the waiting calls.
func (s *simulation) takeCalls(h *host) {
	count := min(len(h.calls), s.mixture.limits.inputsMax)
	for _, call := range h.calls[:count] {
		if call(); !h.running() || s.checks.violation != nil {
			return
		}
	}
	h.calls = h.calls[:copy(h.calls, h.calls[count:])]
}

// stepped looks at what a message did; before is the replica's standing before it.
func (s *simulation) stepped(h *host, m *core.Message, before core.ProtocolState, err error) {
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
		s.violated(claimRefused, "r%d refuses %s: %v", h.id, describe(m), err)
	}
}
