// Package fsutil provides durable file system operations and advisory locks on Unix and Windows.
//
// A new or renamed file survives a power failure only after its directory is synced. Every function here that changes a directory
// syncs it before returning.
package fsutil

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// WriteFile atomically and durably creates or replaces the file at path. It writes and syncs temporary, which must be in the same
// directory, and renames it to path. The caller names the temporary file because a crash can leave it behind, and code that lists
// the directory must recognize it.
func WriteFile(path, temporary string, data []byte, perm fs.FileMode) error {
	file, err := os.OpenFile(temporary, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, perm)
	if err != nil {
		return err
	}
	if _, err = file.Write(data); err == nil {
		err = file.Sync()
	}
	if err = errors.Join(err, file.Close()); err == nil {
		err = Rename(temporary, path)
	}
	if err != nil {
		_ = os.Remove(temporary) // a leftover is harmless
	}
	return err
}

// Rename durably renames a file or directory within one parent directory.
func Rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(filepath.Clean(to)))
}

// MkdirAll is a durable os.MkdirAll with mode 0700. It syncs every directory that gains an entry; otherwise a power failure
// could remove the path to a file that is itself durable.
func MkdirAll(path string) error {
	parents, err := parentsOfMissing(path, os.Stat)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(path, 0o700); err != nil {
		return err
	}
	for _, parent := range parents {
		if err := SyncDir(parent); err != nil {
			return err
		}
	}
	return nil
}

// parentsOfMissing returns the directories that get a new entry when path is created, innermost first.
func parentsOfMissing(path string, stat func(string) (fs.FileInfo, error)) ([]string, error) {
	var parents []string
	for at := filepath.Clean(path); ; at = filepath.Dir(at) {
		if _, err := stat(at); err == nil {
			return parents, nil
		} else if !errors.Is(err, fs.ErrNotExist) || at == filepath.Dir(at) { // on Windows, even the root can be missing
			return nil, err
		}
		parents = append(parents, filepath.Dir(at))
	}
}
