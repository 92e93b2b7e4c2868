//go:build e2e

package main

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/operator"
	"github.com/viewline/viewline/internal/server"
)

// TestObjectsPlacedByRange: a cluster with a split and a pin, from its file to a new member of the coordinator. A directory that
// an older release could open too is not taken for one.
func TestObjectsPlacedByRange(t *testing.T) {
	layout, err := cluster.LocalLayout(t.TempDir(), 1, 2, 1)
	require.NoError(t, err)
	text := "directory = \".\"\nplacement = \"range\"\nsplits = [\"M\"]\n[[pin]]\noid = \"Zoe\"\nshard = 1\n"
	text += fmt.Sprintf("[[coordinator]]\nreplica = 1\naddress = %q\n", layout.Coordinator[0].Address)
	for _, shard := range layout.Shards {
		text += fmt.Sprintf("[[shard]]\nid = %d\n[[shard.replica]]\nreplica = 1\naddress = %q\n", shard.ID, shard.Replicas[0].Address)
	}
	path := filepath.Join(layout.Directory, "cluster.toml")
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	const said = "Objects are placed by range: below M on shard 1, from M on shard 2.\nPinned: Zoe to shard 1.\n"
	for range 2 {
		got := execute(t, "", "init", path)
		require.Equal(t, ExitOK, got.code, got.err)
		require.Contains(t, got.out, said)
	}
	file := func(name string) string { return filepath.Join(layout.Directory, name, cluster.NodeFile) }
	t.Setenv("VIEWLINE_COORDINATORS", layout.Coordinator[0].Address)
	startCommand(t, "coordinator", "--config", file("coordinator-1"))
	startCommand(t, "shardserver", "--config", file("shard-1-1"))
	startCommand(t, "shardserver", "--config", file("shard-2-1"))
	require.NoError(t, operator.AwaitWhole(t.Context(), layout.Groups()))
	for oid, where := range map[string]string{
		"Lea": "Lea is in slot 0 (names below M), which shard 1 serves", "Max": "Max is in slot 1 (names from M), which shard 2 serves",
		"Zoe": "Zoe is pinned to slot 0, which shard 1 serves",
	} {
		require.Equal(t, result{}, execute(t, "", "put", oid, "1"))
		require.Contains(t, execute(t, "", "where", oid).out, where)
	}
	require.Contains(t, execute(t, "", "status").out, said)
	var status struct{ Placement Placement }
	require.NoError(t, json.Unmarshal([]byte(execute(t, "", "status", "-o", "json").out), &status))
	require.Equal(t, Placement{Ranges: []PlacementRange{{"", 1}, {"M", 2}}, Pins: []server.Pin{{OID: "Zoe", Shard: 1}}}, status.Placement)

	address := freeAddress(t)
	got := execute(t, "", "init", "--join", "0", "--address", address, "--directory", filepath.Join(layout.Directory, "coordinator-2"))
	require.Equal(t, ExitOK, got.code, got.err)
	identity := filepath.Join(layout.Directory, "coordinator-2", "data", "IDENTITY")
	made, err := os.ReadFile(identity)
	require.NoError(t, err)
	require.Contains(t, string(made), "\nformat 6\n")
	older := strings.Replace(string(made[:strings.Index(string(made), "checksum")]), "format 6", "format 1", 1)
	older += fmt.Sprintf("checksum %08x\n", crc32.Checksum([]byte(older), crc32.MakeTable(crc32.Castagnoli)))
	require.NoError(t, os.WriteFile(identity, []byte(older), 0o600))
	stop := startCommand(t, "coordinator", "--config", file("coordinator-2"))
	got = execute(t, "", "member", "add", "--group", "0", address)
	require.NotEqual(t, ExitOK, got.code)
	require.Contains(t, got.err, "has format 1, and the group needs 6")
	stop()
	require.NoError(t, os.WriteFile(identity, made, 0o600))
	startCommand(t, "coordinator", "--config", file("coordinator-2"))
	got = execute(t, "", "member", "add", "--group", "0", address)
	require.Equal(t, ExitOK, got.code, got.err)
	require.Contains(t, execute(t, "", "where", "Max").out, "which shard 2 serves by version 2 of the map")
}
