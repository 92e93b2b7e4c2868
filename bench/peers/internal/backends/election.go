package backends

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/env"
)

const (
	// These keep a group nearly idle, so that several elections can be measured at once.
	electionPollInterval = 25 * time.Millisecond
	electionPause        = 25 * time.Millisecond
	// The load that a lagging successor misses.
	lagProposers, lagValueBytes = 64, 4 << 10
)

// measureElection kills the primary of a healthy group under the given conditions, and measures its replacement.
func (g *group) measureElection(ctx context.Context, failure Failure) (Figures, error) {
	primary, successor, before, err := g.prepareFailure(ctx, failure)
	if err != nil {
		return nil, err
	}
	if failure.KillSuccessor {
		successor.kill()
	}
	killed := time.Now()
	primary.kill()
	if _, err := broadcast[any](ctx, g, verbFilter, filterRequest{Primary: primary.id}); err != nil {
		return nil, err
	}
	first, err := g.awaitCommit(ctx, primary, killed)
	if err != nil {
		return nil, err
	}
	var elected Meter
	if err := g.call(ctx, first.by, verbMeter, nil, &elected); err != nil {
		return nil, err
	}
	earlier := before[first.by.id-1]
	fetched := elected.BytesReceived + elected.BytesFetched - earlier.BytesReceived - earlier.BytesFetched
	figures := Figures{
		FailoverTime: milliseconds(first.at.Sub(killed)),
		Elections:    float64(first.view - before[primary.id-1].View),
		Fetched:      float64(fetched) / (1 << 20),
	}
	if failure.LagBytes == 0 {
		times, err := broadcast[time.Time](ctx, g, verbElectionStart, nil)
		if err != nil {
			return nil, err
		}
		began := slices.MinFunc(append(slices.DeleteFunc(times, time.Time.IsZero), first.at), time.Time.Compare)
		figures[ElectionTime] = milliseconds(first.at.Sub(began))
	}
	outcomes, err := g.stopLoad(ctx)
	if err != nil {
		return nil, err
	}
	acknowledged := before[primary.id-1].Outcomes.Acknowledged + outcomes.Acknowledged
	return figures, g.awaitOperations(ctx, acknowledged, math.MaxUint64)
}

// prepareFailure starts a light load, and returns at the moment for the kill, with the meters of all replicas.
func (g *group) prepareFailure(ctx context.Context, f Failure) (primary, successor *child, _ []Meter, _ error) {
	meters, err := g.poll(ctx, "a healthy group", healthy)
	if err != nil {
		return nil, nil, nil, err
	}
	primary = primaryOf(g.alive(), meters)
	successor, view := g.children[int(primary.id)%len(g.children)], meters[0].View
	if f.LagBytes > 0 {
		err = g.leaveBehind(ctx, successor, f.LagBytes)
	}
	if err == nil {
		err = g.load(ctx, loadRequest{Proposers: 1, ValueBytes: 128, Pause: electionPause})
	}
	if err == nil {
		// The kill must not be in step with the timers that the first election has started.
		err = env.Sleep(ctx, env.Machine(), 2*g.terms.Heartbeat+f.RoundTrip+rand.N(g.terms.ViewChangeTimeout))
	}
	if err == nil {
		meters, err = g.poll(ctx, "an operation", func(m []Meter) bool { return outcomesOf(m).Acknowledged > 0 })
	}
	switch {
	case err != nil:
	case len(meters) < len(g.children):
		err = fmt.Errorf("%w: it exited before the kill", ErrProcess)
	case !meters[primary.id-1].Leading || meters[primary.id-1].View != view:
		err = fmt.Errorf("%w: the primary changed", ErrVoid)
	}
	return primary, successor, meters, err
}

// leaveBehind isolates a backup until its next filterRequest, and commits this many bytes without it.
func (g *group) leaveBehind(ctx context.Context, backup *child, bytes int) error {
	if err := g.call(ctx, backup, verbFilter, filterRequest{Isolated: true}, nil); err != nil {
		return err
	}
	l := loadRequest{Proposers: lagProposers, ValueBytes: lagValueBytes}
	l.Operations = max(1, bytes/lagProposers/lagValueBytes)
	if err := g.load(ctx, l); err != nil {
		return err
	}
	_, err := g.poll(ctx, "the operations that a backup misses", func(meters []Meter) bool {
		return outcomesOf(meters).Acknowledged >= uint64(l.Operations*l.Proposers)
	})
	return err
}

// primaryOf returns the primary, or nil.
func primaryOf(running []*child, meters []Meter) (primary *child) {
	for i, m := range meters {
		if m.Leading {
			primary = running[i]
		}
	}
	return primary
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
