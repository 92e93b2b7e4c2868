package bench_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/measure/smallbank"
	"github.com/viewline/viewline/internal/measure/tpcc"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/internal/verify/check"
	"github.com/viewline/viewline/internal/verify/recorder"
)

// targetOf returns an unmetered target whose only fault is to kill a primary.
func targetOf(c *cluster.Cluster) bench.Target {
	target := bench.TargetOf(c.ClerkOptions(), nil)
	target.Meter = func(context.Context) (bench.Cost, error) { return bench.Cost{}, nil }
	target.Inflict = func(ctx context.Context, fault bench.Fault) (bench.Fault, error) {
		primary, err := c.Primary(ctx, fault.Group)
		return fault, errors.Join(err, c.Kill(fault.Group, primary))
	}
	target.Repair = func(context.Context) error { return nil }
	return target
}

func unreplicated() cluster.Options { return cluster.Options{Coordinators: 1, Shards: 2, Replicas: 1} }

func smallBank() bench.Options {
	return bench.Options{Kind: smallbank.Kind, Workload: smallbank.New, Keys: 10, Theta: 0.9, Callers: 8}
}

func smallTPCC(warehouses int) bench.Options {
	return bench.Options{Kind: tpcc.Kind, Workload: tpcc.New, Warehouses: warehouses, Keys: 100, Callers: 8}
}

func TestStandardWorkloads(t *testing.T) {
	clustertest.Run(t, unreplicated(), func(t *testing.T, c *cluster.Cluster) {
		for types, options := range map[int]bench.Options{6: smallBank(), 5: smallTPCC(2)} {
			options.Operations, options.Duration = 200, time.Minute
			result, err := bench.Run(t.Context(), targetOf(c), options)
			require.NoError(t, err)
			require.Len(t, result.Types, types)
			require.Equal(t, result.Commits, commitsOfTypes(result))
			require.NoError(t, bench.Delete(t.Context(), targetOf(c), result.Options))
		}
		requireEmpty(t, c)
	})
}

func requireEmpty(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	left, err := clustertest.Clerk(t, c).DeleteRange(t.Context(), clerk.Range{})
	require.NoError(t, err)
	require.Zero(t, left)
}

func TestStandardWorkloadsSurviveTheLossOfAPrimary(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		for _, options := range []bench.Options{smallBank(), smallTPCC(1), smallTPCC(4)} {
			options.Duration = 400 * time.Millisecond // the operations in flight outlast the failover
			options.Faults = []bench.Fault{{Action: "kill", Group: 1, At: 300 * time.Millisecond}}
			t.Run(fmt.Sprintf("%s,%s,%d", backend, options.Kind, options.Warehouses), func(t *testing.T) {
				layout := cluster.Options{Coordinators: 1, Backend: backend}
				clustertest.Run(t, layout, func(t *testing.T, c *cluster.Cluster) {
					result, err := bench.Run(t.Context(), targetOf(c), options)
					require.NoError(t, err)
					require.Len(t, result.Events, 1)
				})
			})
		}
	}
}

// omitReadValidation makes the clusters of this test commit transactions whose reads are stale.
func omitReadValidation(t *testing.T) {
	t.Helper()
	t.Setenv("VIEWLINE_TEST_OMIT_HISTORY", "history.RuleFingerprint")
}

func TestStandardWorkloadsDetectADisabledRule(t *testing.T) {
	testutil.SkipUnlessMutants(t)
	omitReadValidation(t)
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		layout := unreplicated()
		layout.Backend = backend
		clustertest.Run(t, layout, func(t *testing.T, c *cluster.Cluster) {
			for _, options := range []bench.Options{smallBank(), smallTPCC(1), smallTPCC(4)} {
				options.Callers = 32
				options.Concurrency = bench.OCC // turns make stale reads so rare that a run may have none
				_, err := bench.Run(t.Context(), targetOf(c), options)
				require.ErrorIs(t, err, bench.ErrNotSerializable, "%s on %s", options.Kind, backend)
			}
		})
	}
}

// stubWorkload loads one key, and repeats one operation.
type stubWorkload struct {
	key       string
	operation bench.Operation
	violation error
}

func (w stubWorkload) Load(put func(string, []byte) error) error      { return put(w.key, nil) }
func (w stubWorkload) Next(int, *rand.Rand) bench.Operation           { return w.operation }
func (w stubWorkload) Check(iter.Seq2[string, []byte]) (int64, error) { return 0, w.violation }

func (w stubWorkload) create(bench.Options) (bench.Workload, error) { return w, nil }

func returns(tally int64, err error) bench.Operation {
	return bench.Operation{Name: "A", Update: func(context.Context, *clerk.Txn) (int64, error) { return tally, err }}
}

func TestVerdictsOfAWorkload(t *testing.T) {
	clustertest.Run(t, unreplicated(), func(t *testing.T, c *cluster.Cluster) {
		for message, test := range map[string]struct {
			workload stubWorkload
			want     error
		}{
			"":                    {stubWorkload{"p/a", returns(1, bench.ErrRollback), nil}, nil},
			"add up to 3":         {stubWorkload{"p/a", returns(1, nil), nil}, bench.ErrNotSerializable},
			"bad":                 {stubWorkload{"p/a", returns(0, nil), errors.New("bad")}, bench.ErrNotSerializable},
			`operation "A": bug`:  {stubWorkload{"p/a", returns(0, errors.New("bug")), nil}, bench.ErrVoid},
			"Update or View":      {stubWorkload{key: "p/a"}, bench.ErrVoid},
			"does not start with": {stubWorkload{key: "other"}, bench.ErrOptions},
		} {
			result, err := bench.Run(t.Context(), targetOf(c), bench.Options{
				Kind: "stub", Prefix: "p", Callers: 1, Operations: 3, Rate: 100,
				Workload: test.workload.create,
			})
			require.ErrorIs(t, err, test.want)
			if err != nil {
				require.ErrorContains(t, err, message)
			} else {
				require.EqualValues(t, 3, result.Types[0].Rollbacks)
			}
		}
	})
}

func TestScansOfKeysAreChecked(t *testing.T) {
	clustertest.Run(t, unreplicated(), func(t *testing.T, c *cluster.Cluster) {
		ctx, recorded := t.Context(), recorder.New(recorder.Options{})
		scanner := clustertest.ClerkWith(t, c, clerk.Options{Hooks: recorded.Hooks()})
		drain := func(scan iter.Seq2[clerk.Object, error]) error {
			for _, err := range scan {
				require.NoError(t, err)
			}
			return nil
		}
		all, only := clerk.Range{}, clerk.ScanOptions{KeysOnly: true}
		require.NoError(t, scanner.Put(ctx, "a", nil))
		require.NoError(t, scanner.View(ctx, func(s *clerk.Snapshot) error { return drain(s.Scan(ctx, all, only)) }))
		require.NoError(t, scanner.Update(ctx, func(tx *clerk.Txn) error { return drain(tx.Scan(ctx, all, only)) }))
		seen := recorded.History()
		require.Len(t, seen, 3)
		require.NoError(t, check.Strict(seen))
		missed := check.Transaction{TS: 1, Writes: []check.Write{{OID: "b"}}}
		for _, scan := range seen[1:] {
			require.Error(t, check.Strict([]check.Transaction{scan}), "it found a key that was not written")
			require.Error(t, check.Strict([]check.Transaction{missed, seen[0], scan}), "it missed a key")
		}
	})
}
