package budget

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/node/config"
)

const mib = 1 << 20

func TestBoundsOf(t *testing.T) {
	require.Equal(t,
		Bounds{Process: 448 * mib, Log: 40 * mib, Decisions: 40 * mib, ReadStamps: 20 * mib, Queue: 20 * mib},
		BoundsOf(32*mib, 128*mib))
	require.Equal(t, Bounds{Process: 128 * mib}, BoundsOf())
	for _, other := range []config.Size{0, config.MemoryAuto, math.MaxInt64} {
		require.Zero(t, BoundsOf(32*mib, other), other)
	}
}

func TestExplicitSizesLowerTheLimitsOfTheMachine(t *testing.T) {
	for name, test := range map[string]struct {
		machine    int64
		shards     []config.Size
		limit, log int64 // of the node, and of its first shard
	}{
		"one size":        {8192, []config.Size{32 * mib}, 192, 8},
		"two sizes":       {8192, []config.Size{128 * mib, 32 * mib}, 448, 32},
		"a small machine": {512, []config.Size{1024 * mib}, 512, 64},
		"unknown memory":  {0, []config.Size{32 * mib}, 192, 8},
		"auto":            {8192, []config.Size{config.MemoryAuto}, 8192, 1024},
		"a size and auto": {8192, []config.Size{32 * mib, config.MemoryAuto}, 8192, 8},
		"a size and none": {8192, []config.Size{32 * mib, 0}, 8192, 8},
	} {
		m := NewMemory(MemoryOptions{Budget: test.machine * mib / 2})
		for i, size := range test.shards {
			m.Open(&config.NodeConfig{Group: uint32(1 + i), Replica: 1, Memory: size})
		}
		require.Zero(t, m.Open(&config.NodeConfig{Group: config.CoordinatorGroup, Replica: 1}).Bounds())
		require.Equal(t, test.limit*mib, m.Limit(), name)
		require.Equal(t, test.log*mib, m.all()[0].LogBytesMax(), name)
	}
}

func TestGoMemoryLimitFollowsTheReplicas(t *testing.T) {
	var limits []int64
	m := NewMemory(MemoryOptions{Budget: 4096 * mib, NewShards: 128 * mib, SetGoLimit: func(limit int64) int64 {
		limits = append(limits, limit/mib)
		return 0
	}})
	m.Measure()
	first := m.Open(&config.NodeConfig{Group: 1, Replica: 1, Memory: 128 * mib})
	m.Measure()
	m.Open(&config.NodeConfig{Group: 2, Replica: 1, Memory: 128 * mib})
	m.Measure()
	first.Close()
	m.Measure()
	require.Equal(t, []int64{70, 275, 480, 275}, limits)
}

func TestPreparedTransactionsAndWatchesFollowTheMemory(t *testing.T) {
	for setting, want := range map[config.Size][2]int{
		0: {0, 0}, 32 * mib: {32, 8}, 96 * mib: {48, 24}, 4096 * mib: {512, 32}, config.MemoryAuto: {64, 32},
	} {
		a := NewMemory(MemoryOptions{Budget: 128 * mib}).Open(&config.NodeConfig{Group: 1, Replica: 1, Memory: setting})
		require.Equal(t, want, [2]int{a.PreparedBytesMax() / mib, a.WatchBytesMax() / mib}, setting)
	}
}
