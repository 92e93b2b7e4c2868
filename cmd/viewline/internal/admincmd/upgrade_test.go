package admincmd

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/admin/operator"
)

func TestUpgradeReportsThatTheNodesAreOlderThanTheCommand(t *testing.T) {
	var out strings.Builder
	a := &app{&cli.App{Streams: cli.Streams{Out: &out}, Output: "table"}}
	require.NoError(t, a.writeUpgraded(&operator.UpgradeResult{Format: 3, Groups: []operator.GroupFormat{{Group: 1, Before: 3, Format: 3}}}))
	require.Contains(t, out.String(), "nothing to do: all shards have format 3")
	require.Contains(t, out.String(), "\nformat 10 is newer: stop all nodes, and start them with this command's release")
}

func TestUpgradeReportsTheFormatsOfOlderNodes(t *testing.T) {
	for want, result := range map[string]operator.UpgradeResult{
		"shard 1 has format 9, and would get format 10\n": {
			Format: 10, DryRun: true, Groups: []operator.GroupFormat{{Group: 1, Before: 9, Format: 9}},
		},
		"shard 1 has format 10 now\n": {Format: 10, Groups: []operator.GroupFormat{{Group: 1, Before: 9, Format: 10}}},
	} {
		var out strings.Builder
		a := &app{&cli.App{Streams: cli.Streams{Out: &out}, Output: "table"}}
		require.NoError(t, a.writeUpgraded(&result))
		require.Equal(t, want, out.String())
	}
}
