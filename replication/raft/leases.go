package raft

import (
	"context"
	"math"
	"sync"
	"time"

	hraft "github.com/hashicorp/raft"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// leases connects a leaseState to the clock and to the replica's messages. It does not rely on hashicorp/raft's refusal
// to vote while it knows a leader, which ends with a restart, and which a TimeoutNow of any age overrides. The library
// may decide to vote at any time, and voteGate delays it.
type leases struct {
	started time.Time

	mu    sync.Mutex
	state leaseState // guarded by mu, except for the constant duration
}

// start must be called with the stored term before the library runs.
func (l *leases) start(o Options, term uint64) {
	l.started = time.Now()
	l.state.start(term, leaseDuration(o.ViewChangeTimeout), o.Leases)
}

func (l *leases) now() time.Duration { return time.Since(l.started) }

// leaseOf returns the duration that a message requests or grants.
func leaseOf(m *pb.RaftMessage) time.Duration { return time.Duration(min(m.GetLease(), math.MaxInt64)) }

// request makes a heartbeat request a lease, and returns the send time for recordGrant.
func (l *leases) request(m *pb.RaftMessage) time.Duration {
	if isHeartbeat(m) {
		m.Lease = uint64(l.state.duration)
	}
	return l.now()
}

// grant adds a lease to a response, if the request asks for one and comes from the current leader.
func (l *leases) grant(request, response *pb.RaftMessage) {
	if request.GetLease() == 0 || response.GetTerm() != request.GetTerm() { // rule: LeaseCurrentLeader
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	response.Lease = uint64(l.state.grant(l.now(), request.GetTerm(), leaseOf(request)))
}

// recordGrant records the lease in a response, if any.
func (l *leases) recordGrant(from hraft.ServerID, sent time.Duration, response *pb.RaftMessage) {
	granted := min(leaseOf(response), l.state.duration)
	if granted == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.state.recordGrant(from, response.GetTerm(), sent, granted) // rule: LeaseFromSending
}

// release ends the leases up to a term; 0 means none.
func (l *leases) release(term uint64) {
	if term == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.state.release(term)
}

// announceRelease adds the released term to a handover's messages, which take it to the successor and its voters.
func (l *leases) announceRelease(m *pb.RaftMessage) {
	kind := m.GetKind()
	if m.GetAnswer() || kind != pb.RaftKind_RAFT_KIND_TIMEOUT_NOW && kind != pb.RaftKind_RAFT_KIND_REQUEST_VOTE {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	m.ReleasedTerm = l.state.releasedTerm
}

// awaitVote blocks until this replica may vote in a term, or ctx is done.
func (l *leases) awaitVote(ctx context.Context, term uint64) error {
	l.mu.Lock()
	delay := l.state.vote(l.now(), term)
	l.mu.Unlock()
	if delay > 0 { // rule: LeaseVote
		select {
		case <-time.After(delay):
		case <-ctx.Done():
			return errDisconnected
		}
	}
	return nil
}

// holds is leaseState.holds at the current time.
func (l *leases) holds(term uint64, self hraft.ServerID, voters []hraft.ServerID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.state.holds(l.now(), term, self, voters)
}

// holdsLease reports whether this replica is the primary and holds a lease.
func (r *Replica) holdsLease() bool {
	term, members := r.leading.Load(), voters(r.raft.GetConfiguration().Configuration())
	return r.rpc.leases.holds(term, r.options.self().server(), members)
}

// voteGate is a stable store that delays votes while a granted lease is valid. The library stores every vote before it
// counts. Delaying messages would not suffice, because the only voter of a configuration elects itself without any.
type voteGate struct {
	hraft.StableStore
	rpc *rpc
}

// SetUint64 implements hraft.StableStore. After an error, the library does not vote.
func (g voteGate) SetUint64(key []byte, value uint64) error {
	if string(key) == keyLastVoteTerm {
		if err := g.rpc.leases.awaitVote(g.rpc.ctx, value); err != nil {
			return err
		}
	}
	return g.StableStore.SetUint64(key, value)
}
