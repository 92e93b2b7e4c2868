//go:build e2e

package queue_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/base/sys/proc"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/recipes/queue"
)

// workerVariable has the coordinators' addresses in a process that only works, until it is killed.
const workerVariable = "VIEWLINE_TEST_QUEUE_WORKER"

// TestWorkerProcess is the child process of TestFaults.
func TestWorkerProcess(t *testing.T) {
	coordinators := os.Getenv(workerVariable)
	if coordinators == "" {
		t.Skip("runs only as a child process")
	}
	t.Fatal(workUntilKilled(strings.Split(coordinators, ",")))
}

func workUntilKilled(coordinators []string) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	c, err := clerk.Dial(ctx, clerk.Options{Coordinators: coordinators})
	if err != nil {
		return err
	}
	q, err := queue.New(c, "faults/")
	if err != nil {
		return err
	}
	failed := make(chan error)
	for range 4 {
		go func() {
			for {
				if err := q.Take(ctx, markDone(ctx)); err != nil {
					failed <- err
				}
			}
		}()
	}
	return <-failed
}

// startWorker starts a worker process. The returned function kills it, and checks that it had not failed.
func startWorker(t *testing.T, c *cluster.Cluster) (kill func()) {
	command := exec.Command(os.Args[0], "-test.run=^TestWorkerProcess$")
	command.Env = append(os.Environ(), workerVariable+"="+strings.Join(c.Endpoints(), ","))
	var output strings.Builder
	command.Stdout, command.Stderr = &output, &output
	worker, err := proc.Start(command, proc.Options{})
	require.NoError(t, err)
	return func() {
		require.NoError(t, worker.Close())
		require.Empty(t, output.String())
	}
}

// Workers and primaries are killed while producers add items. Each item is processed exactly once.
func TestFaults(t *testing.T) {
	c := clustertest.Start(t, cluster.Options{Coordinators: 1})
	ctx, connected := within(t), clustertest.Clerk(t, c)
	q, stop, added := open(t, connected, "faults/"), make(chan struct{}), make(chan int)
	go func() {
		for items := 0; ; items++ {
			select {
			case <-stop:
				added <- items
				return
			default:
				assert.NoError(t, q.Add(ctx, fmt.Append(nil, items)))
			}
		}
	}()
	kill := startWorker(t, c)
	for round := range 4 {
		other := startWorker(t, c)
		require.NoError(t, q.Take(ctx, markDone(ctx)))
		shard := uint32(1 + round%2)
		primary, err := c.Primary(ctx, shard)
		require.NoError(t, err)
		require.NoError(t, c.Kill(shard, primary))
		require.NoError(t, q.Take(ctx, markDone(ctx)))
		kill()
		kill = other
		require.NoError(t, c.Restart(shard, primary))
		require.NoError(t, c.AwaitHealthy(ctx))
	}
	close(stop)
	items := <-added
	testutil.Within(t, func() bool {
		left, err := q.Len(ctx)
		return assert.NoError(t, err) && left == 0
	}, 30*time.Second, 10*time.Millisecond)
	kill()
	requireDone(t, connected, items)
}
