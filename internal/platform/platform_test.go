package platform

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestADirectoryIsLockedOnce(t *testing.T) {
	directory := t.TempDir()
	for range 2 {
		lock, err := LockDirectory(directory)
		require.NoError(t, err)
		_, err = LockDirectory(directory)
		require.ErrorIs(t, err, ErrLocked)
		require.NoError(t, lock.Close())
	}
	entries, err := os.ReadDir(directory)
	require.NoError(t, err)
	require.Empty(t, entries)
}
