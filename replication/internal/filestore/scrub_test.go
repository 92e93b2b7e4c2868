package filestore

import (
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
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

// unnoticedDamage corrupts a file that nothing reads, and then verifies the next checkpoint.
func unnoticedDamage(t *testing.T, omitted omit.Set) error {
	fs, want := NewMemory(), state{"content"}
	store := newStore(fs, omitted)
	want.mustWrite(t, store)
	fs.files[FileName(idOf("content"))].data[0] ^= 1
	return contains(want.mustWrite(t, store), want)
}

func TestScrubWithoutFreeDescriptorsFindsNoDamage(t *testing.T) {
	var failure error
	store := New(Faulty{FS: NewMemory(), Before: func(operation, _ string) error {
		if operation == "open" {
			return failure
		}
		return nil
	}})
	state{"content"}.mustWrite(t, store)
	for cause, want := range map[error]error{syscall.EMFILE: nil, syscall.ENFILE: nil, syscall.EIO: syscall.EIO} {
		failure = cause
		require.ErrorIs(t, store.scrub(), want)
	}
}
