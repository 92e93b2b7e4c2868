//go:build e2e && linux

package main

import (
	"context"
	"flag"
	"math"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/measure/benchload"
	"github.com/viewline/viewline/internal/verify/workload"
)

var turnRounds = flag.Int("rounds", 12, "turns of each cluster in BenchmarkAged and BenchmarkScaleOut")

// turnFleet is a cluster whose load runs in turns with that of another.
type turnFleet struct {
	loadedFleet
	callers workload.Options
	step    func(context.Context, *workload.Client) error
}

// newTurnFleet forms a cluster, and loads its keys.
func newTurnFleet(b *testing.B, nodes, keys int, flags ...string) *turnFleet {
	require.GreaterOrEqual(b, *turnRounds, 2, "a standard error needs two -rounds")
	f := &turnFleet{loadedFleet: loadedFleet{fleet: &fleet{TB: b}, keys: keys, valueBytes: benchload.ValueBytes}}
	for range nodes {
		f.add()
	}
	f.startTogether(flags...)
	f.settle(f.node(nodes - 1))
	for range 4 {
		f.callers.Clerks = append(f.callers.Clerks, f.dial(clerk.Hooks{}))
	}
	f.clerk, f.callers.Timeout = f.callers.Clerks[0], time.Minute
	f.fill(4, 500)
	return f
}

// rate returns the commits per second while during runs. The load begins earlier by leadIn. Any error fails the
// benchmark.
func (f *turnFleet) rate(leadIn time.Duration, during func()) float64 {
	var commits atomic.Int64
	driver := workload.NewDriver(f.Context())
	defer func() { require.NoError(f, driver.Finish()) }()
	f.callers.Seed = rand.Uint64()
	driver.Start(func(ctx context.Context, c *workload.Client) error {
		defer commits.Add(1)
		return f.step(ctx, c)
	}, f.callers)
	time.Sleep(leadIn)
	began, before := time.Now(), commits.Load()
	during()
	return float64(commits.Load()-before) / time.Since(began).Seconds()
}

// alternate returns the rates of each load's turns. Every other round is in reverse order, which cancels a drift of
// the machine's speed.
func alternate(rounds int, loads ...func() float64) [][]float64 {
	rates := make([][]float64, len(loads))
	for round := range rounds {
		for i := range loads {
			if round%2 == 1 {
				i = len(loads) - 1 - i
			}
			rates[i] = append(rates[i], loads[i]())
		}
	}
	return rates
}

func mean(values []float64) (result float64) {
	for _, value := range values {
		result += value / float64(len(values))
	}
	return result
}

// reportPairedRatio reports the ratio of two mean rates, and its standard error over the rounds.
func reportPairedRatio(b *testing.B, rates, baseline []float64) {
	ratio, rounds, norm := mean(rates)/mean(baseline), float64(len(rates)), 0.0
	for i := range rates {
		norm = math.Hypot(norm, rates[i]-ratio*baseline[i])
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(ratio, "ratio")
	b.ReportMetric(norm/math.Sqrt(rounds*(rounds-1))/mean(baseline), "±ratio")
}
