package server

import (
	"cmp"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/viewline/viewline/coordinator"
	"github.com/viewline/viewline/internal/node"
	"github.com/viewline/viewline/internal/server/backend"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/statehash"
	"github.com/viewline/viewline/replication/transport"
	"github.com/viewline/viewline/shardserver"
	"github.com/viewline/viewline/txn"
)

// localReplica is one of the replicas of a RunningNode.
type localReplica struct {
	of        *RunningNode
	config    *NodeConfig
	options   NodeOptions // with the replica's own logger and timeouts
	addresses addresses   // of the members of the replica's group
	directory *node.Directory
	disk      backend.Storage
	hosted    atomic.Pointer[node.Replica] // nil until it is open
	// closers stop its parts, in this order.
	closers []func() error
}

// server is a coordinator or a shard server.
type server interface {
	node.Handler
	Attach(replicator replication.Replicator)
	Close() error
}

func newLocalReplica(of *RunningNode, config *NodeConfig) *localReplica {
	r := &localReplica{of: of, config: config, options: of.options}
	r.options.Tuning.VersionHorizonLag = cmp.Or(r.options.Tuning.VersionHorizonLag, config.History)
	config.Timeouts.tune(&r.options.Tuning)
	r.options.Logger = of.options.Logger.With("node", NodeName(config.Group, config.Replica))
	r.addresses.configured = addressesOf(config.Members)
	return r
}

// onClose adds a function that stops a part before all parts added earlier.
func (r *localReplica) onClose(end func() error) {
	r.closers = append([]func() error{end}, r.closers...)
}

// close stops all parts.
func (r *localReplica) close() error {
	var err error
	for _, end := range r.closers {
		err = errors.Join(err, end())
	}
	r.closers = nil
	return err
}

// openDisk locks the data directory and opens the replica's storage.
func (r *localReplica) openDisk() error {
	identity, err := r.config.identity()
	if err != nil {
		return err
	}
	impl, err := backend.Lookup(r.config.Backend)
	if err != nil {
		return err
	}
	if r.directory, err = node.OpenDirectory(r.config.Data, identity); err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	r.onClose(r.directory.Close)
	if err := createStorage(r.config); err != nil {
		return err
	}
	if err := awaitLeases(r.config.Data, r.config.Timeouts.ViewChange, r.options.Logger); err != nil {
		return err
	}
	r.disk, err = impl.OpenStorage(backend.StorageOptions{Directory: r.config.Data, Durability: r.config.Durability, Log: r.config.Log})
	if err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	r.onClose(r.disk.Close)
	return nil
}

// open opens the replica on its disk, and its server.
func (r *localReplica) open() (*node.Replica, error) {
	identity, err := r.config.identity()
	if err != nil {
		return nil, err
	}
	impl, err := backend.Lookup(r.config.Backend)
	if err != nil {
		return nil, err
	}
	local := transport.Local{
		Group: r.config.Group, Replica: r.config.Replica, Incarnation: identity.Incarnation, Detours: addressesOf(r.config.Peers),
		Backend: impl.HandshakeName(),
	}
	group, err := r.of.node.Transport().Group(local, r.addresses.configured)
	if err != nil {
		return nil, fmt.Errorf("cluster: %w", err)
	}
	r.onClose(func() error {
		group.Close()
		return nil
	})
	r.addresses.group.Store(nil) // as yet only the file says who the members are
	serving, machine, err := r.newServer(identity.Cluster)
	if err != nil {
		return nil, err
	}
	formats := r.formats(serving)
	transactions, _ := serving.(node.Transactions) // only a shard has them
	history, _ := serving.(node.History)           // a witness has none
	handover, _ := serving.(node.HandoverPreparer) // only the coordinator is one
	if machine != nil {
		hashed := statehash.New(machine, r.options.Tuning.StateHashEvery)
		r.onClose(hashed.Close)
		serving, machine = describingStates{serving, hashed}, hashed
	}
	endServing := func() error {
		if r.config.Group == CoordinatorGroup {
			r.of.maps.close()
		}
		return serving.Close()
	}
	replica, err := r.disk.OpenReplica(r.replicaOptions(identity, group, machine))
	if err != nil {
		return nil, errors.Join(fmt.Errorf("cluster: %w", err), endServing())
	}
	// The server needs the replica to answer requests, so it is closed first. Requests that the replica still has
	// are answered after the server has closed.
	r.onClose(replica.Close)
	r.onClose(endServing)
	r.addresses.follow(replica)
	serving.Attach(replica)
	hosted := &node.Replica{
		Group: local.Group, Replica: local.Replica, Incarnation: local.Incarnation, AddressOf: r.addresses.of, Handler: serving, Replicator: replica,
		Common: r.common(), Transactions: transactions, History: history, Handover: handover,
	}
	if formats != nil && formats.follow(replica) {
		hosted.Formats = formats
	}
	r.hosted.Store(hosted)
	return hosted, nil
}

// replicaOptions returns the arguments with which the backend opens the replica.
func (r *localReplica) replicaOptions(identity node.Identity, group *transport.Group, machine replication.StateMachine) *backend.ReplicaOptions {
	tuning := &r.options.Tuning
	return &backend.ReplicaOptions{
		Cluster: identity.Cluster, Group: replication.GroupID(r.config.Group), Self: replication.ReplicaID(r.config.Replica),
		Incarnation: identity.Incarnation - 1, // directories count from 1, memberships from 0
		Members:     replicationMembers(r.config.Members), Joining: r.config.Joining, Witness: replication.ReplicaID(r.config.witness()),
		Leases: r.config.usesLeases(), RefuseDamage: r.options.RefuseDamage,
		Transport: group, StateMachine: machine, Logger: r.options.Logger, CheckpointEvery: tuning.CheckpointEvery,
		HeartbeatInterval: tuning.HeartbeatInterval, ViewChangeTimeoutMin: tuning.ViewChangeTimeoutMin, ViewChangeTimeoutMax: tuning.ViewChangeTimeoutMax,
	}
}

// describe returns what the server of an open replica adds to its status.
func (r *localReplica) describe() *pb.ReplicaStatus {
	status := &pb.ReplicaStatus{Counters: map[string]uint64{}}
	r.hosted.Load().Handler.Describe(status, false)
	return status
}

// auditPrimary records that the replica has become primary, also after a failure.
func (r *localReplica) auditPrimary(view replication.ViewNumber) {
	r.of.node.AuditPrimary(r.config.Group, r.config.Replica, uint64(view))
}

// newServer returns the coordinator's or the shard's server for the replica; a witness has neither.
func (r *localReplica) newServer(id [16]byte) (server, replication.StateMachine, error) {
	if r.config.isWitness() {
		return r.newWitness(id), nil, nil
	}
	if r.config.Group == CoordinatorGroup {
		layout, err := r.config.shardMap(r.directory.Identity().Format)
		if err != nil {
			return nil, nil, err
		}
		detours := addressesOf(r.config.Peers)
		clocks := compareClocks(func() []string { return r.addresses.others(r.config.Replica, detours) }, r.of.dial...)
		r.onClose(clocks.close)
		serving, err := coordinator.New(coordinator.Options{
			Layout: layout, Cluster: id, AddressOf: r.addresses.of, Logger: r.options.Logger,
			Clocks: clocks.now, Format: r.directory.Identity().Format, Administered: r.of.administered(),
			Leads: r.auditPrimary,
		})
		if err != nil {
			return nil, nil, fmt.Errorf("cluster: %w", err)
		}
		serving.RegisterMapService(r.of.maps)
		return serving, serving.StateMachine(), nil
	}
	tuning := &r.options.Tuning
	serving, err := shardserver.New(shardserver.Options{
		Shard: txn.ShardID(r.config.Group), Replica: replication.ReplicaID(r.config.Replica), AddressOf: r.addresses.of, Router: r.of.router, Logger: r.options.Logger,
		Format: r.directory.Identity().Format, MemoryMax: r.memoryMax(), PeriodicMarks: true, Leads: r.auditPrimary,
		InDoubtAge: tuning.InDoubtAge, ThresholdLag: tuning.ThresholdLag, VersionHorizonLag: tuning.VersionHorizonLag, RecordHorizonLag: tuning.RecordHorizonLag,
	})
	if err != nil {
		return nil, nil, fmt.Errorf("cluster: %w", err)
	}
	return serving, serving.Machine(), nil
}
