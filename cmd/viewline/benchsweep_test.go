package main

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
)

// smallSweep is six runs of 100 ms on two clusters.
func smallSweep(directory string, more ...string) []string {
	line := "bench sweep " + directory + " --vary callers=1,2,3 --vary shards=1,2 --repeats 1 --keys 100 --duration 100ms"
	return append(strings.Fields(line), more...)
}

// TestSweepRefusesContradictions before it makes a directory.
func TestSweepRefusesContradictions(t *testing.T) {
	directory := filepath.Join(t.TempDir(), "results")
	for line, message := range map[string]string{
		"--vary theta":                                   "--vary theta has no values, as in theta=0,0.9",
		"--vary colour=red":                              "a run has no flag --colour",
		"--vary theta=0,x":                               `invalid argument "x" for "--theta" flag`,
		"--vary theta=":                                  `invalid argument ""`,
		"--vary theta=0.9,0.90":                          "knob theta has a value twice",
		"--vary theta=0 --vary theta=1":                  "knob theta is varied twice",
		"--vary backend+log=vr":                          `"vr" has 1 values for 2 flags`,
		"--vary log=wal,bbolt --vary backend+log=vr+wal": "knob log is varied twice",
		"--theta 1 --vary theta=0,1":                     "--theta has one value and is varied too",
		"--vary theta=0,-1":                              "theta=-1: bench: bad options",
		"--vary backend=vr,paxos":                        "paxos",
		"--vary backend=vr,raft --leases":                "backend=raft: backend raft has no leases",
		"--vary kind=txn,put --reads 3":                  "kind=put: --reads is for --kind txn",
		"--vary value-bytes=0,128":                       "value-bytes=0: --value-bytes 0: it must be more",
		"--vary shards=0,1":                              "0 shards",
		"--repeats 0":                                    "0 repeats",
		"--callers 1,16":                                 "several values are for --vary callers=1,16",
		"--coordinators 127.0.0.1:1":                     "a sweep has clusters of its own",
		"other":                                          "wrong number of arguments, 2; usage: viewline bench sweep DIR",
		"--vary callers=1 --format jsonl":                "unknown flag: --format",
		"--vary ycsb=a,b --theta 1":                      "--theta has no meaning with --ycsb",
	} {
		got := execute(t, "", append([]string{"bench", "sweep", directory}, strings.Fields(line)...)...)
		require.Equal(t, ExitUsage, got.code, "%s: %s", line, got.err)
		require.Contains(t, got.err, message, line)
		require.NoDirExists(t, directory)
	}
}

// TestQuickRepeats: the more combinations, the fewer repeats, so that the runs take less than two minutes.
func TestQuickRepeats(t *testing.T) {
	two := []string{"a", "b"}
	for axes, want := range map[int]int{0: 3, 2: 3, 3: 3, 4: 1, 5: 1} {
		require.Equal(t, want, quickRepeats(slices.Repeat([]sweep.Axis{{Values: two}}, axes)), axes)
	}
}

// TestQuickSweep takes fewer values, unless a flag says otherwise.
func TestQuickSweep(t *testing.T) {
	f := &sweepFlags{quick: true, vary: []string{"--theta=0, 0.50,0.9", "kind=txn,counter"}}
	axes, err := f.axes(func(string) bool { return false })
	require.NoError(t, err)
	require.Equal(t, []sweep.Axis{{Knob: "theta", Values: []string{"0", "0.9"}}, {Knob: "kind", Values: []string{"txn", "counter"}}}, axes)
	for _, c := range []struct {
		fixed    map[string][]string
		knobs    map[string]string
		keys     int
		duration time.Duration
	}{
		{nil, nil, quickKeys, quickDuration},
		{map[string][]string{"duration": {"2s"}}, map[string]string{"keys": "500"}, 500, 2 * time.Second},
		{nil, map[string]string{"kind": "counter"}, 1, quickDuration},
		{nil, map[string]string{"ycsb": "a"}, 1000, quickDuration},
	} {
		setting, err := f.setting(c.fixed, c.knobs)
		require.NoError(t, err)
		require.Equal(t, c.keys, setting.Load.Keys)
		require.Equal(t, c.duration, setting.Load.Duration)
	}
}

// TestSweepOfFaults: faults can be varied, or be the same for all.
func TestSweepOfFaults(t *testing.T) {
	axis, err := parseAxis("fault=,kill primary at 1s")
	require.NoError(t, err)
	require.Equal(t, []string{"", "kill primary at 1s"}, axis.Values)
	f := &sweepFlags{}
	without, err := f.setting(nil, map[string]string{"fault": "none", "regions": "none"}) // as the tables say it
	require.NoError(t, err)
	require.Empty(t, without.Load.Faults)
	require.Nil(t, without.Cluster.Regions)
	for i, value := range axis.Values {
		setting, err := f.setting(nil, map[string]string{"fault": value})
		require.NoError(t, err)
		require.Len(t, setting.Load.Faults, i)
	}
	setting, err := f.setting(map[string][]string{"fault": {"cut primary at 1s", "heal at 2s"}}, nil)
	require.NoError(t, err)
	require.Len(t, setting.Load.Faults, 2)
	require.True(t, setting.Cluster.Cuttable)
}

// TestSweepOfPlacements: only a cluster that places objects by range is made for the names of its run.
func TestSweepOfPlacements(t *testing.T) {
	f := &sweepFlags{}
	for place, names := range map[string]int{"hash": 0, "range": 101_100} { // 1,000 records, and the keys reserved for 5 s of inserts
		setting, err := f.setting(map[string][]string{"ycsb": {"e"}}, map[string]string{"placement": place})
		require.NoError(t, err)
		require.Equal(t, names, setting.Cluster.Ranged)
		require.Equal(t, names > 0, setting.Load.Prefix == bench.RangedPrefix)
	}
}

// TestFlagsThatChangeTogether: whole configurations are compared, where their combinations would make no sense.
func TestFlagsThatChangeTogether(t *testing.T) {
	axis, err := parseAxis("backend + --log+leases=vr+wal+true, raft+bbolt+0")
	require.NoError(t, err)
	require.Equal(t, sweep.Axis{Knob: "backend+log+leases", Values: []string{"vr+wal+true", "raft+bbolt+false"}}, axis)
	f := &sweepFlags{}
	best, err := f.setting(nil, map[string]string{axis.Knob: axis.Values[0]})
	require.NoError(t, err)
	require.Equal(t, []any{"vr", "wal", true}, []any{best.Cluster.Backend, best.Cluster.Log, best.Cluster.Leases})
	raft, err := f.setting(nil, map[string]string{axis.Knob: axis.Values[1]})
	require.NoError(t, err)
	require.Equal(t, []any{"raft", "bbolt", false}, []any{raft.Cluster.Backend, raft.Cluster.Log, raft.Cluster.Leases})
}

func TestSpans(t *testing.T) {
	require.Equal(t, "2.5 (1.0 to 4.0)", formatInterval(sweep.Interval{Median: 2.5, Low: 1, High: 4}, 1))
	require.Equal(t, "7", formatInterval(sweep.Interval{Median: 7, Low: 7, High: 7}, 0))
	require.Equal(t, "0.00", formatInterval(sweep.Interval{}, 2))
	require.Equal(t, "-", formatIntervalOrDash(sweep.Interval{}))
}
