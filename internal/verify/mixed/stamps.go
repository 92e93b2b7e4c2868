package mixed

import (
	"context"
	"fmt"
	"sync"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/verify/stamplog"
)

// entriesMax is the largest number of entries that one transaction appends to the log.
const entriesMax = 3

// appendEntries appends to the log, sometimes beside other reads and writes, and sometimes while the follower polls.
func (c *client) appendEntries(ctx context.Context) error {
	var polling sync.WaitGroup
	defer polling.Wait()
	if c.random.IntN(2) == 0 {
		polling.Go(func() { c.history.poll(ctx, c.clerk, 0) })
	}
	return c.updateWitnessed(ctx, func(tx *clerk.Txn, w *witness) error {
		if c.random.IntN(2) == 0 {
			if err := c.scanAndWrite(ctx, tx); err != nil {
				return err
			}
		}
		for range 1 + c.random.IntN(entriesMax) {
			if err := w.appendEntry(c.history.follower.Log, tx, fmt.Sprint(c.random.Uint64())); err != nil {
				return err
			}
		}
		return nil
	})
}

// poll lets the follower scan once, unless another client is doing that.
func (h *History) poll(ctx context.Context, c *clerk.Clerk, limit int) {
	if !h.following.TryLock() {
		return
	}
	defer h.following.Unlock()
	if err := c.View(ctx, func(s *clerk.Snapshot) error { return h.follower.Poll(ctx, s, limit) }); err != nil {
		h.recordFailure(err, h.recorder.Now(), nil)
	}
}

// finishFollowing receives the rest of the log.
func (h *History) finishFollowing(ctx context.Context, c *clerk.Clerk) error {
	h.following.Lock()
	defer h.following.Unlock()
	if err := h.follower.CatchUp(ctx, c); err != nil {
		return fmt.Errorf("read the end of the log: %w", err)
	}
	return nil
}

// checkLog compares the follower's entries with those of the committed transactions. The caller holds mu.
func (h *History) checkLog() error {
	var commits []stamplog.Commit
	for ts, w := range h.witnesses {
		commits = append(commits, stamplog.Commit{TS: ts, Values: w.entries})
	}
	return h.follower.Check(commits)
}
