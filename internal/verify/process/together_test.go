//go:build e2e

package process_test

import (
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/verify/process"
)

// TestKilledProcessOfSeveralGroups: three processes run the replicas of three groups. Each is killed under load, with all its
// replicas; nothing acknowledged is lost, and the states are equal.
func TestKilledProcessOfSeveralGroups(t *testing.T) {
	t.Parallel()
	binary, err := os.Executable()
	require.NoError(t, err)
	layout, err := cluster.LocalLayout(t.TempDir(), 3, 2, 3)
	require.NoError(t, err)
	layout.ShareNodes()
	launched := 0
	c, err := process.Start(within(t), process.Options{
		Binary: binary, Layout: layout, Environment: []string{nodeVariable + "=1"},
		Launch: func(_ process.Node, command *exec.Cmd) error {
			launched++
			return command.Start()
		},
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	require.Equal(t, 3, launched)
	connected, err := clerk.Dial(within(t), clerk.Options{Coordinators: c.Coordinators()})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, connected.Close()) })
	w := write(t, connected)
	w.more(t)
	for replica := range uint32(3) {
		killUnderLoad(t, c, w, process.Node{Group: replica, Replica: replica + 1})
	}
	w.end()
	require.Equal(t, 6, launched)
	requireAll(t, connected, w.acknowledged)
	requireEqualStates(t, c)
	require.NoError(t, c.Kill(process.Node{Group: 1, Replica: 2}))
	require.ErrorIs(t, c.Kill(process.Node{Group: 2, Replica: 2}), process.ErrNotRunning, "they are one process")
}
