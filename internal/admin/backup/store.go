package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
)

// Store keeps the files of backups.
type Store interface {
	// Write writes a file atomically and durably.
	Write(ctx context.Context, name string, data []byte) error
	// Replace is a compare-and-swap: it writes the file if its content is old, or if it does not exist and old is nil.
	// Otherwise it returns ErrBusy.
	Replace(ctx context.Context, name string, old, data []byte) error
	// Read returns a file. The error is an fs.ErrNotExist if there is none, and an ErrDamaged if it is longer than most.
	Read(ctx context.Context, name string, most int64) ([]byte, error)
	// List returns the size of every file, by name.
	List(ctx context.Context) (map[string]int64, error)
	// Remove removes a file, if it exists.
	Remove(ctx context.Context, name string) error
	// String says where the store is.
	String() string
}

// ErrBusy means that another command is changing the same store.
var ErrBusy = errors.New("backup: another command is changing this location")

// temporary is the suffix of an incomplete file.
const temporary = ".new"

// ReadLimited reads a whole file, and fails if it is longer than most. The expected size only saves copying.
func ReadLimited(file io.Reader, name string, expected, most int64) ([]byte, error) {
	buffer := bytes.NewBuffer(make([]byte, 0, min(max(expected, 0), most+1)+bytes.MinRead))
	_, err := buffer.ReadFrom(io.LimitReader(file, most+1))
	data := buffer.Bytes()
	switch {
	case err != nil:
		return nil, fmt.Errorf("backup: reading %s: %w", name, err)
	case int64(len(data)) > most:
		return nil, fmt.Errorf("%w: %s is longer than %d bytes", ErrDamaged, name, most)
	default:
		return data, nil
	}
}

// isOurs reports whether a file that no manifest lists is left over from an interrupted backup. The directory may hold
// unrelated files, so only the names that a writer generates count.
func isOurs(name string) bool {
	return isPart(strings.TrimSuffix(name, temporary)) || name == ManifestFile+temporary
}

// isPart reports whether a file has the name of a complete part of a backup.
func isPart(name string) bool {
	return regexp.MustCompile(`^` + filePrefix + `\d+-\d{6,}\` + fileSuffix + `$`).MatchString(name)
}
