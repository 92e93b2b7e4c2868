package sweep

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/viewline/viewline/internal/fsutil"
)

// ErrOther means that a directory has results that cannot be compared with those of this sweep, or that another process adds some.
var ErrOther = errors.New("sweep: use another directory")

// store is the open file of a sweep.
type store struct {
	file *os.File
	size int64 // of its complete lines
	runs []Run
}

// open returns the file in a directory, or makes both. The lock on it ends with the process at the latest.
func open(directory string, header *Header) (_ *store, err error) {
	if err := os.MkdirAll(directory, 0o755); err != nil {
		return nil, fmt.Errorf("sweep: %w", err)
	}
	path := filepath.Join(directory, FileName)
	if _, err := os.Stat(path); errors.Is(err, os.ErrNotExist) {
		if err := requireEmpty(directory); err != nil {
			return nil, err
		}
	}
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return nil, fmt.Errorf("sweep: %w", err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, file.Close())
		}
	}()
	if err := fsutil.Lock(file); err != nil {
		return nil, fmt.Errorf("%w: another process is measuring in %s (%w)", ErrOther, directory, err)
	}
	s := &store{file: file}
	return s, s.begin(directory, header)
}

// requireEmpty protects a directory that was named by mistake.
func requireEmpty(directory string) error {
	entries, err := os.ReadDir(directory)
	if err != nil {
		return fmt.Errorf("sweep: %w", err)
	}
	for _, entry := range entries {
		if !strings.HasPrefix(entry.Name(), ".") {
			return fmt.Errorf("%w: %s has %s, but no %s; name an empty directory or a new one", ErrDirectory, directory, entry.Name(), FileName)
		}
	}
	return nil
}

// begin reads what is there, removes a last line that was cut off, and writes the header of a new file.
func (s *store) begin(directory string, header *Header) error {
	text, err := io.ReadAll(s.file)
	if err != nil {
		return fmt.Errorf("sweep: %w", err)
	}
	s.size = int64(bytes.LastIndexByte(text, '\n') + 1)
	if s.size == 0 {
		if start := []byte(`{"format":`); !bytes.HasPrefix(text, start) && !bytes.HasPrefix(start, text) {
			return fmt.Errorf("%w: %s is something else; name another directory", ErrDirectory, s.file.Name())
		}
		if err := s.add(header); err != nil {
			return err
		}
		if err := fsutil.SyncDir(directory); err != nil {
			return fmt.Errorf("sweep: %w", err)
		}
		return nil
	}
	have, runs, err := read(bytes.NewReader(text))
	if err != nil {
		return fmt.Errorf("%w: %s: %w", ErrDirectory, s.file.Name(), err)
	}
	different := difference(have, header)
	if different != "" && len(runs) == 0 { // there is nothing to compare with
		header.Began, s.size = have.Began, 0 // Began names the directory that a killed sweep has left
		if err := s.file.Truncate(0); err != nil {
			return fmt.Errorf("sweep: %w", err)
		}
		return s.add(header)
	}
	if different != "" {
		return fmt.Errorf("%w: the runs in %s cannot be compared with these; %s", ErrOther, directory, different)
	}
	s.runs, *header = runs, *have
	if err := s.file.Truncate(s.size); err != nil {
		return fmt.Errorf("sweep: %w", err)
	}
	return nil
}

// add appends a line, and returns when it is on disk. If that fails, nothing of the line remains.
func (s *store) add(value any) error {
	line, err := json.Marshal(value)
	if err != nil {
		return fmt.Errorf("sweep: %w", err)
	}
	line = append(line, '\n')
	if _, err = s.file.WriteAt(line, s.size); err == nil {
		err = s.file.Sync()
	}
	if err != nil {
		return fmt.Errorf("sweep: the last run is not stored: %w", errors.Join(err, s.file.Truncate(s.size)))
	}
	s.size += int64(len(line))
	return nil
}
