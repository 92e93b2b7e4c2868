package clerk

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

const (
	// endBatchDelay is how long an EndTxn waits for others to join its batch. It is far below the age at which a shard
	// resends a commit without an EndTxn.
	endBatchDelay = 500 * time.Millisecond
	// endBatchMax is the size at which a batch is sent immediately.
	endBatchMax = 256
)

// endBatcher batches EndTxn requests for transactions that all their shards have committed. No caller waits for an
// EndTxn, but each request costs a log entry.
type endBatcher struct {
	router *route.Router

	mu       sync.Mutex
	waiting  map[txn.ShardID][]txn.TxnID // guarded by mu; fewer than endBatchMax for each shard
	timerSet bool                        // guarded by mu
}

func newEndBatcher(router *route.Router) *endBatcher {
	return &endBatcher{router: router, waiting: map[txn.ShardID][]txn.TxnID{}}
}

// add queues an EndTxn for a shard.
func (e *endBatcher) add(shard txn.ShardID, id txn.TxnID) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.waiting[shard] = append(e.waiting[shard], id)
	if len(e.waiting[shard]) >= endBatchMax {
		e.send(shard, nil)
	}
	if !e.timerSet && len(e.waiting) > 0 {
		e.timerSet = true
		e.router.Env().AfterFunc(endBatchDelay, e.timeout)
	}
}

func (e *endBatcher) timeout() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.timerSet = false
	e.sendAll(nil)
}

// sendAll sends every shard's batch and returns the number of requests. See send for done.
func (e *endBatcher) sendAll(done func()) int {
	shards := slices.Sorted(maps.Keys(e.waiting))
	for _, shard := range shards {
		e.send(shard, done)
	}
	return len(shards)
}

// send sends one shard's batch. The response is ignored, because a shard that misses an EndTxn recovers by itself.
// If done is set, it is called when the request completes. Otherwise nothing waits, and the shard may defer the request.
func (e *endBatcher) send(shard txn.ShardID, done func()) {
	request := wire.EndRequest(e.waiting[shard], done == nil)
	delete(e.waiting, shard)
	e.router.Send(route.Call{Group: uint32(shard), Request: request, Paced: true}, func(*pb.Response, error) {
		if done != nil {
			done()
		}
	})
}

// flush sends all batches and waits for the responses until ctx ends.
func (e *endBatcher) flush(ctx context.Context) {
	e.mu.Lock()
	answered := make(chan struct{}, len(e.waiting))
	sent := e.sendAll(func() { answered <- struct{}{} })
	e.mu.Unlock()
	for ; sent > 0 && ctx.Err() == nil; sent-- {
		env.Receive(ctx, e.router.Env(), answered)
	}
}
