package servers_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// Most functions run once, whether they write only the counter or also a key on another shard, and no caller waits much
// longer than the others.
func TestManyAddToOneCounter(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	const clerks, each, rounds = 4, 12, 5
	// The usual value is 1.1. With two shards, about one run in 200 has a goroutine order that makes it nearly 2.
	for shards, most := range map[int]float64{1: 1.5, 2: 2.5} {
		t.Run(fmt.Sprintf("%d shards", shards), func(t *testing.T) {
			withRaftInFull(t, shards, func(t *testing.T, w *world) {
				w.start()
				defer w.close()
				var runs atomic.Int64
				var callers sync.WaitGroup
				var longest atomic.Int64
				for i := range clerks {
					c := w.clerk(t, fmt.Sprint("clerk ", i))
					defer func() { require.NoError(t, c.Close()) }()
					counter := keyOn(c, 1, "counter")
					for caller := range each {
						own := keyOn(c, uint32(shards), fmt.Sprintf("clerk-%d-caller-%d", i, caller))
						callers.Go(func() {
							for range rounds {
								began := time.Now()
								require.NoError(t, c.Update(t.Context(), func(tx *clerk.Txn) error {
									runs.Add(1)
									return add(t.Context(), tx, counter, own)
								}))
								longest.Store(max(longest.Load(), int64(time.Since(began))))
							}
						})
					}
				}
				callers.Wait()
				c := w.clerk(t, "reader")
				sum, err := c.Get(t.Context(), keyOn(c, 1, "counter"))
				require.NoError(t, err)
				require.Equal(t, clerks*each*rounds, number(sum))
				require.NoError(t, c.Close())
				perCommit := float64(runs.Load()) / (clerks * each * rounds)
				t.Logf("%.2f runs for each commit, the longest took %v", perCommit, time.Duration(longest.Load()))
				require.LessOrEqual(t, perCommit, most)
				require.Less(t, time.Duration(longest.Load()), 3*time.Second)
			})
		})
	}
}

// Transactions that use the same keys on several shards, in any order, do not block each other.
func TestManyAddToTwoCounters(t *testing.T) {
	const callers, rounds = 24, 5
	withRaftInFull(t, 2, func(t *testing.T, w *world) {
		w.start()
		defer w.close()
		c := w.clerk(t, "clerk")
		counters := []string{keyOn(c, 1, "a"), keyOn(c, 2, "b")}
		began := time.Now()
		var work sync.WaitGroup
		for caller := range callers {
			work.Go(func() {
				first, second := counters[caller%2], counters[1-caller%2]
				for range rounds {
					require.NoError(t, c.Update(t.Context(), func(tx *clerk.Txn) error { return add(t.Context(), tx, first, second) }))
				}
			})
		}
		work.Wait()
		t.Log(time.Since(began))
		require.Less(t, time.Since(began), 5*time.Second)
		require.NoError(t, c.Close())
	})
}

// Callers of Begin and Commit, and clerks without claims, do not starve next to Update.
func TestManualTransactionsDoNotStarve(t *testing.T) {
	withRaftInFull(t, 1, func(t *testing.T, w *world) {
		w.start()
		defer w.close()
		c := w.clerk(t, "clerk")
		ctx, stop := context.WithCancel(t.Context())
		var work sync.WaitGroup
		for range 8 {
			work.Go(func() {
				for ctx.Err() == nil {
					require.NoError(t, c.Update(t.Context(), func(tx *clerk.Txn) error { return add(t.Context(), tx, "x") }))
				}
			})
		}
		began := time.Now()
		for range 20 {
			err := clerk.ErrAborted
			for most := time.Millisecond; err != nil; most = min(2*most, 100*time.Millisecond) {
				tx := c.Begin()
				require.NoError(t, add(t.Context(), tx, "x"))
				if _, err = tx.Commit(t.Context()); err != nil {
					require.ErrorIs(t, err, clerk.ErrAborted)
					time.Sleep(w.between(0, most))
				}
			}
		}
		took := time.Since(began)
		stop()
		work.Wait()
		require.Less(t, took, 4*time.Second)
		require.NoError(t, c.Close())
	})
}

// add adds one to some keys.
func add(ctx context.Context, tx *clerk.Txn, oids ...string) error {
	for _, oid := range oids {
		value, err := tx.Get(ctx, oid)
		if err != nil && !errors.Is(err, clerk.ErrNotFound) {
			return err
		}
		if err := tx.Put(oid, []byte(strconv.Itoa(number(value)+1))); err != nil {
			return err
		}
	}
	return nil
}

// Most functions use one hot key and another key on another shard. A transaction that has waited in the queue then
// commits, without waiting again.
func TestHotKeysOnTwoShards(t *testing.T) {
	testutil.SkipUnlessFull(t)
	const callers, duration = 48, 2 * time.Second
	withRaftInFull(t, 2, func(t *testing.T, w *world) {
		w.start()
		defer w.close()
		c := w.clerk(t, "clerk")
		var objects [2][]string
		for shard := range objects {
			for i := range 300 {
				objects[shard] = append(objects[shard], keyOn(c, uint32(shard+1), fmt.Sprint("object ", i)))
			}
		}
		var work sync.WaitGroup
		var commits, runs, longest atomic.Int64
		until := time.Now().Add(duration)
		for caller := range callers {
			random := rand.New(rand.NewPCG(1, uint64(caller)))
			draw := func(of []string) string { return of[int(math.Pow(float64(len(of)), random.Float64()))-1] } // the i-th with 1/i
			work.Go(func() {
				for began := time.Now(); began.Before(until); began = time.Now() {
					a, b := draw(objects[0]), draw(objects[1])
					require.NoError(t, c.Update(t.Context(), func(tx *clerk.Txn) error {
						runs.Add(1)
						if _, err := tx.GetMulti(t.Context(), a, b); err != nil {
							return err
						}
						return errors.Join(tx.Put(a, nil), tx.Put(b, nil))
					}))
					commits.Add(1)
					longest.Store(max(longest.Load(), int64(time.Since(began))))
				}
			})
		}
		work.Wait()
		perCommit, rate := float64(runs.Load())/float64(commits.Load()), float64(commits.Load())/duration.Seconds()
		t.Logf("%.0f commits in a second, %.2f runs for each, the longest took %v", rate, perCommit, time.Duration(longest.Load()))
		require.Greater(t, rate, 700.0)
		require.Less(t, perCommit, 1.3)
		require.Less(t, time.Duration(longest.Load()), 500*time.Millisecond)
		require.NoError(t, c.Close())
	})
}

// A function that is much slower than its competitors for a key does not starve.
func TestSlowFunctionDoesNotStarve(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for shards := 1; shards <= 2; shards++ {
		for _, takes := range []time.Duration{20 * time.Millisecond, 300 * time.Millisecond} {
			withRaftInFull(t, shards, func(t *testing.T, w *world) {
				w.start()
				defer w.close()
				c := w.clerk(t, "clerk")
				counter, own := keyOn(c, 1, "counter"), keyOn(c, uint32(shards), "own")
				ctx, stop := context.WithCancel(t.Context())
				var work sync.WaitGroup
				for range 8 {
					work.Go(func() {
						for ctx.Err() == nil {
							require.NoError(t, c.Update(t.Context(), func(tx *clerk.Txn) error { return add(t.Context(), tx, counter) }))
						}
					})
				}
				time.Sleep(time.Second)
				bounded, end := context.WithTimeout(t.Context(), 20*takes)
				defer end()
				runs, began := 0, time.Now()
				require.NoError(t, c.Update(bounded, func(tx *clerk.Txn) error {
					runs++
					defer time.Sleep(takes)
					return add(bounded, tx, counter, own)
				}))
				t.Logf("%d shards: a function of %v had %d runs in %v", shards, takes, runs, time.Since(began))
				stop()
				work.Wait()
				require.NoError(t, c.Close())
			})
		}
	}
}
