package shardserver

import (
	"fmt"
	"io"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/parts/rows/memrows"
	"github.com/viewline/viewline/internal/parts/rows/rowfiles"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

// replicaWithDisk returns a backup that can spill.
func replicaWithDisk(t *testing.T, memory int64, disk rowfiles.Disk, changes ...func(*Options)) *Server {
	disk.Engine = memrows.Engine{}
	options := Options{Shard: 1, Replica: 2, Router: &cluster{}, MemoryMax: memory, Disk: &disk}
	for _, change := range changes {
		change(&options)
	}
	server, err := New(options)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, server.Close()) })
	applyOperations(server, history.AssignSlots{Shard: 1, Slots: []uint16{1}},
		history.BeginTerm{Number: 1, View: 9, Format: history.FormatSpill})
	return server
}

// observedWriter calls a function for each write.
type observedWriter func()

func (w observedWriter) Write(data []byte) (int, error) {
	w()
	return len(data), nil
}

func TestWritersWaitForACheckpointWhileTheLogIsFull(t *testing.T) {
	server := replicaWithDisk(t, 0, rowfiles.Disk{LogBytesMax: func() int64 { return 10_000 }})
	refuses := func() bool { return inStep(server, server.checkProposalCapacity) != nil }
	refusesDuringCheckpoint := func() (refused bool) {
		snapshot, err := server.Machine().Snapshot()
		require.NoError(t, err)
		defer snapshot.Release()
		var head io.Writer = observedWriter(func() { refused = refuses() })
		files := &fileCheckpoint{files: map[replication.FileID][]byte{}}
		require.NoError(t, snapshot.(replication.FileSnapshot).WriteFiles(head, files))
		return refused
	}
	server.loop.Step(server.disk.poll)
	// The log reaches back to the second newest checkpoint.
	for i, step := range []struct {
		logged int
		want   bool
	}{{6000, false}, {6000, true}, {4000, true}, {0, false}} {
		server.Machine().Apply(replication.OpNumber(3+i), [][]byte{make([]byte, step.logged)})
		require.False(t, refuses(), "there is no checkpoint to wait for")
		require.Equal(t, step.want, refusesDuringCheckpoint(), "checkpoint %d", i)
	}
}

func TestAReplicaSpillsWhileItLoads(t *testing.T) {
	large, clerk := replicaWithDisk(t, 0, rowfiles.Disk{}), &sequence{}
	for i := range 100 {
		one := clerk.transaction(txn.Timestamp(10+i), []txn.ShardID{1}, strings.Repeat("v", 1000), fmt.Sprint("key", i))
		applyOperations(large, history.CommitOnePhase{Lead: 1, Txn: one, Decided: true, After: uint64(i)})
	}
	applyOperations(large, history.Advance{Lead: 1, Threshold: 1000, VersionHorizon: 1000})
	checkpoint := new(fileCheckpoint).next(t, large)
	share := func(bytes int64) rowfiles.Disk {
		return rowfiles.Disk{LoadShare: func(int64) int64 { return bytes }, MemoryShare: func() int64 { return bytes }}
	}
	for name, test := range map[string]struct {
		server *Server
		spills bool
	}{
		"a small setting": {replicaWithDisk(t, spillMemory, rowfiles.Disk{}), true},
		"a small share":   {replicaWithDisk(t, 1<<20, share(spillMemory)), true},
		"a large share":   {replicaWithDisk(t, spillMemory, share(1<<20)), false},
	} {
		require.NoError(t, checkpoint.restore(test.server))
		bytes := inStep(test.server, func() int64 { return test.server.state.Bytes() })
		require.Equal(t, test.spills, bytes < spillMemory, name)
		require.Equal(t, statusOf(large).GetStateHash(), statusOf(test.server).GetStateHash(), name)
	}
}

func applyDuringASlowCheckpoint(t *testing.T, c *cluster) string {
	disk := rowfiles.Disk{LogBytesMax: func() int64 { return 10_000 }, BackupWaits: true}
	server := replicaWithDisk(t, 0, disk, func(o *Options) { omit.From(&c.shards[1].primary().options).Apply(o) })
	server.loop.Step(server.disk.poll)
	snapshot, err := server.Machine().Snapshot()
	require.NoError(t, err)
	defer snapshot.Release()
	var running sync.WaitGroup
	defer running.Wait()
	resume := make(chan struct{})
	defer close(resume)
	running.Go(func() {
		files := &fileCheckpoint{files: map[replication.FileID][]byte{}}
		assert.NoError(t, snapshot.(replication.FileSnapshot).WriteFiles(observedWriter(func() { <-resume }), files))
	})
	synctest.Wait()
	var applied atomic.Int64
	running.Go(func() {
		for op := range replication.OpNumber(10) {
			server.Machine().Apply(3+op, [][]byte{make([]byte, 4000)})
			applied.Add(1)
		}
	})
	synctest.Wait()
	if applied.Load() != 4 {
		return fmt.Sprintf("a backup has applied %d operations during its checkpoint", applied.Load())
	}
	return ""
}

func TestACheckpointThatOutlastsARestoreHidesNoLog(t *testing.T) {
	server := replicaWithDisk(t, 0, rowfiles.Disk{})
	checkpoint := (&fileCheckpoint{}).next(t, server)
	server.Machine().Apply(3, [][]byte{make([]byte, 4000)})
	snapshot, err := server.Machine().Snapshot()
	require.NoError(t, err)
	defer snapshot.Release()
	server.Machine().Apply(4, [][]byte{make([]byte, 4000)})
	require.NoError(t, checkpoint.restore(server))
	files := &fileCheckpoint{files: maps.Clone(checkpoint.files)}
	require.NoError(t, snapshot.(replication.FileSnapshot).WriteFiles(io.Discard, files))
	require.Zero(t, inStep(server, server.disk.log.unwritten))
}
