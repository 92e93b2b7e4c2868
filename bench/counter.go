package bench

import (
	"context"
	"encoding/binary"
	"fmt"
	"sync/atomic"

	"github.com/viewline/viewline/clerk"
)

// counter increments keys: a single hot key, unless the run has more. Invariant: the counters add up to the number of
// commits.
type counter struct {
	keys  *Keyspace
	bytes int
	added atomic.Uint64
	total uint64
}

func (w *counter) initial(int) []byte { return make([]byte, max(8, w.bytes)) }

func (w *counter) operation(ctx context.Context, c *caller) error {
	oid := w.keys.Draw(c.zipf, c.random, 1, 1)[0]
	err := c.update(ctx, func(tx *clerk.Txn) error {
		old, err := c.getToWrite(ctx, tx, oid)
		if err != nil {
			return err
		}
		return tx.Put(oid, withNumber(old, number(old)+1))
	})
	if err == nil {
		w.added.Add(1)
	}
	return err
}

func (w *counter) final(_ int, value []byte) { w.total += number(value) }

func (w *counter) audit() error {
	if want := w.added.Load(); w.total != want {
		return fmt.Errorf("the counters show %d, but %d increments committed", w.total, want)
	}
	return nil
}

// adder is counter with atomic operations, whose values are decimal numbers.
type adder struct {
	keys   *Keyspace
	counts counter
}

func (*adder) initial(int) []byte { return []byte("0") }

func (w *adder) operation(ctx context.Context, c *caller) error {
	oid := w.keys.Draw(c.zipf, c.random, 1, 1)[0]
	err := c.update(ctx, func(tx *clerk.Txn) error { return tx.Add(oid, 1) })
	if err == nil {
		w.counts.added.Add(1)
	}
	return err
}

func (w *adder) final(_ int, value []byte) { w.counts.total += decimal(value) }

func (w *adder) audit() error { return w.counts.audit() }

// number returns the first eight bytes of a value as a number; 0 for a shorter value.
func number(value []byte) uint64 {
	if len(value) < 8 {
		return 0
	}
	return binary.BigEndian.Uint64(value)
}

// withNumber returns a copy of a value with another number in its first eight bytes.
func withNumber(value []byte, number uint64) []byte {
	changed := append([]byte(nil), value...)
	binary.BigEndian.PutUint64(changed, number)
	return changed
}
