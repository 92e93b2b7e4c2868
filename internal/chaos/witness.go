package chaos

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster/process"
	"github.com/viewline/viewline/internal/operator"
	"github.com/viewline/viewline/internal/testkit/workload"
	"github.com/viewline/viewline/txn"
)

// readers is the number of goroutines that read each place through the clerk, in addition to its writer.
const readers = 4

// witness writes increasing numbers to an object on each shard, remembers what was acknowledged, and reads the
// objects through a clerk. An answer with less than what was acknowledged before the request is stale.
type witness struct {
	clerk  *clerk.Clerk
	places []*place
	// highest is the largest timestamp that any clerk has received so far.
	highest atomic.Uint64
	gets    atomic.Int64
}

// place is the witness's object on one shard.
type place struct {
	shard txn.ShardID
	oid   string
	acked atomic.Uint64 // the largest acknowledged number
	// began is when the write of acked began, in nanoseconds since the Unix epoch.
	began atomic.Int64
}

// newWitness takes the first of these names that lies on a shard for the object there.
func newWitness(ctx context.Context, cluster *process.Cluster, options clerk.Options, name func(n int) string) (*witness, error) {
	w := &witness{}
	var err error
	options.Hooks = clerk.Hooks{Committed: func(c clerk.Committed) { w.raise(c.Attempt.TS) }}
	if w.clerk, err = clerk.Dial(ctx, options); err != nil {
		return nil, err
	}
	for _, shard := range cluster.Shards() {
		for n := 0; ; n++ {
			if oid := name(n); w.clerk.ShardOf(oid) == shard {
				w.places = append(w.places, &place{shard: txn.ShardID(shard), oid: oid})
				break
			}
		}
	}
	return w, nil
}

// raise records an issued timestamp.
func (w *witness) raise(timestamp txn.Timestamp) {
	for {
		known := w.highest.Load()
		if uint64(timestamp) <= known || w.highest.CompareAndSwap(known, uint64(timestamp)) {
			return
		}
	}
}

// step writes or reads one key. The first client of each key is its only writer.
func (w *witness) step(ctx context.Context, client *workload.Client) error {
	p := w.places[client.ID%len(w.places)]
	if client.ID < len(w.places) {
		return w.write(ctx, p)
	}
	return w.read(ctx, p)
}

// write increases the number by one. The transaction reads the number first, because validation against an old
// version would be as wrong as returning one.
func (w *witness) write(ctx context.Context, p *place) error {
	began, acked := time.Now(), p.acked.Load()
	err := w.clerk.Update(ctx, func(tx *clerk.Txn) error {
		values, err := tx.GetMulti(ctx, p.oid)
		if err != nil {
			return err
		}
		if err := fresh(p.shard, parse(values[0].Bytes), acked); err != nil {
			return err
		}
		return tx.Put(p.oid, []byte(strconv.FormatUint(acked+1, 10)))
	})
	if err != nil {
		return fmt.Errorf("chaos: witness: %w", err)
	}
	p.acked.Store(acked + 1)
	p.began.Store(began.UnixNano())
	return nil
}

// read compares one snapshot with what was acknowledged before the request.
func (w *witness) read(ctx context.Context, p *place) error {
	acked, highest := p.acked.Load(), w.highest.Load()
	var number uint64
	var timestamp txn.Timestamp
	err := w.clerk.View(ctx, func(s *clerk.Snapshot) error {
		timestamp = s.Timestamp()
		value, err := s.Get(ctx, p.oid)
		if errors.Is(err, clerk.ErrNotFound) {
			return nil
		}
		number = parse(value)
		return err
	})
	if err != nil {
		return fmt.Errorf("chaos: witness: %w", err)
	}
	w.raise(timestamp)
	w.gets.Add(1)
	if err := fresh(p.shard, number, acked); err != nil {
		return err
	}
	return rising(uint64(timestamp), highest)
}

func parse(value []byte) uint64 {
	number, err := strconv.ParseUint(string(value), 10, 64)
	if err != nil {
		return 0 // an invalid number counts as stale
	}
	return number
}

func fresh(shard txn.ShardID, number, acked uint64) error {
	if number < acked {
		return fmt.Errorf("%w: shard %d answered %d after %d was acknowledged", ErrStale, shard, number, acked)
	}
	return nil
}

func rising(timestamp, highest uint64) error {
	if timestamp <= highest {
		return fmt.Errorf("%w: timestamp %d was handed out after %d", ErrStale, timestamp, highest)
	}
	return nil
}

// await waits until a write that began after the given time was acknowledged on every shard.
func (w *witness) await(ctx context.Context, since time.Time) error {
	return operator.Poll(ctx, func() error {
		for _, p := range w.places {
			if p.began.Load() <= since.UnixNano() {
				return fmt.Errorf("chaos: witness: nothing was acknowledged on shard %d", p.shard)
			}
		}
		return nil
	})
}

func (w *witness) close() error { return w.clerk.Close() }
