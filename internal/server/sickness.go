package server

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/counters"
	"github.com/viewline/viewline/internal/diskwatch"
	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/internal/health"
	"github.com/viewline/viewline/internal/operator"
	"github.com/viewline/viewline/internal/server/config"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

const (
	// sicknessTick is how often a node checks its vitals, and the pause between two polls of its peers.
	sicknessTick = 250 * time.Millisecond
	// handoverTimeout limits the attempt of a sick primary to hand over, in multiples of Vitals.StallAfter.
	handoverTimeout = 2
)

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

// passes is the node's transport.Options.Pass.
func (n *RunningNode) passes(group, from, to uint32) bool {
	if n.conditionOf(group).Withdrawn {
		return false
	}
	return n.options.Pass == nil || n.options.Pass(group, from, to)
}

// vitals returns the node's vitals. Its replicas usually share a disk, so they are sick together.
func (n *RunningNode) vitals() health.Vitals {
	vitals := health.Vitals{Disk: n.diskTimings.State(), StallAfter: health.StallMin}
	for _, r := range n.local() {
		vitals.StallAfter = max(vitals.StallAfter, diskwatch.Millis(r.options.Tuning.ViewChangeTimeoutMax))
	}
	if n.router != nil {
		contact := n.router.contact()
		vitals.Unanswered, vitals.Coordinator = diskwatch.Millis(contact.Unanswered), contact.Primary
	}
	return vitals
}

// vitalCounters returns the vitals that other nodes compare with their own.
func (n *RunningNode) vitalCounters() map[string]uint64 {
	disk := n.diskTimings.State()
	counted := map[string]uint64{
		"disk_delay_milliseconds": uint64(disk.Delay), "disk_read_delay_milliseconds": uint64(disk.ReadDelay),
	}
	if n.router != nil {
		contact := n.router.contact()
		counted["coordinator_silence_milliseconds"] = uint64(contact.Silence.Milliseconds())
		counted["coordinator_contact_milliseconds"] = uint64(contact.Steady.Milliseconds())
	}
	return counted
}

// sicknessWatch is the driver of health.Condition. Nothing that it calls waits for the disk.
type sicknessWatch struct {
	node *RunningNode
	pool operator.Pool
	// handovers has the attempts of primaries to hand over, by group.
	handovers map[uint32]*handoverAttempt
	probing   atomic.Bool // a request to the coordinator is in flight
}

type handoverAttempt struct {
	view            replication.ViewNumber
	running, failed atomic.Bool
}

// watchSickness keeps the conditions of the node's replicas current, until ctx ends.
func (n *RunningNode) watchSickness(ctx context.Context) {
	w := &sicknessWatch{node: n, handovers: map[uint32]*handoverAttempt{}}
	for env.Pause(ctx, sicknessTick) {
		if n.router != nil && n.router.contact().Silence >= durationOf(health.ContactInterval) {
			w.probeCoordinator()
		}
		vitals := n.vitals()
		if vitals.Suspicious() {
			w.compare(ctx, vitals)
		} else {
			w.reset()
		}
	}
	_ = w.pool.Close() // the connections were only read
}

// probeCoordinator sends a request, because a node without heartbeats, users or primaries sends none otherwise.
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

// reset makes all replicas well again.
func (w *sicknessWatch) reset() {
	if w.node.conditions.Load() != nil {
		w.publish(nil)
		clear(w.handovers)
		_ = w.pool.Close() // the connections were only read
	}
}

// compare polls the node's peers, and acts on the result.
func (w *sicknessWatch) compare(ctx context.Context, before health.Vitals) {
	replicas := slices.DeleteFunc(slices.Clone(w.node.local()), func(r *localReplica) bool { return r.hosted.Load() == nil })
	statuses := w.poll(ctx, replicas, durationOf(before.StallAfter/2))
	// The peers were measured at some time during the poll. Only what was wrong throughout counts against this node.
	own := w.node.vitals()
	own.Disk.Pending, own.Unanswered = min(own.Disk.Pending, before.Disk.Pending), min(own.Unanswered, before.Unanswered)
	next := conditions{}
	for _, r := range replicas {
		id, status := r.config.Group, r.hosted.Load().Replicator.Status()
		attempt := w.handovers[id]
		if attempt == nil || attempt.view != status.View {
			attempt = &handoverAttempt{view: status.View}
			w.handovers[id] = attempt
		}
		group := health.Group{
			IsCoordinator: id == config.CoordinatorGroup, Members: len(status.Members), Peers: r.peersIn(statuses, status.Members),
			Primary:        status.Role == replication.RolePrimary && !hasSuccessor(&status, statuses),
			HandoverFailed: attempt.failed.Load(),
		}
		next[id] = health.Assess(own, group)
		if successor := next[id].Successor; successor != 0 {
			r.handOver(attempt, successor, durationOf(handoverTimeout*own.StallAfter))
		}
	}
	w.publish(&next)
}

// poll returns the status of each node that has another member of the replicas' groups, and responds in time.
func (w *sicknessWatch) poll(
	ctx context.Context, replicas []*localReplica, timeout time.Duration,
) map[string]*pb.NodeStatusResponse {
	groupsAt := map[string][]uint32{}
	for _, r := range replicas {
		for _, address := range r.addresses.otherAddresses(r.config.Replica, addressesOf(r.config.Peers)) {
			groupsAt[address] = append(groupsAt[address], r.config.Group)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	cluster, _ := w.node.clusterID() // it was valid at the start
	dial := append([]grpc.DialOption{&w.pool}, w.node.dial...)
	var (
		polls    sync.WaitGroup
		mu       sync.Mutex
		statuses = map[string]*pb.NodeStatusResponse{}
	)
	for address, groups := range groupsAt {
		polls.Go(func() {
			status, err := operator.GroupsStatus(ctx, address, groups, dial...)
			if err == nil && string(status.GetCluster()) == string(cluster[:]) {
				mu.Lock()
				defer mu.Unlock()
				statuses[address] = status
			}
		})
	}
	polls.Wait()
	return statuses
}

// peersIn returns the other members that could take part in a commit, according to the statuses of their nodes.
func (r *localReplica) peersIn(statuses map[string]*pb.NodeStatusResponse, members []replication.ReplicaID) (peers []health.Peer) {
	overrides := addressesOf(r.config.Peers)
	for _, member := range members {
		status := statuses[r.addresses.dialAddress(uint32(member), overrides)]
		isAble := func(s *pb.ReplicaStatus) bool {
			return s.GetGroup() == r.config.Group && s.GetReplica() == uint32(member) && s.GetReason() == "" &&
				(s.GetStatus() == "normal" || s.GetStatus() == "view-change") &&
				counters.OfReplication(s.GetCounters()).Lag <= health.LagMax
		}
		at := slices.IndexFunc(status.GetReplicas(), isAble)
		if at < 0 || uint32(member) == r.config.Replica {
			continue
		}
		vitals := counters.OfNode(status.GetCounters())
		peers = append(peers, health.Peer{
			Replica: uint32(member), Witness: status.GetReplicas()[at].GetRole() == replication.RoleWitness.String(),
			DiskDelay: health.Millis(vitals.DiskDelayMillis), ReadDelay: health.Millis(vitals.DiskReadDelayMillis),
			Silence: health.Millis(vitals.CoordinatorSilenceMillis), Contact: health.Millis(vitals.CoordinatorContactMillis),
		})
	}
	return peers
}

// hasSuccessor reports whether another replica is the primary of a later view. A withdrawn one cannot learn that.
func hasSuccessor(own *replication.Status, statuses map[string]*pb.NodeStatusResponse) bool {
	for _, status := range statuses {
		for _, other := range status.GetReplicas() {
			later := other.GetEpoch() > own.Epoch || other.GetEpoch() == own.Epoch && other.GetView() > uint64(own.View)
			if other.GetGroup() == uint32(own.Group) && other.GetRole() == replication.RolePrimary.String() && later {
				return true
			}
		}
	}
	return false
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

// publish installs the conditions, and logs their changes. Clients are refused from the same instant at which a replica
// withdraws, so its lease reads end before its heartbeats do.
func (w *sicknessWatch) publish(next *conditions) {
	var before conditions
	if previous := w.node.conditions.Swap(next); previous != nil {
		before = *previous
	}
	for _, r := range w.node.local() {
		was, is := before[r.config.Group], w.node.conditionOf(r.config.Group)
		switch {
		case is.Cause == was.Cause && is.Withdrawn == was.Withdrawn:
		case is.Cause == "":
			r.options.Logger.Warn("the replica is no longer affected", "cause", string(was.Cause))
		default:
			r.options.Logger.Error("the replica "+is.Problem, "cause", string(is.Cause), "withdrawn", is.Withdrawn)
		}
	}
}
