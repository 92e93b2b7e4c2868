package server

import (
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/server/config"
	"github.com/viewline/viewline/internal/server/metrics"
	"github.com/viewline/viewline/internal/sys/platform"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// BenchmarkHistograms reports the CPU time of a transaction's observations as a share of that of the transaction. It
// measures them separately, because the difference between two loaded clusters is smaller than their noise.
func BenchmarkHistograms(b *testing.B) {
	for _, backend := range []string{config.BackendVR, config.BackendRaft} {
		b.Run(backend, func(b *testing.B) {
			withAdmin := func(cfg *config.NodeConfig) { cfg.Admin = "127.0.0.1:0" }
			c := startTracedCluster(b, backend, NodeOptions{}, withAdmin)
			defer c.close(b)
			var whole, observing commitCosts
			for b.Loop() {
				c.load(b, time.Now().Add(time.Second), &whole)
				runtime.GC()
				observeCommits(b, &observing)
			}
			commit, histograms := whole.seconds/whole.commits, observing.seconds/observing.commits
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(1e9*commit, "CPU-ns/commit")
			b.ReportMetric(1e9*histograms, "histogram-ns/commit")
			b.ReportMetric(100*histograms/commit, "percent")
		})
	}
}

// observeCommits records the requests of read-modify-write transactions, and adds the costs. It overstates them: clerks
// share requests for timestamps, and here two threads do nothing but contend for the histograms.
func observeCommits(b *testing.B, costs *commitCosts) {
	const threads, commits = 2, 100_000
	latencies, received, response := metrics.NewLatencies(), time.Now(), &pb.Response{}
	requests := []*pb.Request{
		{Body: &pb.Request_Read{}}, {Body: &pb.Request_Timestamps{}}, {Body: &pb.Request_CommitOnePhase{}},
	}
	before, err := platform.CPUTime()
	require.NoError(b, err)
	var running sync.WaitGroup
	for range threads {
		running.Go(func() {
			for range commits {
				for _, request := range requests {
					now := time.Now() // as a node does; time.Since is cheaper
					latencies.RequestObserver(request)(response, now.Sub(received))
				}
			}
		})
	}
	running.Wait()
	after, err := platform.CPUTime()
	require.NoError(b, err)
	costs.seconds, costs.commits = costs.seconds+(after-before).Seconds(), costs.commits+threads*commits
}
