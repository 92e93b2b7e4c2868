//go:build e2e && linux

package main

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

// TestAnExplicitMemoryBoundsTheNode fills a shard with small values until it spills, and overwrites it with large ones.
// The largest size has only one node, to keep the test short.
func TestAnExplicitMemoryBoundsTheNode(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "")
	t.Setenv("GOGC", "")
	for _, backend := range []string{"vr", "raft"} {
		for _, size := range []struct{ mebibytes, nodes int }{{32, 3}, {128, 3}, {1024, 1}} {
			t.Run(fmt.Sprintf("%s/%dMiB", backend, size.mebibytes), func(t *testing.T) {
				d := startWithMemory(t, backend, size.mebibytes, size.nodes)
				for _, valueBytes := range []int{100, 10_000} {
					d.valueBytes, d.keys = valueBytes, size.mebibytes<<20/(valueBytes+250)
					if valueBytes == 10_000 {
						d.keys += 10_000 // enough to fill the logs of the smallest size several times
					}
					d.fill(16, 128<<10/(valueBytes+250))
					d.requireBound(size.mebibytes)
				}
				require.EqualValues(t, 1, d.shard(0).GetCounters()["spilled"])
				d.valueBytes, d.keys = txn.ValueBytesMax-1024, txn.TxnBytesMax/txn.ValueBytesMax
				d.fill(1, d.keys)
				if size.mebibytes<<20 >= 4*txn.TxnBytesMax { // the bound does not cover larger transactions
					d.requireBound(size.mebibytes)
				}
			})
		}
	}
}

func startWithMemory(t *testing.T, backend string, mebibytes, nodes int) *diskBench {
	d := &diskBench{loadedFleet{fleet: &fleet{TB: t}}}
	for range nodes {
		d.add("--backend", backend, "--shards", "1", "--memory", fmt.Sprint(mebibytes, "MiB"))
	}
	if nodes == 1 {
		d.start(d.node(0))
	} else {
		d.startTogether()
		d.settle(d.node(0))
	}
	d.clerk = d.dial(clerk.Hooks{})
	return d
}

// requireBound checks the peak resident memory of nodes that each have one shard replica.
func (d *diskBench) requireBound(mebibytes int) {
	for node := range d.List() {
		d.Logf("values of %d bytes: node %d has used %.0f MiB", d.valueBytes, node, d.peakMiB(node))
		require.LessOrEqual(d, d.peakMiB(node), float64(128+2*mebibytes))
	}
}
