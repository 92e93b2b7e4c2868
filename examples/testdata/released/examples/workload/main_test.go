//go:build e2e

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench/report"
)

func TestSweepAndReport(t *testing.T) {
	binary, directory := filepath.Join(t.TempDir(), "viewline"), t.TempDir()
	output, err := exec.CommandContext(t.Context(), "go", "build", "-o", binary, "github.com/viewline/viewline/cmd/viewline").CombinedOutput()
	require.NoError(t, err, "%s", output)
	require.NoError(t, measure(t.Context(), binary, directory, 1, time.Second))
	page, err := os.ReadFile(filepath.Join(directory, report.FileName))
	require.NoError(t, err)
	require.Contains(t, string(page), "Every run was SERIALIZABLE, 2 of 2")
}
