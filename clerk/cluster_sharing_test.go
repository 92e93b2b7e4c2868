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
		{"one key", "clerk.RuleFirstValueStays", concurrentGetsSeeOneValue},
		{"many gets", "clerk.RuleReadsWaitUnlocked", manyGetsTakeTwoRoundTrips},
		{"hung shard", "clerk.RuleReadsWaitUnlocked", callsPassAHungRead},
		{"hung advance", "clerk.RuleWritesPassAdvance", writePassesAHungAdvance},
		{"old values", "clerk.RuleValuesBelongToSnapshot", waitingGetSeesOneState},
		{"old offer", "clerk.RuleOfferCoversAllReads", waitingTurnSeesOneState},
		{"snapshot during a get", "clerk.RuleCommitFollowsLaterSnapshot", commitFollowsASnapshotDuringAGet},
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
	took := func(c *clerk.Clerk) (duration time.Duration) {
		s.number(c.GetMulti, onShard(c, 1, "connect"))
		s.number(c.GetMulti, onShard(c, 2, "connect"))
		require.NoError(s, c.Update(s.Context(), func(tx *clerk.Txn) error {
			duration = together(len(keys), func(i int) { assert.Equal(s, 1, s.number(tx.GetMulti, keys[i])) })
			return nil
		}))
		return duration
	}
	return took(s.other) <= 2*roundTrip && took(s.reader) <= 3*roundTrip // that also needs a timestamp
}

// Each kind of read waits for a shard that does not respond, while another goroutine uses the other shard.
func callsPassAHungRead(s *readerStage) bool {
	healthy, hung := onShard(s.other, 1, "healthy"), onShard(s.other, 2, "hung")
	defer clustertest.Unreachable(s, s.cluster, 2)()
	holds := true
	for _, through := range []*clerk.Clerk{s.other, s.reader} {
		for name, call := range waitingCalls {
			tx := through.Begin()
			ctx, cancel := context.WithTimeout(s.Context(), 100*time.Millisecond)
			staggered(func() { assert.ErrorContains(s, call(ctx, tx, hung), "shard 2", name) }, func() {
				s.number(tx.GetMulti, healthy)
				s.write(tx, healthy)
				holds = holds && ctx.Err() == nil
			})
			cancel()
			tx.Abort()
		}
	}
	return holds
}

// A get finds a new value, so it reads the earlier key again, whose shard no longer responds. A further get has to wait
// for that, but only within its own context.
func writePassesAHungAdvance(s *readerStage) (holds bool) {
	earlier, newer := onShard(s.other, 2, "earlier"), onShard(s.other, 1, "newer")
	tx := s.other.Begin()
	defer tx.Abort()
	s.number(tx.GetMulti, earlier)
	s.bump(newer)
	defer clustertest.Unreachable(s, s.cluster, 2)()
	ctx, cancel := context.WithTimeout(s.Context(), 100*time.Millisecond)
	defer cancel()
	staggered(func() { assert.ErrorContains(s, getOf(ctx, tx, newer), "shard 2") }, func() {
		time.Sleep(10 * roundTrip)
		brief, cancel := context.WithTimeout(s.Context(), roundTrip)
		defer cancel()
		assert.ErrorContains(s, getOf(brief, tx, newer), "shard 2")
		s.write(tx, newer)
		holds = ctx.Err() == nil
	})
	return holds
}

// whilePaused runs a read of a key of shard 2, which responds only after another function has returned.
func (s *readerStage) whilePaused(read, meanwhile func()) {
	heal := clustertest.Unreachable(s, s.cluster, 2)
	staggered(read, func() {
		defer heal()
		time.Sleep(2 * roundTrip)
		meanwhile()
	})
}

// A turn advances the snapshot while a get waits for its value.
func waitingGetSeesOneState(s *readerStage) (holds bool) {
	near, far := onShard(s.other, 1, "near"), onShard(s.other, 2, "far")
	s.update(func(tx *clerk.Txn, run int) {
		if run == 1 {
			s.number(tx.GetMulti, onShard(s.other, 1, "constant"))
			s.bump(near, far)
			var a, b int
			s.whilePaused(func() { a = s.number(tx.GetMulti, far) }, func() { b = s.number(tx.GetMultiForUpdate, near) })
			holds = a == b
		}
	})
	return holds
}

// A get reads from the old snapshot while a turn waits for the offer of a new one.
func waitingTurnSeesOneState(s *readerStage) (holds bool) {
	near, far := onShard(s.other, 1, "near"), onShard(s.other, 2, "far")
	s.update(func(tx *clerk.Txn, run int) {
		if run == 1 {
			s.number(tx.GetMulti, onShard(s.other, 2, "constant"))
			s.bump(near, far)
			var a, b int
			s.whilePaused(func() { a = s.number(tx.GetMultiForUpdate, far) }, func() { b = s.number(tx.GetMulti, near) })
			holds = a == b
		}
	})
	return holds
}

func commitFollowsASnapshotDuringAGet(s *readerStage) bool {
	key := onShard(s.other, 2, "a")
	s.number(s.other.GetMulti, key) // connects
	var snapshot *clerk.Snapshot
	committed, err := clerk.Do(s.Context(), s.other, func(tx *clerk.Txn) (*clerk.Txn, error) {
		s.whilePaused(func() { s.number(tx.GetMulti, key) }, func() { snapshot = s.snapshot(tx) })
		return tx, tx.Put(key, nil)
	})
	require.NoError(s, err)
	return committed.Timestamp() > snapshot.Timestamp()
}

// A get advances the snapshot while a scan waits for its first page.
func waitingScanSeesOneState(s *readerStage) bool {
	s.bump("a", "b")
	for _, shard := range []uint32{1, 2} { // a first connection would decide the order of the responses
		s.number(s.reader.GetMulti, onShard(s.reader, shard, "connect"))
	}
	holds := true
	s.update(func(tx *clerk.Txn, _ int) {
		s.number(tx.GetMulti, "constant")
		s.bump("a", "b")
		var a, b int
		staggered(func() { b = s.number(tx.GetMultiForUpdate, "b") }, func() { a = s.sum(tx, "a") })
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
// must be equal.
func TestSharedRunsSeeOneState(t *testing.T) {
	keys := []string{"k/a", "k/b", "k/c", "k/d"}
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		s := newReaderStage(t, c)
		s.bump(keys...)
		defer s.keepBumping(keys...)()
		for seed := range uint64(testutil.Size(60, 600)) {
			var seen []int
			err := []*clerk.Clerk{s.other, s.reader}[seed%2].Update(t.Context(), func(tx *clerk.Txn) error {
				seen = make([]int, 2+seed%7)
				together(len(seen), func(i int) {
					random := rand.New(rand.NewPCG(seed, uint64(i)))
					time.Sleep(time.Duration(random.Int64N(int64(3 * roundTrip))))
					seen[i] = s.readSomehow(tx, keys[random.IntN(len(keys))], random.IntN(3+int(seed%2)))
				})
				assert.Len(t, slices.Compact(slices.Clone(seen)), 1, "seed %d", seed)
				return tx.Put("result", nil)
			})
			require.NoError(t, err)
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

func TestGoroutinesOfATransactionAddWithinBounds(t *testing.T) {
	const stock = 2000
	onStages(t, "", func(t *testing.T, s *turnStage) {
		require.NoError(t, s.other.Put(t.Context(), s.a, fmt.Append(nil, stock)))
		var sums sync.Map
		require.NoError(t, s.own.Update(t.Context(), func(tx *clerk.Txn) error {
			together(8, func(int) {
				for {
					sum, err := tx.AddWithin(t.Context(), s.a, -1, 0, stock)
					if err != nil {
						assert.ErrorIs(t, err, clerk.ErrBounds)
						return
					}
					if _, isRepeated := sums.LoadOrStore(sum, true); !assert.False(t, isRepeated, "sum %d", sum) {
						return
					}
				}
			})
			return nil
		}))
		left, err := s.other.Get(t.Context(), s.a)
		require.NoError(t, err)
		require.Equal(t, "0", string(left))
	})
}
