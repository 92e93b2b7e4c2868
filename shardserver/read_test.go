package shardserver

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/txn"
)

const (
	updateMode = pb.ReadMode_READ_MODE_UPDATE
	latestMode = pb.ReadMode_READ_MODE_LATEST
)

func TestReadsFindWhatWasCommitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, nil)
		defer c.close()
		server, x, s := c.shards[1].primary(), c.key(1, 0), &sequence{}
		for _, mode := range []pb.ReadMode{updateMode, latestMode} {
			requireAbsent(t, ask(t, server, readRequest(mode, x)))
		}
		before := c.newTimestamp()
		first := s.put(t, c, 1, x, "one")
		between := c.newTimestamp()
		second := s.put(t, c, 1, x, "two")

		for _, mode := range []pb.ReadMode{updateMode, latestMode} {
			response := ask(t, server, readRequest(mode, x))
			require.Equal(t, uint64(second), requireValue(t, "two", response).GetVersion())
			require.Equal(t, uint64(inStep(server, server.state.Applied)), response.GetRead().GetAt())
		}
		requireAbsent(t, ask(t, server, snapshotRequest(before, x)))
		require.Equal(t, uint64(first), requireValue(t, "one", ask(t, server, snapshotRequest(between, x))).GetVersion())
		requireValue(t, "one", ask(t, server, snapshotRequest(first, x)))
		requireValue(t, "two", ask(t, server, snapshotRequest(c.newTimestamp(), x)))
	})
}

func TestReadAnswersInTheOrderOfTheRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, nil)
		defer c.close()
		server, x, y, s := c.shards[1].primary(), c.key(1, 0), c.key(1, 1), &sequence{}
		s.put(t, c, 1, x, "x")
		s.put(t, c, 1, y, "y")
		for _, request := range []*pb.Request{readRequest(updateMode, y, x, y), snapshotRequest(c.newTimestamp(), y, x, y)} {
			response := ask(t, server, request)
			values := response.GetRead().GetValues()
			if response.GetSnapshot() != nil {
				values = response.GetSnapshot().GetValues()
			}
			require.Len(t, values, 3)
			for i, want := range []string{"y", "x", "y"} {
				require.Equal(t, want, string(values[i].GetValue()))
			}
		}
	})
}

// A read for an update waits for prepared and in-flight writers of its keys, and then sees their writes.
func TestUpdateReadWaitsForWriters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 1, nil)
		defer c.close()
		server, x, y, s := c.shards[1].primary(), c.key(1, 0), c.key(1, 1), &sequence{}
		writer := s.transaction(c.newTimestamp(), []txn.ShardID{1, 2}, "new", x)
		member := c.shards[1].group.members[0]
		member.hold(true, false)
		prepare := begin(server, prepareRequest(writer), time.Time{})
		require.False(t, prepare.done())
		read := begin(server, readRequest(updateMode, y, x), time.Time{})
		require.False(t, read.done(), "it is in flight")
		requireAbsent(t, ask(t, server, readRequest(updateMode, y)))

		member.release()
		requireStatus(t, txn.StatusPrepared, txn.ReasonNone, prepare.await(t))
		require.False(t, read.done(), "it is prepared")

		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, server, commitRequest(writer.Attempt)))
		response := read.await(t)
		require.Equal(t, "new", string(response.GetRead().GetValues()[1].GetValue()))
		require.Equal(t, uint64(inStep(server, server.state.Applied)), response.GetRead().GetAt())
	})
}

// A read resumes as soon as the awaited decision is applied, before the decision is acknowledged.
func TestReadResumesWhenDecisionIsApplied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 1, nil)
		defer c.close()
		writer, group := prepared(t, c, &sequence{}, 0), c.shards[1].group
		read := begin(c.shards[1].primary(), snapshotRequest(c.newTimestamp(), c.key(1, 0)), time.Time{})
		require.False(t, read.done())
		decision, err := encodeOperation(commitOperation(commitRequest(writer.Attempt).GetCommitTxn().GetAttempt()))
		require.NoError(t, err)
		group.append(group.members[0], decision, func(replication.Result) {
			read.mu.Lock()
			defer read.mu.Unlock()
			require.Equal(t, 1, read.answers)
		})
		requireValue(t, "new", read.await(t))
	})
}

// The wait is short, because validation detects a stale value.
func TestUpdateReadWaitTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 1, func(o *Options) { o.terminateEarlyAfter = -1 })
		defer c.close()
		server, x, s := c.shards[1].primary(), c.key(1, 0), &sequence{}
		s.put(t, c, 1, x, "old")
		writer := s.transaction(c.newTimestamp(), []txn.ShardID{1, 2}, "new", x)
		requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, server, prepareRequest(writer)))
		began := time.Now()
		read := begin(server, readRequest(updateMode, x), time.Time{})
		requireValue(t, "old", read.await(t))
		require.Equal(t, defaultReadWait, time.Since(began).Truncate(time.Millisecond))
	})
}

// The clerk reports a commit before the shard has replicated the decision, so the next read must outwait a slow disk.
func TestUpdateReadWaitsForASlowDecision(t *testing.T) {
	const limit = defaultReadWait + latestTimeoutFactor*defaultHandBackAfter
	for want, delay := range map[string]time.Duration{"new": limit - defaultReadWait, "old": limit + defaultReadWait} {
		t.Run(want, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 2, 1, nil)
				defer c.close()
				server := c.shards[1].primary()
				key := c.key(1, 0)
				s := &sequence{}
				s.put(t, c, 1, key, "old")
				writer := s.transaction(c.newTimestamp(), []txn.ShardID{1, 2}, "new", key)
				requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, server, prepareRequest(writer)))
				member := c.shards[1].group.members[0]
				member.hold(true, false)
				require.False(t, begin(server, commitRequest(writer.Attempt), time.Time{}).done())

				read := begin(server, readRequest(updateMode, key), time.Time{})
				pass(delay)
				member.release()
				requireValue(t, want, read.await(t))
			})
		})
	}
}

// A latest read needs a read barrier that began after it arrived. It waits for every prepared writer, because that
// writer's clerk may already have reported the commit.
func TestLatestReadConfirmsAndWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 1, func(o *Options) { o.terminateEarlyAfter, o.HandBackAfter = -1, time.Hour })
		defer c.close()
		server, x, s := c.shards[1].primary(), c.key(1, 0), &sequence{}
		member := c.shards[1].group.members[0]
		s.put(t, c, 1, x, "old")

		member.hold(false, true)
		read := begin(server, readRequest(latestMode, x), time.Time{})
		require.False(t, read.done(), "the read barrier has not completed")
		writer := s.transaction(c.newTimestamp(), []txn.ShardID{1, 2}, "new", x)
		requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, server, prepareRequest(writer)))
		member.release()
		require.False(t, read.done(), "a writer is prepared")
		pass(10 * defaultReadWait)
		require.False(t, read.done(), "it is not decided yet, however long that takes")
		requireStatus(t, txn.StatusAborted, txn.Fenced, ask(t, server, abortRequest(writer.Attempt)))
		requireValue(t, "old", read.await(t))
	})
}

// A snapshot read sees a transaction that is proposed but not yet applied.
func TestSnapshotWaitsForInFlightWriters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 1, func(o *Options) { o.terminateEarlyAfter = -1 })
		defer c.close()
		server, x, s := c.shards[1].primary(), c.key(1, 0), &sequence{}
		member := c.shards[1].group.members[0]
		writer, snapshot := s.transaction(c.newTimestamp(), []txn.ShardID{1}, "new", x), c.newTimestamp()
		later := s.transaction(c.newTimestamp(), []txn.ShardID{1, 2}, "later", x)
		requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, server, prepareRequest(later)))
		member.hold(true, false)
		write := begin(server, onePhaseRequest(writer), time.Time{})
		require.False(t, write.done())
		read := begin(server, snapshotRequest(snapshot, x), time.Time{})
		require.False(t, read.done())

		member.release()
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, write.await(t))
		requireValue(t, "new", read.await(t)) // a writer above the snapshot is no reason to wait
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, server, commitRequest(later.Attempt)))
		requireValue(t, "new", ask(t, server, snapshotRequest(snapshot, x)))
	})
}

// The read timestamp is recorded first, so that no writer is admitted while the read waits for other writers or for the
// read barrier.
func TestSnapshotRecordsReadTimestampBeforeWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 1, func(o *Options) { o.terminateEarlyAfter = -1 })
		defer c.close()
		server, x, s := c.shards[1].primary(), c.key(1, 0), &sequence{}
		member := c.shards[1].group.members[0]
		first := s.transaction(c.newTimestamp(), []txn.ShardID{1, 2}, "first", x)
		requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, server, prepareRequest(first)))
		slow, snapshot := c.newTimestamp(), c.newTimestamp()

		member.hold(false, true)
		read := begin(server, snapshotRequest(snapshot, x), time.Time{})
		require.False(t, read.done())
		refused := func() {
			for _, ts := range []txn.Timestamp{slow, snapshot} {
				late := s.transaction(ts, []txn.ShardID{1, 2}, "late", x)
				verdict := requireStatus(t, txn.StatusRefused, txn.ReadByLater, ask(t, server, prepareRequest(late)))
				require.Zero(t, verdict.GetOp())
			}
		}
		refused() // during the read barrier
		member.release()
		require.False(t, read.done(), "the first one is prepared below the snapshot")
		refused() // while it waits
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, server, commitRequest(first.Attempt)))
		requireValue(t, "first", read.await(t))
		refused() // and after
	})
}

func TestWaitEndsAtRequestDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 1, func(o *Options) { o.terminateEarlyAfter = -1 })
		defer c.close()
		server, x, s := c.shards[1].primary(), c.key(1, 0), &sequence{}
		writer := s.transaction(c.newTimestamp(), []txn.ShardID{1, 2}, "new", x)
		requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, server, prepareRequest(writer)))
		for _, request := range []*pb.Request{
			readRequest(updateMode, x), readRequest(latestMode, x), snapshotRequest(c.newTimestamp(), x),
		} {
			began := time.Now()
			read := begin(server, request, began.Add(20*time.Millisecond))
			requireCode(t, pb.Code_CODE_DEADLINE, read.await(t))
			require.Equal(t, 20*time.Millisecond, time.Since(began).Truncate(time.Millisecond))
			requireCode(t, pb.Code_CODE_DEADLINE, begin(server, request, time.Now()).await(t))
		}
		require.Zero(t, inStep(server, server.primary.Waiting))
		require.Zero(t, blockedAt(server))
	})
}

func TestSnapshotBelowTheHorizonIsTooOld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, func(o *Options) {
			o.ThresholdLag, o.VersionHorizonLag, o.RecordHorizonLag = time.Second, 2*time.Second, 3*time.Second
		})
		defer c.close()
		server, x, s := c.shards[1].primary(), c.key(1, 0), &sequence{}
		old := s.put(t, c, 1, x, "old")
		for range 10 {
			pass(time.Second)
			s.put(t, c, 1, x, "new")
		}
		requireCode(t, pb.Code_CODE_SNAPSHOT_TOO_OLD, ask(t, server, snapshotRequest(old, x)))
		requireValue(t, "new", ask(t, server, snapshotRequest(c.newTimestamp(), x)))
	})
}

// anyReplicaRequest returns a stale read that any replica may serve.
func anyReplicaRequest(ts txn.Timestamp, oids ...string) *pb.Request {
	request := snapshotRequest(ts, oids...)
	request.GetSnapshot().Anywhere = true
	return request
}

// A backup serves a snapshot once its timestamp is resolved, even without a primary, and redirects to the primary
// before that. Neither needs a replication round.
func TestBackupsServeResolvedSnapshots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 3, nil)
		defer c.close()
		group, backup, s := c.shards[1].group, c.shards[1].servers[2], &sequence{}
		s.put(t, c, 1, "a", "1")
		old := s.put(t, c, 1, "b", "2")
		page := scanRequest(&pb.ScanRequest{Timestamp: uint64(old), Anywhere: true, Limit: 1})
		for _, request := range []*pb.Request{anyReplicaRequest(old, "b"), page} {
			refusal := requireCode(t, pb.Code_CODE_NOT_PRIMARY, ask(t, backup, request))
			require.Equal(t, "shard-1.replica-1:1", refusal.GetPrimaryAddress())
		}
		requireValue(t, "2", ask(t, c.shards[1].primary(), anyReplicaRequest(old, "b")))

		group.elect(group.members[1])
		s.put(t, c, 1, "b", "3")
		for _, m := range group.members {
			m.hold(true, true)
		}
		asked := c.refreshCount()
		for _, server := range c.shards[1].servers {
			requireValue(t, "2", ask(t, server, anyReplicaRequest(old, "b")))
			require.True(t, requirePage(t, ask(t, server, page), "a").GetMore())
			requireCode(t, pb.Code_CODE_NOT_PRIMARY, ask(t, c.shards[1].servers[0], snapshotRequest(old, "b")))
		}
		requireCode(t, pb.Code_CODE_NOT_PRIMARY, ask(t, backup, anyReplicaRequest(c.newTimestamp(), "b")))
		require.Equal(t, asked, c.refreshCount(), "no request goes to the coordinator")
		requireCode(t, pb.Code_CODE_INVALID_ARGUMENT, ask(t, backup, anyReplicaRequest(old)))
	})
}

// TestAnyReplicaReadsTheSame mixes slow writers, lagging backups and view changes with stale reads at all replicas.
// Each read must return the final value at its timestamp. If a rule is disabled, some read must fail that check.
func TestAnyReplicaReadsTheSame(t *testing.T) {
	for name, omitted := range map[string]omit.Set{
		"with all rules": "", "not resolved that far": omit.Of("history.RuleResolved"),
		"a prepared transaction below": omit.Of("history.RuleResolvedBelowPrepared"), "below the horizon": omit.Of("history.RuleSnapshotHorizon"),
	} {
		t.Run(name, func(t *testing.T) {
			seeds := testutil.Size(12, 60)
			if omitted != "" {
				testutil.SkipUnlessMutants(t)
				seeds = 60
			}
			answers, wrong := 0, ""
			for seed := range uint64(seeds) {
				synctest.Test(t, func(t *testing.T) {
					w := newStaleReadWorkload(t, seed, omitted)
					defer w.cluster.close()
					for range 400 {
						w.step()
					}
					answers += w.atBackups
					if found := w.wrong(); found != "" {
						wrong = fmt.Sprintf("seed %d: %s", seed, found)
					}
				})
			}
			t.Log(answers, wrong)
			require.Greater(t, answers, 1000*seeds/60)
			require.Equal(t, omitted == "", wrong == "", wrong)
		})
	}
}

// staleReadWorkload is a shard with writers and readers.
type staleReadWorkload struct {
	t         *testing.T
	cluster   *cluster
	random    *rand.Rand
	sequence  sequence
	slow      []*txn.Transaction // not sent yet
	prepared  []*txn.Transaction
	committed []*txn.Transaction
	seen      []observedRead
	atBackups int
}

type observedRead struct {
	ts         txn.Timestamp
	oid, value string
	server     int
}

func newStaleReadWorkload(t *testing.T, seed uint64, omitted omit.Set) *staleReadWorkload {
	return &staleReadWorkload{t: t, random: rand.New(rand.NewPCG(seed, 1)), cluster: newCluster(t, 1, 3, func(o *Options) {
		o.terminateEarlyAfter, o.HandBackAfter = -1, time.Millisecond
		omitted.Apply(o)
		o.ThresholdLag, o.VersionHorizonLag, o.RecordHorizonLag, o.AdvanceInterval = 50*time.Millisecond, 200*time.Millisecond, 20*time.Second, 5*time.Millisecond
	})}
}

// take removes a random transaction from a list.
func (w *staleReadWorkload) take(from *[]*txn.Transaction) *txn.Transaction {
	i := w.random.IntN(len(*from))
	taken := (*from)[i]
	(*from)[i] = (*from)[len(*from)-1]
	*from = (*from)[:len(*from)-1]
	return taken
}

func (w *staleReadWorkload) step() {
	group, servers := w.cluster.shards[1].group, w.cluster.shards[1].servers
	oid := fmt.Sprint("object ", w.random.IntN(3))
	switch n := w.random.IntN(20); {
	case n < 5:
		participants := []txn.ShardID{1}
		if w.random.IntN(3) == 0 {
			participants = []txn.ShardID{1, 2}
		}
		w.slow = append(w.slow, w.sequence.transaction(w.cluster.newTimestamp(), participants, fmt.Sprint(w.sequence.last), oid))
	case n < 9 && len(w.slow) > 0:
		w.write(w.take(&w.slow))
	case n < 11 && len(w.prepared) > 0:
		decided := w.take(&w.prepared)
		requireStatus(w.t, txn.StatusCommitted, txn.ReasonNone, ask(w.t, w.cluster.shards[1].primary(), commitRequest(decided.Attempt)))
		w.committed = append(w.committed, decided)
	case n == 11:
		group.members[w.random.IntN(3)].lag()
		group.elect(group.members[w.random.IntN(3)])
	case n == 12:
		for _, m := range group.members {
			group.mu.Lock()
			m.lagging = false
			group.mu.Unlock()
			group.do(func() { m.catchUp() })
		}
	case n < 16:
		time.Sleep(time.Duration(w.random.IntN(20)) * time.Millisecond)
	default:
		w.read(servers, w.cluster.newTimestamp().Before(w.random.Uint64N(300)), oid)
	}
}

func (w *staleReadWorkload) write(t *txn.Transaction) {
	request := onePhaseRequest(t)
	if !t.OnePhase() {
		request = prepareRequest(t)
	}
	switch txn.Status(ask(w.t, w.cluster.shards[1].primary(), request).GetVerdict().GetStatus()) {
	case txn.StatusCommitted:
		w.committed = append(w.committed, t)
	case txn.StatusPrepared:
		w.prepared = append(w.prepared, t)
	default:
	}
}

func (w *staleReadWorkload) read(servers []*Server, ts txn.Timestamp, oid string) {
	server := w.random.IntN(3)
	response := ask(w.t, servers[server], anyReplicaRequest(ts, oid))
	if w.random.IntN(2) == 0 {
		response = ask(w.t, servers[server], scanRequest(&pb.ScanRequest{Timestamp: uint64(ts), From: []byte(oid), To: []byte(oid + "\x00"), Anywhere: true}))
	}
	if response.GetError() != nil {
		return
	}
	if servers[server] != w.cluster.shards[1].primary() {
		w.atBackups++
	}
	found := observedRead{ts: ts, oid: oid, server: server}
	if response.GetScan() == nil {
		found.value = string(requireOne(w.t, response).GetValue())
	} else if entries := entriesOf(w.t, response); len(entries) > 0 {
		found.value = string(entries[0].Value)
	}
	w.seen = append(w.seen, found)
}

// wrong describes a read that did not return the value at its timestamp, or returns "".
func (w *staleReadWorkload) wrong() string {
	for _, read := range w.seen {
		want, newest := "", txn.Timestamp(0)
		for _, t := range w.committed {
			if t.TS <= read.ts && t.TS > newest && t.Writes[0].OID == read.oid {
				want, newest = string(t.Writes[0].Value), t.TS
			}
		}
		if read.value != want {
			return fmt.Sprintf("replica %d returned %q for %s as of %d, and it was %q", read.server+1, read.value, read.oid, read.ts, want)
		}
	}
	return ""
}

// Without a timestamp from the coordinator, a read fails rather than return a value that may have expired.
func TestOnlyAReadNearAnExpiryNeedsTheCoordinator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, nil)
		defer c.close()
		server, s, x := c.shards[1].primary(), &sequence{}, c.key(1, 0)
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, server, onePhaseRequest(s.writing(c, txn.WriteEntry{OID: x, Kind: txn.Put, Lasts: 10_000}))))
		read := func() *pb.Response { return ask(t, server, readRequest(pb.ReadMode_READ_MODE_LATEST, x)) }
		c.setCoordinatorErr(errors.New("no primary"))
		require.True(t, read().GetRead().GetValues()[0].GetPresent())
		time.Sleep(11 * time.Second)
		requireCode(t, pb.Code_CODE_UNAVAILABLE, read())
		requireNoCoordinatorWaits(t, server)
	})
}

// The primary may be replaced after the read barrier, and its successor may renew the key. So the read reports the key
// as expired only after a second barrier.
func TestExpiryCheckRepeatsReadBarrier(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, nil)
		defer c.close()
		server, s, x := c.shards[1].primary(), &sequence{}, c.key(1, 0)
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, server, onePhaseRequest(s.writing(c, txn.WriteEntry{OID: x, Kind: txn.Put, Lasts: 100}))))
		time.Sleep(200 * time.Millisecond)
		primary := c.shards[1].group.members[0]
		primary.hold(false, true)
		read := begin(server, readRequest(pb.ReadMode_READ_MODE_LATEST, x), time.Time{})
		synctest.Wait()
		primary.group.mu.Lock()
		first := primary.barriers[0]
		primary.barriers = nil
		primary.group.mu.Unlock()
		first()
		require.False(t, read.done(), "the read needs a second barrier")
		primary.release()
		require.False(t, read.await(t).GetRead().GetValues()[0].GetPresent())
	})
}
