//go:build e2e && linux

package main

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// TestAnExplicitMemoryBoundsTheNode fills a shard with small values until it spills, and overwrites it with large ones.
// The largest size has only one node, to keep the test short.
func TestAnExplicitMemoryBoundsTheNode(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "")
	t.Setenv("GOGC", "")
	for _, backend := range []string{"vr", "raft"} {
		sizes := []struct{ mebibytes, nodes int }{{32, 3}, {128, 3}, {1024, 1}}
		for _, size := range sizes[:testutil.Size(2, len(sizes))] {
			t.Run(fmt.Sprintf("%s/%dMiB", backend, size.mebibytes), func(t *testing.T) {
				l := startWithMemory(t, backend, size.mebibytes, size.nodes)
				for _, valueBytes := range []int{100, 10_000} {
					l.valueBytes, l.keys = valueBytes, size.mebibytes<<20/(valueBytes+250)
					if valueBytes == 10_000 {
						l.keys += 10_000 // enough to fill the logs of the smallest size several times
					}
					l.fill(16, 128<<10/(valueBytes+250))
					l.requireBound(size.mebibytes)
				}
				require.EqualValues(t, 1, l.shard(0).GetCounters()["spilled"])
				l.valueBytes, l.keys = txn.ValueBytesMax-1024, txn.TxnBytesMax/txn.ValueBytesMax
				l.fill(1, l.keys)
				if size.mebibytes<<20 >= 4*txn.TxnBytesMax { // the bound does not cover larger transactions
					l.requireBound(size.mebibytes)
				}
			})
		}
	}
}

func startWithMemory(t *testing.T, backend string, mebibytes, nodes int) *loadedFleet {
	l := &loadedFleet{fleet: &fleet{TB: t}}
	for range nodes {
		l.add("--backend", backend, "--shards", "1", "--memory", fmt.Sprint(mebibytes, "MiB"))
	}
	if nodes == 1 {
		l.start(l.node(0))
	} else {
		l.startTogether()
		l.settle(l.node(0))
	}
	l.clerk = l.dial(clerk.Hooks{})
	return l
}

// requireBound checks the peak resident memory of nodes that each have one shard replica.
func (l *loadedFleet) requireBound(mebibytes int) {
	for node := range l.List() {
		l.Logf("values of %d bytes: node %d has used %.0f MiB", l.valueBytes, node, l.peakMiB(node))
		require.LessOrEqual(l, l.peakMiB(node), float64(128+2*mebibytes))
	}
}
