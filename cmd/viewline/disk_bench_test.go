//go:build e2e && linux

package main

import (
	"context"
	"flag"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/verify/workload"
	"github.com/viewline/viewline/manage"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/recipes/queue"
)

var (
	diskKeys  = flag.Int("disk-keys", 20_000_000, "keys of BenchmarkDisk's single node; its clusters have a quarter")
	diskScale = flag.Float64("disk-time", 1, "factor for the durations of BenchmarkDisk")
)

const (
	diskCallers = 64
	diskPairs   = 6
	diskPhase   = 5 * time.Second
)

func scaled(d time.Duration) time.Duration { return time.Duration(*diskScale * float64(d)) }

// diskBench is a cluster with one shard and a memory limit.
type diskBench struct{ loadedFleet }

func newDiskBench(b *testing.B, backend, memory string, nodes, keys, valueBytes int) *diskBench {
	d := &diskBench{loadedFleet{fleet: &fleet{TB: b}, keys: keys, valueBytes: valueBytes}}
	for range nodes {
		d.start(d.add("--backend", backend, "--memory", memory, "--admin", "127.0.0.1:0"))
	}
	if nodes > 1 {
		d.settle(d.node(nodes - 1))
	}
	d.clerk = d.dial(clerk.Hooks{})
	d.fill(4, max(1, 128<<10/valueBytes))
	return d
}

func (d *diskBench) kill(node int) { require.NoError(d, d.node(node).Kill()) }

// rate returns the commits per second of callers that read and write two keys while during runs. Any error, and any
// missing key, fails the benchmark.
func (d *diskBench) rate(skew float64, during func()) float64 {
	const scatter = 2_654_435_761 // a prime, so that hot keys are not neighbors
	driver, began := workload.NewDriver(d.Context()), time.Now()
	options := workload.Options{
		Clients: min(diskCallers, 4<<20/d.valueBytes), Seed: uint64(began.UnixNano()), Timeout: 10 * time.Second,
	}
	commits := d.startCallers(driver, options, func(c *workload.Client) (int, int) {
		zipf, _ := bench.NewZipf(c.Random, uint64(d.keys), skew)
		return int(zipf.Rank()) * scatter % d.keys, int(zipf.Rank()) * scatter % d.keys
	})
	during()
	require.NoError(d, driver.Finish())
	return float64(commits.Load()) / time.Since(began).Seconds()
}

func lasting(d time.Duration) func() { return func() { time.Sleep(scaled(d)) } }

// status returns the status of a node, and of its replica of the shard.
func (d *diskBench) status(node int) (*pb.NodeStatusResponse, *pb.ReplicaStatus) {
	connection, err := grpc.NewClient(d.node(node).Address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(d, err)
	defer connection.Close()
	status, err := pb.NewAdminServiceClient(connection).NodeStatus(d.Context(), &pb.NodeStatusRequest{})
	require.NoError(d, err)
	for _, replica := range status.GetReplicas() {
		if replica.GetGroup() == 1 {
			return status, replica
		}
	}
	return status, nil
}

func (d *diskBench) shard(node int) *pb.ReplicaStatus {
	_, replica := d.status(node)
	return replica
}

// cpu returns the CPU seconds that the nodes have used.
func (d *diskBench) cpu() (total float64) {
	for node := range d.List() {
		status, _ := d.status(node)
		total += status.GetCpuSeconds()
	}
	return total
}

// idleCPU returns cpu once folds and compactions have ended.
func (d *diskBench) idleCPU() float64 {
	for before := 0.0; ; time.Sleep(500 * time.Millisecond) {
		total := d.cpu()
		if total-before < 0.1 {
			return total
		}
		before = total
	}
}

// limitPageCache evicts the node's files from the page cache whenever it has read a tenth of its data, for one phase.
func (d *diskBench) limitPageCache() {
	limit, evictedAt := float64(d.keys*d.valueBytes/10), 0.0
	for end := time.Now().Add(scaled(diskPhase)); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		if read := d.procField(0, "io", "read_bytes"); read-evictedAt > limit {
			evictedAt = read
			d.eachTable(evictFile)
		}
	}
}

func evictFile(file *os.File) { unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED) }

func (d *diskBench) eachTable(visit func(*os.File)) {
	filepath.WalkDir(d.node(0).Directory, func(path string, _ fs.DirEntry, _ error) error {
		if filepath.Ext(path) == ".sst" {
			if file, err := os.Open(path); err == nil { // a compaction may have removed it
				visit(file)
				file.Close()
			}
		}
		return nil
	})
}

// reportRatio runs two loads in turns, and reports the rate of the first as a percentage of the second.
func reportRatio(b *testing.B, name string, loads ...func() float64) {
	rates := alternate(diskPairs, loads...)
	b.ReportMetric(100*mean(rates[0])/mean(rates[1]), "%-"+name)
	b.ReportMetric(mean(rates[0]), "commits/s-"+name)
}

// turn returns one turn of a load. The folds and compactions that it leaves behind count as a part of its time.
func (d *diskBench) turn(skew float64) func() float64 {
	return func() float64 {
		rate, used, seconds := d.rate(skew, lasting(diskPhase)), d.cpu(), scaled(diskPhase).Seconds()
		return rate * seconds / (seconds + (d.idleCPU()-used)/float64(runtime.NumCPU()))
	}
}

// BenchmarkDisk is `make bench-nodes BENCH=Disk`. Each benchmark runs once.
func BenchmarkDisk(b *testing.B) {
	for _, backend := range []string{"vr", "raft"} {
		b.Run(backend+"/node", func(b *testing.B) { benchmarkLargeNode(b, backend) })
		b.Run(backend+"/cluster", func(b *testing.B) { benchmarkLargeCluster(b, backend) })
		b.Run(backend+"/values", func(b *testing.B) { benchmarkLargeValues(b, backend) })
		b.Run(backend+"/queue", func(b *testing.B) { benchmarkSpilledQueue(b, backend) })
	}
}

func benchmarkLargeNode(b *testing.B, backend string) {
	tenth := newDiskBench(b, backend, "256MiB", 1, *diskKeys/10, 128)
	tenthCPU, began := tenth.idleCPU(), time.Now()
	tenth.kill(0)
	d := newDiskBench(b, backend, "256MiB", 1, *diskKeys, 128)
	b.ReportMetric(float64(d.keys)/time.Since(began).Seconds(), "keys/s-loading")
	b.ReportMetric(d.idleCPU()/tenthCPU, "x-CPU-of-a-tenth")
	b.ReportMetric(d.peakMiB(0), "RSS-MiB-loading")
	b.ReportMetric(d.rate(0, lasting(15*time.Minute)), "commits/s")
	b.ReportMetric(d.peakMiB(0), "RSS-MiB")
	b.ReportMetric(float64(d.shard(0).GetCounters()["disk_bytes"]>>20), "disk-MiB")
	var slowest time.Duration
	for range 3 {
		d.kill(0)
		began = time.Now()
		d.start(d.node(0))
		require.NoError(b, d.dial(clerk.Hooks{}).Put(b.Context(), benchKey(0), d.value()))
		slowest = max(slowest, time.Since(began))
		d.rate(0, lasting(diskPhase))
	}
	b.ReportMetric(slowest.Seconds(), "s-after-kill")
	reportRatio(b, "small-page-cache", func() float64 {
		d.eachTable(evictFile)
		return d.rate(0, d.limitPageCache)
	}, func() float64 {
		d.eachTable(func(file *os.File) { file.WriteTo(io.Discard) })
		return d.rate(0, lasting(diskPhase))
	})
}

func benchmarkLargeCluster(b *testing.B, backend string) {
	d, small := newDiskBench(b, backend, "64MiB", 3, *diskKeys/4, 128), newDiskBench(b, backend, "auto", 3, 100_000, 128)
	d.rate(0, lasting(time.Minute)) // until folds overlap the loaded tables
	d.idleCPU()
	reportRatio(b, "uniform", d.turn(0), small.turn(0))
	reportRatio(b, "zipf", d.turn(0.99), small.turn(0.99))
	for node := range small.List() {
		small.kill(node)
	}
	d.measureCatchUp(b)
	d.measureReplacement(b)
}

func (d *diskBench) backup() int {
	if d.shard(2).GetServing() {
		return 1
	}
	return 2
}

// measureCatchUp keeps a backup down for two minutes, at 5,000 puts per second.
func (d *diskBench) measureCatchUp(b *testing.B) {
	node, driver := d.backup(), workload.NewDriver(b.Context())
	d.kill(node)
	var puts atomic.Int64
	began := time.Now()
	driver.Start(func(ctx context.Context, c *workload.Client) error {
		time.Sleep(time.Until(began.Add(time.Duration(puts.Add(1)) * time.Second / 5000)))
		return d.clerk.Put(ctx, benchKey(c.Random.IntN(d.keys)), d.value())
	}, workload.Options{Clerks: []*clerk.Clerk{d.clerk}, Clients: 4 * diskCallers})
	lasting(2 * time.Minute)()
	b.ReportMetric(float64(puts.Load()), "puts-missed")
	restarted := time.Now()
	d.start(d.node(node))
	for ; d.shard(node).GetApplied()+5000 < d.shard(0).GetApplied(); time.Sleep(200 * time.Millisecond) {
		require.Less(b, time.Since(restarted), 10*time.Minute)
	}
	b.ReportMetric(time.Since(restarted).Seconds(), "s-catching-up")
	b.ReportMetric(float64(d.shard(node).GetCounters()["checkpoint_fetches"]), "checkpoints-fetched")
	require.NoError(b, driver.Finish())
}

// measureReplacement compares the rate during replacements with that just before and after each.
func (d *diskBench) measureReplacement(b *testing.B) {
	const rounds = 3
	manager, err := manage.Dial(b.Context(), manage.Options{Coordinators: d.Coordinators()})
	require.NoError(b, err)
	defer manager.Close()
	var ratios, seconds float64
	before := d.rate(0, lasting(4*diskPhase))
	for range rounds {
		began := time.Now()
		during := d.rate(0, func() { d.replaceBackup(manager) })
		seconds += time.Since(began).Seconds()
		after := d.rate(0, lasting(4*diskPhase))
		ratios, before = ratios+2*during/(before+after), after
	}
	b.ReportMetric(seconds/rounds, "s-replacing")
	b.ReportMetric(100*ratios/rounds, "%-replacing")
	b.ReportMetric(max(d.peakMiB(0), d.peakMiB(1), d.peakMiB(2)), "RSS-MiB")
}

// replaceBackup wipes a backup's node, and waits until the planner has replaced its replicas.
func (d *diskBench) replaceBackup(manager *manage.Client) {
	node := d.backup()
	require.NoError(d, d.node(node).Wipe())
	d.start(d.node(node))
	ctx, cancel := context.WithTimeout(d.Context(), 10*time.Minute)
	defer cancel()
	status, err := manager.Wait(ctx, func(s *manage.Status) bool {
		return s.Settled() && len(s.Nodes) == len(d.List()) && s.Node(d.node(node).Node) != nil
	})
	require.NoError(d, err, "%+v", status)
}

func benchmarkLargeValues(b *testing.B, backend string) {
	d, small := newDiskBench(b, backend, "256MiB", 1, 2560, 1<<20), newDiskBench(b, backend, "2GiB", 1, 256, 1<<20)
	reportRatio(b, "uniform", d.turn(0), small.turn(0))
	b.ReportMetric(d.peakMiB(0), "RSS-MiB")
}

// benchmarkSpilledQueue fills a queue beyond the memory and drains it, again and again for ten minutes.
func benchmarkSpilledQueue(b *testing.B, backend string) {
	const items = 50_000
	d := newDiskBench(b, backend, "32MiB", 1, items, 1024)
	q, err := queue.New(d.clerk, "jobs/")
	require.NoError(b, err)
	each := func(step func() error) {
		var callers errgroup.Group
		callers.SetLimit(16)
		for range items {
			callers.Go(step)
		}
		require.NoError(b, callers.Wait())
	}
	var rates, costs []float64
	for end := time.Now().Add(scaled(10 * time.Minute)); len(rates) < 2 || time.Now().Before(end); {
		began, used := time.Now(), d.cpu()
		each(func() error { return q.Add(b.Context(), d.value()) })
		each(func() error { return q.Take(b.Context(), func(*clerk.Txn, []byte) error { return nil }) })
		rates = append(rates, items/time.Since(began).Seconds())
		costs = append(costs, 1e6*(d.cpu()-used)/items)
	}
	b.Logf("items per second in each cycle: %.0f; µs of CPU time per item: %.0f", rates, costs)
	b.ReportMetric(costs[0], "CPU-µs-first")
	b.ReportMetric(costs[len(costs)-1], "CPU-µs-last")
	b.ReportMetric(rates[0], "items/s-first")
	b.ReportMetric(rates[len(rates)-1], "items/s-last")
	b.ReportMetric(d.peakMiB(0), "RSS-MiB")
}
