package main

import (
	"context"
	"sync"
	"time"

	"github.com/viewline/viewline/bench/internal/release/driver/protocol"
)

// stallTimeout bounds a turn, and a transaction that loads keys.
const stallTimeout = time.Minute

// caller runs one operation.
type caller func(context.Context) error

// turn counts completed operations. All callers are busy throughout its timed part.
type turn struct {
	request protocol.Request

	mu       sync.Mutex
	began    time.Time
	response protocol.Response
}

// complete records an operation, and reports whether its caller should start another.
func (t *turn) complete(started time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.response.Completed++
	now, timed := time.Now(), t.response.Completed-t.request.LeadIn
	switch timed {
	case 0:
		t.began = now
	case t.request.Timed:
		t.response.Elapsed = now.Sub(t.began)
	}
	if timed > 0 {
		t.response.Latencies = append(t.response.Latencies, now.Sub(started))
	}
	return timed < t.request.Timed
}

// runTurn returns when no operation is in flight. The first failed operation fails the turn.
func runTurn(ctx context.Context, callers []caller, request protocol.Request) (protocol.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, stallTimeout)
	defer cancel()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	t := &turn{request: request}
	var running sync.WaitGroup
	for _, call := range callers {
		running.Go(func() {
			for more := true; more; {
				started := time.Now()
				if err := call(ctx); err != nil {
					fail(err)
					return
				}
				more = t.complete(started)
			}
		})
	}
	running.Wait()
	return t.response, context.Cause(ctx)
}
