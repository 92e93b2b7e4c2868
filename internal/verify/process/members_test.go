//go:build e2e

package process_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/verify/process"
)

// A new replica's process is started in a running cluster, replaces another member while clients write, and can be
// killed and restarted like any other. The former member is removed, and its directory deleted.
func TestNodesJoinAndLeave(t *testing.T) {
	t.Parallel()
	c, layout := startIn(t, "sync", "bbolt", 3)
	connected, err := clerk.Dial(within(t), clerk.Options{Coordinators: c.Coordinators()})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, connected.Close()) })
	w := write(t, connected)
	w.more(t)
	for _, group := range []uint32{cluster.CoordinatorGroup, 1} {
		address, err := cluster.FreeAddress()
		require.NoError(t, err)
		joined, err := cluster.Join(within(t), cluster.JoinOptions{Groups: c.Groups(), Group: group, Address: address, Parent: layout.Directory})
		require.NoError(t, err)
		learner, err := c.Adopt(joined.Node)
		require.NoError(t, err)
		require.Equal(t, process.Node{Group: group, Replica: 4}, learner)
		_, err = c.Adopt(joined.Node)
		require.Error(t, err, "the node is already running")
		require.Len(t, c.Nodes(group), 3, "it is not a member yet")
		require.Equal(t, address, c.Address(learner))

		var changed operator.ChangeResult
		require.NoError(t, operator.Poll(within(t), func() (err error) { // it takes a moment until the node listens
			changing := operator.Change{Add: []string{address}, Remove: []uint32{1}}
			changed, err = operator.ChangeMembers(t.Context(), c.Groups()[group], changing, operator.ChangeOptions{})
			return err
		}))
		var members []cluster.GroupMember
		for _, m := range changed.Members {
			members = append(members, cluster.GroupMember{Replica: m.Replica, Address: m.Address})
		}
		c.SetMembers(group, members)
		require.NotContains(t, c.Nodes(group), process.Node{Group: group, Replica: 1})
		require.Contains(t, c.Nodes(group), learner)
		require.NoError(t, c.AwaitHealthy(within(t)))

		departing := process.Node{Group: group, Replica: 1}
		require.NoError(t, c.Terminate(within(t), departing))
		require.NoError(t, c.Forget(departing))
		require.NoError(t, os.RemoveAll(filepath.Join(layout.Directory, departing.String())))
		require.ErrorIs(t, c.Kill(departing), process.ErrNotRunning)
		require.ErrorIs(t, c.Forget(departing), process.ErrNotRunning)
		killUnderLoad(t, c, w, learner)
	}
	w.end()
	requireAll(t, connected, w.acknowledged)
	requireEqualStates(t, c)
	require.Len(t, c.Coordinators(), 3)
	again, err := clerk.Dial(within(t), clerk.Options{Coordinators: c.Coordinators()[2:]})
	require.NoError(t, err)
	require.NoError(t, again.Put(within(t), "late", []byte(fmt.Sprint(len(w.acknowledged)))))
	require.NoError(t, again.Close())
}
