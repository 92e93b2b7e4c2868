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
	toolSweep       = "bench sweep"
	toolReplication = "bench replication"
	toolEtcd        = "bench-peers"
)

// publishedStaleness is longer than the lag of a shard's resolved timestamp plus a failover.
const publishedStaleness = "3s"

// measurement is one call of a tool. The measurements of one name fill docs/results/NAME.csv.
type measurement struct {
	name, tool string
	flags      string   // separated by spaces
	faults     []string // values of --fault
	repeats    int
	// Each run has a warm-up and a measured duration. overhead estimates the rest on two idle cores: starting the cluster, and
	// loading, checking and deleting the keys.
	warmUp, duration, overhead time.Duration
}

// plan returns all published measurements. A trial has the same settings, with one tiny run each.
func plan(trial bool) []measurement {
	const (
		s, half = time.Second, 500 * time.Millisecond
		small   = "--clerks 4 --keys 20000 "
		// VR and Raft on equal terms, and VR with its defaults.
		backends     = small + "--vary backend+log+leases=vr+bbolt+false,raft+bbolt+false,vr+wal+true "
		distant      = "--keys 1000 --callers 1 "
		stale        = "--ycsb b --shards 1 --vary staleness=0s," + publishedStaleness + " "
		all          = "--backends vr,raft,vr/wal "
		withRegister = "--backends vr,raft,vr/wal,register "
	)
	var shards []string
	for _, count := range shardCounts() {
		shards = append(shards, shardsSetting(count, false), shardsSetting(count, true))
	}
	measurements := []measurement{
		{"etcd", toolEtcd, "--clients 4 --rows txn1,txn1-zipf,txn2,txn2-zipf,transfer,put,get,put1,scan,queue,http-put,http-get", nil, 3, s, 10 * s, 4 * s},
		{"shards", toolSweep, "--clerks 4 --vary shards+placement+spread=" + strings.Join(shards, ","), nil, 3, s, 10 * s, 8 * s},
		{"contention", toolSweep, small + "--vary callers=1,64 --vary theta=0,0.6,0.9,0.99,1.2 --vary spread=1,2", nil, 3, half, 2 * s, 2 * s},
		{"backends", toolSweep, backends + "--vary theta=0,0.99", nil, 6, half, 3 * s, 3 * s},
		{"failure", toolSweep, backends + "--vary theta=0", []string{"kill primary at 2s", "restart at 4s"}, 6, half, 6 * s, 5 * s},
		{"regions", toolSweep, distant + "--regions examples/regions.txt --vary kind+spread=get+1,txn+1,txn+2", nil, 3, half, 3 * s, 3 * s},
		{"far", toolSweep, distant + "--regions examples/far.txt --vary reads+spread=0+1,0+2,2+1,2+2", nil, 3, half, 3 * s, 3 * s},
		{"stale-latency", toolSweep, stale + "--callers 8 --clerks 8 --regions examples/near-backup.txt", nil, 3, s, s, 4 * s},
		{"stale-failure", toolSweep, stale + "--callers 256 --rate 1000 --read-deadline 100ms", []string{"kill primary at 1s", "restart at 2s", "cut primary at 4s"}, 3, half, 6 * s, 4 * s},
		{"retwis", toolSweep, small + "--kind retwis --vary theta=0,0.75,0.99 --vary callers=4,64,256", nil, 3, half, 2 * s, 2 * s},
		{"operations", toolSweep, small + "--vary kind+leases=put+true,get+true,get+false --vary callers=1,64", nil, 3, half, 2 * s, 2 * s},
		{"scans", toolSweep, "--clerks 4 --ycsb e --vary placement=hash,range", nil, 3, half, 2 * s, 3 * s},
		// The runs of one scenario share a file, which requires the same duration.
		{"replication", toolReplication, withRegister + "--proposers 1,16,64,256", nil, 5, half, s + half, s},
		{"replication", toolReplication, all + "--proposers 64 --replicas 5", nil, 5, half, s + half, s},
		{"replication", toolReplication, "--backends vr,raft --proposers 64 --durability memory --value-bytes 128,4096", nil, 5, half, s + half, s},
		{"replication", toolReplication, withRegister + "--proposers 16 --scenario failover", nil, 10, half, 2 * s, 2 * s},
		{"replication", toolReplication, all + "--proposers 16 --scenario catchup --value-bytes 4096", nil, 3, half, 2 * s, 12 * s},
		{sustained, toolSweep, "--kind put --clerks 4 --vary backend=vr,raft", nil, 1, s, 15 * time.Minute, 15 * s},
	}
	for i := 0; trial && i < len(measurements); i++ {
		measurements[i].shorten()
	}
	return measurements
}

// shorten turns a measurement into that of a trial.
func (m *measurement) shorten() {
	m.repeats, m.warmUp = 1, 100*time.Millisecond
	switch {
	case len(m.faults) > 0: // the times of the faults remain
	case m.name == sustained || strings.Contains(m.flags, "--regions"):
		m.duration = 2 * time.Second
	default:
		m.duration = 500 * time.Millisecond
	}
	switch {
	case m.tool == toolReplication:
		m.flags += " --behind-mib 8"
	case m.tool == toolSweep && !strings.Contains(m.flags, "--ycsb"):
		m.flags += " --keys 1000"
	}
}

// arguments returns the tool's flags, except for those that name files.
func (m measurement) arguments() []string {
	repeats, warmUp := "--repeats", "--warm-up"
	switch {
	case m.tool == toolEtcd:
		repeats = "--pairs"
	case strings.Contains(m.flags, "failover"):
		repeats, warmUp = "--kills", "--warmup"
	case m.tool == toolReplication:
		repeats, warmUp = "--runs", "--warmup"
	}
	arguments := append(strings.Fields(m.flags), repeats, strconv.Itoa(m.repeats), warmUp, m.warmUp.String(), "--duration", m.duration.String())
	for _, fault := range m.faults {
		arguments = append(arguments, "--fault", fault)
	}
	return arguments
}

// String returns the command, for a shell.
func (m measurement) String() string {
	text := map[string]string{toolSweep: "viewline bench sweep DIR", toolReplication: "viewline bench replication", toolEtcd: toolEtcd}[m.tool]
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
	if m.tool == toolEtcd {
		runs *= 2
	}
	return runs
}

// estimate returns how long the measurements take.
func estimate(measurements ...measurement) (total time.Duration) {
	for _, m := range measurements {
		total += time.Duration(m.runs()) * (m.warmUp + m.duration + m.overhead)
	}
	return total.Round(time.Second)
}

// namesOf returns the different names of the measurements, in order.
func namesOf(measurements []measurement) (names []string) {
	for _, m := range measurements {
		names = append(names, m.name)
	}
	return slices.Compact(names)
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
