package bench

import (
	"context"
	"encoding/binary"
	"fmt"
	"sync/atomic"

	"github.com/viewline/viewline/clerk"
)

// tailMax is the number of entries that a list keeps, so that values stay small in long runs.
const tailMax = 64

// appender appends entries to lists. Each value holds the length of its list and the last entries. Invariant: no entry
// is lost, duplicated or out of order.
type appender struct {
	keys     *Keyspace
	appended atomic.Uint64
	// The results of final: the length of all lists, the entries seen so far, and the last error found.
	length    uint64
	seen      map[uint64]bool
	misplaced error
}

func (*appender) initial(int) []byte { return make([]byte, 8) }

func (w *appender) operation(ctx context.Context, c *caller) error {
	oid := w.keys.Draw(c.zipf, c.random, 1, 1)[0]
	err := c.update(ctx, func(tx *clerk.Txn) error {
		list, err := c.getToWrite(ctx, tx, oid)
		if err != nil {
			return err
		}
		tail := list[8:]
		if len(tail) >= 8*tailMax {
			tail = tail[8:]
		}
		longer := binary.BigEndian.AppendUint64(make([]byte, 0, 16+len(tail)), number(list)+1)
		return tx.Put(oid, binary.BigEndian.AppendUint64(append(longer, tail...), c.unique()))
	})
	if err == nil {
		w.appended.Add(1)
	}
	return err
}

func (w *appender) final(key int, value []byte) {
	w.length += number(value)
	newest := map[uint64]uint64{} // by caller
	for tail := value[min(8, len(value)):]; len(tail) >= 8; tail = tail[8:] {
		entry := number(tail)
		caller := entry >> 32
		if w.seen[entry] || entry <= newest[caller] {
			w.misplaced = fmt.Errorf("list %d has entry %d of caller %d twice or out of order", key, entry&0xffffffff, caller)
		}
		w.seen[entry], newest[caller] = true, entry
	}
}

func (w *appender) audit() error {
	if want := w.appended.Load(); w.length != want {
		return fmt.Errorf("the lists have %d entries, but %d were appended", w.length, want)
	}
	return w.misplaced
}
