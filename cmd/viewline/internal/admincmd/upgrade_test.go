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
	require.Contains(t, out.String(), "\nformat 10 is newer: deploy this command's release on all nodes")
}
