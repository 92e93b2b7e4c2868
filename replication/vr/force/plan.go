package force

import (
	"cmp"
	"slices"

	"github.com/viewline/viewline/internal/parts/lineage/era"
	"github.com/viewline/viewline/replication/vr/core"
)

// NewPlan makes a plan for the disks of a group. first is the configured initial membership, which applies if no disk
// has one. If fewer than Quorum disks are usable, the plan must not be executed.
func NewPlan(first core.Membership, found []DiskState) Plan {
	p := Plan{disks: found, Members: newest(first, found), Best: -1, Discarded: -1} // rule: NewestEpoch
	for i := range found {
		r := &found[i]
		p.Standings = append(p.Standings, r.relationTo(&p.Members))
		highest := max(r.HardState.View, r.lastView) // a fetched checkpoint may be of a later view than the promise
		p.View = max(p.View, core.ViewNumber(era.ForcedView(uint64(highest))))
		p.Known = max(p.Known, r.HardState.Commit)
		if p.Standings[i].counts() {
			p.Known = max(p.Known, r.Known)
			if !r.Unusable {
				p.Usable++
			}
		}
		p.Order = append(p.Order, i)
	}
	p.Needed = p.countAble() < p.Quorum()
	p.choose()
	p.moveEpochStart()
	if !p.Needed {
		p.Chosen = 0
	}
	return p
}

// countAble counts the replicas that could participate without a force. A member that has not entered the epoch counts
// only if another replica can give it the committed log.
func (p *Plan) countAble() (able int) {
	behind := 0
	for i := range p.disks {
		switch r := &p.disks[i]; {
		case r.Unusable:
		case p.Standings[i] == Member && r.Whole:
			able++
		case p.Standings[i] == Behind:
			behind++
		}
	}
	if able > 0 || p.earlierEpochStarts() {
		able += behind
	}
	return able
}

// earlierEpochStarts reports whether a quorum of an earlier epoch is intact, and so has the end of that epoch's log.
func (p *Plan) earlierEpochStarts() bool {
	for i := range p.disks {
		before, known := p.disks[i].promised()
		if !known || p.Standings[i] != Behind {
			continue
		}
		intact := 0
		for j := range p.disks {
			r := &p.disks[j]
			own, _ := r.promised()
			if r.Whole && !r.Unusable && own.Epoch == before.Epoch && r.relationTo(&before) == Member {
				intact++
			}
		}
		if intact > len(before.Members)/2 {
			return true
		}
	}
	return false
}

// choose sorts the disks, the best first, and selects f+1.
func (p *Plan) choose() {
	witness := p.witness()
	if witness >= 0 && !p.witnessUsable(witness) { // rule: WitnessJoins
		p.Discarded = witness
	}
	slices.SortStableFunc(p.Order, func(i, j int) int { return p.compare(i, j, witness) })
	p.Chosen = min(p.Quorum(), p.Usable) // rule: ExactlyAQuorum
	for _, i := range p.Order[:p.Chosen] {
		if p.Best < 0 || p.better(i, p.Best) {
			p.Best = i
		}
	}
	if p.Best >= 0 {
		p.Op = p.end(p.Best)
	}
}

// witness returns the index of a usable member that is a witness, or -1.
func (p *Plan) witness() int {
	return slices.IndexFunc(p.Order, func(i int) bool {
		return p.Standings[i].counts() && !p.disks[i].Unusable && p.Members.IsWitness(p.disks[i].Replica)
	})
}

// witnessUsable reports whether some active replica has the entries before the witness's log. That need not be the best
// replica, since all adopt the best log anyway.
func (p *Plan) witnessUsable(witness int) bool {
	return slices.ContainsFunc(p.Order, func(i int) bool {
		return i != witness && p.Standings[i].counts() && !p.disks[i].Unusable && p.disks[i].reaches(&p.disks[witness])
	})
}

// compare orders the disks, best first. Intact members come first, along with a discarded witness, which would
// otherwise participate with its old log. Next come the disks that reach the witness's log, and then the rest. Within a
// rank, later logs come first.
func (p *Plan) compare(i, j, witness int) int {
	rank := func(i int) int {
		r := &p.disks[i]
		switch {
		case !p.Standings[i].counts(): // rule: MembersOnly
			return 4
		case r.Unusable:
			return 3
		case r.Whole && p.Standings[i] == Member || i == p.Discarded:
			return 0
		case witness >= 0 && witness != i && witness != p.Discarded && !r.reaches(&p.disks[witness]):
			return 2
		default:
			return 1
		}
	}
	return cmp.Or(cmp.Compare(rank(i), rank(j)), cmp.Compare(p.logView(j), p.logView(i)), cmp.Compare(p.end(j), p.end(i)),
		cmp.Compare(p.disks[i].Replica, p.disks[j].Replica))
}

// better reports whether a view change prefers one log to another.
func (p *Plan) better(i, j int) bool {
	return p.logView(i) > p.logView(j) || p.logView(i) == p.logView(j) && p.end(i) > p.end(j)
}

// logView returns the view by which a log is ranked. A replica that has not entered the epoch was not normal in any of
// its views.
func (p *Plan) logView(i int) core.ViewNumber {
	switch {
	case i == p.Discarded:
		return 0
	case p.Standings[i] == Behind: // rule: Behind
		return p.disks[i].lastView
	default:
		return p.disks[i].LogView()
	}
}

// end returns the last operation with which a replica participates.
func (p *Plan) end(i int) core.OpNumber {
	if i == p.Discarded {
		return 0
	}
	return p.disks[i].Op
}

// moveEpochStart moves the start of the epoch back to the end of the surviving log, if necessary. Otherwise the epoch
// would start after the end of the log, and no replica could write a checkpoint or be told where to continue.
func (p *Plan) moveEpochStart() {
	if !p.Needed || p.Best < 0 || p.Op == 0 || p.Op >= p.Members.Op {
		return
	}
	best := &p.disks[p.Best]
	p.Members.Op, p.Members.Hash = p.Op, best.hashes[p.Op-best.base]
}
