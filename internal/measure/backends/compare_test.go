//go:build e2e

package backends

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const (
	// replicaArgument makes the test binary run a replica.
	replicaArgument = "replica-of-a-test"
	// parentArgument makes it start replicas and wait to be killed.
	parentArgument = "parent-of-a-test"
)

// TestMain runs the role that the first argument selects.
func TestMain(m *testing.M) {
	switch {
	case len(os.Args) > 1 && os.Args[1] == replicaArgument:
		if err := serve(os.Stdin, os.Stdout, testRegistry()); err != nil && !errors.Is(err, ErrParent) {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	case len(os.Args) > 1 && os.Args[1] == parentArgument:
		beParent(os.Args[2])
	default:
		os.Exit(m.Run())
	}
}

// testRegistry has the real backends, and two that violate their durability mode.
func testRegistry() []backend {
	return append(registry(), broken("careless", Sync, func(o *openOptions) { o.durability = Memory }),
		broken("careful", Memory, func(o *openOptions) { o.durability = Sync }))
}

// broken returns a backend that claims one durability mode and uses another.
func broken(name, says string, opens func(*openOptions)) backend {
	b, _ := find(registry(), "vr")
	b.name, b.durabilities = name, []string{says}
	open := b.open
	b.open = func(o openOptions) (Subject, error) {
		opens(&o)
		return open(o)
	}
	return b
}

// short returns options with little work, and timeouts that a busy machine does not reach.
func short(t *testing.T) Options {
	t.Helper()
	o := shortIn(t.TempDir())
	o.Progress = func(what string) { t.Log(what) }
	return o
}

func shortIn(directory string) Options {
	binary, err := os.Executable()
	if err != nil {
		panic(err)
	}
	return Options{
		Command: []string{binary, replicaArgument}, Proposers: []int{4}, ValueBytes: []int{1024}, Runs: 1, Kills: 1,
		Duration: 100 * time.Millisecond, Warmup: 10 * time.Millisecond, BehindBytes: 1 << 20, Directory: directory,
		known: testRegistry(), Terms: Terms{ViewChangeTimeout: time.Second, CheckpointBytes: 256 << 10},
	}
}

// The second comparison takes its records from the result file.
func TestThroughput(t *testing.T) {
	t.Parallel()
	o := short(t)
	o.Backends, o.Durabilities = []string{"vr", "raft", "vr/wal", "raft/wal"}, []string{Sync, Memory}
	o.Results, o.Profiles = filepath.Join(t.TempDir(), "results"), t.TempDir()
	records, err := Compare(t.Context(), o)
	require.NoError(t, err)
	require.Len(t, records, 6, "a wal is not in memory")
	for _, r := range records {
		require.Positive(t, r.Speed.Operations)
		require.Positive(t, r.Speed.CPUMicros)
		require.GreaterOrEqual(t, r.Speed.Max, r.Speed.P50)
		require.Equal(t, r.Durability == Sync, r.Speed.Fsyncs > 0)
		require.GreaterOrEqual(t, r.Policy.Operations, probeOperations)
	}
	profiles, err := os.ReadDir(o.Profiles)
	require.NoError(t, err)
	require.Len(t, profiles, 18)
	requireEmpty(t, o.Directory)

	o.Command = []string{"/does/not/exist"}
	again, err := Compare(t.Context(), o)
	require.NoError(t, err)
	require.Equal(t, records, again)
	o.Runs = 2
	_, err = Compare(t.Context(), o)
	require.ErrorIs(t, err, os.ErrNotExist, "a missing measurement is run")
	o.Runs, o.Warmup = 1, time.Second
	_, err = Compare(t.Context(), o)
	require.ErrorIs(t, err, ErrResults, "results with other settings are rejected")
}

func TestFailover(t *testing.T) {
	t.Parallel()
	o := short(t)
	o.Scenarios, o.Backends = []string{Failover}, []string{"vr", "raft"}
	records, err := Compare(t.Context(), o)
	require.NoError(t, err)
	require.Len(t, records, 2)
	for _, r := range records {
		require.Positive(t, r.Outage.Took)
	}
	requireEmpty(t, o.Directory)
}

// Only replica 3 is far from a majority, so the latency shows that it is the primary.
func TestRegions(t *testing.T) {
	t.Parallel()
	const roundTrip = 20 * time.Millisecond
	o := short(t)
	o.Backends, o.Results = []string{"vr/wal", "raft/wal"}, filepath.Join(t.TempDir(), "results")
	o.Regions = twoRegions("us", roundTrip)
	records, err := Compare(t.Context(), o)
	require.NoError(t, err)
	require.Len(t, records, 2)
	for _, r := range records {
		require.GreaterOrEqual(t, r.Speed.P50, roundTrip, r.Backend)
	}
	report, err := ReportOf(records)
	require.NoError(t, err)
	require.Contains(t, report.CSV, "eu us 20ms")
	o.Regions = nil
	_, err = Compare(t.Context(), o)
	require.ErrorIs(t, err, ErrResults, "runs with and without delays do not compare")
}

// The register is skipped in the cells that it does not support.
func TestRegister(t *testing.T) {
	t.Parallel()
	o := short(t)
	o.Backends, o.Scenarios, o.Durabilities = []string{"register"}, []string{Throughput, Failover, Catchup}, []string{Sync, Memory}
	o.Terms.ViewChangeTimeout = 100 * time.Millisecond // only the length of the failover's measurement
	records, err := Compare(t.Context(), o)
	require.NoError(t, err)
	require.Len(t, records, 2)
	require.Positive(t, records[0].Speed.Operations)
	require.Positive(t, records[0].Speed.Fsyncs)
	require.GreaterOrEqual(t, records[0].Policy.SyncedCopies, 2)
	require.Positive(t, records[1].Outage.Took)
	report, err := ReportOf(records)
	require.NoError(t, err)
	require.Contains(t, report.Markdown, registerNote)
	requireEmpty(t, o.Directory)
}

func TestCatchup(t *testing.T) {
	t.Parallel()
	o := short(t)
	o.Scenarios, o.Backends = []string{Catchup}, []string{"vr", "raft"}
	records, err := Compare(t.Context(), o)
	require.NoError(t, err)
	require.Len(t, records, 2)
	for _, r := range records {
		require.Positive(t, r.Return.Took)
		require.Positive(t, r.Return.Whole)
		require.Positive(t, r.Return.Down)
		require.Greater(t, r.Return.Bytes, uint64(256<<10), "the replica had to fetch something")
	}
	requireEmpty(t, o.Directory)
}

// TestOtherPolicyIsRefused: a backend that claims to sync must do so on a majority; one that does not claim it must
// not sync.
func TestOtherPolicyIsRefused(t *testing.T) {
	for name, durability := range map[string]string{"careless": Sync, "careful": Memory} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := short(t)
			o.Backends, o.Durabilities = []string{"vr", name}, []string{durability}
			records, err := Compare(t.Context(), o)
			var refused *PolicyError
			require.ErrorAs(t, err, &refused)
			require.ErrorIs(t, err, ErrPolicy)
			require.Equal(t, name, refused.Policy.Backend)
			require.Empty(t, records, "neither backend is measured")
			requireEmpty(t, o.Directory)
		})
	}
}

// TestInterrupted: no process or directory is left after a comparison is cancelled, at any point.
func TestInterrupted(t *testing.T) {
	t.Parallel()
	o := short(t)
	o.Duration = time.Hour
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	o.Progress = func(what string) {
		if t.Log(what); what == "run 1 of 1: throughput, sync, 3 replicas, 1024 bytes, 4 proposers, vr, run 1" {
			cancel()
		}
	}
	_, err := Compare(ctx, o)
	require.ErrorIs(t, err, context.Canceled)
	requireEmpty(t, o.Directory)
}

func requireEmpty(t *testing.T, directory string) {
	t.Helper()
	left, err := os.ReadDir(directory)
	require.NoError(t, err)
	require.Empty(t, left, "nothing is left behind")
}
