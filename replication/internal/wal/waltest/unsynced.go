package waltest

import "github.com/viewline/viewline/replication/internal/wal"

// Unsynced is the real file system without fsyncs, for tests that simulate no power loss.
type Unsynced struct{ wal.OS }

// Create implements wal.FileSystem.
func (u Unsynced) Create(path string) (wal.File, error) { return unsynced(u.OS.Create(path)) }

// Open implements wal.FileSystem.
func (u Unsynced) Open(path string) (wal.File, error) { return unsynced(u.OS.Open(path)) }

// SyncDirectory implements wal.FileSystem.
func (Unsynced) SyncDirectory(string) error { return nil }

func unsynced(file wal.File, err error) (wal.File, error) {
	if err != nil {
		return nil, err
	}
	return unsyncedFile{file}, nil
}

type unsyncedFile struct{ wal.File }

func (unsyncedFile) Sync() error { return nil }
