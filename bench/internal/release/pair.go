package main

import (
	"context"
	"errors"
	"time"

	"github.com/viewline/viewline/bench/internal/alternate"
	"github.com/viewline/viewline/bench/internal/release/driver/protocol"
	"github.com/viewline/viewline/internal/measure/benchload"
	"github.com/viewline/viewline/internal/measure/hostload"
)

// totals are the sums over the turns of one build.
type totals struct {
	alternate.Totals
	P50    time.Duration `json:"p50_ns"`
	P99    time.Duration `json:"p99_ns"`
	Fsyncs uint64        `json:"fsyncs"`
	// LeaseReads and RoundReads are as in bench.Cost.
	LeaseReads uint64 `json:"lease_reads,omitempty"`
	RoundReads uint64 `json:"round_reads,omitempty"`
}

// measurement is the result of one pair of clusters.
type measurement struct {
	Builds [2]totals `json:"builds"`
	// Stolen is the fraction of the machine's CPU time that its host withheld; nil if it is not known.
	Stolen *float64 `json:"stolen,omitempty"`
}

// stolen returns Stolen, or 0 if it is not known.
func (m measurement) stolen() float64 {
	if m.Stolen == nil {
		return 0
	}
	return *m.Stolen
}

// measurePair warms both builds up, and measures them in turns.
func (c *comparison) measurePair(
	ctx context.Context, drivers [2]*driverProcess, r benchload.Row, round int,
) (m measurement, err error) {
	started, err := statusOf(drivers)
	if err != nil {
		return m, err
	}
	pair := alternate.Pair{
		Sides: [2]alternate.Side{drivers[0], drivers[1]}, Callers: max(started[0].Callers, started[1].Callers),
		Round: round, EqualWork: true,
	}
	if r.Suspends {
		pair.Sides = [2]alternate.Side{suspendedSide{drivers[0]}, suspendedSide{drivers[1]}}
	}
	if _, err := pair.Run(ctx, c.warmUp); err != nil {
		return m, err
	}
	before, err := statusOf(drivers)
	if err != nil {
		return m, err
	}
	if r.Suspends {
		if err := errors.Join(drivers[0].suspend(), drivers[1].suspend()); err != nil {
			return m, err
		}
	}
	host := hostload.ReadHost()
	sums, err := pair.Run(ctx, c.duration)
	if err != nil {
		return m, err
	}
	m.Stolen = hostload.ReadHost().StolenSince(host)
	after, err := statusOf(drivers)
	for build, sum := range sums {
		from, to := before[build].Cost, after[build].Cost
		m.Builds[build] = totals{
			Totals: sum, P50: sum.Percentile(50), P99: sum.Percentile(99),
			Fsyncs:     to.Fsyncs - from.Fsyncs,
			LeaseReads: to.LeaseReads - from.LeaseReads, RoundReads: to.RoundReads - from.RoundReads,
		}
	}
	return m, err
}

// statusOf waits until both builds have loaded their keys, and fails unless all replicas respond.
func statusOf(drivers [2]*driverProcess) (status [2]protocol.Response, err error) {
	for build, d := range drivers {
		if status[build], err = d.call(alternate.Request{}); err != nil {
			break
		}
	}
	return status, err
}
