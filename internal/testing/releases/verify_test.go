//go:build e2e

package main

import (
	"context"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/verify/check"
)

// The check accepts the histories of two concurrent loads, and fails if transactions are missing.
func TestCheckNeedsAllHistories(t *testing.T) {
	started := clustertest.Start(t, cluster.Options{})
	coordinators := strings.Join(started.Endpoints(), ",")
	t.Setenv("VIEWLINE_COORDINATORS", coordinators)
	directory := t.TempDir()
	first, second := filepath.Join(directory, "first"), filepath.Join(directory, "second")
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
	defer cancel()
	errs := make(chan error, 2)
	for _, history := range []string{first, second} {
		go func() { errs <- run(ctx, []string{"load", filepath.Base(history), history}) }()
	}
	require.NoError(t, <-errs)
	require.NoError(t, <-errs)
	require.NoError(t, run(t.Context(), []string{"check", first, second}))

	require.ErrorIs(t, run(t.Context(), []string{"check", first}), errSum)
	partial := &recorder{}
	require.NoError(t, partial.read(first))
	history := partial.History
	require.NoError(t, partial.read(second))
	partial.History = history // without the transactions of the second load, but with its additions
	require.NoError(t, partial.write(first))
	var found *check.Counterexample
	require.ErrorAs(t, run(t.Context(), []string{"check", first}), &found)
	require.ErrorIs(t, run(t.Context(), []string{"check"}), errUsage)
}
