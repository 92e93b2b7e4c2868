//go:build e2e

package process_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/verify/process"
)

// The members of a shard and of the coordinator change under load, while a replica is killed: a shard grows from 3
// to 5, one of its members and the primary of the coordinator are replaced, and a replica that has lost its disk
// returns. Nothing acknowledged is lost, the states are equal, and the clerk continues to work.
func TestMembersChangeUnderLoad(t *testing.T) {
	t.Parallel()
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		for _, durability := range []string{"sync", "memory"} {
			t.Run(backend+" "+durability, func(t *testing.T) {
				t.Parallel()
				testMembersChangeUnderLoad(t, backend, durability)
			})
		}
	}
}

func testMembersChangeUnderLoad(t *testing.T, backend, durability string) {
	c, layout := startOn(t, backend, durability, "bbolt", 3)
	r := &room{c, layout.Directory}
	connected, err := clerk.Dial(within(t), clerk.Options{Coordinators: c.Coordinators()})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, connected.Close()) })
	w := write(t, connected)
	w.more(t)
	r.grow(t, w)
	for _, group := range []uint32{1, cluster.CoordinatorGroup} {
		r.replacePrimary(t, w, group)
	}
	r.loseDisk(t, w)

	// Now the original members can be removed one at a time, because the new ones serve.
	for _, node := range r.Nodes(1)[:2] {
		require.NoError(t, r.change(t, 1, nil, []process.Node{node}))
		w.more(t)
	}
	err = r.change(t, 1, nil, r.Nodes(1)[:1])
	if durability == "memory" {
		require.ErrorIs(t, err, operator.ErrChange)
		require.ErrorContains(t, err, "durability memory needs 3")
	} else {
		require.NoError(t, err)
	}
	w.more(t)
	w.end()
	require.NoError(t, r.AwaitHealthy(within(t)))
	requireAll(t, connected, w.acknowledged)
	requireEqualStates(t, c)
	t.Logf("%d keys are acknowledged and stored; the groups are %v", len(w.acknowledged), r.Groups())
}

// room is a cluster of processes whose members change.
type room struct {
	*process.Cluster
	directory string
}

// join sets up a new replica, or a new incarnation of a member, and starts its process.
func (r *room) join(t *testing.T, node process.Node, address string) process.Node {
	t.Helper()
	joined, err := cluster.Join(within(t), cluster.JoinOptions{
		Groups: r.Groups(), Group: node.Group, Replica: node.Replica, Address: address, Parent: r.directory,
	})
	require.NoError(t, err)
	require.True(t, joined.Changed)
	started, err := r.Adopt(joined.Node)
	require.NoError(t, err)
	return started
}

// add sets up and starts a new replica. If several join at the same time, it needs an explicit id.
func (r *room) add(t *testing.T, node process.Node) process.Node {
	t.Helper()
	address, err := cluster.FreeAddress()
	require.NoError(t, err)
	return r.join(t, node, address)
}

// change changes the members of a group.
func (r *room) change(t *testing.T, group uint32, add, remove []process.Node) error {
	t.Helper()
	changing := operator.Change{AllowSameID: true}
	for _, node := range add {
		changing.Add = append(changing.Add, r.Address(node))
	}
	for _, node := range remove {
		changing.Remove = append(changing.Remove, node.Replica)
	}
	done, err := operator.ChangeMembers(within(t), r.Groups()[group], changing, operator.ChangeOptions{})
	if err != nil {
		return err
	}
	r.SetMembers(group, (&operator.Membership{Members: done.Members}).AsGroup().Members)
	for _, node := range remove {
		if !slices.Contains(add, node) {
			require.NoError(t, r.Forget(node))
			require.NoError(t, os.RemoveAll(filepath.Join(r.directory, node.String())))
		}
	}
	return nil
}

// grow adds two new replicas to shard 1 while one of the original members is dead.
func (r *room) grow(t *testing.T, w *writers) {
	t.Helper()
	learners := []process.Node{r.add(t, process.Node{Group: 1, Replica: 4}), r.add(t, process.Node{Group: 1, Replica: 5})}
	w.more(t)
	primary, err := r.Primary(within(t), 1)
	require.NoError(t, err)
	dead := process.Node{Group: 1, Replica: primary.Replica%3 + 1}
	require.NoError(t, r.Kill(dead))
	require.NoError(t, r.change(t, 1, learners, nil))
	require.Len(t, r.Nodes(1), 5)
	w.more(t)
	require.NoError(t, r.Restart(dead))
	require.NoError(t, r.AwaitHealthy(within(t)))
	w.more(t)
}

// replacePrimary replaces a group's primary by a new replica.
func (r *room) replacePrimary(t *testing.T, w *writers, group uint32) {
	t.Helper()
	learner := r.add(t, process.Node{Group: group})
	primary, err := r.Primary(within(t), group)
	require.NoError(t, err)
	require.NoError(t, r.change(t, group, []process.Node{learner}, []process.Node{primary}))
	w.more(t)
	require.NoError(t, r.AwaitHealthy(within(t)))
}

// loseDisk deletes the data of shard 1's primary and restores the replica.
func (r *room) loseDisk(t *testing.T, w *writers) {
	t.Helper()
	primary, err := r.Primary(within(t), 1)
	require.NoError(t, err)
	address := r.Address(primary)
	require.NoError(t, r.Forget(primary))
	require.NoError(t, os.RemoveAll(filepath.Join(r.directory, primary.String(), "data")))
	w.more(t)
	require.Equal(t, primary, r.join(t, primary, address))
	w.more(t)
	require.NoError(t, r.change(t, 1, []process.Node{primary}, []process.Node{primary}))
	require.NoError(t, r.AwaitHealthy(within(t)))
	w.more(t)
}
