package core

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// Scenarios with a whole group, in addition to the scripts. TestCommitWithQuorum is in normal_test.go; the driver has
// the scenarios for requests to backups and for consecutive primary failures.

// startedGroup is a group in view 1, whose primary is replica 2.
func startedGroup(t *testing.T, words ...string) *scriptedGroup {
	t.Helper()
	s := newScriptedGroup(t, words)
	s.run("begin")
	require.True(t, s.replicas[1].Status().Leading)
	return s
}

// run executes commands and returns their trace.
func (s *scriptedGroup) run(commands ...string) string {
	s.Helper()
	s.trace.Reset()
	for _, command := range commands {
		s.do(strings.Fields(command))
	}
	return s.trace.String()
}

func TestNoCommitWithoutQuorum(t *testing.T) {
	s := startedGroup(t, "5")
	trace := s.run("cut r1", "cut r3", "cut r4", "propose r2 a", "deliver", "tick 3", "deliver")
	require.Contains(t, trace, "r5 -> r2 PREPAREOK v1 op 1")
	require.NotContains(t, trace, "applies")
	require.Zero(t, s.replicas[1].Status().Commit)
	require.Contains(t, s.run("heal r4", "tick 2", "deliver"), "r2 applies 1/v1=a")
}

func TestSimpleViewChange(t *testing.T) {
	s := startedGroup(t, "3")
	s.run("propose r2 a", "deliver", "crash r2", "tick 6", "deliver")
	require.True(t, s.replicas[2].Status().Leading)
	require.Contains(t, s.run("propose r3 b", "deliver"), "r3 applies 2/v2=b")
	require.Equal(t, OpNumber(2), s.replicas[2].Status().Applied, "a is inherited")
}

// The old primary restarts from its disk and rejoins the current view.
func TestViewChangeWithRestart(t *testing.T) {
	s := startedGroup(t, "3")
	s.run("propose r2 a", "deliver", "crash r2", "tick 6", "deliver", "propose r3 b", "deliver", "start r2", "deliver", "tick 2", "deliver")
	require.Equal(t, StatusNormal, s.replicas[1].Status().Status)
	require.Equal(t, OpNumber(2), s.replicas[1].Status().Applied)
	require.Contains(t, s.run("crash r1", "propose r3 c", "deliver"), "r3 applies 3/v2=c", "with the old primary as its only backup")
}

// All replicas restart at once from their disks.
func TestRestartWithItsOwnLog(t *testing.T) {
	s := startedGroup(t, "3")
	s.run("propose r2 a b c", "deliver", "crash r1", "crash r2", "crash r3", "drop", "start r1", "start r2", "start r3", "deliver")
	for range 4 {
		s.run("tick 6", "deliver")
	}
	for _, r := range s.replicas {
		require.Equal(t, OpNumber(3), r.Status().Applied, "replica %d", r.id)
		require.Equal(t, StatusNormal, r.Status().Status)
	}
}

// The primary of the next view becomes unreachable after the probe, so that view change fails and the following one
// succeeds.
func TestFailedViewChangeIsAbortedAndTheNextOneStarts(t *testing.T) {
	s := startedGroup(t, "5")
	s.run("propose r2 a", "deliver", "crash r2", "tick 6", "deliver PROBE", "deliver PROBEOK", "cut r3", "deliver")
	require.Equal(t, ViewNumber(2), s.replicas[0].Status().View)
	require.Equal(t, StatusViewChange, s.replicas[0].Status().Status, "replica 3 is to be its primary")
	for round := 0; !s.replicas[3].Status().Leading; round++ {
		require.Less(t, round, 6)
		s.run("tick 3", "deliver")
	}
	require.Equal(t, ViewNumber(3), s.replicas[3].Status().View)
	require.Contains(t, s.run("propose r4 b", "deliver"), "r4 applies 2/v3=b")
	s.run("heal r3", "tick 2", "deliver", "tick 2", "deliver")
	require.Equal(t, OpNumber(2), s.replicas[2].Status().Applied)
}

// Puts and deletes of one key, repeated: in the end all replicas have equal state and an equal log, and the log goes
// back only to the checkpoint before the last.
func TestPutsAndDeletesOfOneKey(t *testing.T) {
	for _, count := range []int{500, 500_000} {
		t.Run(fmt.Sprint(count), func(t *testing.T) {
			if count > 500 {
				testutil.SkipUnlessFull(t)
			}
			s := startedGroup(t, "3")
			memory := map[ReplicaID]map[string]string{1: {}, 2: {}, 3: {}}
			s.apply = func(r *scriptedReplica, committed []Entry) {
				for i := range committed {
					if value, put := strings.CutPrefix(string(committed[i].Payload), "put "); put {
						memory[r.id]["key"] = value
					} else {
						delete(memory[r.id], "key")
					}
				}
			}
			pairs := count / 100
			for i := range 100 {
				s.proposeMany(putsAndDeletes(i*pairs, pairs))
				s.run("deliver", "tick 2 r2", "deliver", "checkpoint r1", "checkpoint r2", "checkpoint r3")
			}
			require.Equal(t, map[ReplicaID]map[string]string{1: {}, 2: {}, 3: {}}, memory)
			s.proposeMany([][]byte{[]byte("put last")})
			s.run("deliver", "tick 2 r2", "deliver")
			for _, r := range s.replicas {
				require.Equal(t, map[string]string{"key": "last"}, memory[r.id])
				require.Equal(t, OpNumber(2*count+1), r.Status().Applied)
				require.Equal(t, s.replicas[0].log, r.log)
				require.Len(t, r.log, 2*pairs+2, "with the entry of that checkpoint")
			}
		})
	}
}

func putsAndDeletes(from, pairs int) [][]byte {
	var payloads [][]byte
	for i := range pairs {
		payloads = append(payloads, fmt.Appendf(nil, "put %d", from+i), []byte("delete"))
	}
	return payloads
}

func (s *scriptedGroup) proposeMany(payloads [][]byte) {
	s.Helper()
	primary := s.replicas[1]
	_, err := primary.Propose(1, payloads)
	require.NoError(s, err)
	s.drain(primary)
}

// statuses returns the status of each running replica.
func (s *scriptedGroup) statuses() map[ReplicaID]Status {
	found := map[ReplicaID]Status{}
	for _, r := range s.replicas {
		if r.Replica != nil {
			found[r.id] = r.Status().Status
		}
	}
	return found
}

// A backup that has lost its whole log recovers it from the others, and counts in quorums again.
func TestRecovery(t *testing.T) {
	s := startedGroup(t, "3")
	trace := s.run("propose r2 a b c", "deliver", "tick 2 r2", "deliver", "crash r1 keeping 0", "start r1", "deliver")
	require.Contains(t, trace, "r1 -> r2 RECOVERY")
	require.Equal(t, StatusNormal, s.replicas[0].Status().Status)
	require.Equal(t, s.replicas[1].log, s.replicas[0].log)
	require.Contains(t, s.run("crash r3", "propose r2 d", "deliver"), "r2 applies 4/v1=d", "with it as the only backup")
}

// Recovery does not refetch entries that the replica still has and knows to be committed.
func TestRecoveryWithItsOwnLog(t *testing.T) {
	s := startedGroup(t, "3")
	trace := s.run("propose r2 a b c", "deliver", "tick 2 r2", "deliver", "propose r2 d", "deliver", "crash r1 keeping 3", "start r1", "deliver")
	require.Contains(t, trace, "NEWSTATE v1 op 4 commit 4 first 4 : 4/v1=d\n", "only the last one")
	trace = s.run("crash r1 keeping 4", "start r1", "deliver")
	require.Contains(t, trace, "RECOVERYRESPONSE")
	require.NotContains(t, trace, "GETSTATE")
	require.Equal(t, StatusNormal, s.replicas[0].Status().Status)
	require.Equal(t, s.replicas[1].log, s.replicas[0].log)
}

// At first there is no response; then the primary is gone, and the replica recovers in the next view.
func TestRecoveryRetries(t *testing.T) {
	s := startedGroup(t, "5")
	s.run("propose r2 a", "deliver", "tick 2 r2", "deliver", "crash r1 keeping 0", "cut r1", "start r1", "tick 40 r1", "deliver")
	require.Equal(t, StatusRecovering, s.replicas[0].Status().Status)
	s.run("heal r1", "crash r2")
	for range 12 {
		s.run("tick 2", "deliver")
	}
	require.Equal(t, StatusNormal, s.replicas[0].Status().Status)
	require.Equal(t, ViewNumber(2), s.replicas[0].Status().View)
	require.Equal(t, OpNumber(1), s.replicas[0].Status().Op)
}

// Async durability with one crash at a time: the primary and B1 acknowledge op 10; B1 is killed before its disk has
// it; then the primary dies. B1 must not form a view with B2, which never received op 10.
func TestAsyncOneCrashAtATime(t *testing.T) {
	for _, broken := range mutantModes() {
		s := newScriptedGroup(t, []string{"3"})
		if broken {
			omit.Of("core.RuleRecover").Apply(&s.config)
		}
		s.run("begin", "propose r2 1 2 3 4 5 6 7 8 9", "deliver", "tick 2 r2", "deliver", "cut r3")
		require.Contains(t, s.run("propose r2 acknowledged", "deliver"), "r2 applies 10/v1=acknowledged")
		s.run("crash r1 keeping 9", "start r1", "drop", "crash r2", "heal r3")
		for range 20 {
			s.run("tick 2", "deliver")
		}
		lost := false
		for _, r := range []*scriptedReplica{s.replicas[0], s.replicas[2]} {
			lost = lost || r.Status().Status == StatusNormal && r.Status().View > 1 && r.Status().Op == 9
		}
		require.Equal(t, broken, lost, "%v", s.statuses())
		if broken {
			continue
		}
		// The old primary returns with its complete log, and the group recovers.
		s.run("start r2")
		for range 10 {
			s.run("tick 3", "deliver")
		}
		for _, r := range s.replicas {
			require.Equal(t, StatusNormal, r.Status().Status)
			require.Equal(t, OpNumber(10), r.Status().Applied)
		}
	}
}

// More than f replicas have lost something at once: what was acknowledged cannot be determined, and the group stays
// stopped.
func TestMoreThanFRecoveringStayStopped(t *testing.T) {
	s := startedGroup(t, "3")
	s.run("propose r2 a", "deliver", "crash r1 keeping 0", "crash r3 keeping 0", "start r1", "start r3")
	for range 50 {
		s.run("tick 6", "deliver")
	}
	require.Equal(t, map[ReplicaID]Status{1: StatusRecovering, 2: StatusNormal, 3: StatusRecovering}, s.statuses())
	require.False(t, s.replicas[1].Status().Leading)
	require.Contains(t, s.run("propose r2 b"), "not the leading primary")
}
