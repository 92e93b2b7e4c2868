package group

import "github.com/viewline/viewline/replication/vr/core"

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
func (d *image) install(c checkpoint) {
	d.checkpoint = c
	if c.meta.Op >= d.checkpointAt {
		d.checkpointAt = 0
	}
}

// readIntact returns the entries before the damage. If the checkpoint is damaged there are none, because there is no
// state to apply them to.
func (d *image) readIntact() (entries []core.Entry, damaged bool) {
	damaged = d.damage != damage{}
	if d.checkpointAt > 0 {
		d.checkpoint = checkpoint{}
	}
	entries = d.entries
	for d.entryFrom > 0 && len(entries) > 0 && entries[len(entries)-1].Op >= d.entryFrom {
		entries = entries[:len(entries)-1]
	}
	if len(entries) > 0 && entries[0].Op > d.checkpoint.meta.Op+1 {
		return nil, true
	}
	return entries, damaged
}
