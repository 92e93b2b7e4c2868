package storage

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"go.etcd.io/bbolt"

	"github.com/viewline/viewline/internal/base/sys/fsutil"
	"github.com/viewline/viewline/replication/internal/wal"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
)

// Create initializes an empty log of kind LogDefault in an existing directory. It is the only way to start a replica
// without data: call it once, when the replica is assigned its identity. If a crash interrupts Create, the directory
// has no log. Create returns ErrFormatted if the directory contains a log of either backend, or files left from one.
func Create(directory string) error { return CreateLog(directory, LogDefault) }

// CreateLog is like Create, for a log of the given kind; zero is LogDefault.
func CreateLog(directory string, log Log) error {
	log = cmp.Or(log, LogDefault)
	if log >= logKindCount {
		return fmt.Errorf("storage: unknown %v", log)
	}
	path := filepath.Join(directory, databaseName)
	if _, err := os.Stat(path); err == nil {
		return fmt.Errorf("%w: %s exists; a restart needs only Open", ErrFormatted, path)
	} else if !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("storage: create: %w", err)
	}
	if err := rejectRaftDirectory(directory, ErrFormatted); err != nil {
		return err
	}
	if owner, err := readOwner(directory); err != nil {
		return err
	} else if owner != (vr.Owner{}) {
		return fmt.Errorf("%w: it belongs to %v, but its log is missing: %s", ErrFormatted, owner, remedyLost)
	}
	for _, list := range []func(string) ([]string, error){checkpointNames, wal.SegmentNames} {
		names, err := list(directory)
		if err != nil {
			return fmt.Errorf("storage: create: %w", err)
		}
		if len(names) > 0 {
			return fmt.Errorf("%w: %s", ErrFormatted, filepath.Join(directory, names[0]))
		}
	}
	if err := os.Remove(path + temporarySuffix); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("storage: create: %w", err)
	}
	if err := createDatabase(path+temporarySuffix, log); err != nil {
		return fmt.Errorf("storage: create: %w", err)
	}
	if err := fsutil.Rename(path+temporarySuffix, path); err != nil {
		return fmt.Errorf("storage: create: %w", err)
	}
	return nil
}

func createDatabase(path string, log Log) (err error) {
	database, err := bbolt.Open(path, 0o600, boltOptions(Options{}))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, database.Close()) }()
	return database.Update(func(tx *bbolt.Tx) error {
		state, err := tx.CreateBucket([]byte(bucketState))
		if err != nil {
			return err
		}
		version := uint32(segmentLogVersion)
		if log == LogBolt {
			version = boltLogVersion
			_, err = tx.CreateBucket([]byte(bucketLog))
			err = errors.Join(err, state.Put([]byte(keyExtent), encodeExtent(extent{})))
		} else {
			err = state.Put([]byte(keySegments), wal.EmptyList())
		}
		return errors.Join(err,
			state.Put([]byte(keyFormat), encodeFormat(version)),
			state.Put([]byte(keyHardState), encodeHardState(core.HardState{})),
			state.Put([]byte(keyMarker), encodeMarker(shutdownMarker{})))
	})
}

// raftFileNames returns the files that identify a directory of the Raft backend.
func raftFileNames() []string { return []string{"RAFT", "raft.db"} }

// Exists reports whether Create has initialized the directory, even if the log has since been lost.
func Exists(directory string) (bool, error) {
	for _, name := range []string{databaseName, ownerName} {
		if found, err := fileExists(filepath.Join(directory, name)); found || err != nil {
			return found, err
		}
	}
	return false, nil
}

// rejectRaftDirectory returns an error that wraps kind if the directory belongs to a Raft replica.
func rejectRaftDirectory(directory string, kind error) error {
	for _, name := range raftFileNames() {
		found, err := fileExists(filepath.Join(directory, name))
		switch {
		case err != nil:
			return err
		case found:
			return fmt.Errorf("%w: %s belongs to a Raft replica (found %s); a group cannot change its backend", kind, directory, name)
		}
	}
	return nil
}

func fileExists(path string) (bool, error) {
	_, err := os.Stat(path)
	switch {
	case err == nil:
		return true, nil
	case errors.Is(err, os.ErrNotExist):
		return false, nil
	default:
		return false, fmt.Errorf("storage: %w", err)
	}
}
