package backup

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/verify/process"
)

var benchObjects = flag.Int("backup-objects", 1_000_000, "how many accounts BenchmarkBackup saves")

const (
	benchCallers = 64
	// benchAlone is how long the callers are measured without a backup. In that time, as during one, the replicas write checkpoints.
	benchAlone = 30 * time.Second
	// benchSettles is the warm-up time before that. Shards keep old versions for two minutes, and have less work until
	// the first ones are garbage-collected.
	benchSettles = 150 * time.Second
)

// processes starts a cluster of processes, and returns a clerk.
func processes(b *testing.B, binary string, layout *cluster.Layout) (*process.Cluster, *clerk.Clerk) {
	b.Helper()
	c, err := process.Start(b.Context(), process.Options{Binary: binary, Layout: layout})
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, c.Close()) })
	connected, err := clerk.Dial(b.Context(), clerk.Options{Coordinators: c.Coordinators()})
	require.NoError(b, err)
	b.Cleanup(func() { _ = connected.Close() })
	return c, connected
}

// move transfers money between random accounts until ctx ends, and counts the transfers.
func move(ctx context.Context, c *clerk.Clerk, moved *atomic.Int64) {
	for ctx.Err() == nil {
		from, to := fmt.Sprintf("account/%07d", rand.IntN(*benchObjects)), fmt.Sprintf("account/%07d", rand.IntN(*benchObjects))
		err := c.Update(ctx, func(tx *clerk.Txn) error {
			values, err := tx.GetMulti(ctx, from, to)
			if err != nil || from == to {
				return err
			}
			left, _ := strconv.Atoi(string(values[0].Bytes))
			right, _ := strconv.Atoi(string(values[1].Bytes))
			return errors.Join(tx.Put(from, []byte(strconv.Itoa(left-1))), tx.Put(to, []byte(strconv.Itoa(right+1))))
		})
		if err == nil {
			moved.Add(1)
		}
	}
}

func total(b *testing.B, c *clerk.Clerk) (sum int) {
	b.Helper()
	require.NoError(b, scan(b.Context(), c, clerk.Prefix("account/"), false, func(object clerk.Object) error {
		n, err := strconv.Atoi(string(object.Value))
		sum += n
		return err
	}))
	return sum
}

// viewline runs a command, and returns its duration and its peak memory in MiB.
func viewline(b *testing.B, binary string, coordinators []string, arguments ...string) (took time.Duration, memory float64) {
	b.Helper()
	began := time.Now()
	command := exec.Command(binary, append(arguments, "--coordinators", strings.Join(coordinators, ","))...)
	text, err := command.CombinedOutput()
	require.NoError(b, err, string(text))
	b.Logf("%s", text)
	usage, ok := command.ProcessState.SysUsage().(*syscall.Rusage)
	require.True(b, ok)
	return time.Since(began), float64(usage.Maxrss) / 1024
}

// cpuSeconds returns the CPU time that the nodes, the callers and the commands have used.
func cpuSeconds(b *testing.B, c *process.Cluster) (seconds float64) {
	b.Helper()
	for _, replica := range operator.OnePerProcess(c.Survey(b.Context())) {
		require.Empty(b, replica.Error)
		seconds += replica.CPUSeconds
	}
	for _, whose := range []int{syscall.RUSAGE_SELF, syscall.RUSAGE_CHILDREN} {
		var usage syscall.Rusage
		require.NoError(b, syscall.Getrusage(whose, &usage))
		seconds += float64(usage.Utime.Nano()+usage.Stime.Nano()) / 1e9
	}
	return seconds
}

// BenchmarkBackup backs up a million accounts while 64 callers transfer money between them, and restores them from two
// shards on Viewstamped Replication into five on Raft. It reports the fraction of their throughput that the callers
// keep, and the memory of both commands. It also estimates that fraction from the CPU time per transfer, which is more
// reliable when other programs disturb the throughput. Throughput varies from one half minute to the next, so a single
// backup is not conclusive:
//
//	go test ./internal/admin/backup -run NONE -bench Backup -benchtime 4x -timeout 30m
func BenchmarkBackup(b *testing.B) {
	directory := b.TempDir()
	binary, place := filepath.Join(directory, "viewline"), filepath.Join(directory, "backups")
	text, err := exec.Command("go", "build", "-o", binary, "../../../cmd/viewline").CombinedOutput()
	require.NoError(b, err, string(text))
	layout, err := cluster.LocalLayout(filepath.Join(directory, "source"), 3, 2, 3)
	require.NoError(b, err)
	source, connected := processes(b, binary, layout)
	for first := 0; first < *benchObjects; first += 5000 {
		require.NoError(b, connected.Update(b.Context(), func(tx *clerk.Txn) (err error) {
			for i := first; i < min(first+5000, *benchObjects); i++ {
				err = errors.Join(err, tx.Put(fmt.Sprintf("account/%07d", i), []byte("100")))
			}
			return err
		}))
	}
	ctx, cancel := context.WithCancel(b.Context())
	defer cancel()
	var moved atomic.Int64
	var callers sync.WaitGroup
	for range benchCallers {
		callers.Go(func() { move(ctx, connected, &moved) })
	}
	rate := func(during func()) (perSecond, perCPU float64) {
		before, began, used := moved.Load(), time.Now(), cpuSeconds(b, source)
		during()
		count := float64(moved.Load() - before)
		return count / time.Since(began).Seconds(), count / (cpuSeconds(b, source) - used)
	}
	alone := func() { time.Sleep(benchAlone) }
	time.Sleep(benchSettles)
	without, withoutCPU := rate(alone)
	b.Logf("moves in a second: %.0f before", without)
	var during, duringCPU, took, memory float64
	for b.Loop() {
		with, withCPU := rate(func() {
			elapsed, most := viewline(b, binary, source.Coordinators(), "backup", place)
			took, memory = took+elapsed.Seconds(), max(memory, most)
		})
		after, afterCPU := rate(alone)
		b.Logf("moves in a second: %.0f during the backup, %.0f after it", with, after)
		during, duringCPU, without, withoutCPU = during+with, duringCPU+withCPU, without+after, withoutCPU+afterCPU
	}
	backups := float64(b.N)
	b.ReportMetric(during/backups, "moves/s-during")
	b.ReportMetric(without/(backups+1), "moves/s-without")
	b.ReportMetric(100*during/backups/(without/(backups+1)), "%-of-moves")
	b.ReportMetric(100*duringCPU/backups/(withoutCPU/(backups+1)), "%-by-CPU")
	b.ReportMetric(took/backups, "s/backup")
	b.ReportMetric(memory, "MiB/backup")
	cancel()
	callers.Wait()
	require.NoError(b, source.Close())
	require.NoError(b, os.RemoveAll(layout.Directory))

	layout, err = cluster.LocalLayout(filepath.Join(directory, "target"), 1, 5, 3)
	require.NoError(b, err)
	layout.Backend, layout.ForRestore = cluster.BackendRaft, true
	restored, into := processes(b, binary, layout)
	elapsed, most := viewline(b, binary, restored.Coordinators(), "restore", place)
	b.ReportMetric(elapsed.Seconds(), "s/restore")
	b.ReportMetric(most, "MiB/restore")
	require.Equal(b, 100**benchObjects, total(b, into))
}
