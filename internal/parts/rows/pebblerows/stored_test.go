package pebblerows

import (
	"crypto/sha256"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication"
)

// storedFiles is a directory with the files of a checkpoint. It supports no links.
type storedFiles string

func (d storedFiles) Open(id replication.FileID) (io.ReadCloser, error) {
	return os.Open(filepath.Join(string(d), "file-"+id.String()))
}

// Pebble drops old formats, so this test guards its updates. Never regenerate the archive.
func TestStoredFormatOpens(t *testing.T) {
	f, directory := newFixture(t, Options{}, ""), testutil.Unpack(t, filepath.Join("testdata", "format-1.tar.gz"))
	index, err := os.ReadFile(filepath.Join(directory, "index"))
	require.NoError(t, err)
	opened, err := f.engine.Open(sha256.Sum256(index), storedFiles(directory))
	require.NoError(t, err)
	want := fill(0, 1000, 1, 2).with(fill(0, 40, 1, 0)).with(content{keyOf(42): "", keyOf(44): "new"})
	require.NoError(t, want.compare(opened, 0, 1000))
	require.EqualValues(t, 21, pebbleFormat, "older members could not read the tables of a newer format")
}
