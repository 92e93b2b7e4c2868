package filestore

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Checkpoints find damage of a file that nothing else reads, with bounded work each, and write that file again.
func TestCheckpointsScrubStoredFiles(t *testing.T) {
	const steps = 10
	fs, large := NewMemory(), strings.Repeat("x", steps*scrubBytesMin)
	store, want := New(fs), state{"small", large}
	newest := want.mustWrite(t, store)
	scrub := func() error {
		w := store.NewWriter()
		require.NoError(t, w.Abort())
		return w.Damage()
	}
	_, written, err := want.write(store)
	require.NoError(t, err)
	require.Less(t, written, int64(100))
	for len(store.scrubber.pending) > 0 {
		require.NoError(t, scrub())
	}

	fs.files[FileName(idOf(large))].data[5] ^= 1
	calls := 1
	for ; scrub() == nil; calls++ {
		require.LessOrEqual(t, calls, steps)
	}
	require.GreaterOrEqual(t, calls, steps)
	_, written, err = want.write(store)
	require.NoError(t, err)
	require.Greater(t, written, int64(len(large)))
	require.NoError(t, contains(newest, want))
}
