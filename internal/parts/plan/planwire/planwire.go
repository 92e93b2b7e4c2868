// Package planwire converts between the types of package plan and their messages.
package planwire

import (
	"fmt"
	"math"
	"strings"

	"github.com/viewline/viewline/internal/parts/health"
	"github.com/viewline/viewline/internal/parts/plan"
	"github.com/viewline/viewline/internal/parts/roster"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// ProblemBytesMax limits Report.Problem.
const ProblemBytesMax = 1024

// quantityMax limits sizes and loads, so that their sums cannot overflow.
const quantityMax = 1 << 46

// reasonBytesMax limits the texts of which a heartbeat has one for each replica.
const reasonBytesMax = 300

func shorten(reason string) string {
	return strings.ToValidUTF8(reason[:min(len(reason), reasonBytesMax)], "")
}

// namesMax limits Report.KeptDirectories.
const namesMax = 16

func limitNames(names []string) []string {
	return wire.Each(names[:min(len(names), namesMax)], shorten)
}

// Report converts a report to its message.
func Report(r *plan.Report) *pb.HeartbeatRequest {
	return &pb.HeartbeatRequest{
		Node: uint64(r.Node), Process: r.Process, Sequence: r.Sequence, Address: r.Address, Zone: r.Zone, MemoryBytes: r.MemoryBytes,
		NewestShardFormat: r.ShardFormat, NewestCoordinatorFormat: r.CoordinatorFormat, InitialPolicy: wire.Policy(r.InitialPolicy), Problem: r.Problem,
		DiskBytes: r.DiskBytes, DiskFreeBytes: r.DiskFreeBytes,
		PossibleAddresses: r.History.Possible, PossibleSince: r.History.Since, ReadsSlowly: r.ReadsSlowly,
		KeptDirectories: limitNames(r.KeptDirectories),
		Replicas: wire.Each(r.Replicas, func(r plan.Replica) *pb.HostedReplica {
			m := &pb.HostedReplica{
				Group: r.Group, Replica: r.Replica, Incarnation: r.Incarnation, Present: r.Present, Failed: r.Failed,
				Damaged: r.Damaged, Problem: shorten(r.Problem), Cause: string(r.Cause), PrimaryChosen: r.PrimaryChosen,
			}
			if g := r.Report; g != nil {
				m.Report = &pb.GroupReport{
					Epoch: g.Epoch, View: g.View, LargestReplica: g.LargestReplica, Settled: g.Settled, Members: wire.Each(g.Members, member),
					MembersMin: g.MembersMin, Format: g.Format, DataBytes: g.DataBytes,
					TableBytes: g.TableBytes, CanSpill: g.CanSpill, SpillableBytes: g.SpillableBytes,
					Load: g.Load, Obstacle: shorten(g.Obstacle), LogicalBytes: g.LogicalBytes,
				}
			}
			return m
		}),
	}
}

// ParseReport is the inverse of Report. It accepts any message.
func ParseReport(m *pb.HeartbeatRequest) (*plan.Report, error) {
	if len(m.GetReplicas()) > roster.AssignmentsMax || len(m.GetProblem()) > ProblemBytesMax {
		return nil, fmt.Errorf("a heartbeat has at most %d replicas, and a problem of %d bytes", roster.AssignmentsMax, ProblemBytesMax)
	}
	r := &plan.Report{
		Node: roster.NodeID(m.GetNode()), Process: m.GetProcess(), Sequence: m.GetSequence(), Address: m.GetAddress(), Zone: m.GetZone(),
		MemoryBytes: m.GetMemoryBytes(), ShardFormat: m.GetNewestShardFormat(), CoordinatorFormat: m.GetNewestCoordinatorFormat(),
		InitialPolicy: wire.ParsePolicy(m.GetInitialPolicy()), Problem: m.GetProblem(),
		DiskBytes: m.GetDiskBytes(), DiskFreeBytes: m.GetDiskFreeBytes(),
		History: roster.AddressHistory{Possible: m.GetPossibleAddresses(), Since: m.GetPossibleSince()},

		ReadsSlowly: m.GetReadsSlowly(), KeptDirectories: limitNames(m.GetKeptDirectories()),
	}
	for i, hosted := range m.GetReplicas() {
		replica := plan.Replica{
			Group: hosted.GetGroup(), Replica: hosted.GetReplica(), Incarnation: hosted.GetIncarnation(), Present: hosted.GetPresent(), Failed: hosted.GetFailed(),
			Damaged: hosted.GetDamaged(), Problem: shorten(hosted.GetProblem()),
			Cause: health.Cause(shorten(hosted.GetCause())),

			PrimaryChosen: hosted.GetPrimaryChosen(),
		}
		g := hosted.GetReport()
		if i > 0 && replica.Group <= r.Replicas[i-1].Group || len(g.GetMembers()) > roster.ReplicasMax {
			return nil, fmt.Errorf("group %d is out of order, or has more than %d members", replica.Group, roster.ReplicasMax)
		}
		if g != nil {
			replica.Report = &plan.GroupReport{
				Epoch: g.GetEpoch(), View: g.GetView(), LargestReplica: g.GetLargestReplica(), Settled: g.GetSettled(),
				Members: wire.Each(g.GetMembers(), parseMember), MembersMin: g.GetMembersMin(), Format: g.GetFormat(),
				DataBytes: min(g.GetDataBytes(), quantityMax), Load: min(g.GetLoad(), quantityMax),
				TableBytes: min(g.GetTableBytes(), quantityMax), CanSpill: g.GetCanSpill(),
				LogicalBytes:   min(g.GetLogicalBytes(), quantityMax),
				SpillableBytes: min(g.GetSpillableBytes(), g.GetDataBytes(), quantityMax),
				Obstacle:       shorten(g.GetObstacle()), ObstructingLearner: obstructingLearner(g.GetObstacle()),
			}
		}
		r.Replicas = append(r.Replicas, replica)
	}
	return r, roster.Node{ID: r.Node, Address: r.Address, Zone: r.Zone}.Validate()
}

func member(m plan.Member) *pb.MemberReport {
	return &pb.MemberReport{Replica: m.Replica, Incarnation: m.Incarnation, Address: m.Address, Heard: m.Heard, Current: m.Current}
}

func parseMember(m *pb.MemberReport) plan.Member {
	return plan.Member{Replica: m.GetReplica(), Incarnation: m.GetIncarnation(), Address: m.GetAddress(), Heard: m.GetHeard(), Current: m.GetCurrent()}
}

// Response returns the response to a heartbeat.
func Response(r plan.Response, current *plan.Plan, policy roster.Policy) *pb.HeartbeatResponse {
	if r.Refusal != "" || r.Pending != "" {
		return &pb.HeartbeatResponse{Refusal: r.Refusal, Pending: r.Pending, Copy: r.Copy}
	}
	return &pb.HeartbeatResponse{
		Assignments: wire.Each(r.Assignments, wire.Assignment), Policy: wire.Policy(policy), Busy: current.Count(plan.Running) > 0 || !current.Change.Empty(),
		Unready: r.Unready, RosterVersion: r.RosterVersion, Alone: r.Alone,
		Moves: wire.Each(current.Moves, func(m plan.Move) *pb.AddressChange { return &pb.AddressChange{From: m.From, To: m.To} }),
		Orders: wire.Each(r.Orders, func(o plan.Order) *pb.GroupOrder {
			return &pb.GroupOrder{Group: o.Group, Epoch: o.Epoch, Members: wire.Each(o.Members, member), TransferTo: o.TransferTo}
		}),
		Locations: wire.Each(r.Locations, func(l plan.Location) *pb.ReplicaLocation {
			return &pb.ReplicaLocation{Group: l.Group, Replica: l.Replica, Address: l.Address}
		}),
	}
}

// ParseCommand converts an operator's request. It accepts any message.
func ParseCommand(m *pb.ManageNodesRequest) plan.Command {
	return plan.Command{
		Action: plan.Action(min(uint32(m.GetAction()), math.MaxUint8)), Node: m.GetNode(), HoldMillis: m.GetHoldMillis(),
		Policy: wire.ParsePolicy(m.GetPolicy()), Force: m.GetForce(), DryRun: m.GetDryRun(),
	}
}

// Nodes describes the nodes and the plan of a cluster.
func Nodes(p *plan.Planner, c plan.Cluster) *pb.NodesResponse {
	if c.Roster.Version == 0 {
		return &pb.NodesResponse{}
	}
	nodes, incomplete := p.Describe(c)
	return &pb.NodesResponse{
		Policy: wire.Policy(c.Roster.Policy), IncompleteGroups: incomplete,
		Nodes: wire.Each(nodes, func(n plan.Summary) *pb.NodeSummary {
			return &pb.NodeSummary{
				Node: wire.RosterNode(n.Node), Health: pb.NodeHealth(n.Health), Replicas: uint32(n.Replicas), Primaries: uint32(n.Primaries),
				Load: n.Load, DataBytes: n.DataBytes, MemoryBytes: n.MemoryBytes, Problem: n.Problem,
				Sequence: n.Sequence, LogicalBytes: n.LogicalBytes,
			}
		}),
		Steps: wire.Each(p.Next(c).Steps, func(s plan.Step) *pb.PlanStep {
			return &pb.PlanStep{Group: s.Group, Goal: string(s.Goal), State: pb.StepState(s.State), Detail: s.Detail}
		}),
	}
}
