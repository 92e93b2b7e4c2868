package boltfile

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// generationPrefix begins the name of an empty file next to the database. The rest of the name is the number of a
// transaction that the database has committed. The number is in the name because copying an older directory over
// this one replaces the contents of files, but removes none.
const generationPrefix = "GENERATION-"

// ErrOldCopy means that a database was replaced by an older copy of itself.
var ErrOldCopy = errors.New("it is an old copy")

// RecordGeneration records the last committed transaction of a database, for CheckGeneration. No transaction may be
// in progress.
//
// It is best effort and does not sync: a missing or outdated record only weakens the check, and must not stop a
// replica whose disk is full.
func RecordGeneration(path string) {
	current, err := lastTransaction(path)
	if err != nil {
		return
	}
	directory := filepath.Dir(path)
	recorded, err := recordedGeneration(directory)
	if err != nil || recorded >= current {
		return
	}
	next := generationPath(directory, current)
	if recorded == 0 || os.Rename(generationPath(directory, recorded), next) != nil {
		_ = os.WriteFile(next, nil, 0o600)
	}
}

// CheckGeneration returns an ErrOldCopy if the database lacks a transaction that RecordGeneration has recorded.
// Other errors come from the file system.
func CheckGeneration(path string) error {
	recorded, err := recordedGeneration(filepath.Dir(path))
	if err != nil {
		return err
	}
	current, err := lastTransaction(path)
	if err != nil {
		return err
	}
	if current < recorded {
		return fmt.Errorf("%w: it ends at transaction %d, but this directory has recorded transaction %d", ErrOldCopy, current, recorded)
	}
	return nil
}

func generationPath(directory string, generation uint64) string {
	return filepath.Join(directory, generationPrefix+strconv.FormatUint(generation, 10))
}

// recordedGeneration returns the highest recorded transaction, or 0.
func recordedGeneration(directory string) (highest uint64, err error) {
	entries, err := os.ReadDir(directory)
	for _, entry := range entries {
		if digits, found := strings.CutPrefix(entry.Name(), generationPrefix); found {
			if generation, err := strconv.ParseUint(digits, 10, 64); err == nil {
				highest = max(highest, generation)
			}
		}
	}
	return highest, err
}

func lastTransaction(path string) (uint64, error) {
	file, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer func() { _ = file.Close() }() // it was only read
	status, err := file.Stat()
	if err != nil {
		return 0, err
	}
	s := checker{file: file, bytes: status.Size()}
	err = s.readMetas()
	return s.meta.transaction, err
}
