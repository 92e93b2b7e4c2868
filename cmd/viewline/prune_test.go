package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
)

// TestBackupMaintenance: metrics, a broken chain, the check of the age, and prune.
func TestBackupMaintenance(t *testing.T) { synctest.Test(t, testBackupMaintenance) }

func testBackupMaintenance(t *testing.T) {
	c := startCluster(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1})
	t.Setenv("VIEWLINE_COORDINATORS", strings.Join(c.Endpoints(), ","))
	place, metrics := t.TempDir(), filepath.Join(t.TempDir(), "backup.prom")
	want := func(code int, text string, arguments ...string) {
		t.Helper()
		got := execute(t, "", arguments...)
		require.Equal(t, code, got.code, got.err)
		require.Regexp(t, text, got.out+got.err)
	}
	want(ExitOK, "", "put", "a", "1")
	want(ExitOK, "^saved", "backup", place, "--rate", "0.1", "--metrics-file", metrics)
	text, err := os.ReadFile(metrics)
	require.NoError(t, err)
	require.Regexp(t, `(?m)^viewline_backup_last_success_timestamp_seconds\{cluster="[0-9a-f]{32}"\} \d{9,10}$`, string(text))
	want(ExitOK, "full", "backup", "list", place, "--max-age", "1h")
	want(ExitVerification, "the newest backup is too old", "backup", "list", place, "--max-age", "1ms")

	parts, err := filepath.Glob(filepath.Join(place, "*.part"))
	require.NoError(t, err)
	require.NoError(t, os.Remove(parts[0]))
	want(ExitOK, "warning: the newest backup cannot be restored", "backup", "list", place)
	want(ExitVerification, "is missing", "backup", "list", place, "--max-age", "1h")
	want(ExitOK, "warning: making a full backup.* is missing", "backup", place, "--incremental")

	want(ExitOK, "^removed 0 backups, 0 bytes; 2 remain", "backup", "prune", place, "--keep-within", "1h")
	want(ExitVerification, "^removed 0 backups.*\nviewline: backup: damaged: "+filepath.Base(parts[0]), "backup", "prune", place, "--keep-full", "2")
	want(ExitOK, "\nwould remove 1 backups", "backup", "prune", place, "--keep-full", "1", "--dry-run")
	want(ExitOK, "\nremoved 1 backups, .*; 1 remain", "backup", "prune", place, "--keep-full", "1")
	want(ExitOK, `"removed": \[\]`, "backup", "prune", place, "--keep-full", "1", "-o", "json")
	want(ExitOK, "^1 backups", "backup", "verify", place)
	want(ExitNotFound, "there is no backup", "backup", "prune", filepath.Join(place, "none"), "--keep-full", "1")
	want(ExitOK, `--rate float .*\(default 12\)`, "backup", "--help")
}

func TestBackupMaintenanceUsage(t *testing.T) {
	lines := []usageCase{
		{"backup prune x", "say what to keep"},
		{"backup prune x --keep-full -1 --keep-within 1h", "say what to keep"},
		{"backup list x --max-age -1h", "need a positive duration"},
		{"backup x --rate 0.099", "need 0.1 or more"},
	}
	for _, place := range []string{"nfs://127.0.0.1/main", "gs://b", "S3://b", "s3:/b", "s3:b", "file:///tmp/b", "root@localhost:/b"} {
		lines = append(lines, usageCase{"backup " + place, "is not a directory or s3://"}, usageCase{"restore " + place, "is not a directory or s3://"})
	}
	requireUsageErrors(t, lines)
	for _, place := range []string{"./nfs://x", "/mnt/a:/b", "C:/backups", "2027-01-31T12:00:00Z/main", "daily-12:00"} {
		_, err := (&App{}).openLocation(place)
		require.NoError(t, err, place)
	}
}
