package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync/atomic"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/sys/fsutil"
	"github.com/viewline/viewline/internal/base/text/groupname"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/parts/roster"
	"github.com/viewline/viewline/replication"
)

// This file creates and reopens a standalone store: a Store that is not managed, and so maintains its own address.

// ErrJoined means that other nodes have joined a standalone store, so it cannot be opened with these options.
var ErrJoined = errors.New("cluster: other nodes have joined this store")

// openAlone is open for a node that is not managed.
func (s *Store) openAlone(ctx context.Context, o *StoreOptions) (err error) {
	if s.Created, err = provision.CreateStandalone(o.Directory, s.Address, o.ForRestore, o.Layout); err != nil {
		return err
	}
	files := provision.StandaloneFiles(o.Directory)
	configs, stored := make([]*config.NodeConfig, len(files)), make([]string, len(files))
	for i, file := range files {
		if configs[i], err = s.readConfig(file); err != nil {
			return err
		}
		// The initial shard map has the stored address even if it is created only now, so that it always matches the
		// files.
		stored[i] = configs[i].Address()
		configs[i].Members = []config.Member{{Replica: configs[i].Replica, Address: s.Address}}
		configs[i].Listen, configs[i].Admin = "", cmp.Or(o.Admin, configs[i].Admin)
	}
	s.Cluster, o.Node.Listener = configs[0].Cluster, s.listener
	if slices.ContainsFunc(stored, func(address string) bool { return address != s.Address }) {
		moved := new(atomic.Bool)
		defer moved.Store(true)
		o.Node.Logger = slog.New(moveLogHandler{o.Node.Logger.Handler(), moved})
	}
	if err := s.startNode(ctx, configs); err != nil {
		return err
	}
	s.Restoring = s.node.rpc.Restoring()
	if !s.node.isOnlyMember() {
		return s.checkJoined(stored)
	}
	return s.moveTo(ctx, s.Address, stored)
}

// moveTo changes the address of a single-node store in its groups, and then in its files, which have the addresses
// stored.
func (s *Store) moveTo(ctx context.Context, address string, stored []string) error {
	if err := s.awaitServing(ctx, address, stored); err != nil {
		return err
	}
	for i, file := range provision.StandaloneFiles(s.options.Directory) {
		if s.node.replicas[i].failure() != nil { // its group has not moved
			continue
		}
		if err := provision.ReplaceAddress(file, stored[i], address); err != nil {
			return err
		}
	}
	return nil
}

// checkJoined returns an error if a node whose groups have other members may not run as a standalone one. It does not
// wait for a majority, which may be started later.
func (s *Store) checkJoined(stored []string) error {
	switch {
	case !s.loopback:
		return fmt.Errorf("%w, so it must be run with viewline node: "+
			"this command would create a new cluster if the directory were lost", ErrJoined)
	case s.embedded != nil && s.embedded.deferred:
		return fmt.Errorf("%w: they need it to listen on %s", ErrJoined, stored[0])
	case slices.ContainsFunc(stored, func(address string) bool { return address != s.Address }):
		return fmt.Errorf("%w: their address for it is %s, so it cannot move to %s automatically",
			ErrJoined, stored[0], s.Address)
	}
	return nil
}

// checkMembers rejects a membership with other members, unless the node listens on loopback or is managed. It rejects
// any change that the planner could undo.
func (s *Store) checkMembers(self uint32, members []replication.Member) error {
	if a := s.agent.Load(); a != nil && a.mode.Load() > uint32(roster.Off) {
		return errors.New("the planner places the replicas of this cluster: " +
			"use viewline nodes, or first run viewline plan off")
	}
	if s.loopback || s.isManaged() ||
		!slices.ContainsFunc(members, func(m replication.Member) bool { return uint32(m.ID) != self }) {
		return nil
	}
	return errors.New("a node run by viewline start accepts no other members, " +
		"because it would create a new cluster at this address if its directory were lost: " +
		"restart it with --join, or from now on run it with: viewline node --insecure DIRECTORY")
}

// awaitServing moves each group to an address, and waits until all groups are serving and the shard map has that
// address. stored are the addresses in the node files, which apply to the initial members.
//
// It skips the shards that may stay closed.
func (s *Store) awaitServing(ctx context.Context, address string, stored []string) error {
	return s.pollStart(ctx, func() (err error) {
		var awaited []*localReplica
		for i, r := range s.node.replicas {
			if !r.mayStayClosed(stored[i] != address) {
				awaited, err = append(awaited, r), errors.Join(err, r.move(ctx, address, stored[i]))
			}
		}
		if err != nil {
			return err
		}
		for _, r := range awaited {
			router := s.node.router.connected()
			if router == nil || !r.describe().GetServing() ||
				router.Map().Members(r.config.Group)[0].Address != address {
				return fmt.Errorf("cluster: %s is not serving yet", groupname.Label(r.config.Group))
			}
		}
		return nil
	})
}

// mayStayClosed reports whether a store serves without this replica. A damaged shard needs another that is intact. Any
// other closed shard restarts later, which is too late if the store moves to a new address.
func (r *localReplica) mayStayClosed(moves bool) bool {
	if r.config.Group == config.CoordinatorGroup || !isStandIn(r.hosted.Load()) {
		return false
	}
	if !isDamaged(r.failure()) {
		return !moves
	}
	return !r.options.RefuseDamage && slices.ContainsFunc(r.node.replicas, func(other *localReplica) bool {
		return other.config.Group != config.CoordinatorGroup && !isDamaged(other.failure())
	})
}

// move reconfigures a single-member group to an address, unless it already has it.
func (r *localReplica) move(ctx context.Context, address, stored string) error {
	replica := r.hosted.Load()
	if failure := replica.Replicator.Status().Failure; failure != nil {
		if isStandIn(replica) && !isDamaged(failure) && !fsutil.IsIOError(failure) {
			return failure // its files are being verified
		}
		return operator.Final{Err: fmt.Errorf("cluster: %s: %w", groupname.Label(r.config.Group), failure)}
	}
	membership := r.addresses.membership()
	member := membership.Members[0]
	if cmp.Or(member.Address, stored) == address {
		return nil
	}
	if len(membership.Members) > 1 { // a membership change from before a crash has committed since the start
		return operator.Final{Err: fmt.Errorf("%w: it cannot move to %s automatically", ErrJoined, address)}
	}
	member.Address = address
	_, err := replica.Formats.Reconfigure(ctx, replication.Change{
		Members: []replication.Member{member}, Epoch: membership.Epoch + 1,
	})
	return err
}

// moveLogHandler drops warnings until the address change is complete, because the change always makes the shard log
// retries.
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

// dialSelf makes the router dial the node's listener while the node is the only member, because its advertised address
// may work only for clients. Until a standalone store has changed its address, the shard map even has the old one, where
// another program may be listening by now. It is for a node without Join addresses.
func (s *Store) dialSelf() grpc.DialOption {
	standalone := !s.isManaged()
	return grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
		isOwn := s.node.redirects.target(address) == s.Address || (standalone && s.agent.Load() == nil)
		if isOwn && s.node.isOnlyMember() {
			return s.node.dialListener(ctx)
		}
		return s.node.dialMoved(ctx, address)
	})
}

// isOnlyMember reports whether no open replica of the node knows another member.
func (n *RunningNode) isOnlyMember() bool {
	return !slices.ContainsFunc(n.local(), func(r *localReplica) bool {
		if r.config.Group != config.CoordinatorGroup && r.failure() != nil { // it cannot tell
			return false
		}
		// After a restart, Raft reports an earlier membership until it has a leader, but knows the voters from its log.
		if hosted := r.hosted.Load(); hosted != nil && !hosted.Settled() {
			return true
		}
		members := r.addresses.membership().Members // a learner may know none yet
		return len(members) == 0 && r.config.Joining ||
			slices.ContainsFunc(members, func(m replication.Member) bool { return uint32(m.ID) != r.config.Replica })
	})
}

// isSingle implements owner.
func (s *Store) isSingle() bool { return s.single.Load() }

// followSingle sets Store.single, and keeps it current until the node's tasks end.
func (s *Store) followSingle() {
	check := func() {
		a := s.agent.Load()
		s.single.Store((a == nil || a.alone.Load()) && s.node.isOnlyMember())
	}
	check()
	s.node.tasks.start(func(ctx context.Context) {
		for env.Pause(ctx, heartbeatInterval) {
			check()
		}
	})
}
