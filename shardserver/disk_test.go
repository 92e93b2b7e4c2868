package shardserver

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/parts/health/diskwatch"
	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/parts/rows"
	"github.com/viewline/viewline/internal/parts/rows/memrows"
	"github.com/viewline/viewline/internal/parts/rows/rowfiles"
	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

const spillMemory = 16 << 10

// spillingShard is a real group whose replicas have little memory.
type spillingShard struct {
	*realShard
	cluster  *cluster
	sequence sequence
	value    string
}

func newSpillingShard(t *testing.T, omitted omit.Set, diskOf func(replica int) rowfiles.Disk) *spillingShard {
	s := &spillingShard{value: strings.Repeat("v", 1000)}
	s.cluster, s.realShard = newReal(t, func(o *Options) {
		if o.Shard == 1 {
			o.MemoryMax, o.Backlog = spillMemory, new(diskwatch.Backlog)
			omitted.Apply(o)
			o.Disk, o.ThresholdLag, o.VersionHorizonLag = new(diskOf(int(o.Replica))), 8*time.Second, 8*time.Second
		}
	})
	t.Cleanup(func() { s.close(t, s.cluster) })
	pass(time.Second)
	return s
}

func (s *spillingShard) key(n int) string { return s.cluster.key(1, n) }

// write sends a write until the shard no longer slows it.
func (s *spillingShard) write(t *testing.T, n int, kind txn.WriteKind, value string) *pb.Response {
	for range 100 {
		one := s.sequence.transaction(s.cluster.newTimestamp(), []txn.ShardID{1}, value, s.key(n))
		one.Writes[0].Kind = kind
		if response := ask(t, s.leader(), onePhaseRequest(one)); response.GetError().GetCode() != pb.Code_CODE_OVERLOADED {
			return response
		}
		pass(100 * time.Millisecond)
	}
	require.FailNow(t, "a write was slowed for ten seconds")
	return nil
}

func (s *spillingShard) fill(t *testing.T, keys int) {
	for n := range keys {
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, s.write(t, n, txn.Put, s.value))
	}
}

func statusOf(server *Server) *pb.ReplicaStatus {
	status := &pb.ReplicaStatus{}
	server.Describe(status, true)
	return status
}

func TestAShardSpillsAndFreesItsDiskAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var full atomic.Bool
		disk := rowfiles.Disk{Engine: memrows.Engine{}, Claim: func(rows.Claim) rows.Room {
			if full.Load() {
				return rows.Room{Own: rows.DiskFull, IfSpilled: rows.DiskFull}
			}
			return rows.Room{Own: rows.DiskAvailable, IfSpilled: rows.DiskAvailable}
		}}
		s := newSpillingShard(t, "", func(int) rowfiles.Disk { return disk })
		s.fill(t, 60)
		require.Positive(t, statusOf(s.leader()).GetCounters()["writes_slowed"])
		require.Less(t, statusOf(s.leader()).GetCounters()["memory_bytes"], uint64(spillMemory+2000))
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, s.write(t, 0, txn.Append, "!"))
		requireValue(t, s.value+"!", ask(t, s.leader(), readRequest(updateMode, s.key(0))))

		full.Store(true)
		pass(2 * time.Second)
		require.Equal(t, txn.ShardDisk, requireCode(t, pb.Code_CODE_LIMIT, s.write(t, 60, txn.Put, "1")).GetLimitName())
		for n := 1; n < 60; n++ {
			requireValue(t, s.value, ask(t, s.leader(), readRequest(updateMode, s.key(n))))
			requireStatus(t, txn.StatusCommitted, txn.ReasonNone, s.write(t, n, txn.Delete, ""))
		}
		pass(20 * time.Second)
		for _, server := range s.servers {
			require.EqualValues(t, 1, statusOf(server).GetCounters()["disk_rows"])
		}
	})
}

func TestAWriteLargerThanTheMemoryCommits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSpillingShard(t, "", func(int) rowfiles.Disk { return rowfiles.Disk{Engine: memrows.Engine{}} })
		s.value = strings.Repeat("v", 4*spillMemory)
		s.fill(t, 3)
		requireValue(t, s.value, ask(t, s.leader(), readRequest(updateMode, s.key(0))))
	})
}

func TestAFoldMayOutlastItsRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var slow atomic.Int32
		s := newSpillingShard(t, "", func(replica int) rowfiles.Disk {
			return rowfiles.Disk{Engine: memrows.Engine{BeforeIngest: func() error {
				if slow.CompareAndSwap(int32(replica), 0) {
					time.Sleep(foldTimeout + time.Second)
				}
				return nil
			}}}
		})
		backup := s.servers[s.leader().options.Replica%3]
		slow.Store(int32(backup.options.Replica))
		s.fill(t, 30)
		pass(foldTimeout + 20*time.Second)
		require.Zero(t, slow.Load(), "no fold began")
		require.Zero(t, inStep(backup, func() time.Time { return backup.disk.retryAt }), "the fold counted as failed")
		require.Positive(t, statusOf(backup).GetCounters()["disk_rows"])
	})
}

func TestHotKeysDoNotWaitForTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var delay atomic.Int64
		s := newSpillingShard(t, "", func(int) rowfiles.Disk {
			return rowfiles.Disk{Engine: memrows.Engine{BeforeRead: func(string) error {
				time.Sleep(time.Duration(delay.Load()))
				return nil
			}}}
		})
		s.fill(t, 40)
		pass(20 * time.Second)
		requireValue(t, s.value, ask(t, s.leader(), readRequest(updateMode, s.key(0))))
		delay.Store(int64(20 * time.Millisecond))
		start, cold := time.Now(), []*pending{}
		for n := 1; n < 20; n++ {
			cold = append(cold, begin(s.leader(), readRequest(updateMode, s.key(n)), time.Time{}))
		}
		requireValue(t, s.value, ask(t, s.leader(), readRequest(updateMode, s.key(0))))
		require.Zero(t, time.Since(start))
		for _, read := range cold {
			requireValue(t, s.value, read.await(t))
		}
		require.Less(t, time.Since(start), 40*time.Millisecond, "cold reads overlap")
	})
}

func readADamagedRow(t *testing.T, c *cluster) string {
	damage, failed := errors.New("bad block"), make(chan error, 3)
	s := newSpillingShard(t, omit.From(&c.shards[1].primary().options), func(int) rowfiles.Disk {
		return rowfiles.Disk{Failed: func(err error) { failed <- err }, Engine: memrows.Engine{BeforeRead: func(key string) error {
			if key == rows.Data.Key(c.key(1, 0)) {
				return damage
			}
			return nil
		}}}
	})
	s.fill(t, 30)
	create := s.sequence.transaction(s.cluster.newTimestamp(), []txn.ShardID{1}, "new", s.key(0))
	create.Conditions = []txn.Condition{{OID: s.key(0)}}
	s.leader().SetMemoryMax(0)
	before := countersOf(s.leader()).committed
	response := ask(t, s.leader(), onePhaseRequest(create))
	if pass(time.Second); response.GetError() == nil || countersOf(s.leader()).committed != before {
		return "a key that cannot be read was overwritten as absent"
	}
	require.ErrorIs(t, <-failed, damage)
	require.Empty(t, failed)
	requireCode(t, pb.Code_CODE_UNAVAILABLE, ask(t, s.leader(), readRequest(updateMode, s.key(1))))
	return ""
}

func applyDuringASlowFold(t *testing.T, c *cluster) string {
	var slow atomic.Int32
	resume := make(chan struct{})
	defer close(resume)
	s := newSpillingShard(t, omit.From(&c.shards[1].primary().options), func(replica int) rowfiles.Disk {
		return rowfiles.Disk{Engine: memrows.Engine{BeforeIngest: func() error {
			if int(slow.Load()) == replica {
				<-resume
			}
			return nil
		}}}
	})
	backup := int32(s.leader().options.Replica)%3 + 1
	slow.Store(backup)
	s.fill(t, 80)
	if bytes := statusOf(s.servers[backup-1]).GetCounters()["unfolded_bytes"]; bytes > 2*spillMemory {
		return fmt.Sprintf("a backup holds %d bytes of rows", bytes)
	}
	return ""
}

// BenchmarkHotKeysOnASlowDisk updates one key, alternately alone and beside 32 callers whose reads take the disk 20 ms.
func BenchmarkHotKeysOnASlowDisk(b *testing.B) {
	c := &cluster{t: b, shards: map[txn.ShardID]*shard{}, slots: placement.Even([]uint32{1})}
	c.start(1, 1, func(o *Options) {
		o.Disk = &rowfiles.Disk{Engine: memrows.Engine{BeforeRead: func(string) error {
			time.Sleep(20 * time.Millisecond)
			return nil
		}}}
	})
	defer c.close()
	server, ids := c.shards[1].primary(), &sequence{}
	c.shards[1].group.change(c.shards[1].group.members[0])
	testutil.Within(b, func() bool { return statusOf(server).GetServing() }, time.Minute, time.Millisecond)
	server.loop.Step(server.disk.createStore)
	for statusOf(server).GetCounters()["spilled"] == 0 {
		new(fileCheckpoint).next(b, server)
	}
	var latencies [2][]time.Duration
	var coldKeys atomic.Int64
	for turn := range 12 {
		side, end := (turn+1)/2%2, time.Now().Add(2*time.Second)
		var readers sync.WaitGroup
		for range 32 * side {
			readers.Go(func() {
				for done := make(chan bool, 1); time.Now().Before(end); <-done {
					server.Handle(readRequest(updateMode, fmt.Sprint(coldKeys.Add(1))), end, func(*pb.Response) { done <- true })
				}
			})
		}
		for began := time.Now(); began.Before(end); began = time.Now() {
			_, err := increment(c, ids, "hot")
			require.NoError(b, err)
			latencies[side] = append(latencies[side], time.Since(began))
			time.Sleep(time.Millisecond) // so that a stall of the event loop affects many samples
		}
		readers.Wait()
	}
	for side, name := range []string{"p99-µs-alone", "p99-µs-with-cold-reads"} {
		slices.Sort(latencies[side])
		b.ReportMetric(float64(latencies[side][len(latencies[side])*99/100].Microseconds()), name)
	}
}

func TestAWarmedReadIsNoCacheHit(t *testing.T) {
	var d diskDriver
	for _, c := range []struct{ hits, misses, want uint64 }{{0, 1, 0}, {1, 1, 0}, {3, 1, 2}, {3, 2, 2}, {5, 2, 3}} {
		d.updateStats(rowfiles.Stats{CacheHits: c.hits, CacheMisses: c.misses})
		require.Equal(t, c.want, d.stats.CacheHits, c)
	}
}
