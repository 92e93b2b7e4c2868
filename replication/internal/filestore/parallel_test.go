package filestore

import (
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication"
)

func TestLargeFilesAreVerified(t *testing.T) {
	fs, large := NewMemory(), strings.Repeat("1234567", largeFileBytes/7+1)
	want := state{large, "small", large + "8"}
	manifest := want.mustWrite(t, New(fs)).Manifest()
	loaded, err := New(fs).Load(manifest)
	require.NoError(t, err)
	require.NoError(t, contains(loaded, want))

	abandon := restorer(func(_ io.Reader, files replication.FileReader) error {
		_, err := files.Open(idOf(large))
		require.NoError(t, err)
		return errInjected
	})
	require.ErrorIs(t, loaded.Restore(abandon, nil), errInjected)

	require.NoError(t, put(fs, FileName(idOf(large)), "0"+large[1:]))
	var damage *DamageError
	require.ErrorAs(t, loaded.Restore(new(state), nil), &damage)
	_, err = New(fs).Load(manifest)
	require.ErrorAs(t, err, &damage)
}
