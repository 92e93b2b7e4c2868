package clerk_test

import (
	"context"
	"errors"
	"fmt"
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
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// readerStage has a clerk with consistent reads, and a default one.
type readerStage struct {
	*testing.T
	cluster       *cluster.Cluster
	reader, other *clerk.Clerk
	stopWriters   []func() // of the current run of update
}

func newReaderStage(t *testing.T, c *cluster.Cluster) *readerStage {
	options := clerk.Options{ConsistentReads: true, CacheBytes: 1 << 20}
	return &readerStage{T: t, cluster: c, reader: clustertest.ClerkWith(t, c, options), other: clustertest.Clerk(t, c)}
}

// bump adds 1 to several keys in one transaction of the default clerk.
func (s *readerStage) bump(keys ...string) { s.bumpIn(s.Context(), keys) }

// overtake is bump for an old call, which waits for no turn.
func (s *readerStage) overtake(keys ...string) {
	s.bumpIn(callopt.WithSchedule(s.Context(), callopt.Schedule{Began: time.Now().Add(-time.Second)}), keys)
}

func (s *readerStage) bumpIn(ctx context.Context, keys []string) {
	assert.NoError(s, s.other.Update(ctx, func(tx *clerk.Txn) (err error) {
		for _, key := range keys {
			err = errors.Join(err, tx.Add(key, 1))
		}
		return err
	}))
}

// keepBumping changes keys every 10 ms, until stop is called.
func (s *readerStage) keepBumping(keys ...string) (stop func()) {
	var stopped atomic.Bool
	var writer sync.WaitGroup
	writer.Go(func() {
		for ; !stopped.Load(); time.Sleep(10 * time.Millisecond) {
			s.bump(keys...)
		}
	})
	return func() {
		stopped.Store(true)
		writer.Wait()
	}
}

func (s *readerStage) number(get func(context.Context, ...string) ([]clerk.Value, error), key string) int {
	values, err := get(s.Context(), key)
	require.NoError(s, err)
	if !values[0].Present {
		return 0
	}
	return number(values[0])
}

const readerRunsMax = 8

// update calls Update, and returns the number of runs. It gives up at readerRunsMax.
func (s *readerStage) update(function func(tx *clerk.Txn, run int)) (runs int) {
	defer s.endRun()
	require.NoError(s, s.reader.Update(s.Context(), func(tx *clerk.Txn) error {
		s.endRun()
		runs++
		if runs < readerRunsMax {
			function(tx, runs)
		}
		return nil
	}))
	return runs
}

// bumpDuringRun keeps changing a key until the current run of update has committed, or the next one begins.
func (s *readerStage) bumpDuringRun(key string) {
	s.stopWriters = append(s.stopWriters, s.keepBumping(key))
}

func (s *readerStage) endRun() {
	for _, stop := range s.stopWriters {
		stop()
	}
	s.stopWriters = nil
}

func (s *readerStage) write(tx *clerk.Txn, key string) { require.NoError(s, tx.Add(key, 1)) }

// counter returns the sum of a counter over all replicas.
func (s *readerStage) counter(name string) (sum uint64) {
	for _, replica := range s.cluster.Survey(s.Context()) {
		sum += replica.Counters[name]
	}
	return sum
}

func TestRulesOfConsistentReads(t *testing.T) {
	for _, test := range []struct {
		name  string
		rule  omit.Rule
		holds func(*readerStage) bool
	}{
		{"fresh", "clerk.RuleSnapshotIsFresh", seesEarlierWrite},
		{"rejection", "clerk.RuleOnlySnapshotValues", retrySeesOneState},
		{"advance", "clerk.RuleAdvanceKeepsReads", intentSeesOneState},
		{"offer", "clerk.RuleAdvanceKeepsReads", turnSeesOneState(1, getsKey)},
		{"other shard", "clerk.RuleAdvanceKeepsReads", turnSeesOneState(2, getsKey)},
		{"offer after scan", "clerk.RuleOfferExcludesScans", turnSeesOneState(1, scansKey)},
		{"offer after snapshot", "clerk.RuleAdvanceKeepsSharedReads", turnSeesOneState(1, consultsKey)},
		{"snapshot at other shard", "clerk.RuleAdvanceKeepsSharedReads", turnSeesOneState(2, consultsKey)},
		{"read ahead", "clerk.RuleAdvanceDropsReadAhead", readAheadSeesOneState},
		{"open scan", "clerk.RuleScanFollowsSnapshot", openScanSeesOneState},
		{"shared get", "clerk.RuleAdvanceKeepsSharedReads", snapshotSeesTheSameState(getsA)},
		{"shared scan", "clerk.RuleAdvanceKeepsSharedReads", snapshotSeesTheSameState(scansA)},
		{"shared open scan", "clerk.RuleScanFollowsSnapshot", openSnapshotScanSeesOneState},
		{"timestamp", "clerk.RuleKnownTimestampStays", timestampDescribesTheRun},
		{"condition", "clerk.RuleConditionsAreValidated", conditionStillGuards},
		{"slow", "clerk.RuleConsistentRetryTakesTurns", commitsOnChangingKeys},
		{"late", "clerk.RuleTurnAdvancesSnapshot", commitsOnChangingKeys},
		{"slow scan", "clerk.RuleConsistentRetryTakesTurns", commitsOnGrowingRange},
		{"moving scan", "clerk.RuleConsistentRetryTakesTurns", commitsOnMovingRange(0, 0)},
		{"late page", "clerk.RuleTurnAdvancesSnapshot", commitsOnMovingRange(300, 0)},
		{"late scan", "clerk.RuleTurnAdvancesSnapshot", commitsOnMovingRange(0, 40)},
		{"busy snapshot", "clerk.RuleConsistentRetryTakesTurns", commitsAfterABusySnapshot},
		{"snapshot first", "control.RuleSharedSnapshotFollowsTurn", snapshotFirstNeedsOneRetry},
		{"hot key", "control.RuleHotKeysTakeTurns", hotKeyWastesFewRuns},
		{"linear", "clerk.RuleAdvancesAreLimited", advancesStop},
		{"one round", "clerk.RuleSnapshotIsReadAhead", retryReadsOnce},
	} {
		t.Run(test.name, func(t *testing.T) {
			onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
				s := newReaderStage(t, c)
				omit.Of(test.rule).Apply(s.reader)
				require.Equal(t, !omit.Enabled, test.holds(s))
			})
		})
	}
}

func seesEarlierWrite(s *readerStage) (holds bool) {
	s.update(func(tx *clerk.Txn, _ int) { s.number(tx.GetMulti, "a") })
	s.bump("a")
	s.update(func(tx *clerk.Txn, _ int) { holds = s.number(tx.GetMulti, "a") == 1 })
	return holds
}

// retrySeesOneState changes a key after a rejection has returned its value.
func retrySeesOneState(s *readerStage) (holds bool) {
	a := onShard(s.reader, 1, "a")
	s.update(func(tx *clerk.Txn, run int) {
		switch run {
		case 1:
			s.number(tx.GetMulti, a)
			s.bump(a, "b")
			s.write(tx, onShard(s.reader, 1, "result"))
		case 2:
			s.overtake(a, "b")
			holds = s.number(tx.GetMulti, a) == s.number(tx.GetMulti, "b")
		}
	})
	return holds
}

func intentSeesOneState(s *readerStage) (holds bool) {
	runs := s.update(func(tx *clerk.Txn, _ int) {
		a := s.number(tx.GetMulti, "a")
		s.bump("a", "b")
		holds = a == s.number(tx.GetMultiForUpdate, "b")
	})
	return holds && runs == 1
}

func getsKey(s *readerStage, tx *clerk.Txn, key string) int  { return s.number(tx.GetMulti, key) }
func scansKey(s *readerStage, tx *clerk.Txn, key string) int { return s.sum(tx, key) }

func consultsKey(s *readerStage, tx *clerk.Txn, key string) int {
	return s.number(s.snapshot(tx).GetMulti, key)
}

// turnSeesOneState reads a key of some shard, and takes a turn at shard 1 after both keys have changed.
func turnSeesOneState(shard uint32, read func(*readerStage, *clerk.Txn, string) int) func(*readerStage) bool {
	return func(s *readerStage) (holds bool) {
		earlier, hot := onShard(s.reader, shard, "earlier"), onShard(s.reader, 1, "hot")
		s.update(func(tx *clerk.Txn, _ int) {
			before := read(s, tx, earlier)
			s.bump(earlier, hot)
			holds = before == s.number(tx.GetMultiForUpdate, hot)
		})
		return holds
	}
}

func readAheadSeesOneState(s *readerStage) (holds bool) {
	s.update(func(tx *clerk.Txn, run int) {
		s.number(tx.GetMulti, "constant")
		s.overtake("a", "b")
		if run == 1 {
			s.number(tx.GetMulti, "a")
			s.write(tx, "result")
		} else {
			holds = s.number(tx.GetMulti, "b") == s.number(tx.GetMulti, "a")
		}
	})
	return holds
}

func openScanSeesOneState(s *readerStage) bool {
	var seen []string
	s.bump("k/1", "k/3")
	for _, reverse := range []bool{false, true} {
		s.update(func(tx *clerk.Txn, _ int) {
			change := sync.OnceFunc(func() {
				s.bump("k/2", "count")
				seen = append(seen, fmt.Sprint(s.number(tx.GetMultiForUpdate, "count")))
			})
			for object, err := range tx.Scan(s.Context(), clerk.Prefix("k/"), clerk.ScanOptions{Reverse: reverse}) {
				require.NoError(s, err)
				change()
				seen = append(seen, object.OID+"="+string(object.Value))
			}
		})
	}
	return fmt.Sprint(seen) == "[1 k/1=1 k/2=1 k/3=1 2 k/3=1 k/2=2 k/1=1]"
}

func (s *readerStage) snapshot(tx *clerk.Txn) *clerk.Snapshot {
	snapshot, err := tx.Snapshot(s.Context())
	require.NoError(s, err)
	return snapshot
}

// sum adds the numbers in a range.
func (s *readerStage) sum(from clerk.Reader, prefix string) (sum int) {
	for object, err := range from.Scan(s.Context(), clerk.Prefix(prefix), clerk.ScanOptions{}) {
		require.NoError(s, err)
		sum += number(clerk.Value{Present: true, Bytes: object.Value})
	}
	return sum
}

func getsA(s *readerStage, snapshot *clerk.Snapshot) int  { return s.number(snapshot.GetMulti, "a") }
func scansA(s *readerStage, snapshot *clerk.Snapshot) int { return s.sum(snapshot, "a") }

// snapshotSeesTheSameState reads through Txn.Snapshot after one change, and before another.
func snapshotSeesTheSameState(readA func(*readerStage, *clerk.Snapshot) int) func(*readerStage) bool {
	return func(s *readerStage) (holds bool) {
		s.update(func(tx *clerk.Txn, _ int) {
			snapshot := s.snapshot(tx)
			s.bump("a", "b", "c")
			require.Equal(s, 1, s.number(tx.GetMultiForUpdate, "b"), "the view advances")
			require.Equal(s, 1, readA(s, snapshot), "the snapshot follows")
			s.bump("a", "c")
			holds = s.number(tx.GetMultiForUpdate, "c") == 1
		})
		return holds
	}
}

func openSnapshotScanSeesOneState(s *readerStage) bool {
	var seen []string
	s.bump("k/1", "k/3")
	s.update(func(tx *clerk.Txn, _ int) {
		change := sync.OnceFunc(func() {
			s.bump("k/2", "count")
			seen = append(seen, fmt.Sprint(s.number(tx.GetMultiForUpdate, "count")))
		})
		for object, err := range s.snapshot(tx).Scan(s.Context(), clerk.Prefix("k/"), clerk.ScanOptions{Limit: 2}) {
			require.NoError(s, err)
			change()
			seen = append(seen, object.OID)
		}
	})
	return fmt.Sprint(seen) == "[1 k/1 k/2]"
}

func timestampDescribesTheRun(s *readerStage) (holds bool) {
	s.update(func(tx *clerk.Txn, _ int) {
		at := s.snapshot(tx).Timestamp()
		s.bump("a")
		seen := s.number(tx.GetMultiForUpdate, "a")
		require.NoError(s, s.other.ViewAt(s.Context(), at, func(then *clerk.Snapshot) error {
			holds = seen == s.number(then.GetMulti, "a")
			return nil
		}))
	})
	return holds
}

func conditionStillGuards(s *readerStage) bool {
	tx := s.reader.Begin()
	s.number(tx.GetMulti, "a")
	require.NoError(s, tx.Expect("lock", nil))
	s.bump("lock")
	_, err := tx.Commit(s.Context())
	return errors.Is(err, clerk.ErrCondition)
}

func numberedKeys(count int) (keys []string) {
	for i := range count {
		keys = append(keys, fmt.Sprint("k/", i))
	}
	return keys
}

// commitsOnChangingKeys has a slow function that ends with another hot key in each run.
func commitsOnChangingKeys(s *readerStage) bool {
	keys := numberedKeys(readerRunsMax)
	return s.update(func(tx *clerk.Txn, run int) {
		s.bumpDuringRun(keys[run])
		s.number(tx.GetMulti, "constant")
		time.Sleep(30 * time.Millisecond)
		s.number(tx.GetMulti, keys[run])
		s.write(tx, keys[run])
	}) < readerRunsMax
}

// commitsOnGrowingRange has a slow function whose scan ends with another hot key in each run.
func commitsOnGrowingRange(s *readerStage) bool {
	keys := numberedKeys(readerRunsMax + 1)
	return s.update(func(tx *clerk.Txn, run int) {
		s.bumpDuringRun(keys[run])
		for _, err := range tx.Scan(s.Context(), clerk.Range{From: "k/", To: keys[run+1]}, clerk.ScanOptions{}) {
			require.NoError(s, err)
		}
		time.Sleep(30 * time.Millisecond)
		s.write(tx, "result")
	}) < readerRunsMax
}

// commitsOnMovingRange has a slow function that scans another range in each run. Some constant keys precede its hot
// key, and the function first scans some other ranges, each of which has just changed.
func commitsOnMovingRange(constants, earlierScans int) func(*readerStage) bool {
	return func(s *readerStage) bool {
		for run := 1; run < readerRunsMax && constants > 0; run++ {
			s.bump(coldKeys(fmt.Sprint(run), constants)...)
		}
		return s.update(func(tx *clerk.Txn, run int) {
			prefix := fmt.Sprintf("cold/%d/", run)
			s.bumpDuringRun(prefix + "hot")
			s.number(tx.GetMulti, "constant")
			for i := range earlierScans {
				other := fmt.Sprintf("other/%d/%d/", run, i)
				s.bump(other)
				s.sum(tx, other)
			}
			time.Sleep(30 * time.Millisecond)
			s.sum(tx, prefix)
			time.Sleep(30 * time.Millisecond)
			s.write(tx, "result")
		}) <= 4
	}
}

// commitsAfterABusySnapshot reads a busy key through Txn.Snapshot, and then another hot key in each run.
func commitsAfterABusySnapshot(s *readerStage) bool {
	keys := numberedKeys(readerRunsMax)
	return s.update(func(tx *clerk.Txn, run int) {
		s.bumpDuringRun(keys[run])
		s.bumpDuringRun("a")
		getsA(s, s.snapshot(tx))
		time.Sleep(30 * time.Millisecond)
		s.number(tx.GetMulti, keys[run])
		s.write(tx, keys[run])
	}) <= 4
}

// runsOnHotKey returns the runs per call of eight callers that increment one key.
func (s *readerStage) runsOnHotKey(first func(*clerk.Txn)) float64 {
	const callers, calls = 8, 8
	var runs atomic.Int64
	var group sync.WaitGroup
	for range callers {
		group.Go(func() {
			for range calls {
				assert.NoError(s, s.reader.Update(s.Context(), func(tx *clerk.Txn) error {
					runs.Add(1)
					first(tx)
					return increment(s.Context(), tx, "hot")
				}))
			}
		})
	}
	group.Wait()
	require.Equal(s, callers*calls, s.number(s.other.GetMulti, "hot"))
	s.Log(runs.Load(), "runs")
	return float64(runs.Load()) / (callers * calls)
}

func hotKeyWastesFewRuns(s *readerStage) bool { return s.runsOnHotKey(func(*clerk.Txn) {}) < 1.6 }

// snapshotFirstNeedsOneRetry has a first run that fails while an older call holds its key.
func snapshotFirstNeedsOneRetry(s *readerStage) bool {
	var older sync.WaitGroup
	defer older.Wait()
	older.Go(func() {
		assert.NoError(s, s.other.Update(s.Context(), func(tx *clerk.Txn) error {
			_, err := tx.GetMultiForUpdate(s.Context(), "hot")
			time.Sleep(80 * time.Millisecond)
			return errors.Join(err, tx.Add("hot", 1))
		}))
	})
	time.Sleep(20 * time.Millisecond)
	return s.update(func(tx *clerk.Txn, _ int) {
		s.snapshot(tx).Timestamp()
		s.number(tx.GetMulti, "hot")
		s.write(tx, "hot")
	}) == 2
}

func advancesStop(s *readerStage) bool {
	fresh := 0
	s.update(func(tx *clerk.Txn, _ int) {
		require.NoError(s, scanner(s.Context(), tx, "absent/", clerk.ScanOptions{})())
		for _, key := range numberedKeys(10) {
			s.bump(key)
			fresh += s.number(tx.GetMultiForUpdate, key)
		}
	})
	return fresh == 8 // each takes two rounds
}

func retryReadsOnce(s *readerStage) (holds bool) {
	s.update(func(tx *clerk.Txn, run int) {
		s.number(tx.GetMulti, "a")
		began := time.Now()
		s.number(tx.GetMulti, "b")
		holds = time.Since(began) == 0
		if run == 1 {
			s.bump("a")
			s.write(tx, "a")
		}
	})
	return holds
}

func TestConsistentRunWithoutWritesIsOrderedAtItsSnapshot(t *testing.T) {
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		s := newReaderStage(t, c)
		for before, result := range []error{nil, errors.New("declined")} {
			var runs []*clerk.Txn
			require.Equal(t, result, s.reader.Update(t.Context(), func(tx *clerk.Txn) error {
				runs = append(runs, tx)
				s.number(tx.GetMulti, "a")
				s.bump("a", "b")
				require.Equal(t, before, s.number(tx.GetMulti, "b"))
				require.NoError(t, untilChecked(getter(t.Context(), tx, "a")))
				return result
			}))
			require.Len(t, runs, 1)
			if result == nil {
				require.NoError(t, s.other.ViewAt(t.Context(), runs[0].Timestamp(), func(at *clerk.Snapshot) error {
					require.Zero(t, s.number(at.GetMulti, "a"))
					return nil
				}))
			}
		}
		require.Zero(t, s.counter("txn_read_only")+s.counter("commits_queued"))
	})
}

func TestSnapshotOfAConsistentRunMayHaveItsOwnGoroutine(t *testing.T) {
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		s := newReaderStage(t, c)
		keys := numberedKeys(8)
		var last *clerk.Snapshot
		s.update(func(tx *clerk.Txn, _ int) {
			var readers sync.WaitGroup
			defer readers.Wait()
			for _, key := range keys {
				snapshot := s.snapshot(tx)
				last = snapshot
				readers.Go(func() {
					assert.Zero(t, s.number(snapshot.GetMulti, "constant")+s.sum(snapshot, "constant"))
				})
				s.bump(key)
				require.Equal(t, 1, s.number(tx.GetMultiForUpdate, key))
			}
		})
		s.bump(keys...)
		require.Equal(t, len(keys), s.sum(last, "k/"), "the snapshot outlives its run")
	})
}

// In the fourth run, the snapshot's read waits for a turn.
func TestHungSnapshotReadDoesNotDelayItsCall(t *testing.T) {
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		s := newReaderStage(t, c)
		near, hung := onShard(s.reader, 1, "near"), onShard(s.reader, 2, "hung")
		s.bump(near, hung)
		clustertest.Unreachable(t, c, 2)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		var readers sync.WaitGroup
		defer readers.Wait()
		defer cancel()
		began := time.Now()
		require.Equal(t, 4, s.update(func(tx *clerk.Txn, run int) {
			s.number(tx.GetMulti, near)
			snapshot := s.snapshot(tx)
			readers.Go(func() {
				_, err := snapshot.Get(ctx, hung)
				assert.ErrorIs(t, err, context.Canceled)
			})
			time.Sleep(10 * time.Millisecond)
			if run < 4 {
				s.overtake(near)
			}
			s.write(tx, near)
		}))
		require.Less(t, time.Since(began), time.Second)
	})
}

func TestConsistentRunOutlastsTheHistory(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		s := newReaderStage(t, c)
		var getters, scanners [2]*clerk.Txn
		for i, key := range []string{"constant", "a"} {
			getters[i] = s.reader.Begin()
			scanners[i] = s.reader.Begin()
			s.number(getters[i].GetMulti, key)
			require.NoError(t, scanner(t.Context(), scanners[i], key, clerk.ScanOptions{})())
		}
		for _, key := range []string{"a", "b"} {
			bulk := onShard(s.other, s.other.ShardOf(key), "z")
			for range 9 { // more than the extra history holds
				require.NoError(t, s.other.Put(t.Context(), bulk, make([]byte, 1<<20)))
			}
		}
		for range 15 {
			s.bump("a", "b")
			time.Sleep(10 * time.Second)
		}
		require.Equal(t, 15, s.number(getters[0].GetMulti, "b"))
		require.NoError(t, scanner(t.Context(), scanners[0], "b", clerk.ScanOptions{})())
		require.ErrorIs(t, getter(t.Context(), getters[1], "b")(), clerk.ErrAborted)
		require.ErrorIs(t, scanner(t.Context(), scanners[1], "b", clerk.ScanOptions{})(), clerk.ErrAborted)
		_, err := getters[1].Commit(t.Context())
		require.ErrorIs(t, err, clerk.ErrAborted)
	})
}

func TestCommitWithoutWritesIsNotLogged(t *testing.T) {
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		s := newReaderStage(t, c)
		ctx := t.Context()
		tx := s.other.Begin()
		require.NoError(t, scanner(ctx, tx, "a", clerk.ScanOptions{})())
		timestamp, err := tx.Commit(ctx)
		require.NoError(t, err)
		require.NotZero(t, timestamp)
		_, err = clerk.Do(ctx, s.other, func(tx *clerk.Txn) ([]byte, error) { return tx.Get(ctx, "a") })
		require.ErrorIs(t, err, clerk.ErrNotFound)
		require.NoError(t, s.other.Update(ctx, func(tx *clerk.Txn) error { return tx.Expect("a", nil) }))
		require.EqualValues(t, 4, s.counter("txn_read_only"))
		require.Zero(t, s.counter("txn_prepared")+s.counter("txn_committed"))
	})
}

func TestCommitWithoutWritesBesideAHungShard(t *testing.T) {
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		s := newReaderStage(t, c)
		readers := map[string]*clerk.Txn{"a": s.other.Begin(), "b": s.other.Begin()}
		for prefix, tx := range readers {
			require.NoError(t, scanner(t.Context(), tx, prefix, clerk.ScanOptions{})())
		}
		s.bump(onShard(s.other, 1, "b"))
		clustertest.Unreachable(t, c, 2)
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		var conflict *clerk.AbortedError
		_, err := readers["b"].Commit(ctx)
		require.ErrorAs(t, err, &conflict)
		require.Equal(t, txn.StaleRead, conflict.Verdict.Reason)
		require.NoError(t, ctx.Err(), "a conflict needs no other response")
		_, err = readers["a"].Commit(ctx)
		require.ErrorIs(t, err, clerk.ErrAborted)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.NotErrorIs(t, err, clerk.ErrOutcomeUnknown)
		require.NotContains(t, err.Error(), "unknown")
	})
}

func TestCommitWithoutWritesEndsWithItsContext(t *testing.T) {
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		s := newReaderStage(t, c)
		for _, connected := range []*clerk.Clerk{s.reader, s.other} {
			ctx, cancel := context.WithCancel(t.Context())
			require.EqualError(t, connected.Update(ctx, func(tx *clerk.Txn) error {
				defer cancel()
				return getter(ctx, tx, "a")()
			}), "clerk: transaction aborted: context canceled")
		}
	})
}
