package route

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestShortest: a time counts for one to two minutes.
func TestShortest(t *testing.T) {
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
	require.Equal(t, time.Duration(1), at(5*minRTTWindow), "0 would be none")
}
