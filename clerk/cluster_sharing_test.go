package clerk_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// roundTrip is the time of a request in virtual time.
const roundTrip = 2 * time.Millisecond

// together calls a function on several goroutines, and returns how long they took.
func together(count int, call func(i int)) time.Duration {
	began := time.Now()
	var all sync.WaitGroup
	for i := range count {
		all.Go(func() { call(i) })
	}
	all.Wait()
	return time.Since(began)
}

// staggered calls functions on goroutines that start in order, within a small part of a round trip.
func staggered(calls ...func()) {
	together(len(calls), func(i int) {
		time.Sleep(time.Duration(i) * roundTrip / 20)
		calls[i]()
	})
}

func TestRulesOfSharedTransactions(t *testing.T) {
	for _, test := range []struct {
		name  string
		rule  omit.Rule
		holds func(*readerStage) bool
	}{
		{"one key", "clerk.RuleGetsDoNotOverlap", concurrentGetsSeeOneValue},
		{"joined", "clerk.RuleWaitingGetsAreJoined", manyGetsTakeTwoRoundTrips},
		{"hung shard", "clerk.RuleJoinedGetEndsWithAnyContext", getOutlivesAnImpatientOne},
		{"old page", "clerk.RulePageBelongsToSnapshot", waitingScanSeesOneState},
		{"early commit", "clerk.RuleCommitNeedsIdleTxn", commitDuringACallFails},
		{"snapshot", "clerk.RuleCommitFollowsSnapshot", commitFollowsItsSnapshot},
	} {
		t.Run(test.name, func(t *testing.T) {
			onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
				s := newReaderStage(t, c)
				omit.Of(test.rule).Apply(s.reader)
				omit.Of(test.rule).Apply(s.other)
				require.Equal(t, !omit.Enabled, test.holds(s))
			})
		})
	}
}

// A write arrives between two gets of its key, at one of the tried moments.
func concurrentGetsSeeOneValue(s *readerStage) bool {
	for delay := time.Duration(0); delay < 3*roundTrip; delay += roundTrip / 4 {
		tx := s.other.Begin()
		var seen [2]int
		together(3, func(i int) {
			if i == len(seen) {
				s.bump("a")
				return
			}
			time.Sleep(delay + time.Duration(i)*roundTrip/2)
			seen[i] = s.number(tx.GetMulti, "a")
		})
		tx.Abort()
		if seen[0] != seen[1] {
			return false
		}
	}
	return true
}

func manyGetsTakeTwoRoundTrips(s *readerStage) bool {
	keys := numberedKeys(100)
	s.bump(keys...)
	time.Sleep(time.Second)
	took := func(c *clerk.Clerk) time.Duration {
		s.number(c.GetMulti, onShard(c, 1, "connect"))
		s.number(c.GetMulti, onShard(c, 2, "connect"))
		tx := c.Begin()
		defer tx.Abort()
		return together(len(keys), func(i int) { assert.Equal(s, 1, s.number(tx.GetMulti, keys[i])) })
	}
	return took(s.other) <= 2*roundTrip && took(s.reader) <= 3*roundTrip // that also needs a timestamp
}

// The second get reads the key of the third too, whose shard does not respond.
func getOutlivesAnImpatientOne(s *readerStage) (holds bool) {
	defer clustertest.Unreachable(s, s.cluster, 2)()
	tx := s.other.Begin()
	defer tx.Abort()
	get := func(key string, timeout time.Duration) error {
		ctx, cancel := context.WithTimeout(s.Context(), timeout)
		defer cancel()
		_, err := tx.GetMulti(ctx, key)
		return err
	}
	staggered(
		func() { assert.NoError(s, get(onShard(s.other, 1, "first"), time.Second)) },
		func() { holds = get(onShard(s.other, 1, "second"), time.Second) == nil },
		func() {
			assert.ErrorIs(s, get(onShard(s.other, 2, "third"), 50*time.Millisecond), clerk.ErrUnavailable)
		},
	)
	return holds
}

// A get advances the snapshot while a scan waits for its first page.
func waitingScanSeesOneState(s *readerStage) bool {
	s.bump("a", "b")
	holds := true
	s.update(func(tx *clerk.Txn, _ int) {
		s.number(tx.GetMulti, "constant")
		s.bump("a", "b")
		var a, b int
		staggered(func() { a = s.sum(tx, "a") }, func() { b = s.number(tx.GetMultiForUpdate, "b") })
		holds = holds && a == b
	})
	return holds
}

func commitDuringACallFails(s *readerStage) bool {
	s.bump("a/1", "a/2")
	tx := s.other.Begin()
	require.NoError(s, tx.Put("a/deleted", nil))
	var deleteErr, commitErr error
	staggered(
		func() { _, deleteErr = tx.DeleteRange(s.Context(), clerk.Prefix("a/")) },
		func() { _, commitErr = tx.Commit(s.Context()) },
	)
	_, again := tx.Commit(s.Context())
	_, absent := s.other.Get(s.Context(), "a/deleted")
	isRefused := func(err error) bool { return errors.Is(err, clerk.ErrConcurrentUse) }
	return isRefused(deleteErr) && isRefused(commitErr) && isRefused(again) && errors.Is(absent, clerk.ErrNotFound)
}

func commitFollowsItsSnapshot(s *readerStage) bool {
	tx := s.other.Begin()
	s.number(tx.GetMulti, "a")
	snapshot := s.snapshot(tx)
	require.NoError(s, tx.Put("a", nil))
	committed, err := tx.Commit(s.Context())
	require.NoError(s, err)
	return committed > snapshot.Timestamp()
}

func TestSnapshotBeforeAHotKeyCostsItNothing(t *testing.T) {
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		s := newReaderStage(t, c)
		commits := func(first func(*clerk.Txn)) float64 {
			var count atomic.Int64
			began := time.Now()
			together(16, func(int) {
				for time.Since(began) < 300*time.Millisecond {
					assert.NoError(t, s.other.Update(t.Context(), func(tx *clerk.Txn) error {
						first(tx)
						return tx.Put("hot", fmt.Append(nil, 1+s.number(tx.GetMulti, "hot")))
					}))
					count.Add(1)
				}
			})
			return float64(count.Load()) / time.Since(began).Seconds()
		}
		without := commits(func(*clerk.Txn) {})
		with := commits(func(tx *clerk.Txn) { s.number(s.snapshot(tx).GetMulti, "setting") })
		require.Greater(t, with/without, 0.85)
	})
}

func TestScansOfSeveralGoroutinesOverlap(t *testing.T) {
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		s := newReaderStage(t, c)
		record := func(i int) string { return fmt.Sprintf("record/%d/", i) }
		together(100, func(i int) { s.bump(record(i)+"a", record(i)+"b") })
		time.Sleep(time.Second)
		var timing clerk.Timing
		hooks := clerk.Hooks{Timed: func(last clerk.Timing) { timing = last }, Viewed: func(clerk.Viewed) {}}
		for _, isConsistent := range []bool{false, true} {
			reader := clustertest.ClerkWith(t, c, clerk.Options{ConsistentReads: isConsistent, Hooks: hooks})
			require.NoError(t, reader.Update(t.Context(), func(tx *clerk.Txn) error {
				for _, from := range []clerk.Reader{s.snapshot(tx), tx} {
					took := together(100, func(i int) { assert.Equal(t, 2, s.sum(from, record(i))) })
					assert.LessOrEqual(t, took, 5*roundTrip)
				}
				time.Sleep(time.Millisecond)
				return tx.Put("report", nil)
			}))
			require.Equal(t, time.Millisecond, timing.Function, "overlapping reads count once")
		}
	})
}

func TestOneFailedGetDoesNotFailTheOthers(t *testing.T) {
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		tx := clustertest.Clerk(t, c).Begin()
		defer tx.Abort()
		ended, cancel := context.WithTimeout(t.Context(), roundTrip+roundTrip/2)
		defer cancel()
		get := func(ctx context.Context, want error, keys ...string) func() {
			return func() {
				_, err := tx.GetMulti(ctx, keys...)
				assert.ErrorIs(t, err, want, len(keys))
			}
		}
		staggered(get(t.Context(), nil, "first"), get(ended, clerk.ErrUnavailable, "holder"), get(t.Context(), nil, "a"))
		staggered(get(t.Context(), nil, "second"), get(t.Context(), nil, "b"), get(t.Context(), txn.ErrLimit, ""),
			get(t.Context(), txn.ErrLimit, numberedKeys(50_001)...), get(t.Context(), nil, "c"))
	})
}

// Goroutines read keys that a writer keeps equal, in random ways and at random times. All values that they see in a run
// must be equal if it commits, and with consistent reads in every run.
func TestSharedRunsSeeOneState(t *testing.T) {
	keys := []string{"k/a", "k/b", "k/c", "k/d"}
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		s := newReaderStage(t, c)
		s.bump(keys...)
		defer s.keepBumping(keys...)()
		for seed := range uint64(testutil.Size(60, 600)) {
			isConsistent := seed%2 == 1
			var seen []int
			err := []*clerk.Clerk{s.other, s.reader}[seed%2].Update(t.Context(), func(tx *clerk.Txn) error {
				seen = make([]int, 2+seed%7)
				together(len(seen), func(i int) {
					random := rand.New(rand.NewPCG(seed, uint64(i)))
					time.Sleep(time.Duration(random.Int64N(int64(3 * roundTrip))))
					seen[i] = s.readSomehow(tx, keys[random.IntN(len(keys))], random.IntN(3+int(seed%2)))
				})
				if isConsistent {
					assert.Len(t, slices.Compact(slices.Clone(seen)), 1, "seed %d", seed)
				}
				return tx.Put("result", nil)
			})
			require.NoError(t, err)
			require.Len(t, slices.Compact(seen), 1, "seed %d", seed)
		}
	})
}

func (s *readerStage) readSomehow(tx *clerk.Txn, key string, way int) int {
	switch way {
	case 0:
		return s.number(tx.GetMulti, key)
	case 1:
		return s.number(tx.GetMultiForUpdate, key)
	case 2:
		return s.sum(tx, key)
	default:
		return s.number(s.snapshot(tx).GetMulti, key)
	}
}

// One goroutine sees a state that never existed, and cancels the read of another with its error.
func TestCancelledReadDoesNotSkipValidation(t *testing.T) {
	broken := errors.New("a and b differ")
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		s := newReaderStage(t, c)
		update := func(changed ...string) (runs int, err error) {
			err = s.other.Update(t.Context(), func(tx *clerk.Txn) error {
				runs++
				group, cancel := context.WithCancelCause(t.Context())
				defer cancel(nil)
				a := s.number(tx.GetMulti, "a")
				if runs == 1 {
					s.overtake(changed...)
				}
				if a != s.number(tx.GetMulti, "b") {
					cancel(broken)
				}
				_, err := tx.GetMulti(group, "c")
				return err
			})
			return runs, err
		}
		runs, err := update("a", "b")
		require.NoError(t, err)
		require.Equal(t, 2, runs)

		runs, err = update("b")
		require.ErrorContains(t, err, broken.Error())
		require.NotErrorIs(t, err, clerk.ErrAborted, "the reads were valid")
		require.Equal(t, 1, runs)
	})
}
