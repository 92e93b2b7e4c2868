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
	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// The harm is the number of runs of a call.
func TestRetriesTakeNoShortcuts(t *testing.T) {
	playTurnScenarios(t, []turnScenario{
		{"stall of an old call", runsAfterAStall, 3.5, rules("turns.RuleAgeIsBounded")},
		{"queue of old scans", runsInAQueueOfScans, 4.5, nil},
		{"expiring keys", runsBesideExpiringKeys, 4.5, rules("turns.RuleOptimismEnds")},
		{"overtaken at another shard", runsOfAnOvertakenWriter, 4.5, rules("turns.RuleOptimismEnds")},
		{"writers prepare in its range", runsBesidePreparedWriters, 2.5, nil},
		{"false condition", runsWithAFalseCondition, 4.5, rules("turns.RuleOptimismEnds")},
		{"slow commit", runsWithASlowCommit, 3.5, rules("turns.RuleTimeoutCoversTurn")},
	})
}

// runsMax is the number of runs after which a scenario lets a starving call end.
const runsMax = 8

func untilRunsMax(actions ...action) action {
	return onlyIf(func(run int) bool { return run < runsMax }, actions)
}

// repeatUntil calls a function in some goroutines, with a pause, until a call has ended.
func (s *turnStage) repeatUntil(call *turnCall, callers int, pause time.Duration, function func()) {
	for caller := range callers {
		s.running.Go(func() {
			time.Sleep(time.Duration(caller) * 300 * time.Microsecond) // so that the callers are out of step
			for {
				select {
				case <-call.done:
					return
				case <-time.After(pause):
					function()
				}
			}
		})
	}
}

func scanPrefix(prefix string, options clerk.ScanOptions) action {
	return func(r turnRun) error { return scanner(r.ctx, r.tx, prefix, options)() }
}

// runsAfterAStall has a call that still believes in a reservation when its priority has become implausible.
func runsAfterAStall(s *turnStage) float64 {
	ctx := callopt.WithSchedule(s.t.Context(), callopt.Schedule{Began: time.Now().Add(-timeouts.AgeMax)})
	stall := inRun(2, think(timeouts.PriorityWindow-timeouts.RetryAgeMax))
	call := s.startIn(ctx, s.own, 0, untilRunsMax(rewrite(s.a), stall, think(s.between(1800*ms, 2500*ms))))
	return float64(s.rewriteUntil(call, s.other, s.a, 500*ms).runs)
}

// mostRuns waits for calls that must commit, and returns the largest number of runs.
func (s *turnStage) mostRuns(calls []*turnCall) (most int) {
	for _, call := range calls {
		most = max(most, s.commit(call).runs)
	}
	return most
}

// runsInAQueueOfScans has calls that insert into the range that all of them scan. They become old while they wait.
func runsInAQueueOfScans(s *turnStage) float64 {
	ctx := callopt.WithSchedule(s.t.Context(), callopt.Schedule{Began: time.Now().Add(-timeouts.RetryAgeMax)})
	var calls []*turnCall
	for i := range 6 {
		insert := untilRunsMax(scanPrefix("q/", clerk.ScanOptions{}), think(300*ms), write(fmt.Sprint("q/", i)))
		calls = append(calls, s.startIn(ctx, s.own, 0, insert))
	}
	return float64(s.mostRuns(calls))
}

// runsBesideExpiringKeys has a function that fails, so its retry is not optimistic. Shard 2 refuses early timestamps.
func runsBesideExpiringKeys(s *turnStage) float64 {
	s.replaceOwn(10 * ms) // so that the next writer is faster than a second attempt
	require.NoError(s.t, s.other.PutFor(s.t.Context(), onShard(s.own, 2, "session/"), nil, 900*ms))
	declined := errors.New("declined")
	call := s.start(s.own, 0, untilRunsMax(
		read(s.a), scanPrefix("session/", clerk.ScanOptions{KeysOnly: true}), think(s.between(20*ms, 30*ms)),
		func(turnRun) error { return declined }))
	time.Sleep(ms)
	s.repeatUntil(call, 4, 0, func() { s.commit(s.start(s.other, 0, rewrite(s.a))) })
	return float64(call.wait().runs)
}

// runsOfAnOvertakenWriter reads a hot key at shard 1. At shard 2, reads overtake the first attempt of each commit.
func runsOfAnOvertakenWriter(s *turnStage) float64 {
	s.replaceOwn(20 * ms)
	call := s.start(s.own, 0, untilRunsMax(read(s.a), read(s.b), write(s.b)))
	time.Sleep(ms)
	s.repeatUntil(call, 2, 0, func() { s.commit(s.start(s.other, 0, rewrite(s.a))) })
	s.repeatUntil(call, 1, 5*ms, func() {
		_, err := s.other.Get(s.t.Context(), s.b)
		assert.NoError(s.t, err)
	})
	return float64(call.wait().runs)
}

// runsBesidePreparedWriters scans another range in each run, which always has undecided writes.
func runsBesidePreparedWriters(s *turnStage) float64 {
	var mu sync.Mutex
	prefix := ""
	call := s.start(s.own, 0, untilRunsMax(func(r turnRun) error {
		mu.Lock()
		prefix = fmt.Sprint("due/", r.number, "/")
		mu.Unlock()
		time.Sleep(20 * ms)
		return scanPrefix(fmt.Sprint("due/", r.number, "/"), clerk.ScanOptions{})(r)
	}, think(20*ms), write("plan")))
	time.Sleep(ms)
	s.repeatUntil(call, 8, 0, func() {
		mu.Lock()
		within := prefix
		mu.Unlock()
		s.start(s.other, 30*ms, write(onShard(s.other, 1, within), onShard(s.other, 2, within))).wait()
	})
	return float64(call.wait().runs)
}

// runsWithAFalseCondition needs a second request, which validates its reads after the shard has rejected the commit.
func runsWithAFalseCondition(s *turnStage) float64 {
	expect := func(r turnRun) error { return r.tx.Expect(s.c, nil) }
	call := s.start(s.own, 0, untilRunsMax(read(s.a), think(s.between(20*ms, 30*ms)), expect, write(s.c)))
	time.Sleep(ms)
	s.repeatUntil(call, 4, 0, func() { s.commit(s.start(s.other, 0, write(s.a))) })
	return float64(call.wait().runs)
}

// slowDown replaces the clerk own by one whose link needs a second for the returned value.
func (s *turnStage) slowDown() (value []byte) {
	const bytesPerSecond = 100_000
	s.replaceOwn(2 * ms)
	s.cluster.Network().(*memnet.Network).SetBandwidth("own", 8*bytesPerSecond)
	return make([]byte, bytesPerSecond)
}

func put(key string, value []byte) action {
	return func(r turnRun) error { return r.tx.Put(key, value) }
}

// runsWithASlowCommit has a short function whose commit outlasts the shortest timeout of a reservation.
func runsWithASlowCommit(s *turnStage) float64 {
	value := s.slowDown()
	call := s.start(s.own, 0, untilRunsMax(rewrite(s.a), put(s.c, value)))
	return float64(s.rewriteUntil(call, s.other, s.a, 100*ms).runs)
}

// onStages plays a test on both backends, with a history of 15 s. Mutant builds omit the rules.
func onStages(t *testing.T, omitted omit.Set, test func(*testing.T, *turnStage)) {
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		options := cluster.Options{Coordinators: 1, Replicas: 1, Backend: backend}
		options.Tuning.VersionHorizonLag = 15 * time.Second
		t.Run(backend, func(t *testing.T) {
			clustertest.Run(t, options, func(t *testing.T, c *cluster.Cluster) {
				s := newTurnStage(t, c, 0, omitted)
				defer s.running.Wait()
				test(t, s)
			})
		})
	}
}

func TestReadersDoNotStarveASlowCommit(t *testing.T) {
	onStages(t, "", func(t *testing.T, s *turnStage) {
		value := s.slowDown()
		// Readers of a would terminate its part, which arrives first. Readers of b would overtake the other one.
		for _, key := range []string{s.a, s.b} {
			call := s.start(s.own, 6*time.Second, put(s.a, value[:len(value)/4]), put(s.b, value))
			s.repeatUntil(call, 1, 50*ms, func() {
				_, err := s.other.GetMulti(t.Context(), key)
				assert.NoError(t, err)
			})
			require.Equal(t, 1, s.commit(call).runs)
		}
	})
}

func TestCommitThatCannotArriveInTimeEnds(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	onStages(t, omit.Of("clerk.RuleTransitIsLimited"), func(t *testing.T, s *turnStage) {
		value := make([]byte, 6*len(s.slowDown()))
		call := s.start(s.own, 40*time.Second, put(s.a, value), put(s.b, value)).wait()
		exceeded, isLimit := errors.AsType[*txn.LimitError](call.err)
		require.Equal(t, !omit.Enabled, isLimit, "%v", call.err)
		if isLimit {
			require.ErrorIs(t, call.err, clerk.ErrAborted)
			require.EqualValues(t, 7500, exceeded.Limit)
			require.InDelta(t, 12_000, exceeded.Actual, 1000)
			require.Less(t, call.took, 26*time.Second, "two transfers")
		}
	})
}

// The link becomes slower for a while, during the attempt that was announced.
func TestOneStallDoesNotEndASlowCommit(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	onStages(t, "", func(t *testing.T, s *turnStage) {
		value := s.slowDown()
		network := s.cluster.Network().(*memnet.Network)
		call := s.start(s.own, 0, put(s.a, value), put(s.b, value))
		time.Sleep(500 * ms)
		_, err := s.other.GetMulti(t.Context(), s.a, s.b) // overtakes the first attempt
		require.NoError(t, err)
		time.Sleep(1500 * ms)
		network.SetBandwidth("own", len(value))
		time.Sleep(12 * time.Second)
		network.SetBandwidth("own", 8*len(value))
		s.commit(call)
	})
}

// Together, the commits need longer than the shards grant.
func TestSlowCommitsShareALink(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	onStages(t, "", func(t *testing.T, s *turnStage) {
		value := s.slowDown()
		for _, isShared := range []bool{false, true} {
			var calls []*turnCall
			for i := range 10 {
				key := onShard(s.own, 1, fmt.Sprint("own", i))
				if isShared {
					key = s.a
				}
				calls = append(calls, s.start(s.own, 2*time.Minute, rewrite(key), put(onShard(s.own, 2, key), value)))
			}
			require.Zero(t, failedPercent(calls...))
		}
	})
}

// slowWrites are the kinds of commits that announce their transit. Each writes a value to a key of shard 2.
func slowWrites(s *turnStage, value []byte) map[string]func(key string) action {
	return map[string]func(string) action{
		"one shard":  func(key string) action { return put(key, value) },
		"two shards": func(key string) action { return inOrder(write(onShard(s.own, 1, key)), put(key, value)) },
		"stamped":    func(key string) action { return stampAt(key, string(value)) },
	}
}

// startEach starts calls of the clerk own, each for another key of shard 2.
func (s *turnStage) startEach(count int, timeout time.Duration, function func(key string) action) (calls []*turnCall) {
	for i := range count {
		calls = append(calls, s.start(s.own, timeout, function(onShard(s.own, 2, fmt.Sprint("slow", i, "/")))))
	}
	return calls
}

// Each commit needs the link for a second, and the deadline leaves time for two attempts. A watch follows the keys.
func TestRetriesQueueForASlowLink(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	onStages(t, omit.Of("clerk.RuleLateRetriesQueue"), func(t *testing.T, s *turnStage) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		options := clerk.WatchOptions{KeysOnly: true}
		s.running.Go(func() {
			for _, err := range s.other.Watch(ctx, 0, options, clerk.Prefix("slow")) {
				assert.True(t, err == nil || ctx.Err() != nil, "%v", err)
			}
		})
		for name, function := range slowWrites(s, s.slowDown()) {
			failed := failedPercent(s.startEach(30, 65*time.Second, function)...)
			require.Equal(t, !omit.Enabled, failed == 0, "%s: %.0f %% failed", name, failed)
			time.Sleep(time.Minute) // abandoned attempts leave the link
		}
	})
}

// The deadline ends while one retry is in transit, and others are waiting for it.
func TestCommitThatWaitsForTheLinkAbortsAtItsDeadline(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	onStages(t, "", func(t *testing.T, s *turnStage) {
		for name, function := range slowWrites(s, s.slowDown()) {
			calls := s.startEach(30, 40500*ms, function)
			aborted := percentOf(calls, func(c *turnCall) bool { return errors.Is(c.err, clerk.ErrAborted) })
			require.Positive(t, aborted, name)
			require.InDelta(t, aborted, failedPercent(calls...), 4, "%s: at most one outcome is unknown", name)
			time.Sleep(2 * time.Second)
			// A retry that does not need the token may be delayed by the others, and so need a third attempt.
			require.Zero(t, failedPercent(s.startEach(10, 32*time.Second, function)...), "%s: the token is free", name)
		}
	})
}

func TestPanicOfAStampedRetryFreesTheLink(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	onStages(t, "", func(t *testing.T, s *turnStage) {
		value := s.slowDown()
		var panics atomic.Int64
		began := time.Now()
		for i := range 30 {
			builds := 0
			build := func(txn.Timestamp) (string, []byte, error) {
				builds++
				if builds > 1 {
					panic("second build")
				}
				return onShard(s.own, 2, fmt.Sprint("slow", i, "/")), value, nil
			}
			s.running.Go(func() {
				defer func() {
					if recover() != nil {
						panics.Add(1)
					}
				}()
				assert.NoError(t, s.own.Update(t.Context(), func(tx *clerk.Txn) error { return tx.PutStamped(build) }))
			})
		}
		s.running.Wait()
		require.Greater(t, panics.Load(), int64(10))
		require.Less(t, time.Since(began), 35*time.Second, "the first attempts take 30 s")
	})
}

func TestCommitBehindOneThatIsTooSlowSucceeds(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	onStages(t, "", func(t *testing.T, s *turnStage) {
		value := make([]byte, 6*len(s.slowDown()))
		large := s.start(s.own, 0, put(s.a, value), put(s.b, value))
		time.Sleep(time.Second)
		s.commit(s.start(s.own, 0, write(onShard(s.own, 1, "small"), s.b)))
		require.ErrorIs(t, large.wait().err, txn.ErrLimit)
	})
}

func TestRunsThatOutlastTheHistory(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	onStages(t, omit.Of("clerk.RuleExpiriesAreLimited"), func(t *testing.T, s *turnStage) {
		consistent := clustertest.ClerkWith(t, s.cluster, clerk.Options{ConsistentReads: true})
		s.omitted.Apply(consistent)
		outlast := think(20 * time.Second)
		through := func(read func(context.Context, *clerk.Snapshot) error) action {
			return func(r turnRun) error {
				snapshot, err := r.tx.Snapshot(r.ctx)
				return errors.Join(err, read(r.ctx, snapshot))
			}
		}
		get := through(func(ctx context.Context, snapshot *clerk.Snapshot) error {
			_, err := snapshot.Get(ctx, s.b)
			return err
		})
		scan := through(func(ctx context.Context, snapshot *clerk.Snapshot) (err error) {
			for _, err = range snapshot.Scan(ctx, clerk.Key(s.b), clerk.ScanOptions{}) {
			}
			return err
		})
		timestamp := through(func(_ context.Context, snapshot *clerk.Snapshot) error {
			assert.NotZero(t, snapshot.Timestamp())
			return nil
		})
		start := func(actions ...action) *turnCall { return s.start(consistent, 50*time.Second, actions...) }
		unchanged := []*turnCall{start(get, outlast, read(s.c)), start(scan, outlast, get), start(get, outlast, scan)}
		stalled := start(read(s.a), inRun(1, outlast), read(s.c))
		changed, pinned := start(read(s.a), outlast, read(s.c)), start(timestamp, outlast, read(s.c))
		lateScan := start(read(s.a), outlast, scan)
		s.rewriteUntil(changed, s.other, s.a, 2*time.Second)

		require.ErrorIs(t, lateScan.wait().err, clerk.ErrSnapshotTooOld)
		for _, call := range unchanged {
			require.Equal(t, 1, s.commit(call).runs)
		}
		require.Equal(t, 2, s.commit(stalled).runs)
		for _, call := range []*turnCall{changed, pinned.wait()} {
			hasEnded := call.runs == 2 && errors.Is(call.err, clerk.ErrSnapshotTooOld)
			require.Equal(t, !omit.Enabled, hasEnded, "%v", call.err)
		}
		require.NotContains(t, pinned.err.Error(), "stale read")
	})
}

// overtake writes a key ahead of every other call.
func (s *turnStage) overtake(key string) {
	s.commit(s.startIn(callopt.MarkRenewal(s.t.Context()), s.other, 0, write(key)))
}

func TestErrorNamesTheLongestTurn(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	onStages(t, "", func(t *testing.T, s *turnStage) {
		call := s.start(s.own, 25*time.Second, rewrite(s.a), work(11*time.Second))
		s.rewriteUntil(call, s.other, s.a, time.Second)
		require.Equal(t, 3, call.runs)
		require.ErrorIs(t, call.err, context.DeadlineExceeded)
		require.ErrorContains(t, call.err, "the longest turn at a busy key is 10s")

		// The last run that fails need not be the long one.
		once := s.start(s.own, 14*time.Second, rewrite(s.a), inRun(1, work(11*time.Second)),
			inRun(2, do(func() { s.overtake(s.a) })), inRun(3, work(time.Minute)))
		require.ErrorContains(t, s.rewriteUntil(once, s.other, s.a, time.Second).err, "longest turn")

		short := s.start(s.own, time.Second, rewrite(s.a), s.conflictAt(s.a), inRun(2, work(time.Minute))).wait()
		require.NotContains(t, short.err.Error(), "longest turn")
	})
}

// holdAsReader starts a call that reads the key a for a second, in a run that its writers must wait for. That call is
// older than any transaction from Begin.
func (s *turnStage) holdAsReader() *turnCall {
	holding := make(chan struct{})
	old := callopt.WithSchedule(s.t.Context(), callopt.Schedule{Began: time.Now().Add(-time.Second)})
	call := s.startIn(old, s.other, 0, func(r turnRun) error {
		_, err := r.tx.GetForUpdate(r.ctx, s.a)
		close(holding)
		for i := 0; i < 10 && err == nil; i++ { // each read renews the reservation
			time.Sleep(100 * ms)
			_, err = r.tx.GetMultiForUpdate(r.ctx, fmt.Sprint("cold/", i))
		}
		return err
	})
	<-holding
	return call
}

func TestCommitWithoutReadsWaitsForAReader(t *testing.T) {
	onStages(t, omit.Of("clerk.RuleUnchangedCommitIsResent"), func(t *testing.T, s *turnStage) {
		for _, keys := range [][]string{{s.a}, {s.a, s.b}} {
			reader := s.holdAsReader()
			update := s.start(s.own, 0, write(keys...))
			tx := s.own.Begin()
			require.NoError(t, errors.Join(write(keys...)(turnRun{tx: tx}), tx.Expect("absent", nil)))
			_, err := tx.Commit(t.Context())
			require.Equal(t, !omit.Enabled, err == nil, "%v", err)
			require.Equal(t, !omit.Enabled, s.commit(update).runs == 1)
			require.Equal(t, 1, s.commit(reader).runs)
		}
	})
}

func TestErrorNamesAReservation(t *testing.T) {
	onStages(t, "", func(t *testing.T, s *turnStage) {
		reader := s.holdAsReader()
		for _, actions := range [][]action{{read(s.c), write(s.a)}, {write(s.a, s.b)}} {
			ctx, cancel := context.WithTimeout(t.Context(), 400*ms)
			_, err := commitFromBegin(ctx, s.own, actions...)
			cancel()
			require.ErrorIs(t, err, clerk.ErrAborted)
			require.ErrorContains(t, err, fmt.Sprintf("another transaction has a reservation on [%q]", s.a))
		}
		s.commit(reader)
		require.Less(t, s.delayAt(s.a), 20.0, "the commit that gave up has left the queue")
	})
}
