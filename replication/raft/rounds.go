package raft

import (
	"cmp"
	"slices"
	"sync"

	hraft "github.com/hashicorp/raft"

	"github.com/viewline/viewline/replication"
)

// readQuorum decides when a read may proceed: when, after the read was requested, a majority has acknowledged this
// replica as the leader of its term.
//
// It does not use the result of hashicorp/raft's VerifyLeader, which counts responses of non-voters, and responses to
// messages that were sent before the call. A leader whose process was paused finds such responses when it resumes, and
// mistakes them for new ones. So VerifyLeader only triggers heartbeats, and the responses are counted here. Each
// AppendEntries request is tagged, in memory only, with the logical time at which it was sent. If the response has the
// leader's term, the follower had not voted in a later term. If a majority responds like this to requests sent after
// the read, no later leader had been elected at the time of the read, and every acknowledged operation is applied here.
type readQuorum struct {
	mu      sync.Mutex // guards the fields below
	clock   uint64     // logical clock; ticks for each read and each sent request
	term    uint64
	heard   map[hraft.ServerID]uint64 // by server: the send time of the latest request that it acknowledged in term
	waiting []waitingRead             // oldest first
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
	if r.heard[from] = max(r.heard[from], sent); len(r.waiting) > 0 {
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
	return nil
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

func (r *readQuorum) isWaiting() bool { return r.load() > 0 }

// load returns the number of waiting reads.
func (r *readQuorum) load() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return uint64(len(r.waiting))
}
