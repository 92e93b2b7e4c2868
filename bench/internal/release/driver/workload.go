package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/internal/alternate"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/measure/benchload"
	"github.com/viewline/viewline/txn"
)

// loadKeysMax and loadTimeout bound a transaction that loads keys.
const (
	loadKeysMax = 500
	loadTimeout = time.Minute
)

const (
	scanKind = bench.Kind(benchload.Scan)
	idleKind = bench.Kind(benchload.Idle)
)

// workload has the keys and the clerks that the callers share.
type workload struct {
	options bench.Options
	log     logKeys
	keys    *bench.Keyspace
	clerks  []*clerk.Clerk

	watchers []*benchload.Watcher
}

// setUp connects the clerks, writes every key, and returns the callers.
func (w *workload) setUp(ctx context.Context, target bench.Target) (callers []alternate.Caller, err error) {
	o := w.options
	for range o.Clerks {
		c, err := target.Dial(ctx, clerk.Hooks{})
		if err != nil {
			return nil, err
		}
		w.clerks = append(w.clerks, c)
	}
	if err := w.load(ctx); err != nil {
		return nil, err
	}
	for i := range o.Callers {
		c, random := w.clerks[i%o.Clerks], rand.New(rand.NewPCG(o.Seed, uint64(i)))
		zipf, err := bench.NewZipf(random, uint64(o.Keys), o.Theta)
		if err != nil {
			return nil, err
		}
		callers = append(callers, func(ctx context.Context, _ bool) error { return w.operation(ctx, c, zipf, random) })
	}
	return callers, nil
}

func (w *workload) load(ctx context.Context) error {
	o := w.options
	if o.Kind == metadataKind {
		return w.loadTree(ctx)
	}
	shards := map[txn.ShardID]bool{}
	w.keys = bench.NewKeyspace(o.Prefix, o.Keys, func(key string) txn.ShardID {
		shard := txn.ShardID(w.clerks[0].ShardOf(key))
		shards[shard] = true
		return shard
	})
	if len(shards) < o.Shards {
		return fmt.Errorf("a transaction must touch %d shards, but the keys are on %d", o.Shards, len(shards))
	}
	random := rand.New(rand.NewPCG(0, o.Seed))
	for keys := range slices.Chunk(w.keys.OIDs(), max(1, min(loadKeysMax, (4<<20)/o.ValueBytes))) {
		limited, cancel := context.WithTimeout(ctx, loadTimeout)
		err := w.update(limited, w.clerks[0], nil, keys, random)
		cancel()
		if err != nil {
			return fmt.Errorf("loading the keys: %w", err)
		}
	}
	return nil
}

func (w *workload) operation(ctx context.Context, c *clerk.Clerk, zipf *bench.Zipf, random *rand.Rand) error {
	o := &w.options
	switch o.Kind {
	case metadataKind:
		return w.runMetadata(ctx, c, zipf, random)
	case scanKind:
		oid, value := w.keys.Draw(zipf, random, 1, 1)[0], benchload.Value(random, o.ValueBytes)
		insert, limit := benchload.DrawScan(oid, value)
		if insert != "" {
			return c.Put(ctx, insert, value)
		}
		return benchload.ScanFrom(ctx, c, oid, limit)
	case idleKind:
		time.Sleep(benchload.IdlePause)
		return ctx.Err()
	case bench.Put:
		return c.Put(ctx, w.keys.Draw(zipf, random, 1, 1)[0], benchload.Value(random, o.ValueBytes))
	case bench.Get:
		_, err := c.Get(ctx, w.keys.Draw(zipf, random, 1, 1)[0])
		return err
	default:
		keys := w.keys.Draw(zipf, random, max(o.Reads, o.Writes), o.Shards)
		if w.log != "" {
			return w.updateAndAppend(ctx, c, keys[:o.Reads], keys[:o.Writes], random)
		}
		if o.Sequential {
			return w.updateInSequence(ctx, c, keys[:o.Reads], keys[:o.Writes], random)
		}
		return w.update(ctx, c, keys[:o.Reads], keys[:o.Writes], random)
	}
}

// update writes one new value to all keys, as the comparisons with other stores do.
func (w *workload) update(ctx context.Context, c *clerk.Clerk, reads, writes []string, random *rand.Rand) error {
	value := benchload.Value(random, w.options.ValueBytes)
	return benchload.Update(ctx, c, reads, writes, func() []byte { return value })
}

// updateInSequence is update with one Get for each read.
func (w *workload) updateInSequence(
	ctx context.Context, c *clerk.Clerk, reads, writes []string, random *rand.Rand,
) error {
	value := benchload.Value(random, w.options.ValueBytes)
	return c.Update(ctx, func(tx *clerk.Txn) (err error) {
		for _, key := range reads {
			if _, err := tx.Get(ctx, key); err != nil {
				return err
			}
		}
		for _, key := range writes {
			err = errors.Join(err, tx.Put(key, value))
		}
		return err
	})
}

func (w *workload) close() (err error) {
	for _, watcher := range w.watchers {
		watcher.Close()
	}
	for _, c := range w.clerks {
		err = errors.Join(err, c.Close())
	}
	return err
}
