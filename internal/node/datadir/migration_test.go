package datadir

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func created(t *testing.T, group, format uint32) (path string, identity Identity) {
	identity = testIdentity()
	identity.Group, identity.Format = group, format
	path = filepath.Join(t.TempDir(), "data")
	require.NoError(t, Create(path, identity))
	return path, identity
}

func opened(t *testing.T, path string, identity Identity) *Directory {
	d, err := Open(path, identity)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, d.Close()) })
	return d
}

func TestOnlyAnOldDirectoryIsMigratedAndFenced(t *testing.T) {
	for _, c := range []struct {
		group, before, after uint32
		moves                bool
	}{
		{group: 1, before: 1, after: 10},
		{group: 1, before: 7, after: 10, moves: true},
		{group: 1, before: 9, after: 10},
		{group: 1, before: 10, after: 10},
		{group: CoordinatorGroup, before: 1, after: 7},
		{group: CoordinatorGroup, before: 6, after: 7},
		{group: CoordinatorGroup, before: 7, after: 7},
		{group: CoordinatorGroup, before: 8, after: 8},
	} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			path, identity := created(t, c.group, c.before)
			isOld := c.before != c.after
			require.Equal(t, isOld, NeedsMigration(path))
			for range 2 {
				d := opened(t, path, identity)
				require.NoError(t, d.Migrate())
				require.Equal(t, c.after, d.Identity().Format)
				require.Equal(t, isOld, d.Identity().Fenced)
				require.Equal(t, c.moves, d.MovesEnabled())
				require.False(t, NeedsMigration(path))
				require.NoError(t, d.Close())
			}
		})
	}
}

func TestAnInterruptedMigrationLosesNeitherTheFenceNorTheMoves(t *testing.T) {
	for _, blocked := range []string{formatPrefix + "7.new", temporaryFile} {
		t.Run(blocked, func(t *testing.T) {
			path, identity := created(t, 1, FormatMoves)
			d := opened(t, path, identity)
			obstacle := filepath.Join(path, blocked)
			require.NoError(t, os.MkdirAll(filepath.Join(obstacle, "child"), 0o700))
			require.Error(t, d.Migrate())
			require.NoError(t, d.Close())
			require.NoError(t, os.RemoveAll(obstacle))

			d = opened(t, path, identity)
			require.NoError(t, d.Migrate())
			require.EqualValues(t, FormatNewest, d.Identity().Format)
			require.True(t, d.Identity().Fenced)
			require.True(t, d.MovesEnabled())
		})
	}
}

// Every older release parses the rest of that line as a number, and takes a file with a valid checksum for undamaged.
func TestOlderReleasesCannotParseAFencedIdentity(t *testing.T) {
	path, identity := created(t, 1, 9)
	require.NoError(t, opened(t, path, identity).Migrate())
	text, err := os.ReadFile(filepath.Join(path, identityFile))
	require.NoError(t, err)
	require.Contains(t, string(text), "\nformat 10 (needs release 1.5.0)\n")
	require.True(t, hasValidChecksum(text))
}

func TestAnOldCopyOfTheIdentityCausesNoMigration(t *testing.T) {
	path, identity := created(t, 1, 9)
	d := opened(t, path, identity)
	require.NoError(t, d.RaiseFormat(FormatNewest))
	require.NoError(t, d.Close())
	require.NoError(t, writeIdentity(path, identity))

	require.False(t, NeedsMigration(path))
	d = opened(t, path, identity)
	require.NoError(t, d.Migrate())
	require.False(t, d.Identity().Fenced)
}
