package backends

import (
	"context"
	"fmt"
	"math"
	"path/filepath"
	"time"

	"github.com/viewline/viewline/internal/env"
)

// Speed is the result of a Throughput run.
type Speed struct {
	// Operations is the number acknowledged in Seconds.
	Operations uint64        `json:"operations"`
	Seconds    float64       `json:"seconds"`
	PerSecond  float64       `json:"per_second"`
	P50        time.Duration `json:"p50_ns"`
	P99        time.Duration `json:"p99_ns"`
	P999       time.Duration `json:"p999_ns"`
	Max        time.Duration `json:"max_ns"`
	// The following are totals of all replicas, per operation, except CPUSeconds, which are those of the whole run.
	CPUSeconds float64 `json:"cpu_seconds"`
	CPUMicros  float64 `json:"cpu_micros"`
	Fsyncs     float64 `json:"fsyncs"`
	Messages   float64 `json:"messages"`
	Flushes    float64 `json:"flushes"`
	Bytes      float64 `json:"bytes"`
	// Log is the backend's name for its kind of log.
	Log string `json:"log"`
}

// leastOperations is how many operations must be acknowledged for a part of a run to count.
const leastOperations = 20

// measureThroughput measures a group under load. If profile is set, each process writes a CPU profile with that prefix.
func (g *group) measureThroughput(ctx context.Context, o Options, profile string) (s *Speed, err error) {
	if err := g.work(ctx, o.Warmup); err != nil {
		return nil, err
	}
	if err := g.profile(ctx, profile); err != nil {
		return nil, err
	}
	before, _, err := g.lap(ctx)
	if err != nil {
		return nil, err
	}
	if err := g.work(ctx, o.Duration); err != nil {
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
	if s, err = speedOf(before, after, laps); err != nil {
		return nil, err
	}
	return s, g.finish(ctx)
}

// work lets the load run for a time, or longer if hardly any operation was acknowledged on a busy machine.
func (g *group) work(ctx context.Context, d time.Duration) error {
	meters, err := ask[Meter](ctx, g, verbMeter, nil)
	if err != nil {
		return err
	}
	first := outcomesOf(meters).Acknowledged
	if err := env.Sleep(ctx, env.Machine(), d); err != nil {
		return err
	}
	_, err = g.poll(ctx, "some operations", func(meters []Meter) bool { return outcomesOf(meters).Acknowledged >= first+leastOperations })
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
	meters, err := ask[Meter](ctx, g, verbMeter, nil)
	if err != nil {
		return nil, nil, err
	}
	laps, err := ask[Lap](ctx, g, verbLap, nil)
	return meters, laps, err
}

// finish ends a run without failures: every operation was acknowledged, and every replica has exactly those.
func (g *group) finish(ctx context.Context) error {
	outcomes, err := g.rest(ctx)
	if err != nil {
		return err
	}
	if outcomes.Unknown+outcomes.Refused > 0 {
		return fmt.Errorf("%w: %d operations with unknown outcome and %d refused, the first: %s", ErrVoid, outcomes.Unknown, outcomes.Refused, outcomes.Failure)
	}
	if err := g.awaitOperations(ctx, outcomes.Acknowledged, outcomes.Acknowledged); err != nil {
		return err
	}
	return g.close(ctx)
}

// speedOf computes the difference between two laps, in which exactly one process has proposed.
func speedOf(before, after []Meter, laps []Lap) (*Speed, error) {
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
	s := &Speed{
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
		return nil, fmt.Errorf("%w: the meter stands still: %+v", ErrVoid, *s)
	}
	return s, nil
}
