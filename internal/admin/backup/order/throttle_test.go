package order

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// scanModel is a scan whose records take a millisecond each, and 100 ms at its rate.
type scanModel struct {
	throttle     *Throttle
	now, sampled time.Time
	samples      int
}

func newScanModel() *scanModel {
	m := &scanModel{throttle: NewThrottle(1000), now: time.Unix(1, 0), sampled: time.Unix(0, 0)}
	m.throttle.Resume(m.now)
	return m
}

// run scans for a while beside a client that sends a request in each period, or none for 0. It returns the records.
func (m *scanModel) run(length, period time.Duration) (records int) {
	began := m.now
	for ; m.now.Sub(began) < length; records++ {
		m.now = m.now.Add(time.Millisecond)
		if m.throttle.NeedsSample(m.now) {
			isIdle := period == 0 || !m.now.Truncate(period).After(m.sampled)
			m.throttle.Sample(m.now, isIdle)
			m.sampled = m.now
			m.samples++
		}
		m.now = m.now.Add(m.throttle.Charge(m.now, 100))
	}
	return records
}

func TestThrottleKeepsItsRateBesideAnyRegularClient(t *testing.T) {
	for _, period := range []time.Duration{time.Millisecond, 70 * time.Millisecond, busySampleInterval} {
		m := newScanModel()
		require.Equal(t, 600, m.run(time.Minute, period), period)
		require.LessOrEqual(t, m.samples, 60)
	}
}

func TestThrottleFollowsTheClients(t *testing.T) {
	m := newScanModel()
	require.Equal(t, 10_000, m.run(10*time.Second, 0), "an idle cluster has no limit")
	require.InDelta(t, 100, m.run(10*time.Second, time.Millisecond), 50, "a client is seen within 50 records")
	require.Greater(t, m.run(10*time.Second, 0), 8800, "the limit ends a second after the last client")
	require.Greater(t, m.run(time.Minute, 10*time.Second), 50_000, "a rare request costs about a second")
}

func TestThrottleWithoutSamplesIsAFixedRate(t *testing.T) {
	now := time.Unix(1, 0)
	limited, unlimited := NewThrottle(1000), NewThrottle(0)
	limited.Resume(now)
	require.Equal(t, time.Second, limited.Charge(now, 1000))
	require.Zero(t, limited.Charge(now.Add(3*time.Second), 1000), "a slow record has paid for itself")
	now = now.Add(time.Minute)
	limited.Resume(now)
	require.Equal(t, time.Second, limited.Charge(now, 1000))
	require.Zero(t, unlimited.Charge(now, 1000))
}
