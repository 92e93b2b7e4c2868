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
	toolCompare   = "compare"
	toolProtocols = "protocols" // has its own plan, and writes its own page
)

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

// plan returns all published measurements. A trial has one tiny run of each setting.
func plan(trial bool) []measurement {
	const (
		s, half = time.Second, 500 * time.Millisecond
		small   = "--clerks 4 --keys 20000 "
		both    = small + "--vary backend=vr,raft "
		tree    = " --clients 4 --rows metadata,metadata-tags"
		leases  = small + "--vary leases=false,true --vary kind=get,txn --vary callers=1,64"
		wide    = "--clerks 4 --any-shards --value-bytes 8 --callers 32 --shards 4 --reads 16 --write-fraction 0.1 " +
			"--keys 200 --think 20ms"
		ycsb = "--clerks 4 --any-shards --value-bytes 100 --shards 4 --reads 10 --write-fraction 0.5 " +
			"--read-only-fraction 0.5 --keys 50000 --backoff 10ms --backoff-limit 500ms"
	)
	tenKeysAxes := " --vary concurrency=" + strings.Join(tenKeysModes(), ",") +
		" --vary theta=" + strings.Join(tenKeysSkews(), ",")
	measurements := []measurement{
		{"etcd", toolCompare, peerFlags("etcd"), nil, 6, s, 5 * s, 3 * s},
		{"postgres", toolCompare, peerFlags("postgres"), nil, 6, s, 5 * s, 4 * s},
		{"protocols", toolProtocols, "", nil, 1, 0, 0, 13 * time.Minute},
		{contention, toolBaselines, small + "--spread 2", nil, 6, half, 5 * s, 2 * s},
		{wideReads, toolBaselines, wide, nil, 6, half, 2 * s, 2 * s},
		{tenKeys, toolSweep, ycsb + tenKeysAxes, nil, 6, half, 2 * s, 2 * s},
		{"metadata-etcd", toolCompare, "--with etcd" + tree, nil, 6, s, 5 * s, 2 * s},
		{"metadata-postgres", toolCompare, "--with postgres" + tree, nil, 6, s, 5 * s, 3 * s},
		{"events", toolCompare, "--with etcd --clients 1 --rows event-key,event-prefix", nil, 6, half, s, 2 * s},
		{"leases", toolSweep, leases, nil, 6, half, 2 * s, 2 * s},
		{"backends", toolSweep, both + "--vary theta=0,0.99", nil, 6, half, 5 * s, 3 * s},
		{"failure", toolSweep, both + "--vary theta=0", []string{"kill primary at 2s"}, 6, half, 5 * s, 5 * s},
		{featuresName, toolCompare, "--with peers --rows features --seed 150", nil, 3, 0, 0, 10 * s},
	}
	for i := 0; trial && i < len(measurements); i++ {
		measurements[i].shorten()
	}
	return measurements
}

// trialWarmUp is the warm-up of every run of a trial, and of no other.
const trialWarmUp = 100 * time.Millisecond

func (m measurement) isTrial() bool { return m.warmUp == trialWarmUp }

// shorten turns a measurement into that of a trial.
func (m *measurement) shorten() {
	m.repeats, m.warmUp = 1, trialWarmUp
	if len(m.faults) == 0 { // a fault keeps its time
		m.duration = 500 * time.Millisecond
	}
	switch {
	case m.tool == toolProtocols:
		m.flags, m.overhead = "--trial", time.Minute
	case m.isSweep():
		m.flags += " --keys 1000"
	case m.name == featuresName:
		m.flags += " --sizes 0.001"
	}
}

func (m measurement) isSweep() bool { return m.tool == toolSweep || m.tool == toolBaselines }

func (m measurement) hasPeer() bool { return m.tool == toolCompare }

func (m measurement) needsEtcd() bool {
	return m.name == featuresName || strings.Contains(m.flags, "--with etcd")
}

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
	if m.duration > 0 { // a search varies the lengths, and so do features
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
	case toolCompare, toolProtocols:
		text = "go run -C bench/peers ./" + m.tool
	case toolSweep:
		text = "viewline bench sweep DIR"
	case toolBaselines:
		text = "a search for the baselines' backoffs, then a sweep of the modes with"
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
	if m.name == featuresName {
		runs *= len(featureRows())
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
