package raft

import (
	"sync/atomic"
	"testing"
	"time"

	hraft "github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

const defaultLease = 200 * time.Millisecond

// leaseRig runs replica 2 of three on the real library, starting in term 2. The test plays replica 1, and 3 is down.
type leaseRig struct {
	*scriptedTransport
	replica      *Replica
	follows      atomic.Bool // replica 1 agrees to every request but TimeoutNow
	oldRelease   atomic.Bool // replica 1 grants no leases
	deposes      atomic.Bool // replica 1 responds to confirmation requests in a later term
	roundTrip    atomic.Int64
	releasedTerm atomic.Uint64 // the latest that the replica has announced
}

func newLeaseRig(t *testing.T, enabled bool, omitted omit.Set) *leaseRig {
	t.Helper()
	r := &leaseRig{scriptedTransport: newScriptedTransport(t)}
	storage := left(t)
	omitted.Apply(storage)
	var err error
	r.replica, err = Open(Options{
		Self: 2, Members: three(), Storage: storage, StateMachine: &recordingMachine{}, Transport: r, Leases: enabled,
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, r.replica.Close()) })
	omitted.Apply(&r.replica.rpc.leases.state)
	return r
}

func (r *leaseRig) Send(to replication.ReplicaID, payload []byte) {
	switch m, err := decode(payload); {
	case err != nil || to != 1:
	case m.GetAnswer():
		r.answers <- m
	case m.GetKind() == pb.RaftKind_RAFT_KIND_TIMEOUT_NOW:
		r.releasedTerm.Store(m.GetReleasedTerm())
	case r.deposes.Load() && isConfirmationRequest(m):
		response := &pb.RaftMessage{Kind: m.GetKind(), Answer: true, Call: m.GetCall(), Term: m.GetTerm() + 1}
		encoded, _ := proto.Marshal(response)
		r.deliver(1, encoded)
	case r.follows.Load():
		storeMax(&r.releasedTerm, m.GetReleasedTerm())
		response := &pb.RaftMessage{Kind: m.GetKind(), Answer: true, Call: m.GetCall(), Term: m.GetTerm(), Agree: true}
		if !r.oldRelease.Load() {
			response.Lease = m.GetLease()
		}
		encoded, _ := proto.Marshal(response)
		deliver := r.deliver
		time.AfterFunc(time.Duration(r.roundTrip.Load()), func() { deliver(1, encoded) })
	}
}

// Receive keeps the function when the replica stops, because responses may still be in flight.
func (r *leaseRig) Receive(deliver func(replication.ReplicaID, []byte)) {
	if deliver != nil {
		r.deliver = deliver
	}
}

// requestLease returns the lease that the replica grants to the leader of a term.
func (r *leaseRig) requestLease(term uint64) time.Duration {
	request := &pb.RaftMessage{Kind: pb.RaftKind_RAFT_KIND_APPEND_ENTRIES, Term: term, Lease: uint64(time.Hour)}
	return leaseOf(r.call(request))
}

// voteDelay returns how long the replica takes to vote in a handover's election.
func (r *leaseRig) voteDelay(term, released uint64) time.Duration {
	began := time.Now()
	require.True(r.t, r.call(&pb.RaftMessage{
		Kind: pb.RaftKind_RAFT_KIND_REQUEST_VOTE, Term: term, IndexTerm: term, Transfer: true, ReleasedTerm: released,
	}).GetAgree())
	return time.Since(began)
}

// campaignDelay returns how long the replica takes to become the primary after a TimeoutNow.
func (r *leaseRig) campaignDelay(released uint64) time.Duration {
	began := time.Now()
	r.follows.Store(true)
	r.call(&pb.RaftMessage{Kind: pb.RaftKind_RAFT_KIND_TIMEOUT_NOW, ReleasedTerm: released})
	require.True(r.t, (<-r.replica.Events()).Leading)
	require.Equal(r.t, released, r.releasedTerm.Load())
	return time.Since(began)
}

// lead makes the replica the primary, and lets some heartbeats pass.
func (r *leaseRig) lead() {
	r.follows.Store(true)
	require.True(r.t, (<-r.replica.Events()).Leading)
	time.Sleep(time.Second)
}

// readsAlone disconnects replica 1, and reports whether a read succeeds after a delay.
func (r *leaseRig) readsAlone(delay time.Duration) bool {
	r.follows.Store(false)
	time.Sleep(delay)
	done := make(chan error, 1)
	r.replica.ReadBarrier(r.replica.Status().View, func(err error) { done <- err })
	return <-done == nil
}

type leaseCase struct {
	name     string
	disabled bool
	needs    omit.Set // the rule without which the case fails
	passes   func(*leaseRig) bool
}

func followerLeaseCases() []leaseCase {
	return []leaseCase{
		{name: "a grant delays a vote", needs: omit.Of("raft.RuleLeaseVote"), passes: func(r *leaseRig) bool {
			time.Sleep(defaultLease)
			return r.requestLease(3) == defaultLease && r.voteDelay(4, 2) == defaultLease
		}},
		{name: "a late TimeoutNow waits", needs: omit.Of("raft.RuleLeaseVote"), passes: func(r *leaseRig) bool {
			return r.requestLease(3) > 0 && r.campaignDelay(2) == defaultLease
		}},
		{name: "the only voter waits", needs: omit.Of("raft.RuleLeaseVote"), passes: func(r *leaseRig) bool {
			alone := hraft.EncodeConfiguration(bootstrap([]replication.ReplicaID{2}))
			r.call(&pb.RaftMessage{
				Kind: pb.RaftKind_RAFT_KIND_APPEND_ENTRIES, Term: 3, Index: 1, IndexTerm: 1,
				Entries: []*pb.RaftEntry{{Term: 3, Type: uint32(hraft.LogConfiguration), Data: alone}},
			})
			return r.requestLease(3) > 0 && r.campaignDelay(0) == defaultLease
		}},
		{name: "a deposed leader gets none", needs: omit.Of("raft.RuleLeaseCurrentLeader"), passes: func(r *leaseRig) bool {
			return r.requestLease(4) > 0 && r.requestLease(3) == 0
		}},
		{name: "a successor campaigns at once", passes: func(r *leaseRig) bool {
			return r.requestLease(3) > 0 && r.campaignDelay(3) == 0
		}},
		{name: "a successor gets votes at once", passes: func(r *leaseRig) bool {
			return r.requestLease(3) > 0 && r.voteDelay(4, 3) == 0
		}},
		{name: "a vote for the elected leader does not wait", passes: func(r *leaseRig) bool {
			return r.requestLease(3) > 0 && r.voteDelay(3, 0) == 0
		}},
		{name: "a restart delays no handover", passes: func(r *leaseRig) bool { return r.campaignDelay(2) == 0 }},
		{name: "a restart without leases delays a vote", disabled: true, passes: func(r *leaseRig) bool {
			return r.requestLease(2) == 0 && r.voteDelay(3, 0) == defaultLease
		}},
	}
}

func leaderLeaseCases() []leaseCase {
	return []leaseCase{
		{name: "a read needs no message", passes: func(r *leaseRig) bool {
			r.lead()
			read, values := r.readsAlone(0), r.replica.Measure().Values
			return read && values["lease"] == 1 && values["reads.lease"] == 1 && values["reads.round"] == 0
		}},
		{name: "leases are disabled", disabled: true, passes: func(r *leaseRig) bool {
			r.lead()
			return !r.readsAlone(time.Millisecond)
		}},
		{name: "an older release grants none", passes: func(r *leaseRig) bool {
			r.oldRelease.Store(true)
			r.lead()
			return !r.readsAlone(time.Millisecond)
		}},
		{name: "slow responses do not extend it", needs: omit.Of("raft.RuleLeaseFromSending"), passes: func(r *leaseRig) bool {
			r.lead()
			r.roundTrip.Store(int64(defaultLease / 2))
			time.Sleep(ViewChangeTimeoutDefault/heartbeatsPerTimeout + time.Millisecond)
			return !r.readsAlone(defaultLease * 9 / 10)
		}},
		{name: "a failed handover ends it", needs: omit.Of("raft.RuleLeaseReleased"), passes: func(r *leaseRig) bool {
			r.lead()
			require.ErrorIs(r.t, r.replica.TransferPrimary(r.t.Context(), 1), replication.ErrBehind)
			require.EqualValues(r.t, r.replica.Status().View, r.releasedTerm.Load())
			time.Sleep(time.Second)
			return !r.readsAlone(time.Millisecond)
		}},
	}
}

func TestLeasesOnTheLibrary(t *testing.T) {
	runLeaseCases(t, append(followerLeaseCases(), leaderLeaseCases()...))
}

func runLeaseCases(t *testing.T, cases []leaseCase) {
	for _, c := range cases {
		testutil.RunVirtual(t, c.name, func(t *testing.T) {
			require.True(t, c.passes(newLeaseRig(t, !c.disabled, "")))
			if omit.Enabled && c.needs != "" {
				require.False(t, c.passes(newLeaseRig(t, !c.disabled, c.needs)), "the mutant survives")
			}
		})
	}
}

// A process may be paused for any time between the check of its lease and the completion of the reads.
func TestLeaseConfirmsOnlyEarlierReads(t *testing.T) {
	confirmed := func(omitted omit.Set) []waitingRead {
		reads := newReadQuorum(2)
		omitted.Apply(reads)
		require.NoError(t, reads.add(2, nil))
		checked := reads.now()
		require.NoError(t, reads.add(2, nil))
		return reads.takeBefore(checked)
	}
	require.Len(t, confirmed(""), 1)
	if omit.Enabled {
		require.Len(t, confirmed(omit.Of("raft.RuleLeaseClock")), 2)
	}
}
