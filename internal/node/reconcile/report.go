package reconcile

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/health"
	"github.com/viewline/viewline/internal/parts/health/counters"
	"github.com/viewline/viewline/internal/parts/health/local"
	"github.com/viewline/viewline/internal/parts/plan"
	"github.com/viewline/viewline/internal/parts/plan/planwire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

const (
	// loadWindow is the interval over which the load of a group is measured.
	loadWindow = 10 * time.Second
	// dryRunTimeout limits the wait for a primary's view of its members.
	dryRunTimeout = 2 * time.Second
)

// primaryHistory is the history of a primary within one epoch and view.
type primaryHistory struct {
	epoch uint64
	view  replication.ViewNumber
	// settledAt is the end of the log when the voters were first seen to be the members, or 0.
	settledAt replication.OpNumber
	// inherited is the commit number when it was first seen to lead.
	inherited replication.OpNumber
	// requests is the total at countedAt, and load the rate in the window before.
	requests, load uint64
	countedAt      time.Time
	// older and newer are overlapping windows that end now; see measureSpillable.
	older, newer dataWindow
}

// dataWindow has the least live data, less the old versions, that a shard has had since some time.
type dataWindow struct {
	since time.Time
	bytes uint64
}

// Report sets the replicas and the problem of the node's next heartbeat.
func (r *Reconciler) Report(ctx context.Context, report *plan.Report) {
	r.mu.Lock()
	report.Replicas = r.inventory()
	if r.env.Now().Sub(r.problemAt) < problemTTL {
		report.Problem = strings.ToValidUTF8(r.problem[:min(len(r.problem), planwire.ProblemBytesMax)], "")
	}
	r.mu.Unlock()
	primaries := map[uint32]*primaryHistory{}
	for i := range report.Replicas {
		recorded := &report.Replicas[i]
		replica := r.host.Replica(recorded.Group)
		if replica == nil || replica.Replica.Replica != recorded.Replica {
			if recorded.Present {
				recorded.Cause, recorded.Problem = health.Other, cmp.Or(recorded.Problem, "is not open yet")
			}
			continue
		}
		if recorded.Damaged = replica.Damaged; recorded.Damaged {
			r.update(recorded.Group, func(g *groupState) {
				g.Damaged = g.Present && g.Replica.Replica == recorded.Replica
			})
		}
		status := replica.Replicator.Status()
		described := &pb.ReplicaStatus{Counters: map[string]uint64{}}
		if status.Leading {
			replica.Handler.Describe(described, false)
		}
		condition := replica.CurrentCondition()
		recorded.Cause, recorded.Problem = local.Problem(&status, status.Counters, described.GetServing(), replica.Disk, condition)
		recorded.Failed = status.Failure != nil || condition.Hung
		recorded.PrimaryChosen = replica.HasChosenPrimary(&status)
		if !status.Leading || condition.Refuses || condition.Hung {
			continue
		}
		history := r.primaries[recorded.Group]
		if history == nil || history.epoch != status.Epoch || history.view != status.View {
			history = &primaryHistory{epoch: status.Epoch, view: status.View, inherited: status.Commit}
		}
		primaries[recorded.Group], recorded.Report = history, r.groupReport(ctx, replica, described, history)
	}
	r.primaries = primaries
}

// groupReport describes the group of a primary. It returns nil unless the replica serves in the epoch and view of history.
func (r *Reconciler) groupReport(
	ctx context.Context, replica *Replica, described *pb.ReplicaStatus, history *primaryHistory,
) *plan.GroupReport {
	membership := replica.group().Membership()
	self := slices.IndexFunc(membership.Members, func(m replication.Member) bool { return uint32(m.ID) == replica.Replica.Replica })
	shard, coordinator := counters.OfShard(described.GetCounters()), counters.OfCoordinator(described.GetCounters())
	if self < 0 || replica.Formats == nil || !described.GetServing() && !shard.InTermWithoutSlots {
		return nil
	}
	var rows []replication.ReplicaReport
	if len(membership.Members) > 1 { // the report of any dry run says which members the primary hears
		ctx, cancel := env.WithTimeout(ctx, r.env, dryRunTimeout)
		defer cancel()
		dryRun, _ := replica.group().Reconfigure(ctx, replication.Change{Members: membership.Members[self : self+1], DryRun: true})
		rows = dryRun.Replicas
	}
	settled := replica.Settled()
	status := replica.Replicator.Status()
	if !status.Leading || status.Epoch != history.epoch || status.View != history.view || membership.Epoch != history.epoch {
		return nil
	}
	if settled && history.settledAt == 0 { // the entry that removed the last former voter may not be committed yet
		history.settledAt = status.Op
	}
	report := &plan.GroupReport{
		Epoch: membership.Epoch, View: uint64(status.View), LargestReplica: uint32(membership.LargestID), Settled: settled && status.Commit >= history.settledAt,
		MembersMin: replica.MembersMin, Format: replica.Formats.Directory(),
		DataBytes: shard.DataBytes, Load: history.measureLoad(shard.Requests+coordinator.Requests, r.env.Now()),
		TableBytes: shard.DiskBytes, CanSpill: shard.CanSpill, LogicalBytes: shard.LogicalBytes,
		SpillableBytes: history.measureSpillable(&shard, r.env.Now()),
	}
	r.update(replica.Group, func(g *groupState) {
		if g.obstacleEpoch == report.Epoch {
			report.Obstacle = g.obstacle
		}
	})
	for i, m := range membership.Members {
		member := plan.Member{Replica: uint32(m.ID), Incarnation: m.Incarnation + 1, Address: replica.AddressOf(m.ID), Heard: i == self, Current: i == self}
		if at := slices.IndexFunc(rows, func(row replication.ReplicaReport) bool { return row.ID == m.ID }); at >= 0 && i != self {
			row := rows[at]
			member.Heard, member.Current = row.Heard,
				row.Ready && row.Lag <= health.LagMax && row.Op >= history.inherited
		}
		report.Members = append(report.Members, member)
	}
	return report
}

// measureLoad returns the requests per second in the last complete window, given their total so far.
func (h *primaryHistory) measureLoad(requests uint64, now time.Time) uint64 {
	if h.countedAt.IsZero() {
		h.requests, h.countedAt = requests, now
	} else if elapsed := now.Sub(h.countedAt); elapsed >= loadWindow {
		h.load, h.requests, h.countedAt = uint64(float64(requests-h.requests)/elapsed.Seconds()), requests, now
	}
	return h.load
}

// measureSpillable returns a lower estimate of the live data that a new replica could spill while it loads them. Those
// are the versions below the horizon of the primary's checkpoints, which may be two and a half times the history ago. A
// write since then has either added to the live data, or left an old version. Extra history counts by its size instead.
func (h *primaryHistory) measureSpillable(shard *counters.Shard, now time.Time) uint64 {
	bytes := shard.DataBytes - min(shard.HistoryBytes+shard.ExtraHistoryBytes, shard.DataBytes)
	age := (shard.History - shard.ExtraHistory) * 5 / 2
	if h.newer.since.IsZero() {
		h.older, h.newer = dataWindow{now, bytes}, dataWindow{now, bytes}
	}
	h.older.bytes, h.newer.bytes = min(h.older.bytes, bytes), min(h.newer.bytes, bytes)
	if now.Sub(h.newer.since) > age {
		h.older, h.newer = h.newer, dataWindow{now, bytes}
	}
	if now.Sub(h.older.since) <= age {
		return 0
	}
	return h.older.bytes
}
