package server

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/manage"
	"github.com/viewline/viewline/txn"
)

// Each of these commands of TestOperations reproduces a fault of its own, so it must not depend on the choice of a
// seed.
func TestOperatorCommands(t *testing.T) {
	testutil.SkipUnlessLarge(t)
	for name, command := range map[string]func(*site){
		"a repair passes over an unreachable node":         (*site).loseMachineBesideUnreachable,
		"a wiped node is ready when it has its replicas":   (*site).wipeInTurn,
		"a failed replica is replaced":                     (*site).failReplica,
		"a damaged replica is rebuilt in place":            (*site).damageReplica,
		"a full disk is unhealthy everywhere":              (*site).fillDisk,
		"a learner is upgraded with its group":             (*site).upgradeDuringCopy,
		"slots wait for all replicas":                      (*site).addShardWithoutNode,
		"a shard that is founded on a dead node is redone": (*site).addShardOnDyingNode,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			onSites(t, provision.StoreLayout{}, func(s *site) {
				s.random = rand.New(rand.NewPCG(1, 1))
				command(s)
				s.converge()
			})
		})
	}
}

func blockedBy(cause string) func(*manage.Status) bool {
	return func(status *manage.Status) bool {
		return slices.ContainsFunc(status.Steps, func(step manage.Step) bool {
			return step.State == manage.Blocked && strings.Contains(step.Detail, cause)
		})
	}
}

func TestADrainWaitsForTheCopy(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onSites(t, provision.StoreLayout{}, func(s *site) {
		s.setMode(manage.Repair) // so that the first learner is the drain's
		target := s.addNode(func(m *machine) { m.mute.Store(true) })
		kept, id := s.replicasOn(3), s.nodes[3].Node
		s.mustChange("drain", s.client.Drain, id)
		s.until("it has a learner", func(*manage.Status) bool { return len(s.replicasOn(target)) > 0 })
		s.fillBehindLearners(target)
		s.until("the plan names the disk", blockedBy("has a full disk"))
		require.False(s, s.pass(5*time.Second).Settled())
		require.Equal(s, kept, s.replicasOn(3))
		require.Equal(s, operator.Healthy, s.assess().Health)
		s.machine[target].disk.full.Store(false)
		s.until("it is drained", func(status *manage.Status) bool { return status.Node(id).Replicas == 0 })
	})
}

func TestTheDrainOfAnUnreachableNodeEnds(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onSites(t, provision.StoreLayout{Shards: 3}, func(s *site) {
		i := s.addNode(func(m *machine) { m.advertise = s.address(machines + 1) })
		id := s.nodes[i].Node
		s.until("it has a learner", func(*manage.Status) bool { return len(s.replicasOn(i)) > 0 })
		s.mustChange("drain", s.client.Drain, id)
		s.until("it is drained", func(status *manage.Status) bool {
			return status.Node(id).Replicas == 0 && len(status.Steps) == 0
		})
		require.Equal(s, operator.Healthy, s.assess().Health)
	})
}

func TestAWaitForCancelledMovesFails(t *testing.T) {
	withRaftInFull(t, provision.StoreLayout{Shards: 2}, func(f *fleet) {
		all := f.found(3)
		c, none := f.manager(all...), manage.ChangeOptions{}
		f.settle(c)
		require.NoError(f, c.EnableMoves(f.ctx, none))
		require.NoError(f, f.stop(3))
		f.await(c, "the shards are incomplete", func(s *manage.Status) bool { return len(s.Incomplete) == 3 })
		_, err := c.RemoveShards(f.ctx, []uint32{2}, none)
		require.NoError(f, err)
		_, err = f.manager(all...).CancelMoves(f.ctx, none)
		require.NoError(f, err)
		layout, err := c.WaitForMoves(f.ctx, nil)
		require.ErrorIs(f, err, manage.ErrRefused)
		require.Equal(f, 512, layout.Shards[1].Slots)
	})
}

func TestTheFirstNewShardEnablesMoves(t *testing.T) {
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		f.start(1)
		require.NoError(f, f.stop(1))
		f.start(1, 1)
		c := f.manager(1)
		f.settle(c)
		_, err := c.AddShards(f.ctx, 1, manage.ChangeOptions{})
		require.NoError(f, err)
		require.Equal(f, []int{512, 512}, f.moved(c)(nil, nil))
	})
}

// With durability memory a cluster survives the crash of one node, even of the one that has just founded a shard.
func TestTheFounderOfAShardCrashes(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onSites(t, provision.StoreLayout{Durability: "memory"}, func(s *site) {
		s.enableMoves()
		s.beginShard()
		founder := 0
		for ; founder == 0; time.Sleep(10 * time.Millisecond) {
			founder = 1 + slices.IndexFunc(s.running(), func(i int) bool {
				r := s.nodes[i].node.localOf(2)
				return r != nil && r.describe().GetApplied() > 0
			})
		}
		s.halt(founder)
		s.boot(founder)
		s.awaitMoves()
		s.converge()
	})
}

func TestEnablingMovesWarnsOfDurabilityMemory(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onSites(t, provision.StoreLayout{Durability: "memory"}, func(s *site) {
		options := operator.UpgradeOptions{Moves: true, Dial: DialThrough(s.network, "")}
		result, err := operator.Upgrade(s.ctx, groupsOfMap(s.currentMap()), options)
		require.NoError(s, err)
		require.Contains(s, result.Warning, "has durability memory")
	})
}

// Each group has its own durability, and a move depends on three. Raft has no durability async.
func TestSlotsDoNotMoveAfterAChangeToAsync(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for _, group := range []string{"coordinator", "shard 1", "shard 2"} {
		testutil.RunVirtual(t, group, func(t *testing.T) {
			f := newFleet(t, provision.StoreLayout{Shards: 2, Durability: "memory"})
			all := f.found(3)
			c := f.manager(all...)
			f.settle(c)
			require.NoError(f, c.EnableMoves(f.ctx, manage.ChangeOptions{}))
			for _, i := range all {
				require.NoError(f, f.stop(i))
			}
			pattern := filepath.Join(f.root, "*", strings.ReplaceAll(group, " ", "-")+"-*", config.NodeFile)
			files, err := filepath.Glob(pattern)
			require.NoError(f, err)
			for _, file := range files {
				text, err := os.ReadFile(file)
				require.NoError(f, err)
				changed := strings.Replace(string(text), `durability = "memory"`, `durability = "async"`, 1)
				require.NoError(f, os.WriteFile(file, []byte(changed), 0o600))
			}
			f.startAll(all...)
			_, err = c.MoveSlots(f.ctx, []int{0, 1023}, 2, manage.ChangeOptions{})
			require.NoError(f, err)
			layout, err := c.WaitForMoves(f.ctx, nil)
			require.ErrorContains(f, err, group+" has durability async")
			require.Equal(f, 512, layout.Shards[1].Slots)
		})
	}
}

// Shard 3 is down before it learns that a transfer has committed. Shard 2, which knows, gives its slots away and is
// lost.
func TestRemovingALostShardWaitsForItsTransactions(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		c, none := f.threeSingleReplicaShards(), manage.ChangeOptions{}
		lost, late := f.holderOf(2), f.holderOf(3)
		require.ElementsMatch(f, []int{2, 3}, []int{lost, late})
		to := f.interruptTransfer(late)
		require.Zero(f, f.moved(c)(c.MoveSlots(f.ctx, f.slotsOf(2), 1, none))[1])
		f.wipe(lost)
		_, err := c.RemoveShards(f.ctx, []uint32{2}, none)
		require.NoError(f, err)
		f.await(c, "the node is suspect", func(s *manage.Status) bool {
			return s.Node(f.address(lost)).Health == manage.Suspect
		})
		_, err = c.Remove(f.ctx, f.address(lost), manage.ChangeOptions{Force: true})
		require.NoError(f, err)
		stage := func() string {
			time.Sleep(10 * time.Second)
			layout, err := c.Layout(f.ctx)
			require.NoError(f, err)
			return fmt.Sprintf("%d shards: %s", len(layout.Shards), layout.Stage)
		}
		require.Contains(f, stage(), "3 shards: waiting for shard 3, whose transactions may need the records")
		f.start(late, 1)
		require.Regexp(f, "3 shards: waiting for the lost shard 2, .* at shard 3; .*viewline shard remove 2 --force",
			stage())
		reader := f.clerk(clerk.Hooks{}, 1)
		limited, cancel := context.WithTimeout(f.ctx, 3*time.Second)
		defer cancel()
		_, err = reader.Get(limited, to)
		require.Error(f, err, "the transfer is undecided, and not undone")

		_, err = c.RemoveShards(f.ctx, []uint32{2}, manage.ChangeOptions{Force: true})
		require.NoError(f, err)
		require.Equal(f, "2 shards: ", stage())
		_, err = reader.Get(f.ctx, to)
		require.ErrorIs(f, err, clerk.ErrNotFound)
	})
}

func (f *fleet) threeSingleReplicaShards() *manage.Client {
	f.start(1)
	require.NoError(f, f.stop(1))
	f.start(1, 1)
	f.start(2, 1)
	c, none := f.manager(1), manage.ChangeOptions{}
	f.settle(c)
	_, err := c.SetPolicy(f.ctx, manage.Policy{Mode: manage.Repair, Replicas: 1}, none)
	require.NoError(f, err)
	f.start(3, 1)
	f.settle(c)
	f.moved(c)(c.AddShards(f.ctx, 2, none))
	f.settle(c)
	return c
}

func (f *fleet) holderOf(shard uint32) int {
	for i, n := range f.nodes {
		if n.node.localOf(shard) != nil {
			return i
		}
	}
	return 0
}

// interruptTransfer commits a transaction on shards 2 and 3, and kills the node of shard 3 as it is acknowledged. It
// returns the key at that shard.
func (f *fleet) interruptTransfer(late int) string {
	var armed atomic.Bool
	c := f.clerk(clerk.Hooks{Committed: func(clerk.Committed) {
		if armed.Swap(false) {
			f.network.Pause(f.address(late))
		}
	}}, 1)
	keyOn := func(shard uint32) string {
		for i := 0; ; i++ {
			if key := fmt.Sprint("key", i); c.ShardOf(key) == shard {
				return key
			}
		}
	}
	armed.Store(true)
	require.NoError(f, c.Update(f.ctx, func(tx *clerk.Txn) error {
		require.NoError(f, tx.Put(keyOn(2), []byte("0")))
		return tx.Put(keyOn(3), []byte("100"))
	}))
	f.kill(late)
	_ = c.Close() // it cannot deliver the decision
	return keyOn(3)
}

func TestTimeIsCurrentAfterAShutdownOfAllNodes(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		all := f.found(3)
		c := f.clerk(clerk.Hooks{}, all...)
		require.NoError(f, c.PutFor(f.ctx, "brief", nil, time.Minute))
		require.NoError(f, c.Close())
		for _, i := range all {
			f.kill(i)
		}
		time.Sleep(3 * time.Minute)
		for _, i := range all {
			f.start(i, all...)
		}
		_, err := f.clerk(clerk.Hooks{}, all...).Get(f.ctx, "brief")
		require.ErrorIs(f, err, clerk.ErrNotFound)
	})
}

// A target that has not dropped its copy refuses every later move, so the cancelled one must not end without it.
func TestADeadTargetThatReturnsCanGetSlots(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		c, none := f.threeSingleReplicaShards(), manage.ChangeOptions{}
		_, err := c.SetPolicy(f.ctx, manage.Policy{DeadAfter: 2 * time.Second}, none)
		require.NoError(f, err)
		target, slots := f.holderOf(3), f.slotsOf(3)
		f.moved(c)(c.MoveSlots(f.ctx, slots, 1, none))
		writer := f.clerk(clerk.Hooks{}, 1)
		for i := range 20 {
			require.NoError(f, writer.Put(f.ctx, fmt.Sprint("key", i), nil))
		}
		f.network.SetLatency(20 * time.Millisecond)
		dataBytes := func() uint64 { return f.nodes[target].node.localOf(3).describe().GetCounters()["data_bytes"] }
		empty := dataBytes()
		_, err = c.MoveSlots(f.ctx, slots, 3, none)
		require.NoError(f, err)
		for dataBytes() == empty {
			time.Sleep(5 * time.Millisecond)
		}
		f.kill(target)
		_, err = c.CancelMoves(f.ctx, none)
		require.NoError(f, err)
		f.await(c, "the plan names the remedy", blockedBy("viewline shard remove 3"))
		time.Sleep(30 * time.Second)

		f.start(target, 1)
		f.settle(c)
		ctx, cancel := context.WithTimeout(f.ctx, 30*time.Second)
		defer cancel()
		_, err = c.MoveSlots(ctx, slots, 3, none)
		require.NoError(f, err)
		_, err = c.WaitForMoves(ctx, nil)
		require.NoError(f, err)
	})
}

func (f *fleet) slotsOf(shard txn.ShardID) (slots []int) {
	for slot, current := 0, f.nodes[1].node.router.connected().Map(); slot < txn.SlotCount; slot++ {
		if current.Owner(uint16(slot)) == shard {
			slots = append(slots, slot)
		}
	}
	return slots
}

func TestCommandsNoticeACrashThatPrecedesThem(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for name, command := range map[string]func(*site){
		"stop": func(s *site) { require.ErrorContains(s, s.mayStop(2), "no healthy majority") },
		"remove": func(s *site) {
			_, err := s.client.Remove(s.ctx, s.address(3), manage.ChangeOptions{})
			require.NoError(s, err)
		},
		"wait": func(s *site) {
			status, err := s.client.Wait(s.ctx, func(*manage.Status) bool { return true })
			require.NoError(s, err)
			require.False(s, status.Settled())
		},
	} {
		t.Run(name, func(t *testing.T) {
			onSites(t, provision.StoreLayout{}, func(s *site) {
				s.network.Pause(s.address(3))
				defer s.kill(3)
				command(s)
			})
		})
	}
}

// A node that cannot write its record deletes a retired replica first, and may crash in the middle of that.
func TestAnUnrecordedDeletionIsCompletedAfterACrash(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onSites(t, provision.StoreLayout{}, func(s *site) {
		s.setMode(manage.Repair)
		s.addNode(nil)
		id := s.nodes[3].Node
		s.halt(3)
		s.until("its replicas are retired", func(status *manage.Status) bool {
			return status.Node(id).Health == manage.Dead && len(status.Incomplete) == 0
		})
		for _, name := range s.replicasOn(3) {
			require.NoError(s, os.Remove(filepath.Join(s.directory(3), name, config.NodeFile)))
		}
		s.boot(3)
		s.until("they are deleted", func(*manage.Status) bool { return len(s.replicasOn(3)) == 0 })
	})
}
