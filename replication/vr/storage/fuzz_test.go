package storage

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication/vr/core"
)

// What a decoder accepts, the encoder reproduces byte for byte: each value has one encoding, and no byte is ignored.

func FuzzEntry(f *testing.F) {
	f.Add([]byte{})
	f.Add(appendEntry(nil, &core.Entry{Op: 1, View: 2, Hash: 3, Payload: []byte("operation")}))
	f.Add(appendEntry(appendEntry(nil, &core.Entry{Op: 1}), &core.Entry{Op: 2, Payload: []byte("second")}))
	f.Fuzz(func(t *testing.T, data []byte) {
		entries, err := decodeRun(runKey(1), data, nil)
		if err != nil {
			return
		}
		var again []byte
		for i := range entries {
			require.Equal(t, core.OpNumber(i+1), entries[i].Op)
			again = appendEntry(again, &entries[i])
		}
		require.Equal(t, data, again)
	})
}

func FuzzHardState(f *testing.F) {
	f.Add(encodeHardState(core.HardState{View: 3, LastNormalView: 2, Commit: 1}))
	f.Add(encodeExtent(extent{base: 1, baseHash: 2, last: 3, lastHash: 4}))
	f.Add(encodeFormat(boltLogVersion))
	f.Fuzz(func(t *testing.T, data []byte) {
		if state, err := decodeHardState(data); err == nil {
			require.Equal(t, data, encodeHardState(state))
		}
		if e, err := decodeExtent(data); err == nil {
			require.Equal(t, data, encodeExtent(e))
			require.LessOrEqual(t, e.base, e.last)
		}
		if version, err := decodeFormat(data); err == nil {
			require.Equal(t, data, encodeFormat(version))
		}
	})
}

func encodeCheckpoint(meta core.CheckpointMeta, chunks [][]byte) []byte {
	return checkpointHeader{meta: meta}.encodeFile(chunks)
}

func FuzzCheckpoint(f *testing.F) {
	f.Add(checkpointHeader{meta: core.CheckpointMeta{Op: 1}, hasFiles: true}.encodeFile([][]byte{[]byte("manifest")}))
	f.Add(encodeCheckpoint(core.CheckpointMeta{Op: 1, View: 2, Hash: 3}, nil))
	f.Add(encodeCheckpoint(core.CheckpointMeta{Op: 1, View: 2, Hash: 3}, [][]byte{[]byte("one"), []byte("two")}))
	f.Fuzz(func(t *testing.T, data []byte) {
		decoder := checkpointDecoder{source: bufio.NewReader(bytes.NewReader(data))}
		meta, err := decoder.header()
		if err != nil {
			return
		}
		var chunks [][]byte
		for {
			chunk := make([]byte, chunkBytesMax)
			n, err := decoder.Read(chunk)
			if errors.Is(err, io.EOF) {
				break
			} else if err != nil {
				return
			}
			chunks = append(chunks, chunk[:n])
		}
		require.Equal(t, data, checkpointHeader{meta: meta, hasFiles: decoder.hasFiles()}.encodeFile(chunks))
	})
}
