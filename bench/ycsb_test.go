package bench_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
)

// TestYCSBOperations: a run has exactly operationcount operations, an update does not read, a read-modify-write does, and each
// insert makes a new record.
func TestYCSBOperations(t *testing.T) {
	const records, operations = 10, 150
	for proportion, want := range map[string]struct{ reads, records int }{
		"updateproportion":          {0, records},
		"readmodifywriteproportion": {operations, records},
		"insertproportion":          {0, records + operations},
	} {
		t.Run(proportion, func(t *testing.T) {
			clustertest.Run(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1}, func(t *testing.T, c *cluster.Cluster) {
				var mu sync.Mutex
				reads, writes := 0, 0
				target := bench.Target{
					Meter: func(context.Context) (bench.Cost, error) { time.Sleep(20 * time.Millisecond); return bench.Cost{}, nil },
					Dial: func(ctx context.Context, hooks clerk.Hooks) (*clerk.Clerk, error) {
						options := c.ClerkOptions()
						options.Hooks = hooks
						if hooks.Committed != nil {
							options.Hooks.Committed = func(committed clerk.Committed) {
								hooks.Committed(committed)
								mu.Lock()
								defer mu.Unlock()
								reads, writes = reads+len(committed.Reads), writes+len(committed.Writes)
							}
						}
						return clerk.Dial(ctx, options)
					},
				}
				workload, err := bench.ParseYCSB(strings.NewReader("recordcount=10\nreadproportion=0\nupdateproportion=0\n" + proportion + "=1"))
				require.NoError(t, err)
				options := bench.Options{Kind: bench.RunYCSB, YCSB: &workload, Operations: operations, Callers: 4, Duration: time.Hour}
				result, err := bench.Run(t.Context(), target, options)
				require.NoError(t, err)
				require.EqualValues(t, operations, result.Commits)
				require.Less(t, result.Seconds, 10.0)
				require.Equal(t, []int{want.reads, records + operations}, []int{reads, writes})
				stored, err := bench.Count(t.Context(), target, result.Options)
				require.NoError(t, err)
				require.Equal(t, want.records, stored)
			})
		})
	}
}
