package benchcmd

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// parseLoad returns the options that the flags of a run select.
func parseLoad(t *testing.T, line string) (bench.Options, error) {
	single := newSingleRun()
	require.NoError(t, single.flags.Parse(strings.Fields(line)))
	setting, err := (&sweepFlags{}).setting(fixedFlags(single.flags), nil)
	return setting.Load, err
}

// runMetadata runs the workload on few directories, and requires the verdict SERIALIZABLE.
func runMetadata(t *testing.T, c *cluster.Cluster, flags string, adjust func(*bench.Options)) *bench.Result {
	options, err := parseLoad(t, "--kind metadata --keys 2 --callers 8 "+flags)
	require.NoError(t, err)
	adjust(&options)
	target := bench.TargetOf(c.ClerkOptions(), nil)
	target.Meter = func(context.Context) (bench.Cost, error) { return bench.Cost{}, nil }
	target.Repair = func(context.Context) error { return nil }
	target.Inflict = func(ctx context.Context, fault bench.Fault) (bench.Fault, error) {
		primary, err := c.Primary(ctx, fault.Group)
		return fault, errors.Join(err, c.Kill(fault.Group, primary))
	}
	result, err := bench.Run(t.Context(), target, options)
	require.NoError(t, err)
	return result
}

func TestMetadata(t *testing.T) {
	layout := cluster.Options{Coordinators: 1, Shards: 2, Replicas: 1}
	clustertest.Run(t, layout, func(t *testing.T, c *cluster.Cluster) {
		result := runMetadata(t, c, "--duration 1m", func(o *bench.Options) { o.Operations = 500 })
		require.Len(t, result.Types, 7)
		require.Equal(t, "Create", result.Types[0].Name)
		require.Positive(t, result.Types[0].Rollbacks)
		result = runMetadata(t, c, "--consistent-reads", func(o *bench.Options) { o.Operations = 300 })
		require.True(t, result.Options.ConsistentReads)
		for _, mix := range []string{"list", "list-view"} {
			result := runMetadata(t, c, "--mix "+mix, func(o *bench.Options) { o.Operations = 20 })
			require.Len(t, result.Types, 1)
		}
	})
}

func TestMetadataSurvivesTheLossOfAPrimary(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		layout := cluster.Options{Coordinators: 1, Shards: 2, Backend: backend}
		clustertest.Run(t, layout, func(t *testing.T, c *cluster.Cluster) {
			result := runMetadata(t, c, "--duration 400ms", func(o *bench.Options) {
				o.Faults = []bench.Fault{{Action: "kill", Group: 1, At: 300 * time.Millisecond}}
			})
			require.Len(t, result.Events, 1)
		})
	}
}

func TestMetadataFlags(t *testing.T) {
	options, err := parseLoad(t, "--kind metadata")
	require.NoError(t, err)
	require.Equal(t, 1000, options.Keys)
	for line, message := range map[string]string{
		"--kind metadata --mix x":               "the mixes are all, list and list-view",
		"--kind metadata --value-bytes 1":       "--value-bytes cannot be used",
		"--kind metadata --concurrency no-wait": "no range locks",
		"--kind smallbank --mix list":           "--mix cannot be used with --kind smallbank",
	} {
		_, err := parseLoad(t, line)
		require.ErrorContains(t, err, message)
	}
}
