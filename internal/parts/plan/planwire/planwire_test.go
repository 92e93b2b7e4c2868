package planwire

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/viewline/viewline/coordinator/state"
	"github.com/viewline/viewline/internal/parts/health"
	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/parts/plan"
	"github.com/viewline/viewline/internal/parts/roster"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

func sampleReport() *plan.Report {
	return &plan.Report{
		Node: 1, Process: 2, Sequence: 3, Address: "a:1", Zone: "z", MemoryBytes: 4, ShardFormat: 6, CoordinatorFormat: 7, Problem: "none",
		InitialPolicy: roster.Policy{Mode: roster.On, Replicas: 3, DeadAfterMillis: 1000, Expect: 2, Shards: roster.AutoShards},
		Replicas: []plan.Replica{{Replica: 1, Incarnation: 1, Present: true, Failed: true}, {Group: 1, Replica: 1, Incarnation: 1, Present: true, Report: &plan.GroupReport{
			Epoch: 8, View: 9, LargestReplica: 10, Settled: true, MembersMin: 3, Format: 5, DataBytes: 11, Load: 12,
			TableBytes: 13, CanSpill: true, SpillableBytes: 2, LogicalBytes: 14,
			Members: []plan.Member{{Replica: 1, Incarnation: 1, Address: "b:1", Heard: true, Current: true}},
		}}},
	}
}

func TestAReportSurvivesTheWire(t *testing.T) {
	report := sampleReport()
	report.Replicas[0].PrimaryChosen = true
	report.ReadsSlowly = true
	parsed, err := ParseReport(Report(report))
	require.NoError(t, err)
	require.Equal(t, report, parsed)
}

func TestTheCauseOfAProblemIsKept(t *testing.T) {
	for _, sent := range []health.Cause{health.Other, "of_a_later_release"} {
		report := sampleReport()
		report.Replicas[0].Cause, report.Replicas[0].Problem = sent, "has a slow disk: a write of the log takes 500 ms"
		parsed, err := ParseReport(Report(report))
		require.NoError(t, err)
		require.Equal(t, sent, parsed.Replicas[0].Cause)
	}
}

// FuzzHeartbeat checks that no heartbeat makes the planner panic, or makes the roster invalid.
func FuzzHeartbeat(f *testing.F) {
	seed, err := proto.Marshal(Report(sampleReport()))
	require.NoError(f, err)
	f.Add(seed)
	f.Fuzz(func(t *testing.T, data []byte) {
		var request pb.HeartbeatRequest
		if proto.Unmarshal(data, &request) != nil {
			return
		}
		report, err := ParseReport(&request)
		if err != nil {
			return
		}
		s, planner, members := state.New(), plan.New(), []state.Member{{Replica: 1, Address: "a:1"}}
		require.NoError(t, s.Apply(state.Bootstrap{Format: state.FormatRoster, Map: &state.Map{
			Version: 1, Technique: state.Hash, Coordinator: state.Group{Members: members}, Shards: []state.Group{{ID: 1, Members: members}},
			Slots: placement.Even([]uint32{1}),
		}}))
		for range 3 {
			c := plan.Cluster{Roster: s.Roster(), Map: s.Map()}
			current, _ := planner.Tick(c, 100, 100)
			Nodes(planner, c)
			if change := planner.Heartbeat(c, current, report).Change; !change.Empty() {
				require.NoError(t, s.Apply(state.ChangeRoster{Change: change}))
			}
		}
	})
}
