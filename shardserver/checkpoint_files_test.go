package shardserver

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

// fileCheckpoint is a checkpoint of files in memory.
type fileCheckpoint struct {
	head     bytes.Buffer
	files    map[replication.FileID][]byte
	previous map[replication.FileID][]byte
	written  int // bytes of the head and the new files
}

var errNoFile = errors.New("no such file")

func (c *fileCheckpoint) Create(write func(io.Writer) error) (replication.FileID, error) {
	var data bytes.Buffer
	err := write(&data)
	id := replication.FileID(sha256.Sum256(data.Bytes()))
	c.files[id] = data.Bytes()
	c.written += data.Len()
	return id, err
}

func (c *fileCheckpoint) Keep(ids ...replication.FileID) bool {
	if slices.ContainsFunc(ids, func(id replication.FileID) bool { return c.previous[id] == nil }) {
		return false
	}
	for _, id := range ids {
		c.files[id] = c.previous[id]
	}
	return true
}

func (c *fileCheckpoint) Open(id replication.FileID) (io.ReadCloser, error) {
	if c.files[id] == nil {
		return nil, errNoFile
	}
	return io.NopCloser(bytes.NewReader(c.files[id])), nil
}

// next writes the checkpoint that follows c.
func (c *fileCheckpoint) next(t testing.TB, server *Server) *fileCheckpoint {
	t.Helper()
	snapshot, err := server.Machine().Snapshot()
	require.NoError(t, err)
	defer snapshot.Release()
	next := &fileCheckpoint{files: map[replication.FileID][]byte{}, previous: c.files}
	require.NoError(t, snapshot.(replication.FileSnapshot).WriteFiles(&next.head, next))
	next.written, next.previous = next.written+next.head.Len(), nil
	return next
}

func (c *fileCheckpoint) restore(server *Server) error {
	return server.Machine().(replication.FileRestorer).RestoreFiles(bytes.NewReader(c.head.Bytes()), c)
}

func replicaWithSmallRuns(t testing.TB) *Server {
	server, err := New(Options{Shard: 1, Replica: 2, Router: &cluster{}, DecisionRunMax: 2})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, server.Close()) })
	return server
}

func applyOperations(server *Server, operations ...history.Operation) {
	server.loop.Step(func() { server.apply(server.state.Applied()+1, operations, nil) })
}

func raiseToFiles(server *Server) {
	applyOperations(server, history.BeginTerm{Number: inStep(server, server.state.Term) + 1, View: 9, Format: history.FormatFiles})
}

// TestTheFirstCheckpointAfterAnUpgradeHasFiles starts from a checkpoint of format 1 with every kind of record.
func TestTheFirstCheckpointAfterAnUpgradeHasFiles(t *testing.T) {
	old, _ := busyCheckpoint(t, 1)
	server := replicaWithSmallRuns(t)
	require.NoError(t, server.Machine().Restore(bytes.NewReader(old)))
	for format := range uint32(history.FormatFiles) {
		applyOperations(server, history.BeginTerm{Number: inStep(server, server.state.Term) + 1, View: 9, Format: format})
		snapshot, err := server.Machine().Snapshot()
		require.NoError(t, err)
		require.NotImplements(t, (*replication.FileSnapshot)(nil), snapshot, "format %d", format)
	}
	raiseToFiles(server)
	checkpoint := new(fileCheckpoint).next(t, server)
	require.Greater(t, len(checkpoint.files), 2, "a base file, a delta file and runs")

	fromFiles, fromStream := otherReplica(t), otherReplica(t)
	require.NoError(t, checkpoint.restore(fromFiles))
	require.NoError(t, fromStream.Machine().Restore(checkpointOf(t, server)))
	for _, restored := range []*Server{fromFiles, fromStream} {
		require.Equal(t, inStep(server, server.state.Hash), inStep(restored, restored.state.Hash))
		require.Equal(t, checkpointOf(t, server), checkpointOf(t, restored))
	}
	for _, unchanged := range []*Server{server, fromFiles} {
		next := checkpoint.next(t, unchanged)
		require.Equal(t, checkpoint.files, next.files)
		require.Equal(t, next.head.Len(), next.written)
	}

	require.ErrorIs(t, otherReplica(t).Machine().Restore(bytes.NewReader(checkpoint.head.Bytes())), errCheckpoint, "a head alone")
	checkpoint.files = nil
	require.ErrorIs(t, checkpoint.restore(otherReplica(t)), errNoFile)
}

// FuzzRestoreHead changes only the head. Package history fuzzes the files.
func FuzzRestoreHead(f *testing.F) {
	server, clerk := replicaWithSmallRuns(f), &sequence{}
	applyOperations(server, history.AssignSlots{Shard: 1, Slots: []uint16{1}})
	raiseToFiles(server)
	checkpoint := &fileCheckpoint{}
	for i := range 6 {
		t := clerk.transaction(txn.Timestamp(10+i), []txn.ShardID{1}, "value", fmt.Sprint("key", i%4))
		applyOperations(server, history.CommitOnePhase{Lead: 1, Txn: t, Decided: true, After: uint64(i)}, history.Advance{Lead: 1, Threshold: t.TS, VersionHorizon: t.TS - 2})
		checkpoint = checkpoint.next(f, server)
	}
	require.NoError(f, checkpoint.restore(otherReplica(f)))
	f.Add(checkpoint.head.Bytes())
	f.Fuzz(func(t *testing.T, head []byte) {
		server, changed := otherReplica(t), &fileCheckpoint{head: *bytes.NewBuffer(head), files: checkpoint.files}
		if err := changed.restore(server); err != nil {
			require.True(t, errors.Is(err, errCheckpoint) || errors.Is(err, errNoFile), "%v", err)
			return
		}
		again := otherReplica(t)
		require.NoError(t, changed.next(t, server).restore(again))
		require.Equal(t, inStep(server, server.state.Hash), inStep(again, again.state.Hash))
	})
}
