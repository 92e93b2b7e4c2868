package config

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"syscall"

	"github.com/BurntSushi/toml"

	"github.com/viewline/viewline/internal/base/sys/fsutil"
	"github.com/viewline/viewline/internal/base/text/textfile"
)

// fileBytesMax is larger than any layout file.
const fileBytesMax = 16 << 20

// decodeFile parses a configuration file. Keys are case-insensitive, and unknown or duplicate keys are errors.
func decodeFile(path string, into any) error {
	text, err := ReadText(path)
	if IsDiskError(err) {
		return err
	} else if err != nil {
		return withPath(path, fmt.Errorf("%w: %w", ErrConfig, err))
	}
	if strings.TrimSpace(text) == "" {
		return withPath(path, fmt.Errorf("%w: the file is empty", ErrConfig))
	}
	if text, err = lowercaseKeys(trimDurations(text)); err != nil {
		return withPath(path, fmt.Errorf("%w: %w", ErrConfig, err))
	}
	meta, err := toml.Decode(text, into)
	if err != nil {
		return withPath(path, fmt.Errorf("%w: %w", ErrConfig, err))
	}
	if unknown := meta.Undecoded(); len(unknown) > 0 {
		return withPath(path, fmt.Errorf("%w: unknown key %s%s", ErrConfig, unknown[0], misplacedKeyHint(unknown[0], into)))
	}
	// The TOML library ignores the case of keys; if two keys differ only in case, it uses either of them.
	for _, key := range meta.Keys() {
		if lower := strings.ToLower(key.String()); lower != key.String() {
			return withPath(path, fmt.Errorf("%w: unknown key %s: write %s", ErrConfig, key, lower))
		}
	}
	return nil
}

// misplacedKeyHint returns advice if an unknown key is a top-level key that was written below a table header, or "".
func misplacedKeyHint(key toml.Key, into any) string {
	name := key[len(key)-1]
	meta, err := toml.Decode(name+" = 0", reflect.New(reflect.TypeOf(into).Elem()).Interface())
	if len(key) == 1 || err == nil && len(meta.Undecoded()) > 0 {
		return ""
	}
	return fmt.Sprintf(": move %s above the first [table] header", name)
}

// IsDiskError reports whether a file is unusable because of its disk, and not because of its path or permissions.
func IsDiskError(err error) bool {
	return fsutil.IsIOError(err) && !errors.Is(err, os.ErrPermission) && !errors.Is(err, syscall.ENOTDIR) &&
		!errors.Is(err, syscall.ENAMETOOLONG) && !errors.Is(err, syscall.ELOOP) && !errors.Is(err, os.ErrNotExist)
}

// ReadText reads a text file of at most 16 MiB, in any encoding that package textfile supports.
func ReadText(path string) (string, error) {
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer func() { _ = file.Close() }() // it was only read
	if info, err := file.Stat(); err == nil && info.IsDir() {
		return "", directoryError(path)
	}
	data, err := io.ReadAll(io.LimitReader(file, fileBytesMax+1))
	if err != nil {
		return "", err
	}
	if len(data) > fileBytesMax {
		return "", fmt.Errorf("the file is too large: the limit is %d bytes", fileBytesMax)
	}
	return textfile.Decode(data)
}

// directoryError returns the error for a directory given instead of a file. It suggests the directory's node.toml.
func directoryError(path string) error {
	inside := filepath.Join(path, NodeFile)
	if _, err := os.Stat(inside); err != nil {
		return errors.New("it is a directory, not a file")
	}
	return fmt.Errorf("it is a directory: give the file %s", inside)
}

// lowercaseKeys converts keys to lower case, and returns an error for duplicates. It skips unusual forms such as quoted keys,
// which the TOML library and decodeFile check.
func lowercaseKeys(text string) (string, error) {
	if strings.Contains(text, `"""`) || strings.Contains(text, `'''`) { // a line could be part of a multi-line string
		return text, nil
	}
	key := regexp.MustCompile(`^\s*([A-Za-z0-9_-]+)\s*=`)
	table := regexp.MustCompile(`^\s*\[\[?[A-Za-z0-9_.\s-]+\]`)
	lines := strings.Split(text, "\n")
	seen := map[string]int{} // the keys of the current table, with their lines
	for i, line := range lines {
		if header := table.FindString(line); header != "" {
			lines[i] = strings.ToLower(header) + line[len(header):]
			clear(seen)
			continue
		}
		if strings.ContainsAny(line, "{}") { // an inline table
			clear(seen)
		}
		found := key.FindStringSubmatch(line)
		if found == nil {
			continue
		}
		name := strings.ToLower(found[1])
		if first := seen[name]; first != 0 {
			return "", fmt.Errorf("%s is given twice, on lines %d and %d: keep one", name, first, i+1)
		}
		seen[name] = i + 1
		lines[i] = strings.ToLower(found[0]) + line[len(found[0]):]
	}
	return strings.Join(lines, "\n"), nil
}

// trimDurations removes white space inside the quotes of duration values, which the TOML library rejects. It also handles
// inline tables and dotted keys.
func trimDurations(text string) string {
	quoted := `\b(heartbeat|view_change|snapshot)(\s*=\s*)`
	for _, quote := range []string{`"""`, `'''`, `"`, `'`} {
		duration := regexp.MustCompile(`(?i)` + quoted + quote + `\s*([0-9][^\s"']*)\s*` + quote)
		text = duration.ReplaceAllString(text, `$1$2"$3"`)
	}
	return text
}

// NormalizeKeywords trims each word and converts it to lower case, in place.
func NormalizeKeywords(words ...*string) {
	for _, word := range words {
		*word = strings.ToLower(strings.TrimSpace(*word))
	}
}

// trimAddresses removes spaces around addresses.
func trimAddresses(members []Member) {
	for i := range members {
		members[i].Address = strings.TrimSpace(members[i].Address)
	}
}

// withPath adds the file's name to an error about its content.
func withPath(path string, err error) error {
	if err == nil {
		return nil
	}
	return &FileError{path, err}
}

// FileError is an error in a configuration file, as opposed to one in flags or options.
type FileError struct {
	path string
	err  error
}

// Error implements error.
func (e *FileError) Error() string { return e.path + ": " + e.err.Error() }

// Unwrap returns the cause.
func (e *FileError) Unwrap() error { return e.err }
