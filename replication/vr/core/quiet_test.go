package core

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Quiet ticks send nothing, and stop once a heartbeat or its response is overdue.
func TestQuietTicks(t *testing.T) {
	for name, b := range map[string]*harness{"backup": backup1(t, nil), "primary": primary2(t)} {
		heartbeat, total := b.Replica.config.HeartbeatTicks, 0
		for tick := 0; tick < 4*b.Replica.config.ViewChangeTicksMax; tick++ {
			quiet := b.QuietTicks()
			require.Empty(t, b.ticks(quiet), name)
			total += quiet
			b.ticks(1)
		}
		require.Positive(t, total, name)
		require.LessOrEqual(t, total, 2*heartbeat, name)
	}
}

// A primary needs every tick while a backup has not acknowledged an entry.
func TestNoQuietTicksWhileEntriesAreInFlight(t *testing.T) {
	b := primary2(t)
	_, err := b.Propose(1, [][]byte{[]byte("a")})
	require.NoError(t, err)
	b.drain()
	require.Zero(t, b.QuietTicks())
	b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 1})
	require.Positive(t, b.QuietTicks())
}

// Whenever a primary began, its heartbeats move to multiples of the interval, and none is late.
func TestAlignedHeartbeats(t *testing.T) {
	for first := uint64(100); first < 110; first++ {
		b := primary2(t)
		interval := uint64(b.Replica.config.HeartbeatTicks)
		for tick := first; tick < first+3*interval; tick++ {
			b.AlignHeartbeats(tick)
			require.Equal(t, tick%interval == 0, len(ofKind(b.ticks(1), KindCommit)) > 0, "tick %d", tick)
		}
	}
}
