package route

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/timeouts"
)

func TestRTTEstimator(t *testing.T) {
	p := &rttEstimator{}
	require.Equal(t, timeouts.RequestMin, p.timeout(0))
	require.Equal(t, timeouts.RequestMin+4*time.Second, p.timeout(16<<20), "large requests get more time")
	for range 3 {
		p.backOff(1, 2)
	}
	require.Equal(t, 2*timeouts.RequestMin, p.timeout(0), "simultaneous timeouts double it only once")
	for now := range int64(10) {
		p.backOff(now+3, now+3)
	}
	require.Equal(t, timeoutMax, p.timeout(0))
	p.observe(0, 0)
	require.Equal(t, timeouts.RequestMin, p.timeout(0))
}

func TestTimeoutAdaptsToASlowGroup(t *testing.T) {
	p := &rttEstimator{}
	for range 50 {
		p.observe(3*time.Second, 0)
	}
	require.InDelta(t, 3*time.Second, p.timeout(0), float64(50*time.Millisecond))
	for range 50 {
		p.observe(20*time.Millisecond, 0)
	}
	require.Equal(t, timeouts.RequestMin, p.timeout(0))
	p.observe(time.Hour, 0)
	require.Equal(t, timeoutMax, p.timeout(0))
}

// TestMinRTT: a sample counts for one to two minutes.
func TestMinRTT(t *testing.T) {
	s, begin := &MinRTT{}, time.Unix(1e9, 0)
	at := func(after time.Duration) time.Duration { return s.At(begin.Add(after)) }
	require.Zero(t, at(0))
	s.Add(begin, 3*time.Millisecond)
	s.Add(begin, 5*time.Millisecond)
	require.Equal(t, 3*time.Millisecond, at(0))
	s.Add(begin.Add(minRTTWindow), 4*time.Millisecond)
	require.Equal(t, 3*time.Millisecond, at(2*minRTTWindow-1))
	require.Equal(t, 4*time.Millisecond, at(2*minRTTWindow))
	require.Zero(t, at(4*minRTTWindow))
	s.Add(begin.Add(5*minRTTWindow), 0)
	require.Equal(t, time.Duration(1), at(5*minRTTWindow), "0 would mean no sample")
}
