//go:build e2e

package benchcmd

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/report"
	"github.com/viewline/viewline/bench/sweep"
)

// TestQuickRepeats: the more combinations, the fewer repeats, so that the runs take less than four minutes.
func TestQuickRepeats(t *testing.T) {
	two := []string{"a", "b"}
	for axes, want := range map[int]int{0: 3, 2: 3, 3: 3, 4: 3, 5: 2, 6: 1} {
		require.Equal(t, want, quickRepeats(slices.Repeat([]sweep.Axis{{Values: two}}, axes)), axes)
	}
}

func TestQuickSweepUsesSmallDefaults(t *testing.T) {
	f := &sweepFlags{quick: true, vary: []string{"--theta=0, 0.50,0.9", "kind=txn,counter"}}
	axes, err := f.axes(func(string) bool { return false })
	require.NoError(t, err)
	require.Equal(t, []sweep.Axis{
		{Knob: "theta", Values: []string{"0", "0.5", "0.9"}}, {Knob: "kind", Values: []string{"txn", "counter"}},
	}, axes, "every value that was asked for")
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
		require.Positive(t, setting.Load.WarmUp)
	}
}

func TestFaultsCanBeVariedOrFixed(t *testing.T) {
	axis, err := parseAxis("fault=,kill primary at 1s")
	require.NoError(t, err)
	require.Equal(t, []string{"", "kill primary at 1s"}, axis.Values)
	f := &sweepFlags{}
	without, err := f.setting(nil, map[string]string{"fault": "none", "regions": "none"}) // the spelling that the tables print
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

func TestOnlyRangePlacementDependsOnTheKeyCount(t *testing.T) {
	f := &sweepFlags{}
	for place, names := range map[string]int{"hash": 0, "range": 101_100} { // 1,000 records, and the keys reserved for 5 s of inserts
		setting, err := f.setting(map[string][]string{"ycsb": {"e"}}, map[string]string{"placement": place})
		require.NoError(t, err)
		require.Equal(t, names, setting.Cluster.Ranged)
		require.Equal(t, names > 0, setting.Load.Prefix == bench.RangedPrefix)
	}
}

func TestJoinedFlagsFormOneAxis(t *testing.T) {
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

func TestFormatInterval(t *testing.T) {
	require.Equal(t, "2.5 (1.0 to 4.0)", formatInterval(sweep.Interval{Median: 2.5, Low: 1, High: 4}, 1))
	require.Equal(t, "7", formatInterval(sweep.Interval{Median: 7, Low: 7, High: 7}, 0))
	require.Equal(t, "0.00", formatInterval(sweep.Interval{}, 2))
	require.Equal(t, "-", formatIntervalOrDash(sweep.Interval{}))
}

func TestQuickSweepCoversBothBackends(t *testing.T) {
	f := &sweepFlags{quick: true}
	axes, err := f.axes(func(string) bool { return false })
	require.NoError(t, err)
	require.Len(t, axes, 3)
	require.Equal(t, []string{"occ", "queues", "dependencies", "default"}, axes[1].Values)
	require.Equal(t, sweep.Axis{Knob: "theta", Values: []string{"0", "0.6", "0.9", "1.2"}}, axes[2])
	var runs []sweep.Run
	for _, value := range axes[0].Values {
		run := sweep.Run{Knobs: map[string]string{axes[0].Knob: value}}
		run.Setting, err = f.setting(nil, run.Knobs)
		require.NoError(t, err)
		require.Equal(t, 64, run.Load.Callers)
		runs = append(runs, run)
	}
	compared := sweep.Comparisons(runs, axes[0])
	require.Equal(t, "equal terms: both with the wal log and no leases", compared[0].Caveat())
	require.Len(t, compared, 1)

	axes, err = f.axes(func(flag string) bool { return flag == "backend" })
	require.NoError(t, err)
	require.Len(t, axes, 2, "a flag names the backend")

	f.vary = []string{"concurrency=occ,queues,dependencies"}
	axes, err = f.axes(func(string) bool { return false })
	require.NoError(t, err)
	require.Len(t, axes[0].Values, 3, "no mode is left out")
}

// TestReportedFlagsCanBePasted checks that the flags shown in a report reproduce the measured setting.
func TestReportedFlagsCanBePasted(t *testing.T) {
	parse := func(line string) sweep.Setting {
		var words []string
		for _, word := range regexp.MustCompile(`'[^']*'|\S+`).FindAllString(line, -1) {
			words = append(words, strings.Trim(word, "'"))
		}
		single, fixed := newSingleRun(), map[string][]string{}
		require.NoError(t, single.flags.Parse(words), line)
		require.Empty(t, single.flags.Args(), line)
		single.flags.Visit(func(flag *pflag.Flag) { fixed[flag.Name] = valuesOf(flag) })
		setting, err := (&sweepFlags{}).setting(fixed, nil)
		require.NoError(t, err, line)
		setting.Load.Workload = nil // functions cannot be compared; Kind selects it
		return setting
	}
	for _, line := range []string{
		"", "--backend raft", "--leases --log bbolt --together=false --tls", "--kind put --theta 0.9", "--kind get", "--kind queue", "--kind counter",
		"--concurrency occ --replicas 5", "--kind smallbank", "--kind tpcc --warehouses 2",
		"--kind metadata", "--kind metadata --mix list-view --keys 10 --theta 0.9", "--consistent-reads",
		"--kind retwis", "--kind add", "--placement hashtag", "--kind transfer", "--kind append", "--ycsb e --placement range", "--spread 2 --one-shard 0.5 --rate 100",
		"--kind transfer --bounded --any-shards", "--offered 100 --deadline 50ms", "--ycsb a --theta 0", "--ycsb d --theta 1.2",
		"--write-fraction 0", "--read-only-fraction 0.5", "--read-only-fraction 0.5 --staleness 1s",
		"--reads 8 --write-fraction 0.5 --sequential --think 1ms --stall 1s --stall-fraction 0.1",
		"--fault 'kill primary at 1s' --fault 'restart at 2s' --fault 'cut replica 2 of shard 2 at 3s' --fault 'transfer of coordinator at 4s'",
	} {
		measured := parse(line)
		page, err := report.Of(&sweep.Header{}, []sweep.Run{{Setting: measured, Result: &bench.Result{}}})
		require.NoError(t, err)
		var flags []string
		for _, fact := range page.Facts {
			flags = append(flags, fact.Flags...)
		}
		require.Equal(t, measured, parse(strings.Join(flags, " ")), line)
	}
}

func TestFixedFlagsOfSeveralKinds(t *testing.T) {
	f := &sweepFlags{vary: []string{"kind=smallbank,tpcc"}}
	fixed := map[string][]string{"warehouses": {"2"}, "memory": {"64MiB"}}
	for kind, want := range map[string]int{"smallbank": 0, "tpcc": 2} {
		setting, err := f.setting(fixed, map[string]string{"kind": kind})
		require.NoError(t, err)
		require.Equal(t, want, setting.Load.Warehouses)
		require.Equal(t, "64MiB", setting.Cluster.Memory)
	}
}

func TestLostMajorityIsAWarning(t *testing.T) {
	for next, valid := range map[string]bool{
		"cut primary at 2s": false, "kill replica 2 at 2s": false, "kill replica 1 at 2s": true,
		"kill primary of shard 2 at 2s": true, "kill primary at 2s\nrestart at 3s": true,
	} {
		var warning string
		f := &sweepFlags{note: func(text string) { warning = text }}
		_, err := f.setting(map[string][]string{"fault": {"kill replica 1 at 1s", next}}, nil)
		require.NoError(t, err)
		require.Equal(t, valid, warning == "", next)
	}
}

func TestFractionsVaryFromZeroToOne(t *testing.T) {
	var f sweepFlags
	for text, fraction := range map[string]float64{"0": 0, "0.5": 0.5, "1": 1} {
		setting, err := f.setting(nil, map[string]string{"write-fraction": text})
		require.NoError(t, err)
		require.Equal(t, fraction, setting.Load.WriteFraction)
		require.Equal(t, 2, setting.Load.Reads)
		require.Zero(t, setting.Load.Writes)

		setting, err = f.setting(nil, map[string]string{"read-only-fraction": text})
		require.NoError(t, err)
		require.Equal(t, fraction, setting.Load.ReadOnlyFraction)
		require.Equal(t, 2, setting.Load.Writes)
	}
}
