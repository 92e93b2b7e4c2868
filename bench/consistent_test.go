package bench_test

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/measure/benchload"
)

func TestEveryKindRunsWithConsistentReads(t *testing.T) {
	ycsb, err := bench.YCSBOf("f")
	require.NoError(t, err)
	ycsb.Records = 100
	all := []bench.Options{smallBank(), smallTPCC(1), {Kind: bench.RunYCSB, YCSB: &ycsb}}
	for _, kind := range bench.Kinds() {
		if kind != bench.RunYCSB {
			all = append(all, bench.Options{Kind: kind, Keys: 100})
		}
	}
	clustertest.Run(t, unreplicated(), func(t *testing.T, c *cluster.Cluster) {
		for _, options := range all {
			options.ConsistentReads = true
			options.Callers = 4
			options.Operations = 30
			result, err := bench.Run(t.Context(), targetOf(c), options)
			require.NoError(t, err, options.Kind)
			require.True(t, result.Options.ConsistentReads)
		}
	})
}

func TestClerkOptionsAreRefusedWhereTheyCannotApply(t *testing.T) {
	options := bench.Options{ConsistentReads: true, Keys: 100, Operations: 1}
	clustertest.Run(t, unreplicated(), func(t *testing.T, c *cluster.Cluster) {
		target := targetOf(c)
		target.Dial = func(ctx context.Context, _ clerk.Hooks) (*clerk.Clerk, error) {
			return clerk.Dial(ctx, c.ClerkOptions())
		}
		for _, options := range []bench.Options{options, {Concurrency: bench.OCC}, {Backoff: time.Millisecond}} {
			_, err := bench.Run(t.Context(), target, options)
			require.ErrorContains(t, err, "a target from bench.TargetOf")
		}
	})
	options.Concurrency = bench.NoWait
	require.ErrorContains(t, options.Validate(), "cannot be combined with two-phase locking")
}

// Only a clerk with the option does not retry a function that writes nothing, although its read has changed.
func TestConsistentReadsReachTheClerk(t *testing.T) {
	clustertest.Run(t, unreplicated(), func(t *testing.T, c *cluster.Cluster) {
		ctx := t.Context()
		writer := clustertest.Clerk(t, c)
		plain := targetOf(c).Dial
		consistent := benchload.WithOptions(plain, benchload.ClerkOptions{ConsistentReads: true})
		for want, dial := range map[int]benchload.DialFunc{1: consistent, 2: plain} {
			reader, err := dial(ctx, clerk.Hooks{})
			require.NoError(t, err)
			key := strconv.Itoa(want)
			runs := 0
			require.NoError(t, reader.Update(ctx, func(tx *clerk.Txn) error {
				runs++
				if _, err := tx.GetMulti(ctx, key); err != nil || runs > 1 {
					return err
				}
				return writer.Put(ctx, key, nil)
			}))
			require.NoError(t, reader.Close())
			require.Equal(t, want, runs)
		}
	})
}
