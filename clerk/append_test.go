package clerk

import (
	"bytes"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

func appendOf(text string) txn.WriteEntry {
	return txn.WriteEntry{OID: "a", Kind: txn.Append, Value: []byte(text)}
}

func TestAppendsCopyAValueRarely(t *testing.T) {
	for _, kind := range []txn.WriteKind{txn.Put, txn.Append} {
		merged := txn.WriteEntry{OID: "a", Kind: kind, Value: []byte("x")}
		copied := 0
		for range 9999 {
			next, joined, err := mergeWrites(merged, appendOf("x"))
			require.NoError(t, err)
			require.True(t, joined)
			if &next.Value[0] != &merged.Value[0] {
				copied += len(merged.Value)
			}
			merged = next
		}
		require.Equal(t, txn.WriteEntry{OID: "a", Kind: kind, Value: bytes.Repeat([]byte("x"), 10_000)}, merged)
		require.Less(t, copied, 100_000)
	}
}

func TestApplyingAppendsChangesNoInput(t *testing.T) {
	buffer := []byte("value and its neighbor")
	before := slices.Clone(buffer)
	for _, kind := range []txn.WriteKind{txn.Put, txn.Append, txn.SetIfAbsent} {
		for _, below := range []Value{{}, {Present: true, Bytes: buffer[:5]}} {
			first := txn.WriteEntry{OID: "a", Kind: kind, Value: buffer[:5]}
			_, err := applyWrites(below, first, []txn.WriteEntry{appendOf("x")})
			require.NoError(t, err)
			require.Equal(t, before, buffer)
		}
	}
}
