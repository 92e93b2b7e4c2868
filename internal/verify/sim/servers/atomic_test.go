package servers_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/internal/verify/check"
	"github.com/viewline/viewline/shardserver"
	"github.com/viewline/viewline/txn"
)

// atomicHistory is a history of transactions with atomic operations, conditions and TTLs.
type atomicHistory struct{ *history }

// write applies a random kind of write to a key. Keys that begin with n hold numbers.
func (h atomicHistory) write(w *world, tx *clerk.Txn, oid string) (txn.WriteEntry, error) {
	n, duration := int64(w.below(100)-50), w.between(time.Millisecond, 3*time.Second).Truncate(time.Millisecond)
	entry := txn.WriteEntry{OID: oid, Value: fmt.Append(nil, n)}
	switch kind := w.below(9); {
	case kind == 0:
		entry.Kind, entry.Value = txn.Delete, nil
		return entry, tx.Delete(oid)
	case kind == 1:
		entry.Kind = txn.Put
		return entry, tx.Put(oid, entry.Value)
	case kind == 2:
		entry.Kind, entry.Lasts = txn.Put, uint64(duration.Milliseconds())
		return entry, tx.PutFor(oid, entry.Value, duration)
	case kind == 3:
		entry.Kind, entry.Lasts = txn.SetIfAbsent, uint64(duration.Milliseconds())
		return entry, tx.SetIfAbsentFor(oid, entry.Value, duration)
	case oid[0] != 'n':
		entry.Kind = txn.Append
		return entry, tx.Append(oid, entry.Value)
	case kind == 4:
		entry.Kind = txn.Max
		return entry, tx.Max(oid, n)
	case kind == 5:
		entry.Kind = txn.Min
		return entry, tx.Min(oid, n)
	default:
		entry.Kind = txn.Add
		return entry, tx.Add(oid, n)
	}
}

func (h atomicHistory) work(aliveCtx context.Context, w *world, c *clerk.Clerk, oids []string) {
	ctx, cancel := context.WithTimeout(aliveCtx, []time.Duration{30 * time.Millisecond, 400 * time.Millisecond, 5 * time.Second}[w.below(3)])
	defer cancel()
	first := w.below(len(oids))
	some := oids[first : first+1+w.below(min(3, len(oids)-first))]
	if w.below(4) == 0 {
		_ = c.View(ctx, func(s *clerk.Snapshot) error {
			_, err := s.GetMulti(ctx, some...)
			return errors.Join(err, drain(s.Scan(ctx, clerk.Range{From: some[0]}, clerk.ScanOptions{Limit: w.below(4)})))
		})
		return
	}
	var last clerk.Committed
	does := w.below(6)
	err := c.Update(ctx, func(tx *clerk.Txn) error {
		last = clerk.Committed{Began: time.Now()}
		if does == 0 {
			if _, err := tx.GetMulti(ctx, oids[w.below(len(oids))]); err != nil {
				return err
			}
		}
		if does == 1 {
			now, err := tx.Snapshot(ctx)
			if err != nil {
				return err
			}
			values, err := now.GetMulti(ctx, some[0])
			if err != nil {
				return err
			}
			expected := values[0].Bytes
			if values[0].Present && expected == nil {
				expected = []byte{}
			}
			if err := tx.Expect(some[0], expected); err != nil {
				return err
			}
		}
		for _, oid := range some {
			entry, err := h.write(w, tx, oid)
			if err != nil {
				return err
			}
			last.Writes = append(last.Writes, entry)
		}
		return nil
	})
	var unknown *clerk.UnknownError
	switch {
	case errors.As(err, &unknown):
		last.Attempt = unknown.Attempt
		h.AddUnknown(last)
	case errors.Is(err, clerk.ErrCondition):
		h.count("condition")
	case err != nil:
		h.count("gave up")
	}
}

func runAtomicHistory(t *testing.T, w *world, seed uint64) {
	w.tune = func(o *shardserver.Options) { o.ThresholdLag, o.VersionHorizonLag = 5*time.Second, 6*time.Second }
	w.start()
	h := atomicHistory{newHistory()}
	dial := func(name string) *clerk.Clerk {
		return w.clerk(t, name, h.record)
	}
	running, stop := context.WithCancel(t.Context())
	defer stop()
	var callers sync.WaitGroup
	oids := []string{"n1", "n2", "n3", "n4", "t1", "t2", "t3"}
	for n := range 4 {
		callers.Go(func() {
			c := dial(fmt.Sprintf("clerk %d", n))
			driver := w.startClients(running, c, func(ctx context.Context) { h.work(ctx, w, c, oids) })
			<-running.Done()
			require.NoError(t, driver.Finish())
			require.NoError(t, c.Close())
		})
	}
	injectFaults(running, t, w, h.history, faultsLast)
	stop()
	callers.Wait()
	time.Sleep(testutil.Size(3*time.Second, 15*time.Second))
	c := dial("the last")
	h.resolve(t, c)
	require.NoError(t, c.Close())
	w.requireResolved(t)
	w.close()
	t.Logf("seed %d: %+v, %v", seed, h.Counts(), h.counts)
	require.NoError(t, check.Strict(h.History()), "seed %d", seed)
	require.Greater(t, h.Counts().Updates, 100)
}

// This is TestHistories with atomic operations, conditions and TTLs.
func TestHistoriesOfAtomicOps(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	forEachSeed(t, runAtomicHistory)
}
