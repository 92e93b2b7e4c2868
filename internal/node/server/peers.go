package server

import (
	"context"
	"math"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/budget"
	"github.com/viewline/viewline/internal/parts/health"
	"github.com/viewline/viewline/internal/parts/health/counters"
	"github.com/viewline/viewline/internal/parts/rows"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/txn"
)

const (
	// A node is polled again before writers at fillRate, in bytes per second, could have used its spare space.
	fillRate                         = 1 << 30
	pollIntervalMin, pollIntervalMax = 50 * time.Millisecond, 5 * time.Second
)

// peerNode is another node with which this one shares groups. It belongs to the sicknessWatch.
type peerNode struct {
	address string
	pool    operator.Pool
	// replicas are the local members of those groups.
	replicas []*watchedReplica
	polling  bool
	// The next poll is due at interval after the end of the last.
	polledAt time.Time
	interval time.Duration
}

// pollResult is the outcome of a poll. status is nil if the node has not responded.
type pollResult struct {
	peer    *peerNode
	askedAt health.Millis
	status  *pb.NodeStatusResponse
}

// memberReport is what the node of another member has reported about it.
type memberReport struct {
	health.Peer
	status  *pb.ReplicaStatus
	release string
	disk    budget.MemberDisk
	// spareBytes is the space by which its data may grow, as it has reported that.
	spareBytes uint64
}

// due returns when the node must be polled. A suspicion needs current reports, and clients wait for an election.
func (p *peerNode) due() time.Time {
	if slices.ContainsFunc(p.replicas, func(r *watchedReplica) bool { return r.pendingElection() != nil }) {
		return p.polledAt.Add(pollIntervalMin)
	}
	if slices.ContainsFunc(p.replicas, func(r *watchedReplica) bool { return r.suspicious }) {
		return p.polledAt.Add(min(p.interval, sicknessTick))
	}
	return p.polledAt.Add(p.interval)
}

// findPeers updates the peers to the members of the replicas' groups.
func (w *sicknessWatch) findPeers() {
	for _, p := range w.peers {
		p.replicas = nil
	}
	for _, r := range w.replicas {
		for _, address := range r.addresses.otherAddresses(r.config.Replica, addressesOf(r.config.Peers)) {
			if w.peers[address] == nil {
				w.peers[address] = &peerNode{address: address}
			}
			w.peers[address].replicas = append(w.peers[address].replicas, r)
		}
	}
	for address, p := range w.peers {
		if len(p.replicas) == 0 && !p.polling {
			delete(w.peers, address)
			w.polls.Go(func() { _ = p.pool.Close() }) // that may take seconds
		}
	}
}

// startPolls polls the peers that are due. It returns when the next one is, but at most limit.
func (w *sicknessWatch) startPolls(ctx context.Context, limit time.Time) (next time.Time) {
	next = limit
	for _, p := range w.peers {
		switch due := p.due(); {
		case p.polling:
		case !due.After(time.Now()):
			w.startPoll(ctx, p)
		case due.Before(next):
			next = due
		}
	}
	return next
}

func (w *sicknessWatch) startPoll(ctx context.Context, p *peerNode) {
	var groups []uint32
	for _, r := range p.replicas {
		groups = append(groups, r.config.Group)
		r.refreshStatus()
	}
	p.polling = true
	result, timeout := pollResult{peer: p, askedAt: w.now()}, durationOf(w.vitals.StallAfter)
	w.polls.Go(func() {
		limited, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		cluster, _ := w.node.clusterID() // it was valid at the start
		dial := append([]grpc.DialOption{&p.pool}, w.node.dial...)
		status, err := operator.GroupsStatus(limited, p.address, groups, dial...)
		if err == nil && string(status.GetCluster()) == string(cluster[:]) {
			result.status = status
		}
		select {
		case w.results <- result:
		case <-ctx.Done():
		}
	})
}

// record stores the reports of a poll, and schedules the next.
func (w *sicknessWatch) record(result pollResult) {
	p := result.peer
	p.polling, p.polledAt, p.interval = false, time.Now(), pollIntervalMax
	if result.status == nil {
		p.interval = durationOf(health.ContactInterval)
	}
	for _, r := range p.replicas {
		delete(r.reports, p.address)
		isMember := func(s *pb.ReplicaStatus) bool { return s.GetGroup() == r.config.Group }
		if at := slices.IndexFunc(result.status.GetReplicas(), isMember); at >= 0 {
			report, untilFull := r.parseReport(result, result.status.GetReplicas()[at])
			r.reports[p.address], p.interval = report, min(p.interval, untilFull)
			r.notePrimary(&report)
		}
	}
}

// parseReport interprets the status of another member. It also returns for how long the member will have room.
func (r *watchedReplica) parseReport(
	result pollResult, s *pb.ReplicaStatus,
) (report memberReport, untilFull time.Duration) {
	own, vitals := r.status.Load(), counters.OfNode(result.status.GetCounters())
	lag, shard := counters.OfReplication(s.GetCounters()).Lag, counters.OfShard(s.GetCounters())
	takesPart := s.GetStatus() == "normal" || s.GetStatus() == "view-change"
	report = memberReport{status: s, spareBytes: shard.DiskSpareBytes, Peer: health.Peer{
		Replica: s.GetReplica(), AskedAt: result.askedAt, Witness: s.GetRole() == replication.RoleWitness.String(),
		Able:      s.GetReason() == "" && takesPart && lag <= health.LagMax,
		Current:   s.GetOp() >= uint64(own.Op) && lag == 0,
		DiskDelay: health.Millis(vitals.DiskDelayMillis), ReadDelay: health.Millis(vitals.DiskReadDelayMillis),
		Silence: health.Millis(vitals.CoordinatorSilenceMillis),
		Contact: health.Millis(vitals.CoordinatorContactMillis), WellPeers: s.GetWellPeers(),
	}}
	report.release = result.status.GetVersion()
	// A member that lacks committed operations overstates its space, by at most their size or that of the whole shard.
	_, lacking := r.node.disks.StateOf(r.config.Group)
	missed := min(uint64(own.Commit)-min(uint64(own.Commit), s.GetOp()), math.MaxInt32)
	lacking = min(lacking, missed*txn.MessageBytesMax)
	spare := shard.DiskSpareBytes - min(shard.DiskSpareBytes, lacking)
	if !report.Witness && s.GetReason() == "" && s.GetFailure() == "" && (missed == 0 || spare > 0) {
		writable := int64(min(shard.DiskWritableBytes-min(shard.DiskWritableBytes, lacking), math.MaxInt64))
		report.disk = budget.MemberDisk{State: budget.DiskStateOf(spare > 0, writable), WritableBytes: writable}
	}
	report.HasRoom = report.disk.State == rows.DiskAvailable && !shard.LacksMemory
	if report.disk.State != rows.DiskAvailable && !report.Witness {
		return report, sicknessTick
	}
	return report, max(time.Duration(min(spare/(fillRate/1000), math.MaxInt32))*time.Millisecond, pollIntervalMin)
}

// leastSpare returns the spare disk space of the fullest other member.
func (r *watchedReplica) leastSpare() uint64 {
	least := uint64(math.MaxInt64)
	for _, report := range r.reports {
		least = min(least, report.spareBytes)
	}
	return least
}

// followsOtherPrimary reports whether a member knows of a primary that has replaced this replica, or leads it.
func (m *memberReport) followsOtherPrimary(own *replication.Status) bool {
	epoch, view := m.status.GetEpoch(), m.status.GetView()
	if own.Role != replication.RolePrimary {
		return m.status.GetRole() == replication.RolePrimary.String()
	}
	return m.status.GetStatus() == "normal" && epoch >= own.Epoch && view > uint64(own.View) ||
		m.status.GetRole() == replication.RolePrimary.String() && epoch > own.Epoch
}
