// Package counter implements distributed counters on viewline. Many processes can concurrently add to a counter, or
// allocate unique numbers from one.
//
//	visits, err := counter.New(c, "visits")
//	...
//	err = visits.Add(ctx, 1)
//
//	orders, err := counter.New(c, "orders")
//	...
//	id, err := orders.Next(ctx) // 1, 2, 3, ..., unique across all processes
//
// A counter is one key whose value is a decimal integer. A missing key counts as 0.
package counter

import (
	"context"
	"errors"
	"math"
	"slices"
	"strconv"
	"sync"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/txn"
)

// BlockMax is the maximum size of a block in NextBlock.
const BlockMax = 1 << 32

// ErrBlock is returned by NextBlock for a size below 1.
var ErrBlock = errors.New("counter: the block size must be at least 1")

// Counter is a distributed counter. It is safe for concurrent use. All callers of Next in a process should share one
// Counter, because it batches their requests into one transaction.
type Counter struct {
	clerk *clerk.Clerk
	oid   string

	allocating chan struct{} // a mutex, held by the caller that allocates for the whole batch
	mu         sync.Mutex
	waiting    []*blockRequest
}

// blockRequest is one pending call of NextBlock.
type blockRequest struct {
	size  int64
	first int64
	done  chan struct{} // closed when first is known
}

// New returns the counter that is stored at the key name. It returns a *txn.LimitError if name is not a valid key.
func New(c *clerk.Clerk, name string) (*Counter, error) {
	if err := txn.CheckOID(name); err != nil {
		return nil, err
	}
	return &Counter{clerk: c, oid: name, allocating: make(chan struct{}, 1)}, nil
}

// Add atomically adds n, which may be negative. Concurrent calls neither conflict nor wait for each other. Add returns
// a *clerk.UnfitError if the sum overflows 64 bits or the value is not an integer, and otherwise the errors of
// clerk.Clerk.Update.
func (c *Counter) Add(ctx context.Context, n int64) error { return c.clerk.Add(ctx, c.oid, n) }

// AddIn is Add as part of the caller's transaction.
func (c *Counter) AddIn(tx *clerk.Txn, n int64) error { return tx.Add(c.oid, n) }

// Value returns the current value.
func (c *Counter) Value(ctx context.Context) (int64, error) {
	value, err := c.clerk.Get(ctx, c.oid)
	if errors.Is(err, clerk.ErrNotFound) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	return c.checkedSum(value, 0)
}

// checkedSum parses value and adds n, which must not be negative.
func (c *Counter) checkedSum(value []byte, n int64) (int64, error) {
	current, ok := txn.Number(value)
	if !ok || current > math.MaxInt64-n {
		change := txn.WriteEntry{OID: c.oid, Kind: txn.Add, Value: strconv.AppendInt(nil, n, 10)}
		return 0, &clerk.UnfitError{OID: c.oid, Change: change, Found: value}
	}
	return current + n, nil
}

// Next increments the counter and returns the new value. The results are unique and increasing. An error may leave a
// gap.
//
// Unlike Add, Next reads the counter, and so conflicts with concurrent writes. Use separate counters for Next and Add.
func (c *Counter) Next(ctx context.Context) (int64, error) { return c.NextBlock(ctx, 1) }

// NextBlock is Next for a block of n consecutive numbers, up to BlockMax. It returns the first number.
func (c *Counter) NextBlock(ctx context.Context, n int64) (first int64, err error) {
	switch {
	case n < 1:
		return 0, ErrBlock
	case n > BlockMax:
		return 0, &txn.LimitError{Name: "numbers of a block", Limit: BlockMax, Actual: uint64(n)}
	}
	own := &blockRequest{size: n, done: make(chan struct{})}
	c.mu.Lock()
	c.waiting = append(c.waiting, own)
	c.mu.Unlock()
	select {
	case <-own.done:
		return own.first, nil
	case c.allocating <- struct{}{}:
		defer func() { <-c.allocating }()
		return c.allocateBatch(ctx, own)
	case <-ctx.Done():
		c.mu.Lock()
		defer c.mu.Unlock()
		c.waiting = slices.DeleteFunc(c.waiting, func(b *blockRequest) bool { return b == own })
		return 0, ctxerr.Cause(ctx)
	}
}

// allocateBatch allocates all pending blocks in one transaction, and returns the first number of the caller's own. If
// the transaction fails, the other requests stay pending for the next batch.
func (c *Counter) allocateBatch(ctx context.Context, own *blockRequest) (int64, error) {
	c.mu.Lock()
	blocks := c.waiting
	c.waiting = nil
	c.mu.Unlock()
	if !slices.Contains(blocks, own) { // the previous batch included it
		c.requeue(blocks)
		return own.first, nil
	}
	var size int64
	for _, block := range blocks {
		size += block.size
	}
	next, err := c.allocate(ctx, size)
	if err != nil {
		c.requeue(slices.DeleteFunc(blocks, func(b *blockRequest) bool { return b == own }))
		return 0, err
	}
	for _, block := range blocks {
		block.first = next
		next += block.size
		close(block.done)
	}
	return own.first, nil
}

func (c *Counter) requeue(blocks []*blockRequest) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waiting = append(blocks, c.waiting...)
}

// allocate adds n to the counter, and returns the first of the n numbers.
func (c *Counter) allocate(ctx context.Context, n int64) (int64, error) {
	return clerk.Do(ctx, c.clerk, func(tx *clerk.Txn) (int64, error) {
		value, err := tx.Get(ctx, c.oid)
		if errors.Is(err, clerk.ErrNotFound) {
			value, err = []byte("0"), nil
		}
		if err != nil {
			return 0, err
		}
		sum, err := c.checkedSum(value, n)
		if err != nil {
			return 0, err
		}
		return sum - n + 1, tx.Put(c.oid, strconv.AppendInt(nil, sum, 10))
	})
}
