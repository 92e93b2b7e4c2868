package server

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/memnet"
	"github.com/viewline/viewline/internal/node"
)

// copyOver copies a tree over another as cp -r does: it overwrites files and removes none.
func copyOver(t *testing.T, from, to string) {
	t.Helper()
	require.NoError(t, fs.WalkDir(os.DirFS(from), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return errors.Join(err, os.MkdirAll(filepath.Join(to, name), 0o700))
		}
		content, err := os.ReadFile(filepath.Join(from, name))
		return errors.Join(err, os.WriteFile(filepath.Join(to, name), content, 0o600))
	}))
}

// withNode runs the replicas of these files in one node while use runs.
func withNode(t *testing.T, network Network, files []string, use func(context.Context, *clerk.Clerk)) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	running, err := StartReplicas(readAll(t, files...), NodeOptions{Network: network})
	require.NoError(t, err)
	defer func() { require.NoError(t, running.Close()) }()
	connected, err := clerk.Dial(ctx, clerk.Options{Coordinators: []string{running.Addr()}, DialOptions: DialThrough(network, "")})
	require.NoError(t, err)
	defer func() { require.NoError(t, connected.Close()) }()
	use(ctx, connected)
}

func TestCopyingTheOutputOfInitAgainLosesNothing(t *testing.T) {
	for _, kind := range []struct{ backend, log string }{{BackendVR, "wal"}, {BackendVR, "bbolt"}, {BackendRaft, ""}} {
		t.Run(kind.backend+" "+kind.log, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network, original := memnet.New(), t.TempDir()
				layout, err := LayoutOn(network, t.TempDir(), 1, 1, 1)
				require.NoError(t, err)
				layout.ShareNodes()
				layout.Backend, layout.Log = kind.backend, kind.log
				set, err := Initialise(layout)
				require.NoError(t, err)
				copyOver(t, layout.Directory, original)

				withNode(t, network, set.Nodes, func(ctx context.Context, c *clerk.Clerk) {
					require.NoError(t, c.Put(ctx, "before", []byte("v")))
					copyOver(t, original, layout.Directory) // over the running node
					require.NoError(t, c.Put(ctx, "after", []byte("v")))
				})
				copyOver(t, original, layout.Directory)
				withNode(t, network, set.Nodes, func(ctx context.Context, c *clerk.Clerk) {
					for _, key := range []string{"before", "after"} {
						_, err := c.Get(ctx, key)
						require.NoError(t, err)
					}
				})
			})
		})
	}
}

func TestCopyingTheOutputOfInitAgainUndoesNoUpgradeOrRestore(t *testing.T) {
	data, original := t.TempDir(), t.TempDir()
	identity := node.Identity{Format: node.FormatFirst, Cluster: [16]byte{1}, Group: 1, Replica: 1, Incarnation: 1}
	require.NoError(t, node.FormatDirectory(data, identity))
	require.NoError(t, markForRestore(data))
	copyOver(t, data, original)
	directory, err := node.OpenDirectory(data, identity)
	require.NoError(t, err)
	require.NoError(t, errors.Join(directory.RaiseFormat(node.FormatNewest), directory.Close()))
	require.NoError(t, markRestored(data))

	copyOver(t, original, data)
	directory, err = node.OpenDirectory(data, identity)
	require.NoError(t, err)
	require.NoError(t, directory.Close())
	stored, err := node.ReadIdentity(data)
	require.NoError(t, err)
	require.EqualValues(t, node.FormatNewest, stored.Format)
	require.False(t, isForRestore(data))
}
