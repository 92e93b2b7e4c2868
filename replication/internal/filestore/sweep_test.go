package filestore

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"
)

func putFile(t *testing.T, fs FS, name, content string) {
	t.Helper()
	file, err := fs.Create(name)
	require.NoError(t, err)
	_, err = io.WriteString(file, content)
	require.NoError(t, err)
}

func TestSweepSparesActiveWritersAndForeignFiles(t *testing.T) {
	fs := NewMemory()
	store := New(fs)
	writer := store.NewWriter()
	putFile(t, fs, "file-7.tmp", "abandoned")
	putFile(t, fs, "file-notes.tmp", "foreign")
	require.NoError(t, store.Sweep())
	checkpoint, err := writer.Finish()
	require.NoError(t, err)
	names, err := fs.List()
	require.NoError(t, err)
	require.ElementsMatch(t, []string{FileName(checkpoint.Manifest().Head.ID), "file-notes.tmp"}, names)
}

// A receiver that got damaged data fetches the stream again, and the sender must then notice the damage.
func TestStreamVerifiesEachPass(t *testing.T) {
	fs := NewMemory()
	writer := New(fs).NewWriter()
	_, err := io.WriteString(writer.Head(), "head")
	require.NoError(t, err)
	checkpoint, err := writer.Finish()
	require.NoError(t, err)
	stream := checkpoint.OpenStream()
	data := make([]byte, stream.Size())
	_, err = stream.ReadAt(data, 0)
	require.NoError(t, err)
	fs.files[FileName(checkpoint.Manifest().Head.ID)].data[0] ^= 1
	_, err = stream.ReadAt(data, 0)
	require.ErrorIs(t, err, ErrDamaged)
}
