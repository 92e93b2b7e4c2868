package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"go.etcd.io/bbolt"

	"github.com/viewline/viewline/internal/fsutil"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
)

// Create makes an empty log of kind LogDefault in an existing directory. This is the only way for a replica to start
// from nothing. Call it when the replica gets its identity, and never again. After a crash before Create returns, the
// directory has no log. It returns ErrFormatted if there is a log or a remainder of one, of another backend too.
func Create(directory string) error { return CreateLog(directory, LogDefault) }

// CreateLog is like Create, for a log of the given kind; zero is LogDefault.
func CreateLog(directory string, log Log) error {
	if log == 0 {
		log = LogDefault
	}
	if log >= logs {
		return fmt.Errorf("storage: there is no %v", log)
	}
	path := filepath.Join(directory, databaseName)
	if _, err := os.Stat(path); err == nil {
		return fmt.Errorf("%w: it has %s, which a restart opens without Create", ErrFormatted, path)
	} else if !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("storage: create: %w", err)
	}
	if err := refuseOther(directory, ErrFormatted); err != nil {
		return err
	}
	if owner, err := readOwner(directory); err != nil {
		return err
	} else if owner != (vr.Owner{}) {
		return fmt.Errorf("%w: its log is gone, but it was that of %v: %s", ErrFormatted, owner, remedyLost)
	}
	for _, left := range []func(string) ([]string, error){checkpointNames, segmentNames} {
		names, err := left(directory)
		if err != nil {
			return fmt.Errorf("storage: create: %w", err)
		}
		if len(names) > 0 {
			return fmt.Errorf("%w: %s", ErrFormatted, filepath.Join(directory, names[0]))
		}
	}
	if err := os.Remove(path + temporaryName); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("storage: create: %w", err)
	}
	if err := createDatabase(path+temporaryName, log); err != nil {
		return fmt.Errorf("storage: create: %w", err)
	}
	if err := fsutil.Rename(path+temporaryName, path); err != nil {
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
			err = state.Put([]byte(keySegments), encodeSegmentList(&segmentList{next: 1}))
		}
		return errors.Join(err,
			state.Put([]byte(keyFormat), encodeFormat(version)),
			state.Put([]byte(keyHardState), encodeHardState(core.HardState{})),
			state.Put([]byte(keyMark), encodeMark(mark{})))
	})
}

// otherBackendNames are files that only a directory of the Raft backend has.
func otherBackendNames() []string { return []string{"RAFT", "raft.db"} }

// Holds reports whether Create of this package has been used on the directory, even if the log itself is gone.
func Holds(directory string) (bool, error) {
	for _, name := range []string{databaseName, ownerName} {
		if there, err := exists(filepath.Join(directory, name)); there || err != nil {
			return there, err
		}
	}
	return false, nil
}

// refuseOther returns an error of the given kind if the directory belongs to a replica of another backend.
func refuseOther(directory string, kind error) error {
	for _, name := range otherBackendNames() {
		there, err := exists(filepath.Join(directory, name))
		switch {
		case err != nil:
			return err
		case there:
			return fmt.Errorf("%w: %s is the directory of a replica of Raft (%s): a group keeps the backend it began with", kind, directory, name)
		}
	}
	return nil
}

func exists(path string) (bool, error) {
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
