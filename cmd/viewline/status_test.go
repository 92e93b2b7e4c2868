package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/buildinfo"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/manage"
)

// testWrongAddress: if the coordinator's address belongs to a shard's node, the error says so immediately, and does
// not report anything as unavailable.
func testWrongAddress(t *testing.T, c *cluster.Cluster) {
	for _, command := range []string{"get", "status"} {
		line := []string{command, "--coordinators", c.Groups()[1].Members[0].Address, "--timeout", "0"}
		if command == "get" {
			line = append(line, "a")
		}
		got := execute(t, "", line...)
		require.Equal(t, cli.ExitUnavailable, got.code)
		require.Contains(t, got.err, "is a node of shard 1")
		require.Contains(t, got.err, "pass the addresses of the coordinator")
		require.NotContains(t, got.err, "no coordinator is reachable")
	}
}

func testStatus(t *testing.T, c *cluster.Cluster) {
	time.Sleep(2 * time.Second) // until the shards have a version horizon
	got := execute(t, "", "status")
	require.Equal(t, cli.ExitOK, got.code, got.err)
	require.Equal(t, 1+7+1+3, strings.Count(got.out, "\n"))
	require.Contains(t, got.out, "\nHistory: all keys can be read back to ")
	require.Regexp(t, `"oldest_snapshot": \{\s+"timestamp": "\d+"`, execute(t, "", "status", "-o", "json").out)
	require.Contains(t, got.out, "\nVersion: "+buildinfo.Version)
	require.Equal(t, 3, strings.Count(got.out, "serving"))
	require.Contains(t, got.out, "The coordinator cannot lose a replica.")
	require.NoError(t, c.Kill(2, 3))
	require.NoError(t, c.Kill(2, 2))
	got = execute(t, "", "status", "-o", "json")
	require.Equal(t, cli.ExitUnavailable, got.code)
	var status struct {
		Replicas   []operator.Replica  `json:"replicas"`
		Assessment operator.Assessment `json:"assessment"`
	}
	require.NoError(t, json.NewDecoder(io.Reader(strings.NewReader(got.out))).Decode(&status))
	require.Len(t, status.Replicas, 7)
	require.Equal(t, operator.Down, status.Assessment.Health)
	require.Contains(t, status.Assessment.Sentence, "Shard 2 is down")
}

func TestCommandsRefuseAddressesOfTwoClusters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var addresses, ids []string
		for range 2 {
			c := startCluster(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1})
			addresses, ids = append(addresses, c.Endpoints()...), append(ids, c.Survey(t.Context())[0].Cluster)
		}
		for _, line := range []string{"status", "put k v", "user list"} {
			got := execute(t, "", append(strings.Fields(line), "--coordinators", strings.Join(addresses, ","))...)
			require.Equal(t, cli.ExitRefused, got.code, got.err)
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
		require.NoError(t, errors.Join(c.Kill(1, 1), c.Restart(1, 1), c.AwaitHealthy(t.Context())))
		t.Setenv("VIEWLINE_COORDINATORS", c.Endpoints()[0])
		t.Setenv("VIEWLINE_IDENTITY", c.Identity())
		shard := c.Groups()[1].Members[0].Address

		require.Contains(t, execute(t, "", "user", "list").out, "Administrators in node.toml at "+shard+": admin, ops\n")
		require.Contains(t, execute(t, "", "status").out, `Nodes disagree on administrators: "admin" at `+c.Endpoints()[0]+`; "admin,ops" at `+shard)
	})
}

// One replica of each group can be in the large zone, so three of its four nodes have no data, and two no replica.
func TestStatusAdvisesShardsForIdleNodes(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	for _, backend := range []string{"vr", "raft"} {
		testutil.RunVirtual(t, backend, func(t *testing.T) {
			const founders = "127.0.0.1:9001,127.0.0.1:9002,127.0.0.1:9003"
			t.Setenv("VIEWLINE_COORDINATORS", founders)
			root := tempdir.New(t)
			for i, zone := range strings.Fields("a b c c c c") {
				flags := []string{"--join", founders, "--zone", zone}
				if i < 3 {
					flags = append(flags, "--expect", "3", "--backend", backend)
				}
				startInProcess(t, filepath.Join(root, strconv.Itoa(i)), fmt.Sprintf("127.0.0.1:%d", 9001+i), flags...)
			}
			idle := func() int {
				var status manage.Status
				eventually(t, "plan", "--wait")
				require.NoError(t, json.Unmarshal([]byte(succeed(t, "", "nodes", "-o", "json")), &status))
				busy := slices.DeleteFunc(status.Nodes, func(n manage.Node) bool { return n.Replicas == 0 })
				return 6 - len(busy)
			}
			testutil.Eventually(t, "all nodes have joined", func() bool { return idle() == 2 })

			status := succeed(t, "", "status")
			note := regexp.MustCompile(`(?m)^Nodes without data, .*: \S+, \S+, \S+ To use them: viewline (.*)$`)
			match := note.FindStringSubmatch(status)
			require.NotNil(t, match, status)
			require.Contains(t, status, "Every group can lose 1 replica")
			succeed(t, "", strings.Fields(match[1])...)
			require.Zero(t, idle())
			require.NotContains(t, succeed(t, "", "status"), "without data")

			drained := succeed(t, "", "nodes", "drain", "127.0.0.1:9005", "127.0.0.1:9006")
			require.Regexp(t, `9005 has no replicas.* remove \S+:9005\n\S+:9006 has no replicas`, drained)
			require.Equal(t, 2, idle())
		})
	}
}

func TestCommandsReportTheSafetyThatExists(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for _, backend := range []string{"vr", "raft"} {
		testutil.RunVirtual(t, backend, func(t *testing.T) {
			const founders = "127.0.0.1:9001,127.0.0.1:9002,127.0.0.1:9003"
			t.Setenv("VIEWLINE_COORDINATORS", founders)
			root := tempdir.New(t)
			for i, zone := range strings.Fields("a b c a") {
				flags := []string{"--join", founders, "--zone", zone}
				if i < 3 {
					flags = append(flags, "--expect", "3", "--backend", backend)
				}
				startInProcess(t, filepath.Join(root, strconv.Itoa(i)), fmt.Sprintf("127.0.0.1:%d", 9001+i), flags...)
			}
			const warning = "warning: the cluster will not survive the loss of a zone"
			require.Contains(t, eventually(t, "nodes", "drain", "127.0.0.1:9003", "--dry-run").err, warning)
			require.NotContains(t, eventually(t, "plan", "--wait", "--strict").err, warning)
			require.Contains(t, succeed(t, "", "status"), "survives the loss of any one zone")
			require.Contains(t, eventually(t, "nodes", "stop", "127.0.0.1:9003", "--dry-run").err, "another zone")

			require.Equal(t, 1, strings.Count(eventually(t, "nodes", "drain", "127.0.0.1:9003").err, warning))
			require.Contains(t, eventually(t, "plan", "--wait").err, warning)
			require.Contains(t, succeed(t, "", "status"), "would not survive the loss of zone a.")
			require.Regexp(t, `"critical":\s*\[\s*"a"\s*\]`, succeed(t, "", "status", "-o", "json"))

			require.Equal(t, cli.ExitOK, execute(t, "", "plan", "--replicas", "5", "--wait", "--strict=false").code)
			require.Equal(t, cli.ExitOK, execute(t, "", "plan").code)
			require.Equal(t, cli.ExitOK, execute(t, "", "plan", "--wait", "--dry-run").code)
			got := execute(t, "", "plan", "--wait")
			require.Equal(t, cli.ExitVerification, got.code, got.err)
			require.Contains(t, got.err, "5 replicas need 5 nodes")
			require.Equal(t, cli.ExitUsage, execute(t, "", "plan", "--strict").code)
		})
	}
}
