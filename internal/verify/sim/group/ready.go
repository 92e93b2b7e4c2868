package group

import (
	"slices"

	"github.com/viewline/viewline/replication/vr/core"
)

// startReady begins to handle a Ready, up to the point where it may have to wait for the disk. The process may die
// between any two steps, and between the messages of one step.
func (s *simulation) startReady(h *host) {
	h.busy = true
	if h.ready.Empty() {
		s.violated(claimReady, "r%d has an empty Ready", h.id)
	}
	for i := range h.ready.StaleReads {
		s.checkStaleRead(h, &h.ready.StaleReads[i])
	}
	h.crashStep = -1
	rate := s.profile.process.crashAtStep
	if h.ready.FetchCheckpoint != nil {
		rate *= 25 // these are rare
	}
	if h.ready.MustSync && s.profile.durability != core.DurabilitySync {
		rate *= 10 // loses a promise that no other replica has seen, and the replica must then recover
	}
	if s.faultRandom.chance(rate) {
		h.crashStep = Event(s.faultRandom.between(int(EventCrashBeforeReady), int(EventCrashBeforeAdvance)))
	}
	before, among, writes := EventCrashBeforeReady, EventCrashAmongEarlySends, !h.ready.Batch().Empty()
	if !writes {
		before, among = EventCrashBeforeLateSends, EventCrashAmongLateSends
	}
	switch {
	case s.crashAt(h, before), !s.sendAll(h, among), writes && s.crashAt(h, EventCrashBeforeWrite):
	case writes:
		s.write(h, h.ready.Batch())
	default:
		s.finishReady(h)
	}
}

// write passes a batch to the disk. finishReady continues when the write completes.
func (s *simulation) write(h *host, b core.Batch) {
	b.Entries = s.arena.entries.clone(b.Entries)
	h.disk.write(b)
	if s.profile.durability == core.DurabilityAsync && s.diskRandom.chance(s.profile.disk.flush) {
		_ = h.disk.sync() // in the background; finishReady reports a failure
	}
	if s.tracing() {
		s.trace(h, "writes%s, sync %v, deferred %v", describeBatch(&b), h.ready.MustSync, h.ready.Deferrable)
	}
	latency := instant(0)
	if h.ready.MustSync && !h.ready.Deferrable {
		latency = s.diskRandom.span(0, 2)
	}
	if !h.ready.Deferrable && s.diskRandom.chance(s.profile.disk.slow) {
		s.covered.count(EventSlowWrite)
		latency = s.diskRandom.span(1, s.profile.disk.slowMax)
	}
	if latency == 0 {
		s.finishReady(h)
		return
	}
	s.after(latency, eventDiskDone, h, 0)
}

// finishReady handles the rest of a Ready after the write has completed.
func (s *simulation) finishReady(h *host) {
	if h.ready.MustSync && !h.ready.Deferrable {
		if s.crashAt(h, EventCrashBeforeSync) {
			return
		}
		_ = h.disk.sync()
	}
	if err := h.disk.failed; err != nil {
		s.violated(claimDisk, "r%d: %v", h.id, err)
	}
	if h.ready.FetchCheckpoint != nil {
		if s.crashAt(h, EventCrashBeforeFetch) {
			return
		}
		if h.witness {
			s.takeBase(h, h.ready.FetchCheckpoint)
		} else {
			s.fetchCheckpoint(h, h.ready.FetchCheckpoint)
		}
	}
	if len(h.ready.Committed) > 0 {
		if s.crashAt(h, EventCrashBeforeApply) {
			return
		}
		s.apply(h, h.ready.Committed)
	}
	if s.crashAt(h, EventCrashBeforeAnswer) {
		return
	}
	s.reportResults(h)
	if s.crashAt(h, EventCrashBeforeAdvance) || s.checker.violation != nil {
		return
	}
	if h.ready.Deferrable {
		s.writeBehind(h)
	}
	h.busy = false
	s.recovered(h)
}

// crashAt crashes the process if this is the step that was drawn, and reports whether it did.
func (s *simulation) crashAt(h *host, step Event) bool {
	if h.crashStep != step || !s.mayLose(h) {
		return false
	}
	s.covered.count(step)
	s.trace(h, "%s", step)
	s.crash(h, true)
	return true
}

// sendAll sends the messages. If the process is to die at this step, only the first few are sent.
func (s *simulation) sendAll(h *host, among Event) bool {
	count := len(h.ready.Messages)
	dies := h.crashStep == among && count > 1 && s.mayLose(h)
	if dies {
		count = s.faultRandom.between(1, count-1)
	}
	for i := range count {
		s.sendOutgoing(h, &h.ready.Messages[i])
	}
	return !dies || !s.crashAt(h, among)
}

func (s *simulation) send(h *host, m *core.Message) {
	s.checker.sent(h, m)
	s.coverSent(h, m)
	if s.checker.violation != nil {
		return
	}
	arrivals, count := s.network.send(s.now, h.number, int(m.To-1), m, &s.covered)
	for _, arrival := range arrivals[:count] {
		s.events.push(event{at: arrival.at, kind: eventDeliver, argument: arrival.slot})
	}
	if s.tracing() {
		verdict := ""
		if count == 0 {
			verdict = " (lost)"
		}
		s.trace(h, "-> %s%s", describe(m), verdict)
	}
}

// apply executes committed entries, acknowledges this replica's own proposals, and starts a checkpoint when one is
// due.
func (s *simulation) apply(h *host, entries []core.Entry) {
	for i := range entries {
		entry := &entries[i]
		if !s.checker.applies(h, entry) {
			return
		}
		h.machine.apply(entry)
		s.checker.applied(h, entry)
		if s.tracing() {
			s.trace(h, "applies %d/v%d, operation %d", entry.Op, entry.View, operationID(entry.Payload))
		}
		if entry.Kind == core.EntryOperation {
			s.acknowledge(h, entry)
		}
	}
	s.createCheckpoint(h)
}

// acknowledge returns the result of an operation to the client, if this replica proposed it and has not dropped it. A
// dropped proposal is never reported as committed, so the entry at the op-number of a remaining proposal must be that
// proposal.
func (s *simulation) acknowledge(h *host, entry *core.Entry) {
	proposed, ours := h.proposals[entry.Op]
	if !ours {
		return
	}
	delete(h.proposals, entry.Op)
	s.checker.acknowledged(h, proposed, entry)
}

// reportResults handles the results in a Ready: reads, dropped proposals, and changes of role and membership.
func (s *simulation) reportResults(h *host) {
	for _, read := range h.ready.Reads {
		floor, asked := h.reads[read.Token]
		if !asked {
			s.violated(claimReads, "r%d completes read %d, which is not pending", h.id, read.Token)
			return
		}
		delete(h.reads, read.Token)
		s.checker.answered(h, read, floor)
	}
	for _, dropped := range h.ready.Dropped {
		for op := dropped.First; op <= dropped.Last; op++ {
			if _, ours := h.proposals[op]; ours {
				s.covered.count(EventProposalDropped)
				delete(h.proposals, op)
			}
		}
		if s.liveness.handover.begun && slices.Contains(s.liveness.healed, h) {
			s.violated(claimHandover, "r%d drops its proposals %d to %d", h.id, dropped.First, dropped.Last)
		}
	}
	if leadership := h.ready.Leadership; leadership != nil {
		s.trace(h, "leading %v in view %d", leadership.Leading, leadership.View)
		s.checker.leadership(h, leadership)
	}
	if h.ready.Reconfiguration != nil {
		s.checker.reconfigurationEnded(h, h.ready.Reconfiguration)
	}
	if h.ready.Membership != nil {
		s.coverEpoch(h, h.ready.Membership)
	}
	if h.ready.Handover != nil {
		s.checker.handoverEnded(h, h.ready.Handover)
	}
}

// writeBehindProfile describes deferred writes, during which the primary continues. It has its own random stream, so
// that it does not change the runs without them.
type writeBehindProfile struct {
	inFlightMax int     // writes in flight
	latencyMax  instant // until such a write is durable
}

func (p *faultProfile) drawBehind(seed uint64) {
	s := newStream(seed, streamBehind)
	on, drawn := s.chance(600), writeBehindProfile{inFlightMax: s.between(1, 8), latencyMax: s.span(1, 6*momentsPerTick)}
	if on {
		p.behind = drawn
	}
}

// writeBehind makes the entries of a deferred Ready durable some time later.
func (s *simulation) writeBehind(h *host) {
	s.covered.count(EventDeferred)
	h.deferred++
	s.after(s.behindRandom.span(1, s.profile.behind.latencyMax), eventWrittenBehind, h, int(h.deferred))
}

// writtenBehind makes deferred entries durable, with all before them.
func (s *simulation) writtenBehind(h *host, number int) {
	if err := h.disk.sync(); err != nil {
		s.violated(claimDisk, "r%d: %v", h.id, err)
		return
	}
	h.in.Written = max(h.in.Written, uint64(number))
	s.onInput(h)
}
