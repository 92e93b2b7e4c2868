package operator

import (
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
)

// Machine is a host that runs nodes of the cluster.
type Machine struct {
	Host string `json:"host"`
	// Replicas is the number of replicas on the host, and Leads the number of primaries among them.
	Replicas int `json:"replicas"`
	Leads    int `json:"leads"`
}

// Machines summarises the nodes by host, in the order of the hosts' names. A primary does most of its group's work,
// and its failure interrupts the group.
func Machines(replicas []Replica) []Machine {
	found := map[string]Machine{}
	for i := range replicas {
		host, _, err := net.SplitHostPort(replicas[i].Address)
		if err != nil {
			continue
		}
		m := found[host]
		m.Host, m.Replicas = host, m.Replicas+1
		if replicas[i].Serving {
			m.Leads++
		}
		found[host] = m
	}
	var machines []Machine
	for _, host := range slices.Sorted(maps.Keys(found)) {
		machines = append(machines, found[host])
	}
	return machines
}

// atSessionLimit reports whether the replica's process accepts no more clients.
func (r *Replica) atSessionLimit() bool {
	limit := r.NodeCounters["sessions_max"]
	return limit > 0 && r.NodeCounters["sessions_open"] >= limit
}

// SessionLimitWarning lists the nodes that are at their session limit, or returns "".
func SessionLimitWarning(replicas []Replica) string {
	var nodes []string
	for _, r := range OnePerProcess(replicas) {
		if r.atSessionLimit() {
			nodes = append(nodes, fmt.Sprintf("%s (%d clients)", r.Address, r.NodeCounters["sessions_open"]))
		}
	}
	if len(nodes) == 0 {
		return ""
	}
	return "At the session limit and refusing new clients: " + strings.Join(nodes, ", ") + ". To allow more, raise sessions_max in node.toml and restart."
}

// RetainedVersionsWarning lists the shards that retain old versions because of an undecided transaction, or returns "".
func RetainedVersionsWarning(replicas []Replica) string {
	shards := megabytes(replicas, "held_back_bytes")
	if shards == "" {
		return ""
	}
	return "Old versions are retained for a transaction that is waiting for another shard: " + shards + "."
}

// HistoryNote reports the memory that old versions use, or returns "".
func HistoryNote(replicas []Replica) string {
	shards := megabytes(replicas, "history_bytes")
	if shards == "" {
		return ""
	}
	return "Memory used by old versions, for watches and historical reads: " + shards + ". To change the retention, set history in node.toml."
}

// megabytes lists the shards whose counter is at least 1 MB, each with the largest value among its replicas.
func megabytes(replicas []Replica, counter string) string {
	largest := map[uint32]uint64{}
	for i := range replicas {
		if bytes := replicas[i].Counters[counter] / 1_000_000; bytes > 0 {
			largest[replicas[i].Group] = max(largest[replicas[i].Group], bytes)
		}
	}
	var shards []string
	for _, group := range slices.Sorted(maps.Keys(largest)) {
		shards = append(shards, fmt.Sprintf("shard %d (%d MB)", group, largest[group]))
	}
	return strings.Join(shards, ", ")
}

// memoryWarningPercent is the share of its memory limit at which MemoryWarning lists a shard.
const memoryWarningPercent = 90

// MemoryWarning lists the shards that are close to their memory limit, or returns "". If a shard's replicas have different
// limits, the fullest counts, because it may be the next primary.
func MemoryWarning(replicas []Replica) string {
	fullest := map[uint32]*Replica{}
	percent := func(r *Replica) uint64 {
		return r.Counters["memory_bytes"] * 100 / max(r.Counters["memory_max_bytes"], 1)
	}
	for i := range replicas {
		r := &replicas[i]
		if r.Counters["memory_max_bytes"] == 0 || percent(r) < memoryWarningPercent {
			continue
		}
		if other := fullest[r.Group]; other == nil || percent(r) > percent(other) {
			fullest[r.Group] = r
		}
	}
	if len(fullest) == 0 {
		return ""
	}
	var shards []string
	for _, group := range slices.Sorted(maps.Keys(fullest)) {
		r := fullest[group]
		shards = append(shards, fmt.Sprintf("shard %d (%d %% of %d MB)", group, percent(r), r.Counters["memory_max_bytes"]/1_000_000))
	}
	return "Memory is nearly full; at the limit, writes that add data are rejected: " + strings.Join(shards, ", ") +
		". Delete keys, or raise memory in node.toml and restart."
}

// PrimariesNote returns one line with the number of primaries on each machine, or "" if there is only one machine or one
// group.
func PrimariesNote(machines []Machine) string {
	groups, busiest := 0, Machine{}
	parts := make([]string, len(machines))
	for i, m := range machines {
		groups += m.Leads
		if m.Leads > busiest.Leads {
			busiest = m
		}
		parts[i] = fmt.Sprintf("%s %d", m.Host, m.Leads)
	}
	if len(machines) < 2 || groups < 2 {
		return ""
	}
	text := "Primaries on each machine: " + strings.Join(parts, ", ") + "."
	if busiest.Leads == groups {
		text += " To spread them: viewline transfer GROUP REPLICA."
	}
	return text
}
