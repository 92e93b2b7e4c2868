package clerk

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/internal/route"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/commit"
)

// admissionRetryInterval is how often a waiting commit checks the limiter.
const admissionRetryInterval = 2 * time.Millisecond

// admissionLimiter bounds, per shard, the transactions that have returned to their callers but still have a decision or
// fence in flight. The limits are separate, so that an unreachable shard does not block commits on other shards. A
// commit that involves a shard at its limit waits, or fails if that shard is unreachable.
type admissionLimiter struct {
	limit  int
	router *route.Router

	mu   sync.Mutex
	used map[txn.ShardID]int
	// deferred holds the last attempt whose commit each shard was allowed to defer.
	deferred map[txn.ShardID]txn.Attempt
	permits  []*permit     // one for each running machine
	closed   bool          // no more machines may start
	idle     chan struct{} // closed once the limiter is closed and has no permits
}

func newAdmissionLimiter(most int, router *route.Router) *admissionLimiter {
	return &admissionLimiter{
		limit: most, router: router, used: map[txn.ShardID]int{}, deferred: map[txn.ShardID]txn.Attempt{}, idle: make(chan struct{}),
	}
}

// acquire returns a permit for a machine that involves these shards; the caller must end it. The error is ErrClosed, or
// an ErrOverloaded that names the full shards and wraps the context's cause if that has ended.
func (r *admissionLimiter) acquire(ctx context.Context, shards []txn.ShardID) (*permit, error) {
	for {
		admitted, full, err := r.tryAcquire(shards)
		if admitted != nil || err != nil {
			return admitted, err
		}
		// A reachable shard will soon have capacity again; an unreachable one will not.
		for _, f := range full {
			if r.router.Unreachable(uint32(f.shard)) {
				return nil, fmt.Errorf("%w: %d earlier commits are pending at shard %d, which is unreachable", ErrOverloaded, f.used, f.shard)
			}
		}
		if err := env.Sleep(ctx, r.router.Env(), admissionRetryInterval); err != nil {
			err = fmt.Errorf("%w: %w", err, ErrOverloaded)
			for _, f := range full {
				err = fmt.Errorf("%w: %d earlier commits are pending at shard %d", err, f.used, f.shard)
			}
			return nil, err
		}
	}
}

// fullShard is a shard at its limit.
type fullShard struct {
	shard txn.ShardID
	used  int
}

// tryAcquire returns a permit, or the shards that are at their limit.
func (r *admissionLimiter) tryAcquire(shards []txn.ShardID) (admitted *permit, full []fullShard, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return nil, nil, ErrClosed
	}
	for _, shard := range shards {
		if taken := r.used[shard]; taken >= r.limit {
			full = append(full, fullShard{shard, taken})
		}
	}
	if len(full) > 0 {
		return nil, full, nil
	}
	admitted = &permit{limiter: r, index: len(r.permits), woken: make(chan struct{}, 1)}
	admitted.shards = admitted.first[:0]
	r.permits = append(r.permits, admitted)
	return admitted, nil, nil
}

// allowDeferral reports whether a shard may delay its response to the CommitTxn of an attempt. It may not if Close or
// a new commit could have to wait for that response.
func (r *admissionLimiter) allowDeferral(shard txn.ShardID, attempt txn.Attempt) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	allowed := !r.closed && r.used[shard] < r.limit/2
	if allowed {
		r.deferred[shard] = attempt
	}
	return allowed
}

// takeDeferred returns one commit for each shard that may still be deferring some, in ascending order of shard.
func (r *admissionLimiter) takeDeferred() (commits []commit.Send) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, shard := range slices.Sorted(maps.Keys(r.deferred)) {
		if r.used[shard] > 0 {
			commits = append(commits, commit.Send{Kind: commit.CommitTxn, Shard: shard, Attempt: r.deferred[shard]})
		}
	}
	clear(r.deferred)
	return commits
}

// close stops admitting machines. The channel idle is closed when all permits have ended.
func (r *admissionLimiter) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.closed {
		r.closed = true
		r.signal()
	}
}

func (r *admissionLimiter) signal() {
	if r.closed && len(r.permits) == 0 {
		close(r.idle)
	}
}

// wake notifies all callers that the clerk's connections are closed.
func (r *admissionLimiter) wake() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range r.permits {
		s.wake()
	}
}

// permit tracks the shards that one machine waits for. They count against the limit only after the caller has its
// outcome; until then the caller's context bounds them. Except for wait, a permit is used by one goroutine at a time.
type permit struct {
	limiter  *admissionLimiter
	index    int           // in limiter.permits; guarded by the limiter's lock
	woken    chan struct{} // wakes the caller to check the machine's driver
	shards   []txn.ShardID
	first    [2]txn.ShardID // initial storage of shards, which avoids an allocation
	detached bool
}

// wait blocks the caller until it is woken. It returns false if ctx has ended or the clerk's connections are closed.
func (s *permit) wait(ctx context.Context) bool {
	_, goesOn := env.Receive(ctx, s.limiter.router.Env(), s.woken)
	return goesOn && !s.limiter.router.Closed()
}

func (s *permit) wake() {
	select {
	case s.woken <- struct{}{}:
	default:
	}
}

// count adjusts the usage of these shards.
func (s *permit) count(change int, shards ...txn.ShardID) {
	if !s.detached {
		return
	}
	s.limiter.mu.Lock()
	defer s.limiter.mu.Unlock()
	for _, shard := range shards {
		if s.limiter.used[shard] += change; s.limiter.used[shard] == 0 {
			delete(s.limiter.used, shard)
		}
	}
}

// awaitShard records a request that the machine retries until the shard responds.
func (s *permit) awaitShard(shard txn.ShardID) {
	if !slices.Contains(s.shards, shard) {
		s.shards = append(s.shards, shard)
		s.count(1, shard)
	}
}

// release records that the machine has no request pending at a shard.
func (s *permit) release(shard txn.ShardID) {
	if i := slices.Index(s.shards, shard); i >= 0 {
		s.shards = slices.Delete(s.shards, i, i+1)
		s.count(-1, shard)
	}
}

// detach wakes the caller for its outcome, and starts counting against the limit.
func (s *permit) detach() {
	s.wake()
	s.detached = true
	s.count(1, s.shards...)
}

// end is called when the machine is done.
func (s *permit) end() {
	s.count(-1, s.shards...)
	s.shards = nil
	s.limiter.mu.Lock()
	defer s.limiter.mu.Unlock()
	last := len(s.limiter.permits) - 1
	s.limiter.permits[s.index] = s.limiter.permits[last]
	s.limiter.permits[s.index].index = s.index
	s.limiter.permits[last], s.limiter.permits = nil, s.limiter.permits[:last]
	s.limiter.signal()
}
