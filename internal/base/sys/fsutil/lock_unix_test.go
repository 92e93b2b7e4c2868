//go:build unix

package fsutil

import (
	"os"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// The copy stands for that of a child process which has not reached its exec yet.
func TestCloseUnlocksAlthoughTheDescriptorHasACopy(t *testing.T) {
	path := t.TempDir()
	directory, err := os.Open(path)
	require.NoError(t, err)
	locked, err := Lock(directory)
	require.NoError(t, err)
	copied, err := syscall.Dup(int(directory.Fd()))
	require.NoError(t, err)
	defer func() { require.NoError(t, syscall.Close(copied)) }()

	require.NoError(t, locked.Close())
	next, err := LockDir(path)
	require.NoError(t, err)

	require.ErrorIs(t, locked.Close(), os.ErrClosed)
	_, err = LockDir(path)
	require.ErrorIs(t, err, ErrLocked, "a second Close must not release the next holder's lock")
	require.NoError(t, next.Close())
}
