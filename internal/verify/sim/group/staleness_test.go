package group

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication/vr/core"
)

// pendingReadAt40 makes operations 1, 2 and 3 visible at moments 10, 20 and 30, and starts a stale read with the given
// bound at r1 at moment 40.
func pendingReadAt40(s *simulation, bound instant) *host {
	for op := core.OpNumber(1); op <= 3; op++ {
		s.now = 10 * instant(op)
		s.checker.markVisible(op)
	}
	s.now = 40
	h := s.hosts[0]
	h.stale = map[uint64]pendingStaleRead{7: {at: s.now, bound: uint64(bound) * clockRate}}
	return h
}

func TestCheckerOnStaleReads(t *testing.T) {
	answer := func(token uint64, applied core.OpNumber, age instant, bound instant) func(*testing.T, *simulation) {
		return func(_ *testing.T, s *simulation) {
			h := pendingReadAt40(s, bound)
			h.machine.applied = applied
			s.checkStaleRead(h, &core.StaleRead{Token: token, OK: true, Age: uint64(age) * clockRate})
		}
	}
	afterStop := func(stop clockStop, applied core.OpNumber, age instant) func(*testing.T, *simulation) {
		return func(t *testing.T, s *simulation) {
			s.hosts[0].clockStops = []clockStop{stop}
			answer(7, applied, age, age)(t, s)
		}
	}
	runCheckerCases(t, []checkerCase{
		{"older by a stop of its clock", "", afterStop(clockStop{25, 38}, 2, 5)},
		{"older than a stop explains", claimStale, afterStop(clockStop{25, 38}, 1, 5)},
		{"older by a stop before its state", claimStale, afterStop(clockStop{5, 25}, 2, 5)},
		{"a bound of zero after a stop", claimStale, afterStop(clockStop{25, 40}, 2, 0)},
		{"as old as it says", "", answer(7, 2, 10, 10)},
		{"older than it says", claimStale, answer(7, 2, 9, 10)},
		{"much older than it says", claimStale, answer(7, 0, 29, 100)},
		{"everything", "", answer(7, 3, 0, 0)},
		{"older than was allowed", claimStale, answer(7, 3, 11, 10)},
		{"a result for a stale read that was never requested", claimStale, answer(8, 3, 0, 10)},
		{"given up", "", func(_ *testing.T, s *simulation) {
			s.checkStaleRead(pendingReadAt40(s, 0), &core.StaleRead{Token: 7, Age: 1 << 40})
		}},
		{"what a stale read has seen, and a later read has not", claimStale, func(_ *testing.T, s *simulation) {
			h := pendingReadAt40(s, 0)
			h.machine.applied = 4
			s.checkStaleRead(h, &core.StaleRead{Token: 7, OK: true})
			s.now++
			other := s.hosts[1]
			other.machine.applied, other.stale = 3, map[uint64]pendingStaleRead{8: {at: s.now}}
			s.checkStaleRead(other, &core.StaleRead{Token: 8, OK: true})
		}},
	})
}

// After a restart, a clock continues from its last reading or from a random one.
func TestClocksAfterARestart(t *testing.T) {
	went := [2]int{}
	for seed := range uint64(200) {
		mixed := drawProfile(seed)
		mixed.drawStale(&Options{Seed: seed})
		if mixed.stale.everyTickMax == 0 {
			continue
		}
		s := newSimulation(nil, Options{Seed: seed}, mixed)
		h := s.hosts[0]
		h.clockStopped, s.now = s.clock(h), 1000
		s.newClock(h)
		if s.clock(h) == h.clockStopped {
			went[0]++
		} else {
			went[1]++
		}
	}
	require.Greater(t, went[0], 20)
	require.Greater(t, went[1], 20)
}
