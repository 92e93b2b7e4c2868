package chaos

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/verify/workload"
	"github.com/viewline/viewline/txn"
)

// readersPerKey is the number of clients that read each counter, in addition to its writer.
const readersPerKey = 4

// stalenessChecker increments one counter on each shard and reads the counters through a clerk. A response is stale if
// it has a lower value or timestamp than was acknowledged before the request was sent.
type stalenessChecker struct {
	clerk    *clerk.Clerk
	counters []*counter
	moving   bool // slots move, so a counter may be on any shard
	// highest is the largest timestamp that any clerk has received so far.
	highest atomic.Uint64
	gets    atomic.Int64
}

// counter is the key of the staleness checker that begins on one shard.
type counter struct {
	shard txn.ShardID // at the start
	oid   string
	acked atomic.Uint64 // the largest acknowledged number
	// began is when the write of acked began, in nanoseconds since the Unix epoch.
	began atomic.Int64
}

// newStalenessChecker uses, for each shard, the first key that name generates on that shard.
func newStalenessChecker(ctx context.Context, cluster target, options clerk.Options, name func(n int) string) (*stalenessChecker, error) {
	w := &stalenessChecker{}
	var err error
	options.Hooks = clerk.Hooks{Committed: func(c clerk.Committed) { w.observe(c.Attempt.TS) }}
	if w.clerk, err = clerk.Dial(ctx, options); err != nil {
		return nil, err
	}
	for _, shard := range cluster.Shards() {
		for n := 0; ; n++ {
			if oid := name(n); w.clerk.ShardOf(oid) == shard {
				w.counters = append(w.counters, &counter{shard: txn.ShardID(shard), oid: oid})
				break
			}
		}
	}
	return w, nil
}

// counterOn returns a counter that is on a shard now. If all have moved away it returns the one that began there, which the
// shard must not serve from a stale copy. For the coordinator it returns nil.
func (c *stalenessChecker) counterOn(group uint32) (found *counter) {
	for _, candidate := range c.counters {
		if c.clerk.ShardOf(candidate.oid) == group {
			return candidate
		}
		if uint32(candidate.shard) == group {
			found = candidate
		}
	}
	return found
}

// observe records an issued timestamp.
func (c *stalenessChecker) observe(timestamp txn.Timestamp) {
	for {
		known := c.highest.Load()
		if uint64(timestamp) <= known || c.highest.CompareAndSwap(known, uint64(timestamp)) {
			return
		}
	}
}

// step writes or reads one key. The first client of each key is its only writer.
func (c *stalenessChecker) step(ctx context.Context, client *workload.Client) error {
	p := c.counters[client.ID%len(c.counters)]
	if client.ID < len(c.counters) {
		return c.write(ctx, p)
	}
	return c.read(ctx, p)
}

// write increases the number by one. The transaction reads the number first, because validation against an old
// version would be as wrong as returning one.
func (c *stalenessChecker) write(ctx context.Context, p *counter) error {
	began, acked := time.Now(), p.acked.Load()
	err := c.clerk.Update(ctx, func(tx *clerk.Txn) error {
		values, err := tx.GetMulti(ctx, p.oid)
		if err != nil {
			return err
		}
		if err := checkFresh(p.oid, parseCounter(values[0].Bytes), acked); err != nil {
			return err
		}
		return tx.Put(p.oid, []byte(strconv.FormatUint(acked+1, 10)))
	})
	if err != nil {
		return fmt.Errorf("chaos: staleness checker: %w", err)
	}
	p.acked.Store(acked + 1)
	p.began.Store(began.UnixNano())
	return nil
}

// read compares one snapshot with what was acknowledged before the request.
func (c *stalenessChecker) read(ctx context.Context, p *counter) error {
	acked, highest := p.acked.Load(), c.highest.Load()
	var number uint64
	var timestamp txn.Timestamp
	err := c.clerk.View(ctx, func(s *clerk.Snapshot) error {
		timestamp = s.Timestamp()
		value, err := s.Get(ctx, p.oid)
		if errors.Is(err, clerk.ErrNotFound) {
			return nil
		}
		number = parseCounter(value)
		return err
	})
	if err != nil {
		return fmt.Errorf("chaos: staleness checker: %w", err)
	}
	c.observe(timestamp)
	c.gets.Add(1)
	if err := checkFresh(p.oid, number, acked); err != nil {
		return err
	}
	return checkIncreasing(uint64(timestamp), highest)
}

func parseCounter(value []byte) uint64 {
	number, err := strconv.ParseUint(string(value), 10, 64)
	if err != nil {
		return 0 // an invalid number counts as stale
	}
	return number
}

func checkFresh(oid string, number, acked uint64) error {
	if number < acked {
		return fmt.Errorf("%w: %s was %d after %d was acknowledged", ErrStale, oid, number, acked)
	}
	return nil
}

func checkIncreasing(timestamp, highest uint64) error {
	if timestamp <= highest {
		return fmt.Errorf("%w: timestamp %d was issued after %d", ErrStale, timestamp, highest)
	}
	return nil
}

// awaitWrites waits until every counter has an acknowledged write that began after since.
func (c *stalenessChecker) awaitWrites(ctx context.Context, since time.Time) error {
	return operator.Poll(ctx, func() error {
		for _, p := range c.counters {
			if p.began.Load() <= since.UnixNano() {
				return fmt.Errorf("chaos: staleness checker: no write of %s was acknowledged", p.oid)
			}
		}
		return nil
	})
}

func (c *stalenessChecker) close() error { return c.clerk.Close() }
