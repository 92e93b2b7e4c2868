package coordinator

import (
	"bytes"
	"errors"
	"io"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/viewline/viewline/coordinator/state"
	"github.com/viewline/viewline/internal/parts/access/grants"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

func newMachine(t testing.TB) machine {
	s, err := New(newOptions())
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	return machine{server: s}
}

func operationBytes(t testing.TB, operation state.Operation) []byte {
	encoded, err := encodeOperation(operation)
	require.NoError(t, err)
	return encoded
}

// formatBeforeUsers stands for the log formats 1 and 2, which differ only in the map.
const formatBeforeUsers = 0

func bootstrapBytes(t testing.TB) []byte { return bootstrapBytesIn(t, state.FormatRoster) }

func bootstrapBytesIn(t testing.TB, format uint32) []byte {
	layout, err := parseMap(layoutMessage())
	require.NoError(t, err)
	return operationBytes(t, state.Bootstrap{Map: layout, Format: format})
}

func markBytes(t testing.TB, mark txn.Timestamp) []byte {
	return operationBytes(t, state.RaiseMark{Mark: mark})
}

func changeBytes(t testing.TB, group state.Group) []byte {
	return operationBytes(t, state.ChangeGroup{Group: group})
}

// laterMembers are the members of shard 2 after several reconfigurations.
func laterMembers() state.Group {
	return state.Group{ID: 2, Epoch: 3, Members: []state.Member{{Replica: 3, Address: "b3"}, {Replica: 6, Address: "b6"}, {Replica: 7, Address: "b7", Witness: true}}}
}

func TestApply(t *testing.T) {
	m := newMachine(t)
	results := m.Apply(5, [][]byte{
		nil, []byte("rubbish"), markBytes(t, 10), changeBytes(t, laterMembers()), bootstrapBytes(t), markBytes(t, 9), bootstrapBytes(t),
		markBytes(t, 11), changeBytes(t, laterMembers()), changeBytes(t, laterMembers()), changeBytes(t, state.Group{ID: 1, Epoch: 9}),
	})
	require.Equal(t, [][]byte{
		noEffect, noEffect, tookEffect, noEffect, tookEffect, noEffect, noEffect, tookEffect, tookEffect, noEffect, noEffect,
	}, results)
	require.Equal(t, txn.Timestamp(11), m.server.state.Mark())
	require.Equal(t, laterMembers(), *m.server.state.Map().Group(2))
	require.EqualValues(t, 2, m.server.state.Map().Version)
	require.EqualValues(t, 15, m.server.applied)
}

func TestCheckpoint(t *testing.T) {
	for name, operations := range map[string][][]byte{
		"empty":             nil,
		"a high-water mark": {markBytes(t, 77)},
		"both":              {bootstrapBytes(t), markBytes(t, 77)},
		"change":            {bootstrapBytes(t), markBytes(t, 77), changeBytes(t, laterMembers())},
		"format 1":          {bootstrapBytesIn(t, formatBeforeUsers), markBytes(t, 77)},
		"format 1, change":  {bootstrapBytesIn(t, formatBeforeUsers), markBytes(t, 77), changeBytes(t, laterMembers())},
	} {
		t.Run(name, func(t *testing.T) {
			m, other := newMachine(t), newMachine(t)
			m.Apply(1, operations)
			shot, err := m.Snapshot()
			require.NoError(t, err)
			m.Apply(10, [][]byte{markBytes(t, 1000)}) // the snapshot is unaffected by later operations
			var written bytes.Buffer
			n, err := shot.WriteTo(&written)
			require.NoError(t, err)
			require.EqualValues(t, written.Len(), n)
			shot.Release()
			require.NoError(t, other.Restore(bytes.NewReader(written.Bytes())))
			require.EqualValues(t, len(operations), other.server.applied)
			same := newMachine(t)
			same.Apply(1, operations)
			require.Equal(t, same.server.state.Hash(), other.server.state.Hash())
		})
	}
}

func TestRestoreRejectsMalformedCheckpoints(t *testing.T) {
	marshal := func(message *pb.CoordinatorCheckpoint) []byte {
		encoded, err := proto.Marshal(message)
		require.NoError(t, err)
		return encoded
	}
	corrupted := layoutMessage()
	corrupted.Slots[3] = 99
	for name, encoded := range map[string][]byte{
		"nothing":            nil,
		"rubbish":            []byte("rubbish"),
		"another version":    marshal(&pb.CoordinatorCheckpoint{Version: 2}),
		"a malformed layout": marshal(&pb.CoordinatorCheckpoint{Version: 1, Map: corrupted}),
	} {
		require.ErrorIs(t, newMachine(t).Restore(bytes.NewReader(encoded)), errCheckpoint, name)
	}
	require.ErrorIs(t, newMachine(t).Restore(io.LimitReader(zeros{}, checkpointBytesMax+5)), errCheckpoint)
	broken := errors.New("broken")
	require.ErrorIs(t, newMachine(t).Restore(iotest.ErrReader(broken)), broken)
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) { return len(p), nil }

func TestShortWriteOfASnapshot(t *testing.T) {
	shot, err := newMachine(t).Snapshot()
	require.NoError(t, err)
	_, err = shot.WriteTo(iotest.TruncateWriter(io.Discard, 0))
	require.NoError(t, err, "the writer misreports a failed write")
	_, err = shot.WriteTo(shortWriter{})
	require.ErrorIs(t, err, io.ErrShortWrite)
}

type shortWriter struct{}

func (shortWriter) Write(p []byte) (int, error) { return len(p) - 1, nil }

// marked is a state with a high-water mark and a layout, or none.
func marked(t testing.TB, mark txn.Timestamp, layout *state.Map) *state.State {
	s, err := state.Restore(mark, layout)
	require.NoError(t, err)
	return s
}

// bootstrapped is a state with a layout, in log format 1.
func bootstrapped(t testing.TB) *state.State {
	layout, err := parseMap(layoutMessage())
	require.NoError(t, err)
	s := state.New()
	require.NoError(t, s.Apply(state.Bootstrap{Map: layout}))
	return s
}

// FuzzOperation: any bytes are either an operation or an ErrOperation, applying an operation never panics, and a
// valid operation is the same after encoding and decoding.
func FuzzOperation(f *testing.F) {
	f.Add(bootstrapBytes(f))
	f.Add(bootstrapBytesIn(f, formatBeforeUsers))
	f.Add(markBytes(f, 1<<60))
	names, err := parseMap(namesMessage())
	require.NoError(f, err)
	f.Add(operationBytes(f, state.Bootstrap{Map: names}))
	f.Add(operationBytes(f, state.Bootstrap{Map: names, Format: state.FormatUsers}))
	f.Add(operationBytes(f, state.RaiseFormat{}))
	f.Add(operationBytes(f, state.ChangeUser{Change: grants.Change{Seen: 3, User: alice()}}))
	f.Add([]byte{8, 2})
	f.Add(changeBytes(f, laterMembers()))
	f.Add(changeBytes(f, state.Group{ID: 1, Epoch: 1, Members: []state.Member{{Replica: 1, Address: "a1"}}}))
	f.Add(changeBytes(f, state.Group{ID: 1, Epoch: 1}))
	f.Fuzz(func(t *testing.T, data []byte) {
		operation, err := decodeOperation(data)
		if err != nil {
			require.ErrorIs(t, err, errOperation)
		}
		applied := state.New().Apply(operation)
		if _, bootstrap := operation.(state.Bootstrap); bootstrap {
			require.NoError(t, applied, "a layout that parses completely is valid for an empty state")
		}
		if operation == nil {
			return
		}
		s := bootstrapped(t)
		_ = s.Apply(operation) // it may have no effect
		require.NoError(t, s.Map().Validate())
		same, err := decodeOperation(operationBytes(t, operation))
		require.NoError(t, err)
		require.Equal(t, operation, same)
	})
}

// FuzzCheckpoint: any bytes are either a checkpoint or an ErrCheckpoint, and a valid checkpoint is written in the
// same way again.
func FuzzCheckpoint(f *testing.F) {
	layout, err := parseMap(layoutMessage())
	require.NoError(f, err)
	changed := *layout
	changed.Shards = []state.Group{layout.Shards[0], laterMembers()}
	names, err := parseMap(namesMessage())
	require.NoError(f, err)
	for _, current := range []*state.Map{nil, layout, &changed, names} {
		encoded, err := encodeCheckpoint(marked(f, 12345, current), 6)
		require.NoError(f, err)
		f.Add(encoded)
	}
	withUsers, err := encodeCheckpoint(populated(f), 6)
	require.NoError(f, err)
	f.Add(withUsers)
	f.Fuzz(func(t *testing.T, data []byte) {
		restored, applied, err := decodeCheckpoint(data)
		if err != nil {
			require.ErrorIs(t, err, errCheckpoint)
			return
		}
		again, err := encodeCheckpoint(restored, applied)
		require.NoError(t, err)
		same, sameApplied, err := decodeCheckpoint(again)
		require.NoError(t, err)
		require.Equal(t, restored.Hash(), same.Hash())
		require.Equal(t, applied, sameApplied)
	})
}
