//go:build e2e

package cluster_test

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Every alert has a fault, which begins at once. In minute changeMinute something disappears, and in minute lastMinute
// the alerts must have followed.
const changeMinute, lastMinute = 21, 52

// alertFault is a fault of the node c, which has all primaries.
type alertFault struct {
	// series has a line for each series: its name, its healthy values, and its faulty ones if they differ. Values are
	// START or START+STEP, for each minute. "gone" ends the series after one sample.
	series string
	// peers has further series of the other nodes.
	peers string
	// also is another alert that the fault raises.
	also string
}

func alertFaults() map[string]alertFault {
	const shard, coordinator = `{group="2"} `, `{group="0"} `
	const moving = "coordinator_slots_to_move" + coordinator + "9\n"
	return map[string]alertFault{
		"NodeDown":       {series: "up{} 1 0"},
		"ReplicaDown":    {series: "ready" + shard + "1 0", also: "NoneToSpare"},
		"ReplicaMissing": {series: "ready" + shard + "1 gone", also: "NoneToSpare"},
		"NoPrimary":      {series: "serving" + shard + "1 gone"},
		"NodeSick":       {series: `sick{group="1",reason="disk_slow"} 0 1`},
		"Contradiction":  {series: "node_contradictions{} 0 1"},
		"Lag":            {series: "replication_lag_operations" + shard + "0 9000"},
		"SlowRequests": {series: `node_request_duration_seconds_count{} 0+100
			node_request_duration_seconds_bucket{le="0.5"} 0+100 0+90`},
		"LongQueueWaits": {series: `node_queue_wait_seconds_count{} 0+100
			node_queue_wait_seconds_bucket{le="1"} 0+100 0+50`},
		"CallsRefused":     {series: "shard_calls_refused_total" + shard + "0 0+100"},
		"DiskNearlyFull":   {series: "disk_size_bytes" + shard + "100\ndisk_free_bytes" + shard + "50 5"},
		"MemoryNearlyFull": {series: "shard_memory_max_bytes" + shard + "100\nshard_data_bytes" + shard + "5 95"},
		"ShardCannotGrow":  {series: "shard_disk_spare_bytes" + shard + "100 0"},
		"WritesSlowed":     {series: "shard_writes_slowed_total" + shard + "0 0+5"},
		"ClockOff":         {series: "node_clock_seconds{} 0+60 30+60", peers: "node_clock_seconds{} 0+60"},
		"CertificateEnds":  {series: "node_certificate_ends_seconds{} 9000000 9000"},
		"InDoubt":          {series: "oldest_prepared_seconds" + shard + "0 0+60"},
		"NodeDead":         {series: `coordinator_nodes{group="0",state="dead"} 0 1`},
		"NodesFlapping":    {series: "coordinator_suspicions_total" + coordinator + "0 0+2"},
		"PlanBlocked":      {series: `coordinator_plan_steps{group="0",state="blocked"} 0 1`},
		"MoveStalled":      {series: moving + "coordinator_moved_bytes_total" + coordinator + "0+100 0"},
		"MovesFailing": {series: moving + `coordinator_moved_bytes_total{group="0"} 0+100
			coordinator_moves_total{group="0",outcome="cancelled"} 0 0+1`},
		"ZoneCritical": {series: `coordinator_zone_dependent_groups{group="0",node_zone="a"} 0 2
			coordinator_zone_dependent_groups{group="0",node_zone="b"} 0`},
		"BackupOverdue": {series: `node_backup_max_age_seconds{} 300
			node_backup_expected_since_timestamp_seconds{} 1
			node_backup_last_success_timestamp_seconds{} 1+60 0`},
		"BackupTooOld": {series: "backup_last_success_timestamp_seconds{} 0 -100000"},
	}
}

// alertChange is something that disappears from a faulty cluster.
type alertChange struct {
	// ends matches the series that end.
	ends string
	// begins has the values of the series that begin or resume.
	begins map[string]string
	// raises are the alerts about the change. Those of the fault stay, unless its series end or they are in clears.
	raises, clears string
}

func alertChanges() map[string]alertChange {
	return map[string]alertChange{
		"nothing":      {ends: `^$`},
		"all targets":  {ends: `.`, raises: "NoTargets"},
		"all nodes":    {ends: `.`, begins: map[string]string{`up{instance="a",}`: "0"}, raises: "NodeDown NoPrimary"},
		"coordinator":  {ends: `,group="0"`, raises: "NoPrimary"},
		"lost shard":   {ends: `,group="2"`, raises: "NoPrimary"},
		"former shard": {ends: `group="2"`},
		"former shard, but not its replicas": {
			ends:   `map_group="2"`,
			clears: "ReplicaDown ReplicaMissing NoneToSpare NoPrimary Lag MemoryNearlyFull ShardCannotGrow",
		},
		"replaced node":   {ends: `instance="c"`, begins: nodeSeries("d", everyNode+primaryNode, false)},
		"map, with 1.1.0": {ends: `map_group`, clears: "ReplicaMissing"},
	}
}

// The series of every node, and the further ones of the node with the primaries.
const (
	everyNode = `up{} 1
		ready{group="0"} 1
		ready{group="2"} 1
`
	primaryNode = `serving{group="0"} 1
		serving{group="2"} 1
		replication_members{group="2"} 3
		coordinator_map_members{group="0",map_group="0"} 3
		coordinator_map_members{group="0",map_group="2"} 3
`
)

// nodeSeries returns the values by series, for lines as in alertFault. A later line replaces an earlier one.
func nodeSeries(node, lines string, faulty bool) map[string]string {
	series := map[string]string{}
	for line := range strings.Lines(lines) {
		fields := strings.Fields(line)
		if !faulty {
			fields = fields[:2]
		}
		series[strings.Replace(fields[0], "{", `{instance="`+node+`",`, 1)] = fields[len(fields)-1]
	}
	return series
}

// input returns promtool's input for a cluster of three nodes that undergoes the change.
func (c alertChange) input(cluster string, fault alertFault, faulty bool) (input []any) {
	series, ends := nodeSeries("c", everyNode+primaryNode+fault.series, faulty), regexp.MustCompile(c.ends)
	maps.Copy(series, nodeSeries("a", everyNode+fault.peers, false))
	maps.Copy(series, nodeSeries("b", everyNode+fault.peers, false))
	for name, values := range series {
		switch {
		case values == "gone":
			series[name] = "1 stale"
		case ends.MatchString(name):
			series[name] = fmt.Sprintf("%sx%d stale", values, changeMinute-1)
		default:
			series[name] = fmt.Sprintf("%sx%d", values, lastMinute)
		}
	}
	for name, values := range c.begins {
		before := cmp.Or(strings.TrimSuffix(series[name], " stale"), fmt.Sprint("_x", changeMinute))
		series[name] = fmt.Sprintf("%s %sx%d", before, values, lastMinute-changeMinute)
	}
	for name, values := range series {
		if !strings.HasPrefix(name, "up{") {
			name = "viewline_" + name
		}
		name = strings.Replace(name, "{", fmt.Sprintf(`{job="viewline",cluster=%q,`, cluster), 1)
		input = append(input, map[string]string{"series": name, "values": values})
	}
	return input
}

// Each fault meets each change in a cluster of its own. All these clusters, and a healthy one for each fault, share one
// Prometheus, and have the same names for their nodes and groups.
func TestEveryAlertWhileThingsDisappear(t *testing.T) {
	promtool := tool(t, "promtool")
	var input []any
	expected, tested := map[int][]any{}, map[string]bool{}
	expect := func(minute int, cluster string, alerts []string) {
		for _, alert := range slices.Compact(slices.Sorted(slices.Values(alerts))) {
			labels := fmt.Sprintf(`{cluster=%q,alertname="Viewline%s"}`, cluster, alert)
			expected[minute] = append(expected[minute], map[string]any{"labels": labels, "value": 1})
			tested[alert] = true
		}
	}
	for alert, fault := range alertFaults() {
		input = append(input, alertChanges()["nothing"].input("no "+alert, fault, false)...)
		faultySeries := slices.Collect(maps.Keys(nodeSeries("c", fault.series, true)))
		for name, change := range alertChanges() {
			cluster, alerts := alert+" loses "+name, strings.Fields(alert+" "+fault.also)
			input = append(input, change.input(cluster, fault, true)...)
			expect(changeMinute-1, cluster, alerts)
			ended := slices.ContainsFunc(faultySeries, regexp.MustCompile(change.ends).MatchString)
			alerts = slices.DeleteFunc(alerts, func(a string) bool {
				return ended || strings.Contains(change.clears, a)
			})
			expect(lastMinute, cluster, append(alerts, strings.Fields(change.raises)...))
		}
	}
	rules, err := os.ReadFile(alertRules)
	require.NoError(t, err)
	for _, rule := range regexp.MustCompile(`alert: (?:Viewline)?(\w+)`).FindAllStringSubmatch(string(rules), -1) {
		require.Contains(t, tested, rule[1], "add a case to alertFaults")
	}
	var checks []any
	for minute, samples := range expected {
		checks = append(checks, map[string]any{
			"expr":      `group by (cluster, alertname) (ALERTS{alertstate="firing"})`,
			"eval_time": fmt.Sprint(minute, "m"), "exp_samples": samples,
		})
	}
	testRules(t, promtool, "4m", map[string]any{"interval": "1m", "input_series": input, "promql_expr_test": checks})
}
