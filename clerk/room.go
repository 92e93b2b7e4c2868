package clerk

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/internal/route"
	"github.com/viewline/viewline/txn"
)

// admissionRetryInterval is how often a waiting commit checks the limiter.
const roomPause = 2 * time.Millisecond

// admissionLimiter bounds, per shard, the transactions that have returned to their callers but still have a decision or
// fence in flight. The limits are separate, so that an unreachable shard does not block commits on other shards. A
// commit that involves a shard at its limit waits, or fails if that shard is unreachable.
type room struct {
	most   int
	router *route.Router

	mu     sync.Mutex
	taken  map[txn.ShardID]int
	stays  []*stay // one for each running machine
	closed bool          // no more machines may start
	idle   chan struct{} // closed once the limiter is closed and has no permits
}

func newRoom(most int, router *route.Router) *room {
	return &room{most: most, router: router, taken: map[txn.ShardID]int{}, idle: make(chan struct{})}
}

// acquire returns a permit for a machine that involves these shards; the caller must end it. The error is ErrClosed, or
// an ErrOverloaded that names the full shards and wraps the context's cause if that has ended.
func (r *room) enter(ctx context.Context, shards []txn.ShardID) (*stay, error) {
	for {
		admitted, full, err := r.try(shards)
		if admitted != nil || err != nil {
			return admitted, err
		}
		// A reachable shard will soon have capacity again; an unreachable one will not.
		for _, f := range full {
			if r.router.Away(uint32(f.shard)) {
				return nil, fmt.Errorf("%w: %d earlier commits still wait for shard %d, which does not answer", ErrOverloaded, f.taken, f.shard)
			}
		}
		if err := env.Sleep(ctx, r.router.Env(), roomPause); err != nil {
			err = fmt.Errorf("%w: %w", err, ErrOverloaded)
			for _, f := range full {
				err = fmt.Errorf("%w: %d earlier commits still wait for shard %d", err, f.taken, f.shard)
			}
			return nil, err
		}
	}
}

// fullShard is a shard at its limit.
type fullShard struct {
	shard txn.ShardID
	taken int
}

// tryAcquire returns a permit, or the shards that are at their limit.
func (r *room) try(shards []txn.ShardID) (admitted *stay, full []fullShard, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return nil, nil, ErrClosed
	}
	for _, shard := range shards {
		if taken := r.taken[shard]; taken >= r.most {
			full = append(full, fullShard{shard, taken})
		}
	}
	if len(full) > 0 {
		return nil, full, nil
	}
	admitted = &stay{room: r, place: len(r.stays), news: make(chan struct{}, 1)}
	admitted.waits = admitted.first[:0]
	r.stays = append(r.stays, admitted)
	return admitted, nil, nil
}

// close stops admitting machines. The channel idle is closed when all permits have ended.
func (r *room) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.closed {
		r.closed = true
		r.signal()
	}
}

func (r *room) signal() {
	if r.closed && len(r.stays) == 0 {
		close(r.idle)
	}
}

// wake notifies all callers that the clerk's connections are closed.
func (r *room) wake() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range r.stays {
		s.wake()
	}
}

// permit tracks the shards that one machine waits for. They count against the limit only after the caller has its
// outcome; until then the caller's context bounds them. Except for wait, a permit is used by one goroutine at a time.
type stay struct {
	room     *room
	place    int // in limiter.permits; guarded by the limiter's lock
	news     chan struct{} // wakes the caller to check the machine's driver
	waits    []txn.ShardID
	first    [2]txn.ShardID // initial storage of shards, which avoids an allocation
	answered bool
}

// wait blocks the caller until it is woken. It returns false if ctx has ended or the clerk's connections are closed.
func (s *stay) wait(ctx context.Context) bool {
	_, goesOn := env.Receive(ctx, s.room.router.Env(), s.news)
	return goesOn && !s.room.router.Closed()
}

func (s *stay) wake() {
	select {
	case s.news <- struct{}{}:
	default:
	}
}

// count adjusts the usage of these shards.
func (s *stay) count(change int, shards ...txn.ShardID) {
	if !s.answered {
		return
	}
	s.room.mu.Lock()
	defer s.room.mu.Unlock()
	for _, shard := range shards {
		if s.room.taken[shard] += change; s.room.taken[shard] == 0 {
			delete(s.room.taken, shard)
		}
	}
}

// awaitShard records a request that the machine retries until the shard responds.
func (s *stay) asked(shard txn.ShardID) {
	if !slices.Contains(s.waits, shard) {
		s.waits = append(s.waits, shard)
		s.count(1, shard)
	}
}

// release records that the machine needs nothing more from a shard for now.
func (s *stay) release(shard txn.ShardID) {
	if i := slices.Index(s.waits, shard); i >= 0 {
		s.waits = slices.Delete(s.waits, i, i+1)
		s.count(-1, shard)
	}
}

// detach wakes the caller for its outcome, and starts counting against the limit.
func (s *stay) answer() {
	s.wake()
	s.answered = true
	s.count(1, s.waits...)
}

// end is called when the machine is done.
func (s *stay) end() {
	s.count(-1, s.waits...)
	s.waits = nil
	s.room.mu.Lock()
	defer s.room.mu.Unlock()
	last := len(s.room.stays) - 1
	s.room.stays[s.place] = s.room.stays[last]
	s.room.stays[s.place].place = s.place
	s.room.stays[last], s.room.stays = nil, s.room.stays[:last]
	s.room.signal()
}
