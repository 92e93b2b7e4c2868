package shardserver

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// The tests in this file use default options, and the numbers of docs/guide/TRANSACTIONS.md as literals.

func TestLimitsOfARead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, nil)
		defer c.close()
		server, s := c.shards[1].primary(), &sequence{}
		s.put(t, c, 1, "large", strings.Repeat("x", 1<<20))
		s.put(t, c, 1, "small", "x")
		for limit, oids := range map[uint64][]string{
			10_000:   slices.Repeat([]string{"small"}, 10_000),
			16 << 20: slices.Repeat([]string{"large"}, 16),
		} {
			require.Equal(t, len(oids), len(ask(t, server, snapshotRequest(c.newTimestamp(), oids...)).GetSnapshot().GetValues()))
			refusal := ask(t, server, snapshotRequest(c.newTimestamp(), append(oids, "small")...)).GetError()
			require.Equal(t, pb.Code_CODE_LIMIT, refusal.GetCode())
			require.Equal(t, []uint64{limit, limit + 1}, []uint64{refusal.GetLimit(), refusal.GetActual()})
		}
	})
}

func TestLimitOfBytesInAPage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, nil)
		defer c.close()
		server, s := c.shards[1].primary(), &sequence{}
		s.put(t, c, 1, "a", strings.Repeat("x", 1<<20-len("ab")))
		s.put(t, c, 1, "b", "")
		require.False(t, requirePage(t, ask(t, server, scanRequest(&pb.ScanRequest{Timestamp: uint64(c.newTimestamp())})), "a", "b").GetMore())
		s.put(t, c, 1, "b", "x")
		require.True(t, requirePage(t, ask(t, server, scanRequest(&pb.ScanRequest{Timestamp: uint64(c.newTimestamp())})), "a").GetMore())
	})
}

// Each age has two bounds. The shortest occurs on a busy shard, and holds although the coordinator has reserved
// timestamps 3 s ahead, the most that it does. The longest occurs on an idle shard, which lags by up to an eighth more.
// PeriodicMarks is off: with it, a late transaction needs a further attempt much sooner.
func TestLimitsOfAge(t *testing.T) {
	// A probe reports whether the shard still serves a timestamp. done was committed at that timestamp, and late was never sent.
	type probe func(t *testing.T, server *Server, done, late *txn.Transaction) bool
	commits := func(t *testing.T, server *Server, _, late *txn.Transaction) bool {
		return ask(t, server, onePhaseRequest(late)).GetVerdict().GetStatus() == pb.Status_STATUS_COMMITTED
	}
	reads := func(t *testing.T, server *Server, done, _ *txn.Transaction) bool {
		return ask(t, server, snapshotRequest(done.TS, "done")).GetError().GetCode() != pb.Code_CODE_SNAPSHOT_TOO_OLD
	}
	remembers := func(t *testing.T, server *Server, done, _ *txn.Transaction) bool {
		return ask(t, server, fenceRequest(done.Attempt)).GetVerdict().GetStatus() == pb.Status_STATUS_COMMITTED
	}
	for _, test := range []struct {
		name         string
		probe        probe
		seconds      int
		busy, served bool
	}{
		{"transaction", commits, 59, true, true},
		{"transaction", commits, 60, true, false},
		{"transaction", commits, 70, false, false},
		{"view", reads, 120, true, true},
		{"view", reads, 121, true, false},
		{"view", reads, 140, false, false},
		{"outcome", remembers, 599, true, true},
		{"outcome", remembers, 600, true, false},
		{"outcome", remembers, 680, false, false},
	} {
		t.Run(fmt.Sprintf("%s after %d s", test.name, test.seconds), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 1, 1, nil)
				defer c.close()
				server, s := c.shards[1].primary(), &sequence{}
				done, late := s.transaction(c.newTimestamp(), []txn.ShardID{1}, "", "done"), s.transaction(c.newTimestamp(), []txn.ShardID{1}, "", "late")
				requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, server, onePhaseRequest(done)))
				for range test.seconds {
					if test.busy {
						s.put(t, c, 1, "busy", "")
						c.mu.Lock()
						c.bound = txn.TimestampAt(uint64(time.Now().Add(time.Second + 3*time.Second).UnixMilli())) // as of the end of this step
						c.mu.Unlock()
					}
					pass(time.Second)
				}
				require.Equal(t, test.served, test.probe(t, server, done, late))
			})
		})
	}
}

func TestLimitOfWaitingForADeadClient(t *testing.T) {
	for bytes, limit := range map[uint64]time.Duration{0: 2 * time.Second, 16 << 20: 6 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 2, 1, nil)
			defer c.close()
			server, abandoned := c.shards[1].primary(), (&sequence{}).transaction(c.newTimestamp(), []txn.ShardID{1, 2}, "", c.key(1, 0))
			request := prepareRequest(abandoned)
			request.GetPrepareTxn().WholeBytes = bytes
			requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, server, request))
			pass(limit - time.Millisecond)
			require.True(t, isPreparedAt(server, abandoned.Attempt), "%d bytes", bytes)
			pass(2*defaultScanInterval + time.Millisecond)
			require.False(t, isPreparedAt(server, abandoned.Attempt), "%d bytes", bytes)
		})
	}
}

func TestRequestBytesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, func(o *Options) { o.underWayBytesMax = 64 << 10 })
		defer c.close()
		server, member, s := c.shards[1].primary(), c.shards[1].group.members[0], &sequence{}
		member.hold(true, false)
		var writes []*pending
		refused := 0
		for i := range 20 {
			writer := s.transaction(c.newTimestamp(), []txn.ShardID{1}, strings.Repeat("v", 8<<10), c.key(1, i))
			write := begin(server, onePhaseRequest(writer), time.Time{})
			if write.done() {
				requireCode(t, pb.Code_CODE_OVERLOADED, write.await(t))
				refused++
				continue
			}
			writes = append(writes, write)
		}
		require.Len(t, writes, 7)
		require.Equal(t, 13, refused)
		require.LessOrEqual(t, requestBytesOf(server), int64(64<<10))
		member.release()
		for _, write := range writes {
			requireStatus(t, txn.StatusCommitted, txn.ReasonNone, write.await(t))
		}
		require.Zero(t, requestBytesOf(server))
		s.put(t, c, 1, c.key(1, 0), "capacity is available again")
	})
}

func TestWaitsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 1, func(o *Options) { o.waitsMax = 3; o.terminateEarlyAfter = -1; o.readWait = time.Hour })
		defer c.close()
		server, x, s := c.shards[1].primary(), c.key(1, 0), &sequence{}
		writer := s.transaction(c.newTimestamp(), []txn.ShardID{1, 2}, "new", x)
		requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, server, prepareRequest(writer)))
		var reads []*pending
		for _, request := range everyRead(c, x) {
			reads = append(reads, begin(server, request, time.Time{}))
			require.False(t, reads[len(reads)-1].done())
		}
		for _, request := range everyRead(c, x) {
			refusal := requireCode(t, pb.Code_CODE_OVERLOADED, ask(t, server, request))
			require.Contains(t, refusal.GetMessage(), "3 requests wait for transactions to be decided")
		}
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, server, commitRequest(writer.Attempt)))
		for _, read := range reads {
			requireValue(t, "new", read.await(t))
		}
	})
}

func TestInFlightIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, func(o *Options) { o.InFlightMax = 2 })
		defer c.close()
		server, member, s := c.shards[1].primary(), c.shards[1].group.members[0], &sequence{}
		member.hold(true, false)
		var writes []*pending
		for i := range 2 {
			writer := s.transaction(c.newTimestamp(), []txn.ShardID{1}, "new", c.key(1, i))
			writes = append(writes, begin(server, onePhaseRequest(writer), time.Time{}))
			require.False(t, writes[i].done())
		}
		third := s.transaction(c.newTimestamp(), []txn.ShardID{1}, "new", c.key(1, 2))
		requireCode(t, pb.Code_CODE_OVERLOADED, ask(t, server, onePhaseRequest(third)))
		member.release()
		for _, write := range writes {
			requireStatus(t, txn.StatusCommitted, txn.ReasonNone, write.await(t))
		}
		third.TS = c.newTimestamp()
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, server, onePhaseRequest(third)))
	})
}

func TestReplyBytesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, func(o *Options) { o.replyBytesMax = 10 })
		defer c.close()
		server, x, y, s := c.shards[1].primary(), c.key(1, 0), c.key(1, 1), &sequence{}
		s.put(t, c, 1, x, "sixsix")
		s.put(t, c, 1, y, "four")
		for _, request := range []*pb.Request{
			readRequest(updateMode, x, y, x), readRequest(latestMode, x, x), snapshotRequest(c.newTimestamp(), x, x),
		} {
			refusal := requireCode(t, pb.Code_CODE_LIMIT, ask(t, server, request))
			require.Equal(t, uint64(10), refusal.GetLimit())
			require.Greater(t, refusal.GetActual(), uint64(10))
		}
		require.Nil(t, ask(t, server, readRequest(updateMode, x, y)).GetError())
	})
}

func TestOptionsAreChecked(t *testing.T) {
	good := Options{Shard: 1, Replica: 1, Router: &cluster{}}
	require.NoError(t, good.Validate())
	for name, change := range map[string]func(*Options){
		"shard":         func(o *Options) { o.Shard = 0 },
		"replica":       func(o *Options) { o.Replica = 0 },
		"router":        func(o *Options) { o.Router = nil },
		"version lag":   func(o *Options) { o.ThresholdLag, o.VersionHorizonLag = time.Minute, time.Second },
		"record lag":    func(o *Options) { o.RecordHorizonLag = time.Second },
		"in-doubt age":  func(o *Options) { o.InDoubtAge = -1 },
		"read wait":     func(o *Options) { o.readWait = -1 },
		"scan":          func(o *Options) { o.scanInterval = -1 },
		"terminations":  func(o *Options) { o.TerminationsMax = -1 },
		"bytes":         func(o *Options) { o.underWayBytesMax = -1 },
		"waits":         func(o *Options) { o.waitsMax = -1 },
		"memory":        func(o *Options) { o.MemoryMax = -1 },
		"history's own": func(o *Options) { o.PreparedMax = -1 },
	} {
		invalid := good
		change(&invalid)
		_, err := New(invalid)
		require.ErrorIs(t, err, errOptions, name)
	}
}

// Without periodic marks, the primary raises the threshold with the horizon. The history grows back when the overwrites end.
func TestHistoryIsShortenedAndGrowsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const most, size = 100 << 10, 10 << 10
		c := newCluster(t, 1, 1, func(o *Options) { o.MemoryMax = most })
		defer c.close()
		server, s := c.shards[1].primary(), &sequence{}
		run := func(seconds int, value string) map[string]uint64 {
			for range seconds {
				write := s.transaction(c.newTimestamp(), []txn.ShardID{1}, value, c.key(1, 0))
				requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, server, onePhaseRequest(write)))
				pass(time.Second)
			}
			status := &pb.ReplicaStatus{}
			server.Describe(status, false)
			return status.Counters
		}
		counters := run(30, string(make([]byte, size)))
		require.InDelta(t, most, counters["memory_bytes"], size)
		require.InDelta(t, size, counters["data_bytes"], 500)
		require.EqualValues(t, 1, counters["history_shortened"])
		require.InDelta(t, 9000, counters["history_milliseconds"], 1500)
		counters = run(150, "small")
		require.Zero(t, counters["history_shortened"])
		require.InDelta(t, 120_000, counters["history_milliseconds"], 5000)
		require.InDelta(t, 600_000, counters["outcomes_milliseconds"], 5000)
		require.NotZero(t, counters["decision_bytes"])
	})
}

// A shard at its memory limit refuses writes that need more, and reports the numbers. It still serves reads, deletes
// and overwrites, reports earlier decisions, and finishes prepared transactions. Once keys are deleted, it
// accepts all writes again.
func TestMemoryIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const most = 200 << 10
		c := newCluster(t, 2, 1, func(o *Options) { o.MemoryMax = most })
		defer c.close()
		server, s, value := c.shards[1].primary(), &sequence{}, string(make([]byte, 10<<10))
		write := func(oid, value string) *pb.Response {
			return ask(t, server, onePhaseRequest(s.transaction(c.newTimestamp(), []txn.ShardID{1}, value, oid)))
		}
		waiting := s.transaction(c.newTimestamp(), []txn.ShardID{1, 2}, value, c.key(1, 100))
		requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, server, prepareRequest(waiting)))
		decided := s.transaction(c.newTimestamp(), []txn.ShardID{1}, value, c.key(1, 0))
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, server, onePhaseRequest(decided)))
		objects, response := 1, write(c.key(1, 1), value)
		for ; response.GetVerdict() != nil; response = write(c.key(1, objects), value) {
			objects++
			require.Less(t, objects, 30)
		}
		require.Greater(t, objects, 15)
		refusal := requireCode(t, pb.Code_CODE_LIMIT, response)
		require.Equal(t, txn.ShardMemory, refusal.GetLimitName())
		require.Equal(t, uint64(most), refusal.GetLimit())
		require.Greater(t, refusal.GetActual(), uint64(most))
		requireCode(t, pb.Code_CODE_LIMIT, ask(t, server, prepareRequest(s.transaction(c.newTimestamp(), []txn.ShardID{1, 2}, value, "new"+c.key(1, 0)))))

		status := &pb.ReplicaStatus{}
		server.Describe(status, false)
		require.InDelta(t, most, status.Counters["memory_bytes"], 11<<10)
		require.Equal(t, uint64(most), status.Counters["memory_max_bytes"])

		require.Equal(t, value, string(requireOne(t, ask(t, server, readRequest(latestMode, c.key(1, 0)))).GetValue()))
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, server, fenceRequest(decided.Attempt)))
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, server, commitRequest(waiting.Attempt)))
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, write(c.key(1, 1), value))
		for i := range 8 {
			gone := s.transaction(c.newTimestamp(), []txn.ShardID{1}, "", c.key(1, i))
			gone.Writes[0] = txn.WriteEntry{OID: c.key(1, i), Kind: txn.Delete}
			requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, server, onePhaseRequest(gone)))
		}
		for i := range 5 {
			requireStatus(t, txn.StatusCommitted, txn.ReasonNone, write(c.key(1, objects+i), value))
		}
	})
}
