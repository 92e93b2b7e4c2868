package server

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/manage"
)

// copyDirectory copies the directory of an idle or stopped node.
func (f *fleet) copyDirectory(from, to int) {
	require.NoError(f, os.CopyFS(f.directory(to), os.DirFS(f.directory(from))))
}

// requireEndsAsCopy starts a node, and fails unless it refuses to start, or stops within half a minute, as a copy.
func (f *fleet) requireEndsAsCopy(i int, options StoreOptions) {
	f.Helper()
	err := f.launch(i, options)()
	if err == nil {
		select {
		case err = <-f.nodes[i].ended:
			delete(f.nodes, i)
		case <-time.After(30 * time.Second):
		}
	}
	require.ErrorIs(f, err, ErrCannotJoin)
	require.ErrorContains(f, err, "is a copy")
}

func (f *fleet) makeCoordinatorPrimary(i int) {
	node, group := f.nodes[i].node, operator.Group{ID: config.CoordinatorGroup}
	for _, m := range node.router.connected().Map().Members(group.ID) {
		group.Members = append(group.Members, operator.Member(m))
	}
	_, err := operator.Transfer(f.ctx, group, node.localOf(group.ID).config.Replica, DialThrough(f.network, "")...)
	require.NoError(f, err)
}

func TestAnUnregisteredCopyDoesNotCountInAQuorum(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		all, _ := f.foundWithData()
		c := f.clerk(clerk.Hooks{}, all...)
		f.killAll(2, 3)
		f.copyDirectory(3, 4)
		f.start(4, all...)
		ctx, cancel := context.WithTimeout(f.ctx, 10*time.Second)
		defer cancel()
		require.Error(f, c.Put(ctx, "lost", nil), "only one registered node runs")
		require.Positive(f, f.nodes[1].node.rpc.Transport().Counters()["dropped_identity"],
			"its messages are not even read")
	})
}

func TestACopyBesideItsOriginalExitsForGood(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	for name, prepare := range map[string]func(*fleet){
		"it reaches the original":         func(*fleet) {},
		"it reaches only the coordinator": func(f *fleet) { f.network.Partition(f.address(3), f.address(4)) },
	} {
		t.Run(name, func(t *testing.T) {
			if name != "it reaches the original" {
				testutil.SkipUnlessFull(t)
			}
			onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
				all, c := f.foundWithData()
				f.copyDirectory(3, 4)
				id := f.nodes[3].Node
				require.NoError(f, f.stop(3)) // so that it is not the coordinator's primary
				f.start(3, all...)
				f.settle(c)
				prepare(f)
				f.requireEndsAsCopy(4, f.options(4, all...))
				f.kill(3)
				f.requireEndsAsCopy(4, f.options(4, all...))
				f.start(3, all...)
				require.Equal(f, id, f.settle(c).Node(f.address(3)).ID)
			})
		})
	}
}

func TestAStoppedNodeMovesAndItsOldDirectoryIsThenTheCopy(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		all, c := f.foundWithData()
		id, replicas := f.nodes[3].Node, f.replicasOn(3)
		f.kill(3)
		f.copyDirectory(3, 4)
		f.start(4, all...)
		f.await(c, "it is registered", func(s *manage.Status) bool { return s.Node(f.address(4)) != nil })
		require.Equal(f, id, f.settle(c).Node(f.address(4)).ID)
		require.Equal(f, replicas, f.replicasOn(4))
		f.makeCoordinatorPrimary(4)                     // the copy must not take that replica for its own
		f.network.Partition(f.address(3), f.address(4)) // after a failed heartbeat, it redirects requests
		time.AfterFunc(6*time.Second, f.network.Heal)
		f.requireEndsAsCopy(3, f.options(3, all...))
		f.kill(1)
		f.requireWrites(2, 4)
	})
}

func TestACopyThatAdvertisesTheAddressOfItsOriginalExits(t *testing.T) {
	runFleet(t, config.BackendVR, func(f *fleet) {
		all, c := f.foundWithData()
		f.copyDirectory(3, 4)
		options := f.options(4, all...)
		options.Advertise = f.address(3)
		require.ErrorContains(f, f.launch(4, options)(), "is a copy", "it opens no replica")
		require.NoError(f, os.Remove(filepath.Join(f.directory(4), copyFile)))
		f.network.Partition(f.address(3), f.address(4)) // the first probe fails
		time.AfterFunc(4*time.Second, f.network.Heal)
		f.requireEndsAsCopy(4, options)
		f.settle(c)
	})
}

// The node would otherwise create its members again, without their logs and votes.
func TestADirectoryFromBeforeItsMembersIsRefused(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onSites(t, provision.StoreLayout{}, func(s *site) {
		s.must("stop balancing", func(ctx context.Context) error {
			_, err := s.client.SetPolicy(ctx, manage.Policy{Mode: manage.Repair}, manage.ChangeOptions{})
			return err
		})
		i, old := s.addNode(nil), filepath.Join(s.root, "old")
		s.copyDirectory(i, old)
		s.retire(3, func() {})
		s.converge()
		s.destroy(i)
		require.NoError(s, os.Rename(old, s.directory(i)))
		s.requireCopyExits(i, func() {})
		require.Empty(s, s.replicasOn(i))
		s.destroy(i)
		s.boot(i)
		s.converge()
	})
}

// The groups cannot store the moved node's address before the lost member is replaced, so its former address means two
// nodes: the moved one, and the new one.
func TestALearnerIsReachedAtTheFormerAddressOfAMember(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onSites(t, provision.StoreLayout{}, func(s *site) {
		s.destroy(1)
		s.halt(2)
		s.forget(2)
		require.NoError(s, os.Rename(s.directory(2), s.directory(1)))
		s.boot(1)
		s.requireServes()
		s.boot(2)
		s.converge()
	})
}

func TestAReplicaThatIsAnOldCopyIsRebuilt(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onSites(t, provision.StoreLayout{}, func(s *site) {
		old := filepath.Join(s.root, "old")
		s.copyDirectory(3, old)
		s.requireServes()
		s.pass(time.Second)
		s.destroy(3)
		require.NoError(s, os.Rename(old, s.directory(3)))
		s.boot(3)
		s.converge()
	})
}

func TestANewNodeThatAdvertisesTheAddressOfAnotherExits(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		all, c := f.foundWithData()
		options := f.options(4, all...)
		options.Advertise = f.address(3)
		ctx, cancel := context.WithTimeout(f.ctx, 30*time.Second)
		defer cancel()
		_, err := OpenStore(ctx, options)
		require.ErrorIs(f, err, ErrCannotJoin)
		require.ErrorContains(f, err, "--advertise")
		f.start(4, all...) // its directory is no copy
		require.Len(f, f.settle(c).Nodes, 4)
	})
}

// moveByCopy moves a node, leaves its directory behind, and waits until the groups have the new address.
func (f *fleet) moveByCopy(from, to int, c *manage.Client) {
	require.NoError(f, f.stop(from))
	require.NoError(f, os.RemoveAll(f.directory(to)))
	f.copyDirectory(from, to)
	f.start(to, 1, 2, 3)
	f.await(c, "it is registered", func(s *manage.Status) bool { return s.Node(f.address(to)) != nil })
	f.settle(c)
	f.put(1, 2)
}

func TestTheDirectoryThatAMoveLeavesBehindIsRefused(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		all, c := f.foundWithData()
		for _, move := range [][2]int{{3, 4}, {4, 3}}[:testutil.Size(1, 2)] {
			left, current := move[0], move[1]
			f.moveByCopy(left, current, c)
			require.NoError(f, f.stop(current))
			time.Sleep(5 * time.Second) // it becomes suspect
			f.requireEndsAsCopy(left, f.options(left, all...))
			f.start(current, all...)
			require.Equal(f, manage.Up, f.settle(c).Node(f.address(current)).Health)
		}
	})
}

func TestALeftBehindDirectoryCompletesNoMajority(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		all, c := f.foundWithData()
		f.moveByCopy(3, 4, c)
		client := f.clerk(clerk.Hooks{}, 1)
		f.killAll(2, 4)
		time.Sleep(5 * time.Second) // node 1 may have been the primary
		f.start(3, all...)
		time.Sleep(15 * time.Second)
		leads := func(i int) bool { return f.nodes[i].node.localOf(0).hosted.Load().Replicator.Status().Leading }
		require.NoFileExists(f, filepath.Join(f.directory(3), copyFile), "no coordinator has served")
		require.False(f, leads(3))
		ctx, cancel := context.WithTimeout(f.ctx, 5*time.Second)
		defer cancel()
		require.Error(f, client.Put(ctx, "lost", nil))
		f.start(4, 1, 4)
		f.requireWrites(1, 4)
	})
}

// The coordinator has registered the new address, but the node has not recorded that.
func TestANodeThatCrashesDuringAMoveCanMoveOnOrBack(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for _, next := range []int{3, 5} {
		onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
			all, c := f.foundWithData()
			f.kill(3)
			f.relocate(map[int]int{3: 4})
			f.start(4, all...)
			unconfirmed, err := provision.ReadRecord(f.directory(4))
			require.NoError(f, err)
			require.Equal(f, f.address(3), unconfirmed.Address)
			f.await(c, "it is registered", func(s *manage.Status) bool { return s.Node(f.address(4)) != nil })
			f.kill(4)
			require.NoError(f, unconfirmed.Write(f.directory(4)))
			f.relocate(map[int]int{4: next})
			f.start(next, all...)
			f.settle(c)
		})
	}
}
