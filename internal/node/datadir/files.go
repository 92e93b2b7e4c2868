package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/viewline/viewline/internal/base/sys/fsutil"
)

// Exists reports whether a directory has an entry. It returns true on any error other than "not found", so that an unreadable
// marker fails safe: a partly restored cluster is never mistaken for a complete one.
func Exists(data, name string) bool {
	_, err := os.Stat(filepath.Join(data, name))
	return !errors.Is(err, fs.ErrNotExist)
}

// CreateFile is WriteFile for a new node, whose directory may not exist yet.
func CreateFile(path string, text []byte) error {
	if err := fsutil.MkdirAll(filepath.Dir(path)); err != nil {
		return fmt.Errorf("cluster: init: %w", err)
	}
	return WriteFile(path, text)
}

// WriteFile atomically and durably writes a small file. It creates no directory: that would take the place of a node's
// own while its disk is missing.
func WriteFile(path string, text []byte) error {
	if err := fsutil.WriteFile(path, path+".new", text, 0o600); err != nil {
		return fmt.Errorf("cluster: init: %w", err)
	}
	return nil
}
