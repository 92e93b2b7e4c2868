package clerk_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/base/omit"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// stateStage is a readerStage whose reader has the default concurrency control and a cache.
type stateStage struct {
	*readerStage
	noSpans atomic.Bool  // the nodes send no spans to the reader
	reads   atomic.Int64 // the reader's requests for keys and pages
}

func newStateStage(t *testing.T, c *cluster.Cluster) *stateStage {
	s := &stateStage{readerStage: &readerStage{T: t, cluster: c, other: clustertest.Clerk(t, c)}}
	intercept := grpc.WithChainStreamInterceptor(func(
		ctx context.Context, desc *grpc.StreamDesc, connection *grpc.ClientConn, method string, open grpc.Streamer,
		options ...grpc.CallOption,
	) (grpc.ClientStream, error) {
		stream, err := open(ctx, desc, connection, method, options...)
		return stateStream{stream, s}, err
	})
	s.reader = clustertest.ClerkWith(t, c, clerk.Options{CacheBytes: 1 << 20, DialOptions: []grpc.DialOption{intercept}})
	return s
}

type stateStream struct {
	grpc.ClientStream
	stage *stateStage
}

func (s stateStream) SendMsg(message any) error {
	frame, _ := message.(*pb.SessionRequest)
	for _, request := range frame.GetRequests() {
		if s.stage.noSpans.Load() {
			request.HoldUntil = 0
		}
		if request.GetRead() != nil || request.GetSnapshot() != nil || request.GetScan() != nil {
			s.stage.reads.Add(1)
		}
	}
	return s.ClientStream.SendMsg(message)
}

// cache reads keys in a transaction of the reader, and returns how many requests that took.
func (s *stateStage) cache(keys ...string) (reads int64) {
	before := s.reads.Load()
	s.update(func(tx *clerk.Txn, _ int) {
		for _, key := range keys {
			s.number(tx.GetMulti, key)
		}
	})
	return s.reads.Load() - before
}

// everyRun reports whether a check holds in every run of a function that only reads.
func (s *stateStage) everyRun(check func(tx *clerk.Txn, run int) bool) bool {
	holds := true
	s.update(func(tx *clerk.Txn, run int) { holds = check(tx, run) && holds })
	return holds
}

func TestRulesOfOneState(t *testing.T) {
	for _, test := range []struct {
		name  string
		rule  omit.Rule
		holds func(*stateStage) bool
	}{
		{"gets", "clerk.RuleSpansOverlap", pairIsEqual(1, getsKey, getsKey)},
		{"gets at two shards", "clerk.RuleSpansOverlap", pairIsEqual(2, getsKey, getsKey)},
		{"scan after get", "clerk.RuleSpansOverlap", pairIsEqual(2, getsKey, scansKey)},
		{"get after scan", "clerk.RuleSpansOverlap", pairIsEqual(2, scansKey, getsKey)},
		{"scans", "clerk.RuleSpansOverlap", pairIsEqual(1, scansKey, scansKey)},
		{"changed read", "clerk.RuleAdvanceKeepsReads", pairIsEqual(1, getsKey, getsKey)},
		{"begin", "clerk.RuleSpansOverlap", abortedPairIsEqual},
		{"begin, gets", "clerk.RuleBeginIsFresh", beginSeesEarlierWrite(getsKey, getsKey)},
		{"cache", "clerk.RuleSpansOverlap", cachedPairIsEqual},
		{"failed read", "clerk.RuleFailedReadIsForgotten", failedReadShowsNothing},
		{"snapshot", "clerk.RuleSnapshotNarrowsState", cacheAgreesWithSnapshot},
		{"absent", "clerk.RuleAbsenceHasNoPast", cachedAbsenceHasNoPast},
		{"newer", "clerk.RuleNewerValuesAdvanceState", newerKeyNeedsNoRetry},
		{"prefetch", "clerk.RuleHoldPrecedesPrefetch", prefetchSurvivesReads},
	} {
		t.Run(test.name, func(t *testing.T) {
			onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
				s := newStateStage(t, c)
				omit.Of(test.rule).Apply(s.reader)
				require.Equal(t, !omit.Enabled, test.holds(s))
			})
		})
	}
}

func TestBeginIsFreshAfterAScan(t *testing.T) {
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		require.True(t, beginSeesEarlierWrite(scansKey, getsKey)(newStateStage(t, c)))
	})
}

type readOfKey = func(*readerStage, *clerk.Txn, string) int

// pairIsEqual changes two keys together, between their reads.
func pairIsEqual(shard uint32, first, second readOfKey) func(*stateStage) bool {
	return func(s *stateStage) bool {
		a, b := onShard(s.reader, 1, "a"), onShard(s.reader, shard, "b")
		return s.everyRun(func(tx *clerk.Txn, run int) bool {
			before := first(s.readerStage, tx, a)
			if run == 1 {
				s.overtake(a, b)
			}
			return before == second(s.readerStage, tx, b)
		})
	}
}

func abortedPairIsEqual(s *stateStage) bool {
	tx := s.reader.Begin()
	defer tx.Abort()
	before := s.number(tx.GetMulti, "a")
	s.bump("a", "b")
	return before == s.number(tx.GetMulti, "b")
}

// beginSeesEarlierWrite writes b after a, and changes both between their reads. The state cannot advance then.
func beginSeesEarlierWrite(first, second readOfKey) func(*stateStage) bool {
	return func(s *stateStage) bool {
		s.bump("a")
		s.bump("b")
		tx := s.reader.Begin()
		defer tx.Abort()
		first(s.readerStage, tx, "a")
		s.bump("a", "b")
		return second(s.readerStage, tx, "b") == 1
	}
}

func cachedPairIsEqual(s *stateStage) bool {
	s.cache("a")
	s.bump("a", "b")
	return s.everyRun(func(tx *clerk.Txn, _ int) bool { return s.number(tx.GetMulti, "a") == s.number(tx.GetMulti, "b") })
}

func failedReadShowsNothing(s *stateStage) bool {
	a, b, far := onShard(s.reader, 1, "a"), onShard(s.reader, 1, "b"), onShard(s.reader, 2, "c")
	tx := s.reader.Begin()
	defer tx.Abort()
	before := s.number(tx.GetMulti, a)
	s.bump(a, b)
	defer clustertest.Unreachable(s, s.cluster, 2)()
	brief, cancel := context.WithTimeout(s.Context(), 100*time.Millisecond)
	defer cancel()
	_, err := tx.GetMulti(brief, b, far)
	require.ErrorIs(s, err, clerk.ErrUnavailable)
	return before == s.number(tx.GetMulti, b)
}

// cacheAgreesWithSnapshot reads one key of a pair from a snapshot, and then finds an older value of the other one.
func cacheAgreesWithSnapshot(s *stateStage) bool {
	a, b, constant := onShard(s.reader, 1, "a"), onShard(s.reader, 1, "b"), onShard(s.reader, 1, "constant")
	s.cache(b)
	s.bump(a, b)
	s.cache(constant)
	return s.everyRun(func(tx *clerk.Txn, _ int) bool {
		s.number(tx.GetMultiForUpdate, constant)
		s.noSpans.Store(true)
		defer s.noSpans.Store(false)
		return s.number(tx.GetMulti, a) == s.number(tx.GetMulti, b)
	})
}

// cachedAbsenceHasNoPast creates a key between two commits that find it absent. It exists exactly while b is 1.
func cachedAbsenceHasNoPast(s *stateStage) bool {
	s.cache("a")
	s.bump("a", "b")
	s.cache("b")
	require.NoError(s, s.other.Update(s.Context(), func(tx *clerk.Txn) error {
		return errors.Join(tx.Delete("a"), tx.Add("b", 1))
	}))
	s.cache("a")
	return s.everyRun(func(tx *clerk.Txn, _ int) bool { return s.number(tx.GetMulti, "a")+s.number(tx.GetMulti, "b") == 2 })
}

func newerKeyNeedsNoRetry(s *stateStage) bool {
	return s.update(func(tx *clerk.Txn, run int) {
		s.number(tx.GetMulti, "constant")
		if run == 1 {
			s.bump("a")
		}
		s.number(tx.GetMulti, "a")
	}) == 1
}

// prefetchSurvivesReads commits below a transaction that has committed between its reads.
func prefetchSurvivesReads(s *stateStage) bool {
	a, b, other := onShard(s.reader, 1, "a"), onShard(s.reader, 1, "b"), onShard(s.reader, 1, "other")
	s.cache(onShard(s.reader, 1, "first"))
	var between txn.Timestamp
	var last *clerk.Txn
	s.update(func(tx *clerk.Txn, _ int) {
		last = tx
		s.number(tx.GetMulti, a)
		time.Sleep(time.Millisecond)
		writer := s.reader.Begin()
		s.write(writer, other)
		var err error
		between, err = writer.Commit(s.Context())
		require.NoError(s, err)
		s.number(tx.GetMulti, b)
		s.write(tx, b)
	})
	return last.Timestamp() < between
}

func TestResponsesWithoutSpansGiveOneState(t *testing.T) {
	for name, holds := range map[string]func(*stateStage) bool{
		"gets": pairIsEqual(2, getsKey, getsKey), "scans": pairIsEqual(2, scansKey, scansKey),
		"begin": abortedPairIsEqual, "cache": cachedPairIsEqual, "newer": newerKeyNeedsNoRetry,
	} {
		t.Run(name, func(t *testing.T) {
			onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
				s := newStateStage(t, c)
				s.noSpans.Store(true)
				require.True(t, holds(s))
			})
		})
	}
}

func TestUnchangedKeysNeedNoFurtherRequest(t *testing.T) {
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		s := newStateStage(t, c)
		a, b := onShard(s.reader, 1, "a"), onShard(s.reader, 2, "b")
		s.bump(a, b)
		s.cache("first") // the clerk learns a recent timestamp
		require.EqualValues(t, 2, s.cache(a, b))
		s.bump("later")
		s.cache(a, b, "later")
		require.Zero(t, s.cache(a, b, "later"), "a function is repeated over cached keys")
	})
}

// A primary shows a commit that it cannot replicate, and is then replaced.
func TestLostWriteEndsTheRun(t *testing.T) {
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		t.Run(backend, func(t *testing.T) {
			clustertest.Run(t, cluster.Options{Backend: backend, Coordinators: 1, Shards: 1}, func(t *testing.T, c *cluster.Cluster) {
				s := newStateStage(t, c)
				omit.Of("clerk.RuleLostWriteEndsRun").Apply(s.reader)
				s.bump("a", "b")
				s.cache("first")
				holds := true
				s.update(func(tx *clerk.Txn, run int) {
					if run == 1 {
						holds = lostWriteEndsRun(s, tx)
					}
				})
				require.Equal(t, !omit.Enabled, holds)
			})
		})
	}
}

func lostWriteEndsRun(s *stateStage, tx *clerk.Txn) bool {
	primary, err := s.cluster.Primary(s.Context(), 1)
	require.NoError(s, err)
	s.cluster.Isolate(1, primary)
	brief, cancel := context.WithTimeout(s.Context(), 20*time.Millisecond)
	defer cancel()
	err = s.other.Update(brief, func(tx *clerk.Txn) error { return errors.Join(tx.Add("a", 1), tx.Add("b", 1)) })
	require.ErrorIs(s, err, clerk.ErrOutcomeUnknown)
	require.Equal(s, 2, s.number(tx.GetMulti, "a"))
	require.NoError(s, s.cluster.Kill(1, primary))
	_, err = tx.Get(s.Context(), "b")
	return errors.Is(err, clerk.ErrAborted)
}

func TestBeginIsFreshInEveryMode(t *testing.T) {
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		s := newStateStage(t, c)
		for _, mode := range []clerk.Concurrency{clerk.Speculative, clerk.Optimistic} {
			require.NoError(t, errors.Join(s.other.Delete(t.Context(), "a"), s.other.Delete(t.Context(), "b")))
			s.reader = clustertest.ClerkWith(t, c, clerk.Options{Concurrency: mode})
			require.True(t, beginSeesEarlierWrite(getsKey, scansKey)(s), mode)
		}
	})
}

// The reads of a transaction from Begin are guards, but it does not abort for keys that changed before it read them.
func TestBeginAbortsOnlyForItsOwnReads(t *testing.T) {
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		s := newStateStage(t, c)
		unchanged, changed := s.reader.Begin(), s.reader.Begin()
		s.number(changed.GetMulti, "key 0")
		for i := range 40 {
			key := fmt.Sprint("key ", i)
			s.bump(key)
			require.Equal(t, 1, s.number(unchanged.GetMulti, key), key)
		}
		_, err := unchanged.Commit(t.Context())
		require.NoError(t, err)
		_, err = changed.Commit(t.Context())
		require.ErrorIs(t, err, clerk.ErrAborted)
	})
}
