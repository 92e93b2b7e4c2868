package core

import "slices"

// SetFull records whether this replica's disk is too full for more operations. The replica participates as before, but
// tells the primary, so that a full primary does not hand over to it.
func (r *Replica) SetFull(full bool) { r.diskFull = full }

// HandoverTarget returns the backup to which a primary with a full disk can hand over, or 0. It is the most up-to-date
// of the reachable active backups that have free space.
func (r *Replica) Heir() ReplicaID {
	if !r.leads {
		return 0
	}
	var best *progress
	for i := range r.primary.backups {
		b := &r.primary.backups[i]
		fit := b.joined && !b.diskFull && b.idleTicks < r.config.ViewChangeTicksMin && b.match >= r.commit && slices.Contains(r.sources, b.id)
		if fit && (best == nil || b.match > best.match) {
			best = b
		}
	}
	if best == nil {
		return 0
	}
	return best.id
}

// OthersFull reports whether this primary lacks a quorum because of backups with full disks. Accepted operations would
// get no result until space is freed.
func (r *Replica) OthersFull() bool {
	if !r.leads {
		return false
	}
	full, fit := 0, 1
	for i := range r.primary.backups {
		switch b := &r.primary.backups[i]; {
		case b.diskFull:
			full++
		case b.idleTicks < r.timeoutMin():
			fit++
		}
	}
	return full > 0 && fit < r.quorum
}

// Leads reports whether this replica accepts operations as the primary of its view.
func (r *Replica) Leads() bool { return r.leads }
