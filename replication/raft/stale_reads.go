package raft

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/replication"
)

// clockMarginPercent is by how much this replica's clock may be slower than another one.
const clockMarginPercent = 10

// staleReads tracks the age of the state and the waiting callers of ReadStale. Times are durations since Open on this
// replica's clock.
type staleReads struct {
	opened time.Time
	max    int
	wake   chan struct{} // signaled when a read waits

	mu      sync.Mutex // guards the fields below
	waiting []*staleRead
	asOf    time.Duration // everything acknowledged, or read at any replica, before this time is applied
	known   bool          // asOf is valid
	closed  error
}

// staleRead is a waiting call.
type staleRead struct {
	called  time.Duration
	minAsOf time.Duration      // the state has to be as of this time
	done    chan time.Duration // receives the age of the state; closed when the replica stops
}

func newStaleReads(maximum int) *staleReads {
	return &staleReads{opened: time.Now(), max: maximum, wake: make(chan struct{}, 1)}
}

func (s *staleReads) now() time.Duration { return time.Since(s.opened) }

// age returns how old the state is at a time, by any clock of the group; false: not known.
func (s *staleReads) age(at time.Duration) (time.Duration, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return ageOf(s.asOf, at), s.known
}

func ageOf(asOf, at time.Duration) time.Duration {
	elapsed := max(at-asOf, 0)
	return elapsed + (elapsed*clockMarginPercent+99)/100
}

// add adds a read with a bound on the age at the time of the call.
func (s *staleReads) add(called, atMost time.Duration) (*staleRead, error) {
	read := &staleRead{called: called, minAsOf: called - atMost/(100+clockMarginPercent)*100, done: make(chan time.Duration, 1)}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.closed != nil:
		return nil, s.closed
	case len(s.waiting) >= s.max:
		return nil, replication.ErrOverloaded
	}
	s.waiting = append(s.waiting, read)
	env.Notify(s.wake)
	return read, nil
}

// remove removes a read.
func (s *staleReads) remove(read *staleRead) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting = slices.DeleteFunc(s.waiting, func(each *staleRead) bool { return each == read })
}

// advance records that the state is as of a time, and completes the reads that this satisfies.
func (s *staleReads) advance(asOf time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.asOf, s.known = max(s.asOf, asOf), true
	s.waiting = slices.DeleteFunc(s.waiting, func(read *staleRead) bool {
		enough := read.minAsOf <= s.asOf
		if enough {
			read.done <- ageOf(s.asOf, read.called)
		}
		return enough
	})
}

// load returns the number of waiting reads.
func (s *staleReads) load() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return uint64(len(s.waiting))
}

// close fails all waiting reads, and rejects new ones.
func (s *staleReads) close(cause error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = cause
	for _, read := range s.waiting {
		close(read.done)
	}
	s.waiting = nil
}

// ReadStale implements replication.StaleReader. All waiting calls share one read index request to the leader; later
// calls need another.
func (r *Replica) ReadStale(ctx context.Context, atMost time.Duration) (replication.Staleness, error) {
	if err := r.stopErr(); err != nil {
		return replication.Staleness{}, err
	}
	atMost = max(atMost, 0)
	called := r.stale.now()
	if age, known := r.stale.age(called); known && age <= atMost {
		r.counters.staleAtOnce.Add(1)
		return replication.Staleness{Age: age}, nil
	}
	if ctx.Err() != nil {
		return replication.Staleness{}, r.tooStale(ctx)
	}
	read, err := r.stale.add(called, atMost)
	if err != nil {
		r.countRefusal(err)
		return replication.Staleness{}, err
	}
	select {
	case age, answered := <-read.done:
		if !answered {
			return replication.Staleness{}, r.closedError()
		}
		r.counters.staleWaited.Add(1)
		return replication.Staleness{Age: age}, nil
	case <-ctx.Done():
		r.stale.remove(read)
		return replication.Staleness{}, r.tooStale(ctx)
	}
}

func (r *Replica) tooStale(ctx context.Context) error {
	r.counters.staleTooOld.Add(1)
	age, known := r.stale.age(r.stale.now())
	if !known {
		age = 0
	}
	return fmt.Errorf("%w: %w", &replication.TooStaleError{Age: age, Primary: r.leaderHint().Primary}, ctxerr.Cause(ctx))
}

// readStale requests read indexes, one at a time, while any stale read waits.
func (r *Replica) readStale() {
	poll := time.NewTicker(handoverPoll)
	defer poll.Stop()
	for {
		select {
		case <-r.stale.wake:
		case <-r.stopping:
			return
		}
		for r.stale.load() > 0 && r.stopErr() == nil {
			asked := r.stale.now()
			index, err := r.requestReadIndex()
			if err == nil && r.awaitHandled(index, poll.C) {
				r.stale.advance(asked)
				continue
			}
			select {
			case <-poll.C: // there may be another leader by then
			case <-r.stopping:
			}
		}
	}
}

// requestReadIndex obtains a read index from the leader, which may be this replica.
func (r *Replica) requestReadIndex() (uint64, error) {
	_, leader := r.raft.LeaderWithID()
	switch leader {
	case "":
		return 0, r.leaderHint()
	case r.options.self().server():
		return r.localReadIndex()
	default:
		return r.rpc.requestReadIndex(leader)
	}
}

func (r *Replica) localReadIndex() (index uint64, err error) {
	answer := make(chan struct{})
	r.readIndex(func(at uint64, cause error) {
		index, err = at, cause
		close(answer)
	})
	<-answer // every barrier completes, at the latest at shutdown
	return index, err
}

// readIndex calls done with an index that covers everything that was acknowledged, or may have been read at any
// replica. That is the leader's commit index at the time of the request, once ReadBarrier has confirmed the leader. The
// leader's applied index would be too low, because a follower may have applied more. readIndex does not block.
func (r *Replica) readIndex(done func(index uint64, err error)) {
	view, index := replication.ViewNumber(r.leading.Load()), r.raft.CommitIndex()
	r.ReadBarrier(view, func(err error) { done(index, err) })
}

// awaitHandled waits until the state machine has received everything up to a committed index. It returns false if the
// replica stops.
func (r *Replica) awaitHandled(index uint64, poll <-chan time.Time) bool {
	for !r.handled(index) {
		select {
		case <-poll:
		case <-r.stopping:
			return false
		}
	}
	return true
}

// handled reports whether the state machine has received everything up to a committed index. It does not receive the
// library's own entries, so the last index that it received may be lower.
func (r *Replica) handled(index uint64) bool {
	reported := r.machine.applied.Load()
	if reported >= index {
		return true
	}
	if r.raft.AppliedIndex() < index {
		return false
	}
	// The library has queued all entries up to index for the state machine. Entries that are no longer in the log are
	// in a snapshot, and so were received.
	var entry hraft.Log
	for at := index; at > reported && r.guard.GetLog(at, &entry) == nil; at-- {
		if entry.Type == hraft.LogCommand || entry.Type == hraft.LogConfiguration {
			return false
		}
	}
	storeMax(&r.machine.applied, index)
	return true
}
