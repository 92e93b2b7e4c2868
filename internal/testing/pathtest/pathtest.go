// Package pathtest makes the path of an open directory lead to a copy, and checks that nothing writes there.
package pathtest

import (
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/tempdir"
)

// Change is a way in which a path comes to lead elsewhere.
type Change string

const (
	chdir        Change = "chdir"
	retargetLink Change = "link"
	rename       Change = "rename"
	renameParent Change = "parent"
)

// Changes returns all changes.
func Changes() []Change { return []Change{chdir, retargetLink, rename, renameParent} }

// Path is a relative path through a symbolic link.
type Path struct {
	Name string
	t    *testing.T
	root string
}

// New returns the path of an empty directory. It changes the working directory, so the test must not be parallel.
func New(t *testing.T) *Path {
	p := &Path{Name: filepath.Join("link", "data"), t: t, root: tempdir.New(t)}
	t.Chdir(p.root)
	require.NoError(t, os.Mkdir("parent", 0o700))
	require.NoError(t, os.Symlink("parent", "link"))
	require.NoError(t, os.Mkdir(p.Name, 0o700))
	return p
}

// Divert makes Name lead to a copy, as in PutCopy. It returns the absolute path of the original.
func (p *Path) Divert(change Change) string {
	parent := filepath.Join(p.root, "parent")
	other := filepath.Join(p.root, "other", "link")
	switch change {
	case rename:
		return Replace(p.t, filepath.Join(parent, "data"))
	case renameParent:
		parent = Replace(p.t, parent)
	case chdir:
		PutCopy(p.t, parent, other)
		p.t.Chdir(filepath.Dir(other))
	case retargetLink:
		PutCopy(p.t, parent, other)
		require.NoError(p.t, os.Remove("link"))
		require.NoError(p.t, os.Symlink(other, "link"))
	}
	return filepath.Join(parent, "data")
}

// Replace renames a directory, puts a copy in its place, and returns the original's new path.
func Replace(t *testing.T, directory string) string {
	moved := directory + ".moved"
	require.NoError(t, os.Rename(directory, moved))
	PutCopy(t, moved, directory)
	return moved
}

// PutCopy copies a directory to an absolute path. The test fails if the copy has changed by its end.
func PutCopy(t *testing.T, from, to string) {
	require.NoError(t, os.CopyFS(to, os.DirFS(from)))
	before := describe(t, to)
	t.Cleanup(func() { require.Equal(t, before, describe(t, to), "the copy in %s has changed", to) })
}

func describe(t *testing.T, directory string) (entries []string) {
	require.NoError(t, filepath.WalkDir(directory, func(path string, entry fs.DirEntry, err error) error {
		var data []byte
		if err == nil && !entry.IsDir() {
			data, err = os.ReadFile(path)
		}
		entries = append(entries, fmt.Sprintf("%s %08x", path, crc32.ChecksumIEEE(data)))
		return err
	}))
	return entries
}
