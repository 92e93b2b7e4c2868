package group

import (
	"slices"

	"github.com/viewline/viewline/replication/vr/core"
)

// The invariants. Their texts appear in Violation.Claim.
const (
	claimRuns            = "a replica starts and never stops by itself"
	claimProgress        = "all work finishes once a quorum is healed"
	claimStable          = "a healthy group stays in its view"
	claimReady           = "a Ready is well-formed"
	claimRefused         = "no member rejects another member's message"
	claimDisk            = "every write is consistent with the log on disk"
	claimDurable         = "durable state never goes backward"
	claimPromise         = "a promise is durable before it is sent"
	claimQuorum          = "a committed entry is durable on a quorum"
	claimKept            = "a committed entry stays durable on a quorum"
	claimPrimary         = "a view has one primary"
	claimViewstamp       = "a viewstamp names one operation"
	claimCommitted       = "a committed entry never changes"
	claimState           = "equal op-numbers have equal states"
	claimOnce            = "an operation is applied once, and only if it was accepted"
	claimOrder           = "operations are applied in order"
	claimNumbers         = "view-number and commit-number never decrease"
	claimAcknowledged    = "an acknowledgement is for the operation that was proposed"
	claimReads           = "a read sees everything acknowledged before it was requested"
	claimStale           = "a stale read sees everything acknowledged more than its age before it was requested"
	claimNoParticipation = "a recovering replica does not participate"
	claimRecoveryQuorum  = "recovery needs f+1 responses to the latest request"
	claimStopped         = "a group that lost too much data stays unavailable"
	claimLeads           = "a leading primary has applied all entries of earlier views"
	claimEpochs          = "each epoch is started by its predecessor, and no replica ID is reused"
	claimIncarnation     = "only the incarnation that the epoch names participates"
	claimHeld            = "the log above a retained checkpoint is kept"
	claimForce           = "a forced restart loses nothing that is on a chosen disk"
	claimWitness         = "a witness never applies, serves or leads, and drops only entries that others have"
	claimHandover        = "a handover reports its true outcome, and drops no proposal in a healthy group"
)

// commitRecord describes the entry that was first applied at an op-number.
type commitRecord struct {
	hash      core.Hash
	view      core.ViewNumber
	operation operation
	state     uint64
}

// epochView is a view of an epoch.
type epochView struct {
	epoch core.EpochNumber
	view  core.ViewNumber
}

// leader is the replica that led a view, and the view's epoch.
type leader struct {
	epoch core.EpochNumber
	id    core.ReplicaID
}

// operationRecord is the known outcome of one proposed operation.
type operationRecord struct {
	appliedAt core.OpNumber
	refused   bool
}

// viewstamp identifies an operation by the view in which it was proposed and its op-number, as in the paper.
type viewstamp struct {
	view core.ViewNumber
	op   core.OpNumber
}

// checker verifies the invariants. It sees all disks and all messages at once.
type checker struct {
	s          *simulation
	violation  *Violation
	committed  []commitRecord // indexed by op-number - 1
	operations []operationRecord
	viewstamps map[viewstamp]core.Hash
	primaries  map[epochView]core.ReplicaID
	// The views of leaders increase over all epochs, so the view alone identifies a leader.
	leaders map[core.ViewNumber]leader
	epochs  []epochRecord // indexed by epoch
	pending []pendingEpoch
	// visible is the last op-number that a client knows of, by an acknowledgement or a read.
	visible        core.OpNumber
	visibleHistory []visibleSince // the history of visible
}

// newChecker returns the checker of a simulation, reusing the memory of an old one.
func newChecker(s *simulation, old *checker) checker {
	if old.leaders == nil {
		old.viewstamps, old.primaries, old.leaders = map[viewstamp]core.Hash{}, map[epochView]core.ReplicaID{}, map[core.ViewNumber]leader{}
	}
	clear(old.viewstamps)
	clear(old.primaries)
	clear(old.leaders)
	return checker{
		s: s, viewstamps: old.viewstamps, primaries: old.primaries, leaders: old.leaders, epochs: make([]epochRecord, 1),
		committed: old.committed[:0], operations: old.operations[:0],
	}
}

// newOperations returns numbers of operations that have not been proposed yet.
func (c *checker) newOperations(count int) operationRange {
	first := operation(len(c.operations) + 1)
	for range count {
		c.operations = append(c.operations, operationRecord{})
	}
	return operationRange{first: first, last: operation(len(c.operations))}
}

// viewChanges counts the views that got a leader, without the first.
func (c *checker) viewChanges() int { return max(len(c.leaders)-1, 0) }

func (c *checker) primaryOf(epoch core.EpochNumber, view core.ViewNumber) core.ReplicaID {
	return c.primaries[epochView{epoch, view}]
}

// hadPrimary reports whether a replica was the primary of a view, in any epoch.
func (c *checker) hadPrimary(view core.ViewNumber, id core.ReplicaID) bool {
	return slices.ContainsFunc(c.epochs, func(e epochRecord) bool { return c.primaryOf(e.epoch, view) == id })
}

func (c *checker) stateHash() uint64 {
	hash := mix(uint64(len(c.committed)), uint64(len(c.operations)))
	if len(c.committed) > 0 {
		hash = mix(hash, c.committed[len(c.committed)-1].state)
	}
	return hash
}

// applies checks that an entry is the next one for this machine.
func (c *checker) applies(h *host, entry *core.Entry) bool {
	if h.witness {
		c.s.violated(claimWitness, "r%d applies %d", h.id, entry.Op)
		return false
	}
	if entry.Op != h.machine.applied+1 {
		c.s.violated(claimOrder, "r%d applies %d after %d", h.id, entry.Op, h.machine.applied)
		return false
	}
	return true
}

// applied compares an applied entry with the entry that any replica has ever applied at that op-number.
func (c *checker) applied(h *host, entry *core.Entry) {
	now := commitRecord{hash: entry.Hash, view: entry.View, operation: operationID(entry.Payload), state: h.machine.state}
	if int(entry.Op) <= len(c.committed) {
		c.compare(h, entry.Op, now)
		return
	}
	c.committed = append(c.committed, now)
	c.s.covered.count(EventCommitted)
	if c.primaryOf(h.status.Epoch, h.status.View) != 0 && entry.View < h.status.View {
		c.s.covered.count(EventInheritedCommitted)
	}
	if entry.Kind == core.EntryReconfiguration {
		c.begins(h, entry)
	} else {
		c.firstApplied(h, entry.Op, now.operation)
	}
	c.coverWitness(entry)
	if group := c.epochAt(entry.Op); c.holders(group, entry.Op, entry.Hash, nil) < group.quorum() && !c.s.options.OutcomesOnly {
		holders := c.holders(group, entry.Op, entry.Hash, nil)
		c.s.violated(claimQuorum, "r%d applies %d/v%d, which %d replicas have", h.id, entry.Op, entry.View, holders)
	}
}

func (c *checker) compare(h *host, op core.OpNumber, now commitRecord) {
	first := c.committed[op-1]
	if first.hash != now.hash || first.view != now.view || first.operation != now.operation {
		c.s.violated(claimCommitted, "r%d has operation %d of view %d at %d, where operation %d of view %d was applied before",
			h.id, now.operation, now.view, op, first.operation, first.view)
		return
	}
	if first.state != now.state {
		c.s.violated(claimState, "r%d has state %x at %d, and another had %x", h.id, now.state, op, first.state)
	}
}

func (c *checker) firstApplied(h *host, op core.OpNumber, applied operation) {
	if applied == 0 || int(applied) > len(c.operations) {
		c.s.violated(claimOnce, "r%d applies an operation at %d that was never proposed (operation %d)", h.id, op, applied)
		return
	}
	record := &c.operations[applied-1]
	if record.appliedAt != 0 || record.refused {
		c.s.violated(claimOnce, "r%d applies operation %d at %d, applied before at %d, refused %v",
			h.id, applied, op, record.appliedAt, record.refused)
	}
	record.appliedAt = op
}

// holders counts the members of a group, except one, that have an entry on disk, whether or not they are running.
func (c *checker) holders(group *epochRecord, op core.OpNumber, hash core.Hash, but *host) int {
	count := 0
	for _, h := range c.s.hosts {
		if h != but && group.holds(h, op, hash) {
			count++
		}
	}
	return count
}

// refused records that a replica has rejected these operations, so that they must never be applied.
func (c *checker) refused(operations operationRange) {
	for o := operations.first; o <= operations.last; o++ {
		record := &c.operations[o-1]
		record.refused = true
		if record.appliedAt != 0 {
			c.s.violated(claimOnce, "operation %d is refused and was applied at %d", o, record.appliedAt)
		}
	}
}

func (c *checker) acknowledged(h *host, proposed operation, entry *core.Entry) {
	c.s.covered.count(EventAcknowledged)
	if applied := operationID(entry.Payload); applied != proposed {
		c.s.violated(claimAcknowledged, "r%d acknowledges operation %d at %d, where operation %d is", h.id, proposed, entry.Op, applied)
	}
	c.markVisible(entry.Op)
}

func (c *checker) answered(h *host, read core.Read, floor core.OpNumber) {
	if c.s.tracing() {
		c.s.trace(h, "read %d: %v", read.Token, read.OK)
	}
	if !read.OK {
		c.s.covered.count(EventReadFailed)
		return
	}
	c.s.covered.count(EventReadOK)
	c.s.countIf(read.Lease, EventReadByLease)
	c.s.countIf(!read.Lease, EventReadByRound)
	if h.machine.applied < floor {
		c.s.violated(claimReads, "r%d serves read %d at %d, but %d was visible before the request", h.id, read.Token, h.machine.applied, floor)
	}
	c.markVisible(h.machine.applied)
	if c.s.liveness.begun {
		c.s.liveness.readOK = true
	}
}

// leadership checks a replica's claim to lead: no other replica has ever led that view, and everything committed in
// earlier views is applied.
func (c *checker) leadership(h *host, now *core.Leadership) {
	was := h.leading
	h.leading = now.Leading
	if !now.Leading {
		if status := h.replica.Status(); was && status.View == now.View && status.Status == core.StatusNormal {
			c.s.covered.count(EventSteppedDown)
		}
		return
	}
	if h.witness {
		c.s.violated(claimWitness, "r%d leads view %d", h.id, now.View)
	}
	c.s.covered.count(EventLed)
	h.lastLedView = now.View
	own := leader{epoch: h.status.Epoch, id: h.id}
	if h.running() {
		own.epoch = h.replica.Status().Epoch
	}
	if other, led := c.leaders[now.View]; led && other != own {
		c.s.violated(claimPrimary, "%+v leads view %d, which %+v led", own, now.View, other)
	}
	for view, other := range c.leaders {
		if view < now.View && other.epoch > own.epoch || view > now.View && other.epoch < own.epoch {
			c.s.violated(claimPrimary, "%+v leads view %d, and %+v led view %d", own, now.View, other, view)
		}
	}
	c.leaders[now.View] = own
	inherited := len(c.committed)
	for inherited > 0 && c.committed[inherited-1].view >= now.View {
		inherited--
	}
	if int(h.machine.applied) < inherited {
		c.s.violated(claimLeads, "r%d leads view %d with %d applied; %d are committed in earlier views",
			h.id, now.View, h.machine.applied, inherited)
	}
}

// checkFinalStates runs at the end of the liveness phase.
func (c *checker) checkFinalStates(quorum []*host) {
	for _, h := range quorum {
		if h.witness {
			continue
		}
		if int(h.machine.applied) != len(c.committed) || h.machine.applied < c.visible {
			c.s.violated(claimAcknowledged, "r%d has applied %d of %d, and %d are visible to clients", h.id, h.machine.applied, len(c.committed), c.visible)
			return
		}
		last := h.machine
		if last.applied > 0 && c.committed[last.applied-1].state != last.state {
			c.s.violated(claimState, "r%d ends in state %x at %d", h.id, last.state, last.applied)
		}
	}
}

// restarted checks that a replica starts from a checkpoint of committed operations.
func (c *checker) restarted(h *host) {
	if c.violation == nil {
		c.installs(h, h.disk.checkpoint)
		c.observe(h)
	}
}

// installs checks that a checkpoint has the committed state of its op-number.
func (c *checker) installs(h *host, from checkpoint) {
	op := from.meta.Op
	if op == 0 {
		return
	}
	if int(op) > len(c.committed) {
		c.s.violated(claimCommitted, "r%d installs checkpoint %d; %d are committed", h.id, op, len(c.committed))
		return
	}
	at := c.committed[op-1]
	if at.state != from.state && !h.witness || at.hash != from.meta.Hash || at.view != from.meta.View {
		c.s.violated(claimState, "r%d installs a checkpoint at %d of view %d and state %x; committed are view %d and state %x",
			h.id, op, from.meta.View, from.state, at.view, at.state)
	}
	if epoch := c.epochAt(op + 1); from.meta.Membership != epoch.record {
		c.s.violated(claimState, "r%d installs a checkpoint at %d with the membership %x of epoch %d", h.id, op, from.meta.Membership, epoch.epoch)
	}
}

// observe compares a replica's status with its previous status in this process, and with its disk.
func (c *checker) observe(h *host) {
	before, now := h.status.Status, &h.status
	was, commit := epochView{now.Epoch, now.View}, now.Commit
	h.replica.Describe(now)
	if failure := h.replica.Failure(); failure != nil && c.s.detectsRollback(h, failure) {
		return
	} else if failure != nil {
		c.s.violated(claimRuns, "r%d has stopped: %v", h.id, failure)
		return
	}
	durable := epochView{epochOf(h.disk.hardState.Membership), h.disk.hardState.View}
	is := epochView{now.Epoch, now.View}
	if is.before(was) || now.Commit < commit || is.before(durable) {
		c.s.violated(claimNumbers, "r%d goes from view %v commit %d to view %v commit %d, with view %v on its disk",
			h.id, was, commit, is, now.Commit, durable)
		return
	}
	if h.primaryChecked = h.primaryChecked && is == was; now.Status < core.StatusStopped && !h.primaryChecked {
		if primary := c.primaries[is]; primary != 0 && primary != now.Primary {
			c.s.violated(claimPrimary, "r%d considers r%d the primary of view %v, but another replica considers it to be r%d", h.id, now.Primary, is, primary)
			return
		}
		c.primaries[is] = now.Primary
		h.primaryChecked = now.Primary != 0
	}
	if now.Status == core.StatusNormal && (before != core.StatusNormal || was != is) {
		c.s.covered.count(EventViewEntered)
	}
	if before == core.StatusViewChange && was.before(is) {
		c.s.covered.count(EventViewAbandoned)
	}
	left := now.Status == core.StatusLeft && before != core.StatusLeft
	c.s.countIf(left, EventLeft)
	c.s.countIf(left && slices.Contains(now.Members, h.id), EventOutlived)
}

func (v epochView) before(other epochView) bool {
	return v.epoch < other.epoch || v.epoch == other.epoch && v.view < other.view
}

// sent checks an outgoing message: only the primary of a view sends the primary's messages, and every promise is
// durable.
func (c *checker) sent(h *host, m *core.Message) {
	if m.From != h.id || m.To == h.id || m.To < 1 || int(m.To) > len(c.s.hosts) {
		c.s.violated(claimReady, "r%d sends %s", h.id, describe(m))
		return
	}
	if h.running() && isParticipation(m.Kind) && h.replica.ProtocolState().Status == core.StatusRecovering {
		c.s.violated(claimNoParticipation, "r%d recovers, and sends %s", h.id, describe(m))
		return
	}
	switch m.Kind {
	case core.KindPrepare, core.KindCommit, core.KindStartView:
		if primary := c.primaryOf(m.Epoch, m.View); primary != h.id {
			c.s.violated(claimPrimary, "r%d sends %s; the primary of that view is r%d", h.id, describe(m), primary)
			return
		}
	case core.KindPrepareOK, core.KindStartViewChange, core.KindDoViewChange, core.KindNewState, core.KindCommitOK,
		core.KindRecoveryResponse, core.KindEpochStarted:
	case core.KindStartEpoch, core.KindGetCommitted, core.KindNewCommitted, core.KindGetState, core.KindProbe, core.KindProbeOK, core.KindRecovery:
		return // they promise nothing
	default:
		c.s.violated(claimReady, "r%d sends %s", h.id, describe(m))
		return
	}
	if !c.s.options.OutcomesOnly {
		c.promised(h, m)
		c.checkSenderIncarnation(h, m)
	}
}

// isParticipation reports whether a kind of message takes part in the protocol of an epoch. The other kinds are
// requests for state, or facts that hold in any epoch.
func isParticipation(kind core.Kind) bool {
	switch kind {
	case core.KindRecovery, core.KindGetState, core.KindStartEpoch, core.KindGetCommitted:
		return false
	default:
		return true
	}
}

// promised compares a message that contains a promise with its sender's disk.
func (c *checker) promised(h *host, m *core.Message) {
	durable := h.disk.promised()
	epoch := epochOf(durable.Membership)
	switch {
	case m.Epoch > epoch:
		c.s.violated(claimPromise, "r%d sends %s of epoch %d with epoch %d on its disk", h.id, describe(m), m.Epoch, epoch)
	case m.Epoch < epoch: // an epoch that it has left
	case m.View > durable.View:
		c.s.violated(claimPromise, "r%d sends %s with view %d on its disk", h.id, describe(m), durable.View)
	case m.Kind == core.KindDoViewChange && m.LastNormalView > durable.LastNormalView:
		c.s.violated(claimPromise, "r%d sends %s with last-normal view %d on its disk", h.id, describe(m), durable.LastNormalView)
	case m.Kind == core.KindPrepareOK && m.View == durable.View && m.Op > h.disk.durableTo():
		c.s.violated(claimPromise, "r%d sends %s with %d on its disk", h.id, describe(m), h.disk.durableTo())
	}
}

// beforeWrite checks a batch before it becomes durable.
func (c *checker) beforeWrite(h *host, b *core.Batch) {
	if c.s.options.OutcomesOnly {
		return
	}
	if state, durable := b.HardState, &h.disk.hardState; state != nil {
		was, is := epochOf(durable.Membership), epochOf(state.Membership)
		fell := is < was || is == was && (state.View < durable.View || state.LastNormalView < durable.LastNormalView)
		if fell || state.Commit < durable.Commit && b.Replace == nil || state.LastNormalView > state.View {
			c.s.violated(claimDurable, "r%d goes from %+v to %+v", h.id, *durable, *state)
			return
		}
	}
	for i := range b.Entries {
		entry := &b.Entries[i]
		at := viewstamp{view: entry.View, op: entry.Op}
		if hash, known := c.viewstamps[at]; known && hash != entry.Hash {
			c.s.violated(claimViewstamp, "r%d writes %d/v%d with operation %d; another operation has that viewstamp",
				h.id, at.op, at.view, operationID(entry.Payload))
			return
		}
		c.viewstamps[at] = entry.Hash
	}
	c.s.countIf(b.Replace != nil, EventRepaired)
	if b.Truncate || b.Replace != nil {
		c.truncates(h, b)
	}
	if b.TruncateBelow > 0 {
		c.s.covered.count(EventLogTruncatedBelow)
	}
}

// truncates checks that a committed entry remains on a quorum when one log drops it. A log may legally drop it: a
// replica that had the entry uncommitted joins a view that began without it, while the next view, which got the entry
// from another replica, has committed it.
func (c *checker) truncates(h *host, b *core.Batch) {
	last, any := h.disk.last()
	if !any || last <= b.TruncateAbove {
		return
	}
	c.s.covered.count(EventLogTruncatedAbove)
	for op := max(b.TruncateAbove, h.disk.checkpoint.meta.Op) + 1; op <= last && int(op) <= len(c.committed); op++ {
		committed := c.committed[op-1].hash
		if !h.disk.holds(op, committed) || contains(b.Entries, op, committed) {
			continue
		}
		group := c.epochAt(op)
		if group.lacks(h) {
			return // an old copy of a disk does not count anyway
		}
		if !c.kept(group, op, committed, h) {
			others := c.holders(group, op, committed, h)
			c.s.violated(claimKept, "r%d removes %d from its log, which is committed and which %d others have", h.id, op, others)
			return
		}
	}
}

// kept reports whether an entry is on a quorum of its group, not counting one replica, or on a quorum of a later group,
// which has taken over all earlier entries.
func (c *checker) kept(group *epochRecord, op core.OpNumber, hash core.Hash, but *host) bool {
	for i := range c.epochs {
		if e := &c.epochs[i]; e.epoch >= group.epoch && c.holders(e, op, hash, but) >= e.quorum() {
			return true
		}
	}
	return false
}

func contains(entries []core.Entry, op core.OpNumber, hash core.Hash) bool {
	if len(entries) == 0 || op < entries[0].Op {
		return false
	}
	at := int(op - entries[0].Op)
	return at < len(entries) && entries[at].Hash == hash
}
