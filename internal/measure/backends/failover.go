package backends

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/viewline/viewline/internal/base/ctxerr"
)

// FailoverResult is the result of a Failover run.
type FailoverResult struct {
	// Took is the time from killing the primary to the next commit, as measured by this process. For a leaderless backend,
	// it is the longest time between two acknowledgements around the kill of a member without proposers.
	Took time.Duration `json:"took_ns"`
}

// operationsAfterFailover is the number of operations that the new primary must acknowledge.
const operationsAfterFailover = 50

// measureFailover kills the primary of a group under load. Every process has proposers, which propose while its replica is the primary.
func (g *group) measureFailover(ctx context.Context, o Options) (*FailoverResult, error) {
	// Wait for a random moment between two heartbeats.
	if err := g.runFor(ctx, o.Warmup+rand.N(2*o.Terms.Heartbeat)); err != nil {
		return nil, err
	}
	if g.leaderless {
		return g.measurePause(ctx, o)
	}
	meters, err := broadcast[Meter](ctx, g, verbMeter, nil)
	if err != nil {
		return nil, err
	}
	primary, before := primaryOf(g.alive(), meters)
	if primary == nil || before == 0 {
		return nil, fmt.Errorf("%w: nothing was committed before the kill", ErrVoid)
	}
	killed := time.Now()
	primary.kill()
	first, err := g.awaitCommit(ctx, primary, killed)
	if err != nil {
		return nil, err
	}
	return &FailoverResult{Took: first.at.Sub(killed)}, g.finishFailover(ctx, before)
}

// primaryOf returns the primary, and how many operations were acknowledged there.
func primaryOf(running []*child, meters []Meter) (primary *child, acknowledged uint64) {
	for i, m := range meters {
		if m.Leading {
			primary, acknowledged = running[i], m.Outcomes.Acknowledged
		}
	}
	return primary, acknowledged
}

// awaitCommit waits until a successor of a killed primary reports an acknowledged operation.
func (g *group) awaitCommit(ctx context.Context, primary *child, killed time.Time) (commit, error) {
	limited, cancel := context.WithTimeoutCause(ctx, groupTimeout, fmt.Errorf("not within %v", groupTimeout))
	defer cancel()
	for {
		select {
		case c := <-g.commits:
			if c.by != primary && c.at.After(killed) {
				return c, nil
			}
		case <-limited.Done():
			return commit{}, fmt.Errorf("backends: no commit after the kill of replica %d: %w",
				primary.id, ctxerr.Cause(limited))
		}
	}
}

// finishFailover lets the surviving replicas commit some more, and checks that they have every acknowledged operation.
func (g *group) finishFailover(ctx context.Context, before uint64) error {
	_, err := g.poll(ctx, "commits after a failover", func(meters []Meter) bool {
		return outcomesOf(meters).Acknowledged >= operationsAfterFailover
	})
	if err != nil {
		return err
	}
	outcomes, err := g.stopLoad(ctx)
	if err != nil {
		return err
	}
	// The killed primary may have committed an unknown number of further operations.
	if err := g.awaitOperations(ctx, before+outcomes.Acknowledged, math.MaxUint64); err != nil {
		return err
	}
	return g.close(ctx)
}
