package shardserver

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

// checkpointOf writes a server's checkpoint.
func checkpointOf(t testing.TB, server *Server) *bytes.Buffer {
	t.Helper()
	snapshot, err := server.Machine().Snapshot()
	require.NoError(t, err)
	defer snapshot.Release()
	var written bytes.Buffer
	count, err := snapshot.WriteTo(&written)
	require.NoError(t, err)
	require.Equal(t, int64(written.Len()), count)
	return &written
}

// forEachReleasedFormat runs a test for each log format that was the newest of a release.
func forEachReleasedFormat(t *testing.T, test func(*testing.T, uint32)) {
	for _, format := range []uint32{1, 4, 7, 8, 9, history.FormatNewest} {
		t.Run(fmt.Sprint("format ", format), func(t *testing.T) { test(t, format) })
	}
}

// busyCheckpoint is the checkpoint of a shard with every kind of record that its log format has.
func busyCheckpoint(t *testing.T, format uint32) (checkpoint []byte, hash [32]byte) {
	synctest.Test(t, func(t *testing.T) {
		c := idleCluster(t, 2, 1, nil)
		defer c.close()
		c.logInFormat(format)
		server := c.shards[1].servers[0]
		checkpoint, hash = checkpointOf(t, server).Bytes(), inStep(server, server.state.Hash)
	})
	return checkpoint, hash
}

func otherReplica(t testing.TB) *Server {
	server, err := New(Options{Shard: 1, Replica: 2, Router: &cluster{}})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, server.Close()) })
	return server
}

func TestCheckpointRestoresTheWholeState(t *testing.T) {
	forEachReleasedFormat(t, testCheckpointRestoresTheWholeState)
}

func testCheckpointRestoresTheWholeState(t *testing.T, format uint32) {
	checkpoint, hash := busyCheckpoint(t, format)
	kinds := map[string]int{}
	for reader := bytes.NewReader(checkpoint); ; {
		var record pb.CheckpointRecord
		err := protodelim.UnmarshalFrom(reader, &record)
		if errors.Is(err, io.EOF) {
			break
		}
		require.NoError(t, err)
		switch record.GetBody().(type) {
		case *pb.CheckpointRecord_Header:
			kinds["header"]++
		case *pb.CheckpointRecord_Object:
			kinds["object"]++
		case *pb.CheckpointRecord_Prepared:
			kinds["prepared"]++
		case *pb.CheckpointRecord_Decision:
			kinds["decision"]++
		case *pb.CheckpointRecord_ReadStamp:
			kinds["read stamp"]++
		case *pb.CheckpointRecord_End:
			kinds["end"]++
		}
	}
	want := map[string]int{"header": 1, "object": 3, "prepared": 1, "decision": 5, "end": 1}
	if format == 1 { // in later formats only the primary keeps read timestamps
		want["read stamp"] = 1
	}
	require.Equal(t, want, kinds)

	server := otherReplica(t)
	require.NoError(t, server.Machine().Restore(bytes.NewReader(checkpoint)))
	require.Equal(t, hash, inStep(server, server.state.Hash))
	require.Equal(t, checkpoint, checkpointOf(t, server).Bytes())
}

// A snapshot does not change when later operations are applied.
func TestSnapshotIsIsolatedFromLaterOperations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, nil)
		defer c.close()
		server, s := c.shards[1].primary(), &sequence{}
		s.put(t, c, 1, c.key(1, 0), "before")
		want := checkpointOf(t, server).Bytes()
		snapshot, err := server.Machine().Snapshot()
		require.NoError(t, err)
		s.put(t, c, 1, c.key(1, 0), "after")
		s.put(t, c, 1, c.key(1, 1), "after")
		var written bytes.Buffer
		_, err = snapshot.WriteTo(&written)
		require.NoError(t, err)
		snapshot.Release()
		require.Equal(t, want, written.Bytes())
		require.NotEqual(t, want, checkpointOf(t, server).Bytes())
	})
}

func TestDamagedCheckpointIsRefused(t *testing.T) {
	forEachReleasedFormat(t, testDamagedCheckpointIsRefused)
}

func testDamagedCheckpointIsRefused(t *testing.T, format uint32) {
	checkpoint, _ := busyCheckpoint(t, format)
	server := otherReplica(t)
	before := server.state
	buffered := bufio.NewReaderSize(nil, checkpointBufferBytes) // otherwise each Restore allocates one
	for cut := range checkpoint {
		buffered.Reset(bytes.NewReader(checkpoint[:cut]))
		err := server.Machine().Restore(buffered)
		require.ErrorIs(t, err, errCheckpoint, "cut off after %d bytes", cut)
	}
	extended := append(bytes.Clone(checkpoint), 0)
	require.ErrorIs(t, server.Machine().Restore(bytes.NewReader(extended)), errCheckpoint)
	twice := append(bytes.Clone(checkpoint), checkpoint...)
	require.ErrorIs(t, server.Machine().Restore(bytes.NewReader(twice)), errCheckpoint)
	failing := io.MultiReader(bytes.NewReader(checkpoint[:len(checkpoint)/2]), failingReader{})
	require.ErrorIs(t, server.Machine().Restore(failing), errReader)
	require.Same(t, before, server.state)
}

func TestWriteErrorFailsACheckpoint(t *testing.T) {
	snapshot, err := otherReplica(t).Machine().Snapshot()
	require.NoError(t, err)
	defer snapshot.Release()
	reader, writer := io.Pipe()
	require.NoError(t, reader.Close())
	_, err = snapshot.WriteTo(writer)
	require.ErrorIs(t, err, io.ErrClosedPipe)
}

var errReader = errors.New("the reader failed")

type failingReader struct{}

func (failingReader) Read([]byte) (int, error) { return 0, errReader }

func TestInvalidCheckpointIsRefused(t *testing.T) {
	header := func(change func(*pb.CheckpointHeader)) *pb.CheckpointRecord {
		message := &pb.CheckpointHeader{Version: checkpointVersion, Shard: 1}
		if change != nil {
			change(message)
		}
		return &pb.CheckpointRecord{Body: &pb.CheckpointRecord_Header{Header: message}}
	}
	object := func(kind pb.WriteKind, oid string) *pb.CheckpointRecord {
		return &pb.CheckpointRecord{Body: &pb.CheckpointRecord_Object{Object: &pb.CheckpointObject{
			Oid: []byte(oid), Versions: []*pb.CheckpointVersion{{Timestamp: 5, Kind: kind}},
		}}}
	}
	end := func(records uint64) *pb.CheckpointRecord {
		return &pb.CheckpointRecord{Body: &pb.CheckpointRecord_End{End: &pb.CheckpointEnd{Records: records}}}
	}
	put := pb.WriteKind_WRITE_KIND_PUT
	for name, records := range map[string][]*pb.CheckpointRecord{
		"no header":                   {end(0)},
		"key record first":            {object(put, "x"), header(nil), end(2)},
		"two headers":                 {header(nil), header(nil), end(2)},
		"wrong count":                 {header(nil), object(put, "x"), end(1)},
		"no body":                     {header(nil), {}, end(2)},
		"no kind":                     {header(nil), object(0, "x"), end(2)},
		"kind 257":                    {header(nil), object(257, "x"), end(2)},
		"empty oid":                   {header(nil), object(put, ""), end(2)},
		"another version":             {header(func(h *pb.CheckpointHeader) { h.Version = 2 }), end(1)},
		"slots descend":               {header(func(h *pb.CheckpointHeader) { h.Owns, h.Slots = true, []uint32{2, 1} }), end(1)},
		"negative status":             {header(nil), decisionRecord(-1, 0), end(2)},
		"unknown status":              {header(nil), decisionRecord(9, 0), end(2)},
		"status 259":                  {header(nil), decisionRecord(259, 0), end(2)},
		"unknown reason":              {header(nil), decisionRecord(3, 99), end(2)},
		"prepared nothing":            {header(nil), {Body: &pb.CheckpointRecord_Prepared{}}, end(2)},
		"empty read timestamp record": {header(nil), {Body: &pb.CheckpointRecord_ReadStamp{}}, end(2)},
		"decided nothing":             {header(nil), {Body: &pb.CheckpointRecord_Decision{}}, end(2)},
		"empty key record":            {header(nil), {Body: &pb.CheckpointRecord_Object{}}, end(2)},
	} {
		require.ErrorIs(t, otherReplica(t).Machine().Restore(streamOf(t, records...)), errCheckpoint, name)
	}
	other := streamOf(t, header(func(h *pb.CheckpointHeader) { h.Shard = 2 }), end(1))
	require.ErrorIs(t, otherReplica(t).Machine().Restore(other), errCheckpoint)
	require.NoError(t, otherReplica(t).Machine().Restore(streamOf(t, header(nil), object(put, "x"), end(2))))
}

func decisionRecord(status pb.Status, reason pb.Reason) *pb.CheckpointRecord {
	return &pb.CheckpointRecord{Body: &pb.CheckpointRecord_Decision{Decision: &pb.CheckpointDecision{
		Attempt: prepareRequest(someTransaction()).GetPrepareTxn().GetTransaction().GetAttempt(), Status: status, Reason: reason,
	}}}
}

func streamOf(t testing.TB, records ...*pb.CheckpointRecord) *bytes.Buffer {
	var stream bytes.Buffer
	for _, record := range records {
		_, err := protodelim.MarshalTo(&stream, record)
		require.NoError(t, err)
	}
	return &stream
}

// FuzzRestore: a checkpoint is either refused, or restored to a state that writes the same checkpoint again.
func FuzzRestore(f *testing.F) {
	f.Add([]byte{})
	header := &pb.CheckpointRecord{Body: &pb.CheckpointRecord_Header{Header: &pb.CheckpointHeader{
		Version: checkpointVersion, Shard: 1, Owns: true, Slots: []uint32{1, 2}, Applied: 9, LeadNumber: 1,
	}}}
	object := &pb.CheckpointRecord{Body: &pb.CheckpointRecord_Object{Object: &pb.CheckpointObject{
		Oid: []byte("x"), Versions: []*pb.CheckpointVersion{{Timestamp: 5, Installed: 3, Kind: 1, Value: []byte("v")}},
	}}}
	end := &pb.CheckpointRecord{Body: &pb.CheckpointRecord_End{End: &pb.CheckpointEnd{Records: 3}}}
	f.Add(streamOf(f, header, object, decisionRecord(3, 1), end).Bytes())
	f.Fuzz(func(t *testing.T, checkpoint []byte) {
		server := otherReplica(t)
		if err := server.Machine().Restore(bytes.NewReader(checkpoint)); err != nil {
			require.ErrorIs(t, err, errCheckpoint)
			return
		}
		written := checkpointOf(t, server).Bytes()
		again := otherReplica(t)
		require.NoError(t, again.Machine().Restore(bytes.NewReader(written)))
		require.Equal(t, inStep(server, server.state.Hash), inStep(again, again.state.Hash))
	})
}

// someRecords returns keys and decisions with absent, small and large fields, including sizes at which a length prefix
// grows.
func someRecords() (records []history.Record) {
	clerk := [16]byte{1, 2, 3}
	full := history.Version{
		TS: math.MaxUint64, Installed: math.MaxUint64, Kind: txn.SetIfAbsent, Value: []byte("value"), Expires: math.MaxUint64, Print: math.MaxUint64,
	}
	records = append(records, history.Object{OID: "o", Versions: []history.Version{full, {}, {TS: 1, Kind: txn.Delete, Value: []byte{}}, full}})
	for _, size := range []int{80, 100, 120, 127, 128, 129, 16_000, 16_300, 16_383, 16_384, 2 << 20} {
		for more := range 20 {
			value := []byte(strings.Repeat("v", size+more))
			records = append(records, history.Object{OID: "object", Versions: []history.Version{{TS: 1, Installed: 2, Kind: txn.Put, Value: value}}})
		}
	}
	largest := txn.Attempt{ID: txn.TxnID{Clerk: clerk, Sequence: math.MaxUint64, Home: math.MaxUint32}, Number: math.MaxUint32, TS: math.MaxUint64}
	for _, shards := range []int{0, 1, 2, 127, 128, 1024} {
		participants := make([]txn.ShardID, shards)
		for i := range participants {
			participants[i] = txn.ShardID(i)
		}
		records = append(records,
			history.Decision{Participants: participants},
			history.Decision{Attempt: largest, Status: txn.StatusAborted, Reason: txn.ReasonMax, Op: math.MaxUint64, Participants: participants, Ended: true, Closed: true},
		)
	}
	return records
}

// appendRecord appends the same bytes as the generated code.
func TestRecordsAreWrittenAsByTheGeneratedCode(t *testing.T) {
	for i, record := range someRecords() {
		message, err := checkpointRecord(record)
		require.NoError(t, err)
		body, err := proto.Marshal(message)
		require.NoError(t, err)
		got, ours := appendRecord([]byte("before"), record)
		require.True(t, ours)
		if want := protowire.AppendBytes([]byte("before"), body); string(want) != string(got) { // a message would have megabytes
			require.Equal(t, fmt.Sprintf("%.200x", want), fmt.Sprintf("%.200x", got), "record %d", i)
			require.Fail(t, "another end", "record %d", i)
		}
	}
	got, ours := appendRecord([]byte("before"), history.ReadStamp{OID: "o", TS: 1})
	require.False(t, ours)
	require.Equal(t, "before", string(got))
}
