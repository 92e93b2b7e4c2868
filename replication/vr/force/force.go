// Package force plans the forced restart of a group that cannot start by itself, because more than f of its 2f+1
// replicas may lack acknowledged operations. Exactly f+1 replicas start with the data that they have, and choose the
// best log among themselves in an ordinary view change. The others recover from them. Operations that only the others
// had, or that no replica has any more, are lost.
//
// This is an implementation package. Applications use replication/vr.
//
// The package has no side effects: `viewline force` and the simulator execute its plans. Start with NewPlan. The paper
// does not cover more than f failures (docs/internals/PAPER.md).
package force

import "github.com/viewline/viewline/replication/vr/core"

// DiskState describes the surviving data of one replica.
type DiskState struct {
	Replica core.ReplicaID
	// Incarnation is the one recorded on the disk.
	Incarnation uint64
	// Unusable means that the disk cannot be read. It is never chosen.
	Unusable bool
	// Whole means that no acknowledged operation can be missing.
	Whole     bool
	HardState core.HardState
	// Checkpoint is the newest intact checkpoint. Op is the last intact operation, in the entries or the checkpoint,
	// and lastView its view. hashes are those of the operations from base to Op.
	Checkpoint core.CheckpointMeta
	Op         core.OpNumber
	lastView   core.ViewNumber
	base       core.OpNumber
	hashes     []core.Hash
	// Known is the last operation known to have been stored or committed.
	Known core.OpNumber
}

// UnreadableDisk returns the DiskState of a replica whose disk cannot be read.
func UnreadableDisk(replica uint32, incarnation uint64) DiskState {
	return DiskState{Replica: core.ReplicaID(replica), Incarnation: incarnation, Unusable: true}
}

// SetLog records the intact part of the log, as a starting replica would load it.
func (s *DiskState) SetLog(checkpoint core.CheckpointMeta, entries []core.Entry) {
	s.Checkpoint = checkpoint
	s.Op, s.lastView, s.base, s.hashes = checkpoint.Op, checkpoint.View, checkpoint.Op, []core.Hash{checkpoint.Hash}
	last := len(entries) - 1
	if last < 0 || entries[last].Op <= checkpoint.Op {
		return
	}
	s.Op, s.lastView = entries[last].Op, entries[last].View
	if entries[0].Op != checkpoint.Op+1 {
		s.base, s.hashes = entries[0].Op, nil
	}
	for i := range entries {
		s.hashes = append(s.hashes, entries[i].Hash)
	}
}

// LogView returns the view by which the log is ranked within the disk's epoch.
func (s *DiskState) LogView() core.ViewNumber {
	if s.Whole { // rule: LogView
		return s.HardState.LastNormalView
	}
	return s.lastView
}

// reaches reports whether an active replica's surviving log reaches the start of a witness's log, and matches it there.
func (s *DiskState) reaches(witness *DiskState) bool {
	if s.Checkpoint.Op >= witness.base {
		return true
	}
	if witness.base < s.base || witness.base > s.Op || len(witness.hashes) == 0 {
		return false
	}
	return s.hashes[witness.base-s.base] == witness.hashes[0]
}

// Plan is the plan of a force.
type Plan struct {
	// Needed means that fewer than f+1 replicas can participate. Otherwise the group starts by itself, and no replica
	// is chosen.
	Needed bool
	// Members is the newest membership on any disk, and Standings has each disk's relation to it. Usable counts the
	// readable disks of members; f+1 are needed.
	Members   core.Membership
	Standings []Relation
	Usable    int
	// Order has the indices of all disks, best first. The first Chosen of them start with their own data.
	Order  []int
	Chosen int
	// Best is the index of the log with which the group continues; -1: none.
	Best int
	// Discarded is the index of a witness that starts with an empty log, because its log begins after all surviving
	// states; -1: none.
	Discarded int
	// View is a view that no replica has been in; the chosen replicas start with a view change to it. It is a billion
	// above the earlier ones, which tells every later primary that the group was forced. Op is the last
	// operation that the group will have, Known the last one that is known to have existed.
	View  core.ViewNumber
	Op    core.OpNumber
	Known core.OpNumber

	disks []DiskState
}

// Quorum returns how many members must be usable, and are started.
func (p *Plan) Quorum() int { return len(p.Members.Members)/2 + 1 }

// Unrecoverable reports whether no operation survives although the epoch is not the first. Such an epoch cannot be
// started.
func (p *Plan) Unrecoverable() bool { return p.Op == 0 && p.Members.Epoch > 0 && p.Needed }

// Mark is the change that a force writes to a disk. Chosen replicas start as if nothing were missing. The others
// recover from the group, and their commit-number is lowered to the group's new last operation.
type Mark struct {
	HardState core.HardState
	Starts    bool
	// Nothing means that the whole log is removed.
	Nothing bool
}

// Mark returns the change for a disk, or false if the disk stays unchanged.
func (p *Plan) Mark(i int) (Mark, bool) {
	r := &p.disks[i]
	if !p.Needed || r.Unusable || !p.Standings[i].counts() { // rule: MembersOnly
		return Mark{}, false
	}
	if !p.starts(i) {
		mark := Mark{HardState: r.HardState}
		mark.HardState.Commit = min(r.HardState.Commit, p.Op)
		if p.Members.Epoch > 0 && p.Standings[i] == Member {
			mark.HardState.Membership = p.Members.Encode()
		}
		return mark, mark.HardState != r.HardState
	}
	mark := Mark{Starts: true, Nothing: i == p.Discarded, HardState: core.HardState{
		View: p.View, LastNormalView: p.logView(i), Commit: min(r.HardState.Commit, p.end(i)), Membership: r.HardState.Membership,
	}}
	if p.Members.Epoch > 0 {
		mark.HardState.Membership = p.Members.Encode()
	}
	return mark, true
}

func (p *Plan) starts(i int) bool {
	for _, chosen := range p.Order[:p.Chosen] {
		if chosen == i {
			return true
		}
	}
	return false
}
