package provision

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/viewline/viewline/internal/fsutil"
	"github.com/viewline/viewline/internal/operator"
	"github.com/viewline/viewline/internal/server/backend"
	"github.com/viewline/viewline/internal/server/config"
	"github.com/viewline/viewline/internal/server/datadir"
)

// standaloneFile marks the directory of a standalone store. It is written first, so that an interrupted creation is not
// mistaken for the output of init.
const standaloneFile = "STANDALONE"

// lockTimeout is how long to wait for the directory's lock: a process that was just killed holds it for a moment.
const (
	lockTimeout       = time.Second
	lockRetryInterval = 10 * time.Millisecond
)

// InitDirectoryError means that a directory was created by init, and cannot be opened as a standalone store.
type InitDirectoryError struct {
	Directory string
	// Processes are the processes that run the directory's replicas.
	Processes []*config.Process
}

// Error names the directory.
func (e *InitDirectoryError) Error() string {
	return fmt.Sprintf("cluster: %s was created by viewline init; nothing was changed", e.Directory)
}

// StandaloneFiles returns the node files of a standalone store, the coordinator's first.
func StandaloneFiles(directory string) []string {
	return []string{
		filepath.Join(directory, config.NodeName(config.CoordinatorGroup, 1), config.NodeFile), filepath.Join(directory, config.NodeName(1, 1), config.NodeFile),
	}
}

// LockStandalone creates a directory if necessary, locks it, and checks that it is empty or has a standalone store.
func LockStandalone(ctx context.Context, directory string) (io.Closer, error) {
	if err := fsutil.MkdirAll(directory); err != nil {
		return nil, fmt.Errorf("cluster: %w", err)
	}
	lock, err := fsutil.LockDir(directory)
	for start := time.Now(); errors.Is(err, fsutil.ErrLocked); lock, err = fsutil.LockDir(directory) {
		if time.Since(start) > lockTimeout || ctx.Err() != nil {
			return nil, fmt.Errorf("%w: %s", datadir.ErrInUse, directory)
		}
		time.Sleep(lockRetryInterval)
	}
	if err != nil {
		return nil, fmt.Errorf("cluster: %w", err)
	}
	if err := checkStandalone(directory); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return lock, nil
}

func checkStandalone(directory string) error {
	if _, err := os.Stat(filepath.Join(directory, standaloneFile)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	processes, err := config.ProcessesIn(directory)
	if err != nil {
		return err
	}
	if len(processes) > 0 || datadir.Exists(directory, idFile) {
		return &InitDirectoryError{Directory: directory, Processes: processes}
	}
	entries, err := os.ReadDir(directory)
	if err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	for _, entry := range entries {
		if name := entry.Name(); name != "lost+found" && name != standaloneFile+".new" && !strings.HasPrefix(name, ".") {
			return fmt.Errorf("%w: %s contains %s; a new store needs an empty or new directory", datadir.ErrNotEmpty, directory, name)
		}
	}
	return nil
}

// CreateStandalone creates a store in a locked directory, or completes an interrupted creation. It never changes a store that
// has been started before: a missing part of such a store is lost data, and must not be recreated empty.
func CreateStandalone(directory, address string, forRestore bool) (created bool, err error) {
	files := StandaloneFiles(directory)
	impl, err := backend.Lookup(config.BackendVR)
	if err != nil {
		return false, err
	}
	exists := datadir.Exists(directory, doneFile)
	for _, file := range files {
		started, err := impl.HasStorage(filepath.Join(filepath.Dir(file), config.DataDirectory))
		if err != nil {
			return false, fmt.Errorf("cluster: %w", err)
		}
		exists = exists || started
	}
	if exists {
		for _, file := range files {
			if _, err := os.Stat(file); errors.Is(err, fs.ErrNotExist) {
				return false, fmt.Errorf("%w: %s does not exist; put it back, or restore a backup into another directory", ErrDataMissing, file)
			}
		}
		if forRestore && !slices.ContainsFunc(files, func(file string) bool {
			return datadir.IsRestoring(filepath.Join(filepath.Dir(file), config.DataDirectory))
		}) {
			return false, fmt.Errorf("%w: %s already contains a store", operator.ErrNotForRestore, directory)
		}
		return false, nil
	}
	if peeked, err := config.ReadNodeConfig(files[0]); err == nil {
		address = peeked.Address()
	}
	if err := datadir.WriteFile(filepath.Join(directory, standaloneFile), []byte("viewline start and cluster.Open run this directory\n")); err != nil {
		return false, err
	}
	members := []config.Member{{Replica: 1, Address: address}}
	layout := &config.Layout{Directory: directory, Memory: config.MemoryAuto, Coordinator: members, Shards: []config.ShardLayout{{ID: 1, Replicas: members}}}
	layout.ForRestore = forRestore
	config.SetDefaults(layout)
	_, err = Initialise(layout)
	return err == nil, err
}

// ReplaceAddress replaces an address in a node.toml, preserving the rest of the text.
func ReplaceAddress(file, old, next string) error {
	if old == next {
		return nil
	}
	text, err := config.ReadText(file)
	if err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	return datadir.WriteFile(file, []byte(strings.NewReplacer(strconv.Quote(old), strconv.Quote(next), "'"+old+"'", strconv.Quote(next)).Replace(text)))
}
