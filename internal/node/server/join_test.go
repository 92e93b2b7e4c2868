package server

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/parts/roster"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/manage"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

func TestOneNodeGrowsToFiveAndEachIsWipedInTurn(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	runFleet(t, config.BackendVR, growAndWipe)
	if testutil.Full() {
		runFleet(t, config.BackendRaft, growAndWipe)
	}
}

func growAndWipe(f *fleet) {
	f.layout.Shards = 2
	f.start(1)
	require.ErrorContains(f, f.launch(2, f.options(2, 1))(), "restart it with --join")
	require.NoError(f, f.stop(1))
	f.start(1, 1)
	finish := f.load(1)
	for i := 2; i <= 5; i++ {
		f.start(i, 1)
	}
	all := []int{1, 2, 3, 4, 5}
	c := f.manager(all...)
	before := f.settle(c)
	for _, i := range all[:testutil.Size(1, 5)] {
		require.Contains(f, []int{1, 2}, before.Node(f.address(i)).Replicas, "9 replicas on 5 nodes")
		f.wipe(i)
		f.start(i, all...)
		require.NotEqual(f, before.Node(f.address(i)).ID, f.settle(c).Node(f.address(i)).ID)
	}
	finish()
	require.Equal(f, []int{3, 3, 3}, []int{f.copiesOf("coordinator-"), f.copiesOf("shard-1-"), f.copiesOf("shard-2-")})
	for _, i := range all { // also through those without a replica of the coordinator
		_, err := f.clerk(clerk.Hooks{}, i).Get(f.ctx, "counter/0")
		require.NoError(f, err)
	}
}

func TestRepairDrainAndRemove(t *testing.T) {
	runFleet(t, config.BackendVR, repairDrainAndRemove)
}

func repairDrainAndRemove(f *fleet) {
	all := f.found(3)
	c := f.manager(all...)
	f.settle(c)
	finish := f.load(all...)
	_, err := c.Drain(f.ctx, f.address(1), manage.ChangeOptions{})
	require.ErrorIs(f, err, manage.ErrRefused)
	require.ErrorContains(f, err, "start another node")
	require.Equal(f, 2, f.settle(c).Node(f.address(1)).Replicas)
	_, err = operator.ChangeMembers(f.ctx, config.Group{ID: 1, Members: []config.GroupMember{{Replica: 1, Address: f.address(1)}}},
		operator.Change{Remove: []uint32{1}}, operator.ChangeOptions{Dial: DialThrough(f.network, "")})
	require.ErrorContains(f, err, "viewline plan off")

	_, err = c.SetPolicy(f.ctx, manage.Policy{Mode: manage.Repair, DeadAfter: 2 * time.Second}, manage.ChangeOptions{})
	require.NoError(f, err)
	f.start(4, all...)
	f.await(c, "node 4 is up", func(s *manage.Status) bool { return s.Node(f.address(4)).Health == manage.Up })
	_, err = c.Drain(f.ctx, f.address(1), manage.ChangeOptions{})
	require.NoError(f, err)
	require.Zero(f, f.settle(c).Node(f.address(1)).Replicas)
	_, err = c.CancelDrain(f.ctx, f.address(1), manage.ChangeOptions{})
	require.NoError(f, err)

	_, err = c.Stop(f.ctx, f.address(2), manage.ChangeOptions{})
	require.NoError(f, err)
	_, err = c.Stop(f.ctx, f.address(3), manage.ChangeOptions{})
	require.ErrorContains(f, err, "no healthy majority")
	require.NoError(f, f.stop(2))
	f.await(c, "node 2 is replaced", func(s *manage.Status) bool { return s.Settled() && s.Node(f.address(2)).Replicas == 0 })
	f.await(c, "the metrics show the dead node", func(*manage.Status) bool {
		counters := map[string]uint64{}
		for _, n := range f.nodes {
			if r := n.node.localOf(0); r != nil {
				for name, value := range r.describe().GetCounters() {
					counters[name] += value
				}
			}
		}
		return counters["nodes.up"] == 3 && counters["nodes.dead"] == 1 && counters["steps.blocked"] == 0 && counters["suspicions"] > 0
	})
	_, err = c.Remove(f.ctx, f.address(2), manage.ChangeOptions{})
	require.NoError(f, err)
	f.start(2, all...)
	err = <-f.nodes[2].ended
	require.ErrorIs(f, err, ErrCannotJoin)
	require.ErrorContains(f, err, "cluster: this node has stopped: node "+f.nodes[2].Node+" was removed")
	delete(f.nodes, 2)

	require.NoError(f, f.stop(3))
	lost := f.replicasOn(3)[1]
	require.NoError(f, os.RemoveAll(filepath.Join(f.directory(3), lost)))
	f.start(3, all...)
	f.await(c, "the lost replica is replaced", func(s *manage.Status) bool { return s.Settled() && f.copiesOf("shard-1-") == 3 })
	require.NotContains(f, f.replicasOn(3), lost)
	finish()
}

func TestGroupsShrinkToOneReplicaWhichMoves(t *testing.T) {
	testutil.SkipUnlessFull(t)
	runFleet(t, config.BackendVR, shrinkAndMove)
}

func shrinkAndMove(f *fleet) {
	all := f.found(3)
	c, finish := f.manager(all...), f.load(all...)
	f.settle(c)
	_, err := c.SetPolicy(f.ctx, manage.Policy{Mode: manage.Repair, Replicas: 1}, manage.ChangeOptions{})
	require.NoError(f, err)
	nodes := f.settle(c).Nodes
	used := nodes[slices.IndexFunc(nodes, func(n manage.Node) bool { return n.Replicas > 0 })].ID
	_, err = c.Drain(f.ctx, used, manage.ChangeOptions{})
	require.NoError(f, err)
	require.Zero(f, f.settle(c).Node(used).Replicas)
	require.Equal(f, 2, f.copiesOf(""))
	finish()
}

func TestAllNodesReturnAtNewAddresses(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	runFleet(t, config.BackendVR, returnAtNewAddresses)
}

func returnAtNewAddresses(f *fleet) {
	all := f.found(3)
	require.NoError(f, f.clerk(clerk.Hooks{}, all...).Put(f.ctx, "k", []byte("v")))
	var before [][]string
	for _, i := range all {
		before = append(before, f.replicasOn(i))
		f.kill(i)
	}
	time.Sleep(time.Minute)
	require.ErrorContains(f, f.launch(1, f.options(1))(), "must be started with --join")
	f.host = "198.51.100.%d:7002"
	for _, i := range all {
		f.start(i, all...)
	}
	f.settle(f.manager(all...))
	value, err := f.clerk(clerk.Hooks{}, 3).Get(f.ctx, "k")
	require.NoError(f, err)
	require.Equal(f, "v", string(value))
	for _, i := range all {
		require.Equal(f, before[i-1], f.replicasOn(i), "no replica was rebuilt")
	}
}

func TestAStoreOfAnEarlierReleaseLeavesLoopbackAndGrows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, provision.StoreLayout{})
		options := f.options(1)
		options.Listen = "127.0.0.1:7001"
		_, err := provision.CreateStandalone(options.Directory, options.Listen, false, f.layout)
		require.NoError(t, err)
		data := filepath.Join(options.Directory, "coordinator-1", config.DataDirectory)
		identity, err := datadir.ReadIdentity(data)
		require.NoError(t, err)
		identity.Format = 6
		older := tempdir.New(t)
		require.NoError(t, datadir.Create(older, identity))
		require.NoError(t, os.Rename(filepath.Join(older, "IDENTITY"), filepath.Join(data, "IDENTITY")))
		require.NoError(t, f.launch(1, options)())
		require.EqualValues(t, datadir.FormatNewestCoordinator, f.nodes[1].node.localOf(0).describe().GetFormat())
		require.ErrorContains(t, f.launch(2, StoreOptions{
			Directory: f.directory(2), Listen: f.address(2), Join: []string{options.Listen}, Node: options.Node,
		})(), "it has a loopback address")
		require.NoError(t, f.stop(1))
		shard := filepath.Join(options.Directory, "shard-1-1", config.NodeFile)
		text, err := os.ReadFile(shard)
		require.NoError(t, err)
		edited := strings.Replace(string(text), `history = "auto"`, `history = "1h"`, 1)
		require.NoError(t, os.WriteFile(shard, []byte(edited), 0o600))

		for i := 1; i <= 3; i++ {
			f.start(i, 1)
		}
		f.settle(f.manager(2))
		require.Equal(t, 3, f.copiesOf("shard-1-"))
		require.Equal(t, time.Hour, f.nodes[3].node.localOf(1).config.History, "a joining node gets the group's settings")
		require.True(t, f.nodes[3].node.localOf(0).directory.Identity().Fenced, "and the fence of a migrated group")
		require.False(t, f.nodes[3].node.localOf(1).directory.Identity().Fenced)
	})
}

func TestAFormingClusterRefusesClients(t *testing.T) {
	runFleet(t, config.BackendVR, refuseClientsWhileForming)
}

func refuseClientsWhileForming(f *fleet) {
	f.layout.Durability = "memory"
	launch := func(i int) func() error {
		options := f.options(i, 1, 2, 3)
		options.Expect = 3
		return f.launch(i, options)
	}
	first, second := launch(1), launch(2)
	time.Sleep(5 * time.Second)
	require.Empty(f, f.replicasOn(1), "a majority of the founders is not enough")
	f.network.Partition(f.address(2), f.address(3))
	third := launch(3)
	require.NoError(f, errors.Join(first(), second(), third()))
	f.kill(3)
	c := f.clerk(clerk.Hooks{}, 1)
	limited, cancel := context.WithTimeout(f.ctx, 2*time.Second)
	defer cancel()
	require.ErrorContains(f, c.Put(limited, "k", nil), "until all expected nodes have joined")
	f.network.Heal()
	require.NoError(f, launch(3)())
	require.NoError(f, c.Put(f.ctx, "k", nil))
	_, err := f.manager(1).SetPolicy(f.ctx, manage.Policy{Replicas: 1}, manage.ChangeOptions{})
	require.ErrorContains(f, err, "needs at least 3 replicas")
}

func TestANodeOfAnotherClusterIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, provision.StoreLayout{})
		f.host = "127.0.0.1:700%d"
		f.start(1)
		f.start(2)
		f.put(2)
		own, other := f.nodes[2].Cluster, f.nodes[1].Cluster
		require.ErrorContains(t, f.launch(3, f.options(3, 1, 2))(), "different clusters")
		require.NoError(t, f.stop(2))
		err := f.launch(2, f.options(2, 1))()
		require.ErrorIs(t, err, ErrCannotJoin)
		require.ErrorContains(t, err, own)
		require.ErrorContains(t, err, other)
		f.start(2)
		require.Equal(t, own, f.nodes[2].Cluster)
		f.requireKept(2)
	})
}

func TestAJoinThroughAnOlderReleaseIsRefused(t *testing.T) {
	runFleet(t, config.BackendVR, func(f *fleet) {
		listener, err := f.network.Listen(f.address(1))
		require.NoError(f, err)
		older := grpc.NewServer() // it has no NodeService
		go older.Serve(listener)
		defer older.Stop()
		f.refused(2, f.address(1)+": it runs a release that is too old for --join", 1)
		entries, err := os.ReadDir(f.directory(2))
		require.NoError(f, err)
		require.Empty(f, entries)
	})
}

func TestAWipedFirstNodeWithoutJoinIsRefusedByName(t *testing.T) {
	runFleet(t, config.BackendVR, wipeTheFirstNode)
	if testutil.Full() {
		runFleet(t, config.BackendVR, func(f *fleet) {
			f.useNewToken()
			wipeTheFirstNode(f)
		})
	}
}

func wipeTheFirstNode(f *fleet) {
	f.host = "127.0.0.1:700%d"
	f.start(1)
	f.start(2, 1)
	f.start(3, 1)
	if f.identity != "" {
		f.identity = filepath.Join(f.root, "admin")
		require.NoError(f, os.Rename(f.nodes[1].AdminIdentity, f.identity))
	}
	f.put(1)
	c := f.manager(2, 3)
	f.settle(c)
	f.wipe(1)
	f.start(1)
	requireBoth := func(err error) {
		f.Helper()
		require.ErrorContains(f, err, f.nodes[1].Cluster)
		require.ErrorContains(f, err, f.nodes[2].Cluster)
	}
	requireBoth(f.launch(4, f.options(4, 1, 2))())
	if f.identity != "" {
		requireBoth(f.dialError(1))
		f.requireKept(1, 2, 3)
	} else {
		requireBoth(f.dialError(1, 2, 3))
		require.NoError(f, f.stop(3))
		requireBoth(f.launch(3, f.options(3, 1))())
		f.start(3, 1, 2)
		f.requireKept(2, 3)
	}
	f.wipe(1)
	f.start(1, 2)
	f.settle(c)
	f.requireKept(1)
}

func TestAClusterOfInitIsAdopted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, provision.StoreLayout{})
		members := []config.Member{{Replica: 1, Address: f.address(1)}, {Replica: 2, Address: f.address(2)}, {Replica: 3, Address: f.address(3)}}
		layout := &config.Layout{Directory: tempdir.New(t), Coordinator: members, Shards: []config.ShardLayout{{ID: 1, Replicas: members}}}
		config.SetDefaults(layout)
		_, err := provision.Initialise(layout)
		require.NoError(t, err)
		for i := 1; i <= 3; i++ {
			require.NoError(t, os.Mkdir(f.directory(i), 0o700))
			for _, name := range []string{config.NodeName(0, uint32(i)), config.NodeName(1, uint32(i))} {
				require.NoError(t, os.Rename(filepath.Join(layout.Directory, name), filepath.Join(f.directory(i), name)))
			}
			f.start(i, 1, 2, 3)
		}
		f.start(4, 1)
		c := f.manager(1)
		require.Equal(t, manage.Off, f.settle(c).Policy.Mode)
		f.wipe(3)
		f.start(3, 1)
		time.Sleep(3 * time.Second)
		require.Equal(t, 2, f.copiesOf("shard-1-"), "nothing moves while the plan is off")
		_, err = c.SetPolicy(f.ctx, manage.Policy{Mode: manage.On}, manage.ChangeOptions{})
		require.NoError(t, err)
		f.settle(c)
		require.Equal(t, 3, f.copiesOf("shard-1-"))
	})
}

func TestReplicasComeAndGoWithoutLeaks(t *testing.T) {
	runFleet(t, config.BackendVR, func(f *fleet) { addAndRemoveReplicas(f, testutil.Size(6, 100)) })
}

func addAndRemoveReplicas(f *fleet, rounds int) {
	f.start(1)
	require.NoError(f, f.stop(1))
	f.start(1, 1)
	f.put(1) // a new shard takes its settings from the primary of shard 1
	a := f.nodes[1].agent.Load()
	round := func(id uint32) {
		task := roster.Assignment{Group: 1 + id, Replica: 1, Incarnation: 1}
		require.NoError(f, a.Create(f.ctx, task))
		require.NoError(f, a.Open(task))
		require.NotNil(f, a.Replica(task.Group))
		require.NoError(f, a.Delete(task))
	}
	resources := func() (goroutines, files int) {
		time.Sleep(5 * time.Second)
		synctest.Wait()
		return runtime.NumGoroutine(), testutil.OpenFiles()
	}
	round(1)
	goroutines, files := resources()
	for id := range rounds {
		round(uint32(id + 2))
	}
	goroutinesAfter, filesAfter := resources()
	require.Less(f, goroutinesAfter-goroutines, rounds/2, "a leak would add one or more in each round")
	require.LessOrEqual(f, filesAfter, files)
	require.Equal(f, []string{"coordinator-1", "shard-1-1"}, f.replicasOn(1))
	require.Len(f, a.node.local(), 2)
}

func TestDecideJoin(t *testing.T) {
	founders := []string{"a:1", "b:1", "c:1"}
	empty := func(address string) probeResult {
		return probeResult{address: address, response: &pb.ProbeResponse{Founders: founders}}
	}
	member := func(address string, cluster byte, refusal string) probeResult {
		return probeResult{address: address, response: &pb.ProbeResponse{Cluster: []byte{cluster}, Refusal: refusal}}
	}
	down := probeResult{address: "c:1", err: status.Error(codes.Unavailable, "")}
	for name, test := range map[string]struct {
		self                      string
		results                   []probeResult
		cluster, waiting, refusal string
	}{
		"the first founds":      {self: "a:1", results: []probeResult{empty("b:1"), empty("c:1")}},
		"the second waits":      {self: "b:1", results: []probeResult{empty("a:1"), empty("c:1")}, waiting: "a:1 has not founded the cluster yet"},
		"one is down":           {self: "a:1", results: []probeResult{empty("b:1"), down}, waiting: "c:1 does not respond"},
		"one has another list":  {self: "a:1", results: []probeResult{empty("b:1"), {address: "c:1", response: &pb.ProbeResponse{}}}, waiting: "c:1 has other --join addresses"},
		"one has a cluster":     {self: "a:1", results: []probeResult{empty("b:1"), member("c:1", 7, "")}, cluster: "07"},
		"one of two admits":     {self: "a:1", results: []probeResult{member("b:1", 7, "no"), member("c:1", 7, "")}, cluster: "07"},
		"the only one refuses":  {self: "a:1", results: []probeResult{empty("b:1"), member("c:1", 7, "no")}, refusal: "c:1: no"},
		"two clusters":          {self: "a:1", results: []probeResult{member("b:1", 6, "no"), member("c:1", 7, "")}, refusal: "06 at b:1, and 07 at c:1"},
		"an older release":      {self: "a:1", results: []probeResult{{address: "b:1", err: status.Error(codes.Unimplemented, "")}, down}, refusal: "too old"},
		"it is not in the list": {self: "d:1", results: []probeResult{empty("a:1"), empty("b:1"), empty("c:1")}, waiting: "is not a founder"},
	} {
		own := founders
		if !slices.Contains(founders, test.self) {
			own = nil
		}
		cluster, waiting, err := decideJoin(test.self, own, test.results)
		require.Equal(t, test.cluster, cluster, name)
		require.Contains(t, waiting, test.waiting, name)
		require.Equal(t, test.waiting == "", waiting == "", name)
		if require.Equal(t, test.refusal == "", err == nil, name); err != nil {
			require.ErrorContains(t, err, test.refusal, name)
		}
	}
}
