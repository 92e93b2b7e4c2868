package pebblerows

import (
	"context"
	"sync"
	"sync/atomic"
)

// compactionTurn lets one store of a node compact at a time. A nearly full disk has room for one compaction, so several
// could all fail. The zero value is free.
type compactionTurn struct {
	once   sync.Once
	taken  chan struct{}
	holder atomic.Pointer[tableFS]
}

// take waits until a store has the turn, or ctx ends.
func (t *compactionTurn) take(ctx context.Context, store *tableFS) {
	t.once.Do(func() { t.taken = make(chan struct{}, 1) })
	if t.holder.Load() == store {
		return
	}
	select {
	case t.taken <- struct{}{}:
		t.holder.Store(store)
	case <-ctx.Done():
	}
}

// release ends a store's turn, if it has it.
func (t *compactionTurn) release(store *tableFS) {
	if t.holder.CompareAndSwap(store, nil) {
		<-t.taken
	}
}
