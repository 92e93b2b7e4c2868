package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/viewline/viewline/internal/fsutil"
)

// Exists reports whether a file exists. If in doubt it does, so that nobody takes a part of a cluster for the whole.
func Exists(data, name string) bool {
	_, err := os.Stat(filepath.Join(data, name))
	return !errors.Is(err, fs.ErrNotExist)
}

// WriteFile creates a file's directory if necessary, and writes the file atomically.
func WriteFile(path string, text []byte) error {
	err := os.MkdirAll(filepath.Dir(path), 0o700)
	if err == nil {
		err = fsutil.WriteFile(path, path+".new", text, 0o600)
	}
	if err != nil {
		return fmt.Errorf("cluster: init: %w", err)
	}
	return nil
}
