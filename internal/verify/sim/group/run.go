package group

import (
	"fmt"
	"io"
	"runtime/debug"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/replication/vr/core"
)

// Options describe a run. The zero value runs seed 0 with every rule in force.
type Options struct {
	// Seed determines the run.
	Seed uint64
	// Omit disables safety rules, to test that the checker notices. It has an effect only in the mutant build; see
	// docs/internals/MUTATIONS.md.
	Omit omit.Set
	// OutcomesOnly skips the checks of messages and disks, and checks only what was applied, acknowledged and read.
	OutcomesOnly bool
	// Durability is the replicas' durability mode. By default the seed chooses it.
	Durability Choice
	// BeyondF lets more than f replicas lose acknowledged operations. The group may then become permanently
	// unavailable. It must remain safe, and if it lost too much it must stay unavailable.
	BeyondF bool
	// OldCopies rolls one replica's disk back to an old copy, without a new incarnation. The run ends when a replica
	// detects the rollback.
	OldCopies bool
	// Leases selects whether primaries use leases; by default the seed chooses. ClocksApart lets clock rates differ by
	// more than the lease margin, and StopClocks lets pauses stop clocks in spite of leases. Both make reads unsafe.
	Leases                  LeaseChoice
	ClocksApart, StopClocks bool
	// Unprepared makes the round-trip time of all links longer than the shortest timeout, without changing the
	// configuration. The replicas must adapt their timeouts.
	Unprepared bool
	// Calm is the set of faults to disable. TroubleTicks limits the duration of the safety phase; 0 leaves it to the
	// seed. Reduce searches for both.
	Calm         Calm
	TroubleTicks int
	// Trace receives a table with one line per event; nil disables tracing.
	Trace io.Writer
}

// Report is the result of one seed.
type Report struct {
	Seed uint64
	// Violation is the first violated invariant, or nil.
	Violation *Violation
	// Stopped is the error with which a replica detected the rollback of OldCopies.
	Stopped error
	// EventHash is a hash of all events of the run. Equal Options give equal hashes.
	EventHash uint64
	Coverage  Coverage
	// Committed counts operations, ViewChanges the views with a primary after the first.
	Committed, ViewChanges int
	// HealTicks is the length of the liveness phase.
	HealTicks int
	Events    uint64
}

// Violation describes a violated invariant. Claim states the invariant.
type Violation struct {
	Claim  string
	Detail string
	Tick   int
}

// Error describes the violation.
func (v *Violation) Error() string {
	return fmt.Sprintf("tick %d: %s: %s", v.Tick, v.Claim, v.Detail)
}

// simulation is the state of one run.
type simulation struct {
	options       Options
	profile       faultProfile
	arena         *arena
	now           instant
	events        *eventQueue
	network       network
	hosts         []*host
	transfers     []checkpointCopy
	client        client
	checker       checker
	covered       Coverage
	hash          uint64
	eventsHandled uint64
	liveness      livenessPhase

	diskRandom, faultRandom, transferRandom, handoverRandom, damageRandom, leaseRandom, reconfigurationRandom, wipeRandom, witnessRandom, chunkRandom stream

	staleRandom, behindRandom, archiveRandom stream
	rollback                                 diskRollback

	staleToken uint64
}

// eventsMax aborts a run that does not terminate.
const eventsMax = 2_000_000

// Run runs one seed. A panic in the core is reported as a violation.
func Run(options Options) Report { return new(Runner).Run(options) }

// Runner runs seeds in sequence and reuses their memory. It is not safe for concurrent use.
type Runner struct{ last *simulation }

// Run runs one seed, like the function Run.
func (r *Runner) Run(options Options) Report {
	drawn := drawProfile(options.Seed)
	drawn.drawDurability(options.Seed, options.Durability)
	drawn.drawLeases(&options)
	drawn.drawStale(&options)
	if options.BeyondF {
		drawn.reconfiguration = reconfigurationProfile{} // the simulation could not tell which replicas are needed
		drawn.witnesses.join = 0
	}
	drawn.drawSlow(options.Seed)
	drawn.drawBehind(options.Seed)
	drawn.drawArchive(options.Seed)
	if options.BeyondF {
		drawn.slow = slowProfile{} // the simulation could not tell how many other replicas may fail
	}
	options.Calm.apply(&drawn)
	if options.Unprepared {
		drawn.slowerThanTimeouts()
	} else {
		drawn.adaptLimitsToSlowLinks()
	}
	if options.TroubleTicks > 0 {
		drawn.safetyTicks = min(drawn.safetyTicks, options.TroubleTicks)
	}
	s := newSimulation(r.last, options, drawn)
	r.last = nil // the state of an aborted run is undefined
	report := s.run()
	if report.Violation == nil {
		r.last = s
	}
	return report
}

func (s *simulation) run() (report Report) {
	defer func() {
		if reason := recover(); reason != nil {
			s.violated("panic", "%v\n%s", reason, debug.Stack())
		}
		report = s.report()
	}()
	s.start()
	for s.checker.violation == nil && !s.liveness.done {
		e, any := s.events.pop()
		if !any || s.eventsHandled >= eventsMax {
			s.violated(claimProgress, "after %d events: %s", s.eventsHandled, s.describeGroup())
			break
		}
		s.eventsHandled++
		s.now = e.at
		s.dispatch(&e)
	}
	return report
}

// newSimulation prepares a run. It reuses the memory of last, which may be nil.
func newSimulation(last *simulation, options Options, profile faultProfile) *simulation {
	if last == nil {
		last = &simulation{arena: &arena{}}
	}
	seed, old := options.Seed, *last
	s := last
	*s = simulation{
		options: options, profile: profile, hash: seed, arena: old.arena, events: &old.arena.events,
		transfers: old.transfers[:0], hosts: old.hosts[:0],
		diskRandom: newStream(seed, streamDisk), faultRandom: newStream(seed, streamFaults),
		transferRandom: newStream(seed, streamTransfer), handoverRandom: newStream(seed, streamHandover+1), damageRandom: newStream(seed, streamDamage+1),
		leaseRandom:           newStream(seed, streamLeases+1),
		reconfigurationRandom: newStream(seed, streamReconfiguration+1),
		wipeRandom:            newStream(seed, streamWipes+1),
		witnessRandom:         newStream(seed, streamWitnesses+1),
		chunkRandom:           newStream(seed, streamChunks+1),
		staleRandom:           newStream(seed, streamStaleness+1),
		behindRandom:          newStream(seed, streamBehind+1),
		archiveRandom:         newStream(seed, streamArchive+1),
		rollback:              diskRollback{random: newStream(seed, streamOldCopies)},
	}
	capacity := s.profile.members
	if s.profile.reconfiguration.rate > 0 {
		capacity = hostsMax
	}
	s.arena.reset(old.hosts)
	s.network = newNetwork(&old.network, seed, capacity, s.profile.network)
	s.slowDown(capacity)
	s.client = newClient(seed)
	s.checker = newChecker(s, &old.checker)
	for number := range s.profile.members {
		h := newHost(s, number)
		h.witness = h.id == s.firstWitness()
		s.hosts = append(s.hosts, h)
		s.checker.epochs[0].members = append(s.checker.epochs[0].members, h.id)
		s.checker.epochs[0].incarnations = append(s.checker.epochs[0].incarnations, 0)
	}
	return s
}

func (s *simulation) start() {
	s.traceHeader()
	switch s.profile.members {
	case 1:
		s.covered.count(EventGroupOfOne)
	case membersMax:
		s.covered.count(EventGroupOfSeven)
	}
	switch s.profile.durability {
	case core.DurabilityAsync:
		s.covered.count(EventGroupInAsync)
	case core.DurabilityMemory:
		s.covered.count(EventGroupInMemory)
	case core.DurabilitySync:
	}
	s.countIf(s.profile.leases.duration > 0, EventGroupWithLeases)
	s.countIf(s.firstWitness() != 0, EventGroupWithWitness)
	for _, h := range s.hosts {
		s.boot(h)
		if h.tickEvery != momentsPerTick {
			s.covered.count(EventClocksDrift)
		}
		s.events.push(event{at: s.faultRandom.span(1, h.tickEvery), kind: eventTick, replica: h.number})
	}
	s.events.push(event{at: momentsPerTick, kind: eventFaults})
	s.events.push(event{at: momentsPerTick, kind: eventClient})
	if s.profile.stale.everyTickMax > 0 {
		s.events.push(event{at: momentsPerTick, kind: eventStale})
	}
}

// dispatch handles an event, unless its replica has restarted since the event was scheduled.
func (s *simulation) dispatch(e *event) {
	s.hash = mix(s.hash, uint64(e.at)<<24^uint64(e.kind)<<16^uint64(e.replica)<<8^uint64(e.argument))
	h := s.hosts[e.replica]
	switch e.kind {
	case eventTick:
		s.tick(h)
	case eventDeliver:
		s.deliver(e.argument)
	case eventFaults:
		s.injectFaults()
	case eventClient:
		s.request()
	case eventStale:
		s.requestStaleRead()
	case eventHealPartition:
		s.healPartition(e.argument)
	case eventServeCheckpoint:
		s.serveCheckpoint(e.argument)
	case eventRestart:
		if h.generation == e.generation && !h.dead {
			s.boot(h)
		}
	default:
		if h.generation == e.generation && h.running() {
			s.dispatchToProcess(h, e)
		}
	}
}

// dispatchToProcess handles an event that belongs to the current process of a replica.
func (s *simulation) dispatchToProcess(h *host, e *event) {
	switch e.kind {
	case eventResume:
		s.resume(h)
	case eventCancelHandover:
		s.call(h, h.replica.CancelHandover)
	case eventCancelStale:
		token := uint64(e.argument)
		s.call(h, func() { h.replica.CancelReadStale(token) })
	case eventDiskDone:
		if h.paused {
			s.postpone(e, momentsPerTick)
			return
		}
		s.finishReady(h)
		s.pump(h)
	case eventWrittenBehind:
		if h.paused {
			s.postpone(e, momentsPerTick)
			return
		}
		s.writtenBehind(h, e.argument)
	case eventCheckpointCreated:
		if h.paused {
			s.postpone(e, momentsPerTick)
			return
		}
		s.checkpointCreated(h, e.argument)
	case eventCheckpointArrived:
		s.chunkArrived(h, e.argument)
	case eventCheckpointFailed:
		s.attemptFailed(h, e.argument)
	case eventFetchAgain:
		s.attempt(h)
	case eventHoldExpires:
		s.holdExpires(h, uint64(e.argument))
	default:
		panic(fmt.Sprintf("unknown event kind %d", e.kind))
	}
}

// postpone schedules an event again.
func (s *simulation) postpone(e *event, delay instant) {
	e.at = s.now + delay
	s.events.push(*e)
}

// after schedules an event for the current process of a replica.
func (s *simulation) after(delay instant, kind eventKind, h *host, argument int) {
	s.events.push(event{at: s.now + delay, kind: kind, replica: h.number, generation: h.generation, argument: argument})
}

func (s *simulation) report() Report {
	return Report{
		Seed: s.options.Seed, Violation: s.checker.violation, Stopped: s.rollback.stopped, EventHash: mix(s.hash, s.checker.stateHash()),
		Coverage: s.covered, Committed: len(s.checker.committed), ViewChanges: s.checker.viewChanges(),
		HealTicks: s.liveness.took, Events: s.eventsHandled,
	}
}

// violated records a violation, unless there is an earlier one.
func (s *simulation) violated(claim, format string, arguments ...any) {
	if s.checker.violation == nil && !s.rollbackDetected() {
		s.checker.violation = &Violation{
			Claim: claim, Detail: fmt.Sprintf(format, arguments...), Tick: int(s.now / momentsPerTick),
		}
	}
}

// primaries returns the running or paused replicas that consider themselves primary. The slice is valid until the next
// call.
func (s *simulation) primaries() []*host {
	found := s.arena.primaries[:0]
	for _, h := range s.hosts {
		if h.running() && h.status.Status == core.StatusNormal && h.status.Primary == h.id {
			found = append(found, h)
		}
	}
	s.arena.primaries = found
	return found
}
