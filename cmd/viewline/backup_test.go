package main

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/backup"
	"github.com/viewline/viewline/internal/server"
)

// TestBackupCommands saves a cluster, and restores it into another one.
func TestBackupCommands(t *testing.T) { synctest.Test(t, testBackupCommands) }

func testBackupCommands(t *testing.T) {
	small := cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1}
	t.Setenv("VIEWLINE_COORDINATORS", strings.Join(startCluster(t, small).Endpoints(), ","))
	place := filepath.Join(t.TempDir(), "backups")
	want := func(code int, text string, arguments ...string) {
		t.Helper()
		got := execute(t, "", arguments...)
		require.Equal(t, code, got.code, got.err)
		require.Regexp(t, "^"+text+"$", got.out+got.err)
	}
	const moment = `\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z`
	none := regexp.QuoteMeta("viewline: backup: there is no backup in "+place+": ") + `.*\n  make one: .*\n`
	want(ExitNotFound, none, "backup", "--incremental", place)
	want(ExitNotFound, none, "backup", "list", place)
	want(ExitNotFound, none, "backup", "verify", place)
	want(ExitOK, "", "put", "a", "1")
	want(ExitOK, "saved the state of "+moment+`, timestamp \d+: 1 objects, 32 bytes`+"\n", "backup", place)
	want(ExitOK, "", "put", "a", "2")
	want(ExitOK, "", "put", "b", "3")
	var second backup.Backup
	require.NoError(t, json.Unmarshal([]byte(execute(t, "", "backup", place, "--incremental", "-o", "json").out), &second))
	require.EqualValues(t, 2, second.Objects)
	want(ExitOK, `TIME +TIMESTAMP +KIND +OBJECTS +SIZE\n`+moment+` +\d+ +full +1 +\d+ bytes\n`+moment+` +`+
		strconv.FormatUint(uint64(second.Timestamp), 10)+` +incremental +2 +\d+ bytes\n`, "backup", "list", place)
	want(ExitOK, `2 backups, 2 files, \d+ bytes: all as they were written\n`, "backup", "verify", place)
	want(ExitRefused, `(?s)viewline: the cluster was not set up for a restore: the node at .* serves everybody.*\n  nothing is changed; .*`, "restore", place)

	small.ForRestore, small.Admin = true, true
	restored := startCluster(t, small)
	t.Setenv("VIEWLINE_COORDINATORS", strings.Join(restored.Endpoints(), ","))
	ready := func() int {
		for _, address := range restored.AdminAddrs() {
			response, err := (&http.Client{Transport: &http.Transport{DialContext: network.DialContext, DisableKeepAlives: true}}).Get("http://" + address + "/readyz")
			require.NoError(t, err)
			require.NoError(t, response.Body.Close())
			return response.StatusCode
		}
		return 0
	}
	require.Equal(t, http.StatusServiceUnavailable, ready())
	want(ExitUnavailable, `(?s)viewline: .*this cluster is being restored.*`, "backup", filepath.Join(t.TempDir(), "none"), "--timeout", "1s")
	want(ExitUnavailable, `(?s)viewline: .*this cluster is being restored.*`, "get", "a", "--timeout", "1s")
	want(ExitOK, `(?s).*The cluster was set up for a restore, and serves nobody else.*`, "status")
	want(ExitNotFound, `(?s)viewline: backup: there is no such backup: the first one is of .*`, "restore", place, "--at", "1999-01-01T00:00:00Z")
	want(ExitOK, "restored the state of "+moment+`, timestamp \d+: 1 objects; the cluster serves`+"\n",
		"restore", place, "--at", strconv.FormatUint(uint64(second.Timestamp-1), 10))
	want(ExitOK, "1\n", "get", "a")
	require.Equal(t, http.StatusOK, ready())
	want(ExitRefused, `(?s)viewline: the cluster was not set up for a restore, or that has ended\n.*`, "restore", place)

	file := filepath.Join(place, second.Files[0].Name)
	require.NoError(t, os.Truncate(file, 20))
	want(ExitVerification, `viewline: backup: damaged: `+regexp.QuoteMeta(second.Files[0].Name)+` has 20 bytes of \d+\n`, "backup", "verify", place)
}

func TestBackupUsage(t *testing.T) {
	requireUsageErrors(t, []usageCase{
		{"backup", "wrong number of arguments, 0; usage: viewline backup PLACE"},
		{"backup x --rate 0.01", "--rate is 0.01, need 0.1 or more"},
		{"backup x --rate NaN", "--rate is NaN"},
		{"restore x --at yesterday", `--at is "yesterday", need a time`},
		{"backup list s3:///x", "need s3://BUCKET/PREFIX"},
		{"init --for-restore --join 1 --address 127.0.0.1:7101", "--for-restore is for a new cluster"},
	})
}

// TestInitForRestore: a run that goes on after an interrupted one marks all directories as that has, and a later one none.
func TestInitForRestore(t *testing.T) {
	layout, err := cluster.LocalLayout(t.TempDir(), 1, 1, 1)
	require.NoError(t, err)
	layout.ForRestore = true
	_, err = server.Initialise(layout)
	require.NoError(t, err)
	mark := func(name string) string { return filepath.Join(layout.Directory, name, "data", "RESTORING") }
	require.NoError(t, os.Remove(mark("shard-1-1")))
	require.NoError(t, os.Remove(filepath.Join(layout.Directory, "cluster-initialised")))
	layout.ForRestore = false
	_, err = server.Initialise(layout)
	require.NoError(t, err)
	require.FileExists(t, mark("shard-1-1"))
	require.NoError(t, os.Remove(mark("shard-1-1")))
	layout.ForRestore = true
	_, err = server.Initialise(layout)
	require.NoError(t, err)
	require.NoFileExists(t, mark("shard-1-1"), "the cluster was set up before")
}
