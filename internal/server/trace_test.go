package server

import (
	"context"
	"flag"
	"fmt"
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
	"github.com/viewline/viewline/internal/platform"
	"github.com/viewline/viewline/internal/server/config"
	"github.com/viewline/viewline/internal/server/provision"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

var traceCallers = flag.Int("callers", 64, "concurrent transactions of BenchmarkTrace")

// BenchmarkTrace reports the CPU time of a commit with an unused tap and with a subscriber at every node, as the median ratio to a
// cluster without taps. Each iteration runs all variants, in rotating order, on new clusters of one shard with three replicas. A
// second cluster without taps shows the noise. The time is that of the whole process, with the clerk.
func BenchmarkTrace(b *testing.B) {
	for _, backend := range []string{config.BackendVR, config.BackendRaft} {
		b.Run(backend, func(b *testing.B) {
			variants := []string{"baseline", "noise", "unused", "subscribed"}
			ratios := map[string][]float64{}
			for round := 0; b.Loop(); round++ {
				costs := map[string]float64{}
				for i := range variants {
					variant := variants[(round+i)%len(variants)]
					costs[variant] = commitCost(b, backend, variant)
				}
				for _, variant := range variants[1:] {
					ratios[variant+"/baseline"] = append(ratios[variant+"/baseline"], costs[variant]/costs["baseline"])
				}
				ratios["baseline-µs/commit"] = append(ratios["baseline-µs/commit"], costs["baseline"]*1e6)
			}
			for unit, values := range ratios {
				slices.Sort(values)
				b.ReportMetric((values[len(values)/2]+values[(len(values)-1)/2])/2, unit)
			}
			b.ReportMetric(0, "ns/op")
		})
	}
}

// commitCost returns the CPU seconds of one read-modify-write transaction on a new cluster.
func commitCost(b *testing.B, backend, variant string) float64 {
	layout, err := config.LocalLayout(b.TempDir(), 3, 1, 3)
	require.NoError(b, err)
	layout.Backend, layout.Durability = backend, "memory" // the cheapest commit, so the largest ratio
	set, err := provision.Initialise(layout)
	require.NoError(b, err)
	var addresses []string
	for _, file := range set.Nodes {
		cfg, err := config.ReadNodeConfig(file)
		require.NoError(b, err)
		node, err := StartNode(cfg, NodeOptions{withoutTap: variant == "baseline" || variant == "noise"})
		require.NoError(b, err)
		defer func() { require.NoError(b, node.Close()) }()
		addresses = append(addresses, node.Addr())
	}
	require.NoError(b, operator.AwaitHealthy(b.Context(), layout.Groups()))
	connected, err := clerk.Dial(b.Context(), clerk.Options{Coordinators: addresses[:3]})
	require.NoError(b, err)
	defer func() { require.NoError(b, connected.Close()) }()

	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(b.Context())
	defer cancel()
	for _, address := range addresses {
		if variant == "subscribed" {
			running.Go(func() { discardTrace(ctx, b, address) })
		}
	}
	var commits atomic.Int64
	for caller := range *traceCallers {
		running.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				key := fmt.Sprint("key-", caller, "-", i%100)
				err := connected.Update(b.Context(), func(t *clerk.Txn) error {
					if _, err := t.GetMulti(b.Context(), key); err != nil {
						return err
					}
					return t.Put(key, make([]byte, 100))
				})
				assert.NoError(b, err)
				commits.Add(1)
			}
		})
	}
	time.Sleep(2 * time.Second) // the samplers adapt
	before, err := platform.CPUTime()
	require.NoError(b, err)
	commits.Store(0)
	time.Sleep(3 * time.Second)
	after, err := platform.CPUTime()
	require.NoError(b, err)
	return (after - before).Seconds() / float64(commits.Load())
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
