package cluster_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/parts/access/certs"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// editAndRestart restarts replicas of shard 1 after replacing old by new in their files.
func editAndRestart(t *testing.T, c *cluster.Cluster, old, new string, replicas ...uint32) {
	t.Helper()
	for _, replica := range replicas {
		file := filepath.Join(c.NodeDirectory(1, replica), cluster.NodeFile)
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		require.Contains(t, string(text), old)
		require.NoError(t, os.WriteFile(file, []byte(strings.Replace(string(text), old, new, 1)), 0o600))
		require.NoError(t, c.Drain(aMinute(t), 1, replica))
		require.NoError(t, c.Restart(1, replica))
		require.NoError(t, c.AwaitHealthy(aMinute(t)))
	}
}

// joinShard sets up a fourth replica of shard 1, and returns its configuration and the note of Join.
func joinShard(t *testing.T, c *cluster.Cluster) (*cluster.NodeConfig, string) {
	t.Helper()
	options := cluster.JoinOptions{Groups: c.Groups(), Group: 1, Address: "127.0.0.1:9104", Parent: tempdir.New(t), Dial: c.DialOptions()}
	if c.Identity() != "" {
		options.Authority = filepath.Join(c.Identity(), "..", "..", "authority")
	}
	joined, err := cluster.Join(aMinute(t), options)
	require.NoError(t, err)
	config, err := cluster.ReadNodeConfig(joined.Node)
	require.NoError(t, err)
	return config, joined.Note
}

func TestARetiredAdministratorDoesNotReturnWithANewNode(t *testing.T) {
	testutil.SkipUnlessFull(t)
	clustertest.Run(t, cluster.Options{Coordinators: 1, Shards: 1, TLS: true}, func(t *testing.T, c *cluster.Cluster) {
		require.Empty(t, operator.SettingsWarning(c.Survey(aMinute(t))))
		editAndRestart(t, c, `["admin"]`, `["ops", "admin"]`, 1, 2, 3)
		editAndRestart(t, c, `["ops", "admin"]`, `["ops"]`, 1)
		require.Contains(t, operator.SettingsWarning(c.Survey(aMinute(t))), `"ops" at `+c.Groups()[1].Members[0].Address)
		config, note := joinShard(t, c)
		require.Equal(t, []string{"ops"}, config.TLS.Administrators)
		require.Contains(t, note, "the members disagree on administrators")

		editAndRestart(t, c, `["ops", "admin"]`, `["ops"]`, 2)
		require.NoError(t, c.Kill(1, 3))
		config, note = joinShard(t, c)
		require.Equal(t, []string{"ops"}, config.TLS.Administrators)
		require.Empty(t, note)
	})
}

func TestANewNodeGetsTheSettingsOfItsGroup(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft}[:testutil.Size(1, 2)] {
		clustertest.Run(t, cluster.Options{Coordinators: 1, Shards: 1, Backend: backend}, func(t *testing.T, c *cluster.Cluster) {
			const edited = "memory = \"1GiB\"\nhistory = \"2h\"\nsessions_max = 99\ntimeouts = {heartbeat = \"100ms\", view_change = \"400ms\"}"
			editAndRestart(t, c, `history = "auto"`, edited, 1, 2, 3)
			config, note := joinShard(t, c)
			require.Empty(t, note)
			require.Equal(t, []any{cluster.Size(1 << 30), 2 * time.Hour, 99, cluster.Timeouts{Heartbeat: 100 * time.Millisecond, ViewChange: 400 * time.Millisecond}},
				[]any{config.Memory, config.History, config.SessionsMax, config.Timeouts})

			time.Sleep(7 * time.Second) // until they are recorded
			require.NoError(t, c.Kill(cluster.CoordinatorGroup, 1))
			require.NoError(t, c.Restart(cluster.CoordinatorGroup, 1))
			editAndRestart(t, c, "1GiB", "2GiB", 1, 2)
			_, err := c.Transfer(aMinute(t), 1, 1)
			require.NoError(t, err)
			time.Sleep(2 * time.Second)
			require.Contains(t, operator.SettingsWarning(c.Survey(aMinute(t))), `Nodes disagree on memory: "1GiB" at `+c.Groups()[1].Members[2].Address)
			config, note = joinShard(t, c)
			require.Equal(t, cluster.Size(1<<30), config.Memory, "not that of the primary and the majority")
			require.Contains(t, note, "that they agreed on")
		})
	}
}

func TestJoinRejectsUntrustedCA(t *testing.T) {
	clustertest.Run(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1, TLS: true}, func(t *testing.T, c *cluster.Cluster) {
		retired, err := certs.NewAuthority(c.Survey(aMinute(t))[0].Cluster)
		require.NoError(t, err)
		options := cluster.JoinOptions{
			Groups: c.Groups(), Group: 1, Address: "127.0.0.1:9104", Parent: tempdir.New(t), Authority: tempdir.New(t), Dial: c.DialOptions(),
		}
		require.NoError(t, retired.Write(options.Authority))
		_, err = cluster.Join(aMinute(t), options)
		require.ErrorIs(t, err, cluster.ErrJoin)
		require.ErrorContains(t, err, "give its current CA")
		written, err := os.ReadDir(options.Parent)
		require.NoError(t, err)
		require.Empty(t, written)
	})
}
