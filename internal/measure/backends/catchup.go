package backends

import (
	"context"
	"fmt"
	"time"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/replication"
)

// CatchupResult is the result of a Catchup run.
type CatchupResult struct {
	// Took is the time from the start of the replica's process until it had applied everything that the primary had
	// committed. Bytes is what it received until then, checkpoints included, and Fetched the part for checkpoints.
	Took    time.Duration `json:"took_ns"`
	Bytes   uint64        `json:"bytes"`
	Fetched uint64        `json:"fetched"`
	// Acknowledged operations per second while the group was healthy (Whole), while a replica was down (Down), and
	// while it caught up (While).
	Whole float64 `json:"whole_per_second"`
	Down  float64 `json:"down_per_second"`
	While float64 `json:"while_per_second"`
}

// Share returns the throughput while a replica caught up, relative to that with all replicas up.
func (r *CatchupResult) Share() float64 { return r.While / r.Whole }

// measureCatchup kills a backup of a group under load, writes o.BehindBytes, and restarts the backup.
func (g *group) measureCatchup(ctx context.Context, o Options, cell Cell) (r *CatchupResult, err error) {
	if err := g.runFor(ctx, o.Warmup); err != nil {
		return nil, err
	}
	if _, err := broadcast[Lap](ctx, g, verbLap, nil); err != nil {
		return nil, err
	}
	if err := g.runFor(ctx, o.Duration); err != nil {
		return nil, err
	}
	r = &CatchupResult{}
	if r.Whole, err = g.rate(ctx); err != nil {
		return nil, err
	}
	lagging, err := g.killBackup(ctx)
	if err != nil {
		return nil, err
	}
	if r.Down, err = g.write(ctx, o.BehindBytes, cell.ValueBytes); err != nil {
		return nil, err
	}
	if err := g.catchUp(ctx, lagging, r); err != nil {
		return nil, err
	}
	return r, g.finishCatchup(ctx)
}

// rate ends a lap, and returns the acknowledged operations per second in it, over all replicas.
func (g *group) rate(ctx context.Context) (float64, error) {
	laps, err := broadcast[Lap](ctx, g, verbLap, nil)
	if err != nil {
		return 0, err
	}
	if rateOf(laps) == 0 {
		return 0, fmt.Errorf("%w: nothing was committed", ErrVoid)
	}
	return rateOf(laps), nil
}

// rateOf returns the operations per second of a lap. It can be 0 while a replica catches up.
func rateOf(laps []Lap) float64 {
	sum, seconds := uint64(0), 0.0
	for _, lap := range laps {
		sum, seconds = sum+lap.Acknowledged, max(seconds, lap.Seconds)
	}
	if seconds == 0 {
		return 0
	}
	return float64(sum) / seconds
}

// killBackup kills the replica whose id follows the primary's.
func (g *group) killBackup(ctx context.Context) (*child, error) {
	meters, err := broadcast[Meter](ctx, g, verbMeter, nil)
	if err != nil {
		return nil, err
	}
	for i, m := range meters {
		if m.Leading {
			lagging := g.children[(i+1)%len(g.children)]
			lagging.kill()
			return lagging, nil
		}
	}
	return nil, fmt.Errorf("%w: there is no primary", ErrVoid)
}

// write waits until this many more bytes of values have been acknowledged, and returns the rate.
func (g *group) write(ctx context.Context, bytes int64, valueBytes int) (float64, error) {
	first, want := uint64(0), uint64(bytes)/uint64(max(1, valueBytes))
	limited, cancel := context.WithTimeoutCause(ctx, catchupTimeout, fmt.Errorf("not within %v", catchupTimeout))
	defer cancel()
	for began := true; ; began = false {
		meters, err := broadcast[Meter](limited, g, verbMeter, nil)
		if err != nil {
			return 0, err
		}
		sum := outcomesOf(meters)
		if began {
			first = sum.Acknowledged
		}
		if sum.Acknowledged-first >= want {
			return g.rate(ctx)
		}
		if err := env.Sleep(limited, env.Machine(), pollInterval); err != nil {
			return 0, fmt.Errorf("backends: %d of %d operations while a replica is down: %w", sum.Acknowledged-first, want, err)
		}
	}
}

// catchupTimeout bounds the writes while a replica is down, and the catch-up itself.
const catchupTimeout = 30 * time.Minute

// catchUp restarts a replica, and waits until it has applied what the others have committed.
func (g *group) catchUp(ctx context.Context, lagging *child, r *CatchupResult) error {
	limited, cancel := context.WithTimeoutCause(ctx, catchupTimeout, fmt.Errorf("not within %v", catchupTimeout))
	defer cancel()
	others := g.alive()
	began := time.Now()
	if err := g.start(limited, lagging.id); err != nil {
		return err
	}
	back := g.children[lagging.id-1]
	if err := g.open(limited, back, false); err != nil {
		return err
	}
	for {
		committed, err := g.committed(limited, others)
		if err != nil {
			return err
		}
		var m Meter
		if err := g.call(limited, back, verbMeter, nil, &m); err != nil {
			return err
		}
		if m.Applied >= committed {
			r.Took, r.Bytes, r.Fetched = time.Since(began), m.BytesReceived+m.BytesFetched, m.BytesFetched
			break
		}
		if err := env.Sleep(limited, env.Machine(), pollInterval); err != nil {
			return fmt.Errorf("backends: replica %d has %d of %d operations: %w", back.id, m.Applied, committed, err)
		}
	}
	laps, err := broadcast[Lap](ctx, g, verbLap, nil)
	r.While = rateOf(laps)
	return err
}

// committed returns the highest committed op-number of these replicas.
func (g *group) committed(ctx context.Context, these []*child) (most replication.OpNumber, err error) {
	for _, c := range these {
		var m Meter
		if err := g.call(ctx, c, verbMeter, nil, &m); err != nil {
			return 0, err
		}
		most = max(most, m.Commit)
	}
	return most, nil
}

// finishCatchup ends the run, and checks that all replicas have every acknowledged operation.
func (g *group) finishCatchup(ctx context.Context) error {
	outcomes, err := g.stopLoad(ctx)
	if err != nil {
		return err
	}
	if err := g.awaitOperations(ctx, outcomes.Acknowledged, outcomes.Acknowledged+outcomes.Unknown); err != nil {
		return err
	}
	return g.close(ctx)
}
