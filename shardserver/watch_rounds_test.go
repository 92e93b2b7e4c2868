package shardserver

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// watchedShard is shard 1 of two, with watches that poll it as clerks do.
type watchedShard struct {
	*cluster
	sequence
	watches []*keyWatch
}

type keyWatch struct {
	key         string
	start, mark txn.Timestamp
	request     *pending
	changes     []string
	pages       int
}

func withWatchedShard(t *testing.T, test func(*testing.T, *watchedShard)) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 2, keepInDoubt)
		defer c.close()
		test(t, &watchedShard{cluster: c})
	})
}

func (s *watchedShard) send(request *pb.Request) *pending {
	defer synctest.Wait()
	return begin(s.shards[1].primary(), request, time.Time{})
}

// write reports whether a put at this timestamp commits.
func (s *watchedShard) write(ts txn.Timestamp, key string) bool {
	return s.send(s.putAt(ts, key)).await(s.t).GetVerdict().GetStatus() == pb.Status_STATUS_COMMITTED
}

func (s *watchedShard) watch(key string, after txn.Timestamp) *keyWatch {
	w := &keyWatch{key: key, start: after, mark: after, request: s.send(watchKeyRequest(after, key))}
	s.watches = append(s.watches, w)
	return w
}

// follow lets time pass, and then collects all available pages.
func (s *watchedShard) follow(wait time.Duration) {
	time.Sleep(wait)
	for _, w := range s.watches {
		for w.request.done() {
			page := w.request.response.GetWatch()
			for _, change := range page.GetChanges() {
				text := fmt.Sprintf("%d %t %v", change.GetTimestamp(), change.GetExpired(), change.GetValue())
				w.changes = append(w.changes, text)
			}
			w.pages++
			w.mark = max(w.mark, txn.Timestamp(page.GetMark()))
			w.request = s.send(watchKeyRequest(w.mark, w.key))
		}
	}
}

func TestRoundsArePacedByTheirWork(t *testing.T) {
	for name, test := range map[string]struct {
		writesPerMilli, requests, rounds int
		takes                            time.Duration
		busy                             bool
	}{
		"one write at a time": {writesPerMilli: 1, requests: 1, rounds: 1000},
		"many writes":         {writesPerMilli: 3, requests: 1, rounds: 100, busy: true},
		"slow rounds":         {writesPerMilli: 3, requests: 1, takes: roundIntervalMax, rounds: 50, busy: true},
		"some requests":       {requests: 500, rounds: 200},
		"most requests":       {requests: watchesMax, rounds: 100},
	} {
		var pacer roundPacer
		now := time.Unix(1000, 0)
		rounds := 0
		for range 1000 {
			now = now.Add(time.Millisecond)
			pacer.writes += test.writesPerMilli
			if !now.Before(pacer.earliest) {
				pacer.begin(now, test.requests)
				pacer.end(now.Add(test.takes), false)
				rounds++
			}
		}
		require.InDelta(t, test.rounds, rounds, 8, name)
		pacer.writes = 0
		pacer.begin(now, test.requests) // a gap in the load
		require.Equal(t, test.busy, pacer.isBusy(now), name)
		require.False(t, pacer.isBusy(now.Add(busyFor)), name)
	}
}

// That includes a short burst, and commits that could be deferred. The watch adds nothing to the log.
func TestQuietShardAnswersWatchesAtOnce(t *testing.T) {
	withWatchedShard(t, func(t *testing.T, s *watchedShard) {
		w := s.watch(s.key(1, 0), s.newTimestamp())
		member := s.shards[1].group.members[0]
		logged := member.submissions()
		for i := range 5 {
			both := s.transaction(s.newTimestamp(), []txn.ShardID{1, 2}, "v", w.key)
			s.send(prepareRequest(both))
			s.send(commitRequest(both.Attempt))
			s.follow(0)
			require.Len(t, w.changes, i+1)
		}
		s.follow(100 * time.Millisecond)
		require.Equal(t, logged+10, member.submissions())
	})
}

// Several writers of the key are undecided at any time.
func TestBusyShardGivesAWatchOnePagePerRound(t *testing.T) {
	withWatchedShard(t, func(t *testing.T, s *watchedShard) {
		const interval, writes, undecided = 250 * time.Microsecond, 800, 8
		w := s.watch(s.key(1, 0), s.newTimestamp())
		var attempts []txn.Attempt
		for i := range writes {
			s.follow(interval)
			both := s.transaction(s.newTimestamp(), []txn.ShardID{1, 2}, "v", w.key)
			s.send(prepareRequest(both))
			attempts = append(attempts, both.Attempt)
			if i >= undecided {
				s.send(commitRequest(attempts[i-undecided]))
			}
			if i == writes/2 {
				w.pages = 0
			}
		}
		require.InDelta(t, int(writes/2*interval/roundIntervalMax), w.pages, 1)
		for range 3 {
			s.follow(roundIntervalMax)
		}
		require.Len(t, w.changes, writes-undecided)
	})
}

// withIdleWatches is withWatchedShard with watches of keys that the test does not write.
func withIdleWatches(t *testing.T, test func(*testing.T, *watchedShard)) {
	withWatchedShard(t, func(t *testing.T, s *watchedShard) {
		now := s.newTimestamp()
		for i := range 1000 {
			begin(s.shards[1].primary(), watchKeyRequest(now, fmt.Sprint("idle/", i)), time.Time{})
		}
		pass(roundBurst)
		test(t, s)
	})
}

func TestIdleWatchesDoNotDelayEvents(t *testing.T) {
	withIdleWatches(t, func(t *testing.T, s *watchedShard) {
		w := s.watch(s.key(1, 0), s.newTimestamp())
		for i := range 200 {
			s.follow(400 * time.Microsecond)
			require.True(t, s.write(s.newTimestamp(), w.key))
			s.follow(0)
			require.Len(t, w.changes, i+1)
		}
	})
}

func TestUnwatchedWritesShareRounds(t *testing.T) {
	for interval, busy := range map[time.Duration]bool{2 * time.Millisecond: false, 500 * time.Microsecond: true} {
		withIdleWatches(t, func(t *testing.T, s *watchedShard) {
			const duration = 20 * roundIntervalMax
			server := s.shards[1].primary()
			rounds := map[time.Time]bool{}
			for range duration / interval {
				pass(interval)
				require.True(t, s.write(s.newTimestamp(), s.key(1, 0)))
				rounds[inStep(server, func() time.Time { return server.rounds.pacer.began })] = true
			}
			require.InDelta(t, int(duration/roundIntervalMax), len(rounds), 2, interval)
			require.Equal(t, busy, inStep(server, server.rounds.isBusy), interval)
		})
	}
}

func TestWriteBetweenTwoRequestsOfAWatchIsNotDelayed(t *testing.T) {
	withIdleWatches(t, func(t *testing.T, s *watchedShard) {
		require.True(t, s.write(s.newTimestamp(), s.key(1, 1))) // the next round is not due for a while
		start := s.newTimestamp()
		require.True(t, s.write(s.newTimestamp(), s.key(1, 0)))
		w := s.watch(s.key(1, 0), start)
		s.follow(0)
		require.Len(t, w.changes, 1)
	})
}

func TestWatchReachesItsTimestampAfterFailedRounds(t *testing.T) {
	withWatchedShard(t, func(t *testing.T, s *watchedShard) {
		reach := s.newTimestamp()
		_, err := s.RefreshBound(t.Context())
		require.NoError(t, err)
		s.setCoordinatorErr(errUnreachable)
		request := s.send(watchRequest(reach-1, reach))
		s.setCoordinatorErr(nil)
		pass(roundIntervalMax / 2)
		require.False(t, request.done())
		pass(roundIntervalMax)
		require.True(t, request.done())
	})
}

func TestWatchGetsAWriteBeyondTheKeysOfTheBackfill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &watchedShard{cluster: newCluster(t, 1, 1, nil)}
		defer s.close()
		var keys []string
		for i := range backfillKeysMax + 1 {
			keys = append(keys, fmt.Sprintf("%05d", i))
		}
		w := s.watch(keys[backfillKeysMax], s.newTimestamp())
		late := s.transaction(s.newTimestamp(), []txn.ShardID{1}, "v", keys...)
		require.True(t, s.write(s.newTimestamp(), "other"))
		s.send(onePhaseRequest(late))
		s.follow(0)
		require.Len(t, w.changes, 1)
	})
}

// drawWrite adds the requests of a transaction to later steps of a schedule.
func (s *watchedShard) drawWrite(random *rand.Rand, key string, schedule [][]*pb.Request) {
	write := s.transaction(s.newTimestamp(), []txn.ShardID{1, 2}, fmt.Sprint(random.IntN(10)), key)
	if random.IntN(2) == 0 {
		write.Writes[0].Kind = txn.Append
	} else {
		write.Writes[0].Lasts = random.Uint64N(20)
	}
	arrives := random.IntN(2) * random.IntN(10)
	schedule[arrives] = append(schedule[arrives], prepareRequest(write))
	decision := commitRequest(write.Attempt)
	if random.IntN(4) == 0 {
		decision = abortRequest(write.Attempt)
	}
	decided := arrives + random.IntN(20)
	schedule[decided] = append(schedule[decided], decision)
}

// Among late writers, expiries and failovers, a running watch gets what a later one finds in the final history.
func TestRunningWatchesMatchTheFinalHistory(t *testing.T) {
	for seed := range testutil.Size[uint64](10, 200) {
		withWatchedShard(t, func(t *testing.T, s *watchedShard) {
			random := rand.New(rand.NewPCG(seed, 2))
			s.timestampDelay.Store(random.Int64N(2) * int64(time.Millisecond))
			schedule := make([][]*pb.Request, 250)
			for step := range schedule {
				switch key, action := s.key(1, random.IntN(6)), random.IntN(200); {
				case step >= 150:
				case action == 0:
					s.shards[1].group.elect(s.shards[1].group.members[random.IntN(2)])
					pass(10 * time.Millisecond)
				case action < 20:
					s.watch(key, s.newTimestamp())
				case action < 100:
					s.drawWrite(random, key, schedule[step:])
				}
				for _, request := range schedule[step] {
					s.send(request).await(t)
				}
				s.follow(time.Millisecond)
			}
			events := 0
			for _, running := range s.watches {
				later := s.watch(running.key, running.start)
				s.follow(0)
				require.Equal(t, later.changes, running.changes, "seed %d", seed)
				events += len(later.changes)
			}
			require.Positive(t, events)
		})
	}
}
