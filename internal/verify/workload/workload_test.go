package workload

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
)

func TestDriverAppliesTimeoutsAndPauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clerks := []*clerk.Clerk{{}, {}}
		used, timeouts := make([]*clerk.Clerk, 3), make([][]time.Duration, 3)
		d := NewDriver(t.Context())
		d.Start(func(ctx context.Context, c *Client) error {
			deadline, _ := ctx.Deadline()
			used[c.ID], timeouts[c.ID] = c.Clerk, append(timeouts[c.ID], time.Until(deadline))
			return nil
		}, Options{Clerks: clerks, Clients: 3, Timeout: 9, ShortTimeout: 1, Pause: time.Second})
		time.Sleep(6500 * time.Millisecond)
		stopped := time.Now()
		require.NoError(t, d.Finish())
		require.Zero(t, time.Since(stopped), "Finish interrupts the pause")
		for id := range 3 {
			require.Same(t, clerks[id%2], used[id])
			require.Equal(t, []time.Duration{1, 9, 9, 9, 9, 1, 9}, timeouts[id])
		}
	})
}

func TestFinishWaitsForStepsInFlightUnlessTheyAreCanceled(t *testing.T) {
	for cancelOnStop, want := range map[bool]error{false: context.DeadlineExceeded, true: nil} {
		synctest.Test(t, func(t *testing.T) {
			d := NewDriver(t.Context())
			d.Start(func(ctx context.Context, _ *Client) error {
				<-ctx.Done()
				return ctx.Err()
			}, Options{Clerks: []*clerk.Clerk{nil}, Timeout: time.Minute, CancelOnStop: cancelOnStop})
			synctest.Wait()
			began := time.Now()
			require.ErrorIs(t, d.Finish(), want)
			require.Equal(t, cancelOnStop, time.Since(began) == 0)
		})
	}
}

func TestAnErrorStopsOnlyItsClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failure, steps := errors.New("failure"), make([]int, 3)
		d := NewDriver(t.Context())
		d.Start(func(_ context.Context, c *Client) error {
			steps[c.ID]++
			return []error{failure, ErrDone, nil}[c.ID]
		}, Options{Clerks: []*clerk.Clerk{nil}, Clients: 3, Pause: time.Second})
		time.Sleep(2500 * time.Millisecond)
		require.ErrorIs(t, d.Err(), failure)
		require.NotErrorIs(t, d.Finish(), ErrDone)
		require.Equal(t, []int{1, 1, 3}, steps)
	})
}
