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

// The tests in this file use default options, and the numbers of docs/TRANSACTIONS.md as literals.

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
			require.Equal(t, len(oids), len(ask(t, server, snapshotRequest(c.stamp(), oids...)).GetSnapshot().GetValues()))
			refusal := ask(t, server, snapshotRequest(c.stamp(), append(oids, "small")...)).GetError()
			require.Equal(t, pb.Code_CODE_LIMIT, refusal.GetCode())
			require.Equal(t, []uint64{limit, limit + 1}, []uint64{refusal.GetLimit(), refusal.GetActual()})
		}
	})
}

func TestLimitOfBytesInAPage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, newest)
		defer c.close()
		server, s := c.shards[1].primary(), &sequence{}
		s.put(t, c, 1, "a", strings.Repeat("x", 1<<20-len("ab")))
		s.put(t, c, 1, "b", "")
		require.False(t, requirePage(t, ask(t, server, scanRequest(&pb.ScanRequest{Timestamp: uint64(c.stamp())})), "a", "b").GetMore())
		s.put(t, c, 1, "b", "x")
		require.True(t, requirePage(t, ask(t, server, scanRequest(&pb.ScanRequest{Timestamp: uint64(c.stamp())})), "a").GetMore())
	})
}

// Each age has two bounds. The shortest occurs on a busy shard whose coordinator has reserved timestamps 3 s ahead, the most that it
// does. The longest occurs on an idle shard, which lags by up to an eighth more. PeriodicMarks is off: with it, a late
// transaction needs a further attempt much sooner.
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
		{"transaction", commits, 57, true, true},
		{"transaction", commits, 60, true, false},
		{"transaction", commits, 70, false, false},
		{"view", reads, 117, true, true},
		{"view", reads, 120, true, false},
		{"view", reads, 140, false, false},
		{"outcome", remembers, 597, true, true},
		{"outcome", remembers, 600, true, false},
		{"outcome", remembers, 680, false, false},
	} {
		t.Run(fmt.Sprintf("%s after %d s", test.name, test.seconds), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 1, 1, nil)
				defer c.close()
				server, s := c.shards[1].primary(), &sequence{}
				done, late := s.transaction(c.stamp(), []txn.ShardID{1}, "", "done"), s.transaction(c.stamp(), []txn.ShardID{1}, "", "late")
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
			server, abandoned := c.shards[1].primary(), (&sequence{}).transaction(c.stamp(), []txn.ShardID{1, 2}, "", c.key(1, 0))
			request := prepareRequest(abandoned)
			request.GetPrepareTxn().WholeBytes = bytes
			requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, server, request))
			pass(limit - time.Millisecond)
			require.True(t, holds(server, abandoned.Attempt), "%d bytes", bytes)
			pass(2*DefaultScanInterval + time.Millisecond)
			require.False(t, holds(server, abandoned.Attempt), "%d bytes", bytes)
		})
	}
}

// A function that was too slow four times is waited for, but for at most a second.
func TestLimitOfWaitingForASlowFunction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, nil)
		defer c.close()
		server := c.shards[1].primary()
		slow := locked(server, func() *place {
			p := server.claims.enter(1, []want{{oid: "x", writes: true}})
			p.late, p.took = 4, 900*time.Millisecond
			server.claims.hold(p)
			server.claims.keep(p)
			return p
		})
		pass(time.Second - time.Millisecond)
		require.True(t, locked(server, func() bool { return slow.holds }))
		pass(time.Millisecond)
		require.False(t, locked(server, func() bool { return slow.holds }))
	})
}
