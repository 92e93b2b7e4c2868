package provision

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/viewline/viewline/internal/base/sys/fsutil"
	"github.com/viewline/viewline/internal/node/backend"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/datadir"
)

// createDataDirectory writes a replica's IDENTITY with the given format, and then unstartedFile. It keeps whatever an
// interrupted run has already created.
func createDataDirectory(data string, cfg *config.NodeConfig, format uint32) error {
	identity, err := config.Identity(cfg)
	if err != nil {
		return err
	}
	identity.Format = format
	if err := datadir.Create(data, identity); err != nil {
		return fmt.Errorf("cluster: init: %w", err)
	}
	impl, err := backend.Lookup(cfg.Backend)
	if err != nil {
		return err
	}
	if err := checkBackend(impl, data); err != nil {
		return err
	}
	return markUnstarted(data, impl, cfg.Log)
}

// checkDataDirectory returns an error if a data directory is missing or belongs to another replica. A directory that is
// in use is fine.
func checkDataDirectory(data string, cfg *config.NodeConfig) error {
	identity, err := config.Identity(cfg)
	if err != nil {
		return err
	}
	directory, err := datadir.Open(data, identity)
	switch {
	case errors.Is(err, datadir.ErrInUse):
		return nil
	case errors.Is(err, datadir.ErrNotInitialized):
		return fmt.Errorf("%w: %s; a replica that has lost its log must not vote again under the same identity: "+
			"put back the original directory, never an older copy", ErrDataMissing, data)
	case err != nil:
		return fmt.Errorf("cluster: init: %w", err)
	}
	return directory.Close()
}

// unstartedFile exists from init until the replica's first start, which creates the storage. It names the backend and the log
// format.
//
// init does not create the storage itself, because operators copy its output to the machines, and may do so again
// later: an empty log in that copy would overwrite the real one. This file is harmless next to an existing storage.
const unstartedFile = "UNSTARTED"

// markUnstarted permits the replica's first start to create its storage.
func markUnstarted(data string, impl backend.Backend, log string) error {
	return datadir.WriteFile(filepath.Join(data, unstartedFile), []byte(strings.TrimSpace(impl.Name()+" "+cmp.Or(log, impl.DefaultLog()))+"\n"))
}

// readUnstarted returns the content of unstartedFile. backend is empty if there is no such file.
func readUnstarted(data string) (backend, log string, err error) {
	text, err := config.ReadText(filepath.Join(data, unstartedFile))
	if errors.Is(err, fs.ErrNotExist) {
		return "", "", nil
	} else if err != nil {
		return "", "", fmt.Errorf("cluster: %w", err)
	}
	backend, log, _ = strings.Cut(strings.TrimSpace(text), " ")
	return backend, log, nil
}

// CreateStorage creates the storage of a replica that has never started, and otherwise changes no data. The caller
// holds the lock of data. Without unstartedFile nothing is created: a replica that has lost its log must not start
// with an empty one.
func CreateStorage(cfg *config.NodeConfig, data string) error {
	impl, err := backend.Lookup(cfg.Backend)
	if err != nil {
		return err
	}
	if err := checkBackend(impl, data); err != nil {
		return err
	}
	intended, log, err := readUnstarted(data)
	if err != nil || intended == "" {
		return err
	}
	options := backend.StorageOptions{Directory: data, Durability: cfg.Durability, Log: log}
	if err := impl.CreateStorage(options); err != nil {
		return fmt.Errorf("cluster: creating the log: %w", err)
	}
	if err = os.Remove(filepath.Join(data, unstartedFile)); err == nil {
		err = fsutil.SyncDir(data)
	}
	if err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	return nil
}

// ErrBackend means that a data directory was created for a different backend than the one in its node's file.
var ErrBackend = errors.New("cluster: the data directory belongs to a different backend")

// checkBackend returns an error if a data directory was created for another backend.
func checkBackend(own backend.Backend, data string) error {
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
			return fmt.Errorf("%w: %s was created for backend %s, but node.toml has %s. A group cannot change its backend: set "+
				"backend = %q again, or create a new cluster and copy the data into it", ErrBackend, data, other.Name(), own.Name(), other.Name())
		}
	}
	return nil
}
