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

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/sys/dirpin"
	"github.com/viewline/viewline/internal/base/sys/fsutil"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/datadir"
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
	files := []string{filepath.Join(directory, config.NodeName(config.CoordinatorGroup, 1), config.NodeFile)}
	shards := []config.ShardLayout{{ID: 1}}
	if coordinator, err := config.ReadNodeConfig(files[0]); err == nil { // otherwise the caller reports the error
		shards = coordinator.Shards
	}
	for _, shard := range shards {
		files = append(files, filepath.Join(directory, config.NodeName(shard.ID, 1), config.NodeFile))
	}
	return files
}

// StoreLayout describes a new store. Each field is as in config.Layout, and zero selects its default.
type StoreLayout struct {
	Shards                              int
	Backend, Durability, Log, Placement string
	Splits                              []string
	// Cluster is the id that the operator's certificates name. The default is a random one.
	Cluster string
}

// Validate returns a config.ErrConfig for the first invalid field, or nil.
func (l StoreLayout) Validate() error {
	switch {
	case l.Shards < 0 || l.Shards > config.ShardsMax:
		return fmt.Errorf("%w: %d shards, need 1 to %d", config.ErrConfig, l.Shards, config.ShardsMax)
	case l.Placement == config.PlacementRange && len(l.Splits) == 0: // the map of a single range is that of hash placement
		return fmt.Errorf("%w: placement %s needs at least one --split KEY, at which a range begins", config.ErrConfig, l.Placement)
	}
	return l.at("", "localhost:1").Validate()
}

// CheckRestoreTarget returns an error if the directory belongs to a node of a cluster, or has a store with another
// layout that awaits a restore.
func (l StoreLayout) CheckRestoreTarget(directory string) error {
	if datadir.Exists(directory, recordFile) || HasJoinCA(directory) {
		return fmt.Errorf("%w: %s already contains a store", operator.ErrNotForRestore, directory)
	}
	stored, _ := config.ReadNodeConfig(StandaloneFiles(directory)[0]) // opening the store reports an error
	if stored == nil || !datadir.IsRestoring(stored.Data) {
		return nil
	}
	wanted := l.at(directory, stored.Address())
	if len(stored.Shards) != len(wanted.Shards) || stored.Backend != wanted.Backend ||
		stored.Placement != wanted.Placement || l.Log != "" && stored.Log != l.Log ||
		!slices.Equal(stored.Splits, slices.Sorted(slices.Values(l.Splits))) {
		return fmt.Errorf("%w: an earlier attempt has created %s with other flags", ErrLayoutChanged, directory)
	}
	return nil
}

// at returns the layout of the store in a directory.
func (l StoreLayout) at(directory, address string) *config.Layout {
	members := []config.Member{{Replica: 1, Address: address}}
	layout := &config.Layout{
		Directory: directory, Memory: config.MemoryAuto, Coordinator: members, Backend: l.Backend, Durability: l.Durability, Placement: l.Placement,
		Log: l.Log, Splits: l.Splits, Managed: config.MembersMin(l.Durability) > 1,
	}
	for id := range max(l.Shards, 1) {
		layout.Shards = append(layout.Shards, config.ShardLayout{ID: uint32(id + 1), Replicas: members})
	}
	config.SetDefaults(layout)
	return layout
}

// LockStore locks a directory, and checks that it is empty, or has a standalone store or a Record. If adopt is set, it
// may also have replicas that init has created.
func LockStore(ctx context.Context, pin *dirpin.Dir, adopt bool) (io.Closer, error) {
	directory := pin.Path()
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
	if err := checkStore(pin.Current(), adopt); err != nil { // its error has paths for the user to run
		return nil, errors.Join(err, lock.Close())
	}
	return lock, nil
}

func checkStore(directory string, adopt bool) error {
	if _, err := os.Stat(filepath.Join(directory, recordFile)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if _, err := os.Stat(filepath.Join(directory, standaloneFile)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if HasJoinCA(directory) { // a join was interrupted
		return nil
	}
	processes, err := config.ProcessesIn(directory)
	if err != nil {
		return err
	}
	if adopt && len(processes) == 1 {
		return nil
	}
	if len(processes) > 0 || datadir.Exists(directory, idFile) {
		return &InitDirectoryError{Directory: directory, Processes: processes}
	}
	if datadir.IsRestoring(directory) {
		return fmt.Errorf("%w: %s is being restored; finish that with viewline restore --into, or delete the directory",
			datadir.ErrNotEmpty, directory)
	}
	return checkEmpty(directory)
}

// checkEmpty returns a datadir.ErrNotEmpty unless a new store may be created in the directory.
func checkEmpty(directory string) error {
	entries, err := os.ReadDir(directory)
	if err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	for _, entry := range entries {
		if name := entry.Name(); name != "lost+found" && name != standaloneFile+".new" && name != recordFile+".new" && !strings.HasPrefix(name, ".") {
			return fmt.Errorf("%w: %s contains %s; a new store needs an empty or new directory", datadir.ErrNotEmpty, directory, name)
		}
	}
	return nil
}

// CreateStandalone creates a store in a locked directory, or completes an interrupted creation. It never changes a store that
// has been started before: a missing part of such a store is lost data, and must not be recreated empty.
func CreateStandalone(directory, address string, forRestore bool, store StoreLayout) (created bool, err error) {
	files := StandaloneFiles(directory)
	if standaloneExists(directory, files) {
		if err := checkFilesExist(files); err != nil {
			return false, err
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
	const note = "viewline start and cluster.Open run this directory\n"
	if err := datadir.CreateFile(filepath.Join(directory, standaloneFile), []byte(note)); err != nil {
		return false, err
	}
	if store.Cluster != "" && !datadir.Exists(directory, idFile) {
		if err := datadir.WriteFile(filepath.Join(directory, idFile), []byte(store.Cluster+"\n")); err != nil {
			return false, err
		}
	}
	layout := store.at(directory, address)
	layout.ForRestore = forRestore
	_, err = Initialise(layout)
	return err == nil, err
}

// standaloneExists reports whether the creation of a store has finished.
func standaloneExists(directory string, files []string) bool {
	return datadir.Exists(directory, doneFile) ||
		slices.ContainsFunc(files, func(file string) bool { return HasStarted(filepath.Join(filepath.Dir(file), config.DataDirectory)) })
}

func checkFilesExist(files []string) error {
	for _, file := range files {
		if _, err := os.Stat(file); errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%w: %s does not exist; put it back, or restore a backup into another directory", ErrDataMissing, file)
		}
	}
	return nil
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
