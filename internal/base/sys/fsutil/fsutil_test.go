package fsutil

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLockDirIsExclusive(t *testing.T) {
	directory := t.TempDir()
	for range 2 {
		lock, err := LockDir(directory)
		require.NoError(t, err)
		_, err = LockDir(directory)
		require.ErrorIs(t, err, ErrLocked)
		require.NoError(t, lock.Close())
	}
	entries, err := os.ReadDir(directory)
	require.NoError(t, err)
	require.Empty(t, entries)
}

func TestMkdirAllSyncsEveryChangedParent(t *testing.T) {
	base := t.TempDir()
	path := filepath.Join(base, "cluster", "node", "data")
	parents, err := parentsOfMissing(path+"/", os.Stat)
	require.NoError(t, err)
	require.Equal(t, []string{filepath.Join(base, "cluster", "node"), filepath.Join(base, "cluster"), base}, parents)
	require.NoError(t, MkdirAll(path))
	parents, err = parentsOfMissing(path, os.Stat)
	require.NoError(t, err)
	require.Empty(t, parents)
	require.NoError(t, os.WriteFile(filepath.Join(path, "file"), nil, 0o600))
	_, err = parentsOfMissing(filepath.Join(path, "file", "below a file"), os.Stat)
	require.ErrorIs(t, err, syscall.ENOTDIR)
}

func TestWriteFile(t *testing.T) {
	directory := t.TempDir()
	path, temporary := filepath.Join(directory, "file"), filepath.Join(directory, "file.tmp")
	requireContent := func(want string) {
		t.Helper()
		content, err := os.ReadFile(path)
		require.NoError(t, err)
		require.Equal(t, want, string(content))
		require.NoFileExists(t, temporary)
	}
	require.NoError(t, WriteFile(path, temporary, []byte("first"), 0o600))
	requireContent("first")

	require.NoError(t, os.WriteFile(temporary, []byte("left behind by a crash"), 0o600))
	require.NoError(t, WriteFile(path, temporary, []byte("second"), 0o600))
	requireContent("second")

	require.Error(t, WriteFile(path, filepath.Join(directory, "missing", "file.tmp"), []byte("third"), 0o600))
	requireContent("second")

	require.Error(t, WriteFile(directory, temporary, []byte("fourth"), 0o600), "the rename fails")
	requireContent("second")
}

// On Windows, the root of a path does not exist if its drive is not mounted.
func TestMissingRootIsAnError(t *testing.T) {
	calls := 0
	_, err := parentsOfMissing(t.TempDir(), func(string) (os.FileInfo, error) {
		calls++
		require.Less(t, calls, 100, "the search does not stop at the root")
		return nil, os.ErrNotExist
	})
	require.ErrorIs(t, err, os.ErrNotExist)
}
