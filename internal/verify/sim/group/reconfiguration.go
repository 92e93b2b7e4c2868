package group

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/viewline/viewline/replication/vr/core"
)

// hostsMax is the maximum number of replicas in a run: the first members, and all that ever join.
const hostsMax = 16

// reconfigurationProfile describes membership changes. It has its own random stream.
type reconfigurationProfile struct {
	rate int // requested changes, per tick
	join int // new replicas that start, per tick
	// Per thousand requests: dry are dry runs, arbitrary have random and usually invalid members, and removePrimary
	// remove the replica that receives the request.
	dry, arbitrary, removePrimary int
	joiningMax                    int // joining replicas at one time
	leave                         int // per thousand, per tick: replicas that have left are shut down
}

func drawReconfigurations(seed uint64) reconfigurationProfile {
	s := newStream(seed, streamReconfiguration)
	m := reconfigurationProfile{
		rate: sometimes(&s, 10, 120), join: s.between(10, 120), dry: s.between(0, 200), arbitrary: s.between(0, 200),
		removePrimary: s.between(0, 500), joiningMax: s.between(1, 4), leave: s.between(20, 500),
	}
	if m.rate == 0 {
		return reconfigurationProfile{}
	}
	return m
}

// injectMembershipChanges starts new replicas, requests changes of the members, and shuts down replicas that have left.
func (s *simulation) injectMembershipChanges() {
	rates, r := &s.profile.reconfiguration, &s.reconfigurationRandom
	if rates.rate == 0 {
		return
	}
	for _, h := range s.hosts {
		if h.running() && h.status.Status == core.StatusLeft && r.chance(rates.leave) && !h.paused {
			if h.busy {
				continue // the change that removed it is not finished
			}
			if h.other != nil && s.checker.newest().lacks(h) {
				s.stop(h, true) // the group needs another incarnation of it
				continue
			}
			s.covered.count(EventLeftShutDown)
			s.trace(h, "is decommissioned")
			h.dead, h.decommissioned = true, true
			s.endProcess(h, false)
		}
	}
	if r.chance(rates.join) {
		s.startLearner()
	}
	if r.chance(rates.rate) {
		s.requestReconfiguration()
	}
}

// learners returns the running replicas that are not members yet.
func (s *simulation) learners() []*host {
	var found []*host
	for _, h := range s.hosts {
		if h.running() && h.status.Status == core.StatusTransitioning {
			found = append(found, h)
		}
	}
	return found
}

// startLearner starts a new replica with the next ID on an empty host. It is given the members of some epoch.
func (s *simulation) startLearner() {
	r := &s.reconfigurationRandom
	if len(s.hosts) >= hostsMax || len(s.learners()) >= s.profile.reconfiguration.joiningMax {
		return
	}
	source := s.hosts[r.below(len(s.hosts))]
	if !source.running() || source.status.Status == core.StatusTransitioning {
		return
	}
	h := newHost(s, len(s.hosts))
	h.initialMembers, h.joins = slices.Clone(source.status.Members), true
	h.witness = s.witnessRandom.chance(s.profile.witnesses.join)
	s.hosts = append(s.hosts, h)
	s.covered.count(EventNewcomer)
	s.boot(h)
	s.events.push(event{at: s.now + r.span(1, h.tickEvery), kind: eventTick, replica: h.number})
}

// requestReconfiguration sends a membership change to a primary.
func (s *simulation) requestReconfiguration() {
	rates, r := &s.profile.reconfiguration, &s.reconfigurationRandom
	found := s.primaries()
	if len(found) == 0 {
		return
	}
	h := found[r.below(len(found))]
	ids, joining, arbitrary := s.drawMembers(h)
	if len(ids) == 0 {
		return
	}
	slices.Sort(ids)
	ids = slices.Compact(ids)
	if !arbitrary {
		ids = s.trim(ids, joining)
	}
	if len(ids) == 0 {
		return
	}
	members := s.withIncarnations(h, ids, joining, arbitrary)
	dry := r.chance(rates.dry)
	s.call(h, func() { s.reconfigure(h, members, dry) })
}

// drawMembers draws the next members: some leave, some join, some come back with a later incarnation, or sometimes
// everything is random.
func (s *simulation) drawMembers(h *host) (ids, learners []core.ReplicaID, arbitrary bool) {
	rates, r := &s.profile.reconfiguration, &s.reconfigurationRandom
	if r.chance(rates.arbitrary) {
		for _, other := range s.hosts {
			if r.chance(500) {
				ids = append(ids, other.id)
			}
		}
		return ids, nil, true
	}
	if back := s.returningMembers(h); len(back) > 0 {
		return append(slices.Clone(h.status.Members), back...), back, false
	}
	before := h.status.Members
	leave, joining := r.below(len(before)+1), r.below(len(s.learners())+1)
	switch r.below(4) {
	case 0:
		leave = 0
	case 1:
		joining = 0
	case 2:
		leave = min(leave, 1)
	}
	ids = slices.Clone(before)
	for range leave {
		at := r.below(len(ids))
		if own := slices.Index(ids, h.id); own >= 0 && r.chance(rates.removePrimary) {
			at = own
		}
		ids = slices.Delete(ids, at, at+1)
	}
	for _, learner := range s.learners()[:joining] {
		if len(ids) < membersMax || slices.Contains(ids, learner.id) {
			ids, learners = append(ids, learner.id), append(learners, learner.id)
		}
	}
	return ids, learners, false
}

// reconfigure runs when the replica receives the request.
func (s *simulation) reconfigure(h *host, members []core.Member, dry bool) {
	if s.liveness.begun || s.lacksQuorum(members) {
		return // the required replicas of a change are already determined
	}
	before := h.status.Members
	_, err := h.replica.Reconfigure(members, dry)
	s.trace(h, "is asked for the members %v, dry %v: %v", members, dry, errorOrNone(err))
	switch {
	case errors.Is(err, core.ErrNotPrimary):
	case errors.Is(err, core.ErrReconfiguring), errors.Is(err, core.ErrHandingOver):
		s.covered.count(EventReconfigurationBusy)
	case errors.Is(err, core.ErrMembership):
		s.covered.count(EventReconfigurationSenseless)
	case errors.Is(err, core.ErrNewcomer):
		s.covered.count(EventNewcomerNotReady)
	case errors.Is(err, core.ErrQuorum):
		s.covered.count(EventNextQuorumMissing)
	case err != nil:
		s.violated(claimRuns, "unexpected error from Reconfigure: %v", err)
	case dry:
		s.covered.count(EventReconfigurationDry)
	default:
		s.coverChange(h, before, members)
		for i := range members {
			if other := s.hosts[members[i].ID-1]; other.running() && other.status.Op >= h.status.Checkpoint.Op {
				other.mayHaveLostCatchUp = false // the replica has caught up
			}
		}
		op := h.replica.Status().Op
		meta, _ := h.replica.MetaAt(op)
		s.checker.pending = append(s.checker.pending, pendingEpoch{epoch: h.status.Epoch + 1, op: op, hash: meta.Hash, members: idsOf(members), incarnations: incarnationsOf(members)})
		h.pendingIndex = len(s.checker.pending)
	}
}

func errorOrNone(err error) string {
	if err == nil {
		return "accepted"
	}
	return err.Error()
}

func idsOf(members []core.Member) []core.ReplicaID {
	ids := make([]core.ReplicaID, len(members))
	for i := range members {
		ids[i] = members[i].ID
	}
	return ids
}

// coverChange counts the kind of a proposed change.
func (s *simulation) coverChange(h *host, before []core.ReplicaID, after []core.Member) {
	left, stays, removed := len(before), 0, true
	for _, member := range after {
		removed = removed && member.ID != h.id
		if slices.Contains(before, member.ID) {
			stays++
			left--
		}
	}
	added := len(after) - stays
	s.countIf(left == 0 && added > 0, EventGrow)
	s.countIf(added == 0 && left > 0, EventShrink)
	s.countIf(s.checker.newest().raised(after) > 0, EventLifeRaised)
	s.countIf(added > 0 && left > 0, EventReplace)
	s.countIf(stays == 0, EventReplaceAll)
	s.countIf(removed, EventPrimaryRemoved)
	s.countIf(len(after) == 1, EventShrinkToOne)
}

// epochRecord is an epoch that has begun: a first replica has applied its RECONFIGURATION.
type epochRecord struct {
	epoch        core.EpochNumber
	op           core.OpNumber
	members      []core.ReplicaID
	incarnations []uint64 // of the members, in order
	record       core.EncodedMembership
}

func (e *epochRecord) quorum() int { return len(e.members)/2 + 1 }

// pendingEpoch is a proposed RECONFIGURATION. over means that it was reported as never happening, and done that it was
// reported as committed.
type pendingEpoch struct {
	epoch        core.EpochNumber
	op           core.OpNumber
	hash         core.Hash
	members      []core.ReplicaID
	incarnations []uint64
	over         bool
	done         bool
}

// recordOf returns the encoded membership that a RECONFIGURATION creates.
func recordOf(entry *core.Entry) core.EncodedMembership {
	data := binary.BigEndian.AppendUint64(nil, uint64(entry.Op))
	data = binary.BigEndian.AppendUint64(data, uint64(entry.View)+1)
	data = binary.BigEndian.AppendUint64(data, uint64(entry.Hash))
	return core.EncodedMembership(append(data, entry.Payload...))
}

// epochOf returns the epoch of an encoded membership.
func epochOf(record core.EncodedMembership) core.EpochNumber {
	if len(record) < 33 {
		return 0
	}
	epoch := uint64(0)
	for i := 25; i < 33; i++ {
		epoch = epoch<<8 | uint64(record[i])
	}
	return core.EpochNumber(epoch)
}

// epochAt returns the epoch of an op-number; a RECONFIGURATION is the last entry of its own epoch.
func (c *checker) epochAt(op core.OpNumber) *epochRecord {
	at := len(c.epochs) - 1
	for c.epochs[at].op >= op && at > 0 {
		at--
	}
	return &c.epochs[at]
}

// newest returns the last epoch that has begun.
func (c *checker) newest() *epochRecord { return &c.epochs[len(c.epochs)-1] }

// begins checks a RECONFIGURATION when it is first applied.
func (c *checker) begins(h *host, entry *core.Entry) {
	m, err := recordOf(entry).Decode()
	before := c.newest()
	if err != nil || m.Epoch != before.epoch+1 || entry.Op <= before.op || !slices.Equal(m.Previous, before.members) {
		c.s.violated(claimEpochs, "r%d applies %d, a RECONFIGURATION into epoch %d after epoch %d: %+v, %v", h.id, entry.Op, m.Epoch, before.epoch, m, err)
		return
	}
	for _, id := range m.IDs() {
		if !slices.Contains(before.members, id) && slices.ContainsFunc(c.epochs, func(e epochRecord) bool { return slices.Contains(e.members, id) }) {
			c.s.violated(claimEpochs, "r%d is a member again in epoch %d", id, m.Epoch)
		}
	}
	for i := range c.pending {
		if p := &c.pending[i]; p.op == entry.Op && (p.over && p.hash == entry.Hash || p.done && p.hash != entry.Hash) {
			c.s.violated(claimEpochs, "epoch %d begins at %d, but it was reported as superseded, or another one as done", m.Epoch, entry.Op)
		}
	}
	for _, member := range m.Members {
		if at := slices.Index(before.members, member.ID); at >= 0 && before.incarnations[at] > member.Incarnation || c.s.hosts[member.ID-1].lastIncarnation < member.Incarnation {
			c.s.violated(claimIncarnation, "epoch %d has r%d in incarnation %d, after members %v with incarnations %v",
				m.Epoch, member.ID, member.Incarnation, before.members, before.incarnations)
		}
	}
	c.s.covered.count(EventEpoch)
	c.epochs = append(c.epochs, epochRecord{epoch: m.Epoch, op: entry.Op, members: m.IDs(), incarnations: incarnationsOf(m.Members), record: recordOf(entry)})
}

// reconfigurationEnded checks what a replica reports about its own proposal.
func (c *checker) reconfigurationEnded(h *host, ended *core.Reconfiguration) {
	c.s.trace(h, "its reconfiguration into epoch %d is %v", ended.Epoch, ended.Outcome)
	p := &c.pending[h.pendingIndex-1]
	committed := int(p.op) <= len(c.committed) && c.committed[p.op-1].hash == p.hash
	switch ended.Outcome {
	case core.ReconfigurationDone:
		c.s.covered.count(EventReconfigurationDone)
		// It may be applied a little later, after dropped proposals.
		p.done = true
		if !committed && int(p.op) <= len(c.committed) {
			c.s.violated(claimEpochs, "r%d says that epoch %d has begun at %d", h.id, ended.Epoch, p.op)
		}
	case core.ReconfigurationOvertaken:
		c.s.covered.count(EventReconfigurationOvertaken)
		p.over = true
		if committed {
			c.s.violated(claimEpochs, "r%d says that epoch %d never begins, and it has at %d", h.id, ended.Epoch, p.op)
		}
	default:
		c.s.covered.count(EventReconfigurationUnknown)
	}
}

// started reports whether a quorum of the newest epoch has entered it durably.
func (c *checker) started() bool {
	newest, count := c.newest(), 0
	for _, h := range c.s.hosts {
		if newest.has(h) && epochOf(h.disk.promised().Membership) >= newest.epoch {
			count++
		}
	}
	return count >= newest.quorum()
}

// groups returns the memberships that need a quorum for the group to continue: the newest, the previous one while it
// may be needed, and all that may still begin.
func (c *checker) groups() []epochRecord {
	groups := []epochRecord{*c.newest()}
	if len(c.epochs) > 1 && !c.started() {
		groups = append(groups, c.epochs[len(c.epochs)-2])
	}
	for _, p := range c.pending {
		if int(p.op) > len(c.committed) && !p.over && p.epoch > c.newest().epoch {
			groups = append(groups, epochRecord{epoch: p.epoch, members: p.members, incarnations: p.incarnations})
		}
	}
	return groups
}

// coverEpoch counts how a replica entered an epoch.
func (s *simulation) coverEpoch(h *host, m *core.Membership) {
	s.trace(h, "is in epoch %d from %d on, members %v", m.Epoch, m.Op, m.IDs())
	s.countIf(m.Epoch > h.entered+1 && !h.joins, EventEnteredOverTwo)
	h.entered = m.Epoch
}

// coverEntry counts which message made a replica enter an epoch.
func (s *simulation) coverEntry(h *host, before, now core.ProtocolState, kind core.Kind) {
	if now.Epoch == before.Epoch {
		return
	}
	s.countIf(before.Status == core.StatusTransitioning && now.Status == core.StatusNormal, EventEnteredAsNewcomer)
	s.countIf(before.Status == core.StatusTransitioning && now.Status == core.StatusNormal && h.incarnation > 0, EventEnteredInLaterLife)
	s.countIf(before.Status == core.StatusTransitioning && now.Status == core.StatusNormal && h.witness, EventEnteredAsWitness)
	s.countIf(before.Status == core.StatusRecovering, EventEnteredRecovering)
	switch kind {
	case core.KindNewCommitted:
		s.countIf(before.Status != core.StatusTransitioning, EventEnteredByLearning)
	default:
		s.covered.count(EventEnteredByCommit)
	}
}
