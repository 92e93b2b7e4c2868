package main

import (
	"encoding/json"
	"regexp"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/testing/testutil"
)

func TestSim(t *testing.T) {
	many := execute(t, "", "sim", "vr", "--seeds", "60", "-o", "json")
	require.Zero(t, many.code, many.err)
	var result struct {
		Seeds, Committed uint64
		Coverage         map[string]uint64
		Failures         []string
	}
	require.NoError(t, json.Unmarshal([]byte(many.out), &result))
	require.EqualValues(t, 60, result.Seeds)
	require.Greater(t, result.Committed, uint64(600))
	require.NotZero(t, result.Coverage["crash"])
	require.Empty(t, result.Failures)

	once := execute(t, "", "sim", "vr", "--seed", "7", "--trace")
	require.Zero(t, once.code, once.err)
	require.Contains(t, once.out, "event hash")
	require.Contains(t, once.out, "PREPARE")
	require.Equal(t, once, execute(t, "", "sim", "vr", "--seed", "7", "--trace"))
}

func TestSimCluster(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	many := execute(t, "", "sim", "cluster", "--seeds", "10", "-o", "json")
	require.Zero(t, many.code, many.err)
	var result struct {
		Seeds, Committed uint64
		Coverage         map[string]uint64
		Failures         []string
	}
	require.NoError(t, json.Unmarshal([]byte(many.out), &result))
	require.EqualValues(t, 10, result.Seeds)
	require.Greater(t, result.Committed, uint64(50))
	require.Equal(t, result.Committed, result.Coverage["update committed"])
	require.Empty(t, result.Failures)

	require.Contains(t, execute(t, "", "sim", "cluster", "--seed", "7", "-o", "json").out, `"problems": []`)
	once := execute(t, "", "sim", "cluster", "--seed", "7", "--trace")
	require.Zero(t, once.code, once.err)
	require.Contains(t, once.out, "event hash")
	require.Contains(t, once.out, "operator heals everything")
	require.Equal(t, once, execute(t, "", "sim", "cluster", "--seed", "7", "--trace"))

	update := regexp.MustCompile(`update, try 1, run \d+: read \[object\d:run\d+\], scanned \[\]: committed`)
	for seed := 1; !update.MatchString(once.out); seed++ {
		require.Less(t, seed, 100, "no trace shows an update of one key")
		once = execute(t, "", "sim", "cluster", "--seed", strconv.Itoa(seed), "--trace")
		require.Zero(t, once.code, once.err)
	}
}

// TestSimTraceBesideJSON: with -o json, the output is JSON only, and the trace goes to standard error.
func TestSimTraceBesideJSON(t *testing.T) {
	for _, which := range []string{"vr", "cluster"} {
		got := execute(t, "", "sim", which, "--seed", "7", "--trace", "-o", "json")
		require.Zero(t, got.code, got.err)
		var report struct{ Seed uint64 }
		require.NoError(t, json.Unmarshal([]byte(got.out), &report), which)
		require.EqualValues(t, 7, report.Seed)
		require.Contains(t, got.err, "start", which)
	}
}

func TestSimRefuses(t *testing.T) {
	for _, arguments := range [][]string{
		{"--durability", "iron"}, {"--calm", "everything"}, {"--trouble-ticks", "-1"}, {"--seed", "1", "--reduce", "5"}, {"x"},
	} {
		done := execute(t, "", append([]string{"sim", "vr"}, arguments...)...)
		require.Equal(t, cli.ExitUsage, done.code, "%v: %s", arguments, done.err)
	}
}
