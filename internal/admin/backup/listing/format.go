package listing

import (
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// ErrFormat means that a stored value does not have the format that its place in the tree requires.
var ErrFormat = errors.New("tree: malformed entry")

// Kind is the kind of an entry.
type Kind byte

// The kinds that are stored.
const (
	Directory Kind = 'd'
	File      Kind = 'f'
	Link      Kind = 'l'
)

// String names the kind.
func (k Kind) String() string {
	switch k {
	case Directory:
		return "a directory"
	case File:
		return "a file"
	case Link:
		return "a link"
	default:
		return fmt.Sprintf("kind %q", byte(k))
	}
}

// idBytes is the number of random bytes in an entry's ID.
const idBytes = 16

// entry is one line of a stored directory.
type entry struct {
	name string
	kind Kind
	id   string
}

// page is a part of a directory's entries, ascending by name. Only page 0 contains the number of pages.
type page struct {
	pages   int
	entries []entry
}

func (p *page) find(name string) (int, bool) {
	return slices.BinarySearchFunc(p.entries, name, func(e entry, name string) int { return strings.Compare(e.name, name) })
}

// decodePage parses "directory PAGES" and a line for each entry: kind, id, quoted name.
func decodePage(text []byte) (*page, error) {
	lines := strings.Split(string(text), "\n")
	if len(lines) < 2 || lines[len(lines)-1] != "" {
		return nil, fmt.Errorf("%w: a directory is truncated", ErrFormat)
	}
	count, ok := strings.CutPrefix(lines[0], "directory ")
	pages, err := strconv.Atoi(count)
	if !ok || err != nil || pages < 0 {
		return nil, fmt.Errorf("%w: %.40q is not a directory", ErrFormat, lines[0])
	}
	p := &page{pages: pages}
	for _, line := range lines[1 : len(lines)-1] {
		e, err := decodeEntry(line)
		if err != nil {
			return nil, err
		}
		if last := len(p.entries) - 1; last >= 0 && p.entries[last].name >= e.name {
			return nil, fmt.Errorf("%w: the names in a directory are out of order at %.80q", ErrFormat, e.name)
		}
		p.entries = append(p.entries, e)
	}
	return p, nil
}

func decodeEntry(line string) (entry, error) {
	fields := strings.SplitN(line, " ", 3)
	if len(fields) != 3 || len(fields[0]) != 1 || !strings.Contains("dfl", fields[0]) {
		return entry{}, fmt.Errorf("%w: entry %.80q", ErrFormat, line)
	}
	name, err := strconv.Unquote(fields[2])
	if id, bad := hex.DecodeString(fields[1]); bad != nil || len(id) != idBytes || err != nil || name == "" {
		return entry{}, fmt.Errorf("%w: entry %.80q", ErrFormat, line)
	}
	return entry{name: name, kind: Kind(fields[0][0]), id: fields[1]}, nil
}

// fileText returns the stored form of a file.
func fileText(size int64, mode uint32, sum string) []byte {
	return fmt.Appendf(nil, "file %d %04o %s\n", size, mode, sum)
}

// linkText returns the stored form of a symbolic link.
func linkText(target string) []byte { return fmt.Appendf(nil, "link %s\n", strconv.Quote(target)) }

// decodeRoot returns the id of a paged listing's top directory.
func decodeRoot(text []byte) (string, error) {
	id, ok := strings.CutPrefix(strings.TrimSuffix(string(text), "\n"), "root ")
	if raw, err := hex.DecodeString(id); !ok || err != nil || len(raw) != idBytes {
		return "", fmt.Errorf("%w: %.40q is not a root", ErrFormat, text)
	}
	return id, nil
}
