package core

import (
	"errors"
	"slices"
)

// committedFetch fetches committed entries for a replica that cannot use a state transfer, because it is not a member
// yet or is in an earlier epoch. Committed entries are the same in every epoch, so any replica may respond.
type committedFetch struct {
	from ReplicaID
	pendingRequest
	// A member of an earlier epoch keeps its log, which that epoch may still need, until all entries up to the start of
	// the new epoch have arrived. Meanwhile buffer collects the entries after the op-number below.
	below  OpNumber
	buffer []Entry
}

// learner is a member's record of a replica that wants to join.
type learner struct {
	id          ReplicaID
	incarnation uint64
	witness     bool
	logBase     OpNumber // the op-number before its first entry
	op          OpNumber // the last op-number that it knows to be committed
	idleTicks   int
}

// learnerSet tracks a bounded number of learners, and only the latest incarnation of each id.
type learnerSet []learner

// record records the progress in a GETCOMMITTED, if its sender could join the given members.
func (s *learnerSet) record(m *Message, members *Membership) {
	member, found := members.Member(m.From)
	if found && m.Incarnation <= member.Incarnation || !found && m.From <= members.LargestID {
		return
	}
	reported := learner{id: m.From, incarnation: m.Incarnation, witness: m.Agree, logBase: m.Kept, op: m.Op}
	switch at := slices.IndexFunc(*s, func(l learner) bool { return l.id == m.From }); {
	case at < 0 && len(*s) < MembersMax:
		*s = append(*s, reported)
	case at >= 0 && m.Incarnation >= (*s)[at].incarnation:
		(*s)[at] = reported
	}
}

// tick counts a tick, and forgets the learners that have been idle for the timeout.
func (s *learnerSet) tick(timeout int) {
	for i := range *s {
		(*s)[i].idleTicks++
	}
	*s = slices.DeleteFunc(*s, func(l learner) bool { return l.idleTicks >= timeout })
}

// find returns the learner that can become the given member, or nil. A witness's log must reach back to the checkpoint.
func (s *learnerSet) find(member Member, checkpoint OpNumber) *learner {
	for i, l := range *s {
		if l.id == member.ID && l.incarnation == member.Incarnation && l.witness == member.Witness && (!l.witness || l.logBase <= checkpoint) {
			return &(*s)[i]
		}
	}
	return nil
}

// becomeTransitioning makes the replica a learner. It does not participate in the protocol until it is a member.
func (r *Replica) becomeTransitioning() {
	r.status = StatusTransitioning
	sources := r.others
	if len(sources) == 0 {
		sources = r.learnSources()
	}
	if len(sources) > 0 {
		r.learnFrom(sources[r.config.Rand()%uint64(len(sources))])
	}
}

// lacksEpochStart reports whether the log ends before the RECONFIGURATION of an epoch that matters to this replica: a
// newer epoch that it has heard of, or the epoch that removed it.
func (r *Replica) lacksEpochStart() bool {
	switch r.status {
	case StatusTransitioning, StatusLeft, StatusStopped:
		return false
	case StatusLeaving:
		return r.commit < r.membership.Op
	default:
		return r.newerEpoch.Epoch > r.membership.Epoch
	}
}

// targetEpoch returns the epoch whose RECONFIGURATION the replica is fetching.
func (r *Replica) targetEpoch() *Membership {
	if r.newerEpoch.Epoch > r.membership.Epoch && r.status != StatusLeaving {
		return &r.newerEpoch
	}
	return &r.membership
}

// learnSources returns the replicas to fetch committed entries from: the members of the newest known epoch and of the
// one before.
func (r *Replica) learnSources() []ReplicaID {
	newest := r.targetEpoch()
	ids := append(append(newest.IDs(), newest.Previous...), r.others...)
	slices.Sort(ids)
	if ids = without(slices.Compact(ids), r.config.Self); len(ids) > 0 {
		return ids
	}
	return without(r.seedMembers, r.config.Self) // the only known member is this replica's earlier incarnation
}

// learnFrom starts to fetch committed entries, unless a fetch is in progress.
func (r *Replica) learnFrom(from ReplicaID) {
	if r.committedFetch == nil {
		r.committedFetch = &committedFetch{from: from}
		r.restartLearning()
	}
}

// restartLearning discards the buffer and fetches from the commit-number on.
func (r *Replica) restartLearning() {
	r.committedFetch.below, r.committedFetch.buffer = r.commit, nil
	r.sendGetCommitted()
}

// sendGetCommitted requests the missing entries from one replica. A learner also reports its progress to all the
// others.
func (r *Replica) sendGetCommitted() {
	l := r.committedFetch
	if r.fetchInFlight {
		return
	}
	first := r.commit + 1
	if r.lacksEpochStart() {
		first = l.below + OpNumber(len(l.buffer)) + 1
	}
	l.open(first, r.config.Rand)
	r.send(l.from, r.withProgress(Message{Kind: KindGetCommitted, First: first, Nonce: l.nonce}))
	if r.status == StatusTransitioning {
		r.reportProgress(l.from)
	}
}

// withProgress adds the sender's progress to a GETCOMMITTED. A learner reports only committed entries, because later
// ones may be an abandoned branch left by an earlier incarnation.
func (r *Replica) withProgress(m Message) Message {
	m.Op = r.log.last()
	if r.status == StatusTransitioning {
		m.Op, m.Kept, m.Agree = r.commit, r.log.base.Op, r.config.Witness
	}
	return m
}

// reportProgress sends this learner's progress to all sources except one, so that they count it as reachable.
func (r *Replica) reportProgress(but ReplicaID) {
	for _, id := range r.learnSources() {
		if id != but {
			r.send(id, r.withProgress(Message{Kind: KindGetCommitted}))
		}
	}
}

// tickLearning polls for new entries, and retries with another source if there is no response.
func (r *Replica) tickLearning() {
	l := r.committedFetch
	if l == nil && r.lacksEpochStart() {
		r.learnFrom(r.learnSources()[0])
		return
	}
	if l == nil || r.fetchInFlight {
		return
	}
	if !l.due(r.config.ResendTicks) {
		if r.status == StatusTransitioning && l.ticks%r.config.ResendTicks == 0 {
			r.reportProgress(0)
		}
		return
	}
	l.from = nextAfter(r.learnSources(), l.from)
	if len(l.buffer) == 0 {
		r.restartLearning()
		return
	}
	r.sendGetCommitted()
}

// onGetCommitted responds with committed entries only. A message with First 0 requests no entries: it reports a
// learner's progress, or asks for this epoch's membership.
func (r *Replica) onGetCommitted(m *Message) {
	r.learners.record(m, &r.membership)
	if m.First == 0 {
		if m.Epoch < r.membership.Epoch && r.notices.allow(m.From) {
			r.send(m.From, Message{Kind: KindStartEpoch, Membership: r.encodedMembership})
		}
		return
	}
	if r.status == StatusRecovering || r.status == StatusTransitioning {
		return
	}
	if m.Epoch < r.membership.Epoch {
		// Send the newest addresses first: the response may lead the receiver into an intermediate epoch whose
		// addresses are out of date.
		r.send(m.From, Message{Kind: KindStartEpoch, Membership: r.encodedMembership})
	}
	last := r.commit // rule: LearnCommitted
	response := Message{Kind: KindNewCommitted, Nonce: m.Nonce, Commit: last, First: m.First}
	switch {
	case m.First > last:
	case m.First <= r.log.base.Op:
		given, ok := r.checkpointFor(m)
		response.Checkpoint = given
		if !ok {
			return
		}
	default:
		response.Entries = r.log.batch(m.First, r.config.BatchEntriesMax, r.config.BatchBytesMax)
		response.Entries = response.Entries[:min(OpNumber(len(response.Entries)), last-m.First+1)]
		response.PreviousHash, _ = r.log.hashAt(m.First - 1)
	}
	r.sendEntries(m, response)
}

// onNewCommitted handles the response to the pending GETCOMMITTED.
func (r *Replica) onNewCommitted(m *Message) {
	l := r.committedFetch
	if l == nil || r.fetchInFlight || !l.accept(m, r.config.ResendTicks) {
		return
	}
	l.from = m.From
	switch {
	case m.Checkpoint.Op > 0:
		r.fetchCheckpoint(m)
	case len(m.Entries) == 0: // nothing new; poll again later
	case r.lacksEpochStart():
		r.bufferCommitted(m)
	default:
		r.appendCommitted(m)
	}
}

// bufferCommitted collects committed entries up to the start of the new epoch, and then enters that epoch.
func (r *Replica) bufferCommitted(m *Message) {
	l, until := r.committedFetch, r.targetEpoch()
	if m.First != l.below+OpNumber(len(l.buffer))+1 {
		return
	}
	previous, known := r.log.hashAt(l.below)
	if last := len(l.buffer) - 1; last >= 0 {
		previous, known = l.buffer[last].Hash, true
	}
	if known && previous != m.PreviousHash {
		r.failOnConflict(m.First-1, m.PreviousHash, m.View)
		r.committedFetch = nil
		return
	}
	l.buffer = append(l.buffer, m.Entries...)
	if l.below+OpNumber(len(l.buffer)) < until.Op {
		r.sendGetCommitted()
		return
	}
	entries := l.buffer[:until.Op-l.below]
	if hash := entries[len(entries)-1].Hash; hash != until.Hash {
		r.fail("op-number %d is committed with hash %x, and epoch %d begins there with %x", until.Op, hash, until.Epoch, until.Hash)
		return
	}
	if have := r.commit - l.below; have > 0 {
		// This replica's epoch has committed some of these entries meanwhile.
		if own, ok := r.log.hashAt(r.commit); ok && own != entries[have-1].Hash {
			r.failOnConflict(r.commit, entries[have-1].Hash, m.View)
			r.committedFetch = nil
			return
		}
		entries = entries[have:]
	}
	// Replace the log above the commit-number and enter the epoch, in one atomic step.
	r.stepDown()
	r.replaceAbove(r.commit, entries)
	r.committedFetch = nil
	if r.failure == nil {
		r.advanceCommit(until.Op)
	}
}

// appendCommitted appends a learner's committed entries as they arrive, one epoch at a time. In the first epoch that
// includes it, the learner becomes an ordinary member whose log ends at the RECONFIGURATION.
func (r *Replica) appendCommitted(m *Message) {
	if hash, ok := r.log.hashAt(m.First - 1); !ok || hash != m.PreviousHash || m.First > r.commit+1 {
		if ok && m.First-1 <= r.commit && hash != m.PreviousHash {
			r.failOnConflict(m.First-1, m.PreviousHash, m.View)
		}
		return
	}
	entries := m.Entries
	if end := slices.IndexFunc(entries, func(e Entry) bool { return e.Kind == EntryReconfiguration }); end >= 0 {
		entries = entries[:end+1]
	}
	last := entries[len(entries)-1].Op
	if last <= r.commit {
		return
	}
	r.replaceAbove(r.commit, entries[r.commit+1-m.First:])
	if r.failure != nil {
		return
	}
	before := r.committedFetch
	r.advanceCommit(min(last, m.Commit))
	if r.committedFetch == before && m.Commit > r.commit {
		r.sendGetCommitted()
	}
}

// A replica whose storage is lost, or restored from an old copy, has forgotten what it acknowledged and promised, and
// its id alone does not reveal that (Michael et al., DISC 2017). It therefore rejoins with a larger incarnation and is
// treated as a new replica: it fetches the committed log, and does not count until a RECONFIGURATION names its
// incarnation. That RECONFIGURATION is committed without it, by replicas that intersect every quorum that could still
// rely on the forgotten state.

// ErrIncarnation accompanies ErrRefused for a message from an earlier incarnation of a member.
var ErrIncarnation = errors.New("superseded incarnation")

// isJoining reports whether this replica has yet to become a member. An id up to LargestID has been used, and can
// return only as a later incarnation of a current member.
func (r *Replica) isJoining() bool {
	member, found := r.membership.Member(r.config.Self)
	switch {
	case r.isMember:
		return false
	case found:
		return member.Incarnation < r.config.Incarnation
	case r.encodedMembership == "" && r.config.Incarnation > 0:
		return true // it does not know yet whether its id is still a member's
	default:
		return r.config.Self > r.membership.LargestID
	}
}

// isSuperseded reports whether a later incarnation of this replica is a member.
func (r *Replica) isSuperseded(m *Membership) bool {
	member, found := m.Member(r.config.Self)
	return found && member.Incarnation > r.config.Incarnation // rule: Incarnation
}

// becomeSuperseded enters an epoch in which a later incarnation has this replica's id. The replica leaves at once,
// since the others do not need its log.
func (r *Replica) becomeSuperseded(m Membership) {
	r.leaveEpoch()
	r.setMembership(m)
	r.enteredEpoch, r.newerEpoch = &r.membership, Membership{}
	r.view, r.lastNormalView, r.backoff.attempts = m.View, m.View, 0
	r.commitMax = r.commit
	r.status = StatusLeft
}
