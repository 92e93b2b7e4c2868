package server

import (
	"context"
	"flag"
	"fmt"
	"math"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/operator"
	"github.com/viewline/viewline/internal/server/config"
	"github.com/viewline/viewline/internal/server/provision"
	"github.com/viewline/viewline/internal/sys/platform"
	"github.com/viewline/viewline/internal/trace"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

var traceCallers = flag.Int("callers", 64, "concurrent transactions of BenchmarkTrace")

// BenchmarkTrace reports the CPU time and the allocated bytes of a commit with an unused tap, and with a subscriber at every node,
// against a cluster without taps. Each iteration starts both clusters, of one shard with three replicas, and alternates the load
// between them. The costs are those of the whole process, with the clerk. There are no checkpoints and no garbage collection during
// a measurement, because each costs more than the differences.
func BenchmarkTrace(b *testing.B) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	for _, backend := range []string{config.BackendVR, config.BackendRaft} {
		b.Run(backend, func(b *testing.B) {
			results := map[string][]float64{}
			for b.Loop() {
				for unit, value := range compareTracing(b, backend) {
					results[unit] = append(results[unit], value)
				}
			}
			for unit, values := range results {
				var mean, variance float64
				for _, value := range values {
					mean += value / float64(len(values))
				}
				for _, value := range values {
					variance += (value - mean) * (value - mean) / float64(max(len(values)-1, 1))
				}
				b.ReportMetric(mean, unit)
				b.ReportMetric(math.Sqrt(variance/float64(len(values))), "±"+unit)
			}
			b.ReportMetric(0, "ns/op")
		})
	}
}

// tracedCluster is a cluster of BenchmarkTrace.
type tracedCluster struct {
	addresses []string
	clerk     *clerk.Clerk
	closers   []func() error
}

func startTracedCluster(
	b *testing.B, backend string, options NodeOptions, edits ...func(*config.NodeConfig),
) *tracedCluster {
	layout, err := config.LocalLayout(b.TempDir(), 3, 1, 3)
	require.NoError(b, err)
	layout.Backend, layout.Durability = backend, "memory" // the cheapest commit, so the largest ratio
	set, err := provision.Initialise(layout)
	require.NoError(b, err)
	c := &tracedCluster{}
	options.Tuning.CheckpointEvery = 1 << 30
	for _, file := range set.Nodes {
		cfg, err := config.ReadNodeConfig(file)
		require.NoError(b, err)
		for _, edit := range edits {
			edit(cfg)
		}
		node, err := StartNode(cfg, options)
		require.NoError(b, err)
		c.addresses, c.closers = append(c.addresses, node.Addr()), append(c.closers, node.Close)
	}
	require.NoError(b, operator.AwaitHealthy(b.Context(), layout.Groups()))
	c.clerk, err = clerk.Dial(b.Context(), clerk.Options{Coordinators: c.addresses[:3]})
	require.NoError(b, err)
	c.closers = append(c.closers, c.clerk.Close)
	return c
}

func (c *tracedCluster) close(b *testing.B) {
	for _, end := range slices.Backward(c.closers) {
		require.NoError(b, end())
	}
}

// commitCosts are totals over several periods of load.
type commitCosts struct{ seconds, bytes, commits float64 }

// load runs read-modify-write transactions until end, and adds their costs.
func (c *tracedCluster) load(b *testing.B, end time.Time, costs *commitCosts) {
	measure := func(sign float64) {
		cpu, err := platform.CPUTime()
		require.NoError(b, err)
		sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
		metrics.Read(sample)
		costs.seconds, costs.bytes = costs.seconds+sign*cpu.Seconds(), costs.bytes+sign*float64(sample[0].Value.Uint64())
	}
	var running sync.WaitGroup
	var commits atomic.Int64
	measure(-1)
	for caller := range *traceCallers {
		running.Go(func() {
			for i := 0; time.Now().Before(end); i++ {
				key := fmt.Sprint("key-", caller, "-", i%100)
				assert.NoError(b, c.clerk.Update(b.Context(), func(t *clerk.Txn) error {
					if _, err := t.GetMulti(b.Context(), key); err != nil {
						return err
					}
					return t.Put(key, make([]byte, 100))
				}))
				commits.Add(1)
			}
		})
	}
	running.Wait()
	measure(1)
	costs.commits += float64(commits.Load())
}

// compareTracing returns the results of one iteration, by unit.
func compareTracing(b *testing.B, backend string) map[string]float64 {
	plain, tapped := startTracedCluster(b, backend, NodeOptions{withoutTap: true}), startTracedCluster(b, backend, NodeOptions{})
	defer plain.close(b)
	defer tapped.close(b)
	results := map[string]float64{}
	compare := func(variant string, rounds int) {
		const period = 2 * trace.BatchInterval
		var baseline, traced commitCosts
		runtime.GC()
		end := time.Now().Truncate(period).Add(period + period/10) // just after a batch of events was sent
		for range rounds {
			for _, c := range []*tracedCluster{plain, tapped, tapped, plain} { // this order cancels a drift
				end = end.Add(period)
				c.load(b, end, map[*tracedCluster]*commitCosts{plain: &baseline, tapped: &traced}[c])
			}
		}
		if scale := baseline.commits / traced.commits; variant != "" {
			results["%-more-CPU-"+variant] = 100 * (traced.seconds/baseline.seconds*scale - 1)
			results["%-more-bytes-"+variant] = 100 * (traced.bytes/baseline.bytes*scale - 1)
			results["µs/commit"] = baseline.seconds / baseline.commits * 1e6
		}
	}
	compare("", 1)
	compare("unused", 8)
	ctx, cancel := context.WithCancel(b.Context())
	var subscribers sync.WaitGroup
	defer subscribers.Wait()
	defer cancel()
	for _, address := range tapped.addresses {
		subscribers.Go(func() { discardTrace(ctx, b, address) })
	}
	compare("", 3) // the samplers adapt
	compare("subscribed", 8)
	return results
}

// discardTrace reads a node's events without decoding them, which is the subscriber's cost.
func discardTrace(ctx context.Context, b *testing.B, address string) {
	connection, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	if !assert.NoError(b, err) {
		return
	}
	defer connection.Close()
	stream, err := pb.NewAdminServiceClient(connection).Trace(ctx, &pb.TraceRequest{})
	for err == nil {
		_, err = stream.Recv()
	}
	assert.Error(b, ctx.Err(), "the stream ended early: %v", err)
}
