package history

import (
	"bytes"
	"io"
	"math"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

func TestBaseFileWithAStoreHasNoKeys(t *testing.T) {
	var file bytes.Buffer
	encoder, key := newFileEncoder(&file), change{oid: "a"}
	key.Kind, key.TS = txn.Put, 1
	encoder.store([32]byte{1})
	require.NoError(t, encoder.change(&key))
	require.NoError(t, encoder.end())

	decoder := newFileDecoder(&file, newFileBuffer())
	_, found := decoder.store()
	require.False(t, found)
	require.ErrorIs(t, decoder.err, ErrCheckpoint)
	require.ErrorContains(t, decoder.err, "both a store and keys")
}

func encodeChanges(t *testing.T, changes []change) []byte {
	t.Helper()
	var file bytes.Buffer
	encoder := newFileEncoder(&file)
	for i := range changes {
		require.NoError(t, encoder.change(&changes[i]))
	}
	require.NoError(t, encoder.end())
	return file.Bytes()
}

func decodeChanges(from io.Reader) (changes []change, err error) {
	decoder := newFileDecoder(from, newFileBuffer())
	for c := (change{}); decoder.next(&c); {
		changes = append(changes, c)
	}
	return changes, decoder.err
}

func TestDecodingDoesNotDependOnTheSizeOfReads(t *testing.T) {
	var want []change
	for i, size := range []int{1, fileBufferBytes - txn.OIDBytesMax, 100, 3 * fileBufferBytes, fileBufferBytes, 2} {
		c := change{oid: strings.Repeat("k", txn.OIDBytesMax-i)}
		c.Version = Version{TS: txn.Timestamp(1) << (10 * i), Installed: 9, Kind: txn.Put, Print: math.MaxUint64}
		c.Value = bytes.Repeat([]byte{byte(i)}, size)
		want = append(want, c, change{Version: Version{TS: c.TS}})
	}
	file := encodeChanges(t, want)
	for name, from := range map[string]io.Reader{
		"whole":             bytes.NewReader(file),
		"single bytes":      iotest.OneByteReader(bytes.NewReader(file)),
		"halves":            iotest.HalfReader(bytes.NewReader(file)),
		"the end with data": iotest.DataErrReader(bytes.NewReader(file)),
	} {
		got, err := decodeChanges(from)
		require.NoError(t, err, name)
		require.Equal(t, want, got, name)
	}
}

func TestDecodingRefusesAFileOfAnotherLength(t *testing.T) {
	c := change{oid: "key", Version: Version{TS: 1 << 40, Kind: txn.Put, Value: []byte("value"), Expires: 1 << 41}}
	file := encodeChanges(t, []change{c})
	for length := range len(file) {
		_, err := decodeChanges(bytes.NewReader(file[:length]))
		require.ErrorIs(t, err, ErrCheckpoint, "%d bytes", length)
	}
	_, err := decodeChanges(iotest.OneByteReader(bytes.NewReader(append(file, tagEnd))))
	require.ErrorContains(t, err, "data after the end")
}
