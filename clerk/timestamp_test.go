package clerk

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// timestampShard is a fake shard that records the timestamps of the attempts.
type timestampShard struct {
	*fake
	overtake bool        // another client writes a key just before it is read
	refuse   []pb.Reason // for the next attempts
	attempts []uint64
}

func startTimestampShard(t *testing.T) (*timestampShard, *Clerk) {
	s := &timestampShard{fake: &fake{}}
	s.shard = s.serve
	return s, dialFake(t, s.fake)
}

// serve is called with the fake's lock held.
func (s *timestampShard) serve(request *pb.Request) *pb.Response {
	commit := request.GetCommitOnePhase()
	if commit == nil {
		value := &pb.Value{Present: true}
		if s.overtake {
			s.last++
			value.Version = s.last
		}
		return &pb.Response{Body: &pb.Response_Read{Read: &pb.ReadResponse{Values: []*pb.Value{value}}}}
	}
	attempt := commit.GetTransaction().GetAttempt()
	s.attempts = append(s.attempts, attempt.GetTimestamp())
	if len(s.refuse) > 0 {
		reason := s.refuse[0]
		s.refuse = s.refuse[1:]
		return verdictOn(request, pb.Status_STATUS_REFUSED, reason, attempt)
	}
	return verdictOn(request, pb.Status_STATUS_COMMITTED, 0, attempt)
}

func (s *timestampShard) issued() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last
}

// change reads and writes a key. It reports whether the timestamp was requested before the commit.
func (s *timestampShard) change(t *testing.T, c *Clerk, oid string) (early bool) {
	t.Helper()
	before := s.issued()
	require.NoError(t, c.Update(t.Context(), func(tx *Txn) error {
		_, err := tx.Get(t.Context(), oid)
		synctest.Wait()
		early = s.issued() > before
		return errors.Join(err, tx.Put(oid, nil))
	}))
	return early
}

// TestTimestampIsPrefetchedWithTheFirstRead: it is requested before the commit, once for each transaction.
func TestTimestampIsPrefetchedWithTheFirstRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := startTimestampShard(t)
		require.True(t, s.change(t, c, "a"))
		require.NoError(t, c.Update(t.Context(), func(tx *Txn) error {
			for _, oid := range []string{"a", "b"} {
				_, err := tx.Get(t.Context(), oid)
				require.NoError(t, err)
				synctest.Wait()
				require.Equal(t, uint64(2), s.issued())
			}
			return nil
		}))
		require.NoError(t, c.Put(t.Context(), "a", nil))
		require.Equal(t, []uint64{1, 2, 3}, s.attempts)
	})
}

// TestEachRunFetchesItsOwnTimestamp: a run never uses a timestamp issued before it began, even an unused one. Otherwise
// a later transaction could be ordered before one that its caller has seen.
func TestEachRunFetchesItsOwnTimestamp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := startTimestampShard(t)
		for _, end := range []func(*Txn) error{
			func(*Txn) error { return ErrClosed },
			func(tx *Txn) error { tx.Abort(); return ErrClosed },
		} {
			require.ErrorIs(t, c.Update(t.Context(), func(tx *Txn) error {
				_, err := tx.Get(t.Context(), "a")
				return errors.Join(err, end(tx))
			}), ErrClosed)
		}
		require.Empty(t, s.attempts)
		s.refuse = []pb.Reason{pb.Reason_REASON_STALE_READ, pb.Reason_REASON_CONFLICT_WITH_PREPARED}
		var before []uint64
		require.NoError(t, c.Update(t.Context(), func(tx *Txn) error {
			before = append(before, s.issued())
			_, err := tx.Get(t.Context(), "a")
			return err
		}))
		require.Len(t, s.attempts, 3)
		for run, timestamp := range s.attempts {
			require.Greater(t, timestamp, before[run])
		}
	})
}

// TestTimestampIsAboveTheVersionsRead: if another transaction wrote the key after the timestamp was issued, the clerk
// uses a newer timestamp instead of sending an attempt that the shard would reject.
func TestTimestampIsAboveTheVersionsRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := startTimestampShard(t)
		require.NoError(t, c.Update(t.Context(), func(tx *Txn) error {
			_, err := tx.Get(t.Context(), "a")
			synctest.Wait()
			s.overtake = true
			_, later := tx.Get(t.Context(), "b")
			return errors.Join(err, later)
		}))
		require.Equal(t, []uint64{3}, s.attempts, "1 is below the version that was read, 2")
	})
}

// TestTimestampOfASlowFunction: the timestamp is issued after the function returns.
func TestTimestampOfASlowFunction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := startTimestampShard(t)
		var after uint64
		require.NoError(t, c.Update(t.Context(), func(tx *Txn) error {
			_, err := tx.Get(t.Context(), "a")
			time.Sleep(prefetchAgeMax + 1)
			after = s.issued()
			return err
		}))
		require.Len(t, s.attempts, 1)
		require.Greater(t, s.attempts[0], after)
	})
}

// After a rejection, the next attempt uses a timestamp issued after it.
func TestRejectedPrefetchIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := startTimestampShard(t)
		s.refuse = []pb.Reason{pb.Reason_REASON_READ_BY_LATER}
		require.True(t, s.change(t, c, "a"))
		require.Equal(t, []uint64{1, 2}, s.attempts)
	})
}

// commits serves commits and scans, and records the attempts.
type commits struct {
	attempts []*pb.Attempt
	refuse   []*pb.Error // for the next commits
}

func (c *commits) serve(request *pb.Request) *pb.Response {
	body := request.GetCommitOnePhase()
	if body == nil && request.GetCommitNow() != nil {
		return refuse(pb.Code_CODE_INVALID_ARGUMENT)(request)
	}
	if body == nil {
		return &pb.Response{Body: &pb.Response_Scan{Scan: &pb.ScanResponse{}}}
	}
	attempt := body.GetTransaction().GetAttempt()
	c.attempts = append(c.attempts, attempt)
	if len(c.refuse) > 0 {
		refusal := c.refuse[0]
		c.refuse = c.refuse[1:]
		return &pb.Response{Body: &pb.Response_Error{Error: refusal}}
	}
	return verdictOn(request, pb.Status_STATUS_COMMITTED, 0, attempt)
}

// TestCommitInOneRoundTrip: with a distant coordinator, a single-shard commit waits only for its shard. A clerk that
// has been idle has no valid placeholder timestamp, and fetches one first.
func TestCommitInOneRoundTrip(t *testing.T) {
	const far = 40 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		s := &commits{}
		f := &fake{far: far, shard: s.serve}
		c := dialFake(t, f)
		var last txn.Timestamp
		takes := func(change func(*Txn) error) time.Duration {
			began, tx := time.Now(), (*Txn)(nil)
			require.NoError(t, c.Update(t.Context(), func(now *Txn) error { tx = now; return change(now) }))
			require.Greater(t, tx.Timestamp(), last, "the timestamp is shard-assigned")
			last = tx.Timestamp()
			return time.Since(began)
		}
		put := func(tx *Txn) error { return tx.Put("a", nil) }
		compareAndSet := func(tx *Txn) error { return errors.Join(tx.Expect("a", []byte("old")), tx.Put("a", nil)) }
		require.Equal(t, far, takes(put), "the first one")
		require.Zero(t, takes(put))
		require.Zero(t, takes(compareAndSet))
		denied := &pb.Error{Code: pb.Code_CODE_DENIED}
		s.refuse = []*pb.Error{denied}
		require.ErrorIs(t, c.Put(t.Context(), "secret", nil), ErrDenied)
		require.Zero(t, takes(put), "the rejection was not caused by the missing timestamp")
		time.Sleep(placeholderIdleTimeout - time.Second)
		require.Zero(t, takes(put), "it keeps a timestamp")
		time.Sleep(2 * placeholderIdleTimeout)
		require.Equal(t, far, takes(put), "after a long time")
		require.Zero(t, takes(func(tx *Txn) error { return tx.PutUntil("a", nil, last+txn.TimestampAt(1000)) }), "the shard computes the duration")
	})
}

// TestCachedFunctionInOneRoundTrip: a function that reads from the cache and writes to the same shard costs one round
// trip.
func TestCachedFunctionInOneRoundTrip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := startCached(t)
		s.far = 40 * time.Millisecond
		s.overtake("settings", "blue")
		copies(t, c, "settings", "a")
		copies(t, c, "settings", "a") // the clerk measures the latency of both commit paths
		for range 3 {
			began := time.Now()
			require.Equal(t, 1, s.costs(func() { require.Equal(t, []string{"blue"}, copies(t, c, "settings", "a")) }))
			require.Zero(t, time.Since(began))
		}
	})
}

// TestCachedMultiShardFunctionInOneRoundTrip: the same across two shards, which both obtain the transaction's
// timestamp. If they cannot reach the coordinator, the clerk falls back to fetching timestamps itself.
func TestCachedMultiShardFunctionInOneRoundTrip(t *testing.T) {
	const far = 40 * time.Millisecond
	for name, old := range map[string]func(*pb.Request) *pb.Response{
		"": nil, "no common timestamp": refuseUndated,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				timestamps, refused := map[uint64]bool{}, 0 // of the commits
				f := &fake{far: far, last: 1, assignsNoTimestamps: old != nil, maps: make(chan *pb.ShardMap, 1), shard: func(request *pb.Request) *pb.Response {
					switch body := request.GetBody().(type) {
					case *pb.Request_Read:
						return &pb.Response{Body: &pb.Response_Read{Read: &pb.ReadResponse{Values: make([]*pb.Value, len(body.Read.GetOids()))}}}
					case *pb.Request_PrepareTxn:
						return verdictOn(request, pb.Status_STATUS_PREPARED, 0, body.PrepareTxn.GetTransaction().GetAttempt())
					case *pb.Request_CommitTxn:
						timestamps[body.CommitTxn.GetAttempt().GetTimestamp()] = true
						return verdictOn(request, pb.Status_STATUS_COMMITTED, 0, body.CommitTxn.GetAttempt())
					case *pb.Request_PrepareNow:
						refused++
						return old(request)
					default:
						return refuse(pb.Code_CODE_INVALID_ARGUMENT)(request)
					}
				}}
				c := dialFakeWith(t, f, Options{CacheBytes: 10_000})
				halves := mapOf(2, 1)
				for slot := range len(halves.GetSlots()) / 2 {
					halves.Slots[slot] = 2
				}
				f.maps <- halves
				synctest.Wait()
				oids := []string{"a", "b"}
				for i := 0; c.router.Map().Locate(oids[0]) == c.router.Map().Locate(oids[1]); i++ {
					oids[1] = fmt.Sprint(i)
				}
				takes := func() time.Duration {
					began, tx := time.Now(), (*Txn)(nil)
					require.NoError(t, c.Update(t.Context(), func(now *Txn) error {
						tx = now
						_, err := now.GetMulti(t.Context(), oids...)
						return errors.Join(err, now.Put("a", nil))
					}))
					took := time.Since(began)
					synctest.Wait()
					require.Equal(t, map[uint64]bool{uint64(tx.Timestamp()): true}, timestamps)
					clear(timestamps)
					return took
				}
				takes()
				slow := &commitLatency{}
				slow.withTimestamp.Add(time.Now(), time.Second) // as if it had to connect for the first one
				c.latencies.Store(multiShard, slow)
				takes() // the clerk measures the other commit path
				want := time.Duration(0)
				if old != nil {
					want = far
				}
				refused = 0
				for range 3 {
					require.Equal(t, want, takes())
				}
				require.Zero(t, refused, "the clerk does not repeat the failed attempt for every commit")
			})
		})
	}
}

// refuseUndated responds like a shard that cannot get a timestamp for a transaction from its coordinator.
func refuseUndated(request *pb.Request) *pb.Response {
	return verdictOn(request, pb.Status_STATUS_REFUSED, pb.Reason_REASON_NEEDS_NEWER_TIMESTAMP, request.GetPrepareNow().GetTransaction().GetAttempt())
}

// TestCommitNearTheCoordinator: if timestamp requests take no time, commits share them.
func TestCommitNearTheCoordinator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &commits{}
		f := &fake{shard: s.serve}
		c := dialFake(t, f)
		for range 10 {
			require.NoError(t, c.Put(t.Context(), "a", nil))
		}
		shardAssigned, timestampRTT := c.latencyOf(1).shardAssigned.At(time.Now()), c.router.TimestampRTT()
		require.Equal(t, []time.Duration{1, 1}, []time.Duration{shardAssigned, timestampRTT},
			"the clerk tries both commit paths")
		require.False(t, c.latencyOf(1).shardAssignedIsFaster(time.Now(), timestampRTT))
	})
}

// TestPrefetchDelayedByLoadIsAwaited: a commit asks its shard for a timestamp only while the distance to the coordinator
// explains why its prefetch has not arrived.
func TestPrefetchDelayedByLoadIsAwaited(t *testing.T) {
	const distance, loaded = 10 * time.Millisecond, 50 * time.Millisecond
	for function, want := range map[time.Duration]time.Duration{15 * time.Millisecond: 15 * time.Millisecond, 25 * time.Millisecond: loaded} {
		synctest.Test(t, func(t *testing.T) {
			s, c := startTimestampShard(t)
			s.far = distance
			require.NoError(t, c.Put(t.Context(), "a", nil))
			synctest.Wait()
			s.far = loaded
			began := time.Now()
			require.NoError(t, c.Update(t.Context(), func(tx *Txn) error {
				_, err := tx.Get(t.Context(), "a")
				time.Sleep(function)
				return errors.Join(err, tx.Put("a", nil))
			}))
			require.Equal(t, want, time.Since(began))
		})
	}
}

// TestUnknownWithoutATimestamp: if a commit gets no response, its ID has the placeholder timestamp, and Outcome finds
// the commit by it.
func TestUnknownWithoutATimestamp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, unresponsive := &commits{}, false
		var committed *pb.Attempt
		f := &fake{far: time.Second, shard: func(request *pb.Request) *pb.Response {
			if fence := request.GetFence(); fence != nil && !unresponsive {
				require.Less(t, fence.GetAttempt().GetTimestamp(), committed.GetTimestamp())
				return verdictOn(request, pb.Status_STATUS_COMMITTED, 0, committed)
			}
			answer := s.serve(request)
			if unresponsive {
				committed = s.attempts[len(s.attempts)-1]
				return nil
			}
			return answer
		}}
		c := dialFake(t, f)
		answers := func(yes bool) {
			f.mu.Lock()
			defer f.mu.Unlock()
			unresponsive = !yes
		}
		require.NoError(t, c.Put(t.Context(), "a", nil))
		require.NoError(t, c.Put(t.Context(), "a", nil))
		answers(false)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var unknown *UnknownError
		require.ErrorAs(t, c.Put(ctx, "a", nil), &unknown)
		answers(true)
		outcome, err := c.Outcome(t.Context(), unknown.Attempt)
		require.NoError(t, err)
		require.True(t, outcome.Committed)
		require.Equal(t, txn.Timestamp(committed.GetTimestamp()), outcome.Attempt.TS)
	})
}

func TestChooseTimestamp(t *testing.T) {
	for _, test := range []struct {
		name  string
		state timestampState
		want  timestampSource
	}{
		{"nothing is available", timestampState{firstAttempt: true}, sourceOnDemand},
		{"a prefetch is in flight", timestampState{firstAttempt: true, prefetchRequested: true}, sourcePrefetched},
		{"the shard beats a prefetch in flight", timestampState{firstAttempt: true, prefetchRequested: true, shardIsFaster: true}, sourceShard},
		{"a completed prefetch beats the shard", timestampState{firstAttempt: true, prefetchReady: true, shardIsFaster: true}, sourcePrefetched},
		{"piggybacked is newer than prefetched", timestampState{firstAttempt: true, prefetchReady: true, piggybacked: true}, sourcePiggybacked},
		{"only a first attempt can be shard-assigned", timestampState{shardIsFaster: true, restarted: true}, sourceOnDemand},
		{"a conflict needs no restart", timestampState{mayRestart: true}, sourceOnDemand},
		{"a late timestamp restarts the commit", timestampState{arrivedLate: true, mayRestart: true}, sourceRestart},
		{"a slow attempt needs a new id", timestampState{outlastsSpan: true, mayRestart: true}, sourceRestart},
		{
			"several shards cannot date a slow attempt",
			timestampState{firstAttempt: true, restarted: true, outlastsSpan: true, severalShards: true},
			sourceOnDemand,
		},
		{"restarts are limited", timestampState{arrivedLate: true}, sourceOnDemand},
		{"a restart uses the shard even if it is slower", timestampState{firstAttempt: true, restarted: true}, sourceShard},
	} {
		require.Equal(t, test.want, chooseTimestamp(test.state), test.name)
	}
}
