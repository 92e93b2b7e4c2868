package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/coordinator"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/sys/dirpin"
	"github.com/viewline/viewline/internal/base/sys/diskspace"
	"github.com/viewline/viewline/internal/node/backend"
	"github.com/viewline/viewline/internal/node/budget"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/node/formats"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/parts/health"
	"github.com/viewline/viewline/internal/parts/health/diskwatch"
	"github.com/viewline/viewline/internal/parts/trace"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/statehash"
	"github.com/viewline/viewline/replication/transport"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/shardserver"
	"github.com/viewline/viewline/txn"
)

// localReplica is one of the replicas of a RunningNode.
type localReplica struct {
	node      *RunningNode
	config    *config.NodeConfig
	options   NodeOptions // with the replica's own logger and timeouts
	addresses addressBook // of the members of the replica's group
	// data is the way to the replica's files; see place. pathInStore is their absolute path, if they are in a Store.
	data        *datadir.Place
	pathInStore string
	directory   *datadir.Directory
	storage     backend.Storage
	disk        *diskwatch.Monitor
	backlog     diskwatch.Backlog
	// storageErr is why the storage could not be opened at the start of a node that tolerates that.
	storageErr error
	probe      *trace.Probe
	hosted     atomic.Pointer[rpc.Replica]     // nil until it is open
	transport  atomic.Pointer[transport.Group] // likewise
	memory     *budget.MemoryAccount
	// pinsTables is set while the last checkpoint keeps replaced tables on the disk.
	pinsTables atomic.Bool
	// othersHistoryRoom is the last result of leastHistoryRoom, or 0.
	othersHistoryRoom atomic.Int64
	// wellPeers is the latest result of health.Group.WellPeers, or nil.
	wellPeers atomic.Pointer[[]uint32]
	// election is the last one on a nearly full disk, or nil.
	election atomic.Pointer[election]
	// hasher is nil unless a replica with a state is open. verdict is the latest one, or nil, and resumes counts the
	// returns from a contradiction.
	hasher  atomic.Pointer[statehash.Machine]
	verdict atomic.Pointer[health.Verdict]
	resumes atomic.Int32
	// tableFailure receives the error of a table that cannot be used. It is nil unless an open replica can spill.
	tableFailure <-chan error
	// closers stop the replica's components, in this order.
	closers []func() error
	// tasks run until the replica is removed, or the node stops.
	tasks tasks
	// closedBy is why a stand-in has replaced the replica, or nil, and closedAs is its class. Once the tasks run, only
	// keepOpen uses these and the fields below.
	closedBy error
	closedAs failureClass
	strikes  int // see strikesMax
	// skipsRepair makes the next open do without repairCheckpoint. repairs counts the successes of that, and
	// repairsSinceOpen those that have not let the replica open.
	skipsRepair      bool
	repairs          uint64
	repairsSinceOpen int
}

// replicaServer is a coordinator or a shard server.
type replicaServer interface {
	rpc.Handler
	Attach(replicator replication.Replicator)
	Close() error
}

func newLocalReplica(node *RunningNode, cfg *config.NodeConfig) *localReplica {
	r := &localReplica{node: node, options: node.options}
	r.place(cfg)
	if cfg.History != config.HistoryAuto {
		r.options.Tuning.VersionHorizonLag = cmp.Or(r.options.Tuning.VersionHorizonLag, cfg.History)
	}
	applyTimeouts(cfg.Timeouts, &r.options.Tuning)
	r.options.Logger = node.options.Logger.With("node", config.NodeName(cfg.Group, cfg.Replica))
	r.options.Logger = dirpin.Logger(r.options.Logger, r.data.Pin)
	r.addresses.configured = addressesOf(cfg.Members)
	r.disk = &diskwatch.Monitor{Timings: &node.diskTimings, Meter: r.diskMeter(), Faults: r.options.test.diskFaults}
	if r.options.test.withoutDiskTimings {
		r.disk.Timings = &diskwatch.Timings{}
	}
	return r
}

// onClose registers a function for close, which calls them in reverse order of registration.
func (r *localReplica) onClose(end func() error) {
	r.closers = append([]func() error{end}, r.closers...)
}

// close stops all components.
func (r *localReplica) close() error {
	var err error
	for _, end := range r.closers {
		err = errors.Join(err, end())
	}
	r.closers, r.tableFailure = nil, nil
	r.hasher.Store(nil)
	return r.data.Pin().Explain(err)
}

// openStorage locks the data directory and opens the replica's storage.
func (r *localReplica) openStorage() (err error) {
	identity, err := config.Identity(r.config)
	if err != nil {
		return err
	}
	impl, err := backend.Lookup(r.config.Backend)
	if err != nil {
		return err
	}
	if err := r.node.checkMigration(r); err != nil { // the directory may have been unreadable at the node's start
		return err
	}
	if r.directory, err = r.data.Open(identity); err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	r.onClose(r.directory.Close)
	pin := r.directory.Pin()
	defer pin.ExplainResult(&err)
	if err := r.checkUnmarked(pin.Path()); err != nil {
		return err
	}
	if err := provision.CreateStorage(r.config, pin.Path()); err != nil {
		return err
	}
	if err := r.migrate(); err != nil {
		return err
	}
	if err := awaitLeases(r.node.opening, pin.Path(), r.config.Timeouts.ViewChange, r.options.Logger); err != nil {
		return err
	}
	r.storage, err = impl.OpenStorage(backend.StorageOptions{
		Directory: pin.Lend(), Durability: r.config.Durability, Log: r.config.Log, Journal: r.journal(),
		DiskSpace: r.disk, Memory: r.backendMemory(),
	})
	if err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	r.onClose(r.storage.Close)
	return nil
}

// journalShardsMin is the number of shard replicas from which a node gains from a journal.
const journalShardsMin = 3

// journal returns the node's journal if the replica should use it, or nil.
func (r *localReplica) journal() *backend.Journal {
	shards := 0
	for _, other := range r.node.local() {
		if other.config.Group != config.CoordinatorGroup {
			shards++
		}
	}
	if shards < journalShardsMin || r.config.Group == config.CoordinatorGroup {
		return nil
	}
	return &r.node.journal
}

// open creates the replica's server, and starts the replica on its storage.
func (r *localReplica) open() (_ *rpc.Replica, err error) {
	defer r.directory.Pin().ExplainResult(&err)
	identity, err := config.Identity(r.config)
	if err != nil {
		return nil, err
	}
	group, err := r.openTransport(identity.Incarnation)
	if err != nil {
		return nil, err
	}
	r.addresses.group.Store(nil) // use node.toml until the replica is open
	r.probe = r.node.tap.Probe(r.config.Group, r.config.Replica)
	serving, machine, err := r.newServer(identity.Cluster)
	if err != nil {
		return nil, err
	}
	unwrapped := serving
	transactions, _ := serving.(rpc.Transactions) // only a shard has them
	streams, _ := serving.(rpc.StreamHandler)     // only a shard has one
	history, _ := serving.(rpc.History)           // a witness has none
	handover, _ := serving.(rpc.HandoverPreparer) // only the coordinator has one
	if machine != nil {
		hashed := statehash.New(machine, r.options.Tuning.StateHashEvery)
		r.hasher.Store(hashed)
		r.onClose(hashed.Close)
		serving, machine = hashReportingServer{serving, hashed}, hashed
	}
	endServing := func() error {
		if r.config.Group == config.CoordinatorGroup {
			r.node.maps.close()
		}
		return serving.Close()
	}
	replica, err := r.storage.OpenReplica(r.replicaOptions(identity, group, machine))
	if err != nil {
		return nil, errors.Join(fmt.Errorf("cluster: %w", err), endServing())
	}
	// The server depends on the replica, so it is closed first. Operations still in the replica complete after the server has
	// closed.
	r.onClose(replica.Close)
	r.onClose(endServing)
	r.addresses.attach(replica)
	r.probe.Attach(replica)
	serving.Attach(replica)
	hosted := &rpc.Replica{
		Group: r.config.Group, Replica: r.config.Replica, Incarnation: identity.Incarnation, AddressOf: r.addresses.lookup, Replicator: replica,
		Handler: &promptHandler{Handler: serving, disk: r.node.diskState}, Condition: func() health.Condition { return r.node.conditionOf(r.config.Group) },
		Shared: r.groupSettings(), StreamHandler: streams, Transactions: transactions, History: history, Handover: handover, Trace: r.probe,
		Disk: r.unwatchedDisk(), Settled: replica.Settled, WellPeers: r.currentWellPeers,
		Transferred: new(atomic.Pointer[replication.Status]), Formats: r.newUpgrader(unwrapped, replica),
		Fenced: r.directory.Identity().Fenced,
	}
	r.hosted.Store(hosted)
	return hosted, nil
}

func (r *localReplica) newUpgrader(serving replicaServer, replica backend.Replica) *formats.Upgrader {
	overrides := addressesOf(r.config.Peers)
	return formats.New(formats.Options{
		Directory: r.directory, Replica: replica, Server: serving,
		Dial: r.node.dial, DialLearner: r.node.directDialOptions(),
		AddressOf: func(id replication.ReplicaID) string { return r.addresses.dialAddress(uint32(id), overrides) },
	})
}

// openTransport registers the replica with the node's transport.
func (r *localReplica) openTransport(incarnation uint64) (*transport.Group, error) {
	impl, err := backend.Lookup(r.config.Backend)
	if err != nil {
		return nil, err
	}
	local := transport.Local{
		Group: r.config.Group, Replica: r.config.Replica, Incarnation: incarnation, Detours: addressesOf(r.config.Peers),
		FirstIncarnation: 1, Backend: impl.HandshakeName(),
	}
	group, err := r.node.rpc.Transport().Group(local, r.addresses.configured)
	if err != nil {
		return nil, fmt.Errorf("cluster: %w", err)
	}
	r.onClose(func() error {
		group.Close()
		return nil
	})
	if r.node.owner.isManaged() {
		group.Locate(nil)
	}
	r.transport.Store(group)
	return group, nil
}

// replicaOptions returns the arguments with which the backend opens the replica.
func (r *localReplica) replicaOptions(identity datadir.Identity, group *transport.Group, machine replication.StateMachine) *backend.ReplicaOptions {
	tuning := &r.options.Tuning
	return &backend.ReplicaOptions{
		Cluster: identity.Cluster, Group: replication.GroupID(r.config.Group), Self: replication.ReplicaID(r.config.Replica),
		Incarnation: identity.Incarnation - 1, // directories count from 1, memberships from 0
		Members:     config.ReplicationMembers(r.config.Members), Joining: r.config.Joining, Witness: replication.ReplicaID(config.InitialWitness(r.config)),
		Leases: config.UsesLeases(r.config), RefuseDamage: r.options.RefuseDamage, Repair: r.mayRepair(), Repairs: r.repairs,
		Transport: group, StateMachine: machine, Logger: r.options.Logger, CheckpointEvery: tuning.CheckpointEvery, Trace: r.probe,
		HeartbeatInterval: tuning.HeartbeatInterval, ViewChangeTimeoutMin: tuning.ViewChangeTimeoutMin, ViewChangeTimeoutMax: tuning.ViewChangeTimeoutMax,
		Rotation: rotation(r.config),
	}
}

// rotation returns backend.ReplicaOptions.Rotation. If replica n of every group runs on machine n, the first primaries
// are spread over the machines. But the coordinator begins beside its only shard, which then has timestamps nearby.
func rotation(cfg *config.NodeConfig) uint32 {
	if len(cfg.Shards) == 1 && slices.Equal(cfg.Shards[0].Replicas, cfg.Members) {
		return cfg.Shards[0].ID
	}
	return cfg.Group
}

// describe returns the server's part of the status of an open replica.
func (r *localReplica) describe() *pb.ReplicaStatus {
	status := &pb.ReplicaStatus{Counters: map[string]uint64{}}
	r.hosted.Load().Handler.Describe(status, false)
	return status
}

// auditPrimary records that the replica has become primary, also after a failure.
func (r *localReplica) auditPrimary(view replication.ViewNumber) {
	r.node.rpc.AuditPrimary(r.config.Group, r.config.Replica, uint64(view))
}

// newServer returns the coordinator's or the shard's server for the replica; a witness has neither.
func (r *localReplica) newServer(id [16]byte) (replicaServer, replication.StateMachine, error) {
	if config.IsWitness(r.config) {
		return r.newWitness(id), nil, nil
	}
	if r.config.Group == config.CoordinatorGroup {
		layout, err := config.InitialShardMap(r.config)
		if err != nil {
			return nil, nil, err
		}
		overrides := addressesOf(r.config.Peers)
		clocks := startPeerClocks(func() []string { return r.addresses.otherAddresses(r.config.Replica, overrides) }, r.node.dial...)
		r.onClose(clocks.close)
		serving, err := coordinator.New(coordinator.Options{
			Layout: layout, Cluster: id, AddressOf: r.addresses.lookup, Logger: r.options.Logger,
			Clocks: clocks.now, Administered: r.node.hasStaticAdministrator(),
			ClockWait: clockWait, Leads: func(view replication.ViewNumber) {
				clocks.pollNow()
				r.auditPrimary(view)
			},
			AutoShards: r.node.options.test.autoShards, Unissued: r.loadUnissued(), MayRest: r.mayRest,
			CallShard: r.shardCaller(id), MovePartBytes: r.node.options.test.movePartBytes, Trace: r.probe, Backlog: &r.backlog,
		})
		if err != nil {
			return nil, nil, fmt.Errorf("cluster: %w", err)
		}
		r.node.coordinator.Store(serving)
		r.onClose(func() error {
			r.node.coordinator.CompareAndSwap(serving, nil)
			r.saveUnissued(serving)
			return nil
		})
		serving.RegisterMapService(r.node.maps)
		return serving, serving.StateMachine(), nil
	}
	disk, err := r.openDisk()
	if err != nil {
		return nil, nil, err
	}
	tuning, bounds := &r.options.Tuning, r.memory.Bounds()
	serving, err := shardserver.New(shardserver.Options{
		Shard: txn.ShardID(r.config.Group), Replica: replication.ReplicaID(r.config.Replica), AddressOf: r.addresses.lookup, Router: r.node.router, Logger: r.options.Logger,
		MemoryMax: r.memoryMax(r.node.memory.Budget()), PeriodicMarks: true, Leads: r.auditPrimary, Trace: r.probe,
		InDoubtAge: tuning.InDoubtAge, ThresholdLag: tuning.ThresholdLag, VersionHorizonLag: tuning.VersionHorizonLag, RecordHorizonLag: tuning.RecordHorizonLag,
		Disk: disk, MovesEnabled: r.directory.MovesEnabled(), ObserveQueueWait: r.node.latencies.ObserveQueueWait,
		PageBytesMax: r.options.test.pageBytes, Backlog: &r.backlog, MayRest: r.mayRest,
		DecisionBytesMax: bounds.Decisions, ReadStampBytesMax: bounds.ReadStamps, DropsBeforeRestore: bounds.Process > 0,
		PreparedBytesMax: r.memory.PreparedBytesMax(), WatchBytesMax: r.memory.WatchBytesMax(),
		ExtraHistoryBytesMax: r.extraHistoryBytesMax,
		ExtraHistory:         r.keepsExtraHistory(),
		LocalCoordinator:     r.localCoordinator,
	})
	if err != nil {
		return nil, nil, fmt.Errorf("cluster: %w", err)
	}
	if wrap := r.options.test.wrapMachine; wrap != nil {
		return serving, wrap(serving.Machine()), nil
	}
	return serving, serving.Machine(), nil
}

// localCoordinator returns the node's replica of the coordinator, unless it has none or reads need no rounds.
func (r *localReplica) localCoordinator() shardserver.Coordinator {
	local := r.node.coordinator.Load()
	if local == nil || config.UsesLeases(r.config) || r.node.owner.isSingle() {
		return nil
	}
	return local
}

// mayRest reports whether the replica may stop logging while it is idle. A further checkpoint needs a new operation.
func (r *localReplica) mayRest() bool { return r.node.owner.isSingle() && !r.pinsTables.Load() }

// applyTimeouts copies the configured timeouts into the fields of tuning that are still zero.
func applyTimeouts(t config.Timeouts, tuning *Tuning) {
	tuning.HeartbeatInterval = cmp.Or(tuning.HeartbeatInterval, t.Heartbeat)
	if tuning.VersionHorizonLag == 0 { // no History
		tuning.VersionHorizonLag = t.Snapshot
	}
	if tuning.ViewChangeTimeoutMin == 0 && tuning.ViewChangeTimeoutMax == 0 {
		tuning.ViewChangeTimeoutMin, tuning.ViewChangeTimeoutMax = t.ViewChange, 2*t.ViewChange
	}
}

// groupSettings returns the configuration that a joining replica copies from this one.
func (r *localReplica) groupSettings() rpc.GroupSettings {
	check := func(members []replication.Member) error {
		if err := config.CheckMembers(r.config, members); err != nil {
			return err
		}
		return r.node.owner.checkMembers(r.config.Replica, members)
	}
	return rpc.GroupSettings{Placement: r.config.Placement, Leases: config.UsesLeases(r.config), Settings: r.settings(), CheckMembers: check}
}

// hashReportingServer adds the latest periodic state hash to a server's status.
type hashReportingServer struct {
	replicaServer
	hasher *statehash.Machine
}

// Describe implements rpc.Handler.
func (s hashReportingServer) Describe(status *pb.ReplicaStatus, stateHash bool) {
	s.replicaServer.Describe(status, stateHash)
	if at, hash := s.hasher.Newest(); at > 0 {
		status.Counters["state_hash_at"], status.Counters["state_hash"] = uint64(at), hash
	}
}

// timeoutsFile records the view_change of a replica's last run. It exists once that has differed from the default.
const timeoutsFile = "TIMEOUTS"

// awaitLeases must be called before a replica is opened. In its last run the replica may have granted a lease, a promise not to
// elect another primary, whose length depends on view_change. After a restart it honors leases only for the length that the new
// value gives, so if the value was reduced, awaitLeases waits until the old leases have expired.
func awaitLeases(ctx context.Context, data string, next time.Duration, logger *slog.Logger) error {
	path := filepath.Join(data, timeoutsFile)
	next = config.WithDefaults(config.Timeouts{ViewChange: next}).ViewChange
	text, err := config.ReadText(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("cluster: %w", err)
	}
	before := vr.ViewChangeTimeoutMinDefault
	if err == nil {
		before, err = time.ParseDuration(strings.TrimSpace(text))
		if err != nil || before < config.TimeoutMin || before > config.TimeoutMax {
			before = config.TimeoutMax // assume the worst case
		}
	}
	if next == before {
		return nil
	}
	if next < before {
		logger.Info("view_change was reduced; waiting for leases granted before the restart to expire", "for", before)
		if err := env.Sleep(ctx, env.Machine(), before); err != nil {
			return fmt.Errorf("cluster: waiting for leases to expire: %w", err)
		}
	}
	return datadir.WriteFile(path, []byte(next.String()+"\n"))
}

// diskMeter returns the meter for the replica's storage. The coordinator may use most of the reserve, because even
// reads need timestamps, and it logs their high-water mark.
func (r *localReplica) diskMeter() replication.DiskMeter {
	if r.config.Group == config.CoordinatorGroup {
		return diskspace.SmallReserve{Meter: r.options.test.diskSpace}
	}
	return r.options.test.diskSpace
}

// unwatchedDisk returns the replica's rpc.Replica.Disk. The coordinator continues in the reserve. Durability memory
// writes no log until a clean shutdown, but needs space for that and for its votes.
func (r *localReplica) unwatchedDisk() *diskspace.Gauge {
	if r.config.Group != config.CoordinatorGroup && r.config.Durability != "memory" {
		return nil
	}
	return &diskspace.Gauge{Directory: r.data.Probable(), Pin: r.data.Pin(), Meter: r.options.test.diskSpace}
}
