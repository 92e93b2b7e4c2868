package diskwatch

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/health"
)

// sample takes some samples, one second apart, and returns the last.
func (q *Queue) sample(count int) (stalled health.Millis) {
	for range count {
		stalled = q.Sample(time.Second)
	}
	return stalled
}

func TestWorkThatOvertakesHidesNoStall(t *testing.T) {
	var q Queue
	require.Zero(t, q.sample(3))
	stuck := q.Begin(0)
	for second := range health.Millis(5) {
		quick := q.Begin(100)
		if second == 0 {
			quick.End()
		}
		require.Equal(t, 1000*second, q.sample(1))
		if second > 0 {
			quick.End()
		}
	}
	stuck.End()
	require.Zero(t, q.sample(1))
}

func TestALongQueueThatMovesIsNoStall(t *testing.T) {
	var q Queue
	var waiting []Work
	for range 20 {
		waiting = append(waiting, q.Begin(0), q.Begin(0))
		require.Zero(t, q.sample(1))
		waiting[0].End()
		waiting = waiting[1:]
	}
	require.Positive(t, q.sample(2))
	waiting[0].End()
	require.Zero(t, q.sample(1), "it moves again")
}

func TestLargeWorkGetsMoreTime(t *testing.T) {
	var q Queue
	q.Begin(3 * bytesPerSecond)
	require.Zero(t, q.sample(4))
	require.Equal(t, health.Millis(1000), q.sample(1))
}

func TestAShortageLastsUntilItEases(t *testing.T) {
	var s Shortage
	require.Zero(t, s.Sample(time.Second))
	s.Begin()
	require.EqualValues(t, 1000, s.Sample(time.Second))
	s.Begin()
	require.EqualValues(t, 2000, s.Sample(time.Second))
	s.Ease()
	s.Begin()
	require.Zero(t, s.Sample(time.Second), "it has eased between two samples")
	require.EqualValues(t, 1000, s.Sample(time.Second))
	s.Ease()
	require.Zero(t, s.Sample(time.Second))
}
