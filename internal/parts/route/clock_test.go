package route

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestADelayedUpdateDoesNotSetTheClockBack(t *testing.T) {
	const remote = 1_000_000 // the replica's clock at the local time 0
	local := func(millis int64) time.Time { return time.UnixMilli(millis) }
	clock := streamClock{opened: local(0)}
	for _, update := range []struct {
		name                  string
		millis                uint64
		received, wantAheadBy int64
	}{
		{"the first one, after 10 ms each way", remote + 10, 20, 10},
		{"one as fast", remote + 1010, 1020, 10},
		{"one delayed in the network", remote + 2010, 2070, 10},
		{"one that waited for a paused process", remote + 3010, 8000, 10},
		{"drift of a slow clock", remote + 9010 - 5, 9020, 5},
		{"a clock that was set forward", remote + 10_010 + 60_000, 10_020, 60_010},
	} {
		reading := clock.observe(update.millis, local(update.received))
		require.Equal(t, update.wantAheadBy, reading.millisAt(local(update.received))-remote-update.received, update.name)
	}
	require.Zero(t, clock.observe(0, local(11_000)).millis, "timestamps no longer follow the clock")
}
