// Package counter has counters in viewline that many processes use at once: some add to one, and others take unique numbers
// from one.
//
//	visits, err := counter.New(c, "visits")
//	...
//	err = visits.Add(ctx, 1)
//
//	orders, err := counter.New(c, "orders")
//	...
//	id, err := orders.Next(ctx) // 1, then 2, and so on, in all processes
//
// A counter is one object with a number as text, and 0 if the object is not there.
package counter

import (
	"context"
	"errors"
	"math"
	"slices"
	"strconv"
	"sync"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

// BlockMax is the most numbers of one call of NextBlock.
const BlockMax = 1 << 32

// ErrBlock is the error of NextBlock for less than one number.
var ErrBlock = errors.New("counter: a block has at least one number")

// Counter is safe for concurrent use. All callers of Next in a process should share one, because it takes numbers for all of
// them at once.
type Counter struct {
	clerk *clerk.Clerk
	oid   string

	taking  chan struct{} // full while a caller takes numbers for all that wait
	mu      sync.Mutex
	waiting []*block
}

// block is what one caller of NextBlock wants.
type block struct {
	size  int64
	first int64
	taken chan struct{} // closed when first is known
}

// New returns the counter with a name, which is that of its object. A bad name is a *txn.LimitError.
func New(c *clerk.Clerk, name string) (*Counter, error) {
	if err := txn.CheckOID(name); err != nil {
		return nil, err
	}
	return &Counter{clerk: c, oid: name, taking: make(chan struct{}, 1)}, nil
}

// Add adds a number, which may be negative. Those who add at the same time do not wait for each other. If the sum would be
// beyond 64 bits, or the object has other content, the error is a *clerk.UnfitError. The others are those of clerk.Clerk.Update.
func (c *Counter) Add(ctx context.Context, n int64) error { return c.clerk.Add(ctx, c.oid, n) }

// AddIn is Add in a transaction of the caller, if that commits.
func (c *Counter) AddIn(tx *clerk.Txn, n int64) error { return tx.Add(c.oid, n) }

// Value returns the number.
func (c *Counter) Value(ctx context.Context) (int64, error) {
	value, err := c.clerk.Get(ctx, c.oid)
	if errors.Is(err, clerk.ErrNotFound) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	return c.plus(value, 0)
}

// plus returns the sum of the object's number and n.
func (c *Counter) plus(value []byte, n int64) (int64, error) {
	now, ok := txn.Number(value)
	if !ok || now > math.MaxInt64-n {
		change := txn.WriteEntry{OID: c.oid, Kind: txn.Add, Value: strconv.AppendInt(nil, n, 10)}
		return 0, &clerk.UnfitError{OID: c.oid, Change: change, Found: value}
	}
	return now + n, nil
}

// Next adds 1 and returns the new value. So no other call gets the same number, and later ones get larger ones. Numbers may
// be left out after an error.
//
// Next reads the counter, which Add does not. So use one counter for Next and another one for Add.
func (c *Counter) Next(ctx context.Context) (int64, error) { return c.NextBlock(ctx, 1) }

// NextBlock is Next for n successive numbers, up to BlockMax. It returns the first of them.
func (c *Counter) NextBlock(ctx context.Context, n int64) (first int64, err error) {
	switch {
	case n < 1:
		return 0, ErrBlock
	case n > BlockMax:
		return 0, &txn.LimitError{Name: "numbers of a block", Limit: BlockMax, Actual: uint64(n)}
	}
	mine := &block{size: n, taken: make(chan struct{})}
	c.mu.Lock()
	c.waiting = append(c.waiting, mine)
	c.mu.Unlock()
	select {
	case <-mine.taken:
		return mine.first, nil
	case c.taking <- struct{}{}:
		defer func() { <-c.taking }()
		return c.takeAll(ctx, mine)
	case <-ctx.Done():
		c.mu.Lock()
		defer c.mu.Unlock()
		c.waiting = slices.DeleteFunc(c.waiting, func(b *block) bool { return b == mine })
		return 0, context.Cause(ctx)
	}
}

// takeAll takes the blocks of all who wait, in one transaction, and returns that of the caller. If that fails, the others wait for
// the next one.
func (c *Counter) takeAll(ctx context.Context, mine *block) (int64, error) {
	c.mu.Lock()
	blocks := c.waiting
	c.waiting = nil
	c.mu.Unlock()
	if !slices.Contains(blocks, mine) { // another caller has taken it just before
		c.giveBack(blocks)
		return mine.first, nil
	}
	var size int64
	for _, block := range blocks {
		size += block.size
	}
	next, err := c.take(ctx, size)
	if err != nil {
		c.giveBack(slices.DeleteFunc(blocks, func(b *block) bool { return b == mine }))
		return 0, err
	}
	for _, block := range blocks {
		block.first = next
		next += block.size
		close(block.taken)
	}
	return mine.first, nil
}

func (c *Counter) giveBack(blocks []*block) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waiting = append(blocks, c.waiting...)
}

// take adds n, and returns the first of these numbers.
func (c *Counter) take(ctx context.Context, n int64) (int64, error) {
	return clerk.Do(ctx, c.clerk, func(tx *clerk.Txn) (int64, error) {
		value, err := tx.Get(ctx, c.oid)
		if errors.Is(err, clerk.ErrNotFound) {
			value, err = []byte("0"), nil
		}
		if err != nil {
			return 0, err
		}
		sum, err := c.plus(value, n)
		if err != nil {
			return 0, err
		}
		return sum - n + 1, tx.Put(c.oid, strconv.AppendInt(nil, sum, 10))
	})
}
