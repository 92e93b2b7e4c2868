package starvation

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/testing/testutil"
)

var (
	firstSeed   = flag.Uint64("seed", 1, "the first seed")
	seedCount   = flag.Uint64("seeds", 4, "the number of seeds on each backend")
	onlyBackend = flag.String("backend", "", "vr or raft; the default is both")
)

func TestMain(m *testing.M) { testutil.Main(m) }

func TestSearch(t *testing.T) {
	backends := []string{cluster.BackendVR, cluster.BackendRaft}
	if *onlyBackend != "" {
		backends = []string{*onlyBackend}
	}
	for _, backend := range backends {
		counts := newTotals()
		t.Run(backend, func(t *testing.T) {
			for seed := *firstSeed; seed < *firstSeed+*seedCount; seed++ {
				start := func(name string, part func(*testing.T, uint64, string, *totals)) {
					t.Run(fmt.Sprint(name, seed), func(t *testing.T) {
						t.Parallel()
						synctest.Test(t, func(t *testing.T) { part(t, seed, backend, counts) })
					})
				}
				start("program", runProgram)
				start("scene", runScene)
				start("siege", runSiege)
			}
		})
		fmt.Printf("%s: %v", backend, counts)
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
	if t.Failed() || *seedCount == 1 {
		t.Logf("%v%v%s", s.program, &s.record, repeatCommand(seed, backend))
	}
}

func repeatCommand(seed uint64, backend string) string {
	return fmt.Sprintf("repeat with: make starvation SEED=%d SEEDS=1 BACKEND=%s", seed, backend)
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
