package clerk_test

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/base/omit"
)

func expecting(key, value string) action {
	return func(r turnRun) error { return r.tx.Expect(key, []byte(value)) }
}

func TestExpectAddsNoRoundTrip(t *testing.T) {
	onStages(t, "", func(t *testing.T, s *turnStage) {
		for _, guard := range []string{s.c, s.b} {
			require.NoError(t, s.other.PutFor(t.Context(), guard, []byte("holder"), time.Minute))
			for _, reads := range []action{rewrite(s.a), read(s.a)} {
				rest := inOrder(reads, think(5*ms)) // the prefetched timestamp arrives meanwhile
				// A blind write involves the same shards, and needs no round trip either.
				plain := s.commit(s.start(s.own, 0, write(onShard(s.own, s.own.ShardOf(guard), "d")), rest))
				time.Sleep(10 * ms)
				guarded := s.commit(s.start(s.own, 0, expecting(guard, "holder"), rest))
				require.Less(t, guarded.took, plain.took+ms)
			}
		}
	})
}

// The key changes after the function's read has prefetched a timestamp.
func TestConditionRefersToTheTimeOfTheCommit(t *testing.T) {
	onStages(t, omit.Of("clerk.RuleConditionsAreCurrent"), func(t *testing.T, s *turnStage) {
		set := func(value string, ttl time.Duration) action {
			return func(r turnRun) error { return s.other.PutFor(r.ctx, s.b, []byte(value), ttl) }
		}
		commit := func(before, after, rest action) *turnCall {
			return s.start(s.own, 0, inRun(1, before), read(s.a), after, expecting(s.b, "holder"), rest).wait()
		}
		held, taken := set("holder", time.Hour), set("other", time.Hour)
		for _, rest := range []action{inOrder(), write(s.a)} {
			require.ErrorIs(t, commit(held, taken, rest).err, clerk.ErrCondition)
			require.ErrorIs(t, commit(set("holder", 30*ms), think(50*ms), rest).err, clerk.ErrCondition)
			require.Equal(t, 1, s.commit(commit(taken, held, rest)).runs)
		}
		outOfBounds := func(r turnRun) error {
			_, err := r.tx.AddWithin(r.ctx, "stock", -1, 0, 9)
			return err
		}
		err := commit(held, taken, outOfBounds).err
		require.Equal(t, !omit.Enabled, errors.Is(err, clerk.ErrCondition), "%v", err)
	})
}

// Shard 1 sends a timestamp with the turn at a. The guard's key expires while the same read waits for shard 2.
func TestConditionSeesAnExpiryDuringASlowRead(t *testing.T) {
	turnAt := func(keys ...string) action {
		return func(r turnRun) error {
			_, err := r.tx.GetMultiForUpdate(r.ctx, keys...)
			return err
		}
	}
	onStages(t, omit.Of("clerk.RulePiggybackIsRecent"), func(t *testing.T, s *turnStage) {
		for _, rest := range []action{inOrder(), write(s.a)} {
			s.teach(turnAt(s.a, s.b)) // a first call would not wait for its turn
			require.NoError(t, s.other.PutFor(t.Context(), s.c, []byte("holder"), 1200*ms))
			s.start(s.other, 0, turnAt(s.a), think(20*ms))
			time.Sleep(4 * ms)
			time.AfterFunc(1400*ms, clustertest.Unreachable(t, s.cluster, 2))
			err := s.start(s.own, 0, turnAt(s.a, s.b), expecting(s.c, "holder"), rest).wait().err
			assert.Equal(t, !omit.Enabled, errors.Is(err, clerk.ErrCondition), "%v", err)
		}
	})
}
