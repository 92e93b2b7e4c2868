package raft

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"
	"unicode/utf8"

	hraft "github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/viewline/viewline/internal/base/env"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

const (
	// membersMax and addressBytesMax are the same as in the VR backend.
	membersMax      = 63
	addressBytesMax = 255
	// membersBytesMax is more than any encoded membership needs.
	membersBytesMax = 64 << 10
)

// membership is the immutable member list of an epoch. hashicorp/raft's configuration follows it (reconcile.go).
type membership struct {
	replication.Membership
	index, term uint64 // of the command that began the epoch; 0 for the first epoch
}

// firstMembership returns the membership of epoch 0.
func firstMembership(ids []replication.ReplicaID) *membership {
	m := &membership{}
	for _, id := range slices.Sorted(slices.Values(ids)) {
		m.Members = append(m.Members, replication.Member{ID: id})
		m.LargestID = id
	}
	return m
}

// firstMembership returns the membership that a replica uses until its log or its snapshot has a newer one.
func (o Options) firstMembership() *membership {
	if o.joins() {
		return &membership{}
	}
	return firstMembership(o.Members)
}

// known reports whether there are members: a joining replica does not know any at first.
func (m *membership) known() bool { return len(m.Members) > 0 }

// member looks up a member by its id.
func (m *membership) member(id replication.ReplicaID) (replication.Member, bool) {
	at := slices.IndexFunc(m.Members, func(member replication.Member) bool { return member.ID == id })
	if at < 0 {
		return replication.Member{}, false
	}
	return m.Members[at], true
}

// has reports whether a peer is a member with exactly this incarnation.
func (m *membership) has(p peer) bool {
	member, found := m.member(p.id)
	return found && member.Incarnation == p.incarnation
}

// admits reports whether a peer may become a member: its id must be new, or it must be a later incarnation of a
// member.
func (m *membership) admits(p peer) bool {
	member, found := m.member(p.id)
	if found {
		return p.incarnation > member.Incarnation
	}
	return p.id > m.LargestID
}

// describe returns a copy for the caller.
func (m *membership) describe() replication.Membership {
	described := m.Membership
	described.Members = slices.Clone(described.Members)
	return described
}

func memberPeer(member replication.Member) peer { return peer{member.ID, member.Incarnation} }

// next returns the membership after a change. Errors are replication.ErrMembership.
func (m *membership) next(change replication.Change) (*membership, error) {
	refuse := func(format string, values ...any) (*membership, error) {
		return nil, fmt.Errorf("%w: %s", replication.ErrMembership, fmt.Sprintf(format, values...))
	}
	next := &membership{Membership: replication.Membership{Epoch: m.Epoch + 1, Members: slices.Clone(change.Members), LargestID: m.LargestID}}
	slices.SortStableFunc(next.Members, func(a, b replication.Member) int { return cmp.Compare(a.ID, b.ID) })
	if change.Epoch != 0 && change.Epoch != next.Epoch {
		return refuse("epoch %d cannot begin in epoch %d", change.Epoch, m.Epoch)
	}
	if n := len(next.Members); n < 1 || n > membersMax {
		return refuse("%d members, must be 1 to %d", n, membersMax)
	}
	for i, member := range next.Members {
		was, known := m.member(member.ID)
		switch {
		case member.ID == 0:
			return refuse("replica ids must be at least 1")
		case i > 0 && next.Members[i-1].ID == member.ID:
			return refuse("replica %d is listed twice", member.ID)
		case member.Witness:
			return refuse("replica %d is a witness, which Raft does not support", member.ID)
		case len(member.Address) > addressBytesMax || !utf8.ValidString(member.Address):
			return refuse("address of %d bytes is too long or not valid UTF-8", len(member.Address))
		case member.Incarnation < was.Incarnation:
			return refuse("the incarnation of replica %d cannot decrease from %d to %d", member.ID, was.Incarnation, member.Incarnation)
		case !known && member.ID <= m.LargestID:
			return refuse("id %d was used before; new ids must be above %d", member.ID, m.LargestID)
		}
		next.LargestID = max(next.LargestID, member.ID)
	}
	if slices.Equal(next.Members, m.Members) {
		return refuse("%v are the members already", m.IDs())
	}
	return next, nil
}

func (m *membership) message() *pb.RaftMembership {
	message := &pb.RaftMembership{Epoch: m.Epoch, LargestId: uint32(m.LargestID), Index: m.index, IndexTerm: m.term}
	for _, member := range m.Members {
		message.Members = append(message.Members, &pb.RaftMember{Id: uint32(member.ID), Incarnation: member.Incarnation, Address: member.Address})
	}
	return message
}

// encode encodes the membership for a command or a snapshot.
func (m *membership) encode() []byte {
	data, err := proto.MarshalOptions{Deterministic: true}.Marshal(m.message())
	if err != nil {
		panic(err) // addresses with invalid UTF-8 were rejected earlier
	}
	return data
}

func decodeMembership(data []byte) (*membership, error) {
	message := new(pb.RaftMembership)
	if err := proto.Unmarshal(data, message); err != nil {
		return nil, fmt.Errorf("%w: members: %w", errMalformed, err)
	}
	return membershipOf(message)
}

func membershipOf(message *pb.RaftMembership) (*membership, error) {
	if len(message.GetMembers()) > membersMax {
		return nil, fmt.Errorf("%w: %d members", errMalformed, len(message.GetMembers()))
	}
	m := &membership{index: message.GetIndex(), term: message.GetIndexTerm()}
	m.Epoch, m.LargestID = message.GetEpoch(), replication.ReplicaID(message.GetLargestId())
	last := replication.ReplicaID(0)
	for _, member := range message.GetMembers() {
		id := replication.ReplicaID(member.GetId())
		if id <= last || id > m.LargestID {
			return nil, fmt.Errorf("%w: member %d after %d", errMalformed, id, last)
		}
		last = id
		m.Members = append(m.Members, replication.Member{ID: id, Incarnation: member.GetIncarnation(), Address: member.GetAddress()})
	}
	return m, nil
}

// membershipFromConfiguration returns the membership of epoch 0, from the configuration with which every log begins.
func membershipFromConfiguration(configuration hraft.Configuration) *membership {
	var ids []replication.ReplicaID
	for _, id := range voters(configuration) {
		ids = append(ids, replicaID(id))
	}
	return firstMembership(ids)
}

// loggedEpochsMax limits loggedEpochs. The library's configuration trails by one, rarely more.
const loggedEpochsMax = 4

// loggedEpochs has the newest memberships in the log, committed or not. The library uses a configuration as soon as it
// is logged, and after a restart nothing is applied before an election. So the addresses of the voters must come from
// here. The library reads the log above the snapshot when it starts.
type loggedEpochs struct {
	mu     sync.Mutex
	newest []*membership // ascending by index; guarded by mu
}

// observe records an entry that is stored or read, if it starts an epoch.
func (l *loggedEpochs) observe(log *hraft.Log) {
	if log.Type != hraft.LogCommand || !proposedInTerm(log) || log.Extensions[0] != extensionMembers {
		return
	}
	members, err := decodeMembership(log.Data)
	if err != nil {
		return // it has no effect
	}
	members.index = log.Index
	l.mu.Lock()
	defer l.mu.Unlock()
	all := append(slices.DeleteFunc(l.newest, func(m *membership) bool { return m.index == log.Index }), members)
	slices.SortFunc(all, func(a, b *membership) int { return cmp.Compare(a.index, b.index) })
	l.newest = all[max(0, len(all)-loggedEpochsMax):]
}

// address returns the last address that the log has for a replica, and the index of that entry; 0: there is none.
func (l *loggedEpochs) address(id replication.ReplicaID) (address string, index uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, members := range slices.Backward(l.newest) {
		if member, found := members.member(id); found {
			return member.Address, members.index
		}
	}
	return "", 0
}

// reportedMembership is the membership that a peer has reported to a non-member: a learner, a replica that is being
// removed, or one that was removed while it was unreachable. The non-member's own log may be stale, since it may no
// longer receive entries.
type reportedMembership struct {
	members *membership
	// removed: this replica is no longer in the library's configuration either, so no peer waits for it.
	removed bool
}

// newestMembers returns the newest membership that this replica knows.
func (r *Replica) newestMembers() *membership {
	members := r.machine.members.Load()
	if reported := r.reported.Load(); reported != nil && reported.members.Epoch > members.Epoch || reported != nil && !members.known() {
		return reported.members
	}
	return members
}

// Membership implements replication.Reconfigurer.
func (r *Replica) Membership() replication.Membership { return r.newestMembers().describe() }

// isMember reports whether this incarnation of the replica is one of the newest members that it knows.
func (r *Replica) isMember() bool { return r.newestMembers().has(r.options.self()) }

// nonMemberProtocol returns the state, for Status, of a replica that is not a member.
func (r *Replica) nonMemberProtocol() string {
	members := r.newestMembers()
	reported := r.reported.Load()
	switch {
	case !members.known(), members.admits(r.options.self()):
		return "transitioning"
	case reported != nil && reported.removed && reported.members.Epoch >= members.Epoch:
		return "left"
	default:
		return "leaving"
	}
}

// isVoter reports whether this replica is a voter in the library's newest configuration.
func (r *Replica) isVoter() bool {
	return slices.Contains(voters(r.raft.GetConfiguration().Configuration()), r.options.self().server())
}

// Settled reports whether the voters are exactly the members. This takes a while after a membership change; until then
// former members may vote, and briefly lead.
func (r *Replica) Settled() bool {
	return votersAre(r.machine.members.Load(), r.raft.GetConfiguration().Configuration())
}

// requestMembership requests the membership from other replicas, unless this replica is a voting member according to
// its log. The request also serves as a learner's join request, and the response tells a removed replica when it may be
// closed.
func (r *Replica) requestMembership() {
	if r.isMember() && r.isVoter() {
		return
	}
	contacts := map[replication.ReplicaID]uint64{}
	for _, id := range r.options.Members {
		contacts[id] = 0
	}
	for _, member := range r.newestMembers().Members {
		contacts[member.ID] = member.Incarnation
	}
	delete(contacts, r.options.Self)
	for id, incarnation := range contacts {
		_ = r.rpc.send(peer{id, incarnation}, &pb.RaftMessage{Kind: pb.RaftKind_RAFT_KIND_ASK}) // the request is retried
	}
}

// handleMembershipRequest responds with the membership, and records the join request of a learner. The response reports
// the sender as removed if the newest applied configuration lacks it.
func (r *Replica) handleMembershipRequest(from peer, m *pb.RaftMessage) {
	applied := r.machine.applied.Load() // read first, so that the response is at least as new
	members := r.machine.members.Load()
	configuration := r.machine.configuration.Load()
	if !members.known() || configuration == nil {
		return
	}
	if m.GetKind() == pb.RaftKind_RAFT_KIND_ASK && members.admits(from) {
		r.rpc.peers.recordJoinRequest(from)
		r.triggerReconcile()
	}
	removed := true
	for _, server := range configuration.Servers {
		removed = removed && server.ID != from.server()
	}
	_ = r.rpc.send(from, &pb.RaftMessage{
		Kind: pb.RaftKind_RAFT_KIND_ASK, Answer: true, Membership: members.message(), Agree: removed, Index: applied,
	}) // the request is retried
}

// invitation lists the proposed learners that the leader does not hear. Every replica that such a learner knows may have left
// since it was configured, so reconcileLoop sends it the membership until the invitation expires.
type invitation struct {
	learners []replication.Member
	expires  time.Time
}

func (r *Replica) invite(report replication.Report) {
	var learners []replication.Member
	for _, row := range report.Replicas {
		if !row.Was && !row.Heard && report.Epoch > 1 {
			learners = append(learners, row.Member)
		}
	}
	if len(learners) > 0 {
		r.invitation.Store(&invitation{learners, time.Now().Add(r.options.ViewChangeTimeout)})
	}
}

func (r *Replica) invited() []replication.Member {
	if i := r.invitation.Load(); i != nil && time.Now().Before(i.expires) {
		return i.learners
	}
	return nil
}

// sendInvitations sends the membership to the invited learners, as if they had requested it.
func (r *Replica) sendInvitations() {
	for _, learner := range r.invited() {
		_ = r.rpc.send(memberPeer(learner), &pb.RaftMessage{
			Kind: pb.RaftKind_RAFT_KIND_ASK, Answer: true, Membership: r.machine.members.Load().message(),
		}) // the next tick retries
	}
}

// handleMembershipResponse records a reported membership. A voter ignores a response from a peer that is not ahead of
// the voter's own log: the voter may have been admitted since.
func (r *Replica) handleMembershipResponse(from peer, m *pb.RaftMessage) {
	members, err := membershipOf(m.GetMembership())
	if err != nil {
		r.rpc.refuse(from.id, err)
		return
	}
	if m.GetIndex() <= r.raft.LastIndex() && r.isVoter() {
		return
	}
	reported := &reportedMembership{members: members, removed: m.GetAgree()}
	for {
		before := r.reported.Load()
		switch {
		case !members.known(), members.Epoch < r.machine.members.Load().Epoch:
			return
		case before == nil, before.members.Epoch < members.Epoch, before.members.Epoch == members.Epoch && !before.removed:
		default:
			return
		}
		if r.reported.CompareAndSwap(before, reported) {
			r.membersChanged()
			return
		}
	}
}

// membersChanged is called when the members may have changed. It does not block.
func (r *Replica) membersChanged() {
	r.triggerReconcile()
	env.Notify(r.maybeRemoved)
}
