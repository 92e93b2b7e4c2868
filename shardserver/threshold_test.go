package shardserver

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/txn"
)

// The threshold and the horizons trail the coordinator's timestamps by their lags, and older data is collected.
func TestThresholdAndHorizonsFollow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, func(o *Options) {
			o.ThresholdLag, o.VersionHorizonLag, o.RecordHorizonLag = time.Minute, 2*time.Minute, 3*time.Minute
		})
		defer c.close()
		server, s := c.shards[1].primary(), &sequence{}
		slow := s.transaction(c.newTimestamp(), []txn.ShardID{1}, "slow", c.key(1, 1))
		var last txn.Timestamp
		for range 300 {
			last = s.put(t, c, 1, c.key(1, 0), "value")
			pass(time.Second)
		}
		near := func(lag time.Duration, mark txn.Timestamp) {
			t.Helper()
			distance := time.Duration(last.Millis()-mark.Millis()) * time.Millisecond
			require.InDelta(t, lag.Seconds(), distance.Seconds(), 2.5)
		}
		near(time.Minute, inStep(server, server.state.Threshold))
		near(2*time.Minute, inStep(server, server.state.VersionHorizon))
		near(3*time.Minute, inStep(server, server.state.RecordHorizon))
		require.Less(t, sizesOf(server).Versions, 125)
		require.Less(t, sizesOf(server).Decisions, 190)
		requireStatus(t, txn.StatusForgotten, txn.Forgotten, ask(t, server, onePhaseRequest(slow)))
	})
}

// After its disk was slow, the coordinator reserves timestamps far ahead. A watch may report the threshold as its mark,
// so a read at that mark would fail if the threshold followed the reservation.
func TestLimitsKeepTheirLagsWhateverTheBound(t *testing.T) {
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			upTo := func(most time.Duration) time.Duration { return time.Duration(1 + random.Int64N(int64(most))) }
			lag := 100*time.Millisecond + upTo(4*time.Second)
			c := newCluster(t, 1, 1, func(o *Options) {
				o.ThresholdLag, o.VersionHorizonLag, o.RecordHorizonLag = lag, 2*lag, 3*lag
			})
			defer c.close()
			server, s := c.shards[1].primary(), &sequence{}
			for range 30 {
				s.put(t, c, 1, "a", "value")
				c.mu.Lock()
				c.bound = max(c.bound, txn.TimestampAt(uint64(time.Now().Add(upTo(3*time.Second)).UnixMilli())))
				c.mu.Unlock()
				pass(upTo(time.Second))
				now := c.newTimestamp() + txn.TimestampAt(1) // lags have a resolution of a millisecond
				require.Less(t, inStep(server, server.state.Threshold), before(now, lag), "seed %d", seed)
				require.Less(t, inStep(server, server.state.VersionHorizon), before(now, 2*lag), "seed %d", seed)
				require.Less(t, inStep(server, server.state.RecordHorizon), before(now, 3*lag), "seed %d", seed)
			}
		})
	}
}

func TestRefusedAdvanceIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, nil)
		defer c.close()
		server, member := c.shards[1].primary(), c.shards[1].group.members[0]
		written := (&sequence{}).put(t, c, 1, c.key(1, 0), "value")
		member.setRefuse(replication.ErrOverloaded)
		pass(2 * defaultThresholdLag)
		require.Less(t, inStep(server, server.state.Threshold), written)
		member.setRefuse(nil)
		pass(2 * defaultAdvanceInterval)
		require.Greater(t, inStep(server, server.state.Threshold), written)
	})
}

// A shard without traffic logs almost nothing, and still reaches the same horizons.
func TestIdleShardRarelyAdvances(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, nil)
		defer c.close()
		server, member, s := c.shards[1].primary(), c.shards[1].group.members[0], &sequence{}
		s.put(t, c, 1, c.key(1, 0), "value")
		pass(time.Minute)
		logged := member.submissions()
		for range 10 * 60 { // other shards keep the coordinator busy
			c.newTimestamp()
			_, err := c.RefreshBound(t.Context())
			require.NoError(t, err)
			pass(time.Second)
		}
		const steps = 10 * 60 * idleLagDivisor / 60 // by the threshold, which has the shortest lag
		require.LessOrEqual(t, member.submissions()-logged, 2*steps)
		require.GreaterOrEqual(t, member.submissions()-logged, steps/2)
		distance := time.Duration(c.newTimestamp().Millis()-inStep(server, server.state.Threshold).Millis()) * time.Millisecond
		require.Less(t, distance, defaultThresholdLag*(idleLagDivisor+2)/idleLagDivisor)
		require.Greater(t, distance, defaultThresholdLag)
	})
}

// A coordinator's clock jumped eight hours ahead, and timestamps have barely advanced since. Old versions are still
// collected. Decisions cannot be collected until timestamps advance; when they reach their limit, the errors name the
// cause. The shard recovers as soon as timestamps advance, however slowly.
func TestShardRecoversFromClockJump(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, func(o *Options) { o.DecisionsMax = 1000 })
		defer c.close()
		s, server := &sequence{}, c.shards[1].primary()
		ahead := func(by time.Duration) {
			c.mu.Lock()
			c.last = max(c.last, txn.TimestampAt(uint64(time.Now().Add(by).UnixMilli())))
			c.mu.Unlock()
		}
		ahead(8 * time.Hour)
		put := func(n int) *pb.Response {
			pass(time.Second)
			return ask(t, server, onePhaseRequest(s.transaction(c.newTimestamp(), []txn.ShardID{1}, "value", c.key(1, n%3))))
		}
		for i := range 900 {
			requireStatus(t, txn.StatusCommitted, txn.ReasonNone, put(i))
		}
		require.Less(t, sizesOf(server).Versions, 150)
		refusal := put(0)
		for i := range 100 {
			refusal = put(i)
		}
		require.Contains(t, requireCode(t, pb.Code_CODE_OVERLOADED, refusal).GetMessage(), "timestamps are 7h43m")
		for i := range 2000 {
			ahead(7*time.Hour + 43*time.Minute - time.Duration(i)*time.Second/8) // they advance an eighth slower than clocks
			if response := put(i); i > 120 {
				requireStatus(t, txn.StatusCommitted, txn.ReasonNone, response)
			}
		}
	})
}

func TestBackupDoesNotAdvance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 3, nil)
		defer c.close()
		pass(2 * time.Minute)
		require.Zero(t, c.shards[1].group.members[1].submissions())
		require.Zero(t, c.shards[1].group.members[2].submissions())
	})
}

// An idle primary wakes only for its reports and its horizons, and an idle backup never wakes.
func TestIdleShardRarelyWakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 3, nil)
		defer c.close()
		s := &sequence{}
		commitWithoutEnd(t, c, s, []txn.ShardID{1, 2}, 3) // some work, which ends
		pass(3 * defaultRedriveAge)
		set := func(server *Server) uint64 { return inStep(server, func() uint64 { return server.timersSet }) }
		primary, backup := c.shards[1].servers[0], c.shards[1].servers[1]
		atPrimary, atBackup := set(primary), set(backup)
		pass(time.Minute)
		require.LessOrEqual(t, set(primary)-atPrimary, uint64(2*60+10)) // each advance is deferred
		require.Equal(t, atBackup, set(backup))
		require.Empty(t, backup.timers)
	})
}

// lagModel advances the resolved timestamp every resolveIntervalMin, like the marks of a busy watch.
type lagModel struct {
	lagEstimator
	now, mark time.Time
}

func (m *lagModel) pass(d time.Duration) {
	for end := m.now.Add(d); m.now.Before(end); {
		m.now = m.now.Add(min(resolveIntervalMin, end.Sub(m.now)))
		if mark := m.now.Add(-m.next(m.now)); mark.After(m.mark) {
			m.mark = mark
		}
	}
}

// attempt sends a transaction that takes some time to arrive, and reports whether it is admitted.
func (m *lagModel) attempt(takes time.Duration) bool {
	m.pass(time.Millisecond)
	ts := m.now
	m.pass(takes)
	admitted := ts.After(m.mark)
	m.observe(m.now, takes, !admitted)
	return admitted
}

// However slow the link is, the third attempt is admitted, and so is every later commit. Afterwards the lag decays.
func TestLagEstimatorAdmitsThirdAttempt(t *testing.T) {
	for takes := 40 * time.Millisecond; takes < time.Minute; takes += takes / 2 {
		m := &lagModel{now: time.Unix(1000, 0)}
		require.False(t, m.attempt(takes), "%v", takes)
		require.Equal(t, resolveLagMin, m.next(m.now), "one late transaction delays no watch")
		m.attempt(takes)
		for range 10 {
			require.True(t, m.attempt(takes), "%v", takes)
		}
		m.pass(15*time.Second + 6*takes)
		require.Equal(t, resolveLagMin, m.next(m.now), "%v", takes)
	}
}

// The transactions of a paused client all arrive late at once, and must not increase the lag.
func TestLagEstimatorIgnoresPausedClient(t *testing.T) {
	m := &lagModel{now: time.Unix(1000, 0)}
	for range 100 {
		m.pass(time.Millisecond)
		m.observe(m.now, 30*time.Second, true)
	}
	require.Equal(t, resolveLagMin, m.next(m.now))
}

// The commit's shard-assigned timestamp is new, but its placeholder is too old for a short lag.
func TestLagCoversSlowShardAssignedCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, func(o *Options) { o.PeriodicMarks = true })
		defer c.close()
		server, s := c.shards[1].primary(), &sequence{}
		for _, want := range []pb.Status{pb.Status_STATUS_REFUSED, pb.Status_STATUS_COMMITTED} {
			request := onePhaseRequest(s.transaction(c.newTimestamp(), []txn.ShardID{1}, "slow", "x"))
			pass(9 * time.Second)
			response := ask(t, server, &pb.Request{Body: &pb.Request_CommitNow{CommitNow: request.GetCommitOnePhase()}})
			require.Equal(t, want, response.GetVerdict().GetStatus())
		}
	})
}

// An idle shard logs one operation per second, and its backups can always serve a read as of 1.6 seconds ago.
func TestResolvedTimestampAdvancesPeriodically(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 2, func(o *Options) { o.PeriodicMarks = true })
		defer c.close()
		(&sequence{}).put(t, c, 1, "a", "1")
		pass(3 * time.Minute)
		member := c.shards[1].group.members[0]
		before := member.submissions()
		for range 100 {
			pass(100 * time.Millisecond)
			requireValue(t, "1", ask(t, c.shards[1].servers[1], anyReplicaRequest(c.newTimestamp().Before(1600), "a")))
		}
		require.InDelta(t, 10, member.submissions()-before, 2)
	})
}

// This holds even at the primary, because an estimated timestamp may not have been issued.
func TestEstimatedTimestampIsReadOnlyWhenResolved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, nil)
		defer c.close()
		(&sequence{}).put(t, c, 1, "a", "1")
		server, ts := c.shards[1].primary(), c.newTimestamp()
		read := anyReplicaRequest(ts, "a")
		read.GetSnapshot().Estimated = true
		scan := &pb.Request{Body: &pb.Request_Scan{Scan: &pb.ScanRequest{Timestamp: uint64(ts), Anywhere: true, Estimated: true}}}
		requireCode(t, pb.Code_CODE_UNAVAILABLE, ask(t, server, read))
		requireCode(t, pb.Code_CODE_UNAVAILABLE, ask(t, server, scan))
		pass(100 * time.Millisecond)
		requireValue(t, "1", ask(t, server, read))
		require.Len(t, entriesOf(t, ask(t, server, scan)), 1)
	})
}

// Clerks retry after CODE_UNAVAILABLE, which would never end for versions that the shard has dropped.
func TestEstimatedTimestampBelowTheHorizonIsTooOld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, func(o *Options) {
			o.ThresholdLag, o.VersionHorizonLag, o.RecordHorizonLag = time.Second, 2*time.Second, 3*time.Second
		})
		defer c.close()
		server, old, s := c.shards[1].primary(), c.newTimestamp(), &sequence{}
		for range 10 {
			pass(time.Second)
			s.put(t, c, 1, "a", "new")
		}
		read := anyReplicaRequest(old, "a")
		read.GetSnapshot().Estimated = true
		scan := &pb.ScanRequest{Timestamp: uint64(old), Anywhere: true, Estimated: true}
		requireCode(t, pb.Code_CODE_SNAPSHOT_TOO_OLD, ask(t, server, read))
		requireCode(t, pb.Code_CODE_SNAPSHOT_TOO_OLD, ask(t, server, &pb.Request{Body: &pb.Request_Scan{Scan: scan}}))
	})
}

// An announced commit is admitted. Its lag ends with it, even if shorter announcements keep overlapping.
func TestLagCoversAnnouncedCommits(t *testing.T) {
	m := &lagModel{now: time.Unix(1e9, 0)}
	m.expect(m.now, 30*time.Second)
	m.expect(m.now, time.Second)
	require.True(t, m.attempt(29*time.Second))
	for range 100 {
		m.expect(m.now, 2*time.Second)
		m.pass(100 * time.Millisecond)
	}
	require.LessOrEqual(t, len(m.announced), 3)
	require.Less(t, m.now.Sub(m.mark), 3100*time.Millisecond)
	m.pass(2 * time.Second)
	require.Equal(t, resolveLagMin, m.now.Sub(m.mark))
}
