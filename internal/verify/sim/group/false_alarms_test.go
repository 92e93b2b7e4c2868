package group

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication/vr/core"
)

// The simulator must not blame a correct group: for a legal state, or for more faults than it has to survive.

// epochWith returns an epoch whose members are in their first incarnations.
func epochWith(epoch core.EpochNumber, members ...core.ReplicaID) epochRecord {
	return epochRecord{epoch: epoch, members: members, incarnations: make([]uint64, len(members))}
}

func TestFinalPhasesNeedAStablePrimary(t *testing.T) {
	for name, test := range map[string]struct {
		change func(s *simulation)
		stable bool
	}{
		"a healthy group":              {func(*simulation) {}, true},
		"the primary is not healed":    {func(s *simulation) { s.liveness.healed = s.hosts[1:] }, false},
		"a replica is in a later view": {func(s *simulation) { s.hosts[2].status.View = 4 }, false},
		"a lease delays a view change": {func(s *simulation) { s.hosts[1].status.Awaited = 4 }, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := idleGroup(t)
			for _, h := range s.hosts {
				s.boot(h)
				h.status.View = 3
			}
			s.hosts[0].status.Leading = true
			s.liveness.healed = s.hosts[:2]
			s.profile.handover.finalPhase = 1000
			test.change(s)
			require.Equal(t, test.stable, s.stablePrimary() != nil)
			require.Equal(t, test.stable, s.beginHandoverPhase())
		})
	}
}

func TestCheckerOnProposalsDroppedInAHandover(t *testing.T) {
	dropAt := func(number int) func(*testing.T, *simulation) {
		return func(_ *testing.T, s *simulation) {
			s.liveness.healed = s.hosts[:2]
			s.liveness.handover.begun = true
			s.hosts[number].ready.Dropped = []core.Dropped{{First: 1, Last: 1}}
			s.reportResults(s.hosts[number])
		}
	}
	runCheckerCases(t, []checkerCase{
		{"by a healed replica", claimHandover, dropAt(0)},
		{"by one that is still cut off", "", dropAt(2)},
	})
}

func TestCheckerOnLostCheckpoints(t *testing.T) {
	request := func(durability core.Durability) func(*testing.T, *simulation) {
		return func(_ *testing.T, s *simulation) {
			s.boot(s.hosts[0])
			s.hosts[0].disk.durability = durability
			fetch := checkpointCopy{from: 0, to: 1}
			fetch.request.AtLeast = 5
			s.serveCheckpoint(s.addCopy(fetch))
		}
	}
	runCheckerCases(t, []checkerCase{
		{"on disk", claimReady, request(core.DurabilitySync)},
		{"in memory", "", request(core.DurabilityMemory)},
	})
}

// The witness r3 drops an entry that only r1 has. In the witness's epoch, the only active member is r2.
func TestCheckerOnEntriesThatAWitnessDrops(t *testing.T) {
	dropAfter := func(change func(s *simulation)) func(*testing.T, *simulation) {
		return func(t *testing.T, s *simulation) {
			witness := s.hosts[2]
			s.boot(witness)
			witness.witness = true
			store(t, s, 1, entry(1, 1, 1))
			s.checker.epochs = []epochRecord{epochWith(0, 2), epochWith(1, 2, 3)}
			change(s)
			s.checker.checkWitnessBase(witness, 1)
		}
	}
	runCheckerCases(t, []checkerCase{
		{"no member has it", claimWitness, dropAfter(func(*simulation) {})},
		{"the previous epoch has it", "", dropAfter(func(s *simulation) { s.checker.epochs[0] = epochWith(0, 1) })},
		{"the previous epoch has left", claimWitness, dropAfter(func(s *simulation) {
			s.checker.epochs[0] = epochWith(0, 1)
			s.hosts[0].status.Status = core.StatusLeft
		})},
		{"a later epoch without the witness has it", "", dropAfter(func(s *simulation) {
			later := epochWith(2, 1)
			later.op = 5
			s.checker.epochs = append(s.checker.epochs, later)
		})},
		{"a later incarnation of a replica that has left may have it", "", dropAfter(func(s *simulation) {
			s.checker.epochs[1].incarnations[0] = 1
			s.hosts[1].status.Status = core.StatusLeft
		})},
	})
}

// A witness cannot supply the state again, so a new member that loses it is one of the f failures.
func TestALearnerBesideAWitnessCountsAsAFailure(t *testing.T) {
	join := func() (s *simulation, learner *host) {
		s = idleGroup(t)
		s.hosts[2].witness = true
		s.checker.epochs = []epochRecord{epochWith(0, 1, 3), epochWith(1, 1, 2, 3)}
		return s, s.hosts[1]
	}
	t.Run("after a crash", func(t *testing.T) {
		s, learner := join()
		s.profile.durability = core.DurabilityAsync
		require.True(t, s.hasQuorum(s.checker.newest(), s.hosts[1:]))
		require.True(t, s.crash(learner, false))
		require.False(t, s.hasQuorum(s.checker.newest(), s.hosts[1:]))
	})
	t.Run("after damage", func(t *testing.T) {
		s, learner := join()
		store(t, s, 2, entry(1, 1, 1))
		s.profile.damage.restart = 1000
		s.maybeDamageDisk(learner)
		learner.lossy = false // as after its start, because a learner does not recover
		require.Equal(t, 1, s.lossy())
	})
	t.Run("not after another failure", func(t *testing.T) {
		s, learner := join()
		s.profile.durability = core.DurabilityAsync
		s.hosts[0].lossy = true
		require.False(t, s.mayLose(learner))
	})
}

// The write may survive the crash, and the replica would then have nobody to recover from.
func TestAGroupOfOneDoesNotCrashWhileItWritesItsFirstView(t *testing.T) {
	s, _ := lossyGroup(t)
	s.checker.epochs[0] = epochWith(0, 1)
	only := s.hosts[0]
	require.True(t, s.mayLose(only))
	only.disk.write(core.Batch{HardState: &core.HardState{View: 1, LastNormalView: 1}})
	require.False(t, s.mayLose(only))
}

// Otherwise the disk would be marked as complete, although it lacks what the replica has told others.
func TestACleanShutdownWaitsForEveryReady(t *testing.T) {
	s, _ := lossyGroup(t)
	h := s.hosts[0]
	h.disk.write(core.Batch{HardState: &core.HardState{View: 1, LastNormalView: 1}})
	h.disk.shutDown()
	s.boot(h)
	require.False(t, h.busy)
	require.NoError(t, h.replica.Step(core.Message{Kind: core.KindCommit, From: 2, To: 1, View: 1}))
	require.False(t, s.crash(h, false))
}

// Its Ready may begin an epoch that needs another incarnation of it.
func TestABusyReplicaIsNotDecommissioned(t *testing.T) {
	for _, busy := range []bool{false, true} {
		s := idleGroup(t)
		s.profile.reconfiguration = reconfigurationProfile{rate: 1, leave: 1000}
		h := s.hosts[0]
		s.boot(h)
		h.status.Status = core.StatusLeft
		h.busy = busy
		s.injectMembershipChanges()
		require.Equal(t, !busy, h.decommissioned)
	}
}
