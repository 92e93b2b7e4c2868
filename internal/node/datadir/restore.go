package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/viewline/viewline/internal/base/sys/fsutil"
)

// restoringFile marks a directory that was created for a restore which has not finished.
const restoringFile = "RESTORING"

// restoredFile replaces restoringFile when the restore has finished.
const restoredFile = "RESTORED"

// IsRestoring reports whether a replica is waiting for a restore to finish. RESTORED takes precedence, because copying the
// output of init to the machine again recreates RESTORING.
func IsRestoring(data string) bool {
	_, err := os.Stat(filepath.Join(data, restoredFile))
	return err != nil && Exists(data, restoringFile)
}

// IsRestored reports whether a restore into the directory has finished.
func IsRestored(data string) bool { return Exists(data, restoredFile) }

// MarkRestoring durably records that the directory awaits a restore.
func MarkRestoring(data string) error {
	return WriteFile(filepath.Join(data, restoringFile), []byte("viewline restore renames this file when everything is here\n"))
}

// UnmarkRestoring removes the mark of MarkRestoring, if there is one.
func UnmarkRestoring(data string) error {
	if !Exists(data, restoringFile) {
		return nil
	}
	return os.Remove(filepath.Join(data, restoringFile))
}

// MarkRestored durably records that the restore has finished. It may be repeated.
func MarkRestored(data string) error {
	err := os.Rename(filepath.Join(data, restoringFile), filepath.Join(data, restoredFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return fsutil.SyncDir(data) // also if an earlier call failed after the rename
}
