package clerk_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// Most calls wait in the clerk until the shards no longer accept their priority. If their retries had no other, the
// two shards would infer different ones, and the calls would deadlock again and again.
func TestBacklogOnTwoShardsOutlastsThePriorityWindow(t *testing.T) {
	testutil.SkipUnlessFull(t)
	const calls, run = 1000, 100 * ms
	const allowed = calls * run * 3 / 2
	assert.Greater(t, calls*run, 3*timeouts.PriorityWindow)
	onBothStages(t, func(t *testing.T, s *turnStage) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		defer time.AfterFunc(allowed, cancel).Stop() // a deadline would let the clerk refuse calls
		backlog := make([]*turnCall, calls)
		for i := range backlog {
			backlog[i] = s.startIn(ctx, s.own, 0, rewrite(s.a, s.b), think(run))
		}
		assert.Zero(t, failedPercent(backlog...))
	})
}
