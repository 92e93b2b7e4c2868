package clerk_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

func logKey(stamp txn.Timestamp) string { return fmt.Sprintf("log/%020d", uint64(stamp)) }

// logEntry is a function for PutStamped.
func logEntry(value []byte) func(txn.Timestamp) (string, []byte, error) {
	return func(stamp txn.Timestamp) (string, []byte, error) { return logKey(stamp), value, nil }
}

func appendEntry(value []byte) action {
	return func(r turnRun) error { return r.tx.PutStamped(logEntry(value)) }
}

// stampAt is a stamped write of a fixed key.
func stampAt(key, value string) action {
	return func(r turnRun) error {
		return r.tx.PutStamped(func(txn.Timestamp) (string, []byte, error) { return key, []byte(value), nil })
	}
}

// logAfter returns the entries of the log above a key.
func (s *turnStage) logAfter(key string) (entries []clerk.Object) {
	within := clerk.Prefix("log/")
	within.From = max(within.From, txn.Successor(key))
	assert.NoError(s.t, s.other.View(s.t.Context(), func(snapshot *clerk.Snapshot) error {
		for object, err := range snapshot.Scan(s.t.Context(), within, clerk.ScanOptions{}) {
			if err != nil {
				return err
			}
			entries = append(entries, object)
		}
		return nil
	}))
	return entries
}

// overtakenEntry is logEntry, but a scan overtakes its first attempts.
func (s *turnStage) overtakenEntry(attempts int, value []byte) func(txn.Timestamp) (string, []byte, error) {
	return func(stamp txn.Timestamp) (string, []byte, error) {
		attempts--
		if attempts >= 0 {
			// The range excludes the earlier keys, whose reservations would block the scan.
			s.logAfter(logKey(stamp - 1))
		}
		return logKey(stamp), value, nil
	}
}

// commitFromBegin runs actions in a transaction from Begin.
func commitFromBegin(ctx context.Context, k *clerk.Clerk, actions ...action) (txn.Timestamp, error) {
	tx := k.Begin()
	defer tx.Abort()
	if err := inOrder(actions...)(turnRun{ctx, tx, 1}); err != nil {
		return 0, err
	}
	return tx.Commit(ctx)
}

func TestStampedWritesCommitWithOthers(t *testing.T) {
	onStages(t, "", func(t *testing.T, s *turnStage) {
		add := func(r turnRun) error { return errors.Join(r.tx.Add("n", 1), r.tx.AddBounded("m", 1, 0, 99)) }
		fold := func(r turnRun) error { // its first guess is wrong
			key := fmt.Sprint("quota/", time.Now().UnixNano())
			return errors.Join(r.tx.SetIfAbsent(key, []byte("5")), r.tx.AddBounded(key, -1, 0, 9))
		}
		expect := func(r turnRun) error { return r.tx.Expect("absent", nil) }
		scan := scanPrefix("other/", clerk.ScanOptions{})
		for _, consistent := range []bool{false, true} {
			var reported clerk.Committed
			hooks := clerk.Hooks{Committed: func(c clerk.Committed) { reported = c }}
			options := clerk.Options{ConsistentReads: consistent, Hooks: hooks}
			k := clustertest.ClerkWith(t, s.cluster, options)
			for i, other := range []action{inOrder(), read(s.a), rewrite(s.a, s.b), add, fold, expect, scan} {
				entry := func(r turnRun) error { return r.tx.PutStamped(s.overtakenEntry(2, []byte("entry"))) }
				check := func() {
					key := logKey(reported.Attempt.TS)
					want := txn.WriteEntry{OID: key, Kind: txn.Put, Value: []byte("entry")}
					require.Contains(t, reported.Writes, want, "case %d", i)
					require.Equal(t, reported.Attempt.TS, s.logAfter(logKey(reported.Attempt.TS - 1))[0].Version)
				}
				require.Equal(t, 1, s.commit(s.start(k, 0, other, entry)).runs, "case %d", i)
				check()
				stamp, err := commitFromBegin(t.Context(), k, other, entry)
				require.NoError(t, err, "case %d", i)
				require.Equal(t, stamp, reported.Attempt.TS)
				check()
			}
		}
		require.Len(t, s.logAfter(""), 2*7*2)
		sum, err := s.other.Get(t.Context(), "n")
		require.NoError(t, err)
		require.Equal(t, "4", string(sum))
	})
}

func TestLastWriteOfAStampedKeyWins(t *testing.T) {
	const key = "key"
	add := func(r turnRun) error { return r.tx.Add(key, 1) }
	remove := func(r turnRun) error { return r.tx.Delete(key) }
	one := put(key, []byte("1"))
	unseen := func(r turnRun) error {
		value, err := r.tx.Get(r.ctx, key)
		assert.Equal(t, "1", string(value))
		return err
	}
	cases := []struct {
		name    string
		actions []action
		want    string
		err     error
	}{
		{"after a put", []action{one, stampAt(key, "7"), unseen}, "7", nil},
		{"after an add", []action{add, stampAt(key, "8")}, "8", nil},
		{"twice", []action{stampAt(key, "7"), one, stampAt(key, "9")}, "9", nil},
		{"before a put", []action{stampAt(key, "7"), one, add}, "2", nil},
		{"before an add", []action{one, stampAt(key, "7"), add}, "2", txn.ErrWrite},
		{"before a delete", []action{stampAt(key, "7"), remove}, "", nil},
	}
	onStages(t, "", func(t *testing.T, s *turnStage) {
		for _, c := range cases {
			require.ErrorIs(t, s.start(s.own, 0, c.actions...).wait().err, c.err, c.name)
			values, err := s.other.GetMulti(t.Context(), key)
			require.NoError(t, err)
			require.Equal(t, c.want, string(values[0].Bytes), c.name)
		}
	})
}

func TestStampedWriteKeepsBounds(t *testing.T) {
	onStages(t, omit.Of("clerk.RuleStampKeepsBounds"), func(t *testing.T, s *turnStage) {
		add := func(r turnRun) error { return r.tx.AddBounded("stock", -1, 0, 9) }
		err := s.start(s.own, 0, add, stampAt("stock", "5")).wait().err
		require.Equal(t, !omit.Enabled, errors.Is(err, clerk.ErrBounds), "%v", err)
		s.commit(s.start(s.own, 0, put("stock", []byte("1"))))
		s.commit(s.start(s.own, 0, add, stampAt("stock", "5")))
	})
}

func TestFailedStampedCommitHasNoEffect(t *testing.T) {
	declined := errors.New("declined")
	failing := func(r turnRun) error {
		return r.tx.PutStamped(func(txn.Timestamp) (string, []byte, error) { return "", nil, declined })
	}
	expect := func(r turnRun) error { return r.tx.Expect("k", []byte{}) }
	var large []action
	for i := range txn.TxnBytesMax / txn.ValueBytesMax {
		large = append(large, stampAt(fmt.Sprint("large/", i), strings.Repeat("x", txn.ValueBytesMax)))
	}
	cases := []struct {
		name   string
		mode   callopt.Mode
		action action
		err    error
	}{
		{name: "error", action: failing, err: declined},
		{name: "nil", action: func(r turnRun) error { return r.tx.PutStamped(nil) }, err: txn.ErrWrite},
		{name: "empty key", action: stampAt("", ""), err: txn.ErrLimit},
		{name: "large value", action: stampAt("k", strings.Repeat("x", txn.ValueBytesMax+1)), err: txn.ErrLimit},
		{name: "large transaction", action: inOrder(large...), err: txn.ErrLimit},
		{name: "condition", action: expect, err: clerk.ErrCondition},
		{name: "locks", mode: callopt.ModeWaitDie, action: inOrder(), err: callopt.ErrUnlockable},
	}
	onStages(t, "", func(t *testing.T, s *turnStage) {
		for _, c := range cases {
			k := clustertest.ClerkWith(t, s.cluster, clerk.Options{Concurrency: clerk.Concurrency(c.mode)})
			call := s.start(k, 0, write("log/plain"), appendEntry(nil), c.action).wait()
			require.ErrorIs(t, call.err, c.err, c.name)
			require.Equal(t, 1, call.runs, c.name)
			require.Empty(t, s.logAfter(""), c.name)
		}
	})
}

func TestFailureOfBuildIsValidated(t *testing.T) {
	declined := errors.New("declined")
	onStages(t, "", func(t *testing.T, s *turnStage) {
		for _, fail := range []func() error{func() error { return declined }, func() error { panic(declined) }} {
			failing := func(r turnRun) error {
				return r.tx.PutStamped(func(txn.Timestamp) (string, []byte, error) { return "", nil, fail() })
			}
			invalidate := do(func() { s.put(s.other, s.a) })
			require.Equal(t, 2, s.commit(s.start(s.own, 0, read(s.a), inRun(1, invalidate, failing))).runs)
		}
		panicking := func(tx *clerk.Txn) error {
			_, err := tx.Get(t.Context(), s.a)
			return errors.Join(err, tx.PutStamped(func(txn.Timestamp) (string, []byte, error) { panic(declined) }))
		}
		require.PanicsWithValue(t, declined, func() { _ = s.own.Update(t.Context(), panicking) })
		tx := s.own.Begin()
		require.NoError(t, panicking(tx))
		require.PanicsWithValue(t, declined, func() { _, _ = tx.Commit(t.Context()) })
	})
}

func TestBuildCannotUseItsTransaction(t *testing.T) {
	onStages(t, "", func(t *testing.T, s *turnStage) {
		call := s.start(s.own, 0, func(r turnRun) error {
			return r.tx.PutStamped(func(txn.Timestamp) (string, []byte, error) { return "k", nil, read(s.a)(r) })
		})
		require.ErrorIs(t, call.wait().err, clerk.ErrTxnDone)
	})
}

func TestBuildCanUseASnapshotOfAConsistentRun(t *testing.T) {
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		s := newReaderStage(t, c)
		s.bump("a")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.NoError(t, s.reader.Update(ctx, func(tx *clerk.Txn) error {
			snapshot := s.snapshot(tx)
			return tx.PutStamped(func(stamp txn.Timestamp) (string, []byte, error) {
				value, err := snapshot.Get(ctx, "a")
				if err == nil {
					assert.Less(t, snapshot.Timestamp(), stamp)
				}
				return "copy", value, err
			})
		}))
		require.Equal(t, 1, s.number(s.other.GetMulti, "copy"))
	})
}

// The other transaction commits while this one runs, and shares no key with it.
func TestStampsFollowRealTime(t *testing.T) {
	onStages(t, omit.Of("clerk.RuleStampIsFresh"), func(t *testing.T, s *turnStage) {
		var earlier txn.Timestamp
		other := func(r turnRun) (err error) {
			earlier, err = commitFromBegin(r.ctx, s.other, appendEntry(nil))
			return err
		}
		later, err := commitFromBegin(t.Context(), s.own, read(s.a), other, appendEntry(nil))
		require.NoError(t, err)
		require.Equal(t, !omit.Enabled, later > earlier)
	})
}

func TestOvertakenStampIsReplaced(t *testing.T) {
	onStages(t, omit.Of("clerk.RuleStampHasOneAttempt"), func(t *testing.T, s *turnStage) {
		s.commit(s.start(s.own, 0, func(r turnRun) error { return r.tx.PutStamped(s.overtakenEntry(1, nil)) }))
		entries := s.logAfter("")
		require.Len(t, entries, 1)
		require.Equal(t, !omit.Enabled, entries[0].OID == logKey(entries[0].Version))
	})
}

func TestLostResponseDoesNotDoubleAnEntry(t *testing.T) {
	onStages(t, omit.Of("clerk.RuleStampedAgainAfterAbort"), func(t *testing.T, s *turnStage) {
		s.replaceOwn(2 * ms)
		network := s.cluster.Network().(*memnet.Network)
		var once sync.Once
		s.commit(s.start(s.own, 0, func(r turnRun) error {
			return r.tx.PutStamped(func(stamp txn.Timestamp) (string, []byte, error) {
				once.Do(func() { time.AfterFunc(1500*time.Microsecond, func() { network.Reset("own") }) })
				return logKey(stamp), nil, nil
			})
		}))
		require.Equal(t, omit.Enabled, len(s.logAfter("")) > 1)
	})
}

func TestUnknownOutcomeOfAStampedCommit(t *testing.T) {
	onStages(t, "", func(t *testing.T, s *turnStage) {
		faults := clustertest.NewFaults(t, s.cluster)
		k := clustertest.ClerkWith(t, s.cluster, faults.Options())
		for _, committed := range []bool{false, true} {
			var content clerk.Committed
			ctx, cancel := context.WithCancel(callopt.WithUndecided(t.Context(), &content))
			faults.NextOutcomeUnknown(committed, cancel)
			var unknown *clerk.UnknownError
			require.ErrorAs(t, s.startIn(ctx, k, 0, appendEntry(nil)).wait().err, &unknown)
			require.Equal(t, logKey(unknown.Attempt.TS), content.Writes[0].OID)
			outcome, err := k.Outcome(t.Context(), unknown.Attempt)
			require.NoError(t, err)
			require.Equal(t, committed, outcome.Committed)
			require.Equal(t, committed, len(s.logAfter("")) == 1)
		}
	})
}

func TestOvertakenStampedCommitEnds(t *testing.T) {
	onStages(t, omit.Of("clerk.RuleLateStampsAreLimited"), func(t *testing.T, s *turnStage) {
		entry := func(r turnRun) error { return r.tx.PutStamped(s.overtakenEntry(50, nil)) }
		for _, other := range []action{inOrder(), rewrite(s.a)} {
			call := s.start(s.own, 0, other, entry).wait()
			require.Equal(t, 1, call.runs)
			_, fromBegin := commitFromBegin(t.Context(), s.own, other, entry)
			for _, err := range []error{call.err, fromBegin} {
				require.Equal(t, !omit.Enabled, errors.Is(err, txn.ErrLimit), "%v", err)
				if err != nil {
					require.ErrorIs(t, err, clerk.ErrAborted)
					require.ErrorContains(t, err, "follow them with Watch")
				}
			}
		}
		require.Equal(t, !omit.Enabled, len(s.logAfter("")) == 0)
	})
}

// The deadlines fall into each phase of an attempt.
func TestDeadlineOfAnOvertakenStampedCommitNamesTheCause(t *testing.T) {
	onStages(t, "", func(t *testing.T, s *turnStage) {
		for timeout := 40 * ms; timeout < 50*ms; timeout += ms / 2 {
			entry := func(r turnRun) error { return r.tx.PutStamped(s.overtakenEntry(50, nil)) }
			err := s.start(s.own, timeout, entry).wait().err
			require.ErrorIs(t, err, context.DeadlineExceeded, timeout)
			require.ErrorContains(t, err, "follow them with Watch", timeout)
			time.Sleep(time.Second)
		}
	})
}

func TestSlowStampedCommitIsAnnounced(t *testing.T) {
	onStages(t, omit.Of("clerk.RuleStampIsAnnounced"), func(t *testing.T, s *turnStage) {
		value := make([]byte, 3*len(s.slowDown()))
		builds := 0
		s.commit(s.start(s.own, 0, func(r turnRun) error {
			return r.tx.PutStamped(func(stamp txn.Timestamp) (string, []byte, error) {
				builds++
				return onShard(s.own, uint32(1+builds%2), logKey(stamp)), value, nil
			})
		}))
		require.Equal(t, !omit.Enabled, builds == 2, "%d builds", builds)
	})
}

func TestStampedCommitThatCannotArriveInTimeEnds(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	onStages(t, "", func(t *testing.T, s *turnStage) {
		value := make([]byte, 10*len(s.slowDown()))
		call := s.start(s.own, time.Minute, appendEntry(value)).wait()
		require.ErrorIs(t, call.err, txn.ErrLimit)
		require.Less(t, call.took, 22*time.Second, "two transfers")
	})
}

// keepAppending starts writers that append to the log until a call has ended. The result lists their keys.
func (s *turnStage) keepAppending(until *turnCall, writers int, pause time.Duration) func() []string {
	var mu sync.Mutex
	var written []string
	s.repeatUntil(until, writers, pause, func() {
		var last *clerk.Txn
		assert.NoError(s.t, s.other.Update(s.t.Context(), func(tx *clerk.Txn) error {
			last = tx
			return errors.Join(tx.Put(string(uniqueValue()), nil), tx.PutStamped(logEntry(nil)))
		}))
		mu.Lock()
		defer mu.Unlock()
		written = append(written, logKey(last.Timestamp()))
	})
	return func() []string {
		s.running.Wait()
		return written
	}
}

// keepScanning follows the log until a call has ended. The result reads the rest, and lists all keys.
func (s *turnStage) keepScanning(until *turnCall, pause time.Duration) func() []string {
	seen := []string{""}
	poll := func() {
		for _, entry := range s.logAfter(seen[len(seen)-1]) {
			seen = append(seen, entry.OID)
		}
	}
	s.repeatUntil(until, 1, pause, poll)
	return func() []string {
		s.running.Wait()
		poll()
		return seen[1:]
	}
}

func TestScannerMissesNoStampedKey(t *testing.T) {
	onStages(t, "", func(t *testing.T, s *turnStage) {
		s.replaceOwn(10 * ms)
		var distant []string
		call := s.start(s.other, 0, func(r turnRun) error {
			for range 10 {
				stamp, err := commitFromBegin(r.ctx, s.own, appendEntry(nil))
				assert.NoError(t, err)
				distant = append(distant, logKey(stamp))
			}
			return nil
		})
		written := s.keepAppending(call, 4, 3*ms)
		seen := s.keepScanning(call, 9*ms)
		all := slices.Concat(written(), distant)
		slices.Sort(all)
		require.Equal(t, all, seen())
	})
}

// docs/internals/TIMESTAMPS.md has these results.
func TestWhenScansStarveAStampedCommit(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	cases := []struct {
		roundTrip, pause time.Duration
		otherWriters     int
		starves          bool
	}{
		{2 * ms, 0, 1, false},
		{20 * ms, 0, 1, true},
		{20 * ms, 10 * ms, 1, false},
		{100 * ms, 50 * ms, 1, true},
		{100 * ms, 100 * ms, 1, false},
		{100 * ms, 0, 0, false},
	}
	for _, c := range cases {
		options := cluster.Options{Coordinators: 1, Replicas: 1, Shards: 4}
		clustertest.Run(t, options, func(t *testing.T, running *cluster.Cluster) {
			s := newTurnStage(t, running, 0, "")
			defer s.running.Wait()
			s.replaceOwn(c.roundTrip)
			call := s.start(s.own, 0, think(50*ms), appendEntry(nil))
			s.keepAppending(call, c.otherWriters, 7*ms)
			s.keepScanning(call, c.pause)
			assert.Equal(t, c.starves, errors.Is(call.wait().err, txn.ErrLimit), "%+v: %v", c, call.err)
			assert.Less(t, call.took, 110*c.roundTrip+50*ms)
		})
	}
}

func TestStampedLogSurvivesAFailoverAndAMove(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	var slots []int // half of those of shard 1
	for slot, shard := range placement.Even([]uint32{1, 2}) {
		if shard == 1 && slot%4 < 2 {
			slots = append(slots, slot)
		}
	}
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		clustertest.Run(t, cluster.Options{Coordinators: 1, Backend: backend}, func(t *testing.T, c *cluster.Cluster) {
			s := newTurnStage(t, c, 0, "")
			faults := &turnCall{done: make(chan struct{})}
			written := s.keepAppending(faults, 4, 20*ms)
			seen := s.keepScanning(faults, 30*ms)
			time.Sleep(100 * ms)
			primary, err := c.Primary(t.Context(), 1)
			assert.NoError(t, errors.Join(err, c.Kill(1, primary)))
			time.Sleep(2 * time.Second)
			assert.NoError(t, errors.Join(c.Restart(1, primary), c.AwaitHealthy(t.Context())))
			s.moveSlots(2, slots...)
			time.Sleep(100 * ms)
			close(faults.done)
			require.Equal(t, slices.Sorted(slices.Values(written())), seen(), backend)
		})
	}
}

func TestWatchDoesNotStarveAStampedCommit(t *testing.T) {
	onStages(t, "", func(t *testing.T, s *turnStage) {
		s.replaceOwn(200 * ms)
		after, err := commitFromBegin(t.Context(), s.other, write(s.a))
		require.NoError(t, err)
		call := s.start(s.own, 0, appendEntry([]byte("distant")))
		written := s.keepAppending(call, 1, 10*ms)
		var seen []string
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		for event, err := range s.other.Watch(ctx, after, clerk.WatchOptions{}, clerk.Prefix("log/")) {
			if err == nil {
				seen = append(seen, event.OID)
			}
		}
		s.commit(call)
		require.Len(t, seen, len(written())+1)
		require.True(t, slices.IsSorted(seen))
	})
}

// Each shard gets an attempt so rarely that it takes the writer for one that was paused.
func TestDistantStampedCommitIsAnnounced(t *testing.T) {
	const shards = 4
	options := cluster.Options{Coordinators: 1, Replicas: 1, Shards: shards}
	clustertest.Run(t, options, func(t *testing.T, c *cluster.Cluster) {
		s := newTurnStage(t, c, 0, omit.Of("clerk.RuleStampIsAnnounced"))
		defer s.running.Wait()
		s.replaceOwn(300 * ms)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		s.running.Go(func() {
			for _, err := range s.other.Watch(ctx, 0, clerk.WatchOptions{}, clerk.Prefix("log/")) {
				assert.True(t, err == nil || ctx.Err() != nil, "%v", err)
			}
		})
		builds := uint32(0)
		call := s.start(s.own, 0, func(r turnRun) error {
			return r.tx.PutStamped(func(stamp txn.Timestamp) (string, []byte, error) {
				builds++
				shard := 1 + builds%shards
				s.put(s.other, onShard(s.other, shard, "log/near")) // it advances the watch
				return onShard(s.own, shard, logKey(stamp)), nil, nil
			})
		})
		require.Equal(t, !omit.Enabled, call.wait().err == nil, "%v", call.err)
		require.Greater(t, builds, uint32(shards))
	})
}

// readUntil reads the keys a and b about every 10 ms, until a call has ended.
func (s *turnStage) readUntil(call *turnCall, reader func(keys ...string) error) {
	for _, key := range []string{s.a, s.b} {
		s.repeatUntil(call, 2, 20*ms, func() { assert.NoError(s.t, reader(key)) })
	}
}

func (s *turnStage) get(keys ...string) error {
	_, err := s.other.GetMulti(s.t.Context(), keys...)
	return err
}

func TestReadersOfFixedKeysDoNotStarveAStampedCommit(t *testing.T) {
	onStages(t, omit.Of("clerk.RuleOvertakenStampKeepsTurn"), func(t *testing.T, s *turnStage) {
		readers := []func(...string) error{
			s.get,
			func(keys ...string) error { return s.start(s.other, 0, read(keys...)).wait().err },
			func(keys ...string) error {
				_, err := commitFromBegin(t.Context(), s.other, read(keys...))
				aborted, ok := errors.AsType[*clerk.AbortedError](err)
				if ok && aborted.Verdict.Reason == txn.StaleRead {
					return nil
				}
				return err
			},
		}
		roundTrips := testutil.Size([]time.Duration{150 * ms}, []time.Duration{150 * ms, 60 * ms, 280 * ms, 700 * ms})
		if omit.Enabled {
			readers, roundTrips = readers[:1], roundTrips[:1]
		}
		for _, roundTrip := range roundTrips {
			s.replaceOwn(roundTrip)
			for i, reader := range readers {
				builds := 0
				function := inOrder(read(s.c), write(s.a, s.b), func(r turnRun) error {
					return r.tx.PutStamped(func(stamp txn.Timestamp) (string, []byte, error) {
						builds++
						return logKey(stamp), nil, nil
					})
				})
				commits := &turnCall{done: make(chan struct{})}
				s.readUntil(commits, reader)
				_, err := commitFromBegin(t.Context(), s.own, function)
				err = errors.Join(err, s.start(s.own, 0, function).wait().err)
				close(commits.done)
				s.running.Wait()
				require.Equal(t, !omit.Enabled, err == nil && builds <= 12,
					"reader %d, round trip %v, %d builds: %v", i, roundTrip, builds, err)
			}
		}
	})
}

func TestErrorOfAStampedCommitNamesAnOvertakenFixedKey(t *testing.T) {
	onStages(t, "", func(t *testing.T, s *turnStage) {
		optimistic := clustertest.ClerkWith(t, s.cluster, clerk.Options{Concurrency: clerk.Optimistic})
		call := s.start(optimistic, 0, write(s.a), func(r turnRun) error {
			return r.tx.PutStamped(func(stamp txn.Timestamp) (string, []byte, error) {
				return logKey(stamp), nil, s.get(s.a)
			})
		})
		require.ErrorIs(t, call.wait().err, txn.ErrLimit)
		require.ErrorContains(t, call.err, fmt.Sprintf("readers of %q overtake it", s.a))
		require.NotContains(t, call.err.Error(), "scan")
	})
}

func TestStampedCommitsTakeTurns(t *testing.T) {
	onStages(t, "", func(t *testing.T, s *turnStage) {
		version := func(r turnRun) error {
			return r.tx.PutStamped(func(stamp txn.Timestamp) (string, []byte, error) {
				return s.a, []byte(logKey(stamp)), nil
			})
		}
		for i, function := range []action{
			inOrder(rewrite(s.a), appendEntry(nil)),
			inOrder(read(s.a), version),
			inOrder(scanPrefix("log/", clerk.ScanOptions{}), appendEntry(nil)),
		} {
			assert.LessOrEqual(t, s.mostRuns(s.startMany(16, s.own, 0, function)), 4, "case %d", i)
		}
	})
}

func TestDeleteRangeDeletesEarlierStampedWrites(t *testing.T) {
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		s := newReaderStage(t, c)
		put := func(tx *clerk.Txn, key string) {
			require.NoError(t, tx.PutStamped(func(txn.Timestamp) (string, []byte, error) { return key, nil, nil }))
		}
		deleteAfter := func(tx *clerk.Txn, keys ...string) {
			for _, key := range keys {
				put(tx, key)
			}
			_, err := tx.DeleteRange(t.Context(), clerk.Prefix("in/"))
			require.NoError(t, err)
		}
		s.update(func(tx *clerk.Txn, _ int) { deleteAfter(tx, "in/only write") })
		require.Empty(t, s.list(s.other.Begin(), clerk.Range{}, clerk.ScanOptions{}))

		s.bump("in/stored")
		s.update(func(tx *clerk.Txn, _ int) {
			deleteAfter(tx, "in/stored", "in/new", "outside")
			put(tx, "in/later")
		})
		require.Equal(t, []string{"in/later", "outside"}, s.list(s.other.Begin(), clerk.Range{}, clerk.ScanOptions{}))
	})
}
