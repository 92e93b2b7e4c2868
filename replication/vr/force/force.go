// Package force plans what an operator does with a group in which more than f replicas may lack operations that they
// acknowledged, so that the group cannot start by itself. Of its 2f+1 replicas, f+1 start from what they have, and
// choose the best log among themselves by an ordinary view change; the others recover from them. Operations that only
// the others had, or that no replica has any more, are lost.
//
// The package has no side effects: `viewline force` carries out its plan, and so does the simulator. The paper does
// not cover more than f failures (docs/DIVERGENCE.md).
package force

import (
	"github.com/viewline/viewline/internal/omit"
	"github.com/viewline/viewline/replication/vr/core"
)

// The rules of a force. Tests disable them to see that the loss is noticed.
const (
	// RuleLogView: a log that may lack something counts with the view of its last operation, not with its last-normal view.
	RuleLogView omit.Rule = iota
	// RuleExactlyAQuorum: exactly f+1 replicas start from what they have, so that each view change includes all of
	// them, and the best log.
	RuleExactlyAQuorum
	// RuleNewestEpoch: the members are those of the newest membership on any of the disks.
	RuleNewestEpoch
	// RuleMembersOnly: only a member of that epoch starts, with the incarnation that the epoch names.
	RuleMembersOnly
	// RuleBehind: a log that has not begun in that epoch counts with the view of its last operation.
	RuleBehind
	// RuleWitnessJoins: a witness starts with nothing if its log begins above all remaining states.
	RuleWitnessJoins
)

// Remains describes what is left on the disk of one replica.
type Remains struct {
	Replica core.ReplicaID
	// Incarnation is that of the disk, 0 the first.
	Incarnation uint64
	// Unusable: the disk cannot be read, and is not chosen.
	Unusable bool
	// Whole: nothing that it acknowledged can be missing.
	Whole     bool
	HardState core.HardState
	// Checkpoint is the newest intact one. Op is the last intact operation, in the entries or the checkpoint, and
	// LastView its view. Hashes are those of the operations from Base to Op.
	Checkpoint core.CheckpointMeta
	Op         core.OpNumber
	LastView   core.ViewNumber
	Base       core.OpNumber
	Hashes     []core.Hash
	// Known is the last operation that is known to have been there, or to have been committed.
	Known core.OpNumber
}

// Nothing returns the Remains of a replica whose disk cannot be read.
func Nothing(replica uint32, incarnation uint64) Remains {
	return Remains{Replica: core.ReplicaID(replica), Incarnation: incarnation, Unusable: true}
}

// SetLog records the intact part of the log, as a starting replica would load it.
func (r *Remains) SetLog(checkpoint core.CheckpointMeta, entries []core.Entry) {
	r.Checkpoint = checkpoint
	r.Op, r.LastView, r.Base, r.Hashes = checkpoint.Op, checkpoint.View, checkpoint.Op, []core.Hash{checkpoint.Hash}
	last := len(entries) - 1
	if last < 0 || entries[last].Op <= checkpoint.Op {
		return
	}
	r.Op, r.LastView = entries[last].Op, entries[last].View
	if entries[0].Op != checkpoint.Op+1 {
		r.Base, r.Hashes = entries[0].Op, nil
	}
	for i := range entries {
		r.Hashes = append(r.Hashes, entries[i].Hash)
	}
}

// LogView returns the view that a log has when logs are compared, within the epoch of the disk.
func (r *Remains) LogView(_ omit.Set) core.ViewNumber {
	if r.Whole { // rule: LogView
		return r.HardState.LastNormalView
	}
	return r.LastView
}

// joins reports whether the remaining log of a replica with a state reaches up to the beginning of a witness's log,
// and is the same there.
func (r *Remains) joins(witness *Remains) bool {
	if r.Checkpoint.Op >= witness.Base {
		return true
	}
	if witness.Base < r.Base || witness.Base > r.Op || len(witness.Hashes) == 0 {
		return false
	}
	return r.Hashes[witness.Base-r.Base] == witness.Hashes[0]
}

// Plan is the plan of a force.
type Plan struct {
	// Needed: fewer than f+1 replicas can take part. Otherwise the group starts by itself, and none is chosen.
	Needed bool
	// Members are those of the newest epoch on any of the disks; Standings are the relations of the disks to it.
	// Usable counts the disks of members that can be read: f+1 are needed.
	Members   core.Membership
	Standings []Standing
	Usable    int
	// Order has the indices of all remains, the best first; the first Chosen of them start from what they have.
	Order  []int
	Chosen int
	// Best is the index of the log with which the group continues; -1: none.
	Best int
	// Discarded is the index of a witness that starts with nothing, because its log begins above all remaining
	// states; -1: none.
	Discarded int
	// View is a view that no replica has been in; the chosen replicas start with a view change to it. Op is the last
	// operation that the group will have, Known the last one that is known to have existed.
	View  core.ViewNumber
	Op    core.OpNumber
	Known core.OpNumber

	remains []Remains
}

// Quorum returns how many members must be usable, and are started.
func (p *Plan) Quorum() int { return len(p.Members.Members)/2 + 1 }

// Hopeless reports whether nothing is left although the epoch is not the first: then there is nothing to begin it
// with.
func (p *Plan) Hopeless() bool { return p.Op == 0 && p.Members.Epoch > 0 && p.Needed }

// Mark is what a force writes on a disk. Replicas that are started begin as if nothing were missing. The others
// recover from the group, and their commit-number is lowered to the operation with which the group continues.
type Mark struct {
	HardState core.HardState
	Starts    bool
	// Nothing: the whole log is removed.
	Nothing bool
}

// Mark returns what is written on a disk; not ok: the disk stays unchanged.
func (p *Plan) Mark(i int) (Mark, bool) {
	r := &p.remains[i]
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
