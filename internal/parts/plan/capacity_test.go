package plan

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestShardsThatCanSpillArePlacedByDiskSpace(t *testing.T) {
	for name, c := range map[string]struct {
		dataMiB, oldMiB, tableMiB, freeMiB uint64
		blocked                            string
	}{
		"tables beyond the memory":   {dataMiB: 10, tableMiB: 4000, freeMiB: 20_000},
		"together beyond the memory": {dataMiB: 90, freeMiB: 20_000},
		"a small disk":               {tableMiB: 4000, freeMiB: 3000, blocked: "has 3000 MiB of free disk space, and needs"},
		"no headroom":                {tableMiB: 4000, freeMiB: 6000, blocked: "has 6000 MiB of free disk space, and needs"},
		"too large to load":          {dataMiB: 101, freeMiB: 20_000, blocked: "100 MiB of memory for shards, and needs 101"},
		"spilled while loading":      {dataMiB: 1000, oldMiB: 900, freeMiB: 20_000},
		"too many recent data":       {dataMiB: 1000, oldMiB: 899, freeMiB: 20_000, blocked: "and needs 101 MiB"},
	} {
		w := grownWorld("", 2, "b", "c")
		for _, g := range []*modelGroup{w.groups[1], w.groups[2]} {
			g.CanSpill, g.DataBytes, g.TableBytes = true, c.dataMiB<<20, c.tableMiB<<20
			g.SpillableBytes = c.oldMiB << 20
		}
		w.run(2)
		n := w.addNode("d")
		n.MemoryBytes, n.DiskBytes, n.DiskFreeBytes, w.backup().down = 100<<20, 20<<30, c.freeMiB<<20, true
		if w.run(60); c.blocked != "" {
			w.checkBlocked(c.blocked, addNode)
		}
		require.NoError(t, w.violation, name)
		for shard := range uint32(2) {
			require.Equal(t, c.blocked == "", replicaOf(n.Replicas, 1+shard).Present, name)
		}
	}
}

// An upgrade checks only replicas, so a spare node can be left with an older release.
func TestABlockedRepairNamesANodeWithAnOlderRelease(t *testing.T) {
	w := grownWorld("", 1, "b", "c")
	spare := w.addNode("d")
	w.run(1)
	format := spare.ShardFormat + 1
	for _, n := range w.nodes[:3] {
		n.ShardFormat = format
	}
	w.groups[1].Format, w.backup().down = format, true
	w.run(60)
	w.checkBlocked(spare.Address+" runs a release without log format", "upgrade that node")
	require.False(t, replicaOf(spare.Replicas, 1).Present)

	spare.ShardFormat = format
	w.run(60)
	require.NoError(t, w.violation)
	require.True(t, replicaOf(spare.Replicas, 1).Present)
}
