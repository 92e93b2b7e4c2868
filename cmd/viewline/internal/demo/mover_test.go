//go:build e2e

package demo

import (
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/admin/backup/listing"
	"github.com/viewline/viewline/internal/verify/workload"
)

func TestMover(t *testing.T) {
	clustertest.Run(t, cluster.Options{Coordinators: 1, Replicas: 1}, func(t *testing.T, store *cluster.Cluster) {
		ctx, c, root := t.Context(), clustertest.Clerk(t, store), t.TempDir()
		require.NoError(t, os.CopyFS(root, fstest.MapFS{"b/d/e": {}, "empty": {Mode: os.ModeDir}, "f/g": {}}))
		source, err := listing.Open(root)
		require.NoError(t, err)
		tree, err := listing.NewMirror(c, treeName, listingName)
		require.NoError(t, err)

		m := newMover(tree, source, []listing.Moved{{From: "b/d", To: "f/d"}, {From: "empty", To: "f/empty"}})
		require.ErrorIs(t, m.Setup(ctx, c), listing.ErrNoTree)
		_, err = tree.Load(ctx, source, listing.LoadOptions{})
		require.NoError(t, err)
		require.NoError(t, m.Setup(ctx, c))
		for steps := range 3 { // leaves the first move applied and the second one not
			require.NoError(t, m.Step(ctx, &workload.Client{Clients: 3, Steps: steps, Clerk: c}))
		}
		require.ErrorIs(t, m.Step(ctx, &workload.Client{ID: 2, Clients: 3}), workload.ErrDone, "there is no third move")
		require.Equal(t, 3, m.Moves())
		require.NoError(t, m.Check(ctx, c))
		require.Equal(t, 2, m.Report().Files)

		require.NoError(t, os.WriteFile(filepath.Join(root, "new"), nil, 0o644))
		require.ErrorIs(t, m.Check(ctx, c), listing.ErrDiffers)
	})
}
