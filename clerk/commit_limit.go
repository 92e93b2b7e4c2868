package clerk

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/commit"
)

// admissionLimiter bounds, per shard, the transactions that have returned to their callers but still have a decision or
// fence in flight. The limits are separate, so that an unreachable shard does not block commits on other shards. A
// commit that involves a shard at its limit waits.
type admissionLimiter struct {
	limit  int
	router *route.Router

	mu   sync.Mutex
	used map[txn.ShardID]int
	// freed is closed when a shard falls below its limit, or the limiter closes. It is nil if no commit waits for that.
	freed chan struct{}
	// deferred holds the last attempt whose commit each shard was allowed to defer.
	deferred map[txn.ShardID]txn.Attempt
	permits  []*permit     // one for each running machine
	closed   bool          // no more machines may start
	idle     chan struct{} // closed once the limiter is closed and has no permits
}

func newAdmissionLimiter(limit int, router *route.Router) *admissionLimiter {
	return &admissionLimiter{
		limit: limit, router: router,
		used: map[txn.ShardID]int{}, deferred: map[txn.ShardID]txn.Attempt{}, idle: make(chan struct{}),
	}
}

// acquire returns a permit for a machine that involves these shards; the caller must end it. The error is ErrClosed, or
// an ErrOverloaded that names the full shards and wraps the context's error if that has ended.
func (l *admissionLimiter) acquire(ctx context.Context, shards []txn.ShardID) (*permit, error) {
	for {
		admitted, full, freed, err := l.tryAcquire(shards)
		if admitted != nil || err != nil {
			return admitted, err
		}
		env.Receive(ctx, l.router.Env(), freed)
		if cause := ctxerr.Cause(ctx); cause != nil {
			err = fmt.Errorf("%w: %w", cause, ErrOverloaded)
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

// tryAcquire returns a permit, or the shards that are at their limit and the signal to try again.
func (l *admissionLimiter) tryAcquire(
	shards []txn.ShardID,
) (admitted *permit, full []fullShard, freed <-chan struct{}, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil, nil, nil, ErrClosed
	}
	for _, shard := range shards {
		if taken := l.used[shard]; taken >= l.limit {
			full = append(full, fullShard{shard, taken})
		}
	}
	if len(full) > 0 {
		if l.freed == nil {
			l.freed = make(chan struct{})
		}
		return nil, full, l.freed, nil
	}
	admitted = &permit{limiter: l, index: len(l.permits), woken: make(chan struct{}, 1)}
	admitted.shards = admitted.first[:0]
	l.permits = append(l.permits, admitted)
	return admitted, nil, nil, nil
}

// resumeWaiting lets the waiting commits try again. The caller holds the lock.
func (l *admissionLimiter) resumeWaiting() {
	if l.freed != nil {
		close(l.freed)
		l.freed = nil
	}
}

// allowDeferral reports whether a shard may delay its response to the CommitTxn of an attempt. It may not if Close or
// a new commit could have to wait for that response.
func (l *admissionLimiter) allowDeferral(shard txn.ShardID, attempt txn.Attempt) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	allowed := !l.closed && l.used[shard] < l.limit/2
	if allowed {
		l.deferred[shard] = attempt
	}
	return allowed
}

// takeDeferred returns one commit for each shard that may still be deferring some, in ascending order of shard.
func (l *admissionLimiter) takeDeferred() (commits []commit.Send) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, shard := range slices.Sorted(maps.Keys(l.deferred)) {
		if l.used[shard] > 0 {
			commits = append(commits, commit.Send{Kind: commit.CommitTxn, Shard: shard, Attempt: l.deferred[shard]})
		}
	}
	clear(l.deferred)
	return commits
}

// close stops admitting machines. The channel idle is closed when all permits have ended.
func (l *admissionLimiter) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.closed {
		l.closed = true
		l.resumeWaiting()
		l.signal()
	}
}

func (l *admissionLimiter) signal() {
	if l.closed && len(l.permits) == 0 {
		close(l.idle)
	}
}

// wake notifies all callers that the clerk's connections are closed.
func (l *admissionLimiter) wake() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range l.permits {
		p.wake()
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
func (p *permit) wait(ctx context.Context) bool {
	_, alive := env.Receive(ctx, p.limiter.router.Env(), p.woken)
	return alive && !p.limiter.router.Closed()
}

func (p *permit) wake() { env.Notify(p.woken) }

// count adjusts the usage of these shards.
func (p *permit) count(change int, shards ...txn.ShardID) {
	if !p.detached {
		return
	}
	p.limiter.mu.Lock()
	defer p.limiter.mu.Unlock()
	for _, shard := range shards {
		if change < 0 && p.limiter.used[shard] == p.limiter.limit {
			p.limiter.resumeWaiting()
		}
		p.limiter.used[shard] += change
		if p.limiter.used[shard] == 0 {
			delete(p.limiter.used, shard)
		}
	}
}

// awaitShard records a request that the machine retries until the shard responds.
func (p *permit) awaitShard(shard txn.ShardID) {
	if !slices.Contains(p.shards, shard) {
		p.shards = append(p.shards, shard)
		p.count(1, shard)
	}
}

// release records that the machine has no request pending at a shard.
func (p *permit) release(shard txn.ShardID) {
	if i := slices.Index(p.shards, shard); i >= 0 {
		p.shards = slices.Delete(p.shards, i, i+1)
		p.count(-1, shard)
	}
}

// detach wakes the caller for its outcome, and starts counting against the limit.
func (p *permit) detach() {
	p.wake()
	p.detached = true
	p.count(1, p.shards...)
}

// end is called when the machine is done.
func (p *permit) end() {
	p.count(-1, p.shards...)
	p.shards = nil
	p.limiter.mu.Lock()
	defer p.limiter.mu.Unlock()
	last := len(p.limiter.permits) - 1
	p.limiter.permits[p.index] = p.limiter.permits[last]
	p.limiter.permits[p.index].index = p.index
	p.limiter.permits[last], p.limiter.permits = nil, p.limiter.permits[:last]
	p.limiter.signal()
}
