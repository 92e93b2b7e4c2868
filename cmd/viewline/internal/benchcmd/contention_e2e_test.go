//go:build e2e

package benchcmd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
)

func TestContentionSearchesMeasuresAndResumes(t *testing.T) {
	address := clustertest.Start(t, cluster.Options{Coordinators: 1, Shards: 2, Replicas: 1}).Endpoints()[0]
	run := func(directory string) (code int, output, messages string) {
		var out, errs strings.Builder
		arguments := strings.Fields("contention --theta 1.2 --keys 50 --callers 2 --warm-up 0 --duration 1s")
		arguments = append(arguments, directory, "--budget", "1ms", "--coordinators", address)
		arguments = append(arguments, "--deadline", "1m") // a run without a commit is then not void
		root := func(a *cli.App) *cobra.Command { return Commands(a)[0] }
		code = cli.Run(t.Context(), arguments, cli.Streams{Out: &out, Err: &errs}, root)
		return code, out.String(), errs.String()
	}
	directory := t.TempDir()
	code, first, messages := run(directory)
	require.Equal(t, cli.ExitOK, code, messages)
	_, runs, err := sweep.Read(directory)
	require.NoError(t, err)
	require.Len(t, runs, 5, "one round, without the runs of the search")
	_, searched, err := sweep.Read(filepath.Join(directory, searchDirectory, "occ"))
	require.NoError(t, err)
	require.NotEqual(t, runs[0].Result.Options.Seed, searched[0].Result.Options.Seed)
	chosen := fastestBackoffs(searched)["concurrency=occ theta=1.2"]
	require.Regexp(t, `\n1.2 +occ .* `+strings.Replace(chosen, "+", "/", 1)+`\n`, first)

	code, again, messages := run(directory)
	require.Equal(t, cli.ExitOK, code, messages)
	require.Equal(t, first, again)
	require.NotContains(t, messages, " left")

	other := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(other, "notes"), nil, 0o600))
	code, _, messages = run(other)
	require.Equal(t, cli.ExitUsage, code, messages)
	require.NoDirExists(t, filepath.Join(other, searchDirectory))
}
