package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
)

func TestCommandsRefuseAddressesOfTwoClusters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var addresses, ids []string
		for range 2 {
			c := startCluster(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1})
			addresses, ids = append(addresses, c.Endpoints()...), append(ids, c.Survey(t.Context())[0].Cluster)
		}
		for _, line := range []string{"status", "put k v", "user list"} {
			got := execute(t, "", append(strings.Fields(line), "--coordinators", strings.Join(addresses, ","))...)
			require.Equal(t, ExitRefused, got.code, got.err)
			require.Contains(t, got.err, ids[0]+" at "+addresses[0])
			require.Contains(t, got.err, ids[1]+" at "+addresses[1])
		}
	})
}

func TestUserListAndStatusShowTheAdministratorsOfTheNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1, TLS: true})
		file := filepath.Join(c.NodeDirectory(1, 1), cluster.NodeFile)
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(file, []byte(strings.Replace(string(text), `["admin"]`, `["ops", "admin"]`, 1)), 0o600))
		require.NoError(t, errors.Join(c.Kill(1, 1), c.Restart(1, 1), c.AwaitWhole(t.Context())))
		t.Setenv("VIEWLINE_COORDINATORS", c.Endpoints()[0])
		t.Setenv("VIEWLINE_IDENTITY", c.Identity())
		shard := c.Groups()[1].Members[0].Address

		require.Contains(t, execute(t, "", "user", "list").out, "Administrators by node.toml at "+shard+": admin, ops\n")
		require.Contains(t, execute(t, "", "status").out, `Nodes differ in administrators: "admin" at `+c.Endpoints()[0]+`; "admin,ops" at `+shard)
	})
}
