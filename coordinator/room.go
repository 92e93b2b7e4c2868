package coordinator

import (
	"context"
	"time"

	"github.com/viewline/viewline/coordinator/state"
	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/parts/plan"
	"github.com/viewline/viewline/internal/parts/plan/balance"
	"github.com/viewline/viewline/internal/parts/plan/measure"
)

// partSizing is what a mover remembers in order to fit its parts to the disks.
type partSizing struct {
	// number is the move that is about to begin, and since is when it was first tried.
	number uint64
	since  time.Time
	// walks are by shard, and were made with ranges.
	walks  map[uint32]*balance.Walk
	ranges placement.Plan
}

func layoutOf(m *state.Map) *balance.Layout { return &balance.Layout{Plan: m.Plan, Slots: m.Slots} }

// checkRoom returns an error if the planner knows that a goal does not fit the disks.
func (s *Server) checkRoom(goal *[placement.SlotCount]uint32, walks map[uint32]*balance.Walk) error {
	p := s.planning()
	if p == nil || goal == nil {
		return nil
	}
	return p.planner.CheckRoom(s.cluster(), layoutOf(s.state.Map()).FlowsTo(goal, walks))
}

// fitPart is plan.Planner.FitPart for a move. Ranges and tags may have any size, so it first measures a source that
// would not easily fit as a whole, and checks the goal again.
func (m *mover) fitPart(ctx context.Context, next state.BeginMove) (slots int, err error) {
	sizing, layout := &m.sizing, layoutOf(m.layout)
	if sizing.walks == nil || !sizing.ranges.Equal(&layout.Plan) {
		*sizing = partSizing{walks: map[uint32]*balance.Walk{}, ranges: layout.Plan}
	}
	if sizing.number != next.Number {
		sizing.number = next.Number
		sizing.since = m.env.Now()
	}
	delete(sizing.walks, next.Target)
	if sizing.walks[next.Source] == nil && !layout.Plan.ByHash() {
		whole := plan.Part{Source: next.Source, Target: next.Target, Shares: []float64{1}}
		if fitting, _ := m.askPlanner(whole); fitting == 0 {
			sizing.walks[next.Source] = m.walk(ctx, layout, next.Source)
			m.server.run.Step(func() { err = m.server.checkRoom(m.moves.Goal, sizing.walks) })
		}
	}
	if err != nil {
		return 0, err
	}
	waited := m.env.Now().Sub(sizing.since)
	part := plan.Part{Source: next.Source, Target: next.Target, WaitedMillis: uint64(waited.Milliseconds())}
	shares := layout.SlotShares(sizing.walks)
	for _, slot := range next.Slots {
		part.Shares = append(part.Shares, shares[slot])
	}
	return m.askPlanner(part)
}

func (m *mover) askPlanner(part plan.Part) (slots int, err error) {
	s := m.server
	s.run.Step(func() {
		if p := s.planning(); p != nil {
			slots, err = p.planner.FitPart(s.cluster(), part)
		}
	})
	return slots, err
}

// walk measures the slots of a shard, until the goal changes. It returns nil after a failure.
func (m *mover) walk(ctx context.Context, layout *balance.Layout, id uint32) *balance.Walk {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s, shard := m.server, &balance.Shard{ID: id}
	meter := measure.Meter{Call: s.options.CallShard, Env: m.env, Progress: func(stage string) {
		s.run.Step(func() {
			m.stage = stage
			if s.term != m.term || s.state.Moves().Version != m.moves.Version {
				cancel()
			}
		})
	}}
	err := meter.Totals(ctx, layout, balance.Bytes, shard)
	if err == nil {
		err = meter.Walk(ctx, layout, shard)
	}
	if err != nil && ctx.Err() == nil {
		s.options.Logger.Warn("moving slots of unknown size", "error", err)
	}
	return shard.Walk
}
