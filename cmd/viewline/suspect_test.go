package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/admin/backup"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
)

const suspectText = `backup: suspect: a release before 1.4.0 made the backup from \S+; such backups can lack keys`

// suspectStage is a cluster, and a location for its backups.
type suspectStage struct {
	*testing.T
	source   *cluster.Cluster
	location string
}

func onSuspectStages(t *testing.T, test func(suspectStage)) {
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		testutil.RunVirtual(t, backend, func(t *testing.T) {
			source := startCluster(t, cluster.Options{Backend: backend, Coordinators: 1, Shards: 1, Replicas: 1})
			t.Setenv("VIEWLINE_COORDINATORS", strings.Join(source.Endpoints(), ","))
			succeed(t, "", "put", "a", "1")
			test(suspectStage{t, source, tempdir.New(t)})
		})
	}
}

func (s suspectStage) backUpWithOldRelease(options backup.Options) {
	options.Program = "1.3.0+ea3f11d2a1b2"
	_, err := backup.Run(s.Context(), clustertest.Clerk(s.T, s.source), backup.NewDirectory(s.location), options)
	require.NoError(s, err)
}

// want runs a command, and checks its exit code and its diagnostics.
func (s suspectStage) want(code int, diagnostics string, arguments ...string) result {
	s.Helper()
	got := execute(s.T, "", arguments...)
	require.Equal(s, code, got.code, got.err)
	require.Regexp(s, diagnostics, got.err)
	return got
}

func TestSuspectChainIsNotTrusted(t *testing.T) {
	onSuspectStages(t, func(s suspectStage) {
		s.want(cli.ExitOK, "^$", "backup", s.location)
		s.backUpWithOldRelease(backup.Options{Incremental: true})
		s.want(cli.ExitVerification, suspectText, "backup", "verify", s.location)
		s.want(cli.ExitVerification, suspectText, "backup", "list", s.location, "--max-age", "1h")
		s.want(cli.ExitOK, "^warning: "+suspectText, "backup", "list", s.location)

		const refusal = "(?s)" + suspectText + ".*--allow-suspect"
		directory := filepath.Join(tempdir.New(s.T), "restored")
		s.want(cli.ExitRefused, refusal, "restore", s.location, "--into", directory)
		got := s.want(cli.ExitOK, "^warning: "+suspectText, "restore", s.location, "--into", directory, "--allow-suspect")
		require.Contains(s, got.out, ": 1 keys;")
		target := startCluster(s.T, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1, ForRestore: true})
		s.want(cli.ExitRefused, refusal, "restore", s.location, "--coordinators", strings.Join(target.Endpoints(), ","))
		s.want(cli.ExitRefused, refusal, "revert", "a", "--backup", s.location)
		s.want(cli.ExitOK, "warning: "+suspectText, "revert", "a", "--backup", s.location, "--allow-suspect")

		s.want(cli.ExitOK, "^warning: making a full backup.*"+suspectText, "backup", s.location, "--incremental")
		s.want(cli.ExitOK, "^$", "backup", s.location, "--incremental")
		s.want(cli.ExitOK, "^warning: "+suspectText, "backup", "verify", s.location)
		s.want(cli.ExitOK, "^$", "backup", "list", s.location, "--max-age", "1h")
		s.want(cli.ExitOK, "^$", "restore", s.location, "--into", tempdir.New(s.T))
		s.want(cli.ExitOK, "^$", "backup", "prune", s.location, "--keep-full", "1")
		s.want(cli.ExitOK, "^$", "backup", "verify", s.location)
	})
}

func TestSuspectBackupDisplacesNoReliableOne(t *testing.T) {
	onSuspectStages(t, func(s suspectStage) {
		s.want(cli.ExitOK, "^$", "backup", s.location)
		s.backUpWithOldRelease(backup.Options{IdempotencyKey: "today"})
		s.want(cli.ExitOK, "^warning: "+suspectText, "backup", "prune", s.location, "--keep-full", "1")
		s.want(cli.ExitOK, "^$", "backup", s.location, "--idempotency-key", "today")
		manifest, err := backup.ReadManifest(s.Context(), backup.NewDirectory(s.location))
		require.NoError(s, err)
		require.Len(s, manifest.Backups, 3)
	})
}
