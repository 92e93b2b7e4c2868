//go:build e2e && linux

package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/admin/backup"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// fullBackupVolume returns a location with some backups, on a volume without a free byte.
func fullBackupVolume(t *testing.T, backups int, hasReserve bool) (location string) {
	location = t.TempDir()
	if err := syscall.Mount("viewline", location, "tmpfs", 0, "size=2m"); err != nil {
		t.Skip("it needs root:", err)
	}
	t.Cleanup(func() { require.NoError(t, syscall.Unmount(location, syscall.MNT_DETACH)) })
	t.Setenv("VIEWLINE_COORDINATORS", jobNode)
	startInProcess(t, t.TempDir(), jobNode)
	eventually(t, "put", "a", strings.Repeat("x", 100_000))
	for range backups {
		succeed(t, "", "backup", location)
	}
	if !hasReserve { // as in a location of 1.2.0
		require.NoError(t, os.Remove(filepath.Join(location, "manifest.json.reserve")))
	}
	require.ErrorIs(t, os.WriteFile(filepath.Join(location, "other"), make([]byte, 2<<20), 0o600), syscall.ENOSPC)
	return location
}

func TestPruneOnAFullVolume(t *testing.T) {
	for name, hasReserve := range map[string]bool{"with a reserve": true, "without": false} {
		testutil.RunVirtual(t, name, func(t *testing.T) {
			location := fullBackupVolume(t, 3, hasReserve)
			refused := execute(t, "", "backup", location)
			require.Equal(t, cli.ExitServer, refused.code)
			require.Contains(t, refused.err, "N + 1 full backups, and the last one has 100")
			require.Contains(t, succeed(t, "", "backup", "prune", location, "--keep-full=3"), "removed 0 backups")

			store := backup.NewDirectory(location)
			defer store.Close()
			pruned, err := backup.Prune(t.Context(), store, backup.PruneOptions{Progress: func(backup.File) {
				require.Equal(t, cli.ExitRefused, execute(t, "", "backup", location).code)
				manifest, err := backup.ReadManifest(t.Context(), store)
				require.NoError(t, err)
				require.Equal(t, hasReserve, manifest.Lease != nil)
			}})
			require.NoError(t, err)
			require.Len(t, pruned.Removed, 2)
			succeed(t, "", "backup", location)
			require.Contains(t, succeed(t, "", "backup", "verify", location), "2 backups")
		})
	}
}

// The volume has room for keepFull + 1 backups, and last night's prune has failed.
func TestTheChartsJobRecoversFromAFullVolume(t *testing.T) {
	testutil.RunVirtual(t, "vr", func(t *testing.T) {
		location := fullBackupVolume(t, keptNights+1, true)
		require.True(t, readChartJob(t, "current")(t, func(arguments []string) int {
			if i := slices.Index(arguments, jobLocation); i >= 0 {
				arguments[i] = location
			}
			got := execute(t, "", arguments...)
			require.Equal(t, cli.ExitOK, got.code, got.err)
			return got.code
		}))
		require.Contains(t, succeed(t, "", "backup", "verify", location), "7 backups")
	})
}
