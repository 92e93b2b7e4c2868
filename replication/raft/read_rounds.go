package raft

import (
	"slices"
	"time"

	hraft "github.com/hashicorp/raft"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// A round of reads bypasses hashicorp/raft on both sides. The leader sends a confirmation request: a heartbeat with the
// flag agree. A follower of that leader responds on the transport's goroutine. Any other replica, and one of a release
// that does not know the flag, treats the request as a heartbeat.

// roundPatience is how long a round waits for the followers that it has asked first.
const roundPatience = 10 * time.Millisecond

// readRounds sends the confirmation requests of one round at a time. It asks only as many followers as a majority
// needs: those that were last the first to respond. Once per heartbeat interval it asks all, to renew that choice.
type readRounds struct {
	rpc      *rpc
	prompt   []hraft.ServerID
	askedAll time.Time
	overdue  *time.Ticker // runs during a round

	// The fields below describe the current round. began is its logical time; see readQuorum.
	term, began uint64
	followers   []hraft.ServerID
	needed      int
	calls       []*call
	responses   chan *pb.RaftMessage // has room for one from each follower
	responded   []hraft.ServerID
}

func newReadRounds(rpcs *rpc) *readRounds {
	r := &readRounds{rpc: rpcs, overdue: time.NewTicker(roundPatience)}
	r.overdue.Stop()
	return r
}

// begin starts a round as the leader of a term. With a term of 0 it asks no follower.
func (r *readRounds) begin(term, began uint64, voters []hraft.ServerID) {
	self := r.rpc.self.server()
	r.term, r.began, r.needed = term, began, len(voters)/2
	r.followers = slices.DeleteFunc(voters, func(id hraft.ServerID) bool { return id == self || term == 0 })
	r.responses, r.responded = make(chan *pb.RaftMessage, len(r.followers)), nil
	r.overdue.Reset(roundPatience)

	r.prompt = slices.DeleteFunc(r.prompt, func(id hraft.ServerID) bool { return !slices.Contains(r.followers, id) })
	interval := r.rpc.options.ViewChangeTimeout / heartbeatsPerTimeout
	if len(r.prompt) >= r.needed && time.Since(r.askedAll) < interval {
		r.ask(r.prompt)
		return
	}
	r.askedAll = time.Now()
	r.ask(r.followers)
}

// ask sends a confirmation request to each of these followers that has not had one in this round.
func (r *readRounds) ask(followers []hraft.ServerID) {
	for _, id := range followers {
		to := peerOf(id)
		if slices.ContainsFunc(r.calls, func(c *call) bool { return c.to == to }) {
			continue
		}
		request := &pb.RaftMessage{Kind: pb.RaftKind_RAFT_KIND_APPEND_ENTRIES, Term: r.term, Agree: true}
		c := r.rpc.registerFor(r.responses, to, request.GetKind())
		r.calls, request.Call = append(r.calls, c), c.number
		_ = r.rpc.send(to, request) // as if it were lost
	}
}

// record counts a response towards the waiting reads.
func (r *readRounds) record(response *pb.RaftMessage) {
	at := slices.IndexFunc(r.calls, func(c *call) bool { return c.number == response.GetCall() })
	if at < 0 { // the follower has restarted
		return
	}
	storeMax(&r.rpc.followerTerm, response.GetTerm())
	if response.GetTerm() != r.term { // rule: RoundTerm
		return
	}
	from := r.calls[at].to.server()
	r.rpc.reads.acknowledged(from, r.term, r.began)
	r.responded = append(r.responded, from)
	if len(r.responded) == r.needed {
		r.prompt = r.responded
	}
}

// end abandons the requests that have no response.
func (r *readRounds) end() {
	r.overdue.Stop()
	for _, c := range r.calls {
		r.rpc.end(c)
	}
	r.calls = r.calls[:0]
}

// isConfirmationRequest reports whether a message comes from readRounds.
func isConfirmationRequest(m *pb.RaftMessage) bool { return isHeartbeat(m) && m.GetAgree() }
