package raft

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	hraft "github.com/hashicorp/raft"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/replication"
)

// ReadBarrier implements replication.Replicator. Operations of this view were applied here before they were
// acknowledged, and earlier ones before the view's barrier (beginLeading). So a read only has to wait for a quorum to
// confirm leadership (readQuorum), unless the replica holds a lease (leaseState).
func (r *Replica) ReadBarrier(view replication.ViewNumber, done func(error)) {
	if err := r.checkLeading(view); err != nil {
		done(err)
		return
	}
	if err := r.reads.add(view, done); err != nil {
		r.countRefusal(err)
		done(err)
		return
	}
	// If the replica lost leadership just before the read was added, nothing else would complete the read.
	if err := r.checkLeading(view); err != nil {
		r.failReads(r.reads.take(view+1), err)
		return
	}
	env.Notify(r.readDue)
}

// confirmReads runs one round for all waiting reads, and another round for reads that arrive later.
func (r *Replica) confirmReads() {
	rounds := newReadRounds(r.rpc)
	for {
		select {
		case <-r.readDue:
			began := r.reads.now()
			r.completeReads() // a lease or a single voter needs no round
			if r.reads.hasReadBefore(began) {
				r.runRound(rounds, began)
			}
		case <-r.stopping:
			return
		}
	}
}

// runRound returns when all reads that were requested before a logical time have completed or failed. If its messages
// are lost, the responses to the library's next heartbeats confirm them.
func (r *Replica) runRound(rounds *readRounds, began uint64) {
	rounds.begin(r.leading.Load(), began, voters(r.raft.GetConfiguration().Configuration()))
	defer rounds.end()
	for r.reads.hasReadBefore(began) {
		select {
		case response := <-rounds.responses:
			rounds.record(response) // signals readAcked
			continue
		case <-rounds.overdue.C:
			rounds.ask(rounds.followers)
		case <-r.readAcked:
		case <-r.stopping:
			return
		}
		r.completeReads()
	}
}

// completeReads completes the reads that a lease or a majority has confirmed.
func (r *Replica) completeReads() {
	checked := r.reads.now() // a lease confirms only the reads that arrived before its check
	if r.options.Leases && r.holdsLease() {
		r.allowReads(r.reads.takeBefore(checked), &r.counters.readsByLease)
		return
	}
	members := voters(r.raft.GetConfiguration().Configuration())
	r.allowReads(r.reads.verified(members, r.options.self().server()), &r.counters.readsByRound)
}

// allowReads completes and counts confirmed reads. The term is checked after the confirmation. Terms only increase, so
// if it still equals a read's view, it has not changed since the read was accepted.
func (r *Replica) allowReads(reads []waitingRead, count *atomic.Uint64) {
	if len(reads) == 0 {
		return
	}
	term, leader := replication.ViewNumber(r.raft.CurrentTerm()), r.raft.State() == hraft.Leader
	finishReads(reads, func(read waitingRead) {
		if leader && read.view == term && r.machine.haltReason() == nil {
			count.Add(1)
			read.done(nil)
		} else {
			read.done(r.lostLeadershipError(read.view))
		}
	})
}

// finishReads runs the callbacks of reads on a separate goroutine, and continues on a new one if a callback calls
// runtime.Goexit (see fsm.call).
func finishReads(reads []waitingRead, answer func(waitingRead)) {
	for len(reads) > 0 {
		next, finished := 0, make(chan struct{})
		go func() {
			defer close(finished)
			for next < len(reads) {
				next++
				answer(reads[next-1])
			}
		}()
		<-finished
		reads = reads[next:]
	}
}

// lostLeadershipError returns the error for a read that was accepted in a view that this replica no longer leads.
func (r *Replica) lostLeadershipError(view replication.ViewNumber) error {
	if err := r.stopErr(); err != nil {
		return err
	}
	if replication.ViewNumber(r.leading.Load()) != view {
		return r.notPrimary()
	}
	return &replication.NotPrimaryError{View: replication.ViewNumber(r.raft.CurrentTerm())}
}

func (r *Replica) failReads(reads []waitingRead, err error) {
	finishReads(reads, func(read waitingRead) { read.done(err) })
}

// readQuorum decides when a read may proceed: when, after the read was requested, a majority has acknowledged this
// replica as the leader of its term.
//
// It does not use hashicorp/raft's VerifyLeader, which counts responses of non-voters, and responses to messages that
// were sent before the call. A leader whose process was paused finds such responses when it resumes, and mistakes them
// for new ones. So the responses are counted here, both to the library's requests and to those of readRounds. Each
// AppendEntries request is tagged, in memory only, with the logical time at which it was sent. If the response has the
// leader's term, the follower had not voted in a later term. If a majority responds like this to requests sent after
// the read, no later leader had been elected at the time of the read, and every acknowledged operation is applied here.
type readQuorum struct {
	mu      sync.Mutex // guards the fields below
	clock   uint64     // logical clock; ticks for each read and each sent request
	term    uint64
	heard   map[hraft.ServerID]uint64 // by server: the send time of the latest request that it acknowledged in term
	waiting []waitingRead             // oldest first
	wake    chan struct{}             // see roundNeeded; nil if nothing waits
	closed  error
	max     int
	notify  func() // called with mu held when a waiting read may be confirmed; must not block
}

// waitingRead is a pending read barrier.
type waitingRead struct {
	requested uint64 // logical time
	view      replication.ViewNumber
	done      func(error)
}

func newReadQuorum(maximum int) *readQuorum {
	return &readQuorum{max: maximum, heard: map[hraft.ServerID]uint64{}, notify: func() {}}
}

// now returns the logical time for a request that is about to be sent.
func (r *readQuorum) now() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.clock++
	return r.clock
}

// acknowledged records that a server accepted this replica as the leader of term, in response to a request sent at that
// logical time.
func (r *readQuorum) acknowledged(from hraft.ServerID, term, sent uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if term < r.term {
		return
	}
	if term > r.term {
		r.term = term
		clear(r.heard)
	}
	r.heard[from] = max(r.heard[from], sent)
	if len(r.waiting) > 0 {
		r.notify()
	}
}

// heardLast returns the member that has acknowledged this replica last.
func (r *readQuorum) heardLast(members []hraft.ServerID) hraft.ServerID {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.MaxFunc(members, func(a, b hraft.ServerID) int { return cmp.Compare(r.heard[a], r.heard[b]) })
}

// add adds a read. If it returns an error, done is not called.
func (r *readQuorum) add(view replication.ViewNumber, done func(error)) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed != nil {
		return r.closed
	}
	if len(r.waiting) >= r.max {
		return replication.ErrOverloaded
	}
	r.clock++
	r.waiting = append(r.waiting, waitingRead{requested: r.clock, view: view, done: done})
	r.wakeLocked()
	return nil
}

// requestRound closes the channels that roundNeeded has returned, although no read waits.
func (r *readQuorum) requestRound() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.wakeLocked()
}

func (r *readQuorum) wakeLocked() {
	if r.wake != nil {
		close(r.wake)
		r.wake = nil
	}
}

// roundNeeded returns a channel that is closed as soon as a read waits, or by requestRound.
func (r *readQuorum) roundNeeded() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.waiting) > 0 {
		now := make(chan struct{})
		close(now)
		return now
	}
	if r.wake == nil {
		r.wake = make(chan struct{})
	}
	return r.wake
}

// verified removes and returns the reads that a majority of these members has confirmed. The caller has to check that
// this replica still leads their view.
func (r *readQuorum) verified(members []hraft.ServerID, self hraft.ServerID) []waitingRead {
	r.mu.Lock()
	defer r.mu.Unlock()
	as := r.majority(members, self)
	n := 0
	for n < len(r.waiting) && r.waiting[n].requested < as && (uint64(r.waiting[n].view) == r.term || len(members) == 1) {
		n++
	}
	return r.takeOldestLocked(n)
}

// takeBefore removes and returns the reads that were requested before a logical time.
func (r *readQuorum) takeBefore(checked uint64) []waitingRead {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := 0
	for n < len(r.waiting) && r.waiting[n].requested < checked { // rule: LeaseClock
		n++
	}
	return r.takeOldestLocked(n)
}

func (r *readQuorum) takeOldestLocked(n int) []waitingRead {
	reads := slices.Clone(r.waiting[:n])
	r.waiting = slices.Delete(r.waiting, 0, n)
	return reads
}

// majority returns the latest time after which a majority has acknowledged this replica.
func (r *readQuorum) majority(members []hraft.ServerID, self hraft.ServerID) uint64 {
	times := make([]uint64, 0, len(members))
	for _, id := range members {
		if id == self {
			times = append(times, r.clock+1)
		} else {
			times = append(times, r.heard[id])
		}
	}
	if len(times) == 0 {
		return 0
	}
	slices.Sort(times)
	return times[(len(times)-1)/2]
}

// take removes and returns all reads of views below this one, because the leadership was lost.
func (r *readQuorum) take(below replication.ViewNumber) []waitingRead {
	r.mu.Lock()
	defer r.mu.Unlock()
	var lost []waitingRead
	r.waiting = slices.DeleteFunc(r.waiting, func(w waitingRead) bool {
		if w.view < below {
			lost = append(lost, w)
		}
		return w.view < below
	})
	return lost
}

// close refuses new reads, and removes and returns the waiting ones.
func (r *readQuorum) close(cause error) []waitingRead {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = cause
	waiting := r.waiting
	r.waiting = nil
	return waiting
}

// hasReadBefore reports whether a read that was requested before a logical time still waits.
func (r *readQuorum) hasReadBefore(when uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.waiting) > 0 && r.waiting[0].requested < when
}

// load returns the number of waiting reads.
func (r *readQuorum) load() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return uint64(len(r.waiting))
}
