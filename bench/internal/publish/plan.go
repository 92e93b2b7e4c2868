package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// The tools that measure. Each stores its runs, and resumes.
const (
	toolSweep     = "bench sweep"
	toolBaselines = "searched sweep" // searches the baselines' backoffs, and then sweeps the concurrency modes
	toolEtcd      = "bench-peers"
	toolPostgres  = "bench-postgres"
	toolProtocols = "bench-protocols" // has its own plan, and writes its own page
	toolGoTest    = "go test"         // see goBenchmarks
)

// publishedStaleness is longer than the lag of a shard's resolved timestamp plus a failover.
const publishedStaleness = "3s"

// measurement is one call of a tool, which fills a file in docs/results.
type measurement struct {
	name, tool string
	flags      string   // separated by spaces
	faults     []string // values of --fault
	repeats    int
	// Each run has a warm-up and a measured duration. overhead estimates the rest on two idle cores: starting the cluster, and
	// loading, checking and deleting the keys.
	warmUp, duration, overhead time.Duration
}

// plan returns all published measurements. A trial has one tiny run of each setting, and omits the long Go benchmarks.
func plan(trial bool) []measurement {
	const (
		s, half = time.Second, 500 * time.Millisecond
		small   = "--clerks 4 --keys 20000 "
		both    = small + "--vary backend=vr,raft "
		timely  = "--clerks 4 --value-bytes 8 --deadline 500ms "
		distant = "--keys 1000 --callers 1 "
		stale   = "--ycsb b --shards 1 --vary staleness=0s," + publishedStaleness + " "
	)
	var shards []string
	for _, count := range shardCounts() {
		shards = append(shards, shardsSetting(count, false), shardsSetting(count, true))
	}
	varyShards := "--vary shards+placement+spread=" + strings.Join(shards, ",")
	measurements := []measurement{
		{"etcd", toolEtcd, peerFlags("etcd"), nil, 6, s, 5 * s, 3 * s},
		{"postgres", toolPostgres, peerFlags("postgres"), nil, 6, s, 5 * s, 4 * s},
		{"protocols", toolProtocols, "", nil, 1, 0, 0, 13 * time.Minute},
		{"shards", toolSweep, "--clerks 4 " + varyShards, nil, 6, s, 5 * s, 7 * s},
		{contention, toolBaselines, small + "--spread 2", nil, 6, half, 5 * s, 2 * s},
		{"hot-overload", toolSweep, timely + "--reads 1 --writes 1 --keys 1 --shards 1 --think 10ms --vary offered=180", nil, 6, s, 4 * s, s},
		{"overload", toolSweep, timely + "--keys 100000 --any-shards --vary offered=17000", nil, 6, 0, 20 * s, 4 * s},
		{"bounded", toolPostgres, "--clients 4 --rows bounded,transfer", nil, 6, half, 3 * s, 4 * s},
		{"metadata-etcd", toolEtcd, "--clients 4 --rows metadata,metadata-tags", nil, 6, s, 5 * s, 2 * s},
		{"metadata-postgres", toolPostgres, "--clients 4 --rows metadata,metadata-tags", nil, 6, s, 5 * s, 3 * s},
		{"events", toolEtcd, "--clients 1 --rows event-key,event-prefix", nil, 6, half, s, 2 * s},
		{"backends", toolSweep, both + "--vary theta=0,0.99", nil, 6, half, 5 * s, 3 * s},
		{"failure", toolSweep, both + "--vary theta=0", []string{"kill primary at 2s"}, 6, half, 5 * s, 5 * s},
		// The network's delay or the fixed rate determines the next four, so they vary little.
		{"regions", toolSweep, distant + "--regions examples/regions.txt --vary kind+spread=get+1,txn+1,txn+2", nil, 3, half, 3 * s, 3 * s},
		{"far", toolSweep, distant + "--regions examples/far.txt --vary reads+spread=0+1,0+2,2+1,2+2", nil, 3, half, 3 * s, 3 * s},
		{"stale-latency", toolSweep, stale + "--callers 8 --clerks 8 --regions examples/near-backup.txt", nil, 3, s, s, 4 * s},
		{"stale-failure", toolSweep, stale + "--callers 256 --rate 1000 --read-deadline 100ms", []string{"kill primary at 1s", "restart at 2s", "cut primary at 4s"}, 3, half, 6 * s, 4 * s},
		{sustained, toolSweep, "--kind put --clerks 4 --vary backend=vr,raft", nil, 1, s, 8 * time.Minute, 15 * s},
	}
	for _, w := range comparedWorkloads() {
		measurements = append(measurements, w.measurement())
	}
	for i := 0; trial && i < len(measurements); i++ {
		measurements[i].shorten()
	}
	for _, g := range goBenchmarks() {
		m := measurement{name: g.name, tool: toolGoTest, flags: g.flags, repeats: 1, overhead: g.duration}
		if trial {
			m.flags, m.overhead = g.trialFlags, 30*time.Second
		}
		if m.flags != "" {
			measurements = append(measurements, m)
		}
	}
	return measurements
}

// trialWarmUp is the warm-up of every run of a trial, and of no other.
const trialWarmUp = 100 * time.Millisecond

func (m measurement) isTrial() bool { return m.warmUp == trialWarmUp }

// shorten turns a measurement into that of a trial.
func (m *measurement) shorten() {
	m.repeats, m.warmUp = 1, trialWarmUp
	switch {
	case len(m.faults) > 0: // the times of the faults remain
	case m.name == sustained || strings.Contains(m.flags, "--regions"):
		m.duration = 2 * time.Second
	default:
		m.duration = 500 * time.Millisecond
	}
	switch {
	case m.tool == toolProtocols:
		m.flags, m.overhead = "--trial", time.Minute
	case m.isSweep() && !strings.Contains(m.flags, "--ycsb"):
		m.flags += " --keys 1000"
	}
}

func (m measurement) isSweep() bool { return m.tool == toolSweep || m.tool == toolBaselines }

func (m measurement) hasPeer() bool { return m.tool == toolEtcd || m.tool == toolPostgres }

// arguments returns the tool's flags, except for those that name files.
func (m measurement) arguments() []string {
	arguments, repeats := strings.Fields(m.flags), "--repeats"
	switch {
	case m.hasPeer():
		repeats = "--pairs"
	case !m.isSweep():
		return arguments
	}
	arguments = append(arguments, repeats, strconv.Itoa(m.repeats))
	if m.duration > 0 { // a search varies the lengths
		arguments = append(arguments, "--warm-up", m.warmUp.String(), "--duration", m.duration.String())
	}
	for _, fault := range m.faults {
		arguments = append(arguments, "--fault", fault)
	}
	return arguments
}

// String returns the command, for a shell.
func (m measurement) String() string {
	text := m.tool
	switch m.tool {
	case toolSweep:
		text = "viewline bench sweep DIR"
	case toolBaselines:
		text = "a search for the baselines' backoffs, then a sweep of the modes with"
	case toolGoTest:
		g := goBenchmarkNamed(m.name)
		text = fmt.Sprintf("go test -tags e2e ./%s -timeout 0 -run '^$' -bench '^%s$'", g.directory, g.function)
	}
	for _, argument := range m.arguments() {
		if strings.Contains(argument, " ") {
			argument = "'" + argument + "'"
		}
		text += " " + argument
	}
	return text
}

// runs returns the number of runs: every tool measures all combinations of its comma-separated values.
func (m measurement) runs() int {
	runs := m.repeats
	for argument := range strings.FieldsSeq(m.flags) {
		runs *= 1 + strings.Count(argument, ",")
	}
	if m.hasPeer() {
		runs *= 2
	}
	if m.tool == toolBaselines { // without the search
		runs *= len(m.modes()) * len(m.skews())
	}
	return runs
}

// estimate returns how long the measurements take.
func estimate(measurements ...measurement) (total time.Duration) {
	for _, m := range measurements {
		if m.tool == toolBaselines {
			total += time.Duration(len(m.skews())) * m.searchTime()
			m.warmUp, m.duration = m.lengths(usualLimit)
		}
		total += time.Duration(m.runs()) * (m.warmUp + m.duration + m.overhead)
	}
	return total.Round(time.Second)
}

// namesOf returns the names of the measurements, in order.
func namesOf(measurements []measurement) (names []string) {
	for _, m := range measurements {
		names = append(names, m.name)
	}
	return names
}

// selected returns the measurements with these names, which are separated by commas.
func selected(measurements []measurement, names string) ([]measurement, error) {
	wanted := strings.Split(names, ",")
	for _, name := range wanted {
		if !slices.Contains(namesOf(measurements), name) {
			return nil, fmt.Errorf("unknown measurement %q; the names are %s", name, strings.Join(namesOf(measurements), ", "))
		}
	}
	return slices.DeleteFunc(slices.Clone(measurements), func(m measurement) bool { return !slices.Contains(wanted, m.name) }), nil
}
