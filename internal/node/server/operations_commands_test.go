package server

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/manage"
)

type operatorCommand struct {
	name string
	run  func(*site)
}

// operatorCommands returns the commands of TestOperations. Each begins with a whole cluster.
func operatorCommands() []operatorCommand {
	return []operatorCommand{
		{"join", (*site).join},
		{"drain", (*site).drain},
		{"drain to a full disk", (*site).drainToFullDisk},
		{"lose a machine", (*site).loseMachine},
		{"lose a machine beside an unreachable one", (*site).loseMachineBesideUnreachable},
		{"wipe two nodes in turn", (*site).wipeInTurn},
		{"fail a replica", (*site).failReplica},
		{"damage a replica", (*site).damageReplica},
		{"fill a disk", (*site).fillDisk},
		{"restart a majority", (*site).restartMajority},
		{"clone", (*site).clone},
		{"clone during an outage", (*site).cloneDuringOutage},
		{"change an address", (*site).changeAddress},
		{"upgrade during a copy", (*site).upgradeDuringCopy},
		{"add a shard", (*site).addShard},
		{"add a shard without a node", (*site).addShardWithoutNode},
		{"add a shard on a dying node", (*site).addShardOnDyingNode},
		{"remove a shard", (*site).removeShard},
	}
}

// makeRoom drains a node if there are five.
func (s *site) makeRoom() {
	if len(s.nodes) >= 5 {
		s.retire(s.pick(s.running()), func() {})
	}
}

// retire drains and removes a node.
func (s *site) retire(i int, meanwhile func()) {
	id := s.nodes[i].Node
	s.mustChange("drain", s.client.Drain, id)
	meanwhile()
	s.until("it is drained", func(status *manage.Status) bool { return status.Node(id).Replicas == 0 })
	s.mustChange("remove", s.client.Remove, id)
	s.destroy(i)
}

// lose erases a node, and removes it.
func (s *site) lose(i int) {
	id := s.nodes[i].Node
	s.destroy(i)
	s.mustChange("remove", s.client.Remove, id)
}

func (s *site) join() {
	s.makeRoom()
	s.addNode(nil)
	s.disturb(true)
}

func (s *site) drain() {
	i := s.anyHolder()
	if len(s.nodes) == 3 {
		s.addNode(nil)
	}
	s.retire(i, func() { s.disturb(true) })
}

// drainToFullDisk lets the disk of the new node fill up after the planner has chosen it.
func (s *site) drainToFullDisk() {
	s.makeRoom()
	source, target := s.anyHolder(), s.addNode(func(m *machine) { m.mute.Store(true) })
	s.retire(source, func() {
		s.pass(s.span(time.Second, 3*time.Second))
		s.fillBehindLearners(target)
		s.pass(s.span(5*time.Second, 15*time.Second))
		s.machine[target].disk.full.Store(false)
	})
}

// fillBehindLearners lets the learners of a mute node copy a part of the log, and then fills its disk. The plan is off
// meanwhile, as if the rest were still to come.
func (s *site) fillBehindLearners(i int) {
	s.setMode(manage.Off)
	s.pass(time.Second)
	s.machine[i].mute.Store(false)
	s.pass(2 * time.Second)
	s.note("fill the disk of %d", i)
	s.machine[i].disk.full.Store(true)
	s.pass(time.Second)
	for range commitSlack + 2 {
		s.requireServes()
	}
	s.setMode(manage.On)
}

func (s *site) setMode(mode manage.Mode) {
	s.must("plan "+string(mode), func(ctx context.Context) error {
		_, err := s.client.SetPolicy(ctx, manage.Policy{Mode: mode}, manage.ChangeOptions{})
		return err
	})
}

func (s *site) loseMachine() {
	s.lose(s.anyHolder())
	s.addNode(nil)
	s.disturb(false)
}

func (s *site) loseMachineBesideUnreachable() {
	s.makeRoom()
	lost := s.anyHolder()
	unreachable := s.addNode(func(m *machine) { m.advertise = "203.0.113.1:7001" })
	s.lose(lost)
	s.pass(2 * time.Second)
	s.addNode(nil)
	s.until("the groups are repaired", func(status *manage.Status) bool { return len(status.Incomplete) == 0 })
	s.mustChange("remove", s.client.Remove, s.nodes[unreachable].Node)
	s.destroy(unreachable)
}

// wipeInTurn replaces disks as a rolling restart does, and relies only on /readyz.
func (s *site) wipeInTurn() {
	for range 2 {
		i := s.anyHolder()
		s.destroy(i)
		s.boot(i)
		for began := time.Now(); !s.allReady(); s.pass(50 * time.Millisecond) {
			require.Less(s, time.Since(began), goalTimeout, s.unready(i))
		}
	}
	s.requireServes()
}

// spoilReplica changes the files of a replica while its node is down. It returns the node, and the replica's name.
func (s *site) spoilReplica(spoil func(data string) error) (i int, name string) {
	s.converge() // a node that has not heard that its cluster has formed exits instead
	i = s.anyHolder()
	names := s.replicasOn(i)
	name = names[s.random.IntN(len(names))]
	s.halt(i)
	s.note("spoil %s", name)
	require.NoError(s, spoil(filepath.Join(s.directory(i), name, config.DataDirectory)))
	s.boot(i)
	return i, name
}

// failReplica makes a replica fail as if its volume were missing. That may be transient, so it needs another node.
func (s *site) failReplica() {
	s.makeRoom()
	i, name := s.spoilReplica(os.RemoveAll)
	s.addNode(nil)
	s.until("it is replaced", func(*manage.Status) bool { return !slices.Contains(s.replicasOn(i), name) })
}

// damageReplica deletes the database of a replica. It is rebuilt even if there is no other node.
func (s *site) damageReplica() {
	i, name := s.spoilReplica(func(data string) error {
		files, err := filepath.Glob(filepath.Join(data, "*.db"))
		require.Len(s, files, 1)
		return errors.Join(err, os.Remove(files[0]))
	})
	s.until("it is replaced", func(*manage.Status) bool { return !slices.Contains(s.replicasOn(i), name) })
}

func (s *site) fillDisk() {
	i := s.anyHolder()
	s.note("fill the disk of %d", i)
	s.machine[i].disk.full.Store(true)
	s.lastFault = time.Now()
	s.requireServes()
	s.pass(4 * time.Second)
	s.requireUnhealthy(i, "the disk is full")
	s.machine[i].disk.full.Store(false)
}

func (s *site) restartMajority() {
	all := s.running()
	absent := s.pick(all)
	s.note("stop all")
	s.lastFault = time.Now().Add(30 * time.Second)
	for _, i := range all {
		s.network.Pause(s.address(i))
	}
	for _, i := range all {
		s.kill(i)
	}
	join := s.everyMachine()
	if s.random.IntN(2) == 0 {
		join = []int{absent} // only their directories have each other's address
	}
	for _, i := range all {
		if i != absent {
			s.note("start %d with --join %v", i, join)
			require.NoError(s, s.launch(i, s.nodeOptions(i, join...))())
		}
	}
	s.requireServes()
	s.boot(absent)
}

// copyDirectory copies the directory of a running node, as a snapshot of its disk does.
func (s *site) copyDirectory(i int, to string) {
	synctest.Wait()
	require.NoError(s, os.CopyFS(to, os.DirFS(s.directory(i))))
	require.NoError(s, filepath.WalkDir(to, func(path string, _ fs.DirEntry, err error) error {
		return errors.Join(err, os.Chmod(path, 0o700))
	}))
}

// clone starts a copy beside a node, which then restarts slowly.
func (s *site) clone() {
	original, copied := s.anyHolder(), s.freeMachine()
	id := s.nodes[original].Node
	s.copyDirectory(original, s.directory(copied))
	s.pass(s.span(0, 3*time.Second))
	s.requireCopyExits(copied, func() {
		s.pass(3 * time.Second)
		s.halt(original)
	})
	s.requireCopyExits(copied, func() { s.pass(6 * time.Second) })
	s.boot(original)
	s.until("the original is back", func(status *manage.Status) bool {
		return status.Node(id).Health == manage.Up && status.Node(id).Address == s.address(original)
	})
	require.NoError(s, os.RemoveAll(s.directory(copied)))
}

// cloneDuringOutage stops two of the coordinator's three members, and starts a copy of one at an address that is in no
// --join. The copy must not restore the majority.
func (s *site) cloneDuringOutage() {
	const copied = machines + 1
	s.converge()
	var stopped []int
	for _, member := range s.currentMap().Members(config.CoordinatorGroup) {
		stopped = append(stopped, 1+slices.Index(s.addresses(s.everyMachine()...), member.Address))
	}
	survivor := s.random.IntN(len(stopped))
	stopped = slices.Delete(stopped, survivor, survivor+1)
	s.note("stop %v, and start a copy of %d", stopped, stopped[0])
	s.lastFault = time.Now().Add(30 * time.Second)
	s.killAll(stopped...)
	s.copyDirectory(stopped[0], s.directory(copied))
	s.start(copied, s.everyMachine()...)
	time.Sleep(5 * time.Second) // a surviving primary steps down

	ctx, cancel := context.WithTimeout(s.ctx, 5*time.Second)
	defer cancel()
	_, err := s.client.Status(ctx)
	require.Error(s, err, "the copy counts in the coordinator's quorum")
	s.wipe(copied)
	for _, i := range stopped {
		s.boot(i)
	}
}

func (s *site) changeAddress() {
	from, to := s.anyHolder(), s.freeMachine()
	s.halt(from)
	s.forget(from)
	require.NoError(s, os.Rename(s.directory(from), s.directory(to)))
	s.pass(s.span(0, 5*time.Second))
	s.boot(to)
	s.disturb(false)
}

func (s *site) enableMoves() {
	s.must("enable moves", func(ctx context.Context) error { return s.client.EnableMoves(ctx, manage.ChangeOptions{}) })
}

func (s *site) upgradeDuringCopy() {
	s.makeRoom()
	i := s.addNode(func(m *machine) { m.mute.Store(true) })
	s.pass(3 * time.Second)
	s.enableMoves()
	s.machine[i].mute.Store(false)
}

func (s *site) shards() (ids []uint32) {
	s.must("list the shards", func(ctx context.Context) error {
		layout, err := s.client.Layout(ctx)
		if err == nil {
			for _, shard := range layout.Shards {
				ids = append(ids, shard.ID)
			}
		}
		return err
	})
	return ids
}

// beginShard adds one shard, even if the outcome of an attempt is unknown.
func (s *site) beginShard() {
	before := len(s.shards())
	s.must("add a shard", func(ctx context.Context) error {
		layout, err := s.client.Layout(ctx)
		if err == nil && len(layout.Shards) == before {
			_, err = s.client.AddShards(ctx, 1, manage.ChangeOptions{})
		}
		return err
	})
}

// awaitMoves waits as the shard commands do, and checks that success means that all shards have equally many slots.
func (s *site) awaitMoves() {
	s.until("the moves have ended", func(*manage.Status) bool { return s.slotsSettled() })
	layout, err := s.client.WaitForMoves(s.ctx, nil)
	require.NoError(s, err)
	for _, shard := range layout.Shards {
		require.InDelta(s, 1024/len(layout.Shards), shard.Slots, 1, "%+v", layout.Shards)
	}
}

func (s *site) addShard() {
	s.enableMoves()
	s.beginShard()
	s.disturb(true)
	s.awaitMoves()
}

func (s *site) addShardWithoutNode() {
	s.enableMoves()
	s.lose(s.anyHolder())
	s.beginShard()
	s.pass(10 * time.Second)
	s.addNode(nil)
	s.awaitMoves()
}

// addShardOnDyingNode makes the planner found a shard on an empty node that has just died.
func (s *site) addShardOnDyingNode() {
	s.enableMoves()
	s.makeRoom()
	i := s.addNode(func(m *machine) { m.mute.Store(true) })
	id := s.nodes[i].Node
	s.destroy(i)
	s.beginShard()
	s.awaitMoves()
	s.mustChange("remove", s.client.Remove, id)
}

// removeShard removes a shard. A second operator may cancel that, and then the wait must not succeed early.
func (s *site) removeShard() {
	s.enableMoves()
	if len(s.shards()) == 1 {
		s.beginShard()
		s.awaitMoves()
	}
	shards := s.shards()
	removed, cancels := shards[s.random.IntN(len(shards))], s.random.IntN(2) == 0
	remove := func(ctx context.Context) error {
		_, err := s.client.RemoveShards(ctx, []uint32{removed}, manage.ChangeOptions{})
		return err
	}
	if cancels {
		stopped := s.anyHolder()
		s.halt(stopped)
		s.pass(2 * time.Second)
		s.must("remove a shard", remove)
		other := s.manager(s.running()...)
		s.must("cancel that", func(ctx context.Context) error {
			_, err := other.CancelMoves(ctx, manage.ChangeOptions{})
			return err
		})
		s.boot(stopped)
		layout, err := s.client.WaitForMoves(s.ctx, nil)
		require.NotNil(s, layout, err)
		emptied := !slices.ContainsFunc(layout.Shards, func(shard manage.Shard) bool {
			return shard.ID == removed && shard.Slots > 0
		})
		require.Equal(s, emptied, err == nil, "%+v: %v", layout.Shards, err)
		if s.converge(); !slices.Contains(s.shards(), removed) {
			return
		}
	}
	s.must("remove a shard", remove)
	s.disturb(true)
	s.awaitMoves()
}
