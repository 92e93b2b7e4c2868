package shardserver

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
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
	"github.com/viewline/viewline/replication/statehash"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
	"github.com/viewline/viewline/replication/vr/storage"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

// processUsage returns the CPU time of the process, and the bytes that it has written to disks.
func processUsage(b *testing.B) (cpu time.Duration, written int64) {
	var usage syscall.Rusage
	require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano()), int64(usage.Oublock) * 512 //nolint:unconvert // int32 on some systems
}

func cpuTimeOf(b *testing.B, work func()) time.Duration {
	before, _ := processUsage(b)
	work()
	after, _ := processUsage(b)
	return after - before
}

// BenchmarkLoad commits b.N puts of new keys in random order, with values of 128 bytes, on a group of one VR replica
// with synchronous storage in TMPDIR. Its costs per key should not depend on b.N, which -benchtime 10000000x sets.
func BenchmarkLoad(b *testing.B) {
	for _, puts := range []int{1, 100} {
		b.Run(fmt.Sprint("puts-per-txn=", puts), func(b *testing.B) { benchmarkLoad(b, puts) })
	}
}

func benchmarkLoad(b *testing.B, puts int) {
	const inFlight = 256
	c, server, replica := newShardOnDisk(b)
	debug.FreeOSMemory()
	cpuBefore, writtenBefore := processUsage(b)
	clerk, value, answers := &sequence{}, make([]byte, 128), make(chan *pb.Response, inFlight)
	await := func() {
		if response := <-answers; response.GetVerdict().GetStatus() != pb.Status_STATUS_COMMITTED {
			b.Fatal(response)
		}
	}
	pending, logBytes := 0, 0
	for key := 0; key < b.N; pending++ {
		if pending*puts >= max(inFlight, 16*puts) {
			await()
			pending--
		}
		t := clerk.transaction(c.newTimestamp(), []txn.ShardID{1}, "")
		for ; len(t.Writes) < puts && key < b.N; key++ {
			t.Writes = append(t.Writes, txn.WriteEntry{OID: fmt.Sprintf("%016x", uint64(key)*0x9e3779b97f4a7c15), Kind: txn.Put, Value: value})
		}
		slices.SortFunc(t.Writes, func(a, b txn.WriteEntry) int { return strings.Compare(a.OID, b.OID) })
		request := onePhaseRequest(t)
		logBytes += proto.Size(request)
		server.Handle(request, time.Time{}, func(response *pb.Response) { answers <- response })
	}
	for range pending {
		await()
	}
	require.NoError(b, replica.Checkpoint(b.Context()))
	cpu, written := processUsage(b)
	b.ReportMetric(float64(cpu-cpuBefore)/float64(b.N), "cpu-ns/key")
	b.ReportMetric(float64(written-writtenBefore)/float64(b.N), "disk-B/key")
	b.ReportMetric(float64(replica.Measure().Values["checkpoint_bytes"])/float64(logBytes), "checkpoint-B/log-B")
	b.ReportMetric(float64(heapBytes()>>20), "heap-MiB")
	runtime.KeepAlive(server)
}

// newShardOnDisk starts a shard with one replica, as a node would.
func newShardOnDisk(b *testing.B) (*cluster, *Server, *vr.Replica) {
	c := &cluster{t: b, shards: map[txn.ShardID]*shard{}, slots: placement.Even([]uint32{1})}
	server, err := New(c.options(1, 1))
	require.NoError(b, err)
	directory := b.TempDir()
	require.NoError(b, storage.CreateLog(directory, storage.LogWAL))
	disk, err := storage.Open(directory, storage.Options{Log: storage.LogWAL})
	require.NoError(b, err)
	machine := statehash.New(server.Machine(), 0)
	replica, err := vr.Open(vr.Options{
		Group: 1, Self: 1, Members: []replication.ReplicaID{1}, Storage: disk, StateMachine: machine, CheckpointEveryMax: 1 << 18,
		Transport: &endpoint{wires: &network{ends: map[core.ReplicaID]*endpoint{}}, id: 1},
	})
	require.NoError(b, err)
	b.Cleanup(func() {
		require.NoError(b, errors.Join(server.Close(), replica.Close(), machine.Close(), disk.Close()))
	})
	server.Attach(replica)
	testutil.Within(b, func() bool {
		status := &pb.ReplicaStatus{}
		server.Describe(status, false)
		return status.GetServing()
	}, time.Minute, time.Millisecond)
	return c, server, replica
}

// BenchmarkSustainedPuts applies b.N puts of 128 bytes over 100,000 keys to a backup's state machine, at 10,000 per
// second of virtual time and with the default horizons. It writes checkpoints to memory, and restores the last one.
func BenchmarkSustainedPuts(b *testing.B) {
	const keys, perSecond = 100_000, 10_000
	server, clerk, random := otherReplica(b), &sequence{}, rand.New(rand.NewPCG(1, 2))
	applyOperations(server, history.AssignSlots{Shard: 1, Slots: []uint16{1}})
	raiseToFiles(server)
	op, value, checkpoint := inStep(server, server.state.Applied), string(make([]byte, 128)), &fileCheckpoint{}
	var logBytes, checkpointBytes int
	var checkpointing time.Duration
	apply := func(operation *pb.ShardOperation) {
		encoded, err := proto.Marshal(operation)
		require.NoError(b, err)
		op, logBytes = op+1, logBytes+len(encoded)
		server.Machine().Apply(replication.OpNumber(op), [][]byte{encoded})
	}
	total := cpuTimeOf(b, func() {
		for i := range b.N {
			ts := txn.TimestampAt(1<<40+uint64(i*1000/perSecond)) + txn.Timestamp(i%(perSecond/1000))
			put := onePhaseOperation(1, wire.Transaction(clerk.transaction(ts, []txn.ShardID{1}, value, fmt.Sprintf("object-%06d", random.IntN(keys)))))
			put.Version, put.After = decidedVersion, uint64(i)
			apply(put)
			if i%perSecond == 0 {
				ago := func(lag time.Duration) txn.Timestamp { return ts.Before(uint64(lag.Milliseconds())) }
				advance := advanceOperation(history.Advance{
					Lead: 1, Threshold: ago(defaultThresholdLag), VersionHorizon: ago(DefaultVersionHorizonLag), RecordHorizon: ago(defaultRecordHorizonLag),
				})
				advance.Version = operationVersion
				apply(advance)
			}
			if (i+1)%vr.CheckpointEveryDefault == 0 || i+1 == b.N {
				checkpointing += cpuTimeOf(b, func() { checkpoint = checkpoint.next(b, server) })
				checkpointBytes += checkpoint.written
			}
		}
	})
	require.EqualValues(b, b.N, countersOf(server).committed)
	stored := checkpoint.head.Cap()
	for _, file := range checkpoint.files {
		stored += cap(file)
	}
	b.ReportMetric(float64(total-checkpointing)/float64(b.N), "apply-ns/put")
	b.ReportMetric(float64(checkpointing)/float64(b.N), "checkpoint-ns/put")
	b.ReportMetric(float64(checkpointBytes)/float64(logBytes), "checkpoint-B/log-B")
	b.ReportMetric(float64(len(checkpoint.files)), "files")
	b.ReportMetric(float64((heapBytes()-stored)>>20), "heap-MiB")
	b.ReportMetric(cpuTimeOf(b, runtime.GC).Seconds(), "gc-s")

	var stream *bytes.Buffer
	b.ReportMetric(cpuTimeOf(b, func() { stream = checkpointOf(b, server) }).Seconds(), "write-stream-s")
	hash := inStep(server, server.state.Hash)
	for _, form := range []string{"files", "stream"} {
		restore := func() { require.NoError(b, checkpoint.restore(server)) }
		if form == "stream" {
			restore = func() { require.NoError(b, server.Machine().Restore(stream)) }
		}
		runtime.GC()
		b.ReportMetric(cpuTimeOf(b, restore).Seconds(), "restore-"+form+"-s")
		require.Equal(b, hash, inStep(server, server.state.Hash))
	}
}
