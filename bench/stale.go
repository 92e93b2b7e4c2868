package bench

import (
	"context"
	"fmt"
	"time"

	"github.com/viewline/viewline/clerk"
)

// stalenessMax bounds Options.Staleness, because the verifier holds the history of that period in memory.
const stalenessMax = time.Minute

// DefaultReadDeadline is the default of Options.ReadDeadline.
const DefaultReadDeadline = time.Second

// ReadStats describe the read-only operations that were waiting at some time during the measurement.
type ReadStats struct {
	// Served counts the reads that succeeded within Options.ReadDeadline. Failed counts the others: those that were
	// slower, and those that returned an error.
	Served uint64 `json:"served"`
	Failed uint64 `json:"failed"`
	// P50, P99 and Max are the latencies of all reads, including the failed ones.
	P50 time.Duration `json:"p50_ns"`
	P99 time.Duration `json:"p99_ns"`
	Max time.Duration `json:"max_ns"`
	// Sample is nil in the results of earlier releases.
	Sample *Sample `json:"sample,omitempty"`
}

// staleness returns Staleness, or 0 if it is not set.
func (o Options) staleness() time.Duration {
	if o.Staleness == nil {
		return 0
	}
	return *o.Staleness
}

func (o Options) validateStaleness() error {
	hasReads := o.Kind == Get || o.Kind == Retwis || (o.Kind == Transaction && o.Writes == 0) ||
		o.ReadOnlyFraction > 0 || (o.YCSB != nil && o.YCSB.Read+o.YCSB.Scan > 0)
	switch {
	case o.Staleness == nil && o.ReadDeadline != 0:
		return fmt.Errorf("%w: a read deadline requires a staleness; use 0 for current reads", ErrOptions)
	case o.Staleness == nil:
		return nil
	case *o.Staleness < 0 || *o.Staleness > stalenessMax:
		return fmt.Errorf("%w: staleness: %v, need 0s to %v", ErrOptions, *o.Staleness, stalenessMax)
	case o.ReadDeadline < 0:
		return fmt.Errorf("%w: read deadline: %v, need more than 0s", ErrOptions, o.ReadDeadline)
	case !hasReads && o.Workload == nil:
		return fmt.Errorf("%w: a staleness requires read-only operations: use kind %s or %s, "+
			"%s with 0 writes or a read-only fraction above 0, or a YCSB workload with reads or scans",
			ErrOptions, Get, Retwis, Transaction)
	}
	return nil
}

// view runs a read-only operation with the staleness of the run.
func (c *caller) view(ctx context.Context, read func(*clerk.Snapshot) error) error {
	c.readOnly = true
	return c.clerk.ViewAgo(ctx, c.staleness, read)
}

// getMulti reads keys from one snapshot with the staleness of the run.
func (c *caller) getMulti(ctx context.Context, oids ...string) (values []clerk.Value, err error) {
	if c.staleness == 0 {
		c.readOnly = true
		return c.clerk.GetMulti(ctx, oids...)
	}
	err = c.view(ctx, func(s *clerk.Snapshot) (err error) {
		values, err = s.GetMulti(ctx, oids...)
		return err
	})
	return values, err
}

// get reads one key, and returns clerk.ErrNotFound if it is absent. That read is recorded too, unlike one that fails in a view.
func (c *caller) get(ctx context.Context, oid string) error {
	values, err := c.getMulti(ctx, oid)
	if err == nil && !values[0].Present {
		return fmt.Errorf("%w: %.100q", clerk.ErrNotFound, oid)
	}
	return err
}

// readDone records a read-only operation. served means that it succeeded within the deadline.
func (t *timeline) readDone(due, now time.Time, served bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.measures(due, now) {
		return
	}
	t.readLatency.record(now.Sub(due), 1, t.isMeasuring())
	if served {
		t.readsServed++
	}
}

// readStats summarizes the calls of readDone.
func (t *timeline) readStats() *ReadStats {
	t.mu.Lock()
	defer t.mu.Unlock()
	return &ReadStats{
		Served: t.readsServed, Failed: uint64(t.readLatency.TotalCount()) - t.readsServed,
		P50: t.readLatency.quantile(0.5), P99: t.readLatency.quantile(0.99), Max: t.readLatency.quantile(1),
		Sample: t.readLatency.sample(),
	}
}
