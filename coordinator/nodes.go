package coordinator

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/viewline/viewline/coordinator/state"
	"github.com/viewline/viewline/internal/parts/plan"
	"github.com/viewline/viewline/internal/parts/plan/balance"
	"github.com/viewline/viewline/internal/parts/plan/planwire"
	"github.com/viewline/viewline/internal/parts/roster"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// planInterval is the shortest time between two plans. The longest is that between two calls of maintain.
const planInterval = 200 * time.Millisecond

// planning drives the planner during one term.
type planning struct {
	planner *plan.Planner
	// current is the latest plan, which was made at plannedAt.
	current   *plan.Plan
	plannedAt time.Time
	// changing is set while a change of the roster is in flight.
	changing bool
	auto     autoShards
	// transfers has the last one that was logged for each group.
	transfers map[uint32]plan.Transfer
}

// nodeCounts are totals since the start.
type nodeCounts struct{ suspicions, restorations uint64 }

func (s *Server) cluster() plan.Cluster {
	return plan.Cluster{Roster: s.state.Roster(), Map: s.state.Map()}
}

// planning returns the planner's state, or nil unless this replica is the primary of a migrated state.
func (s *Server) planning() *planning {
	t := s.term
	if t == nil || !s.isMigrated() {
		return nil
	}
	if t.planning == nil {
		t.planning = &planning{planner: plan.New(), current: &plan.Plan{}, plannedAt: s.run.Now()}
		t.planning.transfers = map[uint32]plan.Transfer{}
		t.planning.auto.Auto = balance.NewAuto(s.options.AutoShards, s.run.Now())
	}
	return t.planning
}

// replan advances the failure detector, and proposes the next plan's change of the roster.
func (s *Server) replan() {
	p := s.planning()
	if p == nil || s.state.Roster().Version == 0 {
		return
	}
	elapsed := s.run.Now().Sub(p.plannedAt) * time.Duration(s.options.PlannerClockRate)
	if elapsed < planInterval {
		return
	}
	var events []plan.Event
	p.current, events = p.planner.Tick(s.cluster(), uint64(elapsed.Milliseconds()), s.nowMillis())
	p.plannedAt = s.run.Now()
	for _, event := range events {
		s.announce(event)
	}
	s.changeRoster(p, p.current.Change, nil)
	s.balanceShards(p)
}

// announce logs and counts a change of a node's health.
func (s *Server) announce(event plan.Event) {
	level, message := slog.LevelWarn, "node is "+event.To.String()
	switch {
	case event.To == plan.Suspect && event.From < plan.Suspect:
		s.nodeCounts.suspicions++
	case event.To == plan.Up && event.From >= plan.Suspect:
		s.nodeCounts.restorations++
		message = "node is restored"
	case event.To <= plan.Up:
		level = slog.LevelInfo
	}
	s.options.Logger.Log(context.Background(), level, message, "id", event.Node.ID.String(), "address", event.Node.Address, "was", event.From.String())
}

// announceTransfers logs each transfer once. It is a warning so that the default level explains the change of primary.
func (s *Server) announceTransfers(p *planning, orders []plan.Order) {
	for _, order := range orders {
		if t := order.Transfer; order.TransferTo != 0 && t != p.transfers[order.Group] {
			p.transfers[order.Group] = t
			s.options.Logger.Warn("the planner transfers a primary",
				"group", order.Group, "from", t.From, "to", t.To, "goal", string(t.Goal))
		}
	}
}

// changeRoster proposes a change, unless it is empty or another one is in flight. onResult may be nil.
func (s *Server) changeRoster(p *planning, change roster.Change, onResult func(applied bool)) {
	if change.Empty() || p.changing {
		return
	}
	p.changing = true
	s.propose(s.term, state.ChangeRoster{Change: change}, func(applied bool) {
		p.changing = false
		if onResult != nil {
			onResult(applied)
		}
	})
}

// heartbeat returns the response to a node's heartbeat, or nil if this replica is not the primary. It needs no read
// barrier, because stale assignments and orders are harmless.
func (s *Server) heartbeat(request *pb.HeartbeatRequest) *pb.Response {
	p := s.planning()
	if p == nil {
		return nil
	}
	report, err := planwire.ParseReport(request)
	if err != nil {
		return invalid("%v", err)
	}
	s.replan()
	response := p.planner.Heartbeat(s.cluster(), p.current, report)
	s.changeRoster(p, response.Change, nil)
	s.announceTransfers(p, response.Orders)
	return &pb.Response{Body: &pb.Response_Heartbeat{Heartbeat: planwire.Response(response, p.current, s.state.Roster().Policy)}}
}

// nodesResponse describes a cluster, or returns nil if this replica is not the primary.
func (s *Server) nodesResponse(c plan.Cluster) *pb.Response {
	p := s.planning()
	if p == nil {
		return nil
	}
	nodes := planwire.Nodes(p.planner, c)
	s.describeAutoShards(p, c, nodes)
	return &pb.Response{Body: &pb.Response_Nodes{Nodes: nodes}}
}

// manageNodes runs an operator's command.
func (s *Server) manageNodes(w *waiter, request *pb.ManageNodesRequest) {
	p := s.planning()
	if p == nil {
		s.respond(w)
		return
	}
	change, after, err := p.planner.Command(s.cluster(), planwire.ParseCommand(request))
	switch {
	case p.changing:
		w.response = s.refusal(pb.Code_CODE_OVERLOADED, "another change of the nodes is in flight; retry")
	case errors.Is(err, plan.ErrNotReady):
		w.response = s.refusal(pb.Code_CODE_OVERLOADED, err.Error())
	case err != nil:
		w.response = invalid("%v", err)
	case change.Empty() || request.GetDryRun():
		w.response = s.nodesResponse(after)
	default:
		s.changeRoster(p, change, func(applied bool) {
			if applied && request.GetPolicy().GetShards() == pb.ShardMode_SHARD_MODE_AUTO {
				p.auto.Resume()
			}
			if w.response = s.nodesResponse(s.cluster()); !applied || w.response == nil {
				w.response = errorResponse(&pb.Error{Code: pb.Code_CODE_OUTCOME_UNKNOWN, Message: "the coordinator has not confirmed the change"})
			}
			s.respond(w)
		})
		return
	}
	s.respond(w)
}

// describeNodes adds the counters of the detector and the planner. The gauges are 0 except on the primary.
func (s *Server) describeNodes(counters map[string]uint64) {
	counters["suspicions"], counters["restorations"] = s.nodeCounts.suspicions, s.nodeCounts.restorations
	var nodes []plan.Summary
	current := &plan.Plan{}
	if p := s.planning(); p != nil && s.state.Roster().Version > 0 {
		nodes, _ = p.planner.Describe(s.cluster())
		current = p.current
		for zone, groups := range p.planner.ZoneDependents(s.cluster()) {
			counters["zones."+zone] = uint64(groups)
		}
	}
	for health := plan.Unknown; health <= plan.Dead; health++ {
		counters["nodes."+health.String()] = 0
	}
	for _, node := range nodes {
		counters["nodes."+node.Health.String()]++
		for _, name := range node.KeptDirectories {
			counters["kept."+name+" on "+node.Address] = 1
		}
	}
	counters["steps.running"], counters["steps.queued"] = uint64(current.Count(plan.Running)), uint64(current.Count(plan.Queued))
	counters["steps.blocked"] = uint64(current.Count(plan.Blocked))
	if p := s.planning(); p != nil && p.auto.blocked {
		counters["steps.blocked"]++
	}
}
