package plan

import (
	"cmp"
	"slices"

	"github.com/viewline/viewline/internal/base/text/groupname"
	"github.com/viewline/viewline/internal/parts/plan/balance"
)

// Totals returns the bytes and the load of the shards whose primaries have reported them.
func (p *Planner) Totals(c Cluster) map[uint32]balance.Amount { return p.survey(c).totals() }

func (r *round) totals() map[uint32]balance.Amount {
	totals := map[uint32]balance.Amount{}
	for _, g := range r.groups {
		if g.ID != coordinatorGroup && g.report != nil {
			totals[g.ID] = balance.Amount{float64(g.report.LogicalBytes), float64(g.report.Load)}
		}
	}
	return totals
}

// logicalBytes returns the size of the keys and values of each node's members.
func (r *round) logicalBytes() map[*host]uint64 {
	bytes := map[*host]uint64{}
	for _, g := range r.groups {
		for _, s := range g.members {
			bytes[s.host] += g.report.LogicalBytes
		}
	}
	return bytes
}

// ForBalancing describes the nodes and shards for balance.Auto. The caller adds the state of the moves.
func (p *Planner) ForBalancing(c Cluster, current *Plan) *balance.Cluster {
	r := p.survey(c)
	result := &balance.Cluster{
		Layout: balance.Layout{Plan: c.Map.Plan, Slots: c.Map.Slots}, Replicas: int(c.Roster.Policy.Replicas),
		Obstacle:  r.urgentWork(current),
		CheckRoom: func(flows []balance.Flow) error { return p.CheckRoom(c, flows) },
	}
	for _, h := range r.hosts {
		if h.accepts() {
			result.Nodes++
			result.ShortOfDisk = result.ShortOfDisk || h.report.DiskFreeBytes < h.report.DiskBytes/2
		}
	}
	totals := r.totals()
	for _, g := range r.groups {
		if g.ID == coordinatorGroup || g.Removed {
			continue
		}
		total, reported := totals[g.ID]
		result.Shards = append(result.Shards, balance.Shard{ID: g.ID, Total: total})
		if !reported && slices.Contains(c.Map.Slots[:], g.ID) {
			result.Obstacle = cmp.Or(result.Obstacle, groupname.Phrase(g.ID)+" has not reported its size")
		}
	}
	return result
}

// urgentWork says what must end before slots move, or returns "". A blocked step does not count, because it may wait
// for the disk space that a move frees.
func (r *round) urgentWork(current *Plan) string {
	for _, h := range r.hosts {
		if h.replicas > 0 && h.health != Up {
			return h.Address + " is " + h.health.String()
		}
	}
	for _, step := range current.Steps {
		if step.State != Blocked && step.Goal != GoalLoad {
			return "the replicas of " + groupname.Phrase(step.Group) + " are changing"
		}
	}
	return ""
}
