package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/report"
	"github.com/viewline/viewline/bench/sweep"
)

func TestQuickSweepCoversBothBackends(t *testing.T) {
	f := &sweepFlags{quick: true}
	axes, err := f.axes(func(string) bool { return false })
	require.NoError(t, err)
	require.Len(t, axes, 2)
	require.Equal(t, sweep.Axis{Knob: "theta", Values: []string{"0", "0.6", "0.9", "0.99", "1.2"}}, axes[1])
	var runs []sweep.Run
	for _, value := range axes[0].Values {
		run := sweep.Run{Knobs: map[string]string{axes[0].Knob: value}}
		run.Setting, err = f.setting(nil, run.Knobs)
		require.NoError(t, err)
		require.Equal(t, 64, run.Load.Callers)
		runs = append(runs, run)
	}
	compared := sweep.Comparisons(runs, axes[0])
	require.Equal(t, "equal terms: both with the bbolt log and no leases", compared[0].Caveat())
	require.Equal(t, "unequal terms: vr with the wal log and leases, raft with the bbolt log and no leases", compared[1].Caveat())

	axes, err = f.axes(func(flag string) bool { return flag == "backend" })
	require.NoError(t, err)
	require.Len(t, axes, 1, "a flag names the backend")
}

// TestReportedFlagsCanBePasted: the flags on the page are accepted, and give the setting that was measured.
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
		setting.Cluster.Leases = setting.Terms().Leases
		return setting
	}
	for _, line := range []string{
		"", "--backend raft", "--leases=false --log bbolt --together=false --tls", "--kind put --theta 0.9", "--kind get", "--kind queue", "--kind counter",
		"--kind retwis", "--kind transfer", "--kind append", "--ycsb e --placement range", "--spread 2 --one-shard 0.5 --rate 100",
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
