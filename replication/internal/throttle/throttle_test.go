package throttle

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/env"
)

func TestThrottleSleepsInProportion(t *testing.T) {
	for _, test := range []struct {
		name    string
		percent int
		took    []time.Duration
		rests   []time.Duration
	}{
		{"a fifth of the time", 20, []time.Duration{10 * time.Millisecond, 50 * time.Millisecond}, []time.Duration{40 * time.Millisecond, 200 * time.Millisecond}},
		{"half of it", 50, []time.Duration{10 * time.Millisecond}, []time.Duration{10 * time.Millisecond}},
		{"all of it", 100, []time.Duration{10 * time.Millisecond, time.Hour}, []time.Duration{0, 0}},
		{"short rests are put together", 20, []time.Duration{time.Millisecond, time.Millisecond, 0}, []time.Duration{0, 8 * time.Millisecond, 0}},
		{"a long one is cut", 1, []time.Duration{time.Minute, time.Millisecond}, []time.Duration{2 * time.Second, 99 * time.Millisecond}},
		{"nothing was written", 20, []time.Duration{0}, []time.Duration{0}},
	} {
		t.Run(test.name, func(t *testing.T) {
			d := Limiter{Percent: test.percent, SleepMax: 2 * time.Second}
			for i, took := range test.took {
				require.Equal(t, test.rests[i], d.delay(took), "write %d", i)
			}
		})
	}
}

func TestThrottleEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		d := Limiter{Percent: 20, SleepMax: time.Minute}
		require.NoError(t, d.Sleep(t.Context(), env.Machine(), time.Second))
		require.Equal(t, 4*time.Second, time.Since(began))
		ctx, end := context.WithCancel(t.Context())
		end()
		require.ErrorIs(t, d.Sleep(ctx, env.Machine(), time.Second), context.Canceled)
		require.Equal(t, 4*time.Second, time.Since(began))
	})
}
