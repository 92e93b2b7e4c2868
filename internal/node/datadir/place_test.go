package datadir

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/pathtest"
)

func TestPlaceReopensItsOwnDirectory(t *testing.T) {
	for _, change := range pathtest.Changes() {
		t.Run(string(change), func(t *testing.T) {
			path := pathtest.New(t)
			require.NoError(t, Create(path.Name, testIdentity()))
			place := NewPlace(path.Name, path.Name)
			d, err := place.Open(testIdentity())
			require.NoError(t, err)
			moved := path.Divert(change)
			require.NoError(t, os.Chtimes(filepath.Join(moved, lockFile), time.Time{}, time.Unix(1e9, 0)))
			require.NoError(t, d.Close())
			require.NoError(t, place.WriteFile("note", nil))
			require.FileExists(t, filepath.Join(moved, "note"))
			d, err = place.Open(testIdentity())
			require.NoError(t, err)
			require.True(t, d.Pin().IsAt(moved))
			require.NoError(t, d.Close())
		})
	}
}
