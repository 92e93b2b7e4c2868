package cluster_test

import (
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/testing/tempdir"
)

// The coordinator is upgraded to the format with users only if all members confirm. It keeps serving, and keeps the format
// across a restart.
func TestUpgradeOfTheCoordinator(t *testing.T) { onBackendsInFull(t, testUpgradeOfTheCoordinator) }

func testUpgradeOfTheCoordinator(t *testing.T, backend string) {
	options := cluster.Options{Coordinators: 3, Shards: 1, Replicas: 1, Directory: tempdir.New(t)}
	id := [16]byte{1, 2, 3}
	require.NoError(t, os.WriteFile(filepath.Join(options.Directory, "cluster-id"), []byte(hex.EncodeToString(id[:])+"\n"), 0o600))
	require.NoError(t, datadir.Create(filepath.Join(options.Directory, "coordinator-2", "data"), datadir.Identity{Cluster: id, Replica: 2, Incarnation: 1}))
	c := startOn(t, backend, options)
	connected := clustertest.Clerk(t, c)
	formats := func() (of []uint32) {
		for replica := uint32(1); replica <= 3; replica++ {
			identity, err := datadir.ReadIdentity(dataOf(t, c, 0, replica))
			require.NoError(t, err)
			of = append(of, identity.Format)
		}
		return of
	}
	put(t, connected, "a", "1")
	require.Equal(t, []uint32{1, 1, 1}, formats())

	require.NoError(t, c.Kill(0, 3))
	_, err := operator.Upgrade(within(t), c.Groups(), operator.UpgradeOptions{Dial: onNetwork})
	require.ErrorIs(t, err, operator.ErrUpgradeBlocked)
	require.NoError(t, c.Restart(0, 3))
	require.NoError(t, c.AwaitHealthy(within(t)))
	for range 2 {
		done, err := operator.Upgrade(within(t), c.Groups(), operator.UpgradeOptions{Dial: onNetwork})
		require.NoError(t, err)
		require.EqualValues(t, datadir.FormatRoster, done.Groups[0].Format)
		require.Equal(t, []uint32{datadir.FormatRoster, datadir.FormatRoster, datadir.FormatRoster}, formats())
	}
	for replica := uint32(1); replica <= 3; replica++ {
		require.NoError(t, c.Kill(0, replica))
	}
	for replica := uint32(1); replica <= 3; replica++ {
		require.NoError(t, c.Restart(0, replica))
	}
	require.NoError(t, c.AwaitHealthy(within(t)))
	for n := range 10 {
		put(t, connected, fmt.Sprint("b", n), "2")
	}
	for _, replica := range operator.Survey(within(t), c.Groups()[:1], onNetwork...) {
		require.EqualValues(t, datadir.FormatRoster, replica.Format, "replica %d", replica.Replica)
	}
}
