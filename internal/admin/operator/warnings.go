package operator

import (
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/viewline/viewline/internal/parts/health"
	"github.com/viewline/viewline/internal/parts/health/counters"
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

// Warnings returns all warnings and notes that apply to a survey.
func Warnings(replicas []Replica, assessment Assessment, now time.Time) []string {
	return slices.DeleteFunc([]string{
		PrimariesNote(Machines(replicas)), StreamLimitWarning(replicas), DecisionsNote(replicas), HistoryNote(replicas),
		RetainedVersionsWarning(replicas), ShortHistoryWarning(replicas), MemoryWarning(replicas),
		SlowedWritesWarning(replicas), DiskWarning(replicas), DistantCoordinatorWarning(replicas),
		CertificatesWarning(replicas, now), UpgradeNote(assessment.Groups), DivergenceWarning(replicas),
		ForeignClusterWarning(replicas), SettingsWarning(replicas), RestoreNote(replicas), TimestampsWarning(replicas),
		fenceWarning(replicas),
	}, func(line string) bool { return line == "" })
}

// atSessionLimit reports whether the replica's process accepts no more clients.
func (r *Replica) atSessionLimit() bool {
	node := counters.OfNode(r.NodeCounters)
	return node.SessionsMax > 0 && node.Sessions >= node.SessionsMax
}

// StreamLimitWarning lists the nodes that are at their stream limit, or returns "".
func StreamLimitWarning(replicas []Replica) string {
	var nodes []string
	for _, r := range OnePerProcess(replicas) {
		if r.atSessionLimit() {
			nodes = append(nodes, fmt.Sprintf("%s (%d clients)", r.Address, counters.OfNode(r.NodeCounters).Sessions))
		}
	}
	if len(nodes) == 0 {
		return ""
	}
	return "At the stream limit and refusing new clients: " + strings.Join(nodes, ", ") +
		". To allow more, raise sessions_max in node.toml, or the node's memory if the limit is below that, and restart."
}

// RetainedVersionsWarning lists the shards that retain old versions because of an undecided transaction, or returns "".
func RetainedVersionsWarning(replicas []Replica) string {
	shards := megabytes(replicas, func(r *Replica) uint64 { return counters.OfShard(r.Counters).HeldBackBytes })
	if shards == "" {
		return ""
	}
	return "Old versions are retained for a transaction that is waiting for another shard: " + shards + "."
}

// HistoryNote reports the memory that old versions use, or returns "".
func HistoryNote(replicas []Replica) string {
	shards := megabytes(replicas, func(r *Replica) uint64 { return counters.OfShard(r.Counters).HistoryBytes })
	if shards == "" {
		return ""
	}
	return "Memory used by old versions, for watches and historical reads: " + shards + ". To change the retention, restart with another --history (history in node.toml)."
}

// megabytes lists the shards whose counter is at least 1 MB, each with the largest value among its replicas.
func megabytes(replicas []Replica, bytes func(*Replica) uint64) string {
	size := func(r *Replica) uint64 { return bytes(r) / 1_000_000 }
	return listShards(replicas, size, func(r *Replica) string {
		if size(r) == 0 {
			return ""
		}
		return fmt.Sprintf("%d MB", size(r))
	})
}

// nearlyFullPercent is the share of a limit from which status warns.
const nearlyFullPercent = 90

// MemoryWarning lists the shards that cannot spill and whose live data are close to their memory limit, or returns "".
// If a shard's replicas have different limits, the fullest counts, because it may be the next primary.
func MemoryWarning(replicas []Replica) string {
	percent := func(r *Replica) uint64 {
		shard := counters.OfShard(r.Counters)
		return shard.DataBytes * 100 / max(shard.MemoryMaxBytes, 1)
	}
	shards := listShards(replicas, percent, func(r *Replica) string {
		shard := counters.OfShard(r.Counters)
		if shard.MemoryMaxBytes == 0 || shard.CanSpill || percent(r) < nearlyFullPercent {
			return ""
		}
		return fmt.Sprintf("%d %% of %d MB", percent(r), shard.MemoryMaxBytes/1_000_000)
	})
	if shards == "" {
		return ""
	}
	return "Memory is nearly full; at the limit, writes that add data are rejected: " + shards + ". Delete keys, or restart with a higher --memory (memory in node.toml)."
}

// ShortHistoryWarning lists the shards whose memory limit has shortened their history, or returns "".
func ShortHistoryWarning(replicas []Replica) string {
	shards := listShards(replicas, primaryFirst, func(r *Replica) string {
		shard := counters.OfShard(r.Counters)
		if !shard.HistoryShortened {
			return ""
		}
		return fmt.Sprintf("%v available in %d MB", shard.History.Round(time.Second), shard.MemoryMaxBytes/1_000_000)
	})
	if shards == "" {
		return ""
	}
	return "History is shortened to fit the memory limit; older snapshots and watch positions fail: " + shards + ". To keep more, restart with a higher --memory (memory in node.toml)."
}

// DecisionsNote reports the memory of decision records, their budget and how far back outcomes reach. It lists the shards with at
// least 1 MB of them, or returns "".
func DecisionsNote(replicas []Replica) string {
	var advice string
	shards := listShards(replicas, primaryFirst, func(r *Replica) string {
		shard := counters.OfShard(r.Counters)
		if shard.DecisionBytes < 1_000_000 {
			return ""
		}
		if shard.Decisions*100 >= shard.DecisionsMax*nearlyFullPercent {
			advice = " When the budget is reached, outcomes are forgotten early."
		}
		return fmt.Sprintf("%d MB, %d of %d records, outcomes for %v",
			shard.DecisionBytes/1_000_000, shard.Decisions, shard.DecisionsMax, shard.Outcomes.Round(time.Second))
	})
	if shards == "" {
		return ""
	}
	return "Decision records, outside the memory limit: " + shards + "." + advice
}

func primaryFirst(r *Replica) uint64 {
	if r.Serving {
		return 1
	}
	return 0
}

// listShards lists the shards for which describe returns a text. Of each shard, it shows the replica with the highest rank.
func listShards(replicas []Replica, rank func(*Replica) uint64, describe func(*Replica) string) string {
	chosen := map[uint32]*Replica{}
	for i := range replicas {
		if r, other := &replicas[i], chosen[replicas[i].Group]; describe(r) != "" && (other == nil || rank(r) > rank(other)) {
			chosen[r.Group] = r
		}
	}
	var shards []string
	for _, group := range slices.Sorted(maps.Keys(chosen)) {
		shards = append(shards, fmt.Sprintf("shard %d (%s)", group, describe(chosen[group])))
	}
	return strings.Join(shards, ", ")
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
	if busiest.Leads == groups && groups > 2 { // a single shard is faster beside the coordinator
		text += " To spread them: viewline transfer GROUP REPLICA."
	}
	return text
}

// CertificateWarningPeriod is how long before a certificate's expiry warnings start.
const CertificateWarningPeriod = 30 * 24 * time.Hour

// CertificatesWarning lists the nodes whose certificates expire soon, or returns "".
func CertificatesWarning(replicas []Replica, now time.Time) string {
	var soon []string
	first := time.Time{}
	for _, r := range OnePerProcess(replicas) {
		if r.CertificateEnds == nil || r.CertificateEnds.Sub(now) > CertificateWarningPeriod {
			continue
		}
		soon = append(soon, r.Address)
		if first.IsZero() || r.CertificateEnds.Before(first) {
			first = *r.CertificateEnds
		}
	}
	if len(soon) == 0 {
		return ""
	}
	slices.Sort(soon)
	return fmt.Sprintf("Certificates expire soon, the first at %s, on %s. To renew them: viewline cert node HOST:PORT --renew",
		first.UTC().Format("2006-01-02 15:04 MST"), strings.Join(soon, ", "))
}

// ForeignClusterWarning returns one line that names both cluster ids if a node of another cluster has a member's address, or "".
func ForeignClusterWarning(replicas []Replica) string {
	foreign := slices.IndexFunc(replicas, func(r Replica) bool { return r.foreignCluster != "" })
	own := slices.IndexFunc(replicas, func(r Replica) bool { return r.Cluster != "" })
	if foreign < 0 || own < 0 {
		return ""
	}
	return fmt.Sprintf("This is cluster %s, but the node at %s belongs to cluster %s.", replicas[own].Cluster, replicas[foreign].Address, replicas[foreign].foreignCluster)
}

// fenceWarning names a node that the migrated ones refuse, or returns "".
func fenceWarning(replicas []Replica) string {
	fenced := slices.IndexFunc(replicas, func(r Replica) bool { return r.fenced })
	older := slices.IndexFunc(replicas, func(r Replica) bool { return r.Error == "" && !r.migrates })
	if fenced < 0 || older < 0 {
		return ""
	}
	return fmt.Sprintf("The node at %s was migrated, and refuses the one at %s, which runs %s. "+
		"Stop all nodes of older releases, and then start them with the new one.",
		replicas[fenced].Address, replicas[older].Address, replicas[older].Version)
}

// SettingAdministrators is the key of the administrators in Replica.Settings. The value has their names, sorted and
// separated by commas.
const SettingAdministrators = "administrators"

// SettingValues returns the values that replicas report for a setting, each with the addresses of their nodes.
func SettingValues(replicas []Replica, key string) map[string][]string {
	addresses := map[string][]string{}
	for i := range replicas {
		r := &replicas[i]
		if value, has := r.Settings[key]; has && !slices.Contains(addresses[value], r.Address) {
			addresses[value] = append(addresses[value], r.Address)
		}
	}
	return addresses
}

// SettingsWarning returns a line for each setting that differs among the members of a group, or "". Administrators are
// compared among all nodes. Groups with the same difference share a line. A group whose members run different versions
// is skipped, because their defaults may differ.
func SettingsWarning(replicas []Replica) string {
	var lines []string
	compare := func(replicas []Replica, key string) {
		values := SettingValues(replicas, key)
		var parts []string
		for _, value := range slices.Sorted(maps.Keys(values)) {
			parts = append(parts, fmt.Sprintf("%q at %s", value, strings.Join(values[value], ", ")))
		}
		line := fmt.Sprintf("Nodes disagree on %s: %s. Restart them with the same flags or node.toml values.",
			key, strings.Join(parts, "; "))
		if len(values) > 1 && !slices.Contains(lines, line) {
			lines = append(lines, line)
		}
	}
	compare(replicas, SettingAdministrators)
	groups, keys := map[uint32][]Replica{}, map[string]bool{}
	for _, r := range replicas {
		groups[r.Group] = append(groups[r.Group], r)
		for key := range r.Settings {
			keys[key] = true
		}
	}
	delete(keys, SettingAdministrators)
	for _, group := range slices.Sorted(maps.Keys(groups)) {
		if hasSeveralVersions(groups[group]) {
			continue
		}
		for _, key := range slices.Sorted(maps.Keys(keys)) {
			compare(groups[group], key)
		}
	}
	if more := len(lines) - namedMax; more > 0 {
		lines = append(lines[:namedMax], fmt.Sprintf("There are %d more differences; see the settings in: viewline status -o json", more))
	}
	return strings.Join(lines, "\n")
}

func hasSeveralVersions(replicas []Replica) bool {
	versions := map[string]bool{}
	for i := range replicas {
		if version := replicas[i].Version; version != "" {
			versions[version] = true
		}
	}
	return len(versions) > 1
}

// stateHash is the hash of a replica's state after a given operation.
type stateHash struct {
	group    uint32
	at, hash uint64
}

// DivergenceWarning lists the replicas of a group whose state hashes differ after the same operation, or returns "".
func DivergenceWarning(replicas []Replica) string {
	holders := map[stateHash][]uint32{}
	var seen []stateHash
	for i := range replicas {
		r := &replicas[i]
		backend := counters.OfReplication(r.Counters)
		state := stateHash{r.Group, backend.StateHashAt, backend.StateHash}
		if state.at == 0 {
			continue
		}
		if holders[state] == nil {
			seen = append(seen, state)
		}
		holders[state] = append(holders[state], r.Replica)
	}
	var sentences []string
	for i, one := range seen {
		for _, other := range seen[i+1:] {
			if one.group == other.group && one.at == other.at {
				sentences = append(sentences, fmt.Sprintf("Replicas of group %d hold different data after the same operations: %s and %s.",
					one.group, nameReplicas(holders[one]), nameReplicas(holders[other])))
			}
		}
	}
	if len(sentences) == 0 {
		return ""
	}
	return strings.Join(sentences, " ") + " To decide between them, " + health.ContradictionRemedy + "."
}

// nameReplicas names replicas of one group: "replicas 1, 2".
func nameReplicas(replicas []uint32) string {
	slices.Sort(replicas)
	text := strings.Trim(strings.ReplaceAll(fmt.Sprint(replicas), " ", ", "), "[]")
	if len(replicas) == 1 {
		return "replica " + text
	}
	return "replicas " + text
}

// describeClones lists the replicas that run in two processes, according to the counters of the nodes that hear from
// both, or returns "".
func describeClones(replicas []Replica) string {
	var sentences []string
	for i := range replicas {
		for _, clone := range counters.Clones(replicas[i].NodeCounters) {
			sentence := fmt.Sprintf(" Two processes run as replica %d of group %d: a copy of its directory was started; stop the copy.",
				clone.Replica, clone.Group)
			if !slices.Contains(sentences, sentence) {
				sentences = append(sentences, sentence)
			}
		}
	}
	slices.Sort(sentences)
	return strings.Join(sentences, "")
}
