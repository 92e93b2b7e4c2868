package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/node/metrics"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/parts/access/enroll"
	"github.com/viewline/viewline/internal/parts/route"
)

// StoreOptions configure OpenStore. Directory and Listen are required.
type StoreOptions struct {
	Directory string
	// Listen is HOST:PORT; port 0 selects a free port. It may differ from that of the previous run.
	Listen string
	// Advertise is the address that clients use. The default is Listen, which then must name a host.
	Advertise string
	// Admin replaces the admin address in the store's files, unless it is empty.
	Admin string
	// ForRestore creates a store that serves only `viewline restore` until that has finished. If the store exists and
	// is not waiting for a restore, the error is operator.ErrNotForRestore.
	ForRestore bool
	// Join has addresses of the cluster's nodes, and may include this one's. With it, an empty directory never becomes
	// a new cluster, unless Expect is the number of the addresses and all of these nodes are empty.
	Join   []string
	Expect int
	// Token is the key of a join token, with which the node founds or joins a cluster with TLS. A node that has done so
	// needs none.
	Token *enroll.Key
	// Identity is a directory with the node's certificate from the operator's CA. It needs Join, and is ignored by a
	// node that has or had a Token.
	Identity string
	// Zone names the node's failure domain. The default is its host.
	Zone string
	// Layout applies if the node creates a cluster.
	Layout provision.StoreLayout
	// Settings are stored in the node.toml of each of the node's replicas before it is opened; see config.Settings.
	Settings map[string]string
	// Embedded refuses nodes that want to join a single-node store, and enables Store.DialOptions. Listen may then
	// be empty; see Store.Listen.
	Embedded bool
	// Waiting, if set, is called when the node waits for other nodes, and when the reason changes. It must not block.
	Waiting func(reason string)
	// Node must have no Listener.
	Node NodeOptions
}

// Store is the node of `viewline start`. It begins as a single-node cluster that OpenStore creates on demand, with the
// same directories as provision.Initialise creates, or it joins a cluster (join.go). Once it has joined, or another
// node has joined it, it is managed: it has a provision.Record and an agent, and the coordinator assigns its replicas.
//
// OpenStore creates a new cluster if the directory is lost. For a member of a larger group that would be unsafe: it
// would serve an empty store at the member's address. So a standalone node that other machines can reach accepts no
// other members, and refuses a directory that has some, unless it has Join addresses.
type Store struct {
	// Cluster is the cluster's id, and Address is where clients reach it.
	Cluster, Address string
	// Created is set if the store did not exist before.
	Created bool
	// Restoring is set if the store was waiting for a restore when it was opened.
	Restoring bool
	// Node is the id of a node that was managed when it was opened. Forming is set if its cluster was still waiting for
	// nodes.
	Node    string
	Forming bool
	// TLS is set if the node requires TLS. AdminIdentity is the first administrator's identity directory, if this node
	// has it.
	TLS           bool
	AdminIdentity string

	tls     nodeTLS
	options *StoreOptions
	// waitingAdmin is the admin port until the node opens its own, or nil.
	waitingAdmin *metrics.Admin
	// mu guards record, which is nil until the node is managed, and opened, once the node serves.
	mu     sync.Mutex
	record *provision.Record
	opened bool

	// migrates is set if a replica's directory has an old format. deferredFiles then await the settings; see
	// readConfig.
	migrates      bool
	deferredFiles []string

	directory storeDirectory
	listener  net.Listener
	loopback  bool
	embedded  *embeddedNetwork // nil unless StoreOptions.Embedded is set
	node      *RunningNode     // set before it starts
	// agent is nil unless the coordinator assigns the node's replicas.
	agent  atomic.Pointer[agent]
	single atomic.Bool // see owner.isSingle
}

// OpenStore creates or reopens the store in a directory, and returns when it is serving. ctx limits only this call; the
// caller must call Run next. Errors are *provision.InitDirectoryError, provision.ErrDataMissing, ErrJoined,
// datadir.ErrInUse, datadir.ErrNotEmpty, txn.ErrDiskFull if it is embedded, and those of StartReplicas.
func OpenStore(ctx context.Context, options StoreOptions) (*Store, error) {
	options.Node.queueLog()
	s := &Store{options: &options}
	if options.Embedded {
		if err := checkDirectory(options.Directory); err != nil { // it would seem to have the files of TLS
			return nil, err
		}
		options.Node = WithSmallHistory(options.Node)
		s.embedded = newEmbeddedNetwork(&options)
	}
	if err := options.validate(); err != nil {
		return nil, err
	}
	lock := func() error { return s.lockDirectory(ctx) }
	// Lock an existing directory first, so that a second process reports the directory as in use, not the address.
	// Create a new directory only after listening has succeeded.
	steps := []func() error{lock, func() error { return s.listen(&options) }}
	if !datadir.Exists(options.Directory, ".") {
		slices.Reverse(steps)
	}
	for _, step := range append(steps, func() error { return s.open(ctx, &options) }) {
		if err := step(); err != nil {
			return nil, s.directory.close(errors.Join(s.explainNoSpace(err), s.release()))
		}
	}
	s.followSingle()
	s.maintain(ctx) // the program may exit without a shutdown
	return s, nil
}

// release closes the node and the listener of a failed OpenStore.
func (s *Store) release() (err error) {
	if s.node != nil {
		err = s.node.Close()
	} else {
		defer s.options.Node.logQueue.Wait()
	}
	if s.listener != nil {
		_ = s.listener.Close() // the node may have closed it already
	}
	return err
}

func (o *StoreOptions) validate() error {
	host, _, err := net.SplitHostPort(o.Listen)
	switch {
	case o.Directory == "":
		return fmt.Errorf("%w: no directory", rpc.ErrOptions)
	case err != nil:
		return fmt.Errorf("%w: the address to listen on is %q, need HOST:PORT", rpc.ErrOptions, o.Listen)
	case o.Advertise != "" && (config.CheckAddress(o.Advertise) != nil || isWildcard(o.Advertise)):
		return fmt.Errorf("%w: the address to advertise is %q, need the HOST:PORT that clients use",
			rpc.ErrOptions, o.Advertise)
	case isWildcard(o.Listen) && !o.Node.Insecure && !o.UsesTLS():
		return &rpc.InsecureListenError{Address: net.JoinHostPort(cmp.Or(host, "0.0.0.0"), portOf(o.Listen))}
	case isWildcard(o.Listen) && o.Advertise == "":
		return fmt.Errorf("%w: %s is a wildcard address: "+
			"listen on a specific one, or give the address that clients use with --advertise",
			rpc.ErrOptions, o.Listen)
	}
	return cmp.Or(o.validateJoin(), o.validateTLS(), config.ValidateSettings(o.Settings))
}

// checkDirectory returns an error if a path is neither missing nor a directory whose entries can be examined.
func checkDirectory(path string) error {
	if info, err := os.Stat(path); err == nil && !info.IsDir() {
		return fmt.Errorf("cluster: %s is a file, but a store needs a directory: choose another path", path)
	}
	if _, err := os.Stat(path + "/."); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("cluster: cannot use %s as the store's directory: %w", path, errors.Unwrap(err))
	}
	return nil
}

func isWildcard(address string) bool {
	host, _, _ := net.SplitHostPort(address) // the caller has checked it
	return host == "" || net.ParseIP(host).IsUnspecified()
}

func portOf(address string) string {
	_, port, _ := net.SplitHostPort(address) // the caller has checked it
	return port
}

// open creates the store if necessary, starts its node, and waits until it serves.
func (s *Store) open(ctx context.Context, o *StoreOptions) (err error) {
	bound := s.listener.Addr().String()
	host, _, _ := net.SplitHostPort(o.Listen)
	boundHost, _, _ := net.SplitHostPort(bound)
	s.Address, s.loopback = cmp.Or(o.Advertise, net.JoinHostPort(host, portOf(bound))),
		net.ParseIP(boundHost).IsLoopback()
	s.migrates = hasOldReplica(o.Directory)
	record, err := provision.ReadRecord(o.Directory)
	switch {
	case err != nil:
		return err
	case record != nil && o.ForRestore:
		return fmt.Errorf("%w: %s already contains a store", operator.ErrNotForRestore, o.Directory)
	case record != nil || len(o.Join) > 0 || o.UsesTLS():
		return s.openManaged(ctx, record)
	}
	if err = s.openAlone(ctx, o); err == nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.opened = true
	}
	return err
}

// startNode starts the store's node. After an error, release closes it.
func (s *Store) startNode(ctx context.Context, configs []*config.NodeConfig) (err error) {
	newShard := &config.NodeConfig{Group: 1, Memory: config.MemoryAuto}
	_ = config.ApplySettings(newShard, s.options.Settings) // they have been validated
	s.node, err = newNode(configs, s.options.Node, s, &home{
		cluster: s.Cluster, directory: &s.directory, seeds: append(slices.Clone(s.options.Join), s.Address),
		forming: s.Forming, newShardMemory: newShard.Memory,
	})
	if err != nil {
		return err
	}
	if err := s.node.start(ctx); err != nil {
		return err
	}
	return s.storeDeferredSettings()
}

// extendRPC implements owner.
func (s *Store) extendRPC(options *rpc.Options) {
	options.Enroll = s.enrollFunc()
	options.Managed = func() bool { return s.agent.Load() != nil }
}

// extendRouter implements owner.
func (s *Store) extendRouter(options *route.Options) {
	if len(s.options.Join) == 0 {
		options.Dial = append(options.Dial, s.dialSelf())
	}
	if s.tls.tokens {
		options.MapDial = append(options.MapDial, dialAnyNode(s.node.certificates))
	}
}

// isManaged implements owner.
func (s *Store) isManaged() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.record != nil
}

func (s *Store) listen(o *StoreOptions) (err error) {
	if o.Node.Network != nil {
		s.listener, err = o.Node.Network.Listen(o.Listen)
	} else {
		s.listener, err = rpc.Listen(o.Listen, o.Node.Insecure || o.UsesTLS())
	}
	if err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	return nil
}

// Memory returns the memory to which the node keeps, or 0.
func (s *Store) Memory() int64 { return s.node.memory.Limit() }

// Run serves until ctx ends, as RunReplicas does, and then unlocks the directory. It must be called once.
func (s *Store) Run(ctx context.Context, drain time.Duration) error {
	return s.directory.close(s.node.run(ctx, drain))
}
