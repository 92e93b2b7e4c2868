package datadir

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

func formatted(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "data")
	require.NoError(t, Create(path, testIdentity()))
	return path
}

func TestCreateAndOpen(t *testing.T) {
	path := formatted(t)
	require.NoError(t, Create(path, testIdentity()), "the same again")
	d, err := Open(path, testIdentity())
	require.NoError(t, err)
	require.Equal(t, testIdentity(), d.Identity())
	require.Equal(t, path, d.Path())
	require.NoError(t, Create(path, testIdentity()), "the same again, while it is in use")
	require.NoError(t, d.Close())
	require.NoError(t, d.Close())
	for name, mode := range map[string]os.FileMode{"": 0o700, identityFile: 0o600, lockFile: 0o600} {
		info, err := os.Stat(filepath.Join(path, name))
		require.NoError(t, err)
		require.Equal(t, mode, info.Mode().Perm(), name)
	}
	require.NoFileExists(t, filepath.Join(path, temporaryFile))
}

func TestOpenReturnsStoredIncarnation(t *testing.T) {
	want := testIdentity()
	want.Incarnation = 0
	d, err := Open(formatted(t), want)
	require.NoError(t, err)
	require.EqualValues(t, 9, d.Identity().Incarnation)
	require.NoError(t, d.Close())
}

func TestDirectoryOfAnotherReplica(t *testing.T) {
	path := formatted(t)
	for _, test := range []struct {
		field, want, have string
		change            func(*Identity)
	}{
		{"cluster", "09000000000000000000000000000000", "010203000000000000000000000000ff", func(i *Identity) { i.Cluster = [16]byte{9} }},
		{"group", "4", "3", func(i *Identity) { i.Group = 4 }},
		{"replica", "5", "2", func(i *Identity) { i.Replica = 5 }},
		{"incarnation", "10", "9", func(i *Identity) { i.Incarnation = 10 }},
	} {
		t.Run(test.field, func(t *testing.T) {
			other := testIdentity()
			test.change(&other)
			expected := &IdentityError{Directory: path, Field: test.field, Want: test.want, Have: test.have}
			var refusal *IdentityError
			_, err := Open(path, other)
			require.ErrorAs(t, err, &refusal)
			require.Equal(t, expected, refusal)
			require.ErrorAs(t, Create(path, other), &refusal)
			require.Equal(t, expected, refusal)
		})
	}
	d, err := Open(path, testIdentity())
	require.NoError(t, err, "a refusal gives the lock back")
	require.NoError(t, d.Close())
}

func TestOpenRejectsUninitializedDirectory(t *testing.T) {
	empty := t.TempDir()
	_, err := Open(empty, testIdentity())
	require.ErrorIs(t, err, ErrNotInitialized)
	_, err = Open(filepath.Join(empty, "none"), testIdentity())
	require.ErrorIs(t, err, ErrNotInitialized)
	entries, err := os.ReadDir(empty)
	require.NoError(t, err)
	require.Empty(t, entries, "opening leaves nothing behind")
}

func TestCreateRejectsNonEmptyDirectory(t *testing.T) {
	path := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(path, "replica.db"), []byte("precious"), 0o600))
	require.ErrorIs(t, Create(path, testIdentity()), ErrNotEmpty)
	_, err := Open(path, testIdentity())
	require.ErrorIs(t, err, ErrNotInitialized)
}

func TestCreateResumesAfterInterruption(t *testing.T) {
	path := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(path, temporaryFile), []byte("viewline iden"), 0o600))
	require.NoError(t, os.Mkdir(filepath.Join(path, lostAndFound), 0o700))
	require.NoError(t, Create(path, testIdentity()))
	d, err := Open(path, testIdentity())
	require.NoError(t, err)
	require.NoError(t, d.Close())
}

func TestDamagedIdentityIsNeverReplaced(t *testing.T) {
	path := formatted(t)
	require.NoError(t, os.WriteFile(filepath.Join(path, identityFile), []byte("nonsense"), 0o600))
	_, err := Open(path, testIdentity())
	require.ErrorIs(t, err, ErrIdentity)
	require.ErrorContains(t, err, filepath.Join(path, identityFile))
	require.ErrorIs(t, Create(path, testIdentity()), ErrIdentity)
}

func TestCreateRejectsInvalidIdentity(t *testing.T) {
	path := filepath.Join(t.TempDir(), "data")
	require.ErrorIs(t, Create(path, Identity{}), ErrIdentity)
	require.ErrorIs(t, Create(path, Identity{Cluster: [16]byte{1}}), ErrIdentity)
	require.ErrorIs(t, Create(path, Identity{Cluster: [16]byte{1}, Group: 1, Replica: 1, Format: FormatNewest + 1}), ErrIdentity)
	require.NoDirExists(t, path)
}

func TestLockIsExclusive(t *testing.T) {
	path := formatted(t)
	d, err := Open(path, testIdentity())
	require.NoError(t, err)
	_, err = Open(path, testIdentity())
	require.ErrorIs(t, err, ErrInUse)
	// A child process does not inherit the lock.
	child := exec.Command("cat")
	input, err := child.StdinPipe()
	require.NoError(t, err)
	require.NoError(t, child.Start())
	require.NoError(t, d.Close())
	d, err = Open(path, testIdentity())
	require.NoError(t, err)
	require.NoError(t, d.Close())
	require.NoError(t, input.Close())
	require.NoError(t, child.Wait())
}

func TestConcurrentCreate(t *testing.T) {
	path := filepath.Join(t.TempDir(), "data")
	var all sync.WaitGroup
	won := make([]error, 8)
	for i := range won {
		all.Go(func() {
			identity := testIdentity()
			identity.Replica = uint32(i + 1)
			won[i] = Create(path, identity)
		})
	}
	all.Wait()
	winners := 0
	for i, err := range won {
		if err == nil {
			winners++
			identity := testIdentity()
			identity.Replica = uint32(i + 1)
			d, err := Open(path, identity)
			require.NoError(t, err)
			require.NoError(t, d.Close())
		}
	}
	require.Equal(t, 1, winners)
}

// RaiseFormat is durable when it returns, never lowers the format, and does not change a closed directory.
func TestFormatNeverDecreases(t *testing.T) {
	path := formatted(t)
	d, err := Open(path, testIdentity())
	require.NoError(t, err)
	formatOf := func() uint32 {
		identity, err := ReadIdentity(path)
		require.NoError(t, err)
		require.Equal(t, identity, d.Identity())
		return identity.Format
	}
	require.ErrorIs(t, d.RaiseFormat(FormatNewest+1), ErrIdentity)
	require.EqualValues(t, 1, formatOf())
	for range 2 {
		require.NoError(t, d.RaiseFormat(2))
		require.EqualValues(t, 2, formatOf())
	}
	require.NoError(t, d.RaiseFormat(1))
	require.NoError(t, Create(path, testIdentity()), "it keeps its format")
	require.EqualValues(t, 2, formatOf())
	require.NoError(t, d.Close())
	d, err = Open(path, testIdentity())
	require.NoError(t, err)
	require.EqualValues(t, 2, formatOf())
	require.NoError(t, d.Close())

	path = formatted(t)
	d, err = Open(path, testIdentity())
	require.NoError(t, err)
	require.NoError(t, os.Mkdir(filepath.Join(path, temporaryFile), 0o700)) // nothing can be written
	require.Error(t, d.RaiseFormat(2))
	require.EqualValues(t, 1, formatOf())
	require.NoError(t, os.Remove(filepath.Join(path, temporaryFile)))
	require.NoError(t, d.Close())
	require.ErrorIs(t, d.RaiseFormat(2), fs.ErrClosed)
	require.EqualValues(t, 1, formatOf())
}

func TestMovesAreIndependentOfLaterFormats(t *testing.T) {
	for _, formats := range [][]uint32{{6}, {7}, {8}, {6, 8}, {7, 8}, {8, 7}, {6, 7, 8}, {1, 8, 7, 8}} {
		path, identity := t.TempDir(), Identity{Format: formats[0], Cluster: [16]byte{1}, Group: 1, Replica: 1}
		require.NoError(t, Create(path, identity))
		for _, upgrades := range [][]uint32{formats[1:], nil} {
			d, err := Open(path, identity)
			require.NoError(t, err)
			for _, format := range upgrades {
				require.NoError(t, d.RaiseFormat(format))
			}
			require.Equal(t, slices.Max(formats), d.Identity().Format, formats)
			require.Equal(t, slices.Contains(formats, FormatMoves), d.MovesEnabled(), formats)
			require.NoError(t, d.Close())
		}
	}
}
