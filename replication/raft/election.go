package raft

import (
	"fmt"
	"time"

	hraft "github.com/hashicorp/raft"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// A server must vote for a candidate with an up-to-date log even if it does not know the candidate: the server's own
// configuration may be stale, and its vote may be needed for a majority (Raft dissertation, 4.1). hashicorp/raft
// rejects candidates that are not voters in its configuration. So such a vote request is passed to the library without
// the ID that the library would look up, and a pre-vote, which promises nothing, is decided here. A candidate that was
// removed while it was unreachable is notified. It cannot disrupt the group, because replicas that hear from a leader
// grant no pre-vote.

// electionState is the replica state that rpc needs to handle votes and heartbeats.
type electionState interface {
	// inConfiguration reports whether the library knows a peer as a voter.
	inConfiguration(p peer) bool
	// epoch returns the newest applied epoch. outdated reports whether a candidate from an earlier epoch is no longer a
	// member.
	epoch() uint64
	outdated(p peer, epoch uint64) bool
	// follows reports whether this replica follows a leader in this term.
	follows(p peer, term uint64) bool
	// wouldVote decides a pre-vote request.
	wouldVote(m *pb.RaftMessage) (term uint64, granted bool)
}

// handlePreVote responds to a pre-vote request from a candidate that the library does not know. It returns nil for any
// other message, which the library must handle.
func (rpcs *rpc) handlePreVote(in incoming) *pb.RaftMessage {
	m := in.message
	if m.GetKind() != pb.RaftKind_RAFT_KIND_PRE_VOTE || rpcs.lostLog.recovering() ||
		rpcs.election.inConfiguration(in.from) {
		return nil
	}
	rpcs.notifyIfRemoved(in)
	term, granted := rpcs.election.wouldVote(m)
	return encodeResponse(m, &hraft.RequestPreVoteResponse{Term: term, Granted: granted}, nil)
}

// allowUnknownCandidate keeps the library from looking up an unknown candidate in its configuration.
func (rpcs *rpc) allowUnknownCandidate(in incoming, command any) {
	if vote, ok := command.(*hraft.RequestVoteRequest); ok && !rpcs.election.inConfiguration(in.from) {
		rpcs.notifyIfRemoved(in)
		vote.ID = nil
	}
}

// notifyIfRemoved tells a candidate that it is no longer a member.
func (rpcs *rpc) notifyIfRemoved(in incoming) {
	if rpcs.election.outdated(in.from, in.message.GetEpoch()) {
		rpcs.onAsk(in.from, in.message)
	}
}

// inConfiguration implements electionState. As in the library, a replica without a configuration accepts every
// candidate.
func (r *Replica) inConfiguration(p peer) bool {
	servers := r.raft.GetConfiguration().Configuration().Servers
	for _, server := range servers {
		if server.ID == p.server() {
			return server.Suffrage == hraft.Voter
		}
	}
	return len(servers) == 0
}

func (r *Replica) epoch() uint64 { return r.machine.members.Load().Epoch }

func (r *Replica) outdated(p peer, epoch uint64) bool {
	members := r.machine.members.Load()
	return members.known() && !members.has(p) && epoch < members.Epoch
}

// wouldVote decides like the library (requestPreVote), but without regard to the configuration.
func (r *Replica) wouldVote(m *pb.RaftMessage) (uint64, bool) {
	term := max(r.raft.CurrentTerm(), m.GetTerm())
	if _, leader := r.raft.LeaderWithID(); leader != "" || m.GetTerm() < term {
		return term, false
	}
	index, last := r.guard.lastEntry()
	return term, m.GetIndexTerm() > last || m.GetIndexTerm() == last && m.GetIndex() >= index
}

// hasAlwaysBeenAlone reports whether the group still has its first configuration, with no server but this one.
func (r *Replica) hasAlwaysBeenAlone() bool {
	servers := r.raft.GetConfiguration().Configuration().Servers
	if len(servers) != 1 || servers[0].ID != r.options.self().server() {
		return false
	}
	checked := uint64(1)                               // the first entry is the configuration
	snapshots, _ := r.options.Storage.snapshots.List() // it never fails
	for _, snapshot := range snapshots {
		if snapshot.ConfigurationIndex > 1 {
			return false
		}
		checked = snapshot.Index
	}
	for index := checked + 1; index <= r.raft.LastIndex(); index++ {
		var entry hraft.Log
		if r.guard.GetLog(index, &entry) != nil || entry.Type == hraft.LogConfiguration {
			return false
		}
	}
	return true
}

// electSelf starts an election at once, in a group in which no other replica can be the leader or hold a lease. The
// library checks for a leader whenever its timeout is reduced.
func (r *Replica) electSelf(storedTerm uint64) {
	r.rpc.leases.release(storedTerm)
	normal := r.raft.ReloadableConfig()
	longer := normal
	longer.HeartbeatTimeout++
	longer.ElectionTimeout++
	_ = r.raft.ReloadConfig(longer) // both are valid
	_ = r.raft.ReloadConfig(normal)
}

// firstLeaderPoll is how often a replica that defers to FirstPrimary checks for a leader.
const firstLeaderPoll = 10 * time.Millisecond

// defersToFirstPrimary reports whether the group is new and its FirstPrimary is another replica.
func (r *Replica) defersToFirstPrimary() (bool, error) {
	first := r.options.FirstPrimary
	if first == 0 || first == r.options.Self || r.options.joins() {
		return false, nil
	}
	last, err := r.options.Storage.logs.LastIndex()
	if err != nil {
		return false, fmt.Errorf("raft: read the log: %w", err)
	}
	return last <= 1 && r.options.Storage.snapshots.newest == nil, nil // the first entry is the configuration
}

// firstPrimaryTimeoutFactor multiplies the election timeout of a replica that defers to FirstPrimary. FirstPrimary may
// take two timeouts to start its election, which leaves one for the votes, or for a slow machine.
const firstPrimaryTimeoutFactor = 3

func extendTimeouts(config *hraft.Config) {
	config.HeartbeatTimeout *= firstPrimaryTimeoutFactor
	config.ElectionTimeout *= firstPrimaryTimeoutFactor
}

// restoreTimeouts waits until the replica has a leader and its whole log, and then restores the normal timeouts.
func (r *Replica) restoreTimeouts() {
	poll := time.NewTicker(firstLeaderPoll)
	defer poll.Stop()
	for {
		select {
		case <-r.stopping:
			return
		case <-poll.C:
		}
		if _, leader := r.raft.LeaderWithID(); leader == "" || r.lostLog.recovering() {
			continue
		}
		config := r.raft.ReloadableConfig()
		config.HeartbeatTimeout, config.ElectionTimeout = r.options.ViewChangeTimeout, r.options.ViewChangeTimeout
		if err := r.raft.ReloadConfig(config); err != nil {
			r.options.Logger.Warn("cannot restore the election timeout", "group", r.options.Group, "replica", r.options.Self, "error", err)
		}
		return
	}
}

const (
	// electionWrites is the time that an election is given, in writes. The candidate stores its term, and each voter
	// then stores the term and its vote.
	electionWrites = 4
	// electionTimeoutFactorMax limits the election timeout to a multiple of ViewChangeTimeout.
	electionTimeoutFactorMax = 16
)

// adaptElectionTimeout lets an election last as long as its writes need. With slow disks every election would otherwise
// time out. A voter's disk may be slower than this one, so each term without a leader doubles the timeout. A failed
// leader is detected no later. library is nil during Open.
func (r *Replica) adaptElectionTimeout(library *hraft.Raft, lastWrite time.Duration) {
	base := r.options.ViewChangeTimeout
	timeout, failures := base, r.guard.emptyTerms.Load()-1 // the current term may still get a leader
	for (failures > 0 || timeout < electionWrites*lastWrite) && timeout < electionTimeoutFactorMax*base {
		timeout, failures = 2*timeout, failures-1
	}
	r.rpc.voteTimeout.Store(int64(timeout))
	if library == nil {
		return
	}
	config := library.ReloadableConfig()
	if config.HeartbeatTimeout == base && config.ElectionTimeout != timeout { // otherwise restoreTimeouts is still waiting
		config.ElectionTimeout = timeout
		_ = library.ReloadConfig(config) // it is valid
	}
}

// validateFirstPrimary checks that FirstPrimary is a member.
func (o Options) validateFirstPrimary() error {
	for _, member := range append([]replication.ReplicaID{0}, o.Members...) {
		if member == o.FirstPrimary {
			return nil
		}
	}
	return fmt.Errorf("%w: FirstPrimary %d is not among the members %v", ErrOptions, o.FirstPrimary, o.Members)
}
