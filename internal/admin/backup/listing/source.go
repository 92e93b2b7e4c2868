package listing

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/viewline/viewline/internal/base/ctxerr"
)

// ErrSource means that a part of the real directory could not be read.
var ErrSource = errors.New("tree: cannot read the directory")

func unreadable(err error) error { return fmt.Errorf("%w: %w", ErrSource, err) }

// sourceEntry is one entry of a directory in the file system, with its stored form.
type sourceEntry struct {
	name string
	kind Kind
	text []byte // of a file or a link
	size int64
}

// Source is a directory tree to be stored or compared.
type Source struct {
	root  string
	moves []Moved
}

// Moved says that the real directory at From is expected at To in the stored tree. Paths are relative to the root,
// with slashes. The parent of To must exist.
type Moved struct{ From, To string }

// Open returns the tree of a directory in the file system.
func Open(root string) (*Source, error) {
	info, err := os.Stat(root)
	if err != nil {
		return nil, unreadable(err)
	}
	if !info.IsDir() {
		return nil, fmt.Errorf("%w: %s is not a directory", ErrSource, root)
	}
	return &Source{root: root}, nil
}

// WithMoves returns the same tree as it should look after the moves. A directory may be moved at most once, and not
// into another one that is moved.
func (s *Source) WithMoves(moves []Moved) *Source { return &Source{root: s.root, moves: moves} }

// real returns the path in the file system for an expected path.
func (s *Source) real(at string) string {
	for _, move := range s.moves {
		if at == move.To || strings.HasPrefix(at, move.To+"/") {
			return filepath.Join(s.root, filepath.FromSlash(move.From+strings.TrimPrefix(at, move.To)))
		}
	}
	return filepath.Join(s.root, filepath.FromSlash(at))
}

// list reads one directory, ascending by name, and returns the number of entries of an unsupported kind.
func (s *Source) list(ctx context.Context, at string) (entries []sourceEntry, skipped int, err error) {
	location := s.real(at)
	names, err := os.ReadDir(location)
	if err != nil {
		return nil, 0, unreadable(err)
	}
	for _, name := range names {
		if s.movedAway(path.Join(at, name.Name())) {
			continue
		}
		e, ok, err := inspect(ctx, filepath.Join(location, name.Name()), name)
		if errors.Is(err, fs.ErrNotExist) {
			continue // it was removed after the directory was read
		}
		if err != nil {
			return nil, 0, err
		}
		if !ok {
			skipped++
			continue
		}
		entries = append(entries, e)
	}
	for _, move := range s.moves {
		if parent(move.To) == at {
			entries = append(entries, sourceEntry{name: path.Base(move.To), kind: Directory})
		}
	}
	slices.SortFunc(entries, func(a, b sourceEntry) int { return strings.Compare(a.name, b.name) })
	return entries, skipped, nil
}

// children returns the names of the subdirectories in a real directory.
func (s *Source) children(at string) ([]string, error) {
	entries, err := os.ReadDir(filepath.Join(s.root, filepath.FromSlash(at)))
	if err != nil {
		return nil, unreadable(err)
	}
	var names []string
	for _, e := range entries {
		if e.IsDir() {
			names = append(names, e.Name())
		}
	}
	return names, nil
}

// Count returns the number of entries to store, including the root. It opens only directories.
func (s *Source) Count() (int, error) {
	count := 0
	err := filepath.WalkDir(s.root, func(_ string, e fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			return err
		case e.IsDir(), e.Type() == 0, e.Type() == fs.ModeSymlink:
			count++
		}
		return nil
	})
	if err != nil {
		return 0, unreadable(err)
	}
	return count, nil
}

func (s *Source) movedAway(at string) bool {
	return slices.ContainsFunc(s.moves, func(m Moved) bool { return m.From == at })
}

// parent returns the directory that contains a path; the root is the empty path.
func parent(at string) string {
	if directory := path.Dir(at); directory != "." {
		return directory
	}
	return ""
}

func inspect(ctx context.Context, location string, name fs.DirEntry) (sourceEntry, bool, error) {
	e := sourceEntry{name: name.Name()}
	switch name.Type() {
	case fs.ModeDir:
		e.kind = Directory
	case fs.ModeSymlink:
		target, err := os.Readlink(location)
		if err != nil {
			return e, false, unreadable(err)
		}
		e.kind, e.text = Link, linkText(target)
	case 0:
		info, err := name.Info()
		if err != nil {
			return e, false, unreadable(err)
		}
		sum, size, err := hash(ctx, location)
		if err != nil {
			return e, false, err
		}
		e.kind, e.size, e.text = File, size, fileText(size, uint32(info.Mode().Perm()), sum)
	default:
		return e, false, nil
	}
	return e, true, nil
}

func hash(ctx context.Context, location string) (sum string, size int64, err error) {
	file, err := os.Open(location)
	if err != nil {
		return "", 0, unreadable(err)
	}
	defer func() { _ = file.Close() }()
	digest := sha256.New()
	size, err = io.Copy(digest, contextReader{ctx, file})
	if err != nil && ctx.Err() != nil {
		return "", 0, err
	}
	if err != nil {
		return "", 0, unreadable(err)
	}
	return hex.EncodeToString(digest.Sum(nil)), size, nil
}

// contextReader stops reading when a context ends, so that a large file does not delay an interrupt.
type contextReader struct {
	ctx context.Context
	io.Reader
}

func (r contextReader) Read(into []byte) (int, error) {
	if err := ctxerr.Cause(r.ctx); err != nil {
		return 0, err
	}
	return r.Reader.Read(into)
}
