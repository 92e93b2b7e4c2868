//go:build e2e && linux

package storage

import (
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// An unusable directory is not reported as damaged or lost. The error says what to fix.
func TestDirectoriesThatCannotBeUsed(t *testing.T) {
	_, err := Open(filepath.Join(t.TempDir(), "not mounted"), Options{})
	require.ErrorIs(t, err, ErrNotFormatted)
	require.ErrorContains(t, err, "is its disk mounted?")
	require.NotContains(t, err.Error(), "init --join")

	directory := smallDisk(t, "3m")
	require.NoError(t, Create(directory))
	require.NoError(t, syscall.Mount("viewline", directory, "tmpfs", syscall.MS_REMOUNT|syscall.MS_RDONLY, ""))
	_, err = Open(directory, Options{})
	require.ErrorIs(t, err, syscall.EROFS)
	require.ErrorContains(t, err, "mount the file system read-write")
	require.NoError(t, syscall.Mount("viewline", directory, "tmpfs", syscall.MS_REMOUNT, ""))

	for _, mode := range []os.FileMode{0o600, 0o444} {
		require.NoError(t, os.Chmod(filepath.Join(directory, databaseName), mode))
		require.NoError(t, os.Chmod(directory, 0o755))
		asAnotherUser(t, func() { _, err = Open(directory, Options{}) })
		require.ErrorIs(t, err, os.ErrPermission)
		require.ErrorContains(t, err, "must be owned by the user that runs this replica")
	}
	require.NoError(t, opened(t, directory).Close())
}

// asAnotherUser runs a function on a thread whose user owns none of the files.
func asAnotherUser(t *testing.T, run func()) {
	t.Helper()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	change := func(user uintptr) {
		_, _, errno := syscall.RawSyscall(syscall.SYS_SETFSUID, user, 0, 0)
		require.Zero(t, errno)
	}
	change(65534)
	defer change(0)
	run()
}
