package servers_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/internal/verify/check"
)

// aheadMax is how far timestamps may be ahead of the clock after coordinator failovers. Until the clock catches up, a
// ViewAgo may be older than requested by that much.
const aheadMax = 10 * time.Second

// view is View, or now and then ViewAgo.
func (h *history) view(ctx context.Context, w *world, c *clerk.Clerk, read func(*clerk.Snapshot) error) error {
	if w.below(2) == 0 {
		return c.View(ctx, read)
	}
	return c.ViewAgo(ctx, w.between(0, 5*time.Second), func(s *clerk.Snapshot) error {
		h.mu.Lock()
		h.past[s.Timestamp()] = true
		h.mu.Unlock()
		return read(s)
	})
}

// began returns the time before which every acknowledged transaction must be in the snapshot.
func (h *history) began(v clerk.Viewed) time.Time {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.past[v.Timestamp] {
		return v.Began
	}
	h.counts["viewed by age"]++
	return v.Began.Add(-aheadMax)
}

// ViewAgo meets its staleness bound while the coordinator's primary does not change.
func TestViewAgoMeetsItsStalenessBound(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	withRaftInFull(t, 2, func(t *testing.T, w *world) {
		w.start()
		defer w.close()
		h := newHistory()
		ctx, cancel := context.WithTimeout(t.Context(), testutil.Size(2*time.Second, 5*time.Second))
		defer cancel()
		var callers sync.WaitGroup
		for n := range 4 {
			c := w.clerk(t, fmt.Sprint("clerk ", n), h.record)
			callers.Go(func() {
				for i := 0; ctx.Err() == nil; i++ {
					time.Sleep(w.between(0, 3*time.Millisecond))
					if n < 2 {
						_ = c.Put(ctx, fmt.Sprint(w.below(2)), fmt.Append(nil, n, i))
						continue
					}
					_ = c.ViewAgo(ctx, w.between(1, 300*time.Millisecond), func(s *clerk.Snapshot) error {
						_, err := s.GetMulti(ctx, "0", "1")
						return err
					})
				}
				require.NoError(t, c.Close())
			})
		}
		callers.Wait()
		require.Greater(t, h.Counts().Views, 1000)
		require.NoError(t, check.Strict(h.History()))
	})
}
