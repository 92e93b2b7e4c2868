package group

import (
	"slices"

	"github.com/viewline/viewline/replication/vr/core"
)

// witnessProfile describes which replicas are witnesses. It has its own random stream.
type witnessProfile struct {
	first bool // the last member of a first epoch of 2 to 4 is a witness
	join  int  // joining replicas that are witnesses, per thousand
}

// witnessedMax is the largest group with a witness.
const witnessedMax = 4

func drawWitnesses(seed uint64, members int) witnessProfile {
	s := newStream(seed, streamWitnesses)
	m := witnessProfile{first: s.chance(350), join: sometimes(&s, 100, 600)}
	m.first = m.first && members >= 2 && members <= witnessedMax
	if !m.first && members > witnessedMax {
		m.join = 0
	}
	return m
}

// firstWitness returns the witness of the first epoch; 0: none.
func (s *simulation) firstWitness() core.ReplicaID {
	if !s.profile.witnesses.first {
		return 0
	}
	return core.ReplicaID(s.profile.members)
}

// createBase lets a witness, which has no state to make a checkpoint of, continue from the lowest checkpoint of the
// others.
func (s *simulation) createBase(h *host) {
	meta, ok := h.replica.WitnessBase()
	if !ok || h.creating || meta.Op < h.disk.checkpoint.meta.Op+s.profile.limits.checkpointEvery {
		return
	}
	s.covered.count(EventWitnessGoesOn)
	s.checker.checkWitnessBase(h, meta.Op)
	h.creating = true
	number := s.addCopy(checkpointCopy{from: h.number, to: h.number, checkpoint: checkpoint{meta: meta}})
	s.after(s.diskRandom.span(0, momentsPerTick), eventCheckpointCreated, h, number)
}

// takeBase is a witness's fetch of a checkpoint: it needs only the position in the log.
func (s *simulation) takeBase(h *host, wanted *core.FetchCheckpoint) {
	s.covered.count(EventWitnessBegins)
	h.fetching = true
	c, from := checkpoint{meta: wanted.Meta}, wanted.From
	s.call(h, func() { s.installCheckpoint(h, c, from) })
}

// checkWitnessBase checks the entries that a witness drops from its log: enough active members of an epoch must store
// them that every quorum contains one of those members. The witness may be behind, so this may hold for its own epoch
// or any later one. It may also hold for the previous epoch, as long as the removed members are still there: they leave
// when enough members of the new epoch have started.
func (c *checker) checkWitnessBase(h *host, op core.OpNumber) {
	if c.s.options.OutcomesOnly || h.replica.ProtocolState().Status == core.StatusTransitioning {
		return // a joining witness has promised nothing yet
	}
	first := int(c.epochAt(op + 1).epoch)
	if !slices.ContainsFunc(c.epochs[first:], func(group epochRecord) bool { return group.has(h) }) {
		return
	}
	for i := max(first-1, 0); i < len(c.epochs); i++ {
		if group := &c.epochs[i]; c.activeHolders(group, op) > len(group.members)-group.quorum() {
			return
		}
	}
	c.s.violated(claimWitness, "r%d drops its log up to %d, but too few active members have those entries", h.id, op)
}

// activeHolders counts the active members of a group that have, or may have had, everything up to an op-number, and
// have not left.
func (c *checker) activeHolders(group *epochRecord, op core.OpNumber) int {
	have := 0
	for _, h := range c.s.hosts {
		left := h.decommissioned || h.status.Status == core.StatusLeft // with its current incarnation
		if !h.witness && (!left && group.has(h) && (h.lossy || h.disk.durableTo() >= op) || group.lacks(h)) {
			have++
		}
	}
	return have
}

// hasValidWitnesses reports whether a membership satisfies the limits on witnesses. Invalid ones are requested only in
// arbitrary draws.
func (s *simulation) hasValidWitnesses(members []core.Member) bool {
	witnesses := 0
	for _, member := range members {
		if member.Witness {
			witnesses++
		}
	}
	return witnesses == 0 || witnesses == 1 && len(members) > 1 && len(members) <= witnessedMax
}

// trim removes members until the group is valid with regard to witnesses: joining ones first, then witnesses.
func (s *simulation) trim(members, joining []core.ReplicaID) []core.ReplicaID {
	leave := func(of []core.ReplicaID, which func(h *host) bool) int {
		return slices.IndexFunc(of, func(id core.ReplicaID) bool { return which(s.hosts[id-1]) })
	}
	kept := slices.Clone(members)
	for range members {
		var asked []core.Member
		for _, id := range kept {
			asked = append(asked, core.Member{ID: id, Witness: s.hosts[id-1].witness})
		}
		if s.hasValidWitnesses(asked) {
			return kept
		}
		at := leave(kept, func(h *host) bool { return slices.Contains(joining, h.id) })
		if at < 0 {
			at = leave(kept, func(h *host) bool { return h.witness })
		}
		kept = slices.Delete(kept, at, at+1)
	}
	return kept
}

// coverWitness counts operations that are committed on fewer active members than a quorum.
func (c *checker) coverWitness(entry *core.Entry) {
	group, have, witness := c.epochAt(entry.Op), 0, false
	for _, h := range c.s.hosts {
		witness = witness || h.witness && group.has(h)
		if !h.witness && group.has(h) && h.disk.holds(entry.Op, entry.Hash) {
			have++
		}
	}
	c.s.countIf(witness && have < group.quorum(), EventWitnessDecides)
}

// activeHosts returns the hosts that are not witnesses.
func activeHosts(hosts []*host) []*host {
	return slices.DeleteFunc(slices.Clone(hosts), func(h *host) bool { return h.witness })
}

// mayLeave reports whether enough active members of the newest epoch are healed for the old members to leave.
func (s *simulation) mayLeave() bool {
	newest, active := s.checker.newest(), 0
	for _, id := range newest.members {
		if !s.hosts[id-1].witness {
			active++
		}
	}
	return len(activeHosts(s.healedMembers())) >= min(newest.quorum(), active)
}

// lostCatchUp reports whether a crash or a damaged disk may have destroyed data that a learner received and that the
// group relies on.
func (s *simulation) lostCatchUp(group *epochRecord, h *host) bool {
	return h.mayHaveLostCatchUp && s.reliedOnAsLearner(group, h)
}

// reliedOnAsLearner reports whether a new member of a group with a witness has not entered its epoch yet. The witness
// has no state, so it cannot supply the data again: the replica counts as one of the f failures if it loses what it has
// received.
func (s *simulation) reliedOnAsLearner(group *epochRecord, h *host) bool {
	if group.epoch == 0 || h.witness || !group.has(h) {
		return false
	}
	witness := slices.ContainsFunc(group.members, func(id core.ReplicaID) bool { return s.hosts[id-1].witness })
	before := s.checker.epochs[min(int(group.epoch), len(s.checker.epochs))-1]
	return witness && !before.has(h) && epochOf(h.disk.promised().Membership) < group.epoch
}
