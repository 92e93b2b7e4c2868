package testutil

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// Unpack extracts a .tar.gz archive of test data into a new temporary directory, and returns the directory.
func Unpack(t testing.TB, archive string) string {
	t.Helper()
	directory := t.TempDir()
	file, err := os.Open(archive)
	require.NoError(t, err)
	defer func() { require.NoError(t, file.Close()) }()
	unzipped, err := gzip.NewReader(file)
	require.NoError(t, err)
	for reader := tar.NewReader(unzipped); ; {
		header, err := reader.Next()
		if errors.Is(err, io.EOF) {
			return directory
		}
		require.NoError(t, err)
		switch path := filepath.Join(directory, filepath.FromSlash(header.Name)); header.Typeflag {
		case tar.TypeXGlobalHeader: // git records the commit in it
		case tar.TypeDir:
			require.NoError(t, os.MkdirAll(path, 0o700))
		case tar.TypeLink:
			require.NoError(t, os.Link(filepath.Join(directory, filepath.FromSlash(header.Linkname)), path))
		case tar.TypeSymlink:
			require.NoError(t, os.Symlink(header.Linkname, path))
		default:
			writeSparse(t, path, reader, header.Size)
		}
	}
}

// writeSparse leaves holes for blocks of zeros. The archived clusters have gigabytes of them, in large values that
// their logs, checkpoints and snapshots repeat.
func writeSparse(t testing.TB, path string, content io.Reader, size int64) {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	require.NoError(t, err)
	require.NoError(t, file.Truncate(size))
	buffer, zeros := make([]byte, 16<<10), make([]byte, 16<<10)
	for offset := int64(0); offset < size; offset += int64(len(buffer)) {
		block := buffer[:min(int64(len(buffer)), size-offset)]
		_, err := io.ReadFull(content, block)
		require.NoError(t, err)
		if !bytes.Equal(block, zeros[:len(block)]) {
			_, err = file.WriteAt(block, offset)
			require.NoError(t, err)
		}
	}
	require.NoError(t, file.Close())
}
