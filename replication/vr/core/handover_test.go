package core

import (
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
)

func (s *scriptedGroup) handOver(r *scriptedReplica, to string) {
	s.Helper()
	id, err := strconv.Atoi(strings.TrimPrefix(to, "r"))
	require.NoError(s, err)
	s.logf(r, "%v", errorOr(r.HandOver(ReplicaID(id)), "hands over to r%d", id))
	s.drain(r)
}

func TestHandoverToEachOther(t *testing.T) {
	for n := 2; n <= 7; n++ {
		for target := ReplicaID(1); int(target) <= n; target++ {
			s := startedGroup(t, strconv.Itoa(n))
			s.run("propose r2 a b", "deliver", "propose r2 c")
			trace := s.run("handover r2 r"+strconv.Itoa(int(target)), "deliver")
			require.Contains(t, trace, "ends its handover to r"+strconv.Itoa(int(target)))
			require.Contains(t, trace, "done")
			require.NotContains(t, trace, "drops")
			for _, r := range s.replicas {
				status := r.Status()
				require.Equal(t, target, status.Primary)
				require.Less(t, status.View, ViewNumber(n+1), "the least view of the target's")
				require.Equal(t, StatusNormal, status.Status)
				require.Equal(t, r.id == target, status.Leading)
				require.Equal(t, OpNumber(3), status.Op)
				require.False(t, status.HandingOver)
				require.Zero(t, status.Successor)
			}
		}
	}
}

func TestHandoverIsRefused(t *testing.T) {
	s := startedGroup(t, "3")
	require.ErrorIs(t, s.replicas[0].HandOver(3), ErrNotPrimary)
	require.ErrorIs(t, s.replicas[1].HandOver(9), ErrNoMember)
	require.NoError(t, s.replicas[1].HandOver(3))
	require.ErrorIs(t, s.replicas[1].HandOver(3), ErrHandingOver)
	require.ErrorIs(t, s.replicas[1].HandOver(0), ErrHandingOver)
	one := newScriptedGroup(t, []string{"1"})
	require.ErrorIs(t, one.replicas[0].HandOver(0), ErrNoMember)
	require.Contains(t, one.run("handover r1 r1"), "ends its handover to r1 in view 1: done", "it is already the primary")
	require.ErrorIs(t, startedGroup(t, "3").replicas[1].HandOver(2), nil)
}

// The primary serves until the target has all committed entries, and is sealed only while the rest completes.
func TestHandoverSealsLate(t *testing.T) {
	s := startedGroup(t, "3")
	s.run("cut r3", "propose r2 a b c", "deliver", "handover r2 r3", "tick 3", "deliver")
	require.Contains(t, s.run("propose r2 d", "deliver"), "applies 4/v1=d", "the primary does not wait for the unreachable replica 3")
	s.run("heal r3", "tick 4", "deliver COMMIT r2->r3", "deliver COMMITOK r3->r2", "deliver PREPARE r2->r3")
	require.False(t, s.replicas[1].handover.isSealed(), "the target is not known to have what is committed")
	s.run("propose r2 e", "deliver PREPAREOK r3->r2")
	require.True(t, s.replicas[1].handover.isSealed())
	trace := s.run("propose r2 f")
	require.Contains(t, trace, ErrNotPrimary.Error())
	view, primary := s.replicas[1].Redirect()
	require.Equal(t, ViewNumber(1), view)
	require.Zero(t, primary, "there is no new primary yet")
	trace = s.run("deliver")
	_, primary = s.replicas[1].Redirect()
	require.Equal(t, ReplicaID(3), primary)
	require.Contains(t, trace, "r2 applies 5/v1=e")
	require.Contains(t, trace, "ends its handover to r3 in view 2: done")
	require.NotContains(t, trace, "drops")
}

// A target that never catches up does not interrupt service.
func TestHandoverToADeadTargetTimesOut(t *testing.T) {
	s := startedGroup(t, "3")
	s.run("crash r3", "handover r2 r3")
	trace := ""
	for range handoverTimeouts * s.config.ViewChangeTicksMax {
		require.Contains(t, s.run("propose r2 x", "deliver"), "applies", "the primary keeps serving")
		trace += s.run("tick 1", "deliver")
	}
	require.Contains(t, trace, "ends its handover to r3 in view 1: behind")
	require.Equal(t, ViewNumber(1), s.replicas[1].Status().View)
	require.NoError(t, s.replicas[1].HandOver(1), "another may be tried")
}

// If the target dies while the primary is sealed, the primary accepts proposals again after a timeout.
func TestSealedHandoverTimesOut(t *testing.T) {
	s := startedGroup(t, "3")
	s.run("handover r2 r3", "propose r2 a", "deliver PREPAREOK", "deliver COMMIT", "deliver COMMITOK")
	require.True(t, s.replicas[1].handover.isSealed())
	s.run("crash r3", "deliver")
	trace := ""
	for range s.config.ViewChangeTicksMin {
		trace += s.run("tick 1", "deliver")
	}
	require.Contains(t, trace, "ends its handover to r3 in view 1: behind")
	require.Contains(t, s.run("propose r2 b", "deliver"), "r2 applies 2/v1=b")
}

// If the target dies during the view change, the next view has all operations.
func TestHandoverWhoseTargetDiesAfterTheViewIsLeft(t *testing.T) {
	s := startedGroup(t, "3")
	s.run("propose r2 a", "deliver", "handover r2 r3", "deliver COMMIT", "deliver COMMITOK")
	require.Equal(t, ViewNumber(2), s.replicas[1].Status().View)
	require.Equal(t, ReplicaID(3), s.replicas[1].Status().Successor)
	trace := s.run("crash r3", "deliver")
	for round := 0; !s.replicas[0].Status().Leading; round++ {
		require.Less(t, round, 10)
		trace += s.run("tick 3", "deliver")
	}
	require.Contains(t, trace, "r2 ends its handover to r3 in view 3: overtaken")
	require.Contains(t, s.run("propose r1 b", "deliver"), "r1 applies 2/v3=b")
}

// Lost messages of a handover are resent.
func TestHandoverWhoseMessagesAreLost(t *testing.T) {
	s := startedGroup(t, "3")
	s.run("propose r2 a", "deliver", "handover r2 r1", "deliver COMMIT", "deliver COMMITOK", "drop")
	require.Contains(t, s.run("tick 4 r2", "deliver"), "r2 ends its handover to r1 in view 3: done")
	s.run("handover r1 r2", "drop COMMIT")
	require.Contains(t, s.run("tick 2 r1", "deliver"), "r1 ends its handover to r2 in view 4: done", "a heartbeat asks again")
}

func TestHandoverIsOvertaken(t *testing.T) {
	s := startedGroup(t, "5")
	s.run("handover r2 r3", "drop", "cut r2")
	trace := s.run("tick 6")
	require.Contains(t, trace, "r2 ends its handover to r3 in view 1: overtaken", "the partitioned primary has stepped down")
}

func TestHandoverIsCancelled(t *testing.T) {
	s := startedGroup(t, "3")
	require.Empty(t, s.run("cancel r2"), "there is none")
	s.run("handover r2 r3")
	require.Contains(t, s.run("cancel r2"), "ends its handover to r3 in view 1: cancelled")
	require.Contains(t, s.run("deliver", "propose r2 a", "deliver"), "r2 applies 1/v1=a")
	s.run("handover r2 r3", "deliver COMMIT", "deliver COMMITOK")
	require.Contains(t, s.run("cancel r2"), "ends its handover to r3 in view 2: unknown", "the view is left already")
	require.NotContains(t, s.run("deliver"), "ends its handover")
	require.True(t, s.replicas[2].Status().Leading)
}

// Reads end as in any view change.
func TestHandoverAndReads(t *testing.T) {
	s := startedGroup(t, "3")
	trace := s.run("handover r2 r1", "read r2 7", "deliver COMMIT r2->r1", "deliver COMMITOK", "deliver")
	require.Contains(t, trace, "answers read 7")
	require.Contains(t, trace, "ends its handover to r1 in view 3: done")
}

// Without RuleHandoverFinished, an accepted proposal gets no result.
func TestHandoverCompletesAcceptedProposals(t *testing.T) {
	dropped := func(rules omit.Set) bool {
		s := newScriptedGroup(t, []string{"3"})
		rules.Apply(&s.config)
		for _, r := range s.replicas {
			s.start(r)
		}
		s.run("begin")
		s.run("propose r2 a", "deliver", "handover r2 r3", "propose r2 b", "deliver COMMIT")
		return strings.Contains(s.run("deliver COMMITOK", "deliver"), "drops its proposals")
	}
	require.False(t, dropped(""))
	if omit.Enabled {
		require.True(t, dropped(omit.Of("core.RuleHandoverFinished")))
	}
}

func TestHandoverStateSealsAndThenDrains(t *testing.T) {
	h := &handoverState{round: 4}
	backups := tracker{{id: 2, joined: true, match: 9, round: 3}, {id: 3, joined: true, match: 6, round: 4}, {id: 4, joined: true, match: 9, round: 4}}
	target := h.chooseTarget(backups, []ReplicaID{2, 3})
	require.EqualValues(t, 3, target.id, "replica 2 has not responded, and replica 4 is not active")
	require.False(t, h.drain(nil, 7, 7, 9))
	require.False(t, h.drain(target, 7, 7, 9))
	require.False(t, h.isSealed(), "the target lacks committed entries")
	target.match = 9
	require.False(t, h.drain(target, 8, 9, 9), "an operation is not applied")
	require.True(t, h.isSealed())
	require.True(t, h.drain(target, 9, 9, 9))
}

// An operation commits in every tick, and the target acknowledges it some ticks later.
func TestHandoverStateSealsOnlyForATargetThatCanDrainInTime(t *testing.T) {
	for timeout := 2; timeout <= 30; timeout++ {
		for lag := range OpNumber(2 * timeout) {
			h := &handoverState{}
			for commit := OpNumber(100); !h.isSealed() && !h.expires(timeout, timeout); commit++ {
				h.sampleCommit(commit, timeout)
				require.False(t, h.drain(&progress{match: commit - lag}, commit, commit, commit+1))
			}
			require.Equal(t, int(lag) < timeout/2, h.isSealed(), "timeout %d, lag %d", timeout, lag)
		}
	}
}

func TestHandoverStateTimesOutEachPhase(t *testing.T) {
	require.False(t, (&handoverState{ticks: handoverTimeouts*5 - 2}).expires(2, 5))
	require.True(t, (&handoverState{ticks: handoverTimeouts*5 - 1}).expires(2, 5))
	sealed := &handoverState{sealed: true}
	require.False(t, sealed.expires(2, 5))
	require.True(t, sealed.expires(2, 5))
	sealed.view = 7
	require.False(t, sealed.expires(2, 5), "the view change has started")
}
