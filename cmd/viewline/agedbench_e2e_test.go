//go:build e2e && linux

package main

import (
	"context"
	"flag"
	"testing"
	"time"

	"github.com/viewline/viewline/internal/measure/benchload"
	"github.com/viewline/viewline/internal/verify/workload"
)

var clusterAge = flag.Duration("age", 8*time.Minute, "duration of the load that ages a cluster in BenchmarkAged")

// BenchmarkAged compares a cluster that has run under load with a new one. Run it with -benchtime 1x -timeout 0.
func BenchmarkAged(b *testing.B) {
	for _, history := range []string{"2m", "15s"} {
		for _, backend := range []string{"vr", "raft"} {
			b.Run(backend+"/"+history, func(b *testing.B) { benchmarkAged(b, backend, history) })
		}
	}
}

func benchmarkAged(b *testing.B, backend, history string) {
	start := func() *turnFleet {
		f := newTurnFleet(b, 3, benchload.Keys, "--shards", "2", "--backend", backend, "--history", history)
		f.callers.Clients = benchload.Callers
		f.step = func(ctx context.Context, c *workload.Client) error {
			return c.Clerk.Put(ctx, benchKey(c.Random.IntN(f.keys)), benchload.Value(c.Random, f.valueBytes))
		}
		return f
	}
	// A resting cluster loses its old versions, so both start now, and the turns are short.
	aged, fresh := start(), start()
	turn := func(f *turnFleet) func() float64 {
		return func() float64 { return f.rate(100*time.Millisecond, func() { time.Sleep(500 * time.Millisecond) }) }
	}
	b.ReportMetric(aged.rate(0, func() { time.Sleep(*clusterAge) }), "puts/s")
	rates := alternate(*turnRounds, turn(aged), turn(fresh))
	reportPairedRatio(b, rates[0], rates[1])
	b.ReportMetric(clusterAge.Minutes(), "minutes")
	b.ReportMetric(max(aged.peakMiB(0), aged.peakMiB(1), aged.peakMiB(2)), "RSS-MiB")
}
