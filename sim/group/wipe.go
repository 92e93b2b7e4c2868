package group

import (
	"slices"

	"github.com/viewline/viewline/replication/vr/core"
)

// wipeProfile describes how a replica's disk is lost, or rolled back to an old copy, while the replica is down. It has
// its own random stream. The simulated operator notices, and brings the replica back with a higher incarnation through
// a reconfiguration.
type wipeProfile struct {
	restart int // restarts with another disk, among those that the group must survive
	old     int // among these, with an old copy of the disk; the others are empty
	copies  int // disks that are copied, per tick
	// Per thousand: kept are disks that were not lost after all; swap are restarts at which that old incarnation of
	// the replica is started again at its address, or the new one again.
	kept, swap int
}

// incarnationState is the state that belongs to one incarnation of a replica.
type incarnationState struct {
	// incarnation is the number that memberships use.
	incarnation uint64
	disk        disk
	// lossy: it may lack operations that it acknowledged, until it has recovered; lostIn is its epoch at the time of
	// the loss.
	lossy  bool
	lostIn core.EpochNumber
	// damaged: the disk was damaged or lost, in this incarnation or an earlier one.
	damaged bool
	// mayHaveLostCatchUp: the replica may have lost data since it caught up as a learner.
	mayHaveLostCatchUp bool
	// joins: the replica was started as a learner, with initialMembers.
	joins          bool
	initialMembers []core.ReplicaID
}

func drawWipes(seed uint64) wipeProfile {
	s := newStream(seed, streamWipes)
	return wipeProfile{restart: sometimes(&s, 50, 600), old: s.between(0, 700), copies: s.between(20, 200), kept: s.between(0, 500), swap: s.between(100, 600)}
}

// copyDiskForWipe sometimes saves a copy of a replica's disk, for wipe to roll back to.
func (s *simulation) copyDiskForWipe() {
	if s.profile.wipes.restart == 0 || s.profile.reconfiguration.rate == 0 {
		return
	}
	r := &s.wipeRandom
	if h := s.hosts[r.below(len(s.hosts))]; r.chance(s.profile.wipes.copies) && h.disk.used {
		kept := h.disk.durable().clone(nil)
		h.copy = &kept
	}
}

// durable returns what certainly survives a crash.
func (d *disk) durable() *image {
	if d.durability == core.DurabilitySync {
		return &d.image
	}
	return &d.afterCrash
}

// wipe sometimes gives a restarting replica another disk, and a larger incarnation with it.
func (s *simulation) wipe(h *host) {
	rates, r := &s.profile.wipes, &s.wipeRandom
	if s.profile.reconfiguration.rate == 0 || s.swapIncarnations(h) || !r.chance(rates.restart) || !s.mayRun(h, h.lastIncarnation+1, false) {
		return
	}
	disk, kept := disk{durability: h.disk.durability, inspect: h.disk.inspect}, h.incarnationState
	if h.other = nil; r.chance(rates.kept) {
		h.other = &kept
	}
	if old := h.copy; old != nil && r.chance(rates.old) {
		s.covered.count(EventDiskRolledBack)
		disk.used, disk.image, disk.afterCrash = true, old.clone(nil), old.clone(nil)
	} else {
		s.covered.count(EventDiskWiped)
	}
	h.lastIncarnation++
	h.incarnationState = incarnationState{incarnation: h.lastIncarnation, disk: disk, damaged: true, joins: true, initialMembers: s.someMembers(h)}
	h.entered = 0
	s.trace(h, "has lost its disk, and returns as incarnation %d with op-number %d", h.incarnation, h.disk.durableTo())
}

// swapIncarnations sometimes starts the other incarnation of a replica that has two, and reports whether it did.
func (s *simulation) swapIncarnations(h *host) bool {
	if h.other == nil || !s.wipeRandom.chance(s.profile.wipes.swap) || !s.mayRun(h, h.other.incarnation, h.other.lossy) {
		return false
	}
	s.countIf(h.other.incarnation < h.incarnation, EventEarlierLifeStarted)
	s.trace(h, "is started as incarnation %d instead of %d", h.other.incarnation, h.incarnation)
	h.incarnationState, *h.other = *h.other, h.incarnationState
	h.entered = 0
	return true
}

// mayRun reports whether every relevant membership must survive a replica running with the given incarnation, which may
// have lost data, instead of another.
func (s *simulation) mayRun(h *host, incarnation uint64, lossy bool) bool {
	for _, group := range s.checker.groups() {
		at := slices.Index(group.members, h.id)
		if at >= 0 && (group.incarnations[at] != incarnation || lossy) && s.lossyOf(&group, h) >= (len(group.members)-1)/2 {
			return false
		}
	}
	return true
}

// someMembers returns the members of another replica's epoch, which a returning replica may ask.
func (s *simulation) someMembers(h *host) []core.ReplicaID {
	source := s.hosts[s.wipeRandom.below(len(s.hosts))]
	others := slices.Clone(source.status.Members)
	if others = slices.DeleteFunc(others, func(id core.ReplicaID) bool { return id == h.id }); len(others) > 0 {
		return others
	}
	return slices.DeleteFunc(slices.Clone(s.checker.newest().members), func(id core.ReplicaID) bool { return id == h.id })
}

// returningMembers returns the members that are catching up with a higher incarnation, if the next change is to concern
// only them.
func (s *simulation) returningMembers(h *host) []core.ReplicaID {
	var back []core.ReplicaID
	for _, other := range s.learners() {
		if other.incarnation > 0 && slices.Contains(h.status.Members, other.id) {
			back = append(back, other.id)
		}
	}
	if len(back) > 0 && s.wipeRandom.chance(800) {
		return back
	}
	return nil
}

// withIncarnations returns the next members with their incarnations: a learner has its host's, and a remaining member
// keeps its own. If the members are arbitrary, so are the incarnations.
func (s *simulation) withIncarnations(h *host, ids, joining []core.ReplicaID, arbitrary bool) []core.Member {
	own := h.replica.Membership()
	members := make([]core.Member, len(ids))
	for i, id := range ids {
		is, found := own.Member(id)
		members[i] = core.Member{ID: id, Incarnation: is.Incarnation, Witness: s.hosts[id-1].witness}
		if !found || slices.Contains(joining, id) || arbitrary && s.hosts[id-1].incarnation != is.Incarnation && s.wipeRandom.chance(500) {
			members[i].Incarnation = s.hosts[id-1].incarnation
		}
	}
	return members
}

// lacksQuorum reports whether more than f of these members are incarnations that do not run. No operator would request
// that, but the core accepts it if it heard from those replicas just before.
func (s *simulation) lacksQuorum(members []core.Member) bool {
	over := 0
	for _, member := range members {
		if s.hosts[member.ID-1].incarnation != member.Incarnation {
			over++
		}
	}
	return over > 0 && over > (len(members)-1)/2
}

// incarnationsOf returns the members' incarnations.
func incarnationsOf(members []core.Member) []uint64 {
	found := make([]uint64, len(members))
	for i := range members {
		found[i] = members[i].Incarnation
	}
	return found
}

// raised counts the members that come back with a later incarnation.
func (e *epochRecord) raised(next []core.Member) int {
	count := 0
	for _, member := range next {
		if at := slices.Index(e.members, member.ID); at >= 0 && e.incarnations[at] < member.Incarnation {
			count++
		}
	}
	return count
}

// has reports whether a replica is a member with its current incarnation.
func (e *epochRecord) has(h *host) bool {
	at := slices.Index(e.members, h.id)
	return at >= 0 && e.incarnations[at] == h.incarnation
}

// lacks reports whether the member with this id is another incarnation of the replica than the current one.
func (e *epochRecord) lacks(h *host) bool {
	at := slices.Index(e.members, h.id)
	return at >= 0 && e.incarnations[at] != h.incarnation
}

// holds reports whether the member with this id has an entry on its disk. A member that has lost data may have had
// the entry, and takes no part before it has it again.
func (e *epochRecord) holds(h *host, op core.OpNumber, hash core.Hash) bool {
	at := slices.Index(e.members, h.id)
	switch {
	case at < 0:
		return false
	case e.incarnations[at] == h.incarnation:
		return h.lossy || h.disk.holds(op, hash)
	case h.other != nil && h.other.incarnation == e.incarnations[at]:
		return h.other.lossy || h.other.disk.holds(op, hash)
	default:
		return true
	}
}

// checkSenderIncarnation checks that a message with a promise comes from an incarnation that is a member of its epoch.
func (c *checker) checkSenderIncarnation(h *host, m *core.Message) {
	if int(m.Epoch) >= len(c.epochs) {
		return // no replica has applied the epoch's beginning yet
	}
	if epoch := &c.epochs[m.Epoch]; m.Incarnation != h.incarnation || !epoch.has(h) {
		c.s.violated(claimIncarnation, "r%d sends %s in incarnation %d; epoch %d has members %v with incarnations %v", h.id, describe(m), h.incarnation, m.Epoch, epoch.members, epoch.incarnations)
	}
}
