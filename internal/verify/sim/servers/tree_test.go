package servers_test

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/admin/backup/listing"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// A verification that outlasts the two minutes for which shards keep a snapshot continues at newer snapshots, and still
// finds every difference.
func TestVerifyOutlivesItsSnapshot(t *testing.T) {
	testutil.SkipUnlessLarge(t)
	withRaftInFull(t, 2, func(t *testing.T, w *world) {
		root := t.TempDir()
		file := func(n int) string { return filepath.Join(root, strconv.Itoa(n), "file") }
		for n := range 3 {
			require.NoError(t, os.Mkdir(filepath.Dir(file(n)), 0o755))
			// A file of this size ends one part of the verification.
			require.NoError(t, os.WriteFile(file(n), nil, 0o600))
			require.NoError(t, os.Truncate(file(n), 64<<20))
		}
		w.start()
		defer w.close()
		c := w.clerk(t, "tree")
		defer func() { require.NoError(t, c.Close()) }()
		stored, err := listing.NewMirror(c, "tree", "top")
		require.NoError(t, err)
		source, err := listing.Open(root)
		require.NoError(t, err)
		_, err = stored.Load(t.Context(), source, listing.LoadOptions{Workers: 1})
		require.NoError(t, err)

		slow := listing.VerifyOptions{Progress: func(listing.Report) { time.Sleep(3 * time.Minute) }}
		report, err := stored.Verify(t.Context(), source, slow)
		require.NoError(t, err)
		require.Equal(t, listing.Report{Directories: 4, Files: 3, Bytes: 3 * 64 << 20, Snapshots: 4}, report)

		require.NoError(t, os.Chmod(file(0), 0o644))
		require.NoError(t, os.Chmod(file(2), 0o644))
		_, err = stored.Verify(t.Context(), source, slow)
		var differs *listing.DifferenceError
		require.ErrorAs(t, err, &differs)
		require.Equal(t, 2, differs.Count, "each difference is counted once")
		require.ErrorContains(t, err, "was read from 4 successive snapshots")
	})
}
