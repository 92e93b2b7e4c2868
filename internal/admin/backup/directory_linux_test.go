package backup

import (
	"errors"
	"io/fs"
	"os"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// sudo -u can start a command below a directory that its user cannot search.
func TestDirectoryBelowAnInaccessibleParent(t *testing.T) {
	parent := t.TempDir()
	working := parent + "/working"
	require.NoError(t, errors.Join(os.Mkdir(working, 0o700), os.Chmod(working, 0o777)))
	t.Chdir(working)
	require.NoError(t, os.Chmod(parent, 0))
	defer os.Chmod(parent, 0o700)
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	unix.Setfsuid(65534) // only root needs this, and it affects only this thread
	defer unix.Setfsuid(os.Geteuid())
	if _, err := os.Stat(working); !errors.Is(err, fs.ErrPermission) {
		t.Skip("this process ignores permissions")
	}
	store := NewDirectory("backups")
	defer store.Close()
	unlock, err := store.Lock()
	require.NoError(t, err)
	require.NoError(t, errors.Join(store.Write(t.Context(), "file", nil), unlock()))
	require.FileExists(t, "backups/file")
}
