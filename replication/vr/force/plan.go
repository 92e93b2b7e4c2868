package force

import (
	"cmp"
	"slices"

	"github.com/viewline/viewline/internal/omit"
	"github.com/viewline/viewline/replication/vr/core"
)

// NewPlan makes a plan for the disks of a group. first are the group's first members according to its configuration,
// for disks that do not name any. If fewer than Quorum disks are usable, the plan must not be carried out.
func NewPlan(first core.Membership, found []Remains, _ omit.Set) Plan {
	p := Plan{remains: found, Members: newest(first, found), Best: -1, Discarded: -1} // rule: NewestEpoch
	for i := range found {
		r := &found[i]
		p.Standings = append(p.Standings, r.standing(&p.Members))
		p.View = max(p.View, r.HardState.View+1)
		p.Known = max(p.Known, r.HardState.Commit)
		if p.Standings[i].counts() {
			p.Known = max(p.Known, r.Known)
			if !r.Unusable {
				p.Usable++
			}
		}
		p.Order = append(p.Order, i)
	}
	p.Needed = p.able() < p.Quorum()
	p.choose()
	p.begin()
	if !p.Needed {
		p.Chosen = 0
	}
	return p
}

// able counts the replicas that would take part by themselves if all were started. A member that has not begun in the
// epoch does not count: it has to be told what is committed before.
func (p *Plan) able() (able int) {
	behind := 0
	for i := range p.remains {
		switch r := &p.remains[i]; {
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

// earlierEpochStarts reports whether a quorum of an earlier epoch is intact: then their logs have the end of that
// epoch.
func (p *Plan) earlierEpochStarts() bool {
	for i := range p.remains {
		before, known := p.remains[i].promised()
		if !known || p.Standings[i] != Behind {
			continue
		}
		whole := 0
		for j := range p.remains {
			r := &p.remains[j]
			own, _ := r.promised()
			if r.Whole && !r.Unusable && own.Epoch == before.Epoch && r.standing(&before) == Member {
				whole++
			}
		}
		if whole > len(before.Members)/2 {
			return true
		}
	}
	return false
}

// choose sorts the disks, the best first, and selects f+1.
func (p *Plan) choose() {
	witness := p.witness()
	if witness >= 0 && !p.joined(witness) { // rule: WitnessJoins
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
		return p.Standings[i].counts() && !p.remains[i].Unusable && p.Members.IsWitness(p.remains[i].Replica)
	})
}

// joined reports whether the witness's log can be used: some replica with a state has the entries before it. That
// need not be the best replica, since all take over the best log anyway.
func (p *Plan) joined(witness int) bool {
	return slices.ContainsFunc(p.Order, func(i int) bool {
		return i != witness && p.Standings[i].counts() && !p.remains[i].Unusable && p.remains[i].joins(&p.remains[witness])
	})
}

// compare puts the best disks first: those that are intact, and a witness that has to start with nothing, because
// otherwise it would take part with its log; then those with the latest logs, and among these the ones that a
// witness's log connects to.
func (p *Plan) compare(i, j, witness int) int {
	rank := func(i int) int {
		r := &p.remains[i]
		switch {
		case !p.Standings[i].counts(): // rule: MembersOnly
			return 4
		case r.Unusable:
			return 3
		case r.Whole && p.Standings[i] == Member || i == p.Discarded:
			return 0
		case witness >= 0 && witness != i && witness != p.Discarded && !r.joins(&p.remains[witness]):
			return 2
		default:
			return 1
		}
	}
	return cmp.Or(cmp.Compare(rank(i), rank(j)), cmp.Compare(p.logView(j), p.logView(i)), cmp.Compare(p.end(j), p.end(i)),
		cmp.Compare(p.remains[i].Replica, p.remains[j].Replica))
}

// better reports whether a view change prefers one log to another.
func (p *Plan) better(i, j int) bool {
	return p.logView(i) > p.logView(j) || p.logView(i) == p.logView(j) && p.end(i) > p.end(j)
}

// logView returns the view that a log has when logs are compared: a replica that has not begun in an epoch was not
// normal in any of its views.
func (p *Plan) logView(i int) core.ViewNumber {
	switch {
	case i == p.Discarded:
		return 0
	case p.Standings[i] == Behind: // rule: Behind
		return p.remains[i].LastView
	default:
		return p.remains[i].LogView(0)
	}
}

// end returns the last operation of a log that takes part.
func (p *Plan) end(i int) core.OpNumber {
	if i == p.Discarded {
		return 0
	}
	return p.remains[i].Op
}

// begin moves the beginning of the epoch to where the group continues, if that is earlier. Otherwise the epoch would
// begin after the end of the log, and no replica could make a checkpoint or be told where to continue.
func (p *Plan) begin() {
	if !p.Needed || p.Best < 0 || p.Op == 0 || p.Op >= p.Members.Op {
		return
	}
	best := &p.remains[p.Best]
	p.Members.Op, p.Members.Hash = p.Op, best.Hashes[p.Op-best.Base]
}
