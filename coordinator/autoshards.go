package coordinator

import (
	"context"
	"fmt"
	"slices"

	"github.com/viewline/viewline/coordinator/state"
	"github.com/viewline/viewline/internal/parts/plan"
	"github.com/viewline/viewline/internal/parts/plan/balance"
	"github.com/viewline/viewline/internal/parts/plan/measure"
	"github.com/viewline/viewline/internal/parts/roster"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// autoShards drives balance.Auto during one term. It only logs goals, as an operator does, and the mover does the rest.
type autoShards struct {
	*balance.Auto
	// stage describes the measurement in progress, or is empty.
	stage string
	// steps describe the last goal that it has logged, unless an operator has changed that.
	steps []*pb.PlanStep
	// blocked is set if its last decision was.
	blocked bool
}

func isAutomatic(policy roster.Policy) bool {
	return policy.Shards == roster.AutoShards && policy.Mode == roster.On
}

func (s *Server) observeShards(p *planning) *balance.Cluster {
	c, moves := p.planner.ForBalancing(s.cluster(), p.current), s.state.Moves()
	c.Shards = slices.DeleteFunc(c.Shards, func(shard balance.Shard) bool {
		return slices.Contains(moves.Removing, shard.ID)
	})
	c.NextShard, c.Moving, c.Failure = s.state.NextShard(), moves.Goal != nil || moves.Current != nil, moves.Failure
	if s.state.Format() < state.FormatMoves || s.options.CallShard == nil {
		c.Obstacle = "moves are not enabled"
	}
	return c
}

// balanceShards starts the next step of viewline plan --shards auto, if one is due.
func (s *Server) balanceShards(p *planning) {
	p.auto.blocked = false
	if !isAutomatic(s.state.Roster().Policy) || p.auto.stage != "" {
		return
	}
	c := s.observeShards(p)
	p.auto.Observe(c, s.run.Now())
	decision := p.auto.Next(c, s.run.Now())
	p.auto.blocked = decision.Blocked
	if decision.Problem == nil {
		return
	}
	t, seen := s.term, s.state.Moves().Version
	isWanted := func() bool {
		return s.term == t && s.state.Moves().Version == seen && isAutomatic(s.state.Roster().Policy)
	}
	p.auto.stage = decision.Detail
	s.run.Call(moverLifetime, func(ctx context.Context) func() {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		meter := measure.Meter{Call: s.options.CallShard, Env: s.options.Env, Progress: func(stage string) {
			s.run.Step(func() {
				p.auto.stage = decision.Detail + "; " + stage
				if !isWanted() {
					cancel()
				}
			})
		}}
		solution, err := meter.Solve(ctx, decision.Problem)
		return func() {
			p.auto.stage = ""
			if !isWanted() || s.observeShards(p).Obstacle != "" {
				s.options.Logger.Info("discarding a measurement of the shards, because the cluster has changed")
				return
			}
			p.auto.Measured(solution, err, s.run.Now())
			if err != nil {
				s.options.Logger.Warn("cannot balance the shards", "error", err)
			} else if solution.Goal != solution.Slots || len(decision.Adding) > 0 {
				s.logGoal(p, decision, solution)
			}
		}
	})
}

// logGoal logs the ranges of a solution, and then its goal. Both name the version that they have seen, so an operator's
// change in between wins.
func (s *Server) logGoal(p *planning, decision balance.Decision, solution *balance.Solution) {
	t, moves := s.term, s.state.Moves()
	goal := state.SetGoal{Seen: moves.Version, Goal: &solution.Goal, Adding: decision.Adding, Removing: moves.Removing}
	setGoal := func(hasRanges bool) {
		if !hasRanges || s.term != t {
			return
		}
		s.propose(t, goal, func(applied bool) {
			if applied {
				p.auto.steps = describeSolution(decision.Problem, solution)
				s.options.Logger.Info("balancing the shards", "step", decision.Detail, "bytes", int64(solution.CopyBytes))
			}
		})
	}
	if solution.Plan.Equal(&s.state.Map().Plan) {
		setGoal(true)
		return
	}
	goal.Seen++
	s.propose(t, state.SetRanges{Seen: moves.Version, Plan: solution.Plan, Slots: solution.Slots}, setGoal)
}

func shardsStep(group uint32, state pb.StepState, detail string) *pb.PlanStep {
	return &pb.PlanStep{Group: group, Goal: "shards", State: state, Detail: validText(detail)}
}

func describeSolution(problem *balance.Problem, solution *balance.Solution) (steps []*pb.PlanStep) {
	for i, shard := range problem.Shards {
		if before, after := shard.Total[balance.Bytes], solution.After[i][balance.Bytes]; before != after {
			detail := fmt.Sprintf("resize from %s to %s", balance.FormatBytes(before), balance.FormatBytes(after))
			steps = append(steps, shardsStep(shard.ID, pb.StepState_STEP_STATE_RUNNING, detail))
		}
	}
	return steps
}

// describeAutoShards adds the steps of viewline plan --shards auto, or the reason why there are none.
func (s *Server) describeAutoShards(p *planning, c plan.Cluster, into *pb.NodesResponse) {
	if c.Roster.Policy.Shards != roster.AutoShards {
		return
	}
	observed := s.observeShards(p)
	switch decision := p.auto.Next(observed, s.run.Now()); {
	case !isAutomatic(c.Roster.Policy):
		into.ShardsNote = "paused until viewline plan on"
	case p.auto.stage != "":
		into.Steps = append(into.Steps, shardsStep(0, pb.StepState_STEP_STATE_RUNNING, p.auto.stage))
	case !decision.Pending:
		into.ShardsNote = validText(decision.Detail)
	case decision.Blocked:
		into.Steps = append(into.Steps, shardsStep(0, pb.StepState_STEP_STATE_BLOCKED, decision.Detail))
	case observed.Moving:
		into.Steps = append(into.Steps, shardsStep(0, pb.StepState_STEP_STATE_RUNNING, decision.Detail))
		into.Steps = append(into.Steps, p.auto.steps...)
	default:
		into.Steps = append(into.Steps, shardsStep(0, pb.StepState_STEP_STATE_QUEUED, decision.Detail))
	}
}

// checkRemoval refuses to remove shards that viewline plan --shards auto would add again.
func (s *Server) checkRemoval(removing []uint32) error {
	p, more := s.planning(), len(removing)-len(s.state.Moves().Removing)
	if p == nil || more <= 0 || !isAutomatic(s.state.Roster().Policy) {
		return nil
	}
	if c := s.observeShards(p); len(c.Shards)-more < c.ShardsWanted() {
		return fmt.Errorf("the cluster keeps a shard for each of its %d nodes; "+
			"first drain nodes, or run viewline plan --shards manual", c.Nodes)
	}
	return nil
}
