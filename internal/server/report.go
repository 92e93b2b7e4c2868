package server

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/viewline/viewline/internal/plan"
	"github.com/viewline/viewline/internal/plan/planwire"
	"github.com/viewline/viewline/internal/roster"
	"github.com/viewline/viewline/internal/server/config"
	"github.com/viewline/viewline/internal/server/datadir"
	"github.com/viewline/viewline/replication"
)

const (
	// The policy of a new roster.
	defaultReplicas  = 3
	defaultDeadAfter = 5 * time.Minute
	// loadWindow is the interval over which the load of a group is measured.
	loadWindow = 10 * time.Second
)

// reporter is the state that an agent keeps from one report to the next.
type reporter struct {
	sequence    uint64
	memoryBytes uint64
	// primaries has the replicas that were serving primaries in the last report.
	primaries map[*localReplica]*primaryHistory
}

// primaryHistory is the history of a primary within one epoch and view.
type primaryHistory struct {
	epoch uint64
	view  replication.ViewNumber
	// settledAt is the end of the log when the voters were first seen to be the members, or 0.
	settledAt replication.OpNumber
	// requests is the total at countedAt, and load the rate in the window before.
	requests, load uint64
	countedAt      time.Time
}

// report returns the node's next heartbeat.
func (a *agent) report(ctx context.Context) *plan.Report {
	s := &a.reporter
	if s.sequence++; s.sequence == 1 {
		s.memoryBytes = uint64(a.node.memoryBudget())
	}
	report := &plan.Report{
		Node: a.id, Process: a.node.processID, Sequence: s.sequence, Address: a.store.Address, Zone: a.store.zone(), MemoryBytes: s.memoryBytes,
		ShardFormat: datadir.FormatMoves, CoordinatorFormat: datadir.FormatMovesCoordinator, InitialPolicy: a.initialPolicy(),
	}
	a.locked(func() {
		if report.Replicas = a.inventory(); time.Since(a.problemAt) < problemTTL {
			report.Problem = strings.ToValidUTF8(a.problem[:min(len(a.problem), planwire.ProblemBytesMax)], "")
		}
	})
	primaries := map[*localReplica]*primaryHistory{}
	for i := range report.Replicas {
		replica := &report.Replicas[i]
		r := a.node.localOf(replica.Group)
		if r == nil || r.config.Replica != replica.Replica {
			continue
		}
		status := r.hosted.Load().Replicator.Status()
		if replica.Failed = status.Failure != nil; !status.Leading {
			continue
		}
		history := s.primaries[r]
		if history == nil || history.epoch != status.Epoch || history.view != status.View {
			history = &primaryHistory{epoch: status.Epoch, view: status.View}
		}
		primaries[r], replica.Report = history, r.groupReport(ctx, history)
	}
	s.primaries = primaries
	return report
}

// initialPolicy leaves a cluster alone whose replicas an operator has placed.
func (a *agent) initialPolicy() roster.Policy {
	policy := roster.Policy{Mode: roster.On, Replicas: defaultReplicas, DeadAfterMillis: uint64(defaultDeadAfter.Milliseconds())}
	if !a.currentRecord().Formed {
		policy.Expect = uint32(a.store.options.Expect)
	}
	if a.mode.Load() == 0 && !a.isFounder() {
		policy.Mode = roster.Off
		for _, r := range a.node.local() {
			policy.Replicas = max(policy.Replicas, uint32(len(r.addresses.membership().Members))|1)
		}
	}
	return policy
}

// groupReport describes the group of a primary. It returns nil unless the replica serves in the epoch and view of history.
func (r *localReplica) groupReport(ctx context.Context, history *primaryHistory) *plan.GroupReport {
	hosted, membership, described := r.hosted.Load(), r.addresses.membership(), r.describe()
	self := slices.IndexFunc(membership.Members, func(m replication.Member) bool { return uint32(m.ID) == r.config.Replica })
	if self < 0 || hosted.Formats == nil || !described.GetServing() && described.GetCounters()["in_term"] == 0 { // a new shard has no slots to serve
		return nil
	}
	var rows []replication.ReplicaReport
	if len(membership.Members) > 1 { // the report of any dry run says which members the primary hears
		ctx, cancel := context.WithTimeout(ctx, heartbeatTimeout)
		defer cancel()
		dryRun, _ := (*r.addresses.group.Load()).Reconfigure(ctx, replication.Change{Members: membership.Members[self : self+1], DryRun: true})
		rows = dryRun.Replicas
	}
	settler, lags := hosted.Replicator.(interface{ Settled() bool })
	settled := !lags || settler.Settled()
	status := hosted.Replicator.Status()
	if !status.Leading || status.Epoch != history.epoch || status.View != history.view || membership.Epoch != history.epoch {
		return nil
	}
	if settled && history.settledAt == 0 { // the entry that removed the last former voter may not be committed yet
		history.settledAt = status.Op
	}
	report := &plan.GroupReport{
		Epoch: membership.Epoch, View: uint64(status.View), LargestReplica: uint32(membership.LargestID), Settled: settled && status.Commit >= history.settledAt,
		MembersMin: config.MembersMin(r.config.Durability), Format: hosted.Formats.Directory(),
		DataBytes: described.GetCounters()["data_bytes"], Load: history.measureLoad(described.GetCounters()),
	}
	for i, m := range membership.Members {
		member := plan.Member{Replica: uint32(m.ID), Incarnation: m.Incarnation + 1, Address: r.addresses.lookup(m.ID), Heard: i == self, Current: i == self}
		if at := slices.IndexFunc(rows, func(row replication.ReplicaReport) bool { return row.ID == m.ID }); at >= 0 && i != self {
			member.Heard, member.Current = rows[at].Heard, rows[at].Ready && rows[at].Lag <= lagMax
		}
		report.Members = append(report.Members, member)
	}
	return report
}

// measureLoad returns the requests per second in the last complete window, from the counters of a shard or the coordinator.
func (h *primaryHistory) measureLoad(counters map[string]uint64) uint64 {
	var requests uint64
	for _, name := range []string{"requests", "reads_update", "reads_latest", "reads_snapshot", "txn_prepared", "txn_committed"} {
		requests += counters[name]
	}
	if h.countedAt.IsZero() {
		h.requests, h.countedAt = requests, time.Now()
	} else if elapsed := time.Since(h.countedAt); elapsed >= loadWindow {
		h.load, h.requests, h.countedAt = uint64(float64(requests-h.requests)/elapsed.Seconds()), requests, time.Now()
	}
	return h.load
}
