package operator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestSessionLimitWarning: a node that refuses clients is named, although it is healthy otherwise.
func TestSessionLimitWarning(t *testing.T) {
	replicas := []Replica{
		{Address: "a:1", NodeCounters: map[string]uint64{"sessions_open": 5, "sessions_max": 6}},
		{Address: "b:1"},
		{Address: "c:1", NodeCounters: map[string]uint64{"sessions_open": 6, "sessions_max": 6}},
		{Group: 1, Address: "c:1", NodeCounters: map[string]uint64{"sessions_open": 6, "sessions_max": 6}},
	}
	require.Empty(t, StreamLimitWarning(replicas[:2]))
	require.Equal(t, "At the stream limit and refusing new clients: c:1 (6 clients). To allow more, raise "+
		"sessions_max in node.toml, or the node's memory if the limit is below that, and restart.", StreamLimitWarning(replicas))
}

// TestMachines: the status shows the number of primaries on each machine, and gives advice if one machine has all
// of them.
func TestMachines(t *testing.T) {
	replicas := []Replica{
		{Group: 0, Replica: 1, Address: "a:1", Serving: true},
		{Group: 0, Replica: 2, Address: "b:1"},
		{Group: 1, Replica: 1, Address: "a:2"},
		{Group: 1, Replica: 2, Address: "b:2", Serving: true},
		{Group: 2, Replica: 1, Address: "a:3", Serving: true},
	}
	require.Equal(t, []Machine{{"a", 3, 2}, {"b", 2, 1}}, Machines(replicas))
	require.Equal(t, "Primaries on each machine: a 2, b 1.", PrimariesNote(Machines(replicas)))
	replicas[3].Serving, replicas[2].Serving = false, true
	require.Equal(t, "Primaries on each machine: a 3, b 0. To spread them: viewline transfer GROUP REPLICA.", PrimariesNote(Machines(replicas)))
	require.Equal(t, "Primaries on each machine: a 2, b 0.", PrimariesNote([]Machine{{"a", 2, 2}, {"b", 2, 0}}))
	require.Empty(t, PrimariesNote(Machines(replicas[:2])), "one group has one primary")
	require.Empty(t, PrimariesNote(Machines([]Replica{replicas[0], replicas[2]})), "one machine")
}

// TestRetainedVersionsWarning: while one shard is unreachable, the memory of another may fill up with old versions. The status
// shows which one, and how much.
func TestRetainedVersionsWarning(t *testing.T) {
	held := func(group uint32, bytes uint64) Replica {
		return Replica{Group: group, Counters: map[string]uint64{"held_back_bytes": bytes}}
	}
	require.Empty(t, RetainedVersionsWarning([]Replica{held(1, 0), held(2, 999_999), {Group: 3}}))
	require.Equal(t, "Old versions are retained for a transaction that is waiting for another shard: shard 1 (3200 MB), shard 2 (5 MB).",
		RetainedVersionsWarning([]Replica{held(2, 5_000_000), held(1, 3_100_000_000), held(1, 3_200_000_000), held(3, 0)}))
}

// The warning starts at 90 % of a shard's limit, and uses the fullest replica.
func TestMemoryWarning(t *testing.T) {
	used := func(group uint32, bytes, most uint64) Replica {
		return Replica{Group: group, Counters: map[string]uint64{"data_bytes": bytes, "memory_max_bytes": most}}
	}
	require.Empty(t, MemoryWarning([]Replica{used(1, 899_999_999, 1e9), used(2, 5e9, 0), {Group: 3}}))
	require.Equal(t, "Memory is nearly full; at the limit, writes that add data are rejected: shard 1 (93 % of 2000 MB), shard 2 (100 % of 1000 MB). "+
		"Delete keys, or restart with a higher --memory (memory in node.toml).",
		MemoryWarning([]Replica{used(2, 1e9, 1e9), used(1, 1_860_000_000, 2e9), used(1, 1_860_000_000, 4e9), used(3, 1, 1e9)}))
}

// The note reports the largest value among a shard's replicas.
func TestHistoryNote(t *testing.T) {
	kept := func(group uint32, bytes uint64) Replica {
		return Replica{Group: group, Counters: map[string]uint64{"history_bytes": bytes}}
	}
	require.Empty(t, HistoryNote([]Replica{kept(1, 999_999), {Group: 2}}))
	require.Equal(t, "Memory used by old versions, for watches and historical reads: shard 1 (58 MB), shard 2 (690 MB). To change the retention, restart with another --history (history in node.toml).",
		HistoryNote([]Replica{kept(2, 690_000_000), kept(1, 57_000_000), kept(1, 58_000_000), kept(3, 5)}))
}

func TestCertificatesWarning(t *testing.T) {
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	in := func(days int) *time.Time {
		at := now.AddDate(0, 0, days)
		return &at
	}
	replicas := []Replica{{Address: "c:1", CertificateEnds: in(29)}, {Address: "a:1", CertificateEnds: in(31)}, {Address: "b:1"}, {Address: "c:1", CertificateEnds: in(29)}}
	require.Equal(t, "Certificates expire soon, the first at 2030-01-30 00:00 UTC, on c:1. To renew them: viewline cert node HOST:PORT --renew", CertificatesWarning(replicas, now))
	require.Empty(t, CertificatesWarning(replicas[1:3], now))
}

func TestCertificatesWarningStarts30DaysBeforeExpiry(t *testing.T) {
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	ends := now.AddDate(0, 0, 30)
	replicas := []Replica{{Address: "a:1", CertificateEnds: &ends}}
	require.NotEmpty(t, CertificatesWarning(replicas, now))
	require.Empty(t, CertificatesWarning(replicas, now.Add(-time.Second)))
}

func TestDivergenceWarning(t *testing.T) {
	holds := func(group, replica uint32, at, hash uint64) Replica {
		return Replica{Group: group, Replica: replica, Counters: map[string]uint64{"state_hash_at": at, "state_hash": hash}}
	}
	for name, c := range map[string]struct {
		replicas []Replica
		want     string
	}{
		"nothing known": {[]Replica{{Group: 1, Replica: 1}, {Group: 1, Replica: 2}, holds(1, 3, 10, 5)}, ""},
		"all agree":     {[]Replica{holds(1, 1, 10, 5), holds(1, 2, 10, 5), holds(2, 1, 10, 6)}, ""},
		"one is behind": {[]Replica{holds(1, 1, 20, 7), holds(1, 2, 10, 5)}, ""},
		"one differs": {
			[]Replica{holds(1, 3, 10, 5), holds(1, 2, 10, 6), holds(1, 1, 10, 5), holds(2, 1, 10, 7)},
			"Replicas of group 1 hold different data after the same operations: replicas 1, 3 and replica 2." +
				` To decide between them, see "A replica that contradicts its group" in docs/operate/FAILURES.md.`,
		},
	} {
		t.Run(name, func(t *testing.T) { require.Equal(t, c.want, DivergenceWarning(c.replicas)) })
	}
}

// The status reports each copied replica once, however many nodes receive its messages.
func TestClonesAreReportedOnce(t *testing.T) {
	hears := map[string]uint64{"peers_clones.1.3": 1, "peers_ways": 2}
	said := Assess([]Replica{{Group: 1, Replica: 1, NodeCounters: hears}, {Group: 1, Replica: 2, NodeCounters: hears}}).Sentence
	require.Contains(t, said, "Two processes run as replica 3 of group 1")
	require.Equal(t, describeClones([]Replica{{NodeCounters: hears}}), describeClones([]Replica{{NodeCounters: hears}, {NodeCounters: hears}}))
	require.Empty(t, describeClones([]Replica{{NodeCounters: map[string]uint64{"peers_ways": 2}}}))
}

// A shard whose memory is full of history still accepts new keys.
func TestShortHistoryWarning(t *testing.T) {
	shortened := func(serving bool, millis uint64) Replica {
		return Replica{Group: 1, Serving: serving, Counters: map[string]uint64{
			"memory_bytes": 1e9, "data_bytes": 1e6, "memory_max_bytes": 1e9, "history_shortened": 1, "history_milliseconds": millis,
		}}
	}
	replicas := []Replica{shortened(false, 9000), shortened(true, 7200), {Group: 2}}
	require.Empty(t, MemoryWarning(replicas))
	require.Equal(t, "History is shortened to fit the memory limit; older snapshots and watch positions fail: shard 1 (7s available in 1000 MB). "+
		"To keep more, restart with a higher --memory (memory in node.toml).", ShortHistoryWarning(replicas))
	require.Empty(t, ShortHistoryWarning(replicas[2:]))
}

func TestDecisionsNote(t *testing.T) {
	shard := func(decisions, millis uint64) []Replica {
		return []Replica{{Group: 1, Counters: map[string]uint64{
			"decisions": decisions, "decision_bytes": 15 * decisions, "decisions_max": 4_000_000, "outcomes_milliseconds": millis,
		}}}
	}
	require.Empty(t, DecisionsNote(shard(1000, 600_000)))
	require.Equal(t, "Decision records, outside the memory limit: shard 1 (15 MB, 1000000 of 4000000 records, outcomes for 10m0s).", DecisionsNote(shard(1e6, 600_000)))
	require.Contains(t, DecisionsNote(shard(4e6, 210_000)), "outcomes for 3m30s). When the budget is reached, outcomes are forgotten early.")
}

func TestSettingsMayDifferDuringARollingUpgrade(t *testing.T) {
	replicas := []Replica{
		{Group: 1, Address: "a:1", Version: "1.5.0", Settings: map[string]string{"leases": "true"}},
		{Group: 1, Address: "b:1", Version: "1.6.0", Settings: map[string]string{"leases": "false"}},
		{Group: 1, Address: "c:1", Error: "no answer"},
	}
	require.Empty(t, SettingsWarning(replicas))
	replicas[0].Version = "1.6.0"
	require.Contains(t, SettingsWarning(replicas), "Nodes disagree on leases")
}
