package coordinator

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/viewline/viewline/coordinator/state"
	"github.com/viewline/viewline/internal/parts/plan"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// A removed shard answers every question about a transaction with "forgotten", which a participant that is still
// prepared takes as proof of an abort. So a shard is removed only when no participant can need its records: either it
// reports that it has none or, if it is lost, all other shards report that no prepared transaction names it.

// removeUnused removes one shard that has given up its slots, if no transaction can need it. Otherwise stage says what
// an operator must know, if anything.
func (m *mover) removeUnused(ctx context.Context, unready map[uint32]plan.Shard) (removed bool, stage string) {
	for _, id := range m.moves.Removing {
		unused, reason := m.isUnused(ctx, id, unready)
		if !unused {
			stage = cmp.Or(stage, reason)
			continue
		}
		if m.propose(ctx, state.RemoveUnusedShard{Seen: m.moves.Version, ID: id}) {
			m.server.options.Logger.Info("removed a shard", "shard", id, "lost", unready[id].Lost)
		}
		return true, ""
	}
	return false, stage
}

func (m *mover) isUnused(ctx context.Context, id uint32, unready map[uint32]plan.Shard) (unused bool, reason string) {
	switch {
	case m.layout.Group(id) == nil: // it was never founded
		return true, ""
	case slices.Contains(m.layout.Slots[:], id):
		return false, ""
	case unready[id].Lost:
		forced := false
		m.server.run.Step(func() { forced = slices.Contains(m.term.forced, id) })
		if forced {
			return true, ""
		}
		reason = m.findDependent(ctx, id, unready)
		return reason == "", reason
	}
	response, err := m.request(ctx, id, stepTimeout, &pb.MoveRequest{Step: pb.MoveStep_MOVE_STEP_CHECK_UNUSED})
	if err != nil {
		return false, waitingFor(id, err)
	}
	return response.GetDone(), ""
}

// findDependent returns why another shard may need the records of a lost one, or "".
func (m *mover) findDependent(ctx context.Context, lost uint32, unready map[uint32]plan.Shard) string {
	for _, shard := range m.layout.Shards {
		if unready[shard.ID].Lost { // without slots, it has no prepared transaction that can have committed
			continue
		}
		request := &pb.MoveRequest{Step: pb.MoveStep_MOVE_STEP_CHECK_UNNEEDED, Source: lost}
		response, err := m.request(ctx, shard.ID, stepTimeout, request)
		if err != nil {
			return fmt.Sprintf("waiting for shard %d, whose transactions "+
				"may need the records of the lost shard %d: %v; "+
				"viewline status says what it needs", shard.ID, lost, err)
		}
		if !response.GetDone() {
			return fmt.Sprintf("waiting for the lost shard %d, which alone may know the outcome of %s at shard %d; "+
				"viewline txns lists their keys, and viewline shard remove %d --force aborts them",
				lost, strings.Join(response.GetWaiting(), ", "), shard.ID, lost)
		}
	}
	return ""
}

// givesUp reports whether a move may end although one of its shards has not dropped its keys. That shard must be lost
// and about to be removed: if it returned, it would refuse every later move.
func (m *mover) givesUp(ctx context.Context, shard uint32) bool {
	unready := m.unready()
	if !unready[shard].Lost {
		return false
	}
	if slices.Contains(m.moves.Removing, shard) {
		return true
	}
	m.replaceLostTarget(ctx, unready)
	return false
}

// replaceLostTarget gives the goal of a lost shard without slots to a new shard, because a group is never founded
// twice. It reports whether there is such a shard.
func (m *mover) replaceLostTarget(ctx context.Context, unready map[uint32]plan.Shard) bool {
	if m.moves.Goal == nil {
		return false
	}
	goal := *m.moves.Goal
	at := slices.IndexFunc(goal[:], func(shard uint32) bool { return unready[shard].Lost })
	if at < 0 {
		return false
	}
	lost, next := goal[at], uint32(0)
	m.server.run.Step(func() { next = m.server.state.NextShard() })
	for slot, shard := range goal {
		if shard == lost {
			goal[slot] = next
		}
	}
	change := state.SetGoal{Seen: m.moves.Version, Goal: &goal, Adding: []uint32{next}}
	change.Removing = slices.Sorted(slices.Values(append(slices.Clone(m.moves.Removing), lost)))
	if !m.propose(ctx, change) {
		return false
	}
	m.server.options.Logger.Warn("replaced a shard that was lost before it got slots",
		"shard", lost, "replacement", next)
	return true
}
