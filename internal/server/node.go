package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/access/certs"
	"github.com/viewline/viewline/internal/base/buildinfo"
	"github.com/viewline/viewline/internal/health/diskwatch"
	"github.com/viewline/viewline/internal/logging/logqueue"
	"github.com/viewline/viewline/internal/plan/balance"
	"github.com/viewline/viewline/internal/route"
	"github.com/viewline/viewline/internal/rows/pebblerows"
	"github.com/viewline/viewline/internal/rows/rowfiles"
	"github.com/viewline/viewline/internal/server/audit"
	"github.com/viewline/viewline/internal/server/backend"
	"github.com/viewline/viewline/internal/server/config"
	"github.com/viewline/viewline/internal/server/datadir"
	"github.com/viewline/viewline/internal/server/metrics"
	"github.com/viewline/viewline/internal/server/openfiles"
	"github.com/viewline/viewline/internal/server/provision"
	"github.com/viewline/viewline/internal/server/reconcile"
	"github.com/viewline/viewline/internal/server/rpc"
	"github.com/viewline/viewline/internal/trace"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/transport"
)

// NodeOptions are the options of a node that are not in its configuration file. The zero value is valid.
type NodeOptions struct {
	// Logger receives messages for operators. By default they are discarded. The node calls its handler from a separate
	// goroutine, and drops the oldest messages if that is too slow.
	Logger *slog.Logger
	// Insecure allows plaintext connections on an address that other machines can reach.
	Insecure bool
	// Listener is used instead of the configured address.
	Listener net.Listener
	// Network carries all connections of the node, those of its admin port included. The default is TCP.
	Network Network
	// RefuseDamage makes a node with a corrupt log or checkpoint fail to start, instead of repairing it from the other
	// replicas.
	RefuseDamage bool
	// Version is the version of the program, for NodeStatus. The default is viewline's version and commit.
	Version string
	// Tuning changes timeouts.
	Tuning Tuning
	// Pass decides, for tests, whether a message between two replicas of a group is delivered; see
	// transport.Options.
	Pass func(group, from, to uint32) bool

	logQueue         *logqueue.Queue   // in front of Logger; see queueLog
	setGoMemoryLimit func(int64) int64 // see WithGoMemoryLimit
	backupMaxAge     time.Duration     // see WithBackupMaxAge

	// In tests, memoryBudget replaces the budget of MemoryAuto, and movePartBytes the default of coordinator.Options.
	memoryBudget, movePartBytes int64
	// autoShards scales viewline plan --shards auto in tests.
	autoShards balance.Tuning
	// openFilesMax replaces the process's limit of open files in tests.
	openFilesMax uint64
	// tableBytes replaces the size of a spilled shard's tables in tests.
	tableBytes int64
	// pageBytes replaces the default of shardserver.Options.PageBytesMax in tests.
	pageBytes int
	// diskSpace, if set, measures the node's disk in tests.
	diskSpace replication.DiskMeter
	// diskFaults, if set, delays or fails its operations.
	diskFaults diskwatch.Faults
	// wrapEngine, if set, replaces the engine of each shard in tests.
	wrapEngine func(rowfiles.Engine) rowfiles.Engine
	// withoutDiskTimings hides the disk's operations from a test's node, as if they were calls that nothing times.
	withoutDiskTimings bool
	// withoutSpilling makes a test's shards refuse writes at their memory limit, as in older formats.
	withoutSpilling bool
}

// queueLog puts a queue in front of Logger, unless it has done so before.
func (o *NodeOptions) queueLog() {
	if o.logQueue == nil {
		o.Logger, o.logQueue = logqueue.Wrap(o.Logger)
	}
}

// Tuning holds the timeouts and sizes that tests and experiments change. A zero field selects the default.
type Tuning struct {
	// HeartbeatInterval, ViewChangeTimeoutMin and ViewChangeTimeoutMax are passed to the replication backend. In a
	// Raft group an idle leader sends a heartbeat every quarter of ViewChangeTimeoutMin, and a new commit index
	// after HeartbeatInterval; ViewChangeTimeoutMax must be twice ViewChangeTimeoutMin.
	HeartbeatInterval    time.Duration
	ViewChangeTimeoutMin time.Duration
	ViewChangeTimeoutMax time.Duration
	// CheckpointEvery is the number of operations between two checkpoints.
	CheckpointEvery uint64
	// StateHashEvery is the number of operations between two hashes of a replica's state, which `viewline status` compares to
	// detect diverged replicas. The default is 2^20. It must be equal on all nodes.
	StateHashEvery uint64
	// InDoubtAge, ThresholdLag, VersionHorizonLag and RecordHorizonLag are options of the shards; see
	// shardserver.Options. VersionHorizonLag overrides the configured history, including "auto".
	InDoubtAge        time.Duration
	ThresholdLag      time.Duration
	VersionHorizonLag time.Duration
	RecordHorizonLag  time.Duration
}

// RunningNode is one running node with its replicas. StartNode returns one; Drain or Close stops it.
type RunningNode struct {
	process  *config.ProcessSettings
	options  NodeOptions
	replicas []*localReplica
	rpc      *rpc.Node      // nil until it is open
	maps     *mapService    // nil without a replica of the coordinator
	router   *lazyRouter    // nil without a shard
	admin    *metrics.Admin // nil if none is configured
	guard    *rpc.Guard
	tap      *trace.Tap
	journal  backend.Journal // see localReplica.journal
	caches   rowCaches
	disks    diskBudget
	backups  backupTracker
	audit    *audit.File // nil if none is configured
	// files is the budget of open files, and descriptors are the share of the tables.
	files       *openfiles.Budget
	descriptors *pebblerows.Descriptors
	// processMemory is the last result of processMemoryLimit. warnedShards belongs to warnOfTooManyShards, and
	// goMemoryLimit to followGoMemoryLimit.
	processMemory, warnedShards, goMemoryLimit atomic.Int64
	// latencies is nil without an admin port.
	latencies *metrics.Latencies
	// store is nil for a node whose replicas are placed manually.
	store *Store
	// single is set while that store is a whole cluster; see checkSingle.
	single atomic.Bool
	// certificates is nil without TLS. dial holds the options for connections to other nodes.
	certificates *certs.Source
	dial         []grpc.DialOption
	redirects    redirector
	// replicasMu guards replicas once the node serves; see local.
	replicasMu sync.Mutex
	// agent is nil unless the coordinator assigns the node's replicas. processID is random.
	agent      atomic.Pointer[agent]
	agentTasks tasks
	processID  uint64
	ended      chan error // see end
	// sicknessTasks outlast the drain, which a hung disk would otherwise turn into an outage.
	sicknessTasks tasks
	diskTimings   diskwatch.Timings
	stalledStep   atomic.Int64 // health.Millis; the longest among the event loops of its servers
	conditions    atomic.Pointer[conditions]
	// opening limits the waits of replicas that are being opened. It ends with an interrupted start, and with
	// stopTasks.
	opening     context.Context
	stopOpening context.CancelFunc

	done      chan struct{} // closed when Serve has returned
	serveOnce sync.Once
	serving   bool  // Serve was called
	serveErr  error // the result of Serve; read it only after done is closed
	closeOnce sync.Once
	closeErr  error
}

// StartNode opens a replica's data directory and starts serving. Errors are provision.ErrBackend, config.ErrConfig, network
// errors, and those of datadir.Open and of the backend's storage.
func StartNode(cfg *config.NodeConfig, options NodeOptions) (*RunningNode, error) {
	return StartReplicas([]*config.NodeConfig{cfg}, options)
}

// StartReplicas is StartNode for several replicas that share the node's address and connections; see config.CheckSameProcess.
// Each replica serves as soon as it is open. If one cannot be opened, all are closed.
func StartReplicas(configs []*config.NodeConfig, options NodeOptions) (*RunningNode, error) {
	return startReplicas(context.Background(), configs, options, nil)
}

// startReplicas starts a node. store is nil unless OpenStore starts it. ctx limits only this call.
func startReplicas(
	ctx context.Context, configs []*config.NodeConfig, options NodeOptions, store *Store,
) (*RunningNode, error) {
	options.queueLog()
	n := &RunningNode{options: options, store: store, done: make(chan struct{}), ended: make(chan error, 1), processID: provision.RandomID()}
	n.opening, n.stopOpening = context.WithCancel(context.Background())
	defer context.AfterFunc(ctx, n.stopOpening)()
	n.journal.Logger, n.caches = options.Logger, &pebblerows.Caches{Memory: n.cacheMemory, MemoryMax: n.memoryBudget}
	n.backups.reported = make(chan struct{}, 1)
	measureMemory(&n.processMemory)
	names := make([]string, len(configs))
	for i, cfg := range configs {
		if err := cfg.Validate(); err != nil {
			return nil, err
		}
		names[i] = config.NodeName(cfg.Group, cfg.Replica)
		n.replicas = append(n.replicas, newLocalReplica(n, cfg))
	}
	var err error
	merge := config.MergeProcessSettings
	if store != nil && store.record != nil {
		merge = store.processSettings
	}
	if n.process, err = merge(names, configs); err != nil {
		return nil, err
	}
	if n.process.Admin != "" {
		n.latencies = metrics.NewLatencies()
	}
	if len(configs) == 1 && store == nil {
		n.options.Logger = n.replicas[0].options.Logger
	}
	if err := n.start(); err != nil {
		return nil, errors.Join(err, n.Close())
	}
	return n, nil
}

func (n *RunningNode) start() error {
	n.followGoMemoryLimit()
	if err := n.divideOpenFiles(); err != nil {
		return err
	}
	if err := n.openCertificates(); err != nil {
		return err
	}
	n.dial = append(n.dial, n.dialOptions()...)
	if err := n.checkAdmin(); err != nil {
		return err
	}
	err := n.forAll(func(r *localReplica) error {
		if r.storageErr = r.openStorage(); r.storageErr != nil && !r.tolerates(r.storageErr) {
			return r.storageErr
		}
		return nil
	})
	if err != nil {
		return err
	}
	if err := n.openRPC(); err != nil {
		return err
	}
	n.rpc.SetMemory(n.limitedMemory())
	if err := n.openRouter(); err != nil {
		return err
	}
	err = n.forAll(func(r *localReplica) error {
		replica, err := r.openOrFail()
		if err == nil {
			err = n.rpc.AddReplica(*replica)
		}
		if err != nil {
			return err
		}
		// Serve as soon as the first replica is open. If it had to wait for the rest, it would time out on its primary.
		n.serveOnce.Do(n.serve)
		return nil
	})
	if err != nil {
		return err
	}
	n.serveOnce.Do(n.serve)
	for _, r := range n.replicas {
		r.startTasks()
	}
	n.sicknessTasks.start(n.watchSickness)
	n.shareMemory()
	if n.store != nil || slices.ContainsFunc(n.replicas, func(r *localReplica) bool { return r.config.Memory != 0 }) {
		n.agentTasks.start(n.followChanges)
	}
	return n.openAdmin()
}

func (n *RunningNode) serve() {
	n.serving = true
	go func() {
		defer close(n.done)
		n.serveErr = n.rpc.Serve()
	}()
}

// forAll calls do for all replicas at the same time, and returns their errors in the order of the replicas.
func (n *RunningNode) forAll(do func(*localReplica) error) error {
	replicas := n.local()
	errs := make([]error, len(replicas))
	var wg sync.WaitGroup
	for i, r := range replicas {
		wg.Go(func() { errs[i] = do(r) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

func (n *RunningNode) openRPC() (err error) {
	id, err := n.clusterID()
	if err != nil {
		return err
	}
	n.guard = rpc.NewGuard(config.Administrators(n.process.TLS), nil)
	n.tap = trace.NewTap(n.process.Address)
	options := rpc.Options{
		Guard: n.guard, Tap: n.tap, Files: n.files,
		Listener: n.options.Listener, Advertise: n.process.Address, Cluster: id, Logger: n.options.Logger, Insecure: n.options.Insecure,
		Version: cmp.Or(n.options.Version, buildinfo.Current().String()), SessionsMax: n.process.SessionsMax,
		Transport:  transport.Options{Pass: n.passes, Dial: DialThrough(n.options.Network, n.process.Address)},
		EndRestore: n.endRestoreFunc(), Restored: n.restored(), Forming: n.store != nil && n.store.Forming,
		Certificates: n.certificates, PreferTLS: config.AllowsPlaintext(n.process.TLS), Enroll: n.enrollFunc(),
		Managed: func() bool { return n.agent.Load() != nil }, DiskSpace: n.diskSpace, Vitals: n.vitalCounters,
		AuditQueue: n.options.logQueue, RecordBackup: n.backups.recordSuccess,
	}
	if n.latencies != nil {
		options.RequestObserver = n.latencies.RequestObserver
	}
	if n.process.Audit != "" {
		if n.audit, err = audit.Open(n.process.Audit, n.storePin(), n.options.Logger); err != nil {
			return err
		}
		options.Audit = n.audit.Logger()
		options.AuditQueue = n.audit.Queue()
	}
	switch {
	case options.Listener != nil:
	case n.options.Network == nil:
		options.Listen = n.process.Listen
	default:
		if options.Listener, err = n.options.Network.Listen(n.process.Listen); err != nil {
			return fmt.Errorf("cluster: %w", err)
		}
	}
	if n.rpc, err = rpc.Open(options); err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	pb.RegisterNodeServiceServer(n.rpc.Registrar(), nodeService{node: n})
	if n.store != nil || slices.ContainsFunc(n.replicas, func(r *localReplica) bool { return r.config.Group == config.CoordinatorGroup }) {
		n.maps = &mapService{}
		if n.store != nil {
			n.maps.redirect = &reconcile.Redirector{Cluster: id, Router: func() *route.Router { return n.router.connected() }}
		}
		pb.RegisterMapServiceServer(n.rpc.Registrar(), n.maps)
	}
	return nil
}

// Addr returns the address on which the node listens.
func (n *RunningNode) Addr() string { return n.rpc.Addr() }

// Done returns a channel that is closed when the node no longer accepts connections, after Drain, Close or a
// network failure.
func (n *RunningNode) Done() <-chan struct{} { return n.done }

// Drain completes the requests in flight, rejects new ones, and closes the node. If ctx ends first, it closes the node at once
// and returns the context's error.
func (n *RunningNode) Drain(ctx context.Context) error {
	return errors.Join(n.rpc.Drain(ctx), n.Close())
}

// Close stops the node at once and waits until all its goroutines have ended. If serving had already failed, the
// error includes the cause. Closing twice is harmless.
func (n *RunningNode) Close() error {
	n.closeOnce.Do(func() {
		n.stopTasks()
		n.sicknessTasks.stop()
		if n.admin != nil {
			n.closeErr = n.admin.Close()
		}
		// The node is closed before its replicas, so that no new requests arrive.
		if n.rpc != nil {
			n.closeErr = errors.Join(n.closeErr, n.rpc.Close())
		}
		n.closeErr = errors.Join(n.closeErr, n.forAll((*localReplica).close))
		if n.router != nil {
			n.closeErr = errors.Join(n.closeErr, n.router.close())
		}
		if n.serving {
			<-n.done
			n.closeErr = errors.Join(n.closeErr, n.serveErr)
		}
		if n.audit != nil {
			n.closeErr = errors.Join(n.closeErr, n.audit.Close())
		}
		n.options.logQueue.Wait()
	})
	return n.closeErr
}

// openCertificates opens the node's identity directory, if its files name one.
func (n *RunningNode) openCertificates() error {
	if n.process.TLS == nil {
		return nil
	}
	cluster, err := n.clusterID()
	if err != nil {
		return err
	}
	if n.certificates, err = certs.Open(n.process.TLS.Directory, n.options.Logger); err == nil {
		err = n.certificates.CheckNode(cluster, n.process.Address)
	}
	if err != nil {
		return fmt.Errorf("%w: [tls]: %w", config.ErrConfig, err)
	}
	n.dial = []grpc.DialOption{n.certificates.DialNodes(cluster, config.AllowsPlaintext(n.process.TLS))}
	return nil
}

// restored reports whether the node was created for a restore that has finished.
func (n *RunningNode) restored() bool {
	return slices.ContainsFunc(n.replicas, func(r *localReplica) bool { return datadir.IsRestored(r.data.Probable()) })
}

// endRestoreFunc returns the function that marks the node's restore as finished, or nil if the node is not waiting for one.
func (n *RunningNode) endRestoreFunc() (end func() error) {
	isRestoring := func(r *localReplica) bool { return datadir.IsRestoring(r.data.Probable()) }
	if !slices.ContainsFunc(n.replicas, isRestoring) {
		return nil
	}
	return func() error {
		defer n.shareMemory() // without the margin
		return n.forAll(func(r *localReplica) error {
			if err := r.data.Use(datadir.MarkRestored); err != nil {
				return fmt.Errorf("cluster: %w", err)
			}
			return nil
		})
	}
}

// Network replaces TCP, for tests.
type Network interface {
	// Listen listens on HOST:PORT. Port 0 selects a free port.
	Listen(address string) (net.Listener, error)
	// Dial connects to an address. from is the address of the node that dials, or "" for a client.
	Dial(ctx context.Context, from, to string) (net.Conn, error)
}

// DialThrough returns the options for gRPC connections through a network. A nil network is TCP, which needs none.
func DialThrough(network Network, from string) []grpc.DialOption {
	if network == nil {
		return nil
	}
	return []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, to string) (net.Conn, error) {
		return network.Dial(ctx, from, to)
	})}
}
