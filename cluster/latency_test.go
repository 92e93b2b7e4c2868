package cluster_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// With 32 writers on one key, the queue histogram has the waits that the writers experience. Neither those waits nor an
// idle watch count as request latency.
func TestHistogramsOfAHotKey(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for _, backend := range []string{"vr", "raft"} {
		testutil.RunVirtual(t, backend, func(t *testing.T) {
			const writers, rounds, think = 32, 2, 100 * time.Millisecond
			c := startOn(t, backend, cluster.Options{Admin: true, Coordinators: 1, Shards: 1})
			connected := clustertest.Clerk(t, c)
			put(t, connected, "hot", "0")
			go func() {
				for range connected.Watch(t.Context(), 0, clerk.WatchOptions{}, clerk.Range{From: "idle"}) {
					continue
				}
			}()
			var running sync.WaitGroup
			var waited atomic.Int64
			write := func(tx *clerk.Txn) error {
				began := time.Now()
				if _, err := tx.Get(t.Context(), "hot"); err != nil {
					return err
				}
				waited.Add(int64(time.Since(began)))
				time.Sleep(think)
				return tx.Put("hot", []byte(time.Now().String()))
			}
			for range writers {
				time.Sleep(time.Millisecond) // they arrive in the order of their priorities, so none is retried
				running.Go(func() {
					for range rounds {
						assert.NoError(t, connected.Update(t.Context(), write))
					}
				})
			}
			running.Wait()

			all := scrape(t, c)
			count, seconds := all.histogramTotals("viewline_node_queue_wait_seconds")
			require.EqualValues(t, writers*rounds-1, count)
			require.InEpsilon(t, time.Duration(waited.Load()).Seconds(), seconds, 0.01)
			require.Greater(t, seconds/float64(count), 2.0)
			count, seconds = all.histogramTotals("viewline_node_request_duration_seconds")
			require.Greater(t, count, uint64(2*writers*rounds))
			require.Less(t, seconds, 0.5)
		})
	}
}

func (s scraped) histogramTotals(name string) (count uint64, sum float64) {
	for _, m := range s.families[name].GetMetric() {
		count, sum = count+m.GetHistogram().GetSampleCount(), sum+m.GetHistogram().GetSampleSum()
	}
	return count, sum
}

// One key gets twice as many calls as it can serve before their deadlines.
func TestRefusedCallsAreCounted(t *testing.T) {
	for _, backend := range []string{"vr", "raft"} {
		testutil.RunVirtual(t, backend, func(t *testing.T) {
			c := startOn(t, backend, cluster.Options{Admin: true, Coordinators: 1, Shards: 1, Replicas: 1})
			connected := clustertest.Clerk(t, c)
			put(t, connected, "hot", "0")
			var running sync.WaitGroup
			var refused atomic.Int64
			for range 80 {
				time.Sleep(10 * time.Millisecond)
				running.Go(func() {
					ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
					defer cancel()
					err := connected.Update(ctx, func(tx *clerk.Txn) error {
						if _, err := tx.AddWithin(ctx, "hot", 1, 0, 1000); err != nil {
							return err
						}
						time.Sleep(20 * time.Millisecond)
						return nil
					})
					if errors.Is(err, clerk.ErrOverloaded) {
						refused.Add(1)
					}
				})
			}
			running.Wait()
			put(t, connected, "hot", "0") // it reports the last refusals

			require.Positive(t, refused.Load())
			series := scrape(t, c).families["viewline_shard_calls_refused_total"].GetMetric()
			require.Len(t, series, 1)
			require.EqualValues(t, refused.Load(), series[0].GetCounter().GetValue())
		})
	}
}
