package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/operator"
	"github.com/viewline/viewline/internal/server/config"
	"github.com/viewline/viewline/internal/server/datadir"
	"github.com/viewline/viewline/internal/server/provision"
	"github.com/viewline/viewline/internal/server/rpc"
	"github.com/viewline/viewline/replication"
)

// ErrJoined means that other nodes have joined a standalone store, so it cannot be opened with these options.
var ErrJoined = errors.New("cluster: other nodes have joined this store")

// StandaloneOptions configure OpenStandalone. Directory and Listen are required.
type StandaloneOptions struct {
	Directory string
	// Listen is HOST:PORT; port 0 selects a free port. It may differ from that of the previous run.
	Listen string
	// Advertise is the address that clients use. The default is Listen, which then must name a host.
	Advertise string
	// Admin replaces the admin address in the store's files, unless it is empty.
	Admin string
	// ForRestore creates a store that serves only `viewline restore` until that has finished. If the store exists and is not
	// waiting for a restore, the error is operator.ErrNotForRestore.
	ForRestore bool
	// Node must have no Listener.
	Node NodeOptions
}

// Standalone is a single-node cluster, with the coordinator and one shard, that OpenStandalone creates on demand. It has the
// same directories as provision.Initialise creates, so its groups can gain members later.
//
// OpenStandalone creates a new cluster if the directory is lost. For a member of a larger group that would be unsafe: it would
// serve an empty store at the member's address. So a standalone node that other machines can reach accepts no other members,
// and refuses a directory that has some.
type Standalone struct {
	// Cluster is the cluster's id, and Address is where clients reach it.
	Cluster, Address string
	// Created is set if the store did not exist before.
	Created bool
	// Restoring is set if the store was waiting for a restore when it was opened.
	Restoring bool

	lock     io.Closer
	listener net.Listener
	loopback bool
	node     *RunningNode
}

// OpenStandalone creates or reopens the store in a directory, and returns when it is serving. ctx limits only this call; the
// caller must call Run next. Errors are *provision.InitDirectoryError, provision.ErrDataMissing, ErrJoined, datadir.ErrInUse,
// datadir.ErrNotEmpty, and those of StartReplicas.
func OpenStandalone(ctx context.Context, options StandaloneOptions) (*Standalone, error) {
	if err := options.validate(); err != nil {
		return nil, err
	}
	s := &Standalone{}
	lock := func() (err error) {
		s.lock, err = provision.LockStandalone(ctx, options.Directory)
		return err
	}
	// Lock an existing directory first, so that a second process reports the directory as in use, not the address. Create a new
	// directory only after listening has succeeded.
	steps := []func() error{lock, func() error { return s.listen(&options) }}
	if !datadir.Exists(options.Directory, ".") {
		slices.Reverse(steps)
	}
	for _, step := range append(steps, func() error { return s.open(ctx, &options) }) {
		if err := step(); err != nil {
			return nil, errors.Join(err, s.release())
		}
	}
	return s, nil
}

// release frees the resources of a failed OpenStandalone.
func (s *Standalone) release() (err error) {
	if s.node != nil {
		err = s.node.Close()
	} else if s.listener != nil {
		_ = s.listener.Close() // a node that failed to start may have closed it already
	}
	if s.lock != nil {
		err = errors.Join(err, s.lock.Close())
	}
	return err
}

func (o *StandaloneOptions) validate() error {
	host, _, err := net.SplitHostPort(o.Listen)
	switch {
	case o.Directory == "":
		return fmt.Errorf("%w: no directory", rpc.ErrOptions)
	case err != nil:
		return fmt.Errorf("%w: the address to listen on is %q, need HOST:PORT", rpc.ErrOptions, o.Listen)
	case o.Advertise != "" && (config.CheckAddress(o.Advertise) != nil || isWildcard(o.Advertise)):
		return fmt.Errorf("%w: the address to advertise is %q, need the HOST:PORT that clients use", rpc.ErrOptions, o.Advertise)
	case isWildcard(o.Listen) && !o.Node.Insecure:
		return &rpc.InsecureListenError{Address: net.JoinHostPort(cmp.Or(host, "0.0.0.0"), portOf(o.Listen))}
	case isWildcard(o.Listen) && o.Advertise == "":
		return fmt.Errorf("%w: %s is a wildcard address: listen on a specific one, or give the address that clients use with --advertise",
			rpc.ErrOptions, o.Listen)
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
func (s *Standalone) open(ctx context.Context, o *StandaloneOptions) (err error) {
	bound := s.listener.Addr().String()
	host, _, _ := net.SplitHostPort(o.Listen)
	boundHost, _, _ := net.SplitHostPort(bound)
	s.Address, s.loopback = cmp.Or(o.Advertise, net.JoinHostPort(host, portOf(bound))), net.ParseIP(boundHost).IsLoopback()
	if s.Created, err = provision.CreateStandalone(o.Directory, s.Address, o.ForRestore); err != nil {
		return err
	}
	files := provision.StandaloneFiles(o.Directory)
	configs, stored := make([]*config.NodeConfig, len(files)), make([]string, len(files))
	for i, file := range files {
		if configs[i], err = config.ReadNodeConfig(file); err != nil {
			return err
		}
		// The initial shard map has the stored address even if it is created only now, so that it always matches the files.
		stored[i] = configs[i].Address()
		configs[i].Members = []config.Member{{Replica: configs[i].Replica, Address: s.Address}}
		configs[i].Listen, configs[i].Admin = "", cmp.Or(o.Admin, configs[i].Admin)
	}
	s.Cluster, o.Node.Listener = configs[0].Cluster, s.listener
	if o.Node.Logger != nil && slices.ContainsFunc(stored, func(address string) bool { return address != s.Address }) {
		moved := new(atomic.Bool)
		defer moved.Store(true)
		o.Node.Logger = slog.New(moveLogHandler{o.Node.Logger.Handler(), moved})
	}
	if s.node, err = startReplicas(configs, o.Node, s); err != nil {
		return err
	}
	s.Restoring = s.node.rpc.Restoring()
	if !s.node.isOnlyMember() {
		return s.checkJoined(stored)
	}
	if err := s.awaitServing(ctx, stored); err != nil {
		return err
	}
	for i, file := range files {
		if err := provision.ReplaceAddress(file, stored[i], s.Address); err != nil {
			return err
		}
	}
	return nil
}

func (s *Standalone) listen(o *StandaloneOptions) (err error) {
	if o.Node.Network != nil {
		s.listener, err = o.Node.Network.Listen(o.Listen)
	} else {
		s.listener, err = rpc.Listen(o.Listen, o.Node.Insecure)
	}
	if err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	return nil
}

// checkJoined returns an error if a node whose groups have other members may not run as a standalone one. It does not
// wait for a majority, which may be started later.
func (s *Standalone) checkJoined(stored []string) error {
	switch {
	case !s.loopback:
		return fmt.Errorf("%w, so it must be run with viewline node: this command would create a new cluster if the directory were lost", ErrJoined)
	case slices.ContainsFunc(stored, func(address string) bool { return address != s.Address }):
		return fmt.Errorf("%w: their address for it is %s, so it cannot move to %s automatically", ErrJoined, stored[0], s.Address)
	}
	return nil
}

// checkMembers rejects a membership with other members, unless the node listens on loopback.
func (s *Standalone) checkMembers(self uint32, members []replication.Member) error {
	if s.loopback || !slices.ContainsFunc(members, func(m replication.Member) bool { return uint32(m.ID) != self }) {
		return nil
	}
	return errors.New("a node run by viewline start accepts no other members, because it would create a new cluster at this address if its directory were lost: " +
		"stop it, and from now on run it with: viewline node --insecure DIRECTORY")
}

// awaitServing moves each group to the node's address, and waits until all groups are serving and the shard map has that
// address. stored are the addresses in the node files, which apply to the initial members.
func (s *Standalone) awaitServing(ctx context.Context, stored []string) error {
	return operator.Poll(ctx, func() (err error) {
		for i, r := range s.node.replicas {
			err = errors.Join(err, s.move(ctx, r, stored[i]))
		}
		if err != nil {
			return err
		}
		for _, r := range s.node.replicas {
			router := s.node.router.connected()
			if router == nil || !r.describe().GetServing() || router.Map().Members(r.config.Group)[0].Address != s.Address {
				return fmt.Errorf("cluster: %s is not serving yet", config.GroupName(r.config.Group))
			}
		}
		return nil
	})
}

// move reconfigures a single-member group to the node's address, unless it already has it.
func (s *Standalone) move(ctx context.Context, r *localReplica, stored string) error {
	replica := r.hosted.Load()
	if failure := replica.Replicator.Status().Failure; failure != nil {
		return operator.Final{Err: fmt.Errorf("cluster: %s: %w", config.GroupName(r.config.Group), failure)}
	}
	membership := r.addresses.membership()
	member := membership.Members[0]
	if cmp.Or(member.Address, stored) == s.Address {
		return nil
	}
	if len(membership.Members) > 1 { // a membership change from before a crash has committed since the start
		return operator.Final{Err: fmt.Errorf("%w: it cannot move to %s automatically", ErrJoined, s.Address)}
	}
	member.Address = s.Address
	_, err := replica.Formats.Reconfigure(ctx, replication.Change{Members: []replication.Member{member}, Epoch: membership.Epoch + 1})
	return err
}

// moveLogHandler drops warnings until the address change is complete, because the change always makes the shard log retries.
type moveLogHandler struct {
	slog.Handler
	moved *atomic.Bool
}

// Enabled implements slog.Handler.
func (l moveLogHandler) Enabled(ctx context.Context, level slog.Level) bool {
	return (level != slog.LevelWarn || l.moved.Load()) && l.Handler.Enabled(ctx, level)
}

// WithAttrs implements slog.Handler.
func (l moveLogHandler) WithAttrs(attributes []slog.Attr) slog.Handler {
	return moveLogHandler{l.Handler.WithAttrs(attributes), l.moved}
}

// dialSelf makes the router dial the node itself while it is the only member. Until an address change is complete, the shard
// map has the old address, where another program may be listening by now.
func (n *RunningNode) dialSelf() grpc.DialOption {
	return grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
		if n.isOnlyMember() {
			address = n.Addr()
		}
		if n.options.Network != nil {
			return n.options.Network.Dial(ctx, n.process.Address, address)
		}
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	})
}

// isOnlyMember reports whether no open replica of the node knows another member.
func (n *RunningNode) isOnlyMember() bool {
	return !slices.ContainsFunc(n.replicas, func(r *localReplica) bool {
		return slices.ContainsFunc(r.addresses.membership().Members, func(m replication.Member) bool { return uint32(m.ID) != r.config.Replica })
	})
}

// Configs returns the configurations of the store's replicas.
func (s *Standalone) Configs() (configs []*config.NodeConfig) {
	for _, r := range s.node.replicas {
		configs = append(configs, r.config)
	}
	return configs
}

// Run serves until ctx ends, as RunReplicas does, and then unlocks the directory. It must be called once.
func (s *Standalone) Run(ctx context.Context, drain time.Duration) error {
	return errors.Join(s.node.run(ctx, drain), s.lock.Close())
}
