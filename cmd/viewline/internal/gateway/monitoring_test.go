package gateway

import (
	"context"
	"io"
	"net"
	"net/http"
	"regexp"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/cmd/viewline/internal/console/live"
	"github.com/viewline/viewline/internal/parts/trace"
)

// sumMetric returns the sum of all series of a metric.
func sumMetric(t *testing.T, c *cluster.Cluster, name string) (sum float64) {
	dial := func(ctx context.Context, _, to string) (net.Conn, error) { return c.Network().Dial(ctx, "", to) }
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: dial}}
	sample := regexp.MustCompile(`(?m)^` + name + `(?:\{.*\})? (\S+)$`)
	for _, address := range c.AdminAddrs() {
		r, err := client.Get("http://" + address + "/metrics")
		require.NoError(t, err)
		text, err := io.ReadAll(r.Body)
		require.NoError(t, err)
		require.NoError(t, r.Body.Close())
		for _, match := range sample.FindAllStringSubmatch(string(text), -1) {
			value, err := strconv.ParseFloat(match[1], 64)
			require.NoError(t, err)
			sum += value
		}
	}
	return sum
}

func TestTurnsAppearInTheMetricsAndTheConsole(t *testing.T) {
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		options := cluster.Options{Backend: backend, Admin: true, Coordinators: 1, Shards: 1, Replicas: 1}
		t.Run(backend, func(t *testing.T) { clustertest.Run(t, options, testTurnsAppear) })
	}
}

func testTurnsAppear(t *testing.T, c *cluster.Cluster) {
	f := serve(t, c, Options{Clerk: c.ClerkOptions()})
	console, err := live.Open(t.Context(), live.Options{Groups: c.Groups, Dial: c.DialOptions()})
	require.NoError(t, err)
	defer func() { require.NoError(t, console.Close()) }()

	var refused atomic.Int64
	var callers sync.WaitGroup
	for range 20 { // they find the key cold, so they conflict first
		callers.Go(func() {
			if f.incrementWithin(300*time.Millisecond, 20*time.Millisecond, "hot").status == http.StatusTooManyRequests {
				refused.Add(1)
			}
		})
	}
	callers.Wait()
	f.put("hot", "0") // it reports the last refusals

	require.Positive(t, refused.Load())
	require.EqualValues(t, refused.Load(), sumMetric(t, c, "viewline_shard_calls_refused_total"))
	require.Positive(t, sumMetric(t, c, "viewline_txn_refused_total"))
	require.Positive(t, sumMetric(t, c, "viewline_node_queue_wait_seconds_count"))

	ctx, cancel := context.WithTimeout(t.Context(), 6*time.Second) // until the next poll of the hot keys
	defer cancel()
	var total live.Point
	for update, err := range console.Subscribe(ctx, trace.Filter{}) {
		require.NoError(t, err)
		for _, point := range update.Series {
			total.Refused += point.Refused
			total.Aborts += point.Aborts
			total.MeanWaitMicros += point.MeanWaitMicros
		}
	}
	require.InEpsilon(t, refused.Load(), total.Refused, 0.05)
	require.Positive(t, total.Aborts)
	require.Positive(t, total.MeanWaitMicros)
	require.NotEmpty(t, console.Summary().HotKeys)
}
