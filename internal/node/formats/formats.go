// Package formats upgrades the format of a group's log, and keeps out members that cannot read it.
//
// A log entry in a new format must never reach a member that cannot read it. So the primary first confirms the format itself,
// and from then on rejects new members with an older directory. It then makes all other members confirm, and only then upgrades
// the log, in the same view. Any member of that epoch that later becomes primary has confirmed too, and applies the same rule.
//
// A shard's moves are enabled in the same way, as an upgrade to FormatMoves, which later formats do not include.
package formats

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
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/node/backend"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/parts/plan/planwire"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/shardserver"
)

// Options are the arguments of New.
type Options struct {
	Directory *datadir.Directory
	Replica   backend.Replica
	// Server is the shard server, the coordinator or a witness, without a wrapper.
	Server rpc.Handler
	// AddressOf returns the address at which this node reaches a member, with the options Dial.
	AddressOf func(replication.ReplicaID) string
	Dial      []grpc.DialOption
	// DialLearner follows no moves, because a learner may have the address that the group still stores for a member.
	DialLearner []grpc.DialOption
}

// upgradableServer is implemented by the shard server and the coordinator, but not by a witness.
type upgradableServer interface {
	Upgrade(view replication.ViewNumber, format uint32, done func(error))
}

// Upgrader implements rpc.Formats for one open replica. It is safe for concurrent use.
type Upgrader struct {
	options Options

	// changeMu is held exclusively by Raise and Confirm, and shared by calls of Reconfigure.
	changeMu sync.RWMutex
	// unresolved is a membership change that may still commit although its call has returned, or nil.
	unresolved atomic.Pointer[unresolvedChange]
}

// unresolvedChange is a membership change with an unknown outcome. It is resolved when its epoch has started, or when this
// replica is primary in a later view: by then every operation from earlier views has been applied or discarded.
type unresolvedChange struct {
	epoch uint64 // the epoch that the change would start
	view  replication.ViewNumber
}

// New returns the Upgrader of an open replica.
func New(options Options) *Upgrader { return &Upgrader{options: options} }

// Directory implements rpc.Formats.
func (f *Upgrader) Directory() uint32 { return f.options.Directory.Identity().Format }

// MovesEnabled implements rpc.Formats.
func (f *Upgrader) MovesEnabled() bool { return f.options.Directory.MovesEnabled() }

// Confirm implements rpc.Formats. It fails while this replica runs a membership change, whose new members were checked against
// the old format.
func (f *Upgrader) Confirm(format uint32) error {
	if !f.changeMu.TryLock() {
		return fmt.Errorf("%w: %w", rpc.ErrUnconfirmed, replication.ErrReconfiguring)
	}
	defer f.changeMu.Unlock()
	return f.confirm(format)
}

func (f *Upgrader) confirm(format uint32) error {
	if err := f.options.Directory.RaiseFormat(format); errors.Is(err, datadir.ErrIdentity) {
		return fmt.Errorf("%w: %w", rpc.ErrFormat, err)
	} else if err != nil {
		return fmt.Errorf("%w: %w", rpc.ErrUnconfirmed, err)
	}
	return nil
}

// Raise implements rpc.Formats.
func (f *Upgrader) Raise(ctx context.Context, format uint32) error {
	if !f.changeMu.TryLock() {
		return replication.ErrReconfiguring
	}
	defer f.changeMu.Unlock()
	at := f.options.Replica.Status()
	server, upgradable := f.options.Server.(upgradableServer)
	if !upgradable {
		return &replication.NotPrimaryError{View: at.View, Primary: at.Primary}
	}
	has, err := f.logHasFormat(&at, format)
	if err != nil || has {
		return err
	}
	if open := f.unresolved.Load(); open != nil && at.Epoch < open.epoch && at.View <= open.view {
		return fmt.Errorf("%w: its outcome is still unknown", replication.ErrReconfiguring)
	}
	// A former member of a Raft group that still votes also receives the log, but would not be asked to confirm.
	if !f.options.Replica.Settled() {
		return fmt.Errorf("%w: former members still vote", replication.ErrReconfiguring)
	}
	if err := f.confirm(format); err != nil {
		return err
	}
	if err := f.confirmOthers(ctx, &at, format); err != nil {
		return err
	}
	if now := f.options.Replica.Status(); now.Epoch != at.Epoch || now.View != at.View || !now.Leading {
		return fmt.Errorf("%w: the primary or the membership changed during the upgrade", replication.ErrNotPrimary)
	}
	done := make(chan error, 1)
	server.Upgrade(at.View, format, func(err error) { done <- err })
	select {
	case err := <-done:
		return upgradeError(err)
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", replication.ErrOutcomeUnknown, ctxerr.Cause(ctx))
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

// logHasFormat reports whether the group's log has a format. It fails if this replica is not the serving primary.
func (f *Upgrader) logHasFormat(status *replication.Status, format uint32) (bool, error) {
	described := &pb.ReplicaStatus{Counters: map[string]uint64{}}
	f.options.Server.Describe(described, false)
	if !status.Leading || !described.GetServing() {
		return false, &replication.NotPrimaryError{View: status.View, Primary: status.Primary}
	}
	current, movesEnabled := wire.ParseFormat(described.GetFormat(), described.GetActualFormat())
	return current >= format && (format != datadir.FormatMoves || movesEnabled), nil
}

// confirmOthers makes the other members of an epoch confirm a format, in parallel.
func (f *Upgrader) confirmOthers(ctx context.Context, at *replication.Status, format uint32) error {
	membership := f.options.Replica.Membership()
	if membership.Epoch != at.Epoch {
		return replication.ErrReconfiguring
	}
	self := f.options.Directory.Identity()
	errs := make([]error, len(membership.Members))
	var wg sync.WaitGroup
	for i, member := range membership.Members {
		if uint32(member.ID) == self.Replica {
			continue
		}
		wg.Go(func() {
			err := operator.RetryTimeouts(ctx, f.options.Dial, func(dial []grpc.DialOption) error {
				return f.confirmAt(ctx, f.options.AddressOf(member.ID), member, format, dial)
			})
			if err != nil {
				errs[i] = fmt.Errorf("%w: %w", rpc.ErrUnconfirmed, err)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// Reconfigure implements rpc.Formats.
func (f *Upgrader) Reconfigure(ctx context.Context, change replication.Change) (replication.Report, error) {
	if !f.changeMu.TryRLock() {
		return replication.Report{}, fmt.Errorf("%w: the group's format is being upgraded", replication.ErrReconfiguring)
	}
	defer f.changeMu.RUnlock()
	if err := f.checkNewMembers(ctx, change.Members); err != nil {
		return replication.Report{}, err
	}
	epoch := max(change.Epoch, f.options.Replica.Status().Epoch+1)
	report, err := f.options.Replica.Reconfigure(ctx, change)
	if errors.Is(err, replication.ErrOutcomeUnknown) {
		f.unresolved.Store(&unresolvedChange{epoch: epoch, view: f.options.Replica.Status().View})
	}
	return report, err
}

// newMembers returns those of members that are not members now.
func (f *Upgrader) newMembers(members []replication.Member) []replication.Member {
	now := f.options.Replica.Membership().Members
	return slices.DeleteFunc(slices.Clone(members), func(member replication.Member) bool {
		return slices.ContainsFunc(now, func(m replication.Member) bool {
			return m.ID == member.ID && m.Incarnation == member.Incarnation
		})
	})
}

// UpgradeLearners makes new members confirm the format of this directory. A learner has an older one if the group was
// upgraded after it was created.
func (f *Upgrader) UpgradeLearners(ctx context.Context, members []replication.Member) error {
	return f.forLearners(ctx, members, func(member replication.Member, dial []grpc.DialOption) error {
		err := f.confirmAt(ctx, member.Address, member, f.Directory(), dial)
		if err == nil && f.MovesEnabled() {
			err = f.confirmAt(ctx, member.Address, member, datadir.FormatMoves, dial)
		}
		return err
	})
}

// forLearners calls ask for all new members, and returns the first error. The calls run in parallel, so that the times
// for connecting do not add up.
func (f *Upgrader) forLearners(ctx context.Context, members []replication.Member,
	ask func(replication.Member, []grpc.DialOption) error,
) error {
	learners := f.newMembers(members)
	errs := make([]error, len(learners))
	var wg sync.WaitGroup
	for i, member := range learners {
		try := func(dial []grpc.DialOption) error { return ask(member, dial) }
		wg.Go(func() { errs[i] = operator.RetryTimeouts(ctx, f.options.DialLearner, try) })
	}
	wg.Wait()
	return cmp.Or(errs...)
}

// confirmAt makes the replica at an address confirm a format.
func (f *Upgrader) confirmAt(ctx context.Context, address string, member replication.Member, format uint32,
	dial []grpc.DialOption,
) error {
	self := f.options.Directory.Identity()
	err := operator.ConfirmFormat(ctx, address, &pb.ConfirmFormatRequest{
		Cluster: self.Cluster[:], Group: self.Group, Replica: uint32(member.ID),
		Incarnation: member.Incarnation + 1, Format: format,
	}, dial...)
	if err != nil {
		// The cause is not wrapped, because it must not determine the response's code.
		return planwire.LearnerError(uint32(member.ID), fmt.Sprintf("at %s: %v", address, err))
	}
	return nil
}

// checkNewMembers rejects new members whose directories have an older format than this one. It queries their nodes itself,
// because the group may have been upgraded since the client did.
func (f *Upgrader) checkNewMembers(ctx context.Context, members []replication.Member) error {
	format, self := f.Directory(), f.options.Directory.Identity()
	return f.forLearners(ctx, members, func(member replication.Member, dial []grpc.DialOption) error {
		learner, err := operator.FetchMembership(ctx, self.Group, member.Address, dial...)
		switch {
		case err != nil:
			return fmt.Errorf("%w: %v", replication.ErrNewcomer, err) //nolint:errorlint // the cause must not determine the response's code
		case learner.Self.Replica != uint32(member.ID) || learner.Self.Incarnation != member.Incarnation+1:
			return fmt.Errorf("%w: the node at %s is replica %d in incarnation %d", replication.ErrMembership,
				member.Address, learner.Self.Replica, learner.Self.Incarnation)
		case learner.Format < format:
			return fmt.Errorf("%w: the directory of replica %d has format %d, and the group requires %d: remove it, and create it again with "+
				"viewline init --join of this release", replication.ErrMembership, member.ID, learner.Format, format)
		case f.options.Directory.Identity().Fenced && !learner.Fenced:
			return fmt.Errorf("%w: the directory of replica %d was created by an older release: remove it, "+
				"and create it again with viewline init --join of this release", replication.ErrMembership, member.ID)
		case f.MovesEnabled() && !learner.MovesEnabled:
			return fmt.Errorf("%w: the directory of replica %d was created before moves were enabled: remove it, "+
				"and create it again with viewline init --join", replication.ErrMembership, member.ID)
		}
		return nil
	})
}
