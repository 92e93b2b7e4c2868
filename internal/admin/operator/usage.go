package operator

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/health/counters"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// cpuInterval is the time over which MeasureUsage averages CPU use.
const cpuInterval = 250 * time.Millisecond

// Usage is a node's version and its use of the machine. A field is zero if it is unknown: older releases, and systems
// other than Linux, report no sizes.
type Usage struct {
	Version       string   `json:"version,omitempty"`
	CPUCores      *float64 `json:"cpu_cores,omitempty"`
	ResidentBytes uint64   `json:"resident_bytes,omitempty"`
	// DiskFreeBytes and DiskTotalBytes describe the file system of its data.
	DiskFreeBytes  uint64 `json:"disk_free_bytes,omitempty"`
	DiskTotalBytes uint64 `json:"disk_total_bytes,omitempty"`
}

// UsageOf returns the usage of a replica's node. The CPU use needs an earlier status, which may be nil.
func UsageOf(r, before *Replica, elapsed time.Duration) Usage {
	node := counters.OfNode(r.NodeCounters)
	usage := Usage{
		Version: r.Version, ResidentBytes: node.ResidentBytes,
		DiskFreeBytes: node.DiskFreeBytes, DiskTotalBytes: node.DiskTotalBytes,
	}
	if before != nil && elapsed > 0 && r.CPUSeconds >= before.CPUSeconds {
		usage.CPUCores = new((r.CPUSeconds - before.CPUSeconds) / elapsed.Seconds())
	}
	return usage
}

// MeasureUsage queries nodes in parallel, and returns their usage by address. It is zero if a node does not respond.
func MeasureUsage(ctx context.Context, addresses []string, dial ...grpc.DialOption) map[string]Usage {
	var (
		wg sync.WaitGroup
		mu sync.Mutex
	)
	usages, slots := map[string]Usage{}, make(chan struct{}, concurrentRequestsMax)
	for _, address := range addresses {
		slots <- struct{}{}
		wg.Go(func() {
			usage := measureNode(ctx, address, dial)
			<-slots
			mu.Lock()
			defer mu.Unlock()
			usages[address] = usage
		})
	}
	wg.Wait()
	return usages
}

func measureNode(ctx context.Context, address string, dial []grpc.DialOption) Usage {
	sample := func() (*Replica, error) {
		// Describing all replicas would add to the CPU time.
		s, err := nodeStatus(ctx, address, &pb.NodeStatusRequest{Groups: []uint32{coordinatorGroup}}, dial)
		return &Replica{Version: s.GetVersion(), NodeCounters: s.GetCounters(), CPUSeconds: s.GetCpuSeconds()}, err
	}
	before, err := sample()
	if err != nil {
		return Usage{}
	}
	began := time.Now()
	if env.Sleep(ctx, env.Machine(), cpuInterval) != nil {
		return UsageOf(before, nil, 0)
	}
	after, err := sample()
	if err != nil {
		return UsageOf(before, nil, 0)
	}
	return UsageOf(after, before, time.Since(began))
}
