package lograte

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestLimiter(t *testing.T) {
	var limiter Limiter
	start := time.Unix(1000, 0)
	for _, step := range []struct {
		at         time.Duration
		ok         bool
		suppressed int
	}{
		{0, true, 0},
		{time.Second, true, 0},
		{time.Second, false, 0},
		{Window - 1, false, 0},
		{Window, true, 2},
		{Window, true, 0},
		{Window, false, 0},
		{10 * Window, true, 1},
	} {
		suppressed, ok := limiter.Allow(start.Add(step.at), 2)
		require.Equal(t, step.ok, ok, step)
		require.Equal(t, step.suppressed, suppressed, step)
	}
	require.Equal(t, start.Add(11*Window), limiter.WindowEnd())
}
