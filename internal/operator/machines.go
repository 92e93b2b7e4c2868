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
	// Replicas is the number of replicas on it, and Leads lists the groups whose primary is one of them.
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
	most := r.NodeCounters["sessions_max"]
	return most > 0 && r.NodeCounters["sessions_open"] >= most
}

// SessionLimitWarning returns one line about the nodes that accept no more clients, with the numbers of their clients, or "".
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

// RetainedVersionsWarning returns one line about the shards that keep old versions because of an undecided transaction, in
// millions of bytes, or "".
func RetainedVersionsWarning(replicas []Replica) string {
	shards := megabytes(replicas, "held_back_bytes")
	if shards == "" {
		return ""
	}
	return "Old versions are retained for a transaction that is waiting for another shard: " + shards + "."
}

// HistoryNote returns one line about the memory that old versions take, in millions of bytes, or "".
func HistoryNote(replicas []Replica) string {
	shards := megabytes(replicas, "history_bytes")
	if shards == "" {
		return ""
	}
	return "Memory used by old versions, for watches and historical reads: " + shards + ". To change the retention, set history in node.toml."
}

// megabytes lists the shards whose counter is a million or more, each with the millions of the replica that has most.
func megabytes(replicas []Replica, counter string) string {
	most := map[uint32]uint64{}
	for i := range replicas {
		if bytes := replicas[i].Counters[counter] / 1_000_000; bytes > 0 {
			most[replicas[i].Group] = max(most[replicas[i].Group], bytes)
		}
	}
	var shards []string
	for _, group := range slices.Sorted(maps.Keys(most)) {
		shards = append(shards, fmt.Sprintf("shard %d (%d MB)", group, most[group]))
	}
	return strings.Join(shards, ", ")
}

// memoryWarningPercent is the share of its memory, in per cent, from which on a shard is named.
const memoryWarningPercent = 90

// MemoryWarning returns one line about the shards that have used most of their memory, or "". Of replicas with different limits, the
// fullest counts: it may be the next primary.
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
	groups, most := 0, Machine{}
	parts := make([]string, len(machines))
	for i, m := range machines {
		groups += m.Leads
		if m.Leads > most.Leads {
			most = m
		}
		parts[i] = fmt.Sprintf("%s %d", m.Host, m.Leads)
	}
	if len(machines) < 2 || groups < 2 {
		return ""
	}
	text := "Primaries on each machine: " + strings.Join(parts, ", ") + "."
	if most.Leads == groups {
		text += " To spread them: viewline transfer GROUP REPLICA."
	}
	return text
}
