package runner

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/viewline/viewline/internal/base/sys/fsutil"
)

// lineMax bounds a line of a File.
const lineMax = 16 << 20

// ErrNotStored means that Append could not write a line.
var ErrNotStored = errors.New("the last run is not stored")

// File is an append-only file with one JSON object per line.
type File struct {
	file *fsutil.LockedFile
	size int64 // of the complete lines
}

// Open opens or creates a file, locks it until Close or the end of the process, and reads it with ReadLines. It
// does not change an existing file: the first Append removes an incomplete last line.
func Open(path string, decode func(line []byte) error) (*File, error) {
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	f := &File{}
	if f.file, err = fsutil.Lock(file); err != nil {
		return nil, err
	}
	f.size, err = ReadLines(file, decode)
	if err == nil && f.size == 0 {
		err = fsutil.SyncDir(filepath.Dir(path))
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// OpenRecords is Open for a file whose lines are records of one type. It calls accept for each.
func OpenRecords[R any](path string, accept func(*R) error) (*File, error) {
	file, err := Open(path, func(line []byte) error {
		var record R
		if err := json.Unmarshal(line, &record); err != nil {
			return err
		}
		return accept(&record)
	})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return file, nil
}

// LineError is an error in the content of a file.
type LineError struct {
	Line int
	Err  error
}

// Error names the line and the cause.
func (e *LineError) Error() string { return fmt.Sprintf("line %d: %v", e.Line, e.Err) }

// Unwrap returns the cause.
func (e *LineError) Unwrap() error { return e.Err }

// ReadLines calls decode for each line, and returns the offset at which the complete lines end. It ignores a last line that a crash cut
// short, and accepts what an editor may change: a byte-order mark, blank lines, CRLF, and a missing final newline.
func ReadLines(r io.Reader, decode func(line []byte) error) (size int64, err error) {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, lineMax)
	lines.Split(func(data []byte, atEOF bool) (int, []byte, error) { // keeps the line ending
		advance, token, err := bufio.ScanLines(data, atEOF)
		if token != nil {
			token = data[:advance]
		}
		return advance, token, err
	})
	number := 1
	for ; lines.Scan(); number++ {
		raw := lines.Bytes()
		line := bytes.TrimSpace(bytes.TrimPrefix(raw, []byte("\ufeff")))
		// A first line that does not start like an object is not ours, and must not be overwritten.
		if raw[len(raw)-1] != '\n' && !json.Valid(line) && (number > 1 || bytes.HasPrefix(line, []byte("{"))) {
			break
		}
		if len(line) > 0 {
			if err := decode(line); err != nil {
				return 0, &LineError{number, err}
			}
		}
		size += int64(len(raw))
	}
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return 0, &LineError{number, fmt.Errorf("longer than %d bytes", lineMax)}
	}
	return size, lines.Err()
}

// Append adds a line, and returns when it is on disk. If it fails, no part of the line remains.
func (f *File) Append(value any) error {
	line, err := json.Marshal(value)
	if err != nil {
		return err
	}
	last := []byte{'\n'}
	if f.size > 0 {
		_, err = f.file.ReadAt(last, f.size-1)
	}
	line = append(line, '\n')
	if last[0] != '\n' {
		line = append([]byte{'\n'}, line...)
	}
	if err = errors.Join(err, f.file.Truncate(f.size)); err == nil {
		_, err = f.file.WriteAt(line, f.size)
	}
	if err == nil {
		err = f.file.Sync()
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrNotStored, errors.Join(err, f.file.Truncate(f.size)))
	}
	f.size += int64(len(line))
	return nil
}

// Reset makes the next Append replace the file's content.
func (f *File) Reset() { f.size = 0 }

// Close closes the file and releases its lock.
func (f *File) Close() error { return f.file.Close() }
