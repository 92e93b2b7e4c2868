package raft

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/replication"
)

// watchLeadership tracks whether this replica is the primary. A leader becomes the primary when it has committed and
// applied an entry of its own term, and therefore all entries of earlier terms.
func (r *Replica) watchLeadership() {
	for {
		select {
		case leader := <-r.raft.LeaderCh():
			r.stopLeading()
			if leader {
				r.beginLeading()
			}
		case <-r.maybeRemoved:
			if !r.isMember() {
				r.stopLeading()
			}
		case <-r.stopping:
			r.stopLeading()
			return
		}
	}
}

// beginLeading makes this replica the primary of the current term, if it is still the leader after a barrier. Terms
// only increase, so if the term is the same before and after the barrier, the barrier was committed in that term. The
// library signals each new term separately.
func (r *Replica) beginLeading() {
	term := r.raft.CurrentTerm()
	if err := r.raft.Barrier(0).Error(); err != nil {
		return
	}
	if r.raft.State() != hraft.Leader || r.raft.CurrentTerm() != term || r.machine.haltReason() != nil {
		return
	}
	r.barrierTerm.Store(term)
	r.triggerReconcile()
	if !r.isMember() {
		return // reconcileLoop transfers leadership to a member instead
	}
	r.setLeading(replication.ViewNumber(term))
	r.options.Logger.Info("became primary", "group", r.options.Group, "replica", r.options.Self, "view", term)
}

// setLeading publishes the view in which this replica is the primary; 0 means none.
func (r *Replica) setLeading(view replication.ViewNumber) {
	before := replication.ViewNumber(r.leading.Swap(uint64(view)))
	if before == view {
		return
	}
	event := replication.Event{Leading: view != 0, View: view}
	if view == 0 {
		event.View = max(before, replication.ViewNumber(r.raft.CurrentTerm()))
	}
	select {
	case <-r.events: // only the newest one is kept
	default:
	}
	r.events <- event
}

// stopLeading publishes that this replica is no longer the primary, and fails the waiting reads.
func (r *Replica) stopLeading() {
	before := replication.ViewNumber(r.leading.Load())
	r.setLeading(0)
	r.failReads(r.reads.take(before+1), r.lostLeadershipError(before))
}

// checkLeading returns nil if this replica is the primary of view, and otherwise the error for the caller.
func (r *Replica) checkLeading(view replication.ViewNumber) error {
	if view != 0 && replication.ViewNumber(r.leading.Load()) == view {
		return nil
	}
	if err := r.stopErr(); err != nil {
		return err
	}
	return r.notPrimary()
}

// notPrimary returns an error that names the primary, as far as it is known, or says that this replica is not a
// member.
func (r *Replica) notPrimary() error {
	refusal := r.leaderHint()
	if r.isMember() {
		return refusal
	}
	return &replication.NotMemberError{NotPrimaryError: *refusal, Membership: r.Membership()}
}

// leaderHint returns the current view and primary, as far as they are known. It names no primary if this replica is the
// library's leader but is not, or no longer, the primary.
func (r *Replica) leaderHint() *replication.NotPrimaryError {
	_, id := r.raft.LeaderWithID()
	primary := replicaID(id)
	if primary == r.options.Self {
		primary = 0
		if view := r.leading.Load(); view != 0 {
			return &replication.NotPrimaryError{View: replication.ViewNumber(view), Primary: r.options.Self}
		}
	}
	return &replication.NotPrimaryError{View: replication.ViewNumber(r.raft.CurrentTerm()), Primary: primary}
}

// handoverPoll is the polling interval during a leadership transfer.
const handoverPoll = 2 * time.Millisecond

// TransferPrimary implements replication.PrimaryTransferer.
func (r *Replica) TransferPrimary(ctx context.Context, to replication.ReplicaID) error {
	outcome, err := r.transferPrimary(ctx, to)
	r.counters.handovers[outcome].Add(1)
	return err
}

func (r *Replica) transferPrimary(ctx context.Context, to replication.ReplicaID) (changeOutcome, error) {
	view := replication.ViewNumber(r.leading.Load())
	if err := r.checkLeading(view); err != nil {
		return outcomeRefused, err
	}
	if to == r.options.Self {
		return outcomeDone, nil // it leads already
	}
	if err := r.beginCall(); err != nil {
		return outcomeRefused, err
	}
	defer r.running.Done()
	if !r.transferring.CompareAndSwap(false, true) {
		return outcomeRefused, replication.ErrTransferUnderWay
	}
	r.signalStatus()
	defer r.transferring.Store(false)
	if r.reconfiguring.Load() {
		return outcomeRefused, replication.ErrReconfiguring
	}
	choose, err := r.successorPicker(to)
	if err != nil {
		return outcomeRefused, err
	}
	successor, err := r.handOverTo(ctx, choose)
	switch {
	case errors.Is(err, replication.ErrBehind):
		return outcomeBehind, err
	case err != nil && ctxerr.Cause(ctx) != nil:
		return outcomeCancelled, err
	case err == nil:
		err = r.awaitSuccessor(ctx, view, successor.id)
	}
	return outcomeOf(err), err
}

// handOverTo transfers leadership to another server, after all pending operations have completed. It does not use
// hashicorp/raft's LeadershipTransfer, which may reject all writes after a transfer to a server that is down, in later
// terms too.
func (r *Replica) handOverTo(ctx context.Context, choose func() peer) (peer, error) {
	term := r.raft.CurrentTerm()
	defer r.queue.resume()
	successor, err := r.awaitReady(ctx, choose, term)
	if err != nil {
		return successor, err
	}
	err = r.sendTimeoutNow(successor, term)
	if errors.Is(err, replication.ErrBehind) && ctx.Err() != nil {
		err = ctxerr.Cause(ctx) // the successor may have been a candidate until now
	}
	return successor, err
}

// awaitReady waits until the successor has responded and has the whole log, and all pending operations have completed.
// New operations are rejected as soon as the successor has responded and is nearly caught up.
func (r *Replica) awaitReady(ctx context.Context, choose func() peer, term uint64) (peer, error) {
	poll := time.NewTicker(handoverPoll)
	defer poll.Stop()
	deadline := time.NewTimer(4 * r.options.ViewChangeTimeout)
	defer deadline.Stop()
	r.sendHeartbeats()
	for began := time.Now(); ; {
		successor, passed := choose(), time.Since(began)
		answered := r.rpc.peers.heardWithin(successor, passed)
		switch {
		case !r.rpc.leads(term):
			return successor, r.notPrimary()
		case !answered && passed >= r.options.ViewChangeTimeout:
			return successor, fmt.Errorf("%w: replica %d does not respond", replication.ErrBehind, successor.id)
		case answered && r.lag(successor, term) <= r.options.inFlightEntriesMax() && r.queue.pause() && r.lag(successor, term) == 0:
			return successor, nil
		}
		select {
		case <-poll.C:
		case <-deadline.C:
			return successor, fmt.Errorf("%w: replica %d lags by %d operations, or operations are still pending", replication.ErrBehind, successor.id, r.lag(successor, term))
		case <-ctx.Done():
			return successor, ctxerr.Cause(ctx)
		case <-r.stopping:
			return successor, r.closedError()
		}
	}
}

// lag returns how many entries a server lacks, as far as the leader of a term knows.
func (r *Replica) lag(p peer, term uint64) uint64 {
	last, match := r.raft.LastIndex(), r.rpc.peers.match(p.server(), term)
	return last - min(last, match)
}

// needsRetainedLog reports whether a follower that is sent a snapshot in a term still lacks entries up to an index, and is still
// reachable and not full.
func (r *Replica) needsRetainedLog(id hraft.ServerID, term, index uint64) bool {
	peers := r.rpc.peers
	return r.rpc.leads(term) && peers.match(id, term) <= index && !peers.isFull(peerOf(id)) &&
		peers.heardWithin(peerOf(id), retentionExpiryTimeouts*r.options.ViewChangeTimeout)
}

// sendTimeoutNow asks a server to start an election, and waits until this replica is no longer the leader.
func (r *Replica) sendTimeoutNow(successor peer, term uint64) error {
	r.rpc.leases.release(term) // so that the voters need not wait for the lease to expire
	answered := make(chan error, 1)
	r.running.Go(func() {
		answered <- r.rpc.TimeoutNow(successor.server(), successor.address(), &hraft.TimeoutNowRequest{}, &hraft.TimeoutNowResponse{})
	})
	poll := time.NewTicker(handoverPoll)
	defer poll.Stop()
	var elected <-chan time.Time
	for r.rpc.leads(term) {
		select {
		case err := <-answered:
			if err != nil {
				return fmt.Errorf("%w: replica %d: %w", replication.ErrBehind, successor.id, err)
			}
			elected = time.After(r.options.ViewChangeTimeout)
		case <-elected:
			return fmt.Errorf("%w: replica %d was not elected", replication.ErrBehind, successor.id)
		case <-poll.C:
		case <-r.stopping:
			return r.closedError()
		}
	}
	return nil
}

// successorPicker returns a function that selects the next leader: the replica to, or if that is 0, the member that was
// heard from last. A member that does not vote yet is never selected.
func (r *Replica) successorPicker(to replication.ReplicaID) (func() peer, error) {
	members := r.machine.members.Load()
	others := slices.DeleteFunc(voters(r.raft.GetConfiguration().Configuration()), func(id hraft.ServerID) bool {
		return id == r.options.self().server() || !members.has(peerOf(id))
	})
	if to == 0 && len(others) > 0 {
		isFull := func(id hraft.ServerID) bool { return r.rpc.peers.isFull(peerOf(id)) }
		if withSpace := slices.DeleteFunc(slices.Clone(others), isFull); len(withSpace) > 0 {
			others = withSpace
		}
		return func() peer { return peerOf(r.reads.heardLast(others)) }, nil
	}
	member, found := members.member(to)
	switch successor := memberPeer(member); {
	case !found || to == r.options.Self:
		return nil, fmt.Errorf("%w: %d", replication.ErrNoMember, to)
	case !slices.Contains(others, successor.server()):
		return nil, fmt.Errorf("%w: replica %d does not vote yet", replication.ErrBehind, to)
	default:
		return func() peer { return successor }, nil
	}
}

// awaitSuccessor waits until there is a leader in a later view.
func (r *Replica) awaitSuccessor(ctx context.Context, view replication.ViewNumber, to replication.ReplicaID) error {
	poll := time.NewTicker(handoverPoll)
	defer poll.Stop()
	for {
		_, leader := r.raft.LeaderWithID()
		term := replication.ViewNumber(r.raft.CurrentTerm())
		switch id := replicaID(leader); {
		case term <= view || id == 0 || r.leading.Load() == uint64(view):
		case id == to:
			return nil
		default:
			return &replication.NotPrimaryError{View: term, Primary: id}
		}
		select {
		case <-poll.C:
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", replication.ErrOutcomeUnknown, ctxerr.Cause(ctx))
		case <-r.stopping:
			return fmt.Errorf("%w: %w", replication.ErrOutcomeUnknown, r.closedError())
		}
	}
}
