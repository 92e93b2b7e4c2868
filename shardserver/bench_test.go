package shardserver

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/parts/wire"
	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

// newBenchmarkShard returns one shard on a fake group that costs almost nothing, in real time.
func newBenchmarkShard(b *testing.B) (*cluster, *Server) {
	ahead := txn.TimestampAt(uint64(time.Now().Add(time.Hour).UnixMilli())) // so that the bound is never requested
	c := &cluster{t: b, shards: map[txn.ShardID]*shard{}, slots: placement.Even([]uint32{1}), bound: ahead}
	c.start(1, 1, func(o *Options) {
		o.ThresholdLag, o.VersionHorizonLag = 2*time.Hour, 2*time.Hour
		o.RecordHorizonLag = 2 * time.Hour
		o.AdvanceInterval = time.Hour
	})
	b.Cleanup(c.close)
	c.shards[1].group.change(c.shards[1].group.members[0])
	server := c.shards[1].servers[0]
	testutil.Within(b, func() bool {
		status := &pb.ReplicaStatus{}
		server.Describe(status, true)
		return status.GetServing()
	}, 10*time.Second, time.Millisecond)
	return c, server
}

func BenchmarkUpdateRead(b *testing.B) {
	_, server := newBenchmarkShard(b)
	request := readRequest(updateMode, "object-1", "object-2")
	b.ReportAllocs()
	for b.Loop() {
		server.Handle(request, time.Time{}, func(*pb.Response) {})
	}
}

func BenchmarkSnapshotRead(b *testing.B) {
	c, server := newBenchmarkShard(b)
	request := snapshotRequest(c.newTimestamp(), "object-1")
	b.ReportAllocs()
	for b.Loop() {
		server.Handle(request, time.Time{}, func(*pb.Response) {})
	}
}

// BenchmarkReadsOfManyCallers measures the contention between concurrent callers.
func BenchmarkReadsOfManyCallers(b *testing.B) {
	c, server := newBenchmarkShard(b)
	requests := []*pb.Request{
		readRequest(updateMode, "object-1", "object-2"), readRequest(latestMode, "object-3"), snapshotRequest(c.newTimestamp(), "object-1"),
	}
	b.ReportAllocs()
	b.SetParallelism(8)
	b.RunParallel(func(caller *testing.PB) {
		answered := make(chan struct{}, 1)
		for i := 0; caller.Next(); i++ {
			server.Handle(requests[i%len(requests)], time.Time{}, func(*pb.Response) { answered <- struct{}{} })
			<-answered
		}
	})
}

// measure also reports the CPU time of b.N operations, because wall time is unreliable on a busy machine.
func measure(b *testing.B, work func()) {
	used := func() time.Duration {
		var usage syscall.Rusage
		require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
		return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}
	b.ReportAllocs()
	before := used()
	b.ResetTimer()
	work()
	b.StopTimer()
	b.ReportMetric(float64((used()-before).Nanoseconds())/float64(b.N), "cpu-ns/op")
}

// benchmarkedOIDs are the keys of the benchmarks below. Their transactions read two and write two of them, with
// values of 128 bytes.
func benchmarkedOIDs() []string {
	oids := make([]string, 10_000)
	for i := range oids {
		oids[i] = fmt.Sprintf("object-%06d", i)
	}
	return oids
}

// BenchmarkCommitOnePhase measures transactions from the clerk's encoding to the response, on a single-replica group.
func BenchmarkCommitOnePhase(b *testing.B) {
	c, server := newBenchmarkShard(b)
	s, value, oids := &sequence{}, string(make([]byte, 128)), benchmarkedOIDs()
	measure(b, func() {
		for i := range b.N {
			j := i * 2 % len(oids)
			t := s.transaction(c.newTimestamp(), []txn.ShardID{1}, value, oids[j], oids[j+1])
			for _, oid := range oids[j : j+2] {
				read := server.state.Read(oid)
				t.Reads = append(t.Reads, txn.ReadEntry{
					OID: oid, Version: read.Version, At: server.state.Applied(), Shard: 1, Print: read.Print, Printed: true,
				})
			}
			data, err := proto.Marshal(&pb.SessionRequest{Requests: []*pb.Request{{Body: &pb.Request_CommitOnePhase{
				CommitOnePhase: &pb.CommitOnePhaseRequest{Transaction: wire.EncodedTransaction(t)},
			}}}})
			frame, committed := &pb.SessionRequest{}, false
			if err != nil || wire.Unmarshal(data, frame) != nil {
				b.Fatal("the frame is malformed")
			}
			server.Handle(frame.GetRequests()[0], time.Time{}, func(response *pb.Response) {
				committed = response.GetVerdict().GetStatus() == pb.Status_STATUS_COMMITTED
			})
			if !committed {
				b.Fatal("not committed")
			}
		}
	})
}

// onePhaseEntry returns the log entry of a single-shard transaction in term 1, which follows some earlier commits.
func onePhaseEntry(t *txn.Transaction, after int) []byte {
	return prependTerm(encodeDecided(t, true), history.PrepareTxn{Lead: 1, Txn: t, Decided: true, After: uint64(after)})
}

// BenchmarkApply measures the cost of a transaction on a backup.
func BenchmarkApply(b *testing.B) {
	server, err := New(Options{Shard: 1, Replica: 1, Router: &cluster{}})
	require.NoError(b, err)
	slots := make([]uint16, txn.SlotCount)
	for i := range slots {
		slots[i] = uint16(i)
	}
	const first = 3
	term := history.BeginTerm{Number: 1, View: 1, Format: history.FormatNewest}
	server.apply(1, []history.Operation{history.AssignSlots{Shard: 1, Slots: slots}, term}, nil)
	s, value, oids := &sequence{}, string(make([]byte, 128)), benchmarkedOIDs()
	operations := make([][]byte, b.N)
	for i := range operations {
		j, ts := i*2%len(oids), txn.TimestampAt(uint64(i+1))
		operations[i] = onePhaseEntry(s.transaction(ts, []txn.ShardID{1}, value, oids[j], oids[j+1]), i)
	}
	machine := server.Machine()
	measure(b, func() {
		for i := range operations {
			machine.Apply(first+replication.OpNumber(i), operations[i:i+1])
		}
	})
	require.Equal(b, uint64(b.N), countersOf(server).committed)
	require.NoError(b, server.Close())
}
