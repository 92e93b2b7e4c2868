package bench_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/measure/benchcli"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/internal/verify/check"
)

func clockOffsets() []time.Duration { return []time.Duration{0, -time.Hour, 3 * time.Second} }

// load loads the data, and returns the options for three clients.
func load(t *testing.T, c *cluster.Cluster, options bench.Options) bench.Options {
	t.Helper()
	options.Prefix, options.Clients, options.Callers, options.Operations = "shared", 3, 4, 30
	require.NoError(t, bench.Load(t.Context(), targetOf(c), options))
	return options
}

// runClients returns the histories of three clients with different clocks.
func runClients(t *testing.T, c *cluster.Cluster, options bench.Options) [][]byte {
	t.Helper()
	histories := make([][]byte, options.Clients)
	clients, ctx := errgroup.WithContext(t.Context())
	for i, offset := range clockOffsets() {
		clients.Go(func() error {
			var file bytes.Buffer
			err := bench.RunClient(ctx, bench.OffsetTarget(c.ClerkOptions(), offset), options, &file)
			histories[i] = file.Bytes()
			return err
		})
	}
	require.NoError(t, clients.Wait())
	return histories
}

// merge merges files with the names a, b, c and so on.
func merge(t *testing.T, histories ...[]byte) (*bench.Result, error) {
	t.Helper()
	directory, paths := t.TempDir(), make([]string, len(histories))
	for i, history := range histories {
		paths[i] = filepath.Join(directory, string(rune('a'+i)))
		require.NoError(t, os.WriteFile(paths[i], history, 0o600))
	}
	return bench.Merge(t.Context(), paths...)
}

func TestClientsGiveOneVerdict(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	clustertest.Run(t, unreplicated(), func(t *testing.T, c *cluster.Cluster) {
		options := load(t, c, smallBank())
		earlier, h := runClients(t, c, options), runClients(t, c, options)
		for _, histories := range [][][]byte{earlier, h} {
			result, err := merge(t, histories...)
			require.NoError(t, err)
			require.Equal(t, bench.Serializable, result.Verdict)
			require.Equal(t, []uint64{90, 90, 90, 90}, []uint64{
				result.Commits, commitsOfTypes(result), sum(result.Series.Commits), uint64(result.Time.Operations),
			})
			require.InEpsilon(t, slices.Max(result.Series.Worst), result.Max, 0.01)
		}
		damaged := slices.Clone(h[2])
		damaged[len(damaged)-5] ^= 1
		for message, histories := range map[string][][]byte{
			"there is no history":         {},
			"of 3 is missing":             {h[0], h[1]},
			"are both the history of":     {h[0], h[1], h[1]},
			"are from different runs":     {h[0], h[1], earlier[2]},
			"c: the history is truncated": {h[0], h[1], h[2][:500]},
			"b: the history is truncated": {h[0], nil, h[2]},
			"c: the history is damaged":   {h[0], h[1], damaged},
			"c: not a history file":       {h[0], h[1], []byte("other text")},
		} {
			result, err := merge(t, histories...)
			require.ErrorIs(t, err, bench.ErrVoid)
			require.ErrorContains(t, err, message)
			require.Nil(t, result)
		}
		require.NoError(t, bench.Unload(t.Context(), targetOf(c), options.Prefix))
		requireEmpty(t, c)
	})
}

func TestClientsRunOtherWorkloads(t *testing.T) {
	testutil.SkipUnlessFull(t)
	clustertest.Run(t, unreplicated(), func(t *testing.T, c *cluster.Cluster) {
		for _, options := range []bench.Options{
			smallTPCC(2),
			{Keys: 64},
			{Kind: bench.Add},
			{Kind: bench.Retwis, Keys: 64, Staleness: new(time.Second)},
			{Kind: bench.Counter},
			{Kind: bench.Transfer, Keys: 64},
			{Kind: bench.Transfer, Keys: 64, Bounded: true},
		} {
			options = load(t, c, options)
			for range 2 {
				_, err := merge(t, runClients(t, c, options)...)
				require.NoError(t, err, options.Kind)
			}
			require.NoError(t, bench.Unload(t.Context(), targetOf(c), options.Prefix))
		}
	})
}

func TestMergeFindsWrongDataAndWrongTallies(t *testing.T) {
	clustertest.Run(t, unreplicated(), func(t *testing.T, c *cluster.Cluster) {
		stub, outsider := stubWorkload{key: "shared/a", operation: returns(1, nil)}, clustertest.Clerk(t, c)
		options := load(t, c, bench.Options{Kind: "stub", Rate: 1000, Workload: stub.create})
		_, err := merge(t, runClients(t, c, options)...)
		require.ErrorIs(t, err, bench.ErrNotSerializable)
		require.ErrorContains(t, err, "add up to 90")

		options.Progress = func(bench.Second) { _ = outsider.Put(t.Context(), stub.key, nil) }
		_, err = merge(t, runClients(t, c, options)...)
		require.ErrorAs(t, err, new(*check.Counterexample))
	})
}

func TestSharedDataIsGuarded(t *testing.T) {
	clustertest.Run(t, unreplicated(), func(t *testing.T, c *cluster.Cluster) {
		ctx, target, options := t.Context(), targetOf(c), load(t, c, smallBank())
		require.NoError(t, clustertest.Clerk(t, c).Put(ctx, "foreign/a", nil))
		interruptible, interrupt := context.WithCancel(ctx)
		defer interrupt()
		var abandoned, interrupted errgroup.Group
		abandoned.Go(func() error { return bench.RunClient(ctx, target, options, io.Discard) })
		interrupted.Go(func() error { return bench.RunClient(interruptible, target, options, io.Discard) })
		time.Sleep(time.Second)

		foreign, larger, uniform := options, options, options
		foreign.Prefix, larger.Keys, uniform.Theta = "foreign", 11, 0
		for message, err := range map[string]error{
			"shared is in use":              bench.Load(ctx, target, options),
			"foreign is in use":             bench.Load(ctx, target, foreign),
			"only within one process":       bench.Load(ctx, target, bench.Options{Kind: bench.Queue, Prefix: "q"}),
			"clients are using shared":      bench.Unload(ctx, target, "shared"),
			"foreign is not loaded":         bench.Unload(ctx, target, "foreign"),
			"not loaded, or not completely": bench.RunClient(ctx, target, foreign, io.Discard),
			"loaded with keys 10, not 11":   bench.RunClient(ctx, target, larger, io.Discard),
			"have theta 0.9, not 0":         bench.RunClient(ctx, target, uniform, io.Discard),
		} {
			require.ErrorIs(t, err, bench.ErrOptions, message)
			require.ErrorContains(t, err, message)
		}
		require.ErrorIs(t, bench.Unload(ctx, target, "shared"), benchcli.ErrRefused)
		counter := bench.Options{Kind: bench.Counter, Prefix: "shared", Clients: 1}
		require.ErrorContains(t, bench.RunClient(ctx, target, counter, io.Discard), "kind smallbank, not counter")
		interrupt()
		require.ErrorIs(t, interrupted.Wait(), context.Canceled)
		require.ErrorContains(t, abandoned.Wait(), "of 3 stopped before the end of the run")
		require.NoError(t, bench.Unload(ctx, target, "shared"))
	})
}

func TestClientStopsWhenAnotherHasLeft(t *testing.T) {
	clustertest.Run(t, unreplicated(), func(t *testing.T, c *cluster.Cluster) {
		options := load(t, c, smallBank())
		options.Clients, options.Operations, options.Rate, options.Duration = 2, 0, 1, time.Minute
		short, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		var other errgroup.Group
		other.Go(func() error { return bench.RunClient(short, targetOf(c), options, io.Discard) })
		began := time.Now() // virtual time
		require.ErrorIs(t, bench.RunClient(t.Context(), targetOf(c), options, io.Discard), bench.ErrVoid)
		require.Less(t, time.Since(began), options.Duration/2)
		require.Error(t, other.Wait())
	})
}

func TestLateClientDoesNotInflateThroughput(t *testing.T) {
	clustertest.Run(t, unreplicated(), func(t *testing.T, c *cluster.Cluster) {
		options := load(t, c, smallBank())
		options.Clients, options.Operations, options.Rate, options.Duration = 2, 0, 10, 2*time.Second
		var files [2]bytes.Buffer
		var clients errgroup.Group
		for i := range files {
			target := targetOf(c)
			target.Meter = func(context.Context) (bench.Cost, error) { // precedes the measurement
				time.Sleep(time.Duration(i) * options.Duration)
				return bench.Cost{}, nil
			}
			clients.Go(func() error { return bench.RunClient(t.Context(), target, options, &files[i]) })
		}
		require.NoError(t, clients.Wait())
		result, err := merge(t, files[0].Bytes(), files[1].Bytes())
		require.NoError(t, err)
		require.InDelta(t, 10, result.CommitsPerSecond, 3, "the measurements did not overlap")
		require.InDelta(t, 40, len(result.Series.Commits), 1)
		require.InDelta(t, 20, sum(result.Series.Commits[20:]), 2)
	})
}

func TestClientChecksBuiltInInvariant(t *testing.T) {
	clustertest.Run(t, unreplicated(), func(t *testing.T, c *cluster.Cluster) {
		options := load(t, c, bench.Options{Kind: bench.Transfer, Keys: 64})
		require.NoError(t, clustertest.Clerk(t, c).Put(t.Context(), "shared/00000000", nil))
		require.ErrorContains(t, bench.RunClient(t.Context(), targetOf(c), options, io.Discard), "accounts hold 63000")
	})
}

func TestClientStartsWhileAReplicaIsDown(t *testing.T) {
	clustertest.Run(t, unreplicated(), func(t *testing.T, c *cluster.Cluster) {
		options, target := load(t, c, smallBank()), targetOf(c)
		options.Clients, target.Name = 1, "staging"
		target.Meter = func(context.Context) (bench.Cost, error) { return bench.Cost{}, bench.ErrUnmeasured }
		var file bytes.Buffer
		require.NoError(t, bench.RunClient(t.Context(), target, options, &file))
		result, err := merge(t, file.Bytes())
		require.NoError(t, err)
		require.Equal(t, "staging", result.TargetName)
		require.NotEmpty(t, result.Unmeasured)
		_, err = bench.Run(t.Context(), target, bench.Options{Keys: 64, Operations: 1})
		require.ErrorIs(t, err, bench.ErrUnmeasured, "a single process needs every replica")
	})
}

func TestProgressIsReported(t *testing.T) {
	clustertest.Run(t, unreplicated(), func(t *testing.T, c *cluster.Cluster) {
		var loaded, joined []int
		ctx := benchcli.WithProgress(t.Context(), benchcli.Progress{
			Loaded: func(keys int) { loaded = append(loaded, keys) },
			Joined: func(client int) { joined = append(joined, client) },
		})
		options := bench.Options{Prefix: "shared", Keys: 5001, ValueBytes: 1, Clients: 1, Callers: 4, Operations: 1}
		require.NoError(t, bench.Load(ctx, targetOf(c), options))
		require.NoError(t, bench.RunClient(ctx, targetOf(c), options, io.Discard))
		require.Equal(t, []int{5000, 5001}, loaded)
		require.Equal(t, []int{1}, joined)
	})
}

func TestARunWithTheMostClients(t *testing.T) {
	testutil.SkipUnlessFull(t)
	clustertest.Run(t, unreplicated(), func(t *testing.T, c *cluster.Cluster) {
		options := load(t, c, bench.Options{Kind: bench.Transfer, Keys: 1000})
		options.Clients, options.Callers, options.Clerks, options.Operations = 32, 1, 1, 2
		histories := make([][]byte, options.Clients)
		clients, ctx := errgroup.WithContext(t.Context())
		for i := range histories {
			clients.Go(func() error {
				var file bytes.Buffer
				err := bench.RunClient(ctx, bench.OffsetTarget(c.ClerkOptions(), 0), options, &file)
				histories[i] = file.Bytes()
				return err
			})
		}
		require.NoError(t, clients.Wait())
		result, err := merge(t, histories...)
		require.NoError(t, err)
		require.EqualValues(t, 64, result.Commits)
	})
}

func TestFailedBoundsAreResults(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		layout := unreplicated()
		layout.Backend = backend
		clustertest.Run(t, layout, func(t *testing.T, c *cluster.Cluster) {
			options := load(t, c, bench.Options{Kind: bench.Transfer, Keys: 8, AnyShards: true, Bounded: true})
			for account, balance := range []string{"8000", "0", "0", "0", "0", "0", "0", "0"} {
				require.NoError(t, clustertest.Clerk(t, c).Put(t.Context(), fmt.Sprintf("shared/%08d", account), []byte(balance)))
			}
			result, err := merge(t, runClients(t, c, options)...)
			require.NoError(t, err)
			require.EqualValues(t, 90, result.Commits)
			options.Bounded = false
			require.ErrorContains(t, bench.RunClient(t.Context(), targetOf(c), options, io.Discard), "loaded with bounded true")
		})
	}
}
