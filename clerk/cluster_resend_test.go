package clerk_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/txn"
)

// onThreeShards is onStages with a third shard.
func onThreeShards(t *testing.T, omitted omit.Set, test func(*testing.T, *turnStage)) {
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		t.Run(backend, func(t *testing.T) {
			options := cluster.Options{Coordinators: 1, Shards: 3, Replicas: 1, Backend: backend}
			clustertest.Run(t, options, func(t *testing.T, c *cluster.Cluster) {
				s := newTurnStage(t, c, 0, omitted)
				defer s.running.Wait()
				test(t, s)
			})
		})
	}
}

// doubtTime is how long undecidedWrite keeps a write undecided. It exceeds every wait of a shard.
const doubtTime = 400 * ms

// undecidedWrite leaves a write of a key of shard 1 undecided for doubtTime, because the transaction's other shard
// hangs.
func (s *turnStage) undecidedWrite(key string, commits bool) action {
	hang := func() { time.AfterFunc(doubtTime, clustertest.Unreachable(s.t, s.cluster, 2)) }
	if commits {
		return do(func() {
			network := s.cluster.Network().(*memnet.Network)
			network.Delay("writer", 20*ms) // so that the pause holds back its CommitTxn
			dial := []grpc.DialOption{network.DialOption("writer")}
			writer := clustertest.ClerkWith(s.t, s.cluster, clerk.Options{DialOptions: dial})
			s.commit(s.start(writer, 0, write(key, s.b)))
			hang()
			network.Pause("writer")
			s.running.Go(func() {
				time.Sleep(doubtTime)
				network.Resume("writer")
			})
		})
	}
	return do(func() {
		s.running.Go(func() {
			// The read brings a timestamp. If shard 2 had to fetch one, a fence could abort the attempt first.
			_, err := commitFromBegin(s.t.Context(), s.other, read(s.b), think(4*ms), do(hang), write(key, s.b),
				func(r turnRun) error { return r.tx.Expect(s.b, nil) })
			assert.ErrorIs(s.t, err, clerk.ErrCondition)
		})
		time.Sleep(30 * ms)
	})
}

func TestCommitFromBeginAwaitsAnUndecidedWriter(t *testing.T) {
	onThreeShards(t, omit.Of("clerk.RuleUnchangedCommitIsResent"), func(t *testing.T, s *turnStage) {
		third := onShard(s.own, 3, "third")
		list := func(r turnRun) (err error) {
			for _, err = range r.tx.Scan(r.ctx, clerk.Key(s.a), clerk.ScanOptions{KeysOnly: true}) {
			}
			return err
		}
		expect := func(r turnRun) error {
			value, err := s.other.Get(r.ctx, s.a)
			return errors.Join(err, r.tx.Expect(s.a, value))
		}
		stamped := stampAt(third, "")
		for _, c := range []struct {
			name                   string
			reads, writes          action
			writerCommits, isStale bool
		}{
			{name: "one shard", reads: read(s.a), writes: write(s.c)},
			{name: "two shards", reads: read(s.a), writes: write(third)},
			{name: "no writes", reads: read(s.a), writes: inOrder()},
			{name: "stamped", reads: read(s.a), writes: stamped},
			{name: "condition", reads: expect, writes: write(third)},
			{name: "only keys", reads: list, writes: write(s.c), writerCommits: true},
			{name: "changed", reads: read(s.a), writes: write(third), writerCommits: true, isStale: true},
		} {
			_, err := commitFromBegin(t.Context(), s.own, c.reads, s.undecidedWrite(s.a, c.writerCommits), c.writes)
			aborted, _ := errors.AsType[*clerk.AbortedError](err)
			switch {
			case omit.Enabled:
				require.Error(t, err, c.name)
			case c.isStale:
				require.ErrorIs(t, err, clerk.ErrAborted, c.name)
				require.Equal(t, txn.StaleRead, aborted.Verdict.Reason, c.name)
				require.Equal(t, []string{s.a}, aborted.Verdict.OIDs, c.name)
			default:
				require.NoError(t, err, c.name)
			}
			s.running.Wait()
			time.Sleep(100 * ms)
		}
	})
}

func TestWaitingCommitBlocksNoOtherKeyAndEndsWithItsContext(t *testing.T) {
	onThreeShards(t, "", func(t *testing.T, s *turnStage) {
		third := onShard(s.own, 3, "third")
		s.put(s.other, third)
		var aborts atomic.Int64
		hooks := clerk.Hooks{Aborted: func(txn.Verdict) { aborts.Add(1) }}
		k := clustertest.ClerkWith(t, s.cluster, clerk.Options{Hooks: hooks})
		tx := k.Begin()
		require.NoError(t, inOrder(read(s.a), write(third), s.undecidedWrite(s.a, false))(turnRun{t.Context(), tx, 1}))
		ctx, cancel := context.WithTimeout(t.Context(), doubtTime*3/4)
		defer cancel()
		neighbor := s.start(s.other, 0, think(doubtTime/2), rewrite(third))
		_, err := tx.Commit(ctx)
		require.ErrorIs(t, err, clerk.ErrAborted)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorContains(t, err, fmt.Sprintf("conflict with prepared on [%q]", s.a))
		require.EqualValues(t, 1, aborts.Load())
		require.Less(t, s.commit(neighbor).took, doubtTime/2+20*ms)
	})
}

// The clerk of such a writer may have returned, if only its CommitTxn is delayed.
func TestReadFromBeginAwaitsAnUndecidedWriter(t *testing.T) {
	onThreeShards(t, "", func(t *testing.T, s *turnStage) {
		scan := func(r turnRun) (err error) {
			for _, err = range r.tx.Scan(r.ctx, clerk.Key(s.a), clerk.ScanOptions{}) {
			}
			return err
		}
		for i, reads := range []action{read(s.a), scan, inOrder(read(s.c), read(s.a)), inOrder(read(s.c), scan)} {
			_, err := commitFromBegin(t.Context(), s.own, s.undecidedWrite(s.a, true), reads, write(s.c))
			require.NoError(t, err, "case %d", i)
			s.running.Wait()
			time.Sleep(100 * ms)
		}
	})
}

func TestCommitFromBeginAwaitsAnOlderCall(t *testing.T) {
	onStages(t, omit.Of("clerk.RuleUnchangedCommitIsResent"), func(t *testing.T, s *turnStage) {
		for _, other := range []string{s.c, s.b} {
			reader := s.holdAsReader()
			_, err := commitFromBegin(t.Context(), s.own, read(other), write(s.a))
			require.Equal(t, !omit.Enabled, err == nil, "%v", err)
			require.Equal(t, 1, s.commit(reader).runs)
		}
	})
}

func TestCommitsInFlightSurviveAMove(t *testing.T) {
	onStages(t, "", func(t *testing.T, s *turnStage) {
		place, err := s.own.WhoServes(t.Context(), s.a)
		require.NoError(t, err)
		for i, commit := range []func(){
			func() {
				_, err := commitFromBegin(t.Context(), s.own, read(s.c), write(s.a))
				assert.NoError(t, err)
			},
			func() { assert.Equal(t, 1, s.commit(s.start(s.own, 0, read(s.c), write(s.a))).runs) },
		} {
			move := &turnCall{done: make(chan struct{})}
			s.repeatUntil(move, 4, ms, commit)
			s.moveSlots(uint32(2-i), int(place.Slot))
			close(move.done)
			s.running.Wait()
		}
	})
}

func TestUnknownOutcomeNamesTheSilentShard(t *testing.T) {
	onThreeShards(t, "", func(t *testing.T, s *turnStage) {
		ctx, cancel := context.WithTimeout(t.Context(), 50*ms)
		defer cancel()
		hang := do(func() { time.AfterFunc(doubtTime, clustertest.Unreachable(t, s.cluster, 2)) })
		_, err := commitFromBegin(ctx, s.own, read(s.b), think(4*ms), hang, write(s.a, s.b))
		require.ErrorIs(t, err, clerk.ErrOutcomeUnknown)
		require.ErrorContains(t, err, "no response from shard 2)")
		time.Sleep(doubtTime)
	})
}

// Each resend has a new id, so the clerk's sequence number counts them.
func TestConditionOnAKeyInDoubtWaitsWithoutPolling(t *testing.T) {
	onThreeShards(t, "", func(t *testing.T, s *turnStage) {
		for _, c := range []struct {
			name     string
			isManual bool
			reads    []string
		}{
			{name: "Begin", isManual: true},
			{name: "Begin with a read", isManual: true, reads: []string{s.c}},
			{name: "Update"},
			{name: "Update with a read", reads: []string{s.c}},
		} {
			var commits []txn.Attempt
			hooks := clerk.Hooks{
				Committed: func(c clerk.Committed) { commits = append(commits, c.Attempt) },
				Aborted:   func(v txn.Verdict) { assert.Fail(t, "a resend was reported", "%s: %v", c.name, v) },
			}
			k := clustertest.ClerkWith(t, s.cluster, clerk.Options{Hooks: hooks})
			counter := onShard(k, 2, c.name)
			add := func(r turnRun) error { return r.tx.Add(counter, 1) }
			guarded := inOrder(read(c.reads...), expecting(s.a, "1"), add)
			time.AfterFunc(3*time.Second, s.leaveInDoubt())
			if c.isManual {
				_, err := commitFromBegin(t.Context(), k, guarded)
				require.NoError(t, err, c.name)
			} else {
				require.Equal(t, 1, s.commit(s.start(k, 0, guarded)).runs, c.name)
			}
			require.Len(t, commits, 1, c.name)
			require.Greater(t, commits[0].ID.Sequence, uint64(1), c.name)
			require.Less(t, commits[0].ID.Sequence, uint64(5), c.name)
			count, err := s.other.Get(t.Context(), counter)
			require.NoError(t, err)
			require.Equal(t, "1", string(count), c.name)
		}
	})
}

func TestCommitMakesNoAttemptsWhileOneOfItsShardsHangs(t *testing.T) {
	onThreeShards(t, omit.Of("clerk.RuleAttemptAwaitsShards"), func(t *testing.T, s *turnStage) {
		s.put(s.own, s.b)
		heal := clustertest.Unreachable(t, s.cluster, 2)
		s.startMany(openSlots, s.own, 0, s.writeNew(2)) // they take the slots, so that later prepares are never sent
		time.Sleep(10 * ms)
		plain := s.start(s.own, 0, write(s.a), s.writeNew(2))
		stamped := s.start(s.own, 0, stampAt(s.c, ""), s.writeNew(2))
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		_, err := commitFromBegin(ctx, s.own, s.writeNew(1), s.writeNew(2))
		aborted, _ := errors.AsType[*clerk.AbortedError](err)
		require.NotNil(t, aborted, "%v", err)
		assert.Equal(t, !omit.Enabled, aborted.Attempt.Number == 1, "%v", aborted.Attempt)
		assert.ErrorIs(t, err, context.DeadlineExceeded)
		assert.ErrorContains(t, err, "shard 2")
		heal()
		s.commit(plain)
		s.commit(stamped)
	})
}
