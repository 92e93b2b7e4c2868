package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/viewline/viewline/bench/internal/alternate"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/measure/hostload"
)

// runSide is the alternate.Side of a run that takes short turns with another. Its load is a closed loop without faults,
// a deadline or a number of operations.
//
// The run's own timeline has all operations, and so divides the costs. The throughput and the latency come from a
// second one, which has only the timed parts of the turns, joined end to end.
type runSide struct {
	run     *run
	target  Target
	callers []alternate.Caller

	mu     sync.Mutex
	steady *timeline // nil during the warm-up
	// clock is the time in steady at which the timed part of the current turn begins, and began the real one.
	clock, began time.Time
}

func (r *run) newSide(ctx context.Context, target Target) *runSide {
	s := &runSide{run: r, target: target}
	r.callers = make([]*caller, r.options.Callers)
	for id := range r.callers {
		c := r.newCaller(ctx, id, rand.New(rand.NewPCG(r.options.Seed, uint64(id))))
		s.callers = append(s.callers, func(ctx context.Context, isTimed bool) error { return s.call(ctx, c, isTimed) })
	}
	return s
}

// call runs one operation. A failed one does not end the turn, but makes the run void.
func (s *runSide) call(ctx context.Context, c *caller, isTimed bool) error {
	if reason := s.run.reasonToEnd(); reason != "" {
		return errors.New(reason)
	}
	begun := time.Now()
	if !s.run.call(ctx, c, begun) {
		return ctxerr.Cause(ctx)
	}
	if isTimed && s.steady != nil {
		s.record(begun, time.Since(begun), c.outcome)
	}
	return nil
}

// record adds a timed operation to steady. It counts at the time when it began, which is when another one completed.
func (s *runSide) record(begun time.Time, took time.Duration, o outcome) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.began.IsZero() {
		s.began = begun
	}
	at := s.clock.Add(max(begun.Sub(s.began), 0))
	s.steady.done(at.Add(-took), at.Add(-took), at, o)
}

// Turn implements alternate.Side.
func (s *runSide) Turn(ctx context.Context, request alternate.Request) (alternate.Response, error) {
	s.began = time.Time{}
	response, err := alternate.RunTurn(ctx, s.callers, request)
	if err != nil && ctx.Err() == nil {
		return response, fmt.Errorf("%w: a turn has failed: %w", ErrVoid, err)
	}
	from := s.clock
	s.clock = from.Add(response.Elapsed)
	if s.steady != nil && s.target.Memory != nil {
		sizes := s.target.Memory()
		for at := from; at.Before(s.clock); at = at.Add(memoryPeriod) {
			s.steady.sampleMemory(at, sizes)
		}
		s.steady.sampleMemory(s.clock, sizes)
	}
	return response, err
}

// CPUTime is that of the nodes, because the sides share the callers' process.
func (s *runSide) CPUTime() time.Duration {
	if s.target.cpuTime == nil {
		return 0
	}
	return s.target.cpuTime()
}

// measureInTurns is measure for a run that has a seat.
func (r *run) measureInTurns(ctx context.Context, target Target, seat *alternate.Seat) (*Result, error) {
	defer r.startVerifier(ctx)()
	result, err := r.newSide(ctx, target).measure(ctx, seat)
	if reason := r.reasonToEnd(); reason != "" && ctx.Err() == nil { // Check gives the verdict
		// The end of the turn has canceled the other calls, whose writes may be missing from the history.
		return &Result{Options: r.options, EndedEarly: reason, Failures: r.failures.Load()}, nil
	}
	return result, err
}

func (s *runSide) measure(ctx context.Context, seat *alternate.Seat) (*Result, error) {
	r := s.run
	if _, err := seat.Run(s, r.options.Callers, r.options.WarmUp); err != nil {
		return nil, err
	}
	host := hostload.Read()
	before, err := r.readMeters(ctx, s.target)
	if err != nil {
		return nil, err
	}
	s.clock = time.Now()
	s.steady = newTimeline(max(2*r.options.Duration, time.Minute)) // the last block may exceed the duration
	s.steady.begin(s.clock)
	r.timeline.begin(s.clock)
	totals, err := seat.Run(s, r.options.Callers, r.options.Duration)
	if err != nil {
		return nil, err
	}
	r.timeline.end(time.Now())
	interference := s.target.interferenceSince(host)
	after, err := r.readMeters(ctx, s.target)
	if err != nil {
		return nil, err
	}
	result := r.result(totals.Elapsed, before, after)
	result.TargetName = s.target.Name
	result.Interference = interference
	s.setSteadyFigures(result, totals.Elapsed)
	return result, nil
}

// setSteadyFigures replaces the figures that the starts and the ends of the turns would distort.
func (s *runSide) setSteadyFigures(result *Result, elapsed time.Duration) {
	result.Commits = s.steady.commits
	result.CommitsPerSecond = float64(result.Commits) / result.Seconds
	result.setLatency(s.steady.latency)
	result.Types = s.steady.types.stats(result.Seconds)
	result.Series = s.steady.series(elapsed)
	result.Trend = result.Series.trend(elapsed)
	result.PeakRSS = result.Series.peakRSS()
	for _, c := range s.run.callers {
		result.MostRuns = max(result.MostRuns, c.runs)
	}
	// The clerks report the parts of all operations. They keep their proportions.
	if all := s.run.timeline.breakdown.mean(); all != nil && all.Mean > 0 {
		scaled := breakdownSum{operations: int64(result.Commits)}
		scaled.addDurations(*all, float64(len(s.callers))*float64(elapsed)/float64(all.Mean))
		result.Time = scaled.mean()
	}
}
