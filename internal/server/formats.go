package server

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/coordinator"
	"github.com/viewline/viewline/internal/operator"
	"github.com/viewline/viewline/internal/server/config"
	"github.com/viewline/viewline/internal/server/datadir"
	"github.com/viewline/viewline/internal/server/rpc"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/shardserver"
)

// newFormatUpgrader returns what changes the format of the replica's data.
func (r *localReplica) newFormatUpgrader(serving replicaServer) *formatUpgrader {
	detours := addressesOf(r.config.Peers)
	f := &formatUpgrader{
		directory: r.directory, describe: serving.Describe, dial: r.node.dial,
		addressOf: func(id replication.ReplicaID) string { return r.addresses.dialAddress(uint32(id), detours) },
	}
	if can, has := serving.(upgradableServer); has {
		f.upgrade = can.Upgrade
	}
	return f
}

// upgradableServer is the server of a shard or of the coordinator, but no witness.
type upgradableServer interface {
	Upgrade(view replication.ViewNumber, format uint32, done func(error))
}

// checkSupported returns an error if the log of the replica's group cannot have a format. The coordinator's can be raised only to those with users.
func (f *formatUpgrader) checkSupported(format uint32) error {
	if f.directory.Identity().Group == config.CoordinatorGroup && format != datadir.FormatUsers && format != datadir.FormatSettings {
		return fmt.Errorf("%w: the coordinator can be upgraded to format %d or %d, not %d", rpc.ErrFormat, datadir.FormatUsers, datadir.FormatSettings, format)
	}
	return nil
}

// attach sets the replica, and reports whether its members can be asked.
func (f *formatUpgrader) attach(replica replication.Replicator) (can bool) {
	f.replicator = replica
	f.members, can = replica.(replication.Reconfigurer)
	return can
}

// formatUpgrader is the node.Formats of a replica.
//
// An entry of a newer format must never reach a member that cannot read it. So this replica first confirms the format
// itself, and from then on takes no new member whose directory is older. Then it has all others confirm, and only then it
// gives that format to the log, in the same view. A member of that epoch that becomes primary later has confirmed too.
type formatUpgrader struct {
	directory  *datadir.Directory
	replicator replication.Replicator
	members    replication.Reconfigurer
	// describe is the server's Describe. upgrade is its Upgrade, nil for a witness.
	describe func(*pb.ReplicaStatus, bool)
	upgrade  func(view replication.ViewNumber, format uint32, done func(error))
	// addressOf returns the address at which this node reaches a member.
	addressOf func(replication.ReplicaID) string
	dial      []grpc.DialOption // for connections to them

	// changeMu is held by Raise, and shared by all calls of Reconfigure.
	changeMu sync.RWMutex
	// unresolved is a change of members that may still happen although its call has ended, or nil.
	unresolved atomic.Pointer[unresolvedChange]
}

// unresolvedChange is a change of members with an unknown outcome. It is settled when the epoch has begun, or when this replica
// leads in a later view: then everything from earlier views is applied, or will never be.
type unresolvedChange struct {
	epoch uint64 // that it may begin
	view  replication.ViewNumber
}

// Directory is node.Formats's.
func (f *formatUpgrader) Directory() uint32 {
	return max(f.directory.Identity().Format, datadir.FormatFirst)
}

// Confirm is node.Formats's. A change of members that this replica has begun may have been checked by the older format, and
// has to end before.
func (f *formatUpgrader) Confirm(format uint32) error {
	if !f.changeMu.TryLock() {
		return fmt.Errorf("%w: %w", rpc.ErrUnconfirmed, replication.ErrReconfiguring)
	}
	defer f.changeMu.Unlock()
	return f.confirm(format)
}

func (f *formatUpgrader) confirm(format uint32) error {
	if err := f.checkSupported(format); err != nil {
		return err
	}
	if err := f.directory.RaiseFormat(format); errors.Is(err, datadir.ErrIdentity) {
		return fmt.Errorf("%w: %w", rpc.ErrFormat, err)
	} else if err != nil {
		return fmt.Errorf("%w: %w", rpc.ErrUnconfirmed, err)
	}
	return nil
}

// Raise is node.Formats's.
func (f *formatUpgrader) Raise(ctx context.Context, format uint32) error {
	if err := f.checkSupported(format); err != nil {
		return err
	}
	if !f.changeMu.TryLock() {
		return replication.ErrReconfiguring
	}
	defer f.changeMu.Unlock()
	at := f.replicator.Status()
	has, err := f.servingFormat(&at)
	if err != nil || has >= format {
		return err
	}
	if open := f.unresolved.Load(); open != nil && at.Epoch < open.epoch && at.View <= open.view {
		return fmt.Errorf("%w: its outcome is still unknown", replication.ErrReconfiguring)
	}
	// A former member of a Raft group that still votes gets the log too, and is not asked.
	if group, says := f.replicator.(interface{ Settled() bool }); says && !group.Settled() {
		return fmt.Errorf("%w: former members still vote", replication.ErrReconfiguring)
	}
	if err := f.confirm(format); err != nil {
		return err
	}
	if err := f.confirmOthers(ctx, &at, format); err != nil {
		return err
	}
	if now := f.replicator.Status(); now.Epoch != at.Epoch || now.View != at.View || !now.Leading {
		return fmt.Errorf("%w: the primary or the membership changed during the upgrade", replication.ErrNotPrimary)
	}
	done := make(chan error, 1)
	f.upgrade(at.View, format, func(err error) { done <- err })
	select {
	case err := <-done:
		return upgradeError(err)
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", replication.ErrOutcomeUnknown, context.Cause(ctx))
	}
}

// upgradeError converts an error of Upgrade.
func upgradeError(err error) error {
	switch {
	case errors.Is(err, shardserver.ErrNotServing), errors.Is(err, coordinator.ErrNotServing):
		return fmt.Errorf("%w: %w", replication.ErrNotPrimary, err)
	case errors.Is(err, shardserver.ErrFormat), errors.Is(err, coordinator.ErrFormat):
		return fmt.Errorf("%w: %w", rpc.ErrFormat, err)
	default:
		return err
	}
}

// servingFormat returns the format of the group's log if this replica serves as the primary. Only a group that has served may be
// upgraded: before that, its first primary would choose a format by its own directory, although others have not confirmed.
func (f *formatUpgrader) servingFormat(status *replication.Status) (format uint32, err error) {
	described := &pb.ReplicaStatus{Counters: map[string]uint64{}}
	f.describe(described, false)
	if f.upgrade == nil || !status.Leading || !described.GetServing() {
		return 0, &replication.NotPrimaryError{View: status.View, Primary: status.Primary}
	}
	return max(described.GetFormat(), datadir.FormatFirst), nil
}

// confirmOthers has the other members of an epoch confirm a format, all at once.
func (f *formatUpgrader) confirmOthers(ctx context.Context, at *replication.Status, format uint32) error {
	membership := f.members.Membership()
	if membership.Epoch != at.Epoch {
		return replication.ErrReconfiguring
	}
	self := f.directory.Identity()
	errs := make([]error, len(membership.Members))
	var asking sync.WaitGroup
	for i, member := range membership.Members {
		if uint32(member.ID) == self.Replica {
			continue
		}
		asking.Go(func() {
			address := f.addressOf(member.ID)
			err := operator.ConfirmFormat(ctx, address, &pb.ConfirmFormatRequest{
				Cluster: self.Cluster[:], Group: self.Group, Replica: uint32(member.ID), Incarnation: member.Incarnation + 1, Format: format,
			}, f.dial...)
			if err != nil {
				errs[i] = fmt.Errorf("%w: replica %d at %s: %v", rpc.ErrUnconfirmed, member.ID, address, err) //nolint:errorlint // its code is not the answer's
			}
		})
	}
	asking.Wait()
	return errors.Join(errs...)
}

// Reconfigure is node.Formats's.
func (f *formatUpgrader) Reconfigure(ctx context.Context, change replication.Change) (replication.Report, error) {
	if !f.changeMu.TryRLock() {
		return replication.Report{}, fmt.Errorf("%w: the group's format is being upgraded", replication.ErrReconfiguring)
	}
	defer f.changeMu.RUnlock()
	if err := f.checkNewMembers(ctx, change.Members); err != nil {
		return replication.Report{}, err
	}
	epoch := max(change.Epoch, f.replicator.Status().Epoch+1)
	report, err := f.members.Reconfigure(ctx, change)
	if errors.Is(err, replication.ErrOutcomeUnknown) {
		f.unresolved.Store(&unresolvedChange{epoch: epoch, view: f.replicator.Status().View})
	}
	return report, err
}

// checkNewMembers refuses new members whose directories are older than this one. It asks their nodes, because the program that asks for
// the change may be of an older release.
func (f *formatUpgrader) checkNewMembers(ctx context.Context, members []replication.Member) error {
	format, self := f.Directory(), f.directory.Identity()
	if format == datadir.FormatFirst {
		return nil
	}
	now := f.members.Membership().Members
	for _, member := range members {
		if slices.ContainsFunc(now, func(m replication.Member) bool { return m.ID == member.ID && m.Incarnation == member.Incarnation }) {
			continue
		}
		newcomer, err := operator.FetchMembership(ctx, self.Group, member.Address, f.dial...)
		switch {
		case err != nil:
			return fmt.Errorf("%w: %v", replication.ErrNewcomer, err) //nolint:errorlint // its code is not the answer's
		case newcomer.Self.Replica != uint32(member.ID) || newcomer.Self.Incarnation != member.Incarnation+1:
			return fmt.Errorf("%w: the node at %s is replica %d in incarnation %d", replication.ErrMembership,
				member.Address, newcomer.Self.Replica, newcomer.Self.Incarnation)
		case newcomer.Format < format:
			return fmt.Errorf("%w: the directory of replica %d has format %d, and the group requires %d: remove it, and create it again with "+
				"viewline init --join of this release", replication.ErrMembership, member.ID, newcomer.Format, format)
		}
	}
	return nil
}
