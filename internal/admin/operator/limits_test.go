package operator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// The numbers in this file are those of docs/operate/FAILURES.md, as literals.

func TestClockSkewThreshold(t *testing.T) {
	const limit = 2 * time.Second
	for ahead, warned := range map[time.Duration]bool{limit: false, limit + 1: true, -limit: false, -limit - 1: true} {
		replicas := []Replica{{clock: clockOffset{known: true, ahead: ahead}}, {clock: clockOffset{known: true}}, {clock: clockOffset{known: true}}}
		compareClocks(replicas)
		require.Equal(t, warned, replicas[0].ClockAheadSeconds != 0, "%v", ahead)
	}
}

func TestMemoryWarningThreshold(t *testing.T) {
	for bytes, warned := range map[uint64]bool{899_999_999: false, 900_000_000: true} {
		warning := MemoryWarning([]Replica{{Group: 1, Counters: map[string]uint64{"data_bytes": bytes, "memory_max_bytes": 1e9}}})
		require.Equal(t, warned, warning != "", "%d bytes", bytes)
	}
}
