package starvation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/testing/search"
	"github.com/viewline/viewline/internal/testing/testutil"
)

func TestMain(m *testing.M) { testutil.Main(m) }

func TestSearch(t *testing.T) {
	backends := []string{cluster.BackendVR, cluster.BackendRaft}
	counts := []*totals{newTotals(), newTotals()}
	search.Run(t, search.Sample(1, 4), func(t *testing.T, seed uint64) {
		for i, backend := range backends {
			run := func(name string, part func(*testing.T, uint64, string, *totals)) {
				testutil.RunVirtual(t, backend+"/"+name, func(t *testing.T) { part(t, seed, backend, counts[i]) })
			}
			run("program", runProgram)
			run("scene", runScene)
			run("siege", runSiege)
		}
	})
	for i, backend := range backends {
		t.Logf("%s: %v", backend, counts[i])
	}
}

func runProgram(t *testing.T, seed uint64, backend string, totals *totals) {
	s := newStage(t, drawProgram(seed), backend)
	s.populate()
	c, faultErr := s.play()

	result := judge(&s.record)
	var failures []string
	if result.isFailure() {
		failures = append(failures, string(result))
	}
	if faultErr != nil {
		failures = append(failures, fmt.Sprint("FAILED: no recovery from the fault: ", faultErr))
	}
	if !errors.Is(s.record.err, clerk.ErrOutcomeUnknown) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := c.checkWrites(ctx, s.record.err == nil); err != nil {
			failures = append(failures, fmt.Sprint("FAILED: wrong writes: ", err))
		}
	}
	disturbed := slices.IndexFunc(s.visits, func(v visit) bool { return isDisturbed(s.program, s.record.fault, v) })
	if disturbed >= 0 {
		failures = append(failures, s.describeVisit(s.visits[disturbed]))
	}
	totals.add(s, result, disturbed >= 0)

	for _, failure := range failures {
		t.Error(failure)
	}
	if t.Failed() || search.Replaying() {
		t.Logf("%v%v", s.program, &s.record)
	}
}

// play runs the call with all that surrounds it, and returns when everything has stopped.
func (s *stage) play() (c *call, faultErr error) {
	others, stopOthers := context.WithCancel(s.t.Context())
	defer s.callers.Wait()
	defer stopOthers()
	calling, endCalling := context.WithCancel(others)
	s.startNeighbors(calling)
	time.Sleep(s.warmUp)
	s.startBystanders(others)

	var recovered chan error
	c = s.runCall(func() {
		recovered = make(chan error, 1)
		go func() { recovered <- s.injectFault(calling) }()
	})
	endCalling()
	if recovered != nil {
		faultErr = <-recovered
	}
	return c, faultErr
}
