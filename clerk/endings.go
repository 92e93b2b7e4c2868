package clerk

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/internal/route"
	"github.com/viewline/viewline/internal/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

const (
	// endBatchDelay is how long an EndTxn waits for others to join its batch.
	endingsPause = 100 * time.Millisecond
	// endBatchMax is the size at which a batch is sent immediately.
	endingsMost = 256
)

// endBatcher batches EndTxn requests for transactions that all their shards have committed. No caller waits for an
// EndTxn, but each request costs a log entry.
type endings struct {
	router *route.Router

	mu      sync.Mutex
	waiting map[txn.ShardID][]*pb.TxnID // guarded by mu; fewer than endBatchMax for each shard
	set     bool // guarded by mu
}

func newEndings(router *route.Router) *endings {
	return &endings{router: router, waiting: map[txn.ShardID][]*pb.TxnID{}}
}

// add queues an EndTxn for a shard.
func (e *endings) add(shard txn.ShardID, id txn.TxnID) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.waiting[shard] = append(e.waiting[shard], wire.ID(id))
	if len(e.waiting[shard]) >= endingsMost {
		e.send(shard, func() {})
	}
	if !e.set && len(e.waiting) > 0 {
		e.set = true
		e.router.Env().AfterFunc(endingsPause, e.timeout)
	}
}

func (e *endings) timeout() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.set = false
	e.sendAll(func() {})
}

// sendAll sends every shard's batch and returns the number of requests. Each calls done when it completes.
func (e *endings) sendAll(done func()) int {
	shards := slices.Sorted(maps.Keys(e.waiting))
	for _, shard := range shards {
		e.send(shard, done)
	}
	return len(shards)
}

// send sends one shard's batch. The response is ignored, because a shard that misses an EndTxn recovers by itself.
func (e *endings) send(shard txn.ShardID, done func()) {
	request := &pb.Request{Body: &pb.Request_EndTxn{EndTxn: &pb.EndTxnRequest{Ids: e.waiting[shard]}}}
	delete(e.waiting, shard)
	e.router.Send(route.Call{Group: uint32(shard), Request: request, Paced: true}, func(*pb.Response, error) { done() })
}

// flush sends all batches and waits for the responses until ctx ends.
func (e *endings) flush(ctx context.Context) {
	e.mu.Lock()
	answered := make(chan struct{}, len(e.waiting))
	sent := e.sendAll(func() { answered <- struct{}{} })
	e.mu.Unlock()
	for ; sent > 0 && ctx.Err() == nil; sent-- {
		env.Receive(ctx, e.router.Env(), answered)
	}
}
