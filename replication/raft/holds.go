package raft

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// HasStorage reports whether the directory contains a Raft storage, including one from an interrupted Create.
func HasStorage(directory string) (bool, error) {
	for _, name := range []string{markerName, databaseName} {
		if _, err := os.Stat(filepath.Join(directory, name)); err == nil {
			return true, nil
		} else if !errors.Is(err, os.ErrNotExist) {
			return false, fmt.Errorf("raft: %w", err)
		}
	}
	return false, nil
}
