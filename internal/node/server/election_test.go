package server

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/testing/bubble"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/manage"
)

// nearlyFullBytes of free space let a fakeDisk store the log, but no more data.
const nearlyFullBytes = 60 << 20

// onElectionSites runs a scenario on three nodes, of which node 1 leads all shards. The backends choose the successors,
// so it takes several shards for each node to get one.
func onElectionSites(t *testing.T, shards int, scenario func(*site)) {
	onSites(t, provision.StoreLayout{Shards: shards}, func(s *site) {
		policy := manage.Policy{Mode: manage.Repair, DeadAfter: time.Hour}
		_, err := s.client.SetPolicy(s.ctx, policy, manage.ChangeOptions{})
		require.NoError(s, err)
		for shard := range uint32(shards) {
			s.placePrimary(shard+1, 1)
		}
		scenario(s)
	})
}

func (s *site) nearlyFill(nodes ...int) {
	for _, i := range nodes {
		s.machine[i].disk.free.Store(nearlyFullBytes)
	}
	time.Sleep(3 * time.Second)
	bubble.Settle()
}

// termsOn returns how often the shards of a node have begun to serve since it started.
func (s *site) termsOn(i int) uint64 { return termsOf(s.nodes[i].node.local()) }

// countTerms returns a function that counts the further terms of a node's shards, even if they leave it.
func (s *site) countTerms(i int) func() uint64 {
	replicas, before := s.nodes[i].node.local(), s.termsOn(i)
	return func() uint64 { return termsOf(replicas) - before }
}

func termsOf(replicas []*localReplica) (terms uint64) {
	for _, r := range replicas {
		if r.config.Group != 0 && r.hosted.Load() != nil {
			terms += r.describe().GetCounters()["leads"]
		}
	}
	return terms
}

func (s *site) awaitPrimaries(shards uint32) {
	for shard := range shards {
		s.until("the shard has a primary", func(*manage.Status) bool {
			return s.currentMap() != nil && s.primaryOf(shard+1) != 0
		})
	}
}

// backupsInOrder returns nodes 2 and 3 in the order of their replicas of shard 1, by which a backend may choose.
func (s *site) backupsInOrder() []int {
	if s.shardStatus(2).Replica < s.shardStatus(3).Replica {
		return []int{2, 3}
	}
	return []int{3, 2}
}

// replaceFirstNode drains node 1 onto a new node.
func (s *site) replaceFirstNode() {
	s.addNode(nil)
	_, err := s.client.Drain(s.ctx, s.address(1), manage.ChangeOptions{})
	require.NoError(s, err)
	s.until("the node is empty", func(status *manage.Status) bool { return status.Node(s.address(1)).Replicas == 0 })
}

func TestNoPrimaryServesOnANearlyFullDisk(t *testing.T) {
	testutil.SkipUnlessLarge(t)
	const shards = 4
	for path, change := range map[string]func(s *site, full int){
		"crash":    func(s *site, _ int) { s.kill(1) },
		"shutdown": func(s *site, _ int) { require.NoError(s, s.stop(1)) },
		"drain":    func(s *site, _ int) { s.replaceFirstNode() },
		"drain with room only on the new node": func(s *site, full int) {
			s.nearlyFill(2 + 3 - full)
			s.replaceFirstNode()
		},
		"moves of replicas": func(s *site, _ int) {
			added := s.addNode(nil)
			_, err := s.client.SetPolicy(s.ctx, manage.Policy{Mode: manage.On}, manage.ChangeOptions{})
			require.NoError(s, err)
			time.Sleep(20 * time.Second)
			require.NotEmpty(s, s.replicasOn(added))
		},
		"full log": func(s *site, _ int) { s.machine[1].disk.full.Store(true) },
	} {
		for rank := range 2 {
			t.Run(fmt.Sprint(path, "/backup=", rank), func(t *testing.T) {
				onElectionSites(t, shards, func(s *site) {
					full := s.backupsInOrder()[rank]
					s.nearlyFill(full)
					terms := s.countTerms(full)
					change(s, full)
					time.Sleep(5 * time.Second)
					s.awaitPrimaries(shards)
					require.Zero(s, terms())
				})
			})
		}
	}
}

func TestATransferToANearlyFullDiskIsPassedOn(t *testing.T) {
	onElectionSites(t, 1, func(s *site) {
		c := s.clerk(clerk.Hooks{}, 1, 2, 3)
		s.nearlyFill(3)
		before := s.termsOn(3)
		s.nodes[1].node.localOf(1).handOver(&handoverAttempt{}, s.nodes[3].node.localOf(1).config.Replica, time.Second)
		time.Sleep(sicknessTick)
		bubble.Settle()
		require.Equal(s, before, s.termsOn(3))
		require.Equal(s, 2, s.primaryOf(1))
		require.NoError(s, c.Put(s.ctx, "new", []byte("v")))
	})
}

func TestARestartedClusterElectsTheReplicaWithRoom(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onElectionSites(t, 4, func(s *site) {
		s.nearlyFill(2, 3)
		for _, i := range []int{3, 2, 1} {
			s.kill(i)
		}
		for _, i := range []int{1, 2, 3} {
			s.boot(i)
		}
		s.awaitPrimaries(4)
		require.Zero(s, s.termsOn(2)+s.termsOn(3))
	})
}

func TestANewShardBeginsOnADiskWithRoom(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onElectionSites(t, 1, func(s *site) {
		empty := s.addNode(nil) // it would be the first choice
		s.nearlyFill(empty)
		_, err := s.client.AddShards(s.ctx, 1, manage.ChangeOptions{})
		require.NoError(s, err)
		s.awaitPrimaries(2)
		require.Zero(s, s.termsOn(empty))
	})
}

func TestNearlyFullReplicasLeadIfNoOtherCan(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	for path, leave := range map[string]func(*site){
		"crash":    func(s *site) { s.kill(1) },
		"shutdown": func(s *site) { require.NoError(s, s.stop(1)) },
		"transfer": func(s *site) { s.placePrimary(1, 2) },
	} {
		t.Run(path, func(t *testing.T) {
			onElectionSites(t, 1, func(s *site) {
				c := s.clerk(clerk.Hooks{}, 2, 3)
				require.NoError(s, c.Put(s.ctx, "old", []byte("v")))
				s.nearlyFill(2, 3)
				leave(s)
				require.NoError(s, c.Delete(s.ctx, "old"))
				bubble.Settle()
				view := s.shardStatus(2).View
				time.Sleep(5 * time.Second)
				require.Equal(s, view, s.shardStatus(2).View)
			})
		})
	}
}
