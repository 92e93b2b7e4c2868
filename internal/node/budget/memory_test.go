package budget

import (
	"log/slog"
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/node/config"
)

func withShards(shards int, options MemoryOptions) *Memory {
	m := NewMemory(options)
	for shard := range uint32(shards) {
		m.Open(&config.NodeConfig{Group: 1 + shard, Replica: 1})
	}
	return m
}

func TestLoadingReplicasShareTheBudget(t *testing.T) {
	a := withShards(2, MemoryOptions{Budget: 1000}).all()
	require.EqualValues(t, 1000, a[0].LoadShare(600), "a large shard need not spill beside a small one")
	require.EqualValues(t, 400, a[1].LoadShare(100))
	require.EqualValues(t, 900, a[0].LoadShare(850))
	require.EqualValues(t, 250, a[1].LoadShare(100))
	a[0].Close()
	require.EqualValues(t, 1000, a[1].LoadShare(100))
}

func TestANodeWarnsOnceOfTooManyShards(t *testing.T) {
	for shards, want := range map[int]int{32: 0, 64: 1} {
		var log strings.Builder
		logger := slog.New(slog.NewTextHandler(&log, nil))
		m := withShards(shards, MemoryOptions{Budget: 256 << 20})
		m.WarnOfTooManyShards(logger)
		m.WarnOfTooManyShards(logger)
		require.Equal(t, want, strings.Count(log.String(), "shards=64 memory=512MiB needed=1GiB"), log.String())
	}
}

func TestGoMemoryLimitFollowsTheMemory(t *testing.T) {
	var limits []int64
	m := withShards(1, MemoryOptions{SetGoLimit: func(limit int64) int64 {
		limits = append(limits, limit)
		return 0
	}})
	limited := m.Open(&config.NodeConfig{Group: 2, Replica: 1, Memory: config.MemoryAuto})
	for _, memory := range []int64{160 << 20, 160 << 20, 1000 << 20, 200 << 20} {
		m.options.Budget = memory / 2
		m.Measure()
	}
	limited.Close() // the other shard may need all of the machine's memory
	m.Measure()
	require.Equal(t, []int64{96 << 20, 768 << 20, 128 << 20, math.MaxInt64}, limits)
}

func TestANodeWithoutShardsKeepsToTheLimitOfItsNextOne(t *testing.T) {
	require.EqualValues(t, 200, withShards(0, MemoryOptions{Budget: 100, NewShards: config.MemoryAuto}).Limit())
	require.Zero(t, withShards(1, MemoryOptions{Budget: 100, NewShards: config.MemoryAuto}).Limit())
	require.Zero(t, withShards(0, MemoryOptions{Budget: 100}).Limit())
}

func TestSmallMachinesKeepMemoryForRequests(t *testing.T) {
	for memory, want := range map[int64]int64{0: 0, 128: 32, 256: 85, 384: 170, 512: 256, 16384: 8192} { // MiB
		require.Equal(t, want, budgetOf(memory<<20)>>20, "%d MiB", memory)
	}
}
