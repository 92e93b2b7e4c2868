package group

import (
	"errors"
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
	// Per thousand: kept is the share of wipes after which the old disk still exists. swap is the share of restarts at
	// which the other of the two incarnations is then started at the replica's address.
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
	h.other = nil
	if r.chance(rates.kept) {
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
		c.s.violated(claimIncarnation, "r%d sends %s in incarnation %d; epoch %d has members %v with incarnations %v",
			h.id, describe(m), h.incarnation, m.Epoch, epoch.members, epoch.incarnations)
	}
}

// damageProfile describes damage to a disk while its replica is down. It has its own random stream.
type damageProfile struct {
	restart    int // restarts that find damage, among those at which the group must survive it
	checkpoint int // among these, with a damaged checkpoint
	both       int // among these, with damaged entries too
}

func drawDamage(seed uint64) damageProfile {
	s := newStream(seed, streamDamage)
	return damageProfile{restart: sometimes(&s, 50, 500), checkpoint: s.between(0, 600), both: s.between(0, 300)}
}

// damage is the damaged part of an image. It is found at each start, until the log is replaced.
type damage struct {
	// entryFrom is the first damaged entry, 0: none. Later entries no longer connect to earlier ones.
	entryFrom core.OpNumber
	// checkpointAt is the op-number of the damaged checkpoint, 0: it is intact.
	checkpointAt core.OpNumber
}

// maybeDamageDisk sometimes damages the disk of a restarting replica, if the group must survive that. A damaged replica
// may have lost operations that it acknowledged, so it counts as one of the f failures.
func (s *simulation) maybeDamageDisk(h *host) {
	s.countIf(h.disk.damage != damage{}, EventRestartBeforeRepair)
	rates, r := &s.profile.damage, &s.damageRandom
	if !r.chance(rates.restart) || !s.mayDamage(h) {
		return
	}
	before := h.disk.damage
	checkpointToo := r.chance(rates.checkpoint)
	if checkpointToo && h.disk.checkpoint.meta.Op > 0 {
		h.disk.checkpointAt = max(h.disk.checkpointAt, h.disk.checkpoint.meta.Op)
		s.covered.count(EventCheckpointSpoiled)
	}
	if entries := h.disk.entries; len(entries) > 0 && (!checkpointToo || r.chance(rates.both)) {
		h.disk.entryFrom = entries[r.below(len(entries))].Op
		s.covered.count(EventEntriesSpoiled)
	}
	if h.disk.damage == before {
		return
	}
	if s.profile.durability != core.DurabilitySync {
		h.disk.afterCrash = h.disk.clone(h.disk.afterCrash.entries) // they are the same at a start
	}
	h.damaged, h.mayHaveLostCatchUp, h.lossy, h.lostIn = true, true, true, epochOf(h.disk.promised().Membership)
	s.trace(h, "finds entry %d and checkpoint %d damaged", h.disk.entryFrom, h.disk.checkpointAt)
}

// mayDamage reports whether the group must survive damage of this replica's disk.
func (s *simulation) mayDamage(h *host) bool {
	beyond := s.options.BeyondF && len(s.hosts) > 1 && s.profile.durability != core.DurabilitySync
	for _, group := range s.checker.groups() {
		if group.has(h) && s.lossyOf(&group, h) >= (len(group.members)-1)/2 {
			return beyond
		}
	}
	return true
}

// install makes a checkpoint the newest. A damaged one of a later operation stays too.
func (img *image) install(c checkpoint) {
	img.checkpoint = c
	if c.meta.Op >= img.checkpointAt {
		img.checkpointAt = 0
	}
}

// readIntact returns the entries before the damage. If the checkpoint is damaged there are none, because there is no
// state to apply them to.
func (img *image) readIntact() (entries []core.Entry, damaged bool) {
	damaged = img.damage != damage{}
	if img.checkpointAt > 0 {
		img.checkpoint = checkpoint{}
	}
	entries = img.entries
	for img.entryFrom > 0 && len(entries) > 0 && entries[len(entries)-1].Op >= img.entryFrom {
		entries = entries[:len(entries)-1]
	}
	if len(entries) > 0 && entries[0].Op > img.checkpoint.meta.Op+1 {
		return nil, true
	}
	return entries, damaged
}

// diskRollback is the fault of Options.OldCopies: once in a run, a replica's disk is replaced with an old copy. Unlike
// after wipe, the replica keeps its incarnation. The protocol cannot mask this fault; the run shows whether a replica
// detects it before data is lost.
type diskRollback struct {
	random stream
	copies [hostsMax]*image
	// victim is the replica whose disk was rolled back, if any. stopped is the error with which a replica detected
	// that.
	victim  *host
	stopped error
}

// copyDiskForRollback sometimes copies the disk of a replica, once for each.
func (s *simulation) copyDiskForRollback() {
	o := &s.rollback
	if !s.options.OldCopies || !o.random.chance(50) {
		return
	}
	if h := s.hosts[o.random.below(len(s.hosts))]; o.copies[h.number] == nil && h.disk.used {
		kept := h.disk.durable().clone(nil)
		o.copies[h.number] = &kept
	}
}

// maybeRollBack replaces the disk of a restarting replica with its old copy, if the group is large enough for other
// replicas to detect it.
func (s *simulation) maybeRollBack(h *host) {
	o := &s.rollback
	if !s.options.OldCopies || len(s.hosts) < 3 || o.victim != nil || o.copies[h.number] == nil || !o.random.chance(500) {
		return
	}
	o.victim = h
	old := o.copies[h.number]
	s.trace(h, "has its disk rolled back to op-number %d from %d", old.durableTo(), h.disk.durableTo())
	h.disk.image, h.disk.unsynced = old.clone(nil), nil
}

// detectsRollback reports whether a replica's failure is a detection of the rollback, and if so ends the run. Only the
// victim may report that it has forgotten something.
func (s *simulation) detectsRollback(h *host, failure error) bool {
	o := &s.rollback
	forgotten, replaced := errors.Is(failure, core.ErrForgotten), errors.Is(failure, core.ErrReplaced)
	if o.victim == nil || !forgotten && !replaced || forgotten && h != o.victim {
		return false
	}
	o.stopped, s.liveness.done = failure, true
	return true
}

// rollbackDetected reports whether a replica has detected the rollback, possibly in the current step.
func (s *simulation) rollbackDetected() bool {
	for _, h := range s.hosts {
		if s.options.OldCopies && h.running() && h.replica.Failure() != nil {
			s.detectsRollback(h, h.replica.Failure())
		}
	}
	return s.rollback.stopped != nil
}
