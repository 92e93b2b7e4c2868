package alternate

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTurnsBeginWhenBothSidesAreReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		require.Nil(t, SeatOf(t.Context()))
		began := time.Now()
		var own [2]Totals
		totals, errs := Together(t.Context(), 1, func(ctx context.Context, side int) (err error) {
			time.Sleep(time.Duration(side) * time.Hour)
			own[side], err = SeatOf(ctx).Run(fakeSide{latency: func() time.Duration {
				if time.Since(began) < time.Hour {
					t.Error("a turn ran while the other side was preparing")
				}
				return time.Duration(side+1) * 10 * time.Millisecond
			}}, 1, time.Second)
			return err
		})
		require.Zero(t, errs)
		require.Equal(t, own, totals)
		require.InDelta(t, 100, totals[0].Rate(), 1e-6)
		require.InDelta(t, 50, totals[1].Rate(), 1e-6)
	})
}

func TestASideThatFailsReleasesTheOther(t *testing.T) {
	for failing := range 2 {
		synctest.Test(t, func(t *testing.T) {
			_, errs := Together(t.Context(), 1, func(ctx context.Context, side int) error {
				if side == failing {
					return io.EOF
				}
				_, err := SeatOf(ctx).Run(fakeSide{}, 1, time.Second)
				return err
			})
			require.ErrorIs(t, errs[failing], io.EOF)
			require.ErrorIs(t, errs[1-failing], ErrAbandoned)
		})
	}
}
