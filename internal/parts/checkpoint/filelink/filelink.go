// Package filelink shares large immutable files between a state machine and its checkpoints, as hard links where the
// storage supports them, and as copies otherwise.
//
// A start checks only the size of a linked file, so its content must have checksums of its own. A state machine that
// finds damage calls RequestVerification, and its replica is then restarted.
package filelink

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/viewline/viewline/internal/base/sys/fsutil"
	"github.com/viewline/viewline/replication"
)

// VerifyName is the file in a replica's directory that makes a start verify the linked files too. The storage removes
// it once it has an intact checkpoint.
const VerifyName = "VERIFY"

// ErrDamaged means that the file passed to Add is missing or does not match its ID.
var ErrDamaged = errors.New("damaged file")

// Writer is a replication.FileWriter that supports links. A wrapper implements it by calling Add.
type Writer interface {
	Link(id replication.FileID, path string) error
}

// Reader is a replication.FileReader that supports links. A wrapper implements it by calling Extract.
type Reader interface {
	LinkTo(id replication.FileID, path string) error
}

// Add adds the file at path to a checkpoint. The file must be synced, and never change. The caller computes id while it
// writes the file, so that later damage cannot get a valid checksum.
func Add(files replication.FileWriter, id replication.FileID, path string) error {
	if linker, ok := files.(Writer); ok {
		return linker.Link(id, path)
	}
	if files.Keep(id) {
		return nil
	}
	return CopyIn(files, id, path)
}

// CopyIn is Add by copying. It verifies the file.
func CopyIn(files replication.FileWriter, id replication.FileID, path string) error {
	in, err := os.Open(path)
	if errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	} else if err != nil {
		return err
	}
	defer func() { _ = in.Close() }() // it was only read
	copied, err := files.Create(func(out io.Writer) error {
		_, err := io.Copy(out, in)
		return err
	})
	if err == nil && copied != id {
		return fmt.Errorf("%w: %s has a checksum mismatch", ErrDamaged, path)
	}
	return err
}

// Extract makes a file of a checkpoint available at a new path. The caller may remove it, but not change it.
func Extract(files replication.FileReader, id replication.FileID, path string) error {
	if linker, ok := files.(Reader); ok {
		return linker.LinkTo(id, path)
	}
	return CopyOut(files, id, path)
}

// CopyOut is Extract by copying. It syncs the copy, which can therefore be passed to Add.
func CopyOut(files replication.FileReader, id replication.FileID, path string) error {
	in, err := files.Open(id)
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }() // it was only read
	out, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if _, err = io.Copy(out, in); err == nil {
		err = out.Sync()
	}
	return errors.Join(err, out.Close())
}

// RequestVerification makes the next start of the replica in a directory read all its files.
func RequestVerification(directory string) error {
	if err := os.WriteFile(filepath.Join(directory, VerifyName), nil, 0o600); err != nil {
		return err
	}
	return fsutil.SyncDir(directory)
}
