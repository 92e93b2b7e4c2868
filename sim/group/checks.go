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

// viewstamp is the paper's: the view in which an operation was proposed, and its op-number.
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
