package server

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/viewline/viewline/internal/fsutil"
	"github.com/viewline/viewline/internal/server/backend"
)

// unstartedFile is in a data directory from init until the replica's first start, which creates the storage. It has
// the names of the backend and of the log.
//
// init does not create the storage itself, because operators copy its output to the machines, and may do so again
// later: an empty log in that copy would overwrite the real one. This file is harmless next to an existing storage.
const unstartedFile = "UNSTARTED"

// markUnstarted allows the first start of a replica to create its storage.
func markUnstarted(data string, impl backend.Backend, log string) error {
	return writeDurably(filepath.Join(data, unstartedFile), []byte(strings.TrimSpace(impl.Name()+" "+cmp.Or(log, impl.DefaultLog()))+"\n"))
}

// readUnstarted returns the content of unstartedFile. backend is empty if there is no such file.
func readUnstarted(data string) (backend, log string, err error) {
	text, err := readText(filepath.Join(data, unstartedFile))
	if errors.Is(err, fs.ErrNotExist) {
		return "", "", nil
	} else if err != nil {
		return "", "", fmt.Errorf("cluster: %w", err)
	}
	backend, log, _ = strings.Cut(strings.TrimSpace(text), " ")
	return backend, log, nil
}

// createStorage creates the storage of a replica that has never started, and otherwise changes no data. The caller
// holds the directory's lock. Without unstartedFile nothing is created: a replica that has lost its log must not start
// with an empty one.
func createStorage(config *NodeConfig) error {
	impl, err := backend.Lookup(config.Backend)
	if err != nil {
		return err
	}
	if err := checkHolder(impl, config.Data); err != nil {
		return err
	}
	intended, log, err := readUnstarted(config.Data)
	if err != nil || intended == "" {
		return err
	}
	if err := impl.CreateStorage(backend.StorageOptions{Directory: config.Data, Durability: config.Durability, Log: log}); err != nil {
		return fmt.Errorf("cluster: creating the log: %w", err)
	}
	if err = os.Remove(filepath.Join(config.Data, unstartedFile)); err == nil {
		err = fsutil.SyncDir(config.Data)
	}
	if err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	return nil
}

// ErrBackend means that a data directory was created for a different backend than the one in its node's file.
var ErrBackend = errors.New("cluster: the data directory is another backend's")

// checkHolder returns an error if a data directory was created for another backend.
func checkHolder(own backend.Backend, data string) error {
	intended, _, err := readUnstarted(data)
	if err != nil {
		return err
	}
	for _, other := range backend.All() {
		if other.Name() == own.Name() {
			continue
		}
		switch exists, err := other.HasStorage(data); {
		case err != nil:
			return fmt.Errorf("cluster: %w", err)
		case exists, intended == other.Name():
			return fmt.Errorf("%w: %s was made for backend %s, and this node's file says %s: a group keeps the backend it began with, so set "+
				"backend = %q there again; for a group with another, set up a new cluster and copy what is stored", ErrBackend, data, other.Name(), own.Name(), other.Name())
		}
	}
	return nil
}
