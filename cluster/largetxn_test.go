package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/parts/health/counters"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// largeBatch is a transaction over a number of directories. It lists the 25 files of each, and reads and rewrites 5.
// With txn.TxnScansMax directories it has the most keys, scans and scanned keys, and 15.7 MiB.
type largeBatch int

const (
	filesPerDirectory = txn.TxnScannedKeysMax / txn.TxnScansMax
	filesPerWrite     = txn.TxnScannedKeysMax / txn.TxnKeysMax
)

func fileKey(i int) string {
	return fmt.Sprintf("d%05d/%02d", i/filesPerDirectory, i%filesPerDirectory)
}

// writeFiles calls write for the first files, in transactions that any log format allows.
func writeFiles(t testing.TB, c *clerk.Clerk, count int, write func(tx *clerk.Txn, i int) error) {
	for first := 0; first < count; first += txn.KeysMax {
		require.NoError(t, c.Update(t.Context(), func(tx *clerk.Txn) (err error) {
			for i := first; i < min(first+txn.KeysMax, count) && err == nil; i++ {
				err = write(tx, i)
			}
			return err
		}))
	}
}

func countFiles(ctx context.Context, tx *clerk.Txn, prefix string, want int) error {
	found := 0
	for _, err := range tx.Scan(ctx, clerk.Prefix(prefix), clerk.ScanOptions{}) {
		if err != nil {
			return err
		}
		found++
	}
	if found != want {
		return fmt.Errorf("%s has %d files instead of %d", prefix, found, want)
	}
	return nil
}

func (b largeBatch) load(t testing.TB, c *clerk.Clerk) {
	writeFiles(t, c, int(b)*filesPerDirectory, func(tx *clerk.Txn, i int) error { return tx.Put(fileKey(i), nil) })
}

func (b largeBatch) run(ctx context.Context, tx *clerk.Txn) error {
	var written []string
	for i := 0; i < int(b)*filesPerDirectory; i += filesPerWrite {
		written = append(written, fileKey(i))
	}
	_, err := tx.GetMulti(ctx, written...)
	value := make([]byte, 308)
	for oids := range slices.Chunk(written, filesPerDirectory/filesPerWrite) {
		if err != nil {
			break
		}
		err = countFiles(ctx, tx, oids[0][:len("d00000/")], filesPerDirectory)
		for _, oid := range oids {
			err = errors.Join(err, tx.Put(oid, value))
		}
	}
	return err
}

func (b largeBatch) commit(ctx context.Context, c *clerk.Clerk) error {
	return c.Update(ctx, func(tx *clerk.Txn) error { return b.run(ctx, tx) })
}

// loadLargestBatch loads the files into shard 1. With spill, it sets the lowest memory limit, which they exceed.
func loadLargestBatch(t testing.TB, c *cluster.Cluster, spill bool) *clerk.Clerk {
	for replica := uint32(1); spill && replica <= 3; replica++ {
		setMemory(t, c, 1, replica, `"32MiB"`)
		require.NoError(t, c.AwaitHealthy(t.Context()))
	}
	connected := clustertest.Clerk(t, c)
	largeBatch(txn.TxnScansMax).load(t, connected)
	awaitMemoryLimit(t, c, spill)
	return connected
}

func awaitMemoryLimit(t testing.TB, c *cluster.Cluster, spilled bool) {
	testutil.Eventually(t, "replicas within their memory limit", func() bool {
		time.Sleep(200 * time.Millisecond)
		return !slices.ContainsFunc(c.Survey(t.Context()), func(r cluster.Replica) bool {
			shard := counters.OfShard(r.Counters)
			return r.Group == 1 && (shard.Spilled != spilled || (spilled && shard.MemoryBytes > shard.MemoryMaxBytes))
		})
	})
}

func viewOfShard(t testing.TB, c *cluster.Cluster) (view uint64) {
	for _, r := range c.Survey(t.Context()) {
		if r.Group == 1 {
			view = max(view, r.View)
		}
	}
	return view
}

func TestTransactionAtAllLimits(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for _, spill := range []bool{false, true} {
		t.Run(fmt.Sprint("spilled=", spill), func(t *testing.T) {
			onBackends(t, func(t *testing.T, backend string) {
				c := startOn(t, backend, cluster.Options{Coordinators: 1, Shards: 1})
				connected := loadLargestBatch(t, c, spill)
				view := viewOfShard(t, c)
				require.NoError(t, largeBatch(txn.TxnScansMax).commit(within(t), connected))
				awaitMemoryLimit(t, c, spill)
				require.Equal(t, view, viewOfShard(t, c))

				primary, err := c.Primary(within(t), 1)
				require.NoError(t, err)
				require.NoError(t, c.Kill(1, primary))
				requireValue(t, connected, fileKey(txn.TxnScannedKeysMax-filesPerWrite), string(make([]byte, 308)))
			})
		})
	}
}

// It is not parallel, because it counts the allocations of the process.
func TestAllocationsOfATransactionAreLinear(t *testing.T) {
	testutil.SkipUnlessFull(t)
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, cluster.Options{Coordinators: 1, Shards: 2, Replicas: 1})
		connected := loadLargestBatch(t, c, false)
		var stats [3]runtime.MemStats
		runtime.ReadMemStats(&stats[0])
		for i, batch := range []largeBatch{txn.TxnScansMax / 10, txn.TxnScansMax} {
			require.NoError(t, batch.commit(within(t), connected))
			time.Sleep(time.Second) // the shards install the writes
			runtime.ReadMemStats(&stats[i+1])
		}
		require.Less(t, stats[2].Mallocs-stats[1].Mallocs, 15*(stats[1].Mallocs-stats[0].Mallocs))
		require.Less(t, stats[2].TotalAlloc-stats[1].TotalAlloc, 15*(stats[1].TotalAlloc-stats[0].TotalAlloc))
	})
}

// The remaining keys are spread among the deleted ones, so validation cannot skip those, and has to pause.
func TestUpdateOverAMillionDeletedKeys(t *testing.T) {
	testutil.SkipUnlessFull(t)
	inVirtualTime(t, func(t *testing.T) {
		c := clustertest.Clerk(t, startCluster(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1}))
		writeFiles(t, c, 1_200_000, func(tx *clerk.Txn, i int) error {
			if i%6 == 0 {
				return tx.Put(fileKey(i), nil)
			}
			return tx.Delete(fileKey(i))
		})
		for _, writes := range []bool{false, true} {
			tx := c.Begin()
			require.NoError(t, countFiles(within(t), tx, "d", 200_000))
			if writes {
				require.NoError(t, tx.Put(fileKey(1), nil))
			}
			_, err := tx.Commit(within(t))
			require.NoError(t, err)
		}
	})
}

// BenchmarkLargeTransaction runs a largeBatch at a tenth of the limits and at the limits. The pause is the longest Put
// of another clerk on the same shard.
//
//	go test ./cluster -run '^$' -bench LargeTransaction -benchtime 1x
func BenchmarkLargeTransaction(b *testing.B) {
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		for _, spill := range []bool{false, true} {
			b.Run(fmt.Sprint(backend, "/spilled=", spill), func(b *testing.B) {
				c := clustertest.Start(b, cluster.Options{Coordinators: 1, Shards: 1, Backend: backend})
				connected := loadLargestBatch(b, c, spill)
				for _, batch := range []largeBatch{txn.TxnScansMax / 10, txn.TxnScansMax} {
					b.Run(fmt.Sprint("scans=", batch), func(b *testing.B) { batch.measure(b, c, connected) })
				}
			})
		}
	}
}

func (b largeBatch) measure(bench *testing.B, c *cluster.Cluster, connected *clerk.Clerk) {
	other := clustertest.Clerk(bench, c)
	require.NoError(bench, other.Put(bench.Context(), "other", nil))
	view := viewOfShard(bench, c)
	var pause time.Duration
	var done atomic.Bool
	var putErr, err error
	var putter sync.WaitGroup
	putter.Go(func() {
		for ; !done.Load() && putErr == nil; time.Sleep(5 * time.Millisecond) {
			began := time.Now()
			putErr = other.Put(bench.Context(), "other", nil)
			pause = max(pause, time.Since(began))
		}
	})
	bench.ReportAllocs()
	runs := 0
	for bench.Loop() {
		err = errors.Join(err, connected.Update(bench.Context(), func(tx *clerk.Txn) error {
			runs++
			return b.run(bench.Context(), tx)
		}))
	}
	time.Sleep(300 * time.Millisecond) // the backups apply it later
	done.Store(true)
	putter.Wait()
	require.NoError(bench, errors.Join(err, putErr))
	bench.ReportMetric(float64(pause.Milliseconds()), "pause-ms")
	bench.ReportMetric(float64(runs)/float64(bench.N), "runs/op")
	bench.ReportMetric(float64(viewOfShard(bench, c)-view), "failovers")
}
