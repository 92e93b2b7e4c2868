package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

// numberBytes is the size of the number with which every value starts.
const numberBytes = 8

// workload has the keys and the clerks that the callers share.
type workload struct {
	options bench.Options
	keys    *bench.Keyspace
	clerks  []*clerk.Clerk
}

// setUp connects the clerks, writes every key, and returns the callers.
func (w *workload) setUp(ctx context.Context, target bench.Target) (callers []caller, err error) {
	o := w.options
	for range o.Clerks {
		c, err := target.Dial(ctx, clerk.Hooks{})
		if err != nil {
			return nil, err
		}
		w.clerks = append(w.clerks, c)
	}
	shards := map[txn.ShardID]bool{}
	w.keys = bench.NewKeyspace(o.Prefix, o.Keys, func(key string) txn.ShardID {
		shard := txn.ShardID(w.clerks[0].ShardOf(key))
		shards[shard] = true
		return shard
	})
	if len(shards) < o.Shards {
		return nil, fmt.Errorf("a transaction must touch %d shards, but the keys are on %d", o.Shards, len(shards))
	}
	for keys := range slices.Chunk(w.keys.OIDs(), max(1, min(500, (4<<20)/o.ValueBytes))) {
		limited, cancel := context.WithTimeout(ctx, stallTimeout)
		err := w.clerks[0].Update(limited, func(tx *clerk.Txn) error { return putAll(tx, keys, w.value(0)) })
		cancel()
		if err != nil {
			return nil, fmt.Errorf("loading the keys: %w", err)
		}
	}
	for i := range o.Callers {
		c, random := w.clerks[i%o.Clerks], rand.New(rand.NewPCG(o.Seed, uint64(i)))
		zipf, err := bench.NewZipf(random, uint64(o.Keys), o.Theta)
		if err != nil {
			return nil, err
		}
		callers = append(callers, func(ctx context.Context) error { return w.operation(ctx, c, zipf, random) })
	}
	return callers, nil
}

func (w *workload) operation(ctx context.Context, c *clerk.Clerk, zipf *bench.Zipf, random *rand.Rand) error {
	o := &w.options
	switch o.Kind {
	case bench.Put:
		return c.Put(ctx, w.keys.Draw(zipf, random, 1, 1)[0], w.value(random.Uint64()))
	case bench.Get:
		_, err := c.Get(ctx, w.keys.Draw(zipf, random, 1, 1)[0])
		return err
	case bench.Transfer:
		keys := w.keys.Draw(zipf, random, 2, o.Shards)
		return c.Update(ctx, func(tx *clerk.Txn) error {
			balances, err := readNumbers(ctx, tx, keys)
			if err != nil {
				return err
			}
			// Balances wrap around, so that every transfer writes.
			return errors.Join(tx.Put(keys[0], w.value(balances[0]-1)), tx.Put(keys[1], w.value(balances[1]+1)))
		})
	default:
		keys, value := w.keys.Draw(zipf, random, max(o.Reads, o.Writes), o.Shards), w.value(random.Uint64())
		return c.Update(ctx, func(tx *clerk.Txn) error {
			if _, err := readNumbers(ctx, tx, keys[:o.Reads]); err != nil {
				return err
			}
			return putAll(tx, keys[:o.Writes], value)
		})
	}
}

func (w *workload) value(number uint64) []byte {
	value := make([]byte, w.options.ValueBytes)
	binary.BigEndian.PutUint64(value, number)
	return value
}

func (w *workload) close() (err error) {
	for _, c := range w.clerks {
		err = errors.Join(err, c.Close())
	}
	return err
}

func readNumbers(ctx context.Context, tx *clerk.Txn, keys []string) ([]uint64, error) {
	if len(keys) == 0 {
		return nil, nil
	}
	values, err := tx.GetMulti(ctx, keys...)
	if err != nil {
		return nil, err
	}
	numbers := make([]uint64, len(values))
	for i, value := range values {
		if len(value.Bytes) < numberBytes {
			return nil, fmt.Errorf("the value of %s is missing", keys[i])
		}
		numbers[i] = binary.BigEndian.Uint64(value.Bytes)
	}
	return numbers, nil
}

func putAll(tx *clerk.Txn, keys []string, value []byte) (err error) {
	for _, key := range keys {
		err = errors.Join(err, tx.Put(key, value))
	}
	return err
}
