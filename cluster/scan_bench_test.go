package cluster_test

import (
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
)

// BenchmarkScanBesideWrites scans a million keys in one View while another client writes to the same range, one key after
// the other. It reports the rate of these writes before and during the scan, the slowest of them, and how much the process, with
// all nodes in it, has grown meanwhile.
func BenchmarkScanBesideWrites(b *testing.B) {
	const objects, part = 1_000_000, 5_000
	c := clustertest.Start(b, cluster.Options{})
	reader, writer := clustertest.Clerk(b, c), clustertest.Clerk(b, c)
	for first := 0; first < objects; first += part {
		require.NoError(b, writer.Update(b.Context(), func(tx *clerk.Txn) error {
			for i := first; i < first+part; i++ {
				if err := tx.Put(fmt.Sprintf("object/%07d", i), make([]byte, 100)); err != nil {
					return err
				}
			}
			return nil
		}))
	}
	runtime.GC()
	var before, now runtime.MemStats
	runtime.ReadMemStats(&before)
	write := func(over *atomic.Bool) (written int, slowest time.Duration) {
		for ; !over.Load(); written++ {
			began := time.Now()
			if err := writer.Put(b.Context(), fmt.Sprintf("object/%07d", written*7919%objects), make([]byte, 100)); err != nil {
				b.Error(err)
				return written, slowest
			}
			slowest = max(slowest, time.Since(began))
		}
		return written, slowest
	}
	const alone = 2 * time.Second
	var rested, over atomic.Bool
	time.AfterFunc(alone, func() { rested.Store(true) })
	writtenAlone, _ := write(&rested)
	written, slowest, done := 0, time.Duration(0), make(chan struct{})
	go func() {
		defer close(done)
		written, slowest = write(&over)
	}()
	for b.Loop() {
		require.NoError(b, reader.View(b.Context(), func(s *clerk.Snapshot) error {
			found := 0
			for _, err := range s.Scan(b.Context(), clerk.Prefix("object/"), clerk.ScanOptions{}) {
				if err != nil {
					return err
				}
				if found++; found == objects/2 {
					runtime.GC()
					runtime.ReadMemStats(&now)
				}
			}
			require.Equal(b, objects, found)
			return nil
		}))
	}
	over.Store(true)
	<-done
	b.ReportMetric(slowest.Seconds()*1000, "ms/slowest-write")
	b.ReportMetric(float64(written)/b.Elapsed().Seconds(), "writes/s")
	b.ReportMetric(float64(writtenAlone)/alone.Seconds(), "writes/s-before")
	b.ReportMetric(float64(int64(now.HeapAlloc)-int64(before.HeapAlloc))/(1<<20), "MiB/grown")
}
