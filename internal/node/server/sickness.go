package server

import (
	"context"
	"errors"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/internal/node/budget"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/parts/health"
	"github.com/viewline/viewline/internal/parts/health/diskwatch"
	"github.com/viewline/viewline/internal/parts/rows"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// sicknessTick is how often a node checks its vitals, and how often it polls its peers while it has a suspicion.
const sicknessTick = 250 * time.Millisecond

func durationOf(millis health.Millis) time.Duration { return time.Duration(millis) * time.Millisecond }

// conditions are those of a node's replicas, by group. They are immutable, and nil while the node is not sick.
type conditions map[uint32]health.Condition

// conditionOf returns how the node's sickness affects its replica of a group.
func (n *RunningNode) conditionOf(group uint32) health.Condition {
	if current := n.conditions.Load(); current != nil {
		return (*current)[group]
	}
	return health.Condition{}
}

// currentWellPeers is the replica's rpc.Replica.WellPeers.
func (r *localReplica) currentWellPeers() []uint32 {
	if peers := r.wellPeers.Load(); peers != nil {
		return *peers
	}
	return nil
}

// passes is the node's transport.Options.Pass.
func (n *RunningNode) passes(group, from, to uint32) bool {
	if n.conditionOf(group).Withdrawn {
		return false
	}
	return n.options.Pass == nil || n.options.Pass(group, from, to)
}

// diskState returns how the node's disk is doing. A stalled event loop counts as a pending operation: it waits for
// nothing but the disk, and blocks the streams that all replicas share.
func (n *RunningNode) diskState() health.Disk {
	disk := n.diskTimings.State()
	disk.AddPending("a step of a server", health.Millis(n.stalledStep.Load()))
	return disk
}

// vitalCounters returns the vitals and backup times that other nodes compare with their own.
func (n *RunningNode) vitalCounters() map[string]uint64 {
	disk, backups := n.diskState(), n.backups.current()
	counted := map[string]uint64{
		"disk_delay_milliseconds": uint64(disk.Delay), "disk_read_delay_milliseconds": uint64(disk.ReadDelay),
		backupExpectedSince: backups.expectedSince, backupLastSuccess: backups.lastSuccess,
		"contradictions": n.contradictions(),
	}
	if n.router != nil {
		contact := n.router.contact()
		counted["coordinator_silence_milliseconds"] = uint64(contact.Silence.Milliseconds())
		counted["coordinator_contact_milliseconds"] = uint64(contact.Steady.Milliseconds())
		counted["coordinator_round_trip_microseconds"] = uint64(n.router.roundTrip().Microseconds())
	}
	return counted
}

// sicknessWatch is the driver of health.Assessor. Its loop calls nothing that may wait for the disk or the network.
type sicknessWatch struct {
	node  *RunningNode
	began time.Time
	// resumedAt is the end of the last pause of the process, or zero.
	resumedAt time.Time
	// vitals are those that all replicas share.
	vitals   health.Vitals
	replicas map[*localReplica]*watchedReplica // the open ones
	peers    map[string]*peerNode              // by address
	polls    sync.WaitGroup
	results  chan pollResult
	probing  atomic.Bool // a request to the coordinator is in flight
}

// watchedReplica is the state of a sicknessWatch for one replica.
type watchedReplica struct {
	*localReplica
	assessor   health.Assessor
	arbiter    health.Arbiter
	waited     health.Millis
	shortage   health.Millis // for how long writers have waited for memory, while nothing has freed any
	suspicious bool
	logged     health.Condition
	handover   *handoverAttempt
	reports    map[string]memberReport // by address
	// lastPrimary is the status of the last other member that was seen as primary, or nil.
	lastPrimary *pb.ReplicaStatus
	// status is the last one that the replica has returned. refreshing is set while it is being asked.
	status     atomic.Pointer[replication.Status]
	refreshing atomic.Bool
	// refreshes has that call. It counts as a step, because the status may be outdated for as long as it blocks.
	refreshes diskwatch.Queue
}

type handoverAttempt struct {
	view            replication.ViewNumber
	running, failed atomic.Bool
}

// watchSickness keeps the conditions of the node's replicas current, and informs its shards of the other members'
// disks, until ctx ends.
func (n *RunningNode) watchSickness(ctx context.Context) {
	w := &sicknessWatch{node: n, began: time.Now(), peers: map[string]*peerNode{}, results: make(chan pollResult)}
	nextTick, timer := w.began.Add(sicknessTick), time.NewTimer(sicknessTick)
	defer timer.Stop()
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case result := <-w.results:
			w.record(result)
			w.assess(result.peer.replicas)
		case <-n.elected: // polls are due sooner
		case <-timer.C:
			if !time.Now().Before(nextTick) {
				w.tick()
				nextTick = time.Now().Add(sicknessTick)
			}
		}
		timer.Reset(time.Until(w.startPolls(ctx, nextTick)))
	}
	w.polls.Wait()
	for _, p := range w.peers {
		_ = p.pool.Close() // the connections were only read
	}
}

func (w *sicknessWatch) now() health.Millis { return diskwatch.Millis(time.Since(w.began)) }

// tick samples the replicas' backlogs, and assesses them all.
func (w *sicknessWatch) tick() {
	if w.isProbeDue() {
		w.probeCoordinator()
	}
	var (
		open        []*watchedReplica
		stalledStep health.Millis
		before      = w.replicas
	)
	w.replicas, w.vitals.StallAfter = map[*localReplica]*watchedReplica{}, health.StallMin
	for _, local := range w.node.local() {
		if local.hosted.Load() == nil {
			continue
		}
		r := before[local]
		if r == nil {
			r = &watchedReplica{localReplica: local, handover: &handoverAttempt{}, reports: map[string]memberReport{}}
			r.status.Store(&replication.Status{})
		}
		step, request := r.backlog.Sample(sicknessTick)
		if r.waited = request; r.waited > 0 {
			r.refreshStatus() // so that it is current when the wait becomes a stall
		}
		r.shortage = r.backlog.Memory.Sample(sicknessTick)
		stalledStep = max(stalledStep, step, r.refreshes.Sample(sicknessTick))
		w.vitals.StallAfter = max(w.vitals.StallAfter, diskwatch.Millis(r.options.Tuning.ViewChangeTimeoutMax))
		w.replicas[local], open = r, append(open, r)
	}
	w.node.stalledStep.Store(int64(stalledStep))
	w.findPeers()
	w.assess(open)
}

// isProbeDue reports whether to send the coordinator a request. A node without heartbeats, users or primaries sends none
// otherwise. A single node rests instead, until somebody checks its health: only a write shows that the disk works.
func (w *sicknessWatch) isProbeDue() bool {
	if w.node.owner.isSingle() {
		return w.node.healthChecked.Swap(false)
	}
	return w.node.router != nil && w.node.router.contact().Silence >= durationOf(health.ContactInterval)
}

func (w *sicknessWatch) probeCoordinator() {
	if w.probing.Swap(true) {
		return
	}
	w.node.sicknessTasks.start(func(ctx context.Context) {
		defer w.probing.Store(false)
		ctx, cancel := context.WithTimeout(ctx, durationOf(health.ContactInterval))
		defer cancel()
		_, _ = w.node.router.RefreshBound(ctx) // the router notes a response
	})
}

// assess decides the conditions of some replicas, and acts on them.
func (w *sicknessWatch) assess(replicas []*watchedReplica) {
	if w.node.diskTimings.Beat() {
		w.resumedAt = time.Now()
	}
	w.vitals.Disk = w.node.diskState()
	if w.node.router != nil {
		contact := w.node.router.contact()
		unanswered := min(contact.Unanswered, time.Since(w.resumedAt)) // a paused process reads no responses
		w.vitals.Unanswered, w.vitals.Coordinator = diskwatch.Millis(unanswered), contact.Primary
		w.vitals.Reconnected = diskwatch.Millis(contact.Steady) < health.SteadyContact
	}
	next := conditions{}
	for r := range w.replicas { // without those that have been removed
		next[r.config.Group] = w.node.conditionOf(r.config.Group)
	}
	for _, r := range replicas {
		own := w.vitals
		room, _ := w.node.disks.StateOf(r.config.Group)
		own.Waited = r.waited
		own.Full = room >= rows.DiskFull || isLogFull(r.status.Load()) || r.shortage >= own.StallAfter
		r.suspicious = own.Suspicious()
		if !r.suspicious && !r.handover.running.Load() {
			r.handover.failed.Store(false)
		}
		group, disks := r.describeGroup()
		r.judge()
		r.wellPeers.Store(new(group.WellPeers()))
		w.node.disks.Inform(r.config.Group, budget.DiskOfQuorum(disks, group.Members/2), r.leastSpare())
		r.othersHistoryRoom.Store(r.leastHistoryRoom())
		condition := r.assessWithElection(w.now(), own, group)
		if condition.Successor != 0 {
			r.handOver(r.handover, condition.Successor, durationOf(2*own.StallAfter))
		}
		r.logChange(condition, group.Primary)
		next[r.config.Group] = condition
	}
	// Clients are refused from the same instant at which a replica withdraws, so its lease reads end before its
	// heartbeats do.
	maps.DeleteFunc(next, func(_ uint32, c health.Condition) bool { return c == health.Condition{} })
	if len(next) == 0 {
		w.node.conditions.Store(nil)
	} else {
		w.node.conditions.Store(&next)
	}
}

// isLogFull reports whether a primary refuses operations, which it does only for lack of space.
func isLogFull(s *replication.Status) bool {
	return s.Role == replication.RolePrimary && s.Reason != ""
}

// refreshStatus asks the replica for its status in the background, because that may wait for its disk.
func (r *watchedReplica) refreshStatus() {
	if r.refreshing.Swap(true) {
		return
	}
	r.tasks.start(func(context.Context) {
		defer r.refreshing.Store(false)
		defer r.refreshes.Begin(0).End()
		r.status.Store(new(r.hosted.Load().Replicator.Status()))
	})
}

// describeGroup combines the reports of the current members. It also returns those of their disks that count.
func (r *watchedReplica) describeGroup() (group health.Group, disks []budget.MemberDisk) {
	own, members, overrides := r.status.Load(), r.addresses.membership().Members, addressesOf(r.config.Peers)
	if r.handover.view != own.View {
		r.handover = &handoverAttempt{view: own.View}
	}
	group = health.Group{
		IsCoordinator: r.config.Group == config.CoordinatorGroup, Self: r.config.Replica, Members: len(members),
		Primary: own.Role == replication.RolePrimary, HandoverFailed: r.handover.failed.Load(),
	}
	current := map[string]memberReport{}
	for _, member := range members {
		address := r.addresses.dialAddress(uint32(member.ID), overrides)
		report, found := r.reports[address]
		if !found || report.Replica != uint32(member.ID) {
			continue
		}
		current[address], group.Peers = report, append(group.Peers, report.Peer)
		group.HasOtherPrimary = group.HasOtherPrimary || report.followsOtherPrimary(own)
		if report.disk.State != rows.NoDisk {
			disks = append(disks, report.disk)
		}
	}
	r.reports = current
	return group, disks
}

// handOver starts to transfer the primary's role, unless the last attempt is still running.
func (r *localReplica) handOver(attempt *handoverAttempt, successor uint32, timeout time.Duration) {
	primary, can := r.hosted.Load().Replicator.(replication.PrimaryTransferer)
	if !can || attempt.running.Swap(true) {
		return
	}
	r.tasks.start(func(ctx context.Context) {
		defer attempt.running.Store(false)
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		err := primary.TransferPrimary(ctx, replication.ReplicaID(successor))
		if err != nil && !errors.Is(err, replication.ErrTransferUnderWay) {
			attempt.failed.Store(true)
		}
	})
}

// logChange logs a new condition. A backup refuses clients during each long write, even if all disks are as slow, so
// that alone is not logged.
func (r *watchedReplica) logChange(is health.Condition, primary bool) {
	was := r.logged
	is.Refuses = is.Withdrawn || is.Refuses && primary
	r.logged = is
	switch {
	case is.Cause == was.Cause && is.Withdrawn == was.Withdrawn && is.Refuses == was.Refuses:
	case is.Problem != "":
		r.options.Logger.Error("the replica "+is.Problem, "cause", string(is.Cause), "withdrawn", is.Withdrawn)
	case is.Refuses:
		r.options.Logger.Warn("the replica sends its clients to other members", "withdrawn", is.Withdrawn)
	default:
		r.options.Logger.Warn("the replica is no longer affected", "cause", string(was.Cause))
	}
}
