package diskwatch

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/health"
)

func (m *Monitor) take(operation Operation, bytes int, durations ...time.Duration) {
	for _, duration := range durations {
		_ = m.Do(operation, bytes, func() error {
			time.Sleep(duration)
			return nil
		})
	}
}

func TestPendingOperations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &Monitor{Timings: &Timings{}}
		go m.take(Read, 0, 5*time.Second)
		go m.take(Write, 4*bytesPerSecond, 5*time.Second)
		m.take(Write, 0, time.Second, time.Second, time.Second)
		require.Equal(t, health.Disk{Pending: 3000, PendingOperation: Read.String(), Delay: 3000}, m.State())
		time.Sleep(3 * time.Second)
		require.Zero(t, m.State().Pending)
		time.Sleep(delayTTL)
		require.Zero(t, m.State())
	})
}

func TestOnlyLastingSlownessCounts(t *testing.T) {
	const slow, fast = 500 * time.Millisecond, time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		m := &Monitor{Timings: &Timings{}}
		m.take(Write, 0, fast, 10*slow, fast, slow, slow, slow, fast, fast, fast)
		require.Zero(t, m.State().WriteLatency, "pauses and bursts")
		m.take(Write, bytesPerSecond, slow, slow, slow, slow, slow, slow, slow, slow)
		require.Zero(t, m.State().WriteLatency, "large writes")
		m.take(Write, 0, slow, slow, slow, fast, slow, slow, slow, slow, fast)
		m.take(Read, 0, 0, 0, 0)
		require.Equal(t, health.Disk{WriteLatency: 500, Delay: 500}, m.State())
		m.take(Write, 0, fast, fast)
		require.Zero(t, m.State().WriteLatency)
		m.take(Write, 0, slow, slow, slow, slow, slow, slow, slow, slow)
		time.Sleep(latencyTTL)
		require.Equal(t, health.Disk{Delay: 500}, m.State(), "an idle disk")
	})
}

func TestSlowReadsAreRememberedForLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &Monitor{Timings: &Timings{}}
		m.take(Read, 0, slices.Repeat([]time.Duration{200 * time.Millisecond}, 15)...)
		require.Equal(t, health.Disk{ReadLatency: 200, ReadDelay: 200}, m.State())
		time.Sleep(10 * time.Minute)
		require.Equal(t, health.Disk{ReadDelay: 200}, m.State())
	})
}

func TestAPauseOfTheProcessIsNoDelayOfTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &Monitor{Timings: &Timings{}}
		require.False(t, m.Beat())
		require.NoError(t, m.Do(Write, 0, func() error {
			time.Sleep(time.Minute)
			require.Less(t, m.State().Pending, health.StallMin, "before the next beat")
			require.True(t, m.Beat())
			require.Less(t, m.State().Pending, health.StallMin)
			return nil
		}))
		require.Less(t, m.State().Delay, health.StallMin)

		require.NoError(t, m.Do(Write, 0, func() error {
			for range 20 {
				time.Sleep(250 * time.Millisecond)
				require.False(t, m.Beat())
			}
			require.EqualValues(t, 5000, m.State().Pending, "the disk hangs while the process runs")
			return nil
		}))
	})
}
