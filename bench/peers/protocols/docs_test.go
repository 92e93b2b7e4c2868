package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench/internal/rig"
	"github.com/viewline/viewline/bench/internal/runner"
)

const root = "../../.."

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, name))
	require.NoError(t, err)
	return string(text)
}

func TestThePageMatchesTheResults(t *testing.T) {
	files, err := generateDocs(root)
	require.NoError(t, err)
	for name, want := range files {
		assert.Equal(t, want, readFile(t, name), "%s: run make bench-protocols PROTOCOLS=--docs", name)
	}
}

// The page's prose is not generated. If new results fail this test, rewrite the prose and then the test.
func TestTheResultsSupportTheConclusions(t *testing.T) {
	results, err := runner.ParseCSV(readFile(t, resultsFile))
	require.NoError(t, err)
	p := &page{results: results}
	sooner := func(scenario, a, b string) bool {
		return p.get(scenario, a, rig.FailoverTime).High < p.get(scenario, b, rig.FailoverTime).Low
	}
	for _, s := range []string{oneProposer, manyProposers} {
		assert.Greater(t, p.ratio(s, hashicorpWAL, hashicorpBolt).Median, p.ratio(s, vrWAL, etcdWAL).Median, s)
	}
	assert.Greater(t, p.ratio(oneProposer, vrWAL, hashicorpWAL).Low, 1.0, "VR is faster for a single writer")
	for _, raft := range []string{hashicorpWAL, etcdWAL} {
		assert.Greater(t, p.ratio(manyProposers, vrWAL, raft).Low, 1.0, "VR is faster than %s for many writers", raft)
	}
	assert.LessOrEqual(t, p.ratio(oneProposer, vrWAL, etcdWAL).Low, 1.0, "the protocols are within noise")
	assert.Greater(t, p.ratio(oneProposer, etcdWAL, hashicorpWAL).Low, 1.0, "etcd's library is faster")
	assert.LessOrEqual(t, p.ratio(manyProposers, etcdWAL, hashicorpWAL).Low, 1.0, "the libraries are within noise")
	assert.True(t, sooner(threeReplicas, vrWAL, hashicorpWAL), "VR replaces a primary sooner")
	for _, s := range failoverScenarios() {
		assert.False(t, sooner(s.name, vrWAL, etcdWAL), s.name)
		assert.Equal(t, s.name == fiveLagging, sooner(s.name, etcdWAL, vrWAL), s.name)
	}
	assert.Less(t, p.get(threeDelayed, vrWAL, figureTail).Median, p.get(threeDelayed, etcdWAL, figureTail).Median)
	require.NoError(t, p.err)
}
