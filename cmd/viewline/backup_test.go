package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/testing/tempdir"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/admin/backup"
	"github.com/viewline/viewline/internal/node/server"
)

// TestBackupCommands saves a cluster, and restores it into another one.
func TestBackupCommands(t *testing.T) { synctest.Test(t, testBackupCommands) }

func testBackupCommands(t *testing.T) {
	small := cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1}
	t.Setenv("VIEWLINE_COORDINATORS", strings.Join(startCluster(t, small).Endpoints(), ","))
	location := filepath.Join(tempdir.New(t), "backups")
	want := func(code int, text string, arguments ...string) {
		t.Helper()
		got := execute(t, "", arguments...)
		require.Equal(t, code, got.code, got.err)
		require.Regexp(t, "^"+text+"$", got.out+got.err)
	}
	const moment = `\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z`
	none := regexp.QuoteMeta("viewline: backup: there is no backup in "+location+": ") + `.*\n  check the location, .*\n`
	want(cli.ExitNotFound, none, "backup", "--incremental", location)
	want(cli.ExitNotFound, none, "backup", "list", location)
	want(cli.ExitNotFound, none, "backup", "verify", location)
	want(cli.ExitOK, "", "put", "a", "1")
	want(cli.ExitOK, "saved the state as of "+moment+`, timestamp \d+: 1 keys, 32 bytes`+"\n", "backup", location)
	want(cli.ExitOK, "", "put", "a", "2")
	want(cli.ExitOK, "", "put", "b", "3")
	var second backup.Backup
	require.NoError(t, json.Unmarshal([]byte(execute(t, "", "backup", location, "--incremental", "-o", "json").out), &second))
	require.EqualValues(t, 2, second.Objects)
	want(cli.ExitOK, `TIME +TIMESTAMP +KIND +OBJECTS +SIZE\n`+moment+` +\d+ +full +1 +\d+ bytes\n`+moment+` +`+
		strconv.FormatUint(uint64(second.Timestamp), 10)+` +incremental +2 +\d+ bytes\n`, "backup", "list", location)
	want(cli.ExitOK, `2 backups, 2 files, \d+ bytes: all checksums match\n`, "backup", "verify", location)
	want(cli.ExitRefused, `(?s)viewline: the cluster is not waiting for a restore: the node at .* is serving clients.*\n  nothing was changed; .*`, "restore", location)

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
	want(cli.ExitUnavailable, `(?s)viewline: .*this cluster is being restored.*`, "backup", filepath.Join(tempdir.New(t), "none"), "--timeout", "1s")
	want(cli.ExitUnavailable, `(?s)viewline: .*this cluster is being restored.*`, "get", "a", "--timeout", "1s")
	want(cli.ExitOK, `(?s).*The cluster is waiting for a restore, and serves no clients.*`, "status")
	want(cli.ExitNotFound, `(?s)viewline: backup: there is no such backup: the oldest one is from .*`, "restore", location, "--at", "1999-01-01T00:00:00Z")
	want(cli.ExitOK, "restored the state as of "+moment+`, timestamp \d+: 1 keys; the cluster is serving\n`+
		"the store has backend vr, 1 shard and hash placement\n",
		"restore", location, "--at", strconv.FormatUint(uint64(second.Timestamp-1), 10))
	want(cli.ExitOK, "1\n", "get", "a")
	require.Equal(t, http.StatusOK, ready())
	want(cli.ExitRefused, `(?s)viewline: the cluster is not waiting for a restore: its restore has already finished\n.*`, "restore", location)

	file := filepath.Join(location, second.Files[0].Name)
	require.NoError(t, os.Truncate(file, 20))
	want(cli.ExitVerification, `viewline: backup: damaged: `+regexp.QuoteMeta(second.Files[0].Name)+` has 20 bytes of \d+\n`, "backup", "verify", location)
}

func TestBackupUsage(t *testing.T) {
	requireUsageErrors(t, []usageCase{
		{"backup", "wrong number of arguments (0); usage: viewline backup LOCATION"},
		{"backup x --rate 0.01", "invalid --rate 0.01: must be at least 0.1"},
		{"backup x --rate NaN", "invalid --rate NaN"},
		{"restore x --at yesterday", `invalid --at "yesterday": must be a time`},
		{"restore x --backend raft", "--backend needs a directory"},
		{"restore x --into=", "--into is empty"},
		{"restore x --into y --shards=-1", "--shards must be from 1"},
		{"backup list s3:///x", "need s3://BUCKET/PREFIX"},
		{"init --for-restore --join 1 --address 127.0.0.1:7101", "--for-restore cannot be used with --join"},
	})
}

// TestBackupMaintenance covers the metrics file, a broken chain of backups, --max-age and prune.
func TestBackupMaintenance(t *testing.T) { synctest.Test(t, testBackupMaintenance) }

func testBackupMaintenance(t *testing.T) {
	c := startCluster(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1})
	t.Setenv("VIEWLINE_COORDINATORS", strings.Join(c.Endpoints(), ","))
	location, metrics := tempdir.New(t), filepath.Join(tempdir.New(t), "backup.prom")
	want := func(code int, text string, arguments ...string) {
		t.Helper()
		got := execute(t, "", arguments...)
		require.Equal(t, code, got.code, got.err)
		require.Regexp(t, text, got.out+got.err)
	}
	want(cli.ExitOK, "", "put", "a", "1")
	want(cli.ExitOK, "^saved", "backup", location, "--rate", "0.1", "--metrics-file", metrics)
	text, err := os.ReadFile(metrics)
	require.NoError(t, err)
	require.Regexp(t, `(?m)^viewline_backup_last_success_timestamp_seconds\{cluster="[0-9a-f]{32}"\} \d{9,10}$`, string(text))
	want(cli.ExitOK, "full", "backup", "list", location, "--max-age", "1h")
	want(cli.ExitVerification, "the newest backup is too old", "backup", "list", location, "--max-age", "1ms")

	parts, err := filepath.Glob(filepath.Join(location, "*.part"))
	require.NoError(t, err)
	require.NoError(t, os.Remove(parts[0]))
	want(cli.ExitOK, "warning: the newest backup cannot be restored", "backup", "list", location)
	want(cli.ExitVerification, "is missing", "backup", "list", location, "--max-age", "1h")
	want(cli.ExitOK, "warning: making a full backup.* is missing", "backup", location, "--incremental")

	want(cli.ExitOK, "^removed 0 backups, 0 bytes; 2 remain", "backup", "prune", location, "--keep-within", "1h")
	want(cli.ExitVerification, "^removed 0 backups.*\nviewline: backup: damaged: "+filepath.Base(parts[0]), "backup", "prune", location, "--keep-full", "2")
	want(cli.ExitOK, "\nwould remove 1 backups", "backup", "prune", location, "--keep-full", "1", "--dry-run")
	want(cli.ExitOK, "\nremoved 1 backups, .*; 1 remain", "backup", "prune", location, "--keep-full", "1")
	want(cli.ExitOK, `"removed": \[\]`, "backup", "prune", location, "--keep-full", "1", "-o", "json")
	want(cli.ExitOK, "^1 backups", "backup", "verify", location)
	want(cli.ExitNotFound, "there is no backup", "backup", "prune", filepath.Join(location, "none"), "--keep-full", "1")
	want(cli.ExitOK, `--rate float .*\(default: 12, but none`, "backup", "--help")
}

func TestBackupMaintenanceUsage(t *testing.T) {
	lines := []usageCase{
		{"backup prune x", "a retention policy is required"},
		{"backup prune x --keep-full -1 --keep-within 1h", "a retention policy is required"},
		{"backup x --prune-when-full", "a retention policy is required"},
		{"backup x --keep-full 7", "need --prune-when-full"},
		{"backup x --idempotency-key \xff", "must be UTF-8"},
		{"backup list x --max-age -1h", "must be positive"},
		{"backup x --rate 0.099", "must be at least 0.1"},
	}
	for _, location := range []string{"nfs://127.0.0.1/main", "gs://b", "S3://b", "s3:/b", "s3:b", "file:///tmp/b", "root@localhost:/b"} {
		lines = append(lines, usageCase{"backup " + location, "is not a directory or s3://"}, usageCase{"restore " + location, "is not a directory or s3://"})
	}
	requireUsageErrors(t, lines)
}

// TestRestoreIntoAStandaloneStore restores a backup of one cluster.Open store into another.
func TestRestoreIntoAStandaloneStore(t *testing.T) { synctest.Test(t, testRestoreIntoAStandaloneStore) }

func testRestoreIntoAStandaloneStore(t *testing.T) {
	ctx, location, directory := t.Context(), tempdir.New(t), filepath.Join(tempdir.New(t), "restored")
	want := func(code int, text string, arguments ...string) string {
		t.Helper()
		got := execute(t, "", arguments...)
		require.Equal(t, code, got.code, got.err)
		require.Regexp(t, text, got.out+got.err)
		return got.out + got.err
	}
	time.Sleep(466 * time.Millisecond) // the backup's time must not be a whole second
	old, err := cluster.Open(ctx, tempdir.New(t), cluster.OpenOptions{Network: network})
	require.NoError(t, err)
	t.Setenv("VIEWLINE_COORDINATORS", old.Addr())
	want(cli.ExitOK, "", "put", "a", "1")
	var saved backup.Backup
	require.NoError(t, json.Unmarshal([]byte(want(cli.ExitOK, "", "backup", location, "-o", "json")), &saved))
	require.NotZero(t, saved.Time.Nanosecond())
	want(cli.ExitRefused, "viewline start --for-restore", "restore", location)
	require.NoError(t, old.Close())

	require.NoError(t, startForRestore(t, directory, "127.0.0.1:9001")())
	_, err = cluster.Open(ctx, directory, cluster.OpenOptions{Network: network})
	require.ErrorContains(t, err, "has not finished")

	stop := startForRestore(t, directory, "127.0.0.1:9002")
	want(cli.ExitUnavailable, "being restored", "get", "a", "--timeout", "1s")
	refusal := want(cli.ExitNotFound, "the oldest one is from", "restore", location, "--at", "1999-01-01T00:00:00Z")
	want(cli.ExitOK, "1 keys; the cluster is serving", "restore", location, "--at", regexp.MustCompile(`is from (\S+)`).FindStringSubmatch(refusal)[1])
	before := strconv.FormatUint(uint64(saved.Timestamp), 10)
	for _, arguments := range [][]string{{"get", "a", "--at", before}, {"get", "a", "--age", "30s"}, {"watch", "a", "--from", before}} {
		want(cli.ExitRefused, "a restore discards all earlier history", arguments...)
	}
	require.NoError(t, stop())

	_, err = server.OpenStore(ctx, forRestore(directory, "127.0.0.1:9002"))
	require.ErrorIs(t, err, operator.ErrNotForRestore)

	restored, err := cluster.Open(ctx, directory, cluster.OpenOptions{Network: network})
	require.NoError(t, err)
	t.Setenv("VIEWLINE_COORDINATORS", restored.Addr())
	want(cli.ExitOK, "^1\n$", "get", "a")
	want(cli.ExitOK, "", "put", "b", "2")
	require.NoError(t, restored.Close())
}

func TestRestoreIntoADirectory(t *testing.T) {
	for _, backend := range []string{"vr", "raft"} {
		t.Run(backend, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { testRestoreIntoADirectory(t, backend) })
		})
	}
}

func testRestoreIntoADirectory(t *testing.T, backend string) {
	location, directory := tempdir.New(t), tempdir.New(t)
	want := func(code int, text string, arguments ...string) {
		t.Helper()
		got := execute(t, "", arguments...)
		require.Equal(t, code, got.code, got.err)
		require.Regexp(t, text, got.out+got.err)
	}
	// The credentials belong to the cluster that was lost.
	restore := []string{
		"restore", location, "--into", directory, "--backend", backend, "--shards=2", "--identity=old", "--token=old",
	}
	want(cli.ExitNotFound, "there is no backup", restore...)
	founder := forRestore(directory, "127.0.0.1:9001")
	founder.ForRestore, founder.Join, founder.Expect = false, []string{founder.Listen, "127.0.0.1:9002"}, 2
	_, err := server.OpenStore(t.Context(), founder)
	require.ErrorContains(t, err, "is being restored")
	_, err = cluster.Open(t.Context(), directory, cluster.OpenOptions{Network: network})
	require.ErrorContains(t, err, "is being restored")

	source := startCluster(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1})
	t.Setenv("VIEWLINE_COORDINATORS", strings.Join(source.Endpoints(), ","))
	want(cli.ExitOK, "", "put", "a", "1")
	want(cli.ExitOK, "", "backup", location)
	parts, err := filepath.Glob(filepath.Join(location, "*.part"))
	require.NoError(t, err)
	require.NoError(t, os.Rename(parts[0], parts[0]+".away"))
	want(cli.ExitVerification, "damaged", restore...)
	require.NoError(t, os.Rename(parts[0]+".away", parts[0]))
	other := map[string]string{"vr": "raft", "raft": "vr"}[backend]
	for _, flag := range []string{"--shards=3", "--backend=" + other, "--placement=hashtag", "--log=bbolt"} {
		want(cli.ExitRefused, "with other flags", append(restore, flag)...)
	}
	_, err = server.OpenStore(t.Context(), founder)
	require.ErrorContains(t, err, "is being restored")

	want(cli.ExitOK, "^restored .* 1 keys; a node can now start with --dir .*\nthe store has backend "+backend+
		", 2 shards .*\nwarning: .*\n.* --backend vr --shards 1 --placement hash\n$", restore...)
	want(cli.ExitRefused, "already contains a store\n.*new or empty directory", restore...)

	restored, err := cluster.Open(t.Context(), directory, cluster.OpenOptions{Network: network})
	require.NoError(t, err)
	t.Setenv("VIEWLINE_COORDINATORS", restored.Addr())
	want(cli.ExitOK, "^1\n$", "get", "a")
	want(cli.ExitOK, `(?s)("backend": "`+backend+`".*){3}`, "status", "-o", "json")
	require.NoError(t, restored.Close())
}

// A watch does not report the writes that force has undone, so an increment would keep them. Force is only for VR.
func TestIncrementAfterForce(t *testing.T) { synctest.Test(t, testIncrementAfterForce) }

func testIncrementAfterForce(t *testing.T) {
	c := startCluster(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 3})
	t.Setenv("VIEWLINE_COORDINATORS", strings.Join(c.Endpoints(), ","))
	location, force := tempdir.New(t), []string{"force", "--accept-loss"}
	succeed(t, "", "put", "a", "1")
	succeed(t, "", "put", "a", "lost in the log")
	succeed(t, "", "backup", location)
	time.Sleep(2 * time.Second)

	for replica := uint32(1); replica <= 3; replica++ {
		require.NoError(t, c.Kill(1, replica))
		force = append(force, c.NodeDirectory(1, replica))
		files, err := filepath.Glob(filepath.Join(c.NodeDirectory(1, replica), "data", "*"))
		require.NoError(t, err)
		for _, file := range files {
			if data, _ := os.ReadFile(file); bytes.Contains(data, []byte("lost in")) {
				require.NoError(t, os.WriteFile(file, bytes.ReplaceAll(data, []byte("lost in"), []byte("damaged")), 0o600))
			}
		}
	}
	require.Contains(t, execute(t, "", force...).out, "Done: group 1 continues")
	require.NoError(t, errors.Join(c.Restart(1, 1), c.Restart(1, 2), c.Restart(1, 3), c.AwaitHealthy(t.Context())))
	time.Sleep(2 * time.Second)
	require.Equal(t, "1\n", succeed(t, "", "get", "a"))

	got := execute(t, "", "backup", location, "--incremental", "-o", "json")
	require.Contains(t, got.err, "making a full backup, because the cluster may lack writes")
	require.Contains(t, got.out, `"incremental": false`)
	got = execute(t, "", "backup", location, "--incremental", "-o", "json")
	require.Empty(t, got.err)
	require.Contains(t, got.out, `"incremental": true`)
}

func forRestore(directory, address string) server.StoreOptions {
	return server.StoreOptions{Directory: directory, Listen: address, ForRestore: true, Node: server.NodeOptions{Network: network}}
}

// startForRestore is `start --for-restore` without its process-wide settings. It points later commands at the store.
func startForRestore(t *testing.T, directory, address string) (stop func() error) {
	t.Helper()
	store, err := server.OpenStore(t.Context(), forRestore(directory, address))
	require.NoError(t, err)
	running, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- store.Run(running, time.Second) }()
	require.True(t, store.Restoring)
	t.Setenv("VIEWLINE_COORDINATORS", address)
	return func() error {
		cancel()
		return <-ended
	}
}
