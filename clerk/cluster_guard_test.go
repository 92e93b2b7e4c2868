package clerk_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/table"
	"github.com/viewline/viewline/txn"
)

// untilChecked repeats a read for long enough that the clerk checks the run's reads once.
func untilChecked(read func() error) (err error) {
	time.Sleep(time.Second)
	for i := 0; i < 40 && err == nil; i++ {
		err = read()
	}
	return err
}

func getter(ctx context.Context, tx *clerk.Txn, key string) func() error {
	return func() error {
		_, err := tx.GetMulti(ctx, key)
		return err
	}
}

func scanner(ctx context.Context, tx *clerk.Txn, prefix string, options clerk.ScanOptions) func() error {
	return func() (failure error) {
		for _, err := range tx.Scan(ctx, clerk.Prefix(prefix), options) {
			failure = err
		}
		return failure
	}
}

// A child and its parent swap places after the first step of a walk to the root. No time passes in the loop.
func TestWalkOnAFalseCycleEnds(t *testing.T) {
	const forever = 20_000
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		ctx := within(t)
		walker := checkedClerk(t, c)
		other := clustertest.Clerk(t, c)
		omit.Of("clerk.RuleStaleRunEnds").Apply(walker)
		require.NoError(t, other.Put(ctx, "a", []byte("b")))
		swap := sync.OnceValue(func() error {
			return other.Update(ctx, func(tx *clerk.Txn) error {
				return errors.Join(tx.Delete("a"), tx.Put("b", []byte("a")))
			})
		})
		steps := 0
		depth, err := clerk.Do(ctx, walker, func(tx *clerk.Txn) (depth int, _ error) {
			for at := []byte("a"); at != nil && depth < forever; depth++ {
				at, _ = tx.Get(ctx, string(at)) // even a function that ignores the error is retried
				require.NoError(t, swap())
				steps++
			}
			return depth, tx.Put("c", []byte("a"))
		})
		require.NoError(t, err)
		require.Equal(t, 1, depth)
		require.Equal(t, omit.Enabled, steps > forever)
	})
}

// The check agrees with the commit of a twin that has the same reads.
func TestCheckFindsExactlyTheStaleReads(t *testing.T) {
	changes := map[string]func(tx *clerk.Txn, key string) error{
		"put":    func(tx *clerk.Txn, key string) error { return tx.Put(key, []byte("7")) },
		"add":    func(tx *clerk.Txn, key string) error { return tx.Add(key, 1) },
		"delete": func(tx *clerk.Txn, key string) error { return tx.Delete(key) },
	}
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		ctx := within(t)
		connected := checkedClerk(t, c)
		twins := map[string][2]*clerk.Txn{}
		for name, change := range changes {
			for _, changed := range testutil.Size("134", "01234") {
				prefix := fmt.Sprintf("%s %c/", name, changed)
				require.NoError(t, connected.Update(ctx, func(tx *clerk.Txn) error {
					return errors.Join(tx.Add(prefix+"1", 1), tx.PutFor(prefix+"3", []byte("3"), time.Hour))
				}))
				first := readersOf(t, connected, prefix)
				for i, second := range readersOf(t, connected, prefix) {
					twins[fmt.Sprint(prefix, " reader ", i)] = [2]*clerk.Txn{first[i], second}
				}
				require.NoError(t, connected.Update(ctx, func(tx *clerk.Txn) error {
					return change(tx, prefix+string(changed))
				}))
			}
		}
		time.Sleep(time.Second)
		for name, pair := range twins {
			var checked error
			for range 40 {
				_, checked = pair[0].GetMulti(ctx)
			}
			_, want := pair[1].Commit(ctx)
			_, got := pair[0].Commit(ctx)
			require.Equal(t, want != nil, errors.Is(checked, clerk.ErrAborted), "%s: %v, %v", name, checked, want)
			require.Equal(t, checked, got, name)
		}
	})
}

func readersOf(t *testing.T, c *clerk.Clerk, prefix string) []*clerk.Txn {
	readers := []*clerk.Txn{clerk.BeginSpeculative(c)}
	_, err := readers[0].GetMulti(t.Context(), prefix+"1", prefix+"2")
	require.NoError(t, err)
	for _, options := range []clerk.ScanOptions{{Reverse: true}, {KeysOnly: true}, {Limit: 1}} {
		tx := clerk.BeginSpeculative(c)
		require.NoError(t, scanner(t.Context(), tx, prefix, options)())
		readers = append(readers, tx)
	}
	return readers
}

type guardedRow struct{ ID int }

// repeatableReads returns one read of each kind. A change of "key" invalidates the transaction.
func (w *worker) repeatableReads(ctx context.Context, t *testing.T, tx *clerk.Txn) []func() error {
	rows, err := table.Open[guardedRow](ctx, w.clerk, table.Definition{Name: "rows", Key: []string{"ID"}})
	require.NoError(t, err)
	reads := []func() error{getter(ctx, tx, "key"), scanner(ctx, tx, "key", clerk.ScanOptions{}), func() error {
		_, _, err := rows.GetMulti(ctx, tx, guardedRow{})
		return err
	}, func() error {
		_, err := w.tree.In(tx).Get(ctx, "/worker")
		return err
	}}
	for _, read := range reads {
		require.NoError(t, read())
	}
	return reads
}

func TestEveryReadEndsWithTheContextOfUpdate(t *testing.T) {
	rules := omit.Of("clerk.RuleReadsEndWithContext", "clerk.RuleWaitsEndWithUpdate")
	runWorker(t, rules, func(t *testing.T, w *worker) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		_ = w.clerk.Update(ctx, func(tx *clerk.Txn) error {
			reads := w.repeatableReads(t.Context(), t, tx)
			manual := w.clerk.Begin()
			require.NoError(t, manual.Put("own", nil))
			cancel()
			for i, read := range append(reads, getter(ctx, manual, "own")) {
				err := read()
				hasEnded := errors.Is(err, context.Canceled) && errors.Is(err, clerk.ErrUnavailable)
				require.Equal(t, !omit.Enabled, hasEnded, "read %d: %v", i, err)
			}
			return ctx.Err()
		})
	})
}

func TestEveryReadEndsAStaleRun(t *testing.T) {
	runWorkerWith(t, clerk.Speculative, "", func(t *testing.T, w *worker) {
		for kind := range 4 {
			tx := clerk.BeginSpeculative(w.clerk)
			read := w.repeatableReads(within(t), t, tx)[kind]
			require.NoError(t, untilChecked(read))
			require.NoError(t, w.clerk.Add(within(t), "key", 1))
			var conflict *clerk.AbortedError
			require.ErrorAs(t, untilChecked(read), &conflict)
			require.Equal(t, []string{"key"}, conflict.Verdict.OIDs)
		}
	})
}

func TestCheckToleratesRenewals(t *testing.T) {
	runWorkerWith(t, clerk.Speculative, omit.Of("clerk.RuleCheckToleratesRenewals"), func(t *testing.T, w *worker) {
		ctx := within(t)
		for _, root := range []string{"/worker", "/"} { // a get of the node, and a scan that finds it
			tx := clerk.BeginSpeculative(w.clerk)
			for _, err := range w.tree.In(tx).Walk(ctx, root) {
				require.NoError(t, err)
			}
			require.NoError(t, w.session.Renew(ctx))
			require.Equal(t, omit.Enabled, untilChecked(getter(ctx, tx, "key")) != nil)
			_, err := w.tree.Set(ctx, "/worker", nil)
			require.NoError(t, err)
			require.ErrorIs(t, untilChecked(getter(ctx, tx, "key")), clerk.ErrAborted)
		}
	})
}

func TestStaleRunIsRetriedAfterItsReadsBecomeValid(t *testing.T) {
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		ctx := within(t)
		connected := checkedClerk(t, c)
		omit.Of("clerk.RuleStaleRunIsRetried").Apply(connected)
		runs := 0
		err := connected.Update(ctx, func(tx *clerk.Txn) error {
			runs++
			if runs > 1 {
				return nil
			}
			require.NoError(t, scanner(ctx, tx, "new", clerk.ScanOptions{})())
			require.NoError(t, connected.Put(ctx, "new", nil))
			return errors.Join(untilChecked(getter(ctx, tx, "key")), connected.Delete(ctx, "new"))
		})
		require.Equal(t, omit.Enabled, errors.Is(err, clerk.ErrAborted), "%v", err)
		require.Equal(t, omit.Enabled, runs == 1)
	})
}

func TestCheckOfAHungShardAbortsNothing(t *testing.T) {
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		connected := checkedClerk(t, c)
		tx := connected.Begin()
		read := getter(within(t), tx, onShard(connected, 2, "key"))
		require.NoError(t, errors.Join(read(), tx.Put("result", nil)))
		heal := clustertest.Unreachable(t, c, 2)
		require.NoError(t, untilChecked(read))
		heal()
		_, err := tx.Commit(within(t))
		require.NoError(t, err)
	})
}

// Checks end the first runs early, but the turns still grow until one covers the function.
func TestCheckedFunctionCommitsOnAHotKey(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		ctx, cancel := context.WithCancel(within(t))
		other := clustertest.Clerk(t, c)
		var writer sync.WaitGroup
		defer writer.Wait()
		defer cancel()
		writer.Go(func() {
			for ctx.Err() == nil {
				_, _ = other.AddWithin(ctx, "hot", 1, 0, 1e9)
				time.Sleep(100 * time.Millisecond)
			}
		})
		runs := 0
		require.NoError(t, checkedClerk(t, c).Update(ctx, func(tx *clerk.Txn) error {
			runs++
			read := getter(ctx, tx, "hot")
			err := read()
			for i := 0; i < 3 && err == nil; i++ {
				err = untilChecked(read)
			}
			return errors.Join(err, tx.Add("hot", 1))
		}))
		require.Contains(t, []int{2, 3, 4}, runs)
	})
}

func TestCheckCoversValuesBeyondOneResponse(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		connected := checkedClerk(t, c)
		tx := clerk.BeginSpeculative(connected)
		var key string
		for i := range 17 {
			key = onShard(connected, 1, fmt.Sprint(i))
			require.NoError(t, connected.Put(within(t), key, make([]byte, txn.ValueBytesMax)))
			require.NoError(t, getter(within(t), tx, key)())
		}
		require.NoError(t, connected.Put(within(t), key, make([]byte, txn.ValueBytesMax-1)))
		require.ErrorIs(t, untilChecked(getter(within(t), tx, key)), clerk.ErrAborted)
	})
}

// checkedClerk returns a clerk whose runs need the periodic check, because they can see a state that never existed.
func checkedClerk(t *testing.T, c *cluster.Cluster) *clerk.Clerk {
	return clustertest.ClerkWith(t, c, clerk.Options{Concurrency: clerk.Speculative})
}
