package backends

import (
	"context"
	"fmt"
	"math"
	"path/filepath"
	"time"

	"github.com/viewline/viewline/internal/base/env"
)

// ThroughputResult is the result of a Throughput run.
type ThroughputResult struct {
	// Operations is the number acknowledged in Seconds.
	Operations uint64        `json:"operations"`
	Seconds    float64       `json:"seconds"`
	PerSecond  float64       `json:"per_second"`
	P50        time.Duration `json:"p50_ns"`
	P99        time.Duration `json:"p99_ns"`
	P999       time.Duration `json:"p999_ns"`
	Max        time.Duration `json:"max_ns"`
	// The following are totals of all replicas per operation, except CPUSeconds, which covers the whole run.
	CPUSeconds float64 `json:"cpu_seconds"`
	CPUMicros  float64 `json:"cpu_micros"`
	Fsyncs     float64 `json:"fsyncs"`
	Messages   float64 `json:"messages"`
	Flushes    float64 `json:"flushes"`
	Bytes      float64 `json:"bytes"`
	// Log is the backend's name for its kind of log.
	Log string `json:"log"`
}

// operationsMin is the number of acknowledged operations that each phase of a run needs.
const operationsMin = 20

// measureThroughput measures a group under load. If profile is set, each process writes a CPU profile with that prefix.
func (g *group) measureThroughput(ctx context.Context, o Options, profile string) (s *ThroughputResult, err error) {
	if err := g.runFor(ctx, o.Warmup); err != nil {
		return nil, err
	}
	if err := g.profile(ctx, profile); err != nil {
		return nil, err
	}
	before, _, err := g.lap(ctx)
	if err != nil {
		return nil, err
	}
	if err := g.runFor(ctx, o.Duration); err != nil {
		return nil, err
	}
	after, laps, err := g.lap(ctx)
	if err != nil {
		return nil, err
	}
	if profile != "" {
		if err := g.each(func(c *child) error { return g.call(ctx, c, verbUnprofile, nil, nil) }); err != nil {
			return nil, err
		}
	}
	if s, err = throughputOf(before, after, laps); err != nil {
		return nil, err
	}
	return s, g.finish(ctx)
}

// runFor lets the load run for d, and on a busy machine until operationsMin operations are acknowledged.
func (g *group) runFor(ctx context.Context, d time.Duration) error {
	meters, err := broadcast[Meter](ctx, g, verbMeter, nil)
	if err != nil {
		return err
	}
	first := outcomesOf(meters).Acknowledged
	if err := env.Sleep(ctx, env.Machine(), d); err != nil {
		return err
	}
	_, err = g.poll(ctx, "some operations", func(meters []Meter) bool { return outcomesOf(meters).Acknowledged >= first+operationsMin })
	return err
}

// profile starts a CPU profile in every process, in files with this prefix.
func (g *group) profile(ctx context.Context, prefix string) error {
	if prefix == "" {
		return nil
	}
	return g.each(func(c *child) error {
		file, err := filepath.Abs(fmt.Sprintf("%s-replica%d.pprof", prefix, c.id))
		if err != nil {
			return err
		}
		return g.call(ctx, c, verbProfile, profileRequest{File: file}, nil)
	})
}

// lap reads all meters and ends a lap.
func (g *group) lap(ctx context.Context) ([]Meter, []Lap, error) {
	meters, err := broadcast[Meter](ctx, g, verbMeter, nil)
	if err != nil {
		return nil, nil, err
	}
	laps, err := broadcast[Lap](ctx, g, verbLap, nil)
	return meters, laps, err
}

// finish ends a run without faults. Every operation must have been acknowledged, and every replica must have applied
// exactly those; without a leader, a majority must return the latest ones.
func (g *group) finish(ctx context.Context) error {
	outcomes, err := g.stopLoad(ctx)
	if err != nil {
		return err
	}
	if outcomes.Unknown+outcomes.Refused > 0 {
		return fmt.Errorf("%w: %d operations with unknown outcome and %d rejected, the first: %s", ErrVoid, outcomes.Unknown, outcomes.Refused, outcomes.Failure)
	}
	if g.leaderless {
		err = g.verifyValues(ctx)
	} else {
		err = g.awaitOperations(ctx, outcomes.Acknowledged, outcomes.Acknowledged)
	}
	if err != nil {
		return err
	}
	return g.close(ctx)
}

// throughputOf computes the result of a lap, in which exactly one process must have proposed.
func throughputOf(before, after []Meter, laps []Lap) (*ThroughputResult, error) {
	at := -1
	for i, lap := range laps {
		switch {
		case lap.Acknowledged > 0 && at >= 0:
			return nil, fmt.Errorf("%w: the primary changed", ErrVoid)
		case lap.Acknowledged > 0:
			at = i
		}
	}
	if at < 0 {
		return nil, fmt.Errorf("%w: nothing was committed", ErrVoid)
	}
	lap := laps[at]
	s := &ThroughputResult{
		Operations: lap.Acknowledged, Seconds: lap.Seconds, PerSecond: float64(lap.Acknowledged) / lap.Seconds,
		P50: lap.P50, P99: lap.P99, P999: lap.P999, Max: lap.Max, Log: after[at].Log,
	}
	each := float64(lap.Acknowledged)
	for i := range after {
		s.CPUSeconds += after[i].CPUSeconds - before[i].CPUSeconds
		for _, counter := range []struct {
			sum           *float64
			after, before uint64
		}{
			{&s.Fsyncs, after[i].Fsyncs, before[i].Fsyncs},
			{&s.Messages, after[i].Frames, before[i].Frames},
			{&s.Flushes, after[i].Flushes, before[i].Flushes},
			{&s.Bytes, after[i].Bytes, before[i].Bytes},
		} {
			*counter.sum += float64(counter.after-counter.before) / each
		}
	}
	s.CPUMicros = s.CPUSeconds / each * 1e6
	if s.CPUSeconds <= 0 || s.Messages <= 0 || math.IsInf(s.PerSecond, 0) {
		return nil, fmt.Errorf("%w: the resource counters did not advance: %+v", ErrVoid, *s)
	}
	return s, nil
}
