package raft

import (
	"testing"
	"time"

	"github.com/viewline/viewline/internal/base/omit"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// confirmedTerm returns the term of the replica's response to a confirmation request.
func (r *leaseRig) confirmedTerm(term uint64) uint64 {
	return r.call(&pb.RaftMessage{Kind: pb.RaftKind_RAFT_KIND_APPEND_ENTRIES, Term: term, Agree: true}).GetTerm()
}

func TestReadRoundsOnTheLibrary(t *testing.T) {
	runLeaseCases(t, []leaseCase{
		{
			name: "a vote ends the confirmations", disabled: true, needs: omit.Of("raft.RuleConfirmCurrentLeader"),
			passes: func(r *leaseRig) bool {
				r.requestLease(3) // a heartbeat
				before := r.confirmedTerm(3)
				r.voteDelay(4, 3)
				return before == 3 && r.confirmedTerm(3) == 4
			},
		},
		{
			name: "a later term confirms nothing", disabled: true, needs: omit.Of("raft.RuleRoundTerm"),
			passes: func(r *leaseRig) bool {
				r.lead()
				r.deposes.Store(true)
				return !r.readsAlone(time.Millisecond)
			},
		},
	})
}
