package core

import "slices"

// learning is how a replica fetches committed entries that it cannot get as a member, because it is not one yet, or
// has only heard of a newer epoch. Committed entries are the same in every epoch, so any replica may answer.
type learning struct {
	from ReplicaID
	question
	// A member of an earlier epoch keeps its log until everything up to the beginning of the new epoch has arrived,
	// since its own epoch may still need the log. Meanwhile the new entries are in the buffer, which begins after
	// below and ends where the new epoch begins.
	below  OpNumber
	buffer []Entry
}

// learner is what a member knows about a replica that is to become one.
type learner struct {
	id          ReplicaID
	incarnation uint64
	witness     bool
	kept        OpNumber // the beginning of its log
	op          OpNumber // the last op-number that it knows to be committed
	quiet       int
}

// becomeTransitioning begins to learn, in order to become a member. Until then the replica takes no part in the
// protocol.
func (r *Replica) becomeTransitioning() {
	r.status = StatusTransitioning
	teachers := r.others
	if len(teachers) == 0 {
		teachers = r.teachers()
	}
	if len(teachers) > 0 {
		r.learnFrom(teachers[r.config.Rand()%uint64(len(teachers))])
	}
}

// behind reports whether entries up to an epoch's beginning are missing here: of an epoch that this replica is to
// enter, or of one that it leaves to others and whose beginning it has lost.
func (r *Replica) behind() bool {
	switch r.status {
	case StatusTransitioning, StatusLeft, StatusStopped:
		return false
	case StatusLeaving:
		return r.commit < r.membership.Op
	default:
		return r.heard.Epoch > r.membership.Epoch
	}
}

// beginning returns the membership up to whose op-number a replica that is behind wants the log.
func (r *Replica) beginning() *Membership {
	if r.heard.Epoch > r.membership.Epoch && r.status != StatusLeaving {
		return &r.heard
	}
	return &r.membership
}

// teachers returns the replicas that may be asked: the members of the newest known epoch, and those of the previous
// one.
func (r *Replica) teachers() []ReplicaID {
	newest := r.beginning()
	ids := append(append(newest.IDs(), newest.Previous...), r.others...)
	slices.Sort(ids)
	self := func(id ReplicaID) bool { return id == r.config.Self }
	if ids = slices.DeleteFunc(slices.Compact(ids), self); len(ids) > 0 {
		return ids
	}
	return slices.DeleteFunc(slices.Clone(r.advised), self) // the only member that it knows is its own earlier incarnation
}

// learnFrom begins to ask, if that has not begun yet.
func (r *Replica) learnFrom(from ReplicaID) {
	if r.learning == nil {
		r.learning = &learning{from: from}
		r.relearn()
	}
}

// relearn asks again, starting from this replica's own state.
func (r *Replica) relearn() {
	r.learning.below, r.learning.buffer = r.commit, nil
	r.askCommitted()
}

// askCommitted asks one replica for what is missing. A replica that is to become a member tells all others its
// progress.
func (r *Replica) askCommitted() {
	l := r.learning
	if r.fetching {
		return
	}
	first := r.commit + 1
	if r.behind() {
		first = l.below + OpNumber(len(l.buffer)) + 1
	}
	l.ask(first, r.config.Rand)
	r.send(l.from, r.introduced(Message{Kind: KindGetCommitted, First: first, Nonce: l.nonce}))
	if r.status == StatusTransitioning {
		r.tellTeachers(l.from)
	}
}

// introduced completes a GETCOMMITTED with data about its sender. For a joining replica, entries above the
// commit-number do not count: an earlier incarnation may have left them, from an abandoned branch of the log.
func (r *Replica) introduced(m Message) Message {
	if m.Op = r.log.last(); r.status == StatusTransitioning {
		m.Op, m.Kept, m.Agree = r.commit, r.log.base.Op, r.config.Witness
	}
	return m
}

// tellTeachers tells all but one of them this joining replica's progress, often enough to count as heard from.
func (r *Replica) tellTeachers(but ReplicaID) {
	for _, id := range r.teachers() {
		if id != but {
			r.send(id, r.introduced(Message{Kind: KindGetCommitted}))
		}
	}
}

// tickLearning asks another replica if there is no answer, and asks regularly for new entries.
func (r *Replica) tickLearning() {
	for i := range r.learners {
		r.learners[i].quiet++
	}
	r.learners = slices.DeleteFunc(r.learners, func(l learner) bool { return l.quiet >= r.config.ViewChangeTicksMax })
	if r.toldTicks++; r.toldTicks >= r.config.ResendTicks {
		r.toldTicks, r.told = 0, nil
	}
	l := r.learning
	if l == nil && r.behind() {
		r.learnFrom(r.teachers()[0])
		return
	}
	if l == nil || r.fetching {
		return
	}
	if !l.due(r.config.ResendTicks) {
		if r.status == StatusTransitioning && l.ticks%r.config.ResendTicks == 0 {
			r.tellTeachers(0)
		}
		return
	}
	teachers := r.teachers()
	at := slices.Index(teachers, l.from)
	l.from = teachers[(at+1)%len(teachers)]
	if len(l.buffer) == 0 {
		r.relearn()
		return
	}
	r.askCommitted()
}

// onGetCommitted answers with committed entries only. If First is 0, nothing is asked for; a replica of an earlier
// epoch then wants to know about this epoch.
func (r *Replica) onGetCommitted(m *Message) {
	r.noteLearner(m)
	if m.First == 0 {
		if m.Epoch < r.membership.Epoch && r.mayTell(m.From) {
			r.send(m.From, Message{Kind: KindStartEpoch, Membership: r.record})
		}
		return
	}
	if r.status == StatusRecovering || r.status == StatusTransitioning {
		return
	}
	if m.Epoch < r.membership.Epoch {
		// This is sent before the answer. The answer may lead the receiver into an epoch whose members have new
		// addresses since, and now it knows them.
		r.send(m.From, Message{Kind: KindStartEpoch, Membership: r.record})
	}
	last := r.commit // rule: LearnCommitted
	answer := Message{Kind: KindNewCommitted, Nonce: m.Nonce, Commit: last, First: m.First}
	switch {
	case m.First > last:
	case m.First <= r.log.base.Op:
		given, ok := r.checkpointFor(m)
		if answer.Checkpoint = given; !ok {
			return
		}
	default:
		answer.Entries = r.log.batch(m.First, r.config.BatchEntriesMax, r.config.BatchBytesMax)
		answer.Entries = answer.Entries[:min(OpNumber(len(answer.Entries)), last-m.First+1)]
		answer.PreviousHash, _ = r.log.hashAt(m.First - 1)
	}
	r.send(m.From, answer)
}

// noteLearner records the progress of a replica that wants to become a member, for a bounded number of them. For each
// id it keeps only the latest incarnation.
func (r *Replica) noteLearner(m *Message) {
	member, found := r.membership.Member(m.From)
	if found && m.Incarnation <= member.Incarnation || !found && m.From <= r.membership.LargestID {
		return
	}
	at := slices.IndexFunc(r.learners, func(l learner) bool { return l.id == m.From })
	if at < 0 {
		if len(r.learners) >= MembersMax {
			return
		}
		at = len(r.learners)
		r.learners = append(r.learners, learner{id: m.From})
	}
	if m.Incarnation >= r.learners[at].incarnation {
		r.learners[at] = learner{id: m.From, incarnation: m.Incarnation, witness: m.Agree, kept: m.Kept, op: m.Op}
	}
}

// onNewCommitted handles the answer to the open question.
func (r *Replica) onNewCommitted(m *Message) {
	l := r.learning
	if l == nil || r.fetching || !l.answers(m, r.config.ResendTicks) {
		return
	}
	l.from = m.From
	switch {
	case m.Checkpoint.Op > 0:
		r.fetchCheckpoint(m)
	case len(m.Entries) == 0: // nothing new; ask again later
	case r.behind():
		r.buffer(m)
	default:
		r.learn(m)
	}
}

// buffer collects committed entries up to the beginning of the new epoch, and then enters that epoch with them.
func (r *Replica) buffer(m *Message) {
	l, until := r.learning, r.beginning()
	if m.First != l.below+OpNumber(len(l.buffer))+1 {
		return
	}
	previous, known := r.log.hashAt(l.below)
	if last := len(l.buffer) - 1; last >= 0 {
		previous, known = l.buffer[last].Hash, true
	}
	if known && previous != m.PreviousHash {
		r.contradiction(m.First-1, m.PreviousHash, m.View)
		r.learning = nil
		return
	}
	l.buffer = append(l.buffer, m.Entries...)
	if l.below+OpNumber(len(l.buffer)) < until.Op {
		r.askCommitted()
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
			r.contradiction(r.commit, entries[have-1].Hash, m.View)
			r.learning = nil
			return
		}
		entries = entries[have:]
	}
	r.takeBeginning(entries, until.Op)
}

// takeBeginning replaces the log above the commit-number with entries, and enters the epoch that they lead to, in one
// step.
func (r *Replica) takeBeginning(entries []Entry, last OpNumber) {
	r.abdicate()
	r.replaceAbove(r.commit, entries)
	r.learning = nil
	if r.failure == nil {
		r.advanceCommit(last)
	}
}

// learn accepts committed entries as they arrive, one epoch after the other. In the first epoch that has this replica
// as a member, it becomes an ordinary member, with a log that ends at the epoch's beginning.
func (r *Replica) learn(m *Message) {
	if hash, ok := r.log.hashAt(m.First - 1); !ok || hash != m.PreviousHash || m.First > r.commit+1 {
		if ok && m.First-1 <= r.commit && hash != m.PreviousHash {
			r.contradiction(m.First-1, m.PreviousHash, m.View)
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
	before := r.learning
	r.advanceCommit(min(last, m.Commit))
	if r.learning == before && m.Commit > r.commit {
		r.askCommitted()
	}
}
