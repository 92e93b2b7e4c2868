package backends

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/viewline/viewline/internal/base/env"
)

// operationsMin is the number of acknowledged operations that each phase of a run needs.
const operationsMin = 20

// measureThroughput starts a load, measures it, and ends the run.
func (g *group) measureThroughput(ctx context.Context, load Load) (Figures, error) {
	if err := g.load(ctx, loadRequest{Proposers: load.Proposers, ValueBytes: 128}); err != nil {
		return nil, err
	}
	if err := g.runFor(ctx, load.Warmup); err != nil {
		return nil, err
	}
	before, _, err := g.lap(ctx)
	if err != nil {
		return nil, err
	}
	if err := g.runFor(ctx, load.Duration); err != nil {
		return nil, err
	}
	after, laps, err := g.lap(ctx)
	if err != nil {
		return nil, err
	}
	figures, err := throughputOf(before, after, laps)
	if err != nil {
		return nil, err
	}
	return figures, g.finish(ctx)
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
// exactly those.
func (g *group) finish(ctx context.Context) error {
	outcomes, err := g.stopLoad(ctx)
	if err != nil {
		return err
	}
	if outcomes.Unknown+outcomes.Refused > 0 {
		return fmt.Errorf("%w: %d operations with unknown outcome and %d rejected, the first: %s", ErrVoid, outcomes.Unknown, outcomes.Refused, outcomes.Failure)
	}
	if err := g.awaitOperations(ctx, outcomes.Acknowledged, outcomes.Acknowledged); err != nil {
		return err
	}
	return g.close(ctx)
}

// throughputOf computes the figures of a lap, in which exactly one process must have proposed. The costs are sums over
// all replicas.
func throughputOf(before, after []Meter, laps []Lap) (Figures, error) {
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
	each := float64(lap.Acknowledged)
	f := Figures{
		"ops/s": each / lap.Seconds, "p50 ms": milliseconds(lap.P50), "p99 ms": milliseconds(lap.P99),
		"p99.9 ms": milliseconds(lap.P999), "max ms": milliseconds(lap.Max),
	}
	for i, m := range after {
		f["CPU s"] += m.CPUSeconds - before[i].CPUSeconds
		f["fsyncs/op"] += float64(m.Fsyncs-before[i].Fsyncs) / each
		f["messages/op"] += float64(m.Frames-before[i].Frames) / each
		f["flushes/op"] += float64(m.Flushes-before[i].Flushes) / each
		f["bytes/op"] += float64(m.Bytes-before[i].Bytes) / each
	}
	f["CPU us/op"] = f["CPU s"] / each * 1e6
	if f["CPU s"] <= 0 || f["messages/op"] <= 0 || math.IsInf(f["ops/s"], 0) {
		return nil, fmt.Errorf("%w: the resource counters did not advance: %v", ErrVoid, f)
	}
	return f, nil
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
