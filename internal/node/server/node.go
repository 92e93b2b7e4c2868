package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/coordinator"
	"github.com/viewline/viewline/internal/base/buildinfo"
	"github.com/viewline/viewline/internal/node/audit"
	"github.com/viewline/viewline/internal/node/backend"
	"github.com/viewline/viewline/internal/node/budget"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/node/metrics"
	"github.com/viewline/viewline/internal/node/openfiles"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/node/reconcile"
	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/parts/access/certs"
	"github.com/viewline/viewline/internal/parts/health/diskwatch"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/parts/rows/pebblerows"
	"github.com/viewline/viewline/internal/parts/trace"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication/transport"
)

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
	memory   *budget.Memory
	disks    budget.Disk
	backups  backupTracker
	audit    *audit.File // nil if none is configured
	// files is the budget of open files, and descriptors are the share of the tables.
	files       *openfiles.Budget
	descriptors *pebblerows.Descriptors
	// latencies is nil without an admin port.
	latencies *metrics.Latencies
	// owner is never nil. home is nil for a node whose replicas are placed manually.
	owner owner
	home  *home
	// certificates is nil without TLS. dial holds the options for connections to other nodes.
	certificates *certs.Source
	dial         []grpc.DialOption
	redirects    redirector
	// replicasMu guards replicas once the node serves; see local.
	replicasMu sync.Mutex
	// tasks, which include the owner's, end before the drain.
	tasks     tasks
	processID uint64     // random
	version   string     // of the program
	ended     chan error // see end
	// sicknessTasks outlast the drain, which a hung disk would otherwise turn into an outage.
	sicknessTasks tasks
	diskTimings   diskwatch.Timings
	stalledStep   atomic.Int64 // health.Millis; the longest among the event loops of its servers
	conditions    atomic.Pointer[conditions]
	healthChecked atomic.Bool // by a request to the admin port; see isProbeDue
	peersChecked  atomic.Bool // see checkMigration
	// kept is the result of findKeptDirectories, or nil.
	kept atomic.Pointer[[]string]
	// elected wakes the sicknessWatch when a replica has a new election.
	elected chan struct{}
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

	coordinator atomic.Pointer[coordinator.Server] // nil unless a replica of the coordinator runs here
}

// StartNode opens a replica's data directory and starts serving. Errors are ErrOlderPeer, provision.ErrBackend,
// config.ErrConfig, network errors, and those of datadir.Open and of the backend's storage.
func StartNode(cfg *config.NodeConfig, options NodeOptions) (*RunningNode, error) {
	return StartReplicas([]*config.NodeConfig{cfg}, options)
}

// StartReplicas is StartNode for several replicas that share the node's address and connections; see config.CheckSameProcess.
// Each replica serves as soon as it is open. If one cannot be opened, all are closed.
func StartReplicas(configs []*config.NodeConfig, options NodeOptions) (*RunningNode, error) {
	return startReplicas(context.Background(), configs, options)
}

// startReplicas starts a node whose replicas are placed manually. ctx limits only this call.
func startReplicas(ctx context.Context, configs []*config.NodeConfig, options NodeOptions) (*RunningNode, error) {
	n, err := newNode(configs, options, manualOwner{}, nil)
	if err != nil {
		return nil, err
	}
	if len(configs) == 1 {
		n.options.Logger = n.replicas[0].options.Logger
	}
	if err := n.start(ctx); err != nil {
		return nil, errors.Join(err, n.Close())
	}
	return n, nil
}

// newNode returns a node that has no goroutines or open files yet.
func newNode(configs []*config.NodeConfig, options NodeOptions, owner owner, home *home) (_ *RunningNode, err error) {
	options.queueLog()
	n := &RunningNode{
		options: options, owner: owner, home: home, processID: provision.RandomID(),
		done: make(chan struct{}), ended: make(chan error, 1), elected: make(chan struct{}, 1),
	}
	n.version = cmp.Or(options.Version, buildinfo.Current().String())
	n.opening, n.stopOpening = context.WithCancel(context.Background())
	memory := budget.MemoryOptions{Budget: options.test.memoryBudget, SetGoLimit: options.setGoMemoryLimit}
	if home != nil {
		memory.NewShards = home.newShardMemory
	}
	n.memory = budget.NewMemory(memory)
	n.caches = &pebblerows.Caches{Memory: n.memory.OfShards, MemoryMax: n.memory.Budget}
	n.journal.Logger = options.Logger
	n.backups.reported = make(chan struct{}, 1)
	names := make([]string, len(configs))
	for i, cfg := range configs {
		if err := cfg.Validate(); err != nil {
			return nil, err
		}
		names[i] = config.NodeName(cfg.Group, cfg.Replica)
		n.insertReplica(cfg)
	}
	if n.process, err = owner.processSettings(names, configs); err != nil {
		return nil, err
	}
	if n.process.Admin != "" {
		n.latencies = metrics.NewLatencies()
	}
	return n, nil
}

// start opens the replicas, and begins to serve. ctx limits only this call. After an error, the caller must Close.
func (n *RunningNode) start(ctx context.Context) error {
	defer context.AfterFunc(ctx, n.stopOpening)()
	n.memory.Measure()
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
	if err := n.checkMigration(n.replicas...); err != nil {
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
	if n.home != nil || slices.ContainsFunc(n.replicas, func(r *localReplica) bool { return r.config.Memory != 0 }) {
		n.tasks.start(n.keepMemoryShared)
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
		Guard: n.guard, Tap: n.tap, Files: n.files, Memory: n.memoryForClients(),
		Listener: n.options.Listener, Advertise: n.process.Address, Cluster: id, Logger: n.options.Logger, Insecure: n.options.Insecure,
		Version: n.version, SessionsMax: n.process.SessionsMax,
		Transport:  transport.Options{Pass: n.passes, Dial: DialThrough(n.options.Network, n.process.Address)},
		EndRestore: n.endRestoreFunc(), Restored: n.restored(), Forming: n.home != nil && n.home.forming,
		Certificates: n.certificates, PreferTLS: config.AllowsPlaintext(n.process.TLS),
		DiskSpace: n.diskSpace, Vitals: n.vitalCounters,
		AuditQueue: n.options.logQueue, RecordBackup: n.backups.recordSuccess,
	}
	n.owner.extendRPC(&options)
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
	pb.RegisterNodeServiceServer(n.rpc.Registrar(), n.owner.nodeService(n))
	if n.home != nil || slices.ContainsFunc(n.replicas, func(r *localReplica) bool { return r.config.Group == config.CoordinatorGroup }) {
		n.maps = &mapService{}
		if n.home != nil {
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
