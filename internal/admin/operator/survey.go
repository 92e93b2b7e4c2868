package operator

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/parts/health"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// requestTimeout limits a status request, and statesTimeout one for which the node also hashes its replicas' states.
const (
	requestTimeout = 2 * time.Second
	statesTimeout  = 30 * time.Second
)

// concurrentRequestsMax limits the number of nodes that are queried at a time.
const concurrentRequestsMax = 64

// roleWitness is the role that a witness's node reports.
const roleWitness = "witness"

// Group is a replica group and the addresses of its members.
type Group struct {
	ID      uint32
	Members []Member // ascending by replica
	// Cluster is the id of the group's cluster, as in Replica. A node of another cluster counts as unreachable. If it is empty,
	// any cluster matches.
	Cluster string
}

// Member is one replica and the address of its node.
type Member struct {
	Replica uint32
	Address string
	// Witness is set for a replica that has no state machine and is never primary.
	Witness bool
}

// GroupsOf returns the groups of a shard map. The first is the coordinator.
func GroupsOf(current *route.Map) (groups []Group) {
	for _, id := range append([]txn.ShardID{route.CoordinatorGroup}, current.Shards()...) {
		group := Group{ID: uint32(id), Cluster: fmt.Sprintf("%x", current.Cluster)}
		for _, member := range current.Members(group.ID) {
			group.Members = append(group.Members, Member(member))
		}
		groups = append(groups, group)
	}
	return groups
}

// Replica is the status of one replica. If its node did not respond, only the fields up to Error are set.
type Replica struct {
	Group   uint32 `json:"group"`
	Replica uint32 `json:"replica"`
	Address string `json:"address"`
	Witness bool   `json:"witness,omitempty"` // it stores log entries and has no state machine
	// Error says why the status is unavailable, or is empty.
	Error string `json:"error,omitempty"`

	Cluster    string `json:"cluster,omitempty"`
	Version    string `json:"version,omitempty"`
	Backend    string `json:"backend,omitempty"`    // replication backend: vr, raft
	Durability string `json:"durability,omitempty"` // durability of an acknowledged write: sync, async, memory
	Log        string `json:"log,omitempty"`        // format of the log: bbolt, wal, raft-boltdb, memory
	Role       string `json:"role,omitempty"`       // primary, backup, witness
	Status     string `json:"status,omitempty"`     // protocol state: normal, view-change, recovering, transferring, stopped, transitioning, leaving, left
	Serving    bool   `json:"serving"`
	// Epoch is the number of membership changes of its group, as far as the replica knows.
	Epoch      uint64 `json:"epoch"`
	View       uint64 `json:"view"`
	Op         uint64 `json:"op"`
	Commit     uint64 `json:"commit"`
	Applied    uint64 `json:"applied"`
	Checkpoint uint64 `json:"checkpoint"`
	// Lag is the number of operations by which its commit number is behind the highest in its group.
	Lag     uint64 `json:"lag"`
	Failure string `json:"failure,omitempty"`
	// Reason says why the replica is recovering or accepts no operations.
	Reason string `json:"reason,omitempty"`
	// StateHash is the hash of the state machine at Applied, if available.
	StateHash string            `json:"state_hash,omitempty"`
	Counters  map[string]uint64 `json:"counters,omitempty"`
	// NodeCounters are the counters of the replica's process: streams, rejections, and frames to and from other nodes.
	// Replicas with the same Address share a process and report the same counters.
	NodeCounters map[string]uint64 `json:"node_counters,omitempty"`
	// CPUSeconds is the CPU time that the replica's process has used so far.
	CPUSeconds float64 `json:"cpu_seconds"`
	// Format is the format of the group's log, as far as the replica has applied it. DirectoryFormat is the newest format that
	// its data directory may contain, and NewestFormat the newest that its release supports. A witness has no Format.
	Format          uint32 `json:"format"`
	DirectoryFormat uint32 `json:"directory_format"`
	NewestFormat    uint32 `json:"newest_format"`
	// Settings are the effective values of the node.toml keys that should be equal on all members.
	Settings map[string]string `json:"settings,omitempty"`
	// Restoring is set if the node serves only a restore, which has not finished.
	Restoring bool `json:"restoring,omitempty"`
	// CertificateEnds is the expiry of the node's certificate, or nil without TLS.
	CertificateEnds *time.Time `json:"certificate_ends,omitempty"`
	// Restored is set if the node was created for a restore that has finished.
	Restored bool `json:"restored,omitempty"`
	// ClockAheadSeconds is how far its machine's clock is ahead of the others (negative: behind), if that is more
	// than 2 s.
	ClockAheadSeconds float64 `json:"clock_ahead_seconds,omitempty"`

	clock         clockOffset
	supportsMoves bool
	// movesEnabled is set if a shard's log has enabled moves.
	movesEnabled bool
	// fenced is set if the replica refuses older releases, and migrates if its node runs none of those.
	fenced, migrates bool
	// managed is set if the planner places the replicas of its node.
	managed bool
	// ownProblem and cause are why the replica considers itself unhealthy.
	ownProblem string
	cause      health.Cause
	// foreignCluster is the cluster of the node at Address, if it is not the expected one.
	foreignCluster string
	// connectionProblem describes Error if its cause may be on this machine.
	connectionProblem string
	// refused is set if nothing listens at Address, as seen from this machine.
	refused bool
}

// Survey queries all nodes in parallel, and returns one element for each member, in the order of groups. Replica.Error is set
// for a node that does not respond within 2 s or before ctx ends.
func Survey(ctx context.Context, groups []Group, dial ...grpc.DialOption) []Replica {
	return survey(ctx, groups, false, dial)
}

// SurveyStates is Survey with the hash of every replica's state. Each node must read its whole state, so the timeout is 30 s.
func SurveyStates(ctx context.Context, groups []Group, dial ...grpc.DialOption) []Replica {
	return survey(ctx, groups, true, dial)
}

func survey(ctx context.Context, groups []Group, states bool, dial []grpc.DialOption) []Replica {
	var replicas []Replica
	nodes := map[string][]int{} // the indexes of each node's replicas
	clusters := map[uint32]string{}
	for _, group := range groups {
		clusters[group.ID] = group.Cluster
		for _, member := range group.Members {
			nodes[member.Address] = append(nodes[member.Address], len(replicas))
			replicas = append(replicas, Replica{Group: group.ID, Replica: member.Replica, Address: member.Address, Witness: member.Witness})
		}
	}
	var wg sync.WaitGroup
	slots := make(chan struct{}, concurrentRequestsMax)
	for address, replica := range nodes {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			asked := time.Now()
			request := &pb.NodeStatusRequest{StateHash: states}
			for _, i := range replica {
				request.Groups = append(request.Groups, replicas[i].Group)
			}
			response, err := nodeStatus(ctx, address, request, dial)
			clock := readClock(response, asked, time.Now())
			for _, i := range replica {
				replicas[i].clock = clock
				replicas[i].setStatus(response, clusters[replicas[i].Group], err)
			}
		})
	}
	wg.Wait()
	compareClocks(replicas)
	unmarkDeposed(replicas)
	newest := map[uint32]uint64{}
	for _, r := range replicas {
		newest[r.Group] = max(newest[r.Group], r.Commit)
	}
	for i := range replicas {
		if r := &replicas[i]; r.Error == "" {
			r.Lag = newest[r.Group] - r.Commit
		}
	}
	return replicas
}

// setStatus fills in r from its node's response or error. cluster is the expected cluster, or "".
func (r *Replica) setStatus(response *pb.NodeStatusResponse, cluster string, err error) {
	if err != nil {
		r.Error, r.connectionProblem = err.Error(), connectionProblem(err)
		r.refused = isRefused(err)
		return
	}
	if of := hex.EncodeToString(response.GetCluster()); cluster != "" && of != cluster {
		r.foreignCluster, r.Error, r.clock = of, "the node at this address belongs to another cluster: "+of, clockOffset{}
		return
	}
	at := slices.IndexFunc(response.GetReplicas(), func(s *pb.ReplicaStatus) bool {
		return s.GetGroup() == r.Group && s.GetReplica() == r.Replica
	})
	if at < 0 {
		r.Error = "the node has no such replica"
		return
	}
	status := response.GetReplicas()[at]
	r.Cluster, r.Version = hex.EncodeToString(response.GetCluster()), response.GetVersion()
	r.Role, r.Status, r.Serving, r.Failure = status.GetRole(), status.GetStatus(), status.GetServing(), status.GetFailure()
	r.Witness = r.Role == roleWitness
	r.Backend, r.Durability, r.Log, r.Reason = status.GetBackend(), status.GetDurability(), status.GetLog(), status.GetReason()
	r.Epoch, r.View, r.Op, r.Commit = status.GetEpoch(), status.GetView(), status.GetOp(), status.GetCommit()
	r.Applied, r.Checkpoint, r.Settings = status.GetApplied(), status.GetCheckpoint(), status.GetSettings()
	r.StateHash, r.Counters = hex.EncodeToString(status.GetStateHash()), status.GetCounters()
	r.supportsMoves, r.ownProblem = response.GetSupportsMoves(), status.GetProblem()
	r.cause = health.Cause(status.GetCause())
	r.Format, r.movesEnabled = wire.ParseFormat(status.GetFormat(), status.GetActualFormat())
	r.DirectoryFormat, _ = wire.ParseFormat(status.GetDirectoryFormat(), status.GetActualDirectoryFormat())
	r.NewestFormat = status.GetNewestFormat()
	if expiry := response.GetCertificateEnds(); expiry != 0 {
		at := time.Unix(expiry, 0).UTC()
		r.CertificateEnds = &at
	}
	r.managed = response.GetManaged()
	r.fenced, r.migrates = status.GetFenced(), response.GetMigrates()
	r.NodeCounters, r.CPUSeconds = response.GetCounters(), response.GetCpuSeconds()
	r.Restoring, r.Restored = response.GetRestoring(), response.GetRestored()
}

// OnePerProcess returns one replica of each process, for summing per-process values.
func OnePerProcess(replicas []Replica) []Replica {
	var processes []Replica
	seen := map[string]bool{}
	for i := range replicas {
		if address := replicas[i].Address; address == "" || !seen[address] {
			seen[address] = true
			processes = append(processes, replicas[i])
		}
	}
	return processes
}

// CoordinatorStatus fetches the status of one node, with a timeout of 2 s. It omits the shards, which are costly to
// describe if there are hundreds.
func CoordinatorStatus(ctx context.Context, address string, dial ...grpc.DialOption) (*pb.NodeStatusResponse, error) {
	return nodeStatus(ctx, address, &pb.NodeStatusRequest{Groups: []uint32{coordinatorGroup}}, dial)
}

// GroupsStatus is CoordinatorStatus for the replicas of some groups.
func GroupsStatus(
	ctx context.Context, address string, groups []uint32, dial ...grpc.DialOption,
) (*pb.NodeStatusResponse, error) {
	return nodeStatus(ctx, address, &pb.NodeStatusRequest{Groups: groups}, dial)
}

func nodeStatus(ctx context.Context, address string, request *pb.NodeStatusRequest, dial []grpc.DialOption) (*pb.NodeStatusResponse, error) {
	timeout := requestTimeout
	if request.GetStateHash() {
		timeout = statesTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return callAdmin(address, dial, func(client pb.AdminServiceClient) (*pb.NodeStatusResponse, error) {
		return client.NodeStatus(ctx, request)
	})
}

// AwaitHealthy waits until all replicas of every group serve and have caught up. If ctx ends first, the error says
// what was missing.
func AwaitHealthy(ctx context.Context, groups []Group, dial ...grpc.DialOption) error {
	return Poll(ctx, func() error {
		if assessment := Assess(Survey(ctx, groups, dial...)); assessment.Health != Healthy {
			return errors.New(assessment.Sentence)
		}
		return nil
	})
}

// AwaitPrimary waits until a replica of a group serves as primary, and returns it.
func AwaitPrimary(ctx context.Context, group Group, dial ...grpc.DialOption) (replica uint32, err error) {
	dial, release := withPool(dial)
	defer release()
	err = Poll(ctx, func() error {
		limited, cancel := context.WithTimeout(ctx, probeTimeout)
		defer cancel()
		health := Assess(Survey(limited, []Group{group}, dial...)).Groups[0]
		if replica = health.Primary; replica == 0 {
			return fmt.Errorf("operator: %s has no serving primary", health.name())
		}
		return nil
	})
	return replica, err
}
