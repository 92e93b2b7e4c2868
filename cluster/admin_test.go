package cluster_test

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// metricsDocument lists every metric.
const metricsDocument = "../docs/reference/METRICS.md"

// The reasons why a metric need not change.
const (
	unmovedMoments = "it stands at 0 whenever nothing waits at that moment"
	unmovedDefects = "it tells of a defect, or of input that no correct program sends"
	unmovedBounds  = "it tells that a bound is reached, or a fault of the network"
	unmovedClients = "it tells of clients that give up, or that ask a node which cannot help"
	unmovedDisks   = "it tells of a disk that went bad, or of an operator's last resort; other tests move it"
	unmovedLate    = "it takes longer than a test, or something that is not there yet"
)

// unmoved lists the metrics that need not change in the test below, with the reasons. All others must change.
func unmoved() map[string]string {
	still := map[string]string{
		"viewline_replication_failed":                          unmovedDefects,
		"viewline_replication_messages_refused_total":          unmovedDefects,
		"viewline_node_answers_repeated_total":                 unmovedDefects,
		"viewline_shard_contradictions_total":                  unmovedDefects,
		"viewline_shard_invariant_breaks_total":                unmovedDefects,
		"viewline_shard_wrong_shard_total":                     unmovedDefects,
		"viewline_replication_checkpoint_chunks_refused_total": unmovedDefects,
		"viewline_shard_future_timestamps_total":               unmovedDefects,
		"viewline_peers_handshakes_refused_total":              unmovedDefects,
		"viewline_peers_handshakes_refused_by_peer_total":      unmovedDefects,
		"viewline_coordinator_refused_operations_total":        unmovedDefects,

		"viewline_replication_messages_dropped_total":            unmovedBounds,
		"viewline_replication_overloads_total":                   unmovedBounds,
		"viewline_shard_overloads_total":                         unmovedBounds,
		"viewline_shard_decisions_max":                           unmovedBounds,
		"viewline_shard_history_shortened":                       "it needs a shard at its memory limit; see TestOverwritesShortenTheHistory",
		"viewline_shard_memory_max_bytes":                        unmovedBounds,
		"viewline_node_connections_turned_away_total":            unmovedBounds,
		"viewline_node_sessions_max":                             unmovedBounds,
		"viewline_node_sessions_refused_total":                   unmovedBounds,
		"viewline_replication_checkpoint_fetches_failed_total":   unmovedBounds,
		"viewline_replication_checkpoint_fetch_resumes_total":    unmovedBounds,
		"viewline_replication_checkpoint_fetches_replaced_total": unmovedBounds,

		"viewline_replication_damages_total": unmovedDisks,
		"viewline_replication_repairs_total": unmovedDisks,
		"viewline_replication_forced":        unmovedDisks,

		"viewline_shard_deadlines_total":   unmovedClients,
		"viewline_node_refused_total":      unmovedClients,
		"viewline_node_answers_lost_total": unmovedClients,

		"viewline_shard_held_back_bytes":         unmovedLate,
		"viewline_shard_reads_handed_back_total": unmovedLate,
		"viewline_coordinator_map_members":       unmovedLate,
		"viewline_coordinator_map_version":       unmovedLate,
		"viewline_coordinator_low_marks_total":   unmovedLate,
		"viewline_shard_bound_refreshes_total":   unmovedLate,
		"viewline_shard_snapshots_too_old_total": unmovedLate,

		"viewline_replication_lag_operations":              unmovedMoments,
		"viewline_replication_queue_operations":            unmovedMoments,
		"viewline_replication_queue_operation_bytes":       unmovedMoments,
		"viewline_replication_queue_reads":                 unmovedMoments,
		"viewline_replication_queue_messages":              unmovedMoments,
		"viewline_replication_queue_message_bytes":         unmovedMoments,
		"viewline_replication_transferring":                unmovedMoments,
		"viewline_replication_learners":                    unmovedMoments, // but see membersChange
		"viewline_replication_checkpoint_fetch_bytes":      unmovedMoments,
		"viewline_replication_checkpoint_fetch_done_bytes": unmovedMoments,
		"viewline_peers_queue_frames":                      unmovedMoments,
		"viewline_peers_queue_bytes":                       unmovedMoments,
		"viewline_txns_in_flight":                          unmovedMoments,
		"viewline_prepared_txns":                           unmovedMoments,
		"viewline_oldest_prepared_seconds":                 unmovedMoments,
		"viewline_shard_waiting":                           unmovedMoments,
		"viewline_node_answer_bytes":                       unmovedMoments,
		"viewline_shard_request_bytes":                     unmovedMoments,
		"viewline_coordinator_waiting":                     unmovedMoments,
		"viewline_shard_unended":                           unmovedMoments,
	}
	maps.Copy(still, backupMetrics())
	maps.Copy(still, untried())
	maps.Copy(still, unspilled())
	return still
}

// backupMetrics lists the metrics of backups.
func backupMetrics() map[string]string {
	still := map[string]string{}
	for _, name := range []string{"max_age", "expected_since_timestamp", "last_success_timestamp"} {
		still["viewline_node_backup_"+name+"_seconds"] = "it needs the commands; see TestNodesExportTheLastBackup"
	}
	return still
}

// unspilled lists the metrics of data on disk.
func unspilled() map[string]string {
	still := map[string]string{}
	for _, name := range []string{
		"can_spill", "spilled", "disk_bytes", "disk_rows", "disk_full", "unfolded_bytes", "folds_total",
		"row_cache_hits_total", "row_cache_misses_total", "writes_slowed_total", "lacks_memory",
	} {
		still["viewline_shard_"+name] = "it needs more data than memory"
	}
	return still
}

// untried lists the metrics of features that no cluster uses, and those that the test leaves unchanged.
func untried() map[string]string {
	unused := "no part of a cluster reads at backups; the replicas' own tests move it"
	queues := "it needs a hot key at that moment, or a limit; the tests of shardserver move it"
	undecided := "it needs a read of an undecided write; the tests of shardserver move it"
	return map[string]string{
		"viewline_shard_waits_total":             undecided,
		"viewline_shard_votes_deferred_total":    undecided,
		"viewline_txn_dependent_total":           undecided,
		"viewline_txn_cascading_aborts_total":    undecided,
		"viewline_txn_dependency_timeouts_total": undecided,

		"viewline_shard_reservations":               queues,
		"viewline_shard_reservations_expired_total": queues,
		"viewline_shard_reservations_refused_total": queues,
		"viewline_shard_queue_wait_seconds_total":   queues,
		"viewline_node_queue_wait_seconds":          queues,
		"viewline_shard_queue_waiters":              queues,
		"viewline_shard_calls_refused_total":        "it needs an overload; TestRefusedCallsAreCounted moves it",

		"viewline_replication_queue_stale_reads": unused,
		"viewline_replication_stale_reads_total": unused,
		"viewline_disk_size_bytes":               "a disk does not grow",
		"viewline_replication_members":           "each member that leaves is replaced",
		"viewline_ready":                         "no replica that stays is in trouble when it is asked; TestAlertsOfARealCluster moves it",
	}
}

// scraped has the metrics of all nodes of a cluster: the families of every node, and the values by family, node and
// labels.
type scraped struct {
	families map[string]*dto.MetricFamily
	values   map[string]map[string]float64
}

func scrape(t *testing.T, c *cluster.Cluster) scraped {
	t.Helper()
	all := scraped{map[string]*dto.MetricFamily{}, map[string]map[string]float64{}}
	for node, address := range c.AdminAddrs() {
		response, err := web.Get("http://" + address + "/metrics")
		require.NoError(t, err, node)
		text, err := io.ReadAll(response.Body)
		require.NoError(t, errors.Join(err, response.Body.Close()))
		require.Equal(t, http.StatusOK, response.StatusCode, "%s", text)
		parser := expfmt.NewTextParser(model.UTF8Validation)
		families, err := parser.TextToMetricFamilies(strings.NewReader(string(text)))
		require.NoError(t, err)
		for name, family := range families {
			if strings.HasPrefix(name, "viewline_") && name != "viewline_build_info" { // describes the program
				all.add(node, name, family)
			}
		}
	}
	return all
}

func (s scraped) add(node, name string, family *dto.MetricFamily) {
	if s.families[name] == nil {
		s.families[name], s.values[name] = &dto.MetricFamily{Type: family.Type, Help: family.Help}, map[string]float64{}
	}
	s.families[name].Metric = append(s.families[name].Metric, family.Metric...)
	for _, m := range family.Metric {
		s.values[name][fmt.Sprint(node, m.GetLabel())] = m.GetCounter().GetValue() + m.GetGauge().GetValue() + float64(m.GetHistogram().GetSampleCount())
	}
}

// of removes the values that other nodes had before, because the metrics of a new node have not changed.
func (s scraped) of(before scraped) scraped {
	for name, values := range s.values {
		maps.DeleteFunc(values, func(labels string, _ float64) bool {
			_, known := before.values[name][labels]
			return !known
		})
	}
	return s
}

// rows returns the metrics as rows of the document's tables, which omit the group and replica labels.
func (s scraped) rows(t *testing.T) (rows []string) {
	for _, name := range slices.Sorted(maps.Keys(s.families)) {
		family := s.families[name]
		labels := map[string]bool{}
		for _, m := range family.GetMetric() {
			for _, label := range m.GetLabel() {
				labels[label.GetName()] = true
			}
		}
		perReplica := !strings.HasPrefix(name, "viewline_node_") && !strings.HasPrefix(name, "viewline_peers_")
		for _, label := range []string{"group", "replica"} {
			require.Equal(t, perReplica, labels[label], "label %s of %s", label, name)
			delete(labels, label)
		}
		if len(labels) > 0 {
			name += "{" + strings.Join(slices.Sorted(maps.Keys(labels)), ",") + "}"
		}
		rows = append(rows, fmt.Sprintf("| `%s` | %s | %s |", name, strings.ToLower(family.GetType().String()), family.GetHelp()))
	}
	return rows
}

// TestEveryMetricIsDocumentedAndMoves: a real cluster exports exactly the metrics in docs/reference/METRICS.md, and
// work and faults change them.
func TestEveryMetricIsDocumentedAndMoves(t *testing.T) {
	testutil.SkipUnlessFull(t)
	inVirtualTime(t, testEveryMetricIsDocumentedAndMoves)
}

func testEveryMetricIsDocumentedAndMoves(t *testing.T) {
	tuning := cluster.Tuning{CheckpointEvery: 50, InDoubtAge: time.Second}
	c := startCluster(t, cluster.Options{Admin: true, Leases: true, Tuning: tuning})
	before := scrape(t, c)
	text, err := os.ReadFile(metricsDocument)
	require.NoError(t, err)
	var documented []string
	for line := range strings.Lines(string(text)) {
		// A copied replica is shown only while it is running, and a healthy cluster has none. Nor has this one certificates,
		// moves, zones or older clients.
		absent := regexp.MustCompile("^[^ ]* `viewline_(peers_clones|\\w*certificate_|coordinator_(move|slots_to_move|zone)|old_client_)")
		if strings.HasPrefix(line, "| `viewline_") && !absent.MatchString(line) {
			documented = append(documented, strings.TrimSpace(line))
		}
	}
	require.ElementsMatch(t, before.rows(t), documented, metricsDocument+" is not current")

	work(t, c)
	membersChange(t, c)
	worked := scrape(t, c).of(before)
	primariesFail(t, c) // their counters start again from zero
	after := scrape(t, c).of(before)
	exempt := unmoved()
	exempt["viewline_slots"] = "no slots move; see TestShardsAreAddedAndRemovedUnderLoad of internal/node/server"
	exempt["viewline_shard_disk_verified_timestamp_seconds"] = "no shard spills; see the tests of internal/parts/rows/pebblerows"
	exempt["viewline_node_dropped_log_lines_total"] = "no log output is slow; see the tests of internal/base/logging/logqueue"
	exempt["viewline_node_contradictions"] = "no replica differs; see contradiction_test.go of internal/node/server"
	exempt["viewline_node_large_request_bytes"] = "no large request is in flight; see the tests of internal/node/rpc"
	for _, name := range []string{"viewline_sick", "viewline_node_disk_delay_seconds"} {
		exempt[name] = "no disk is slow; see TestALoneNodeReportsItsHungDiskAndWaits of internal/node/server"
	}
	for _, name := range []string{"nodes", "plan_steps", "suspicions_total", "restorations_total"} {
		exempt["viewline_coordinator_"+name] = "no node has joined; see TestRepairDrainAndRemove of internal/node/server"
	}
	for name, values := range before.values {
		if exempt[name] == "" && maps.Equal(values, worked.values[name]) && maps.Equal(values, after.values[name]) {
			t.Errorf("%s has not moved", name)
		}
		delete(exempt, name)
		for _, m := range after.families[name].GetMetric() {
			for _, label := range m.GetLabel() {
				allowed := []string{"group", "map_group", "replica", "kind", "output", "path", "reason", "state"}
				require.Contains(t, allowed, label.GetName(), "%s: a label may not name keys or transactions", name)
			}
		}
	}
	require.Empty(t, exempt, "no such metrics")
}

// work does typical operations: conflicting transactions on both shards, reads, a transaction that stays prepared,
// and a replica that is down until it needs a checkpoint.
func work(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	connected := clustertest.Clerk(t, c)
	away := 1
	primary, err := c.Primary(within(t), 1)
	require.NoError(t, err)
	if primary == 1 {
		away = 2
	}
	require.NoError(t, c.Kill(1, uint32(away)))
	oids := []string{onShard(connected, 1, "one"), onShard(connected, 2, "two")}
	go func() {
		for range connected.Watch(t.Context(), 0, clerk.WatchOptions{}, clerk.Range{}) { // until the test ends
			continue
		}
	}()
	var running sync.WaitGroup
	for range 3 {
		running.Go(func() {
			for range 40 {
				if err := increment(t, connected, oids); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	running.Wait()
	strand(t, c, connected, oids)
	_, err = c.Transfer(within(t), 2, 0)
	require.NoError(t, err)
	put(t, connected, oids[0], "alone")
	requireValue(t, connected, oids[0], "alone")
	require.NoError(t, connected.Update(within(t), func(tx *clerk.Txn) error {
		return tx.Expect(oids[0], []byte("alone"))
	}))
	require.NoError(t, c.Restart(1, uint32(away)))
	awaitMoved(t, c, "viewline_replication_checkpoint_fetches_total", "viewline_peers_checkpoints_sent_total")
}

// membersChange replaces a backup of shard 2 as soon as the new replica answers.
func membersChange(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	primary, err := c.Primary(within(t), 2)
	require.NoError(t, err)
	learner, err := c.AddNode(within(t), 2)
	require.NoError(t, err)
	awaitMoved(t, c, "viewline_replication_learners")
	departing := primary%3 + 1
	require.NoError(t, c.ChangeMembers(within(t), 2, []uint32{learner}, []uint32{departing}))
	require.NoError(t, c.AwaitHealthy(within(t)))
}

// primariesFail kills and restarts primaries.
func primariesFail(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	connected := clustertest.Clerk(t, c)
	for _, group := range []uint32{1, cluster.CoordinatorGroup} {
		primary, err := c.Primary(within(t), group)
		require.NoError(t, err)
		require.NoError(t, c.Kill(group, primary))
		put(t, connected, fmt.Sprint(group), "again")
		require.NoError(t, c.Restart(group, primary))
		require.NoError(t, c.AwaitHealthy(within(t)))
	}
}

// increment reads and writes all the keys.
func increment(t *testing.T, c *clerk.Clerk, oids []string) error {
	return c.Update(within(t), func(tx *clerk.Txn) error {
		for _, oid := range oids {
			value, err := tx.Get(within(t), oid)
			if err != nil && !errors.Is(err, clerk.ErrNotFound) {
				return err
			}
			if err := tx.Put(oid, append(value, 1)); err != nil {
				return err
			}
		}
		return nil
	})
}

// strand leaves a transaction prepared on shard 1, because shard 2 has no majority, until shard 1 starts to
// terminate it. Then shard 2 comes back, and the transaction is decided.
func strand(t *testing.T, c *cluster.Cluster, connected *clerk.Clerk, oids []string) {
	t.Helper()
	primary, err := c.Primary(within(t), 2)
	require.NoError(t, err)
	backups := slices.DeleteFunc([]uint32{1, 2, 3}, func(replica uint32) bool { return replica == primary })
	for _, replica := range backups {
		require.NoError(t, c.Kill(2, replica))
	}
	updated := make(chan error, 1)
	go func() { updated <- increment(t, connected, oids) }()
	awaitMoved(t, c, "viewline_shard_terminations_begun_total", "viewline_prepared_txns", "viewline_oldest_prepared_seconds")
	for _, replica := range backups {
		require.NoError(t, c.Restart(2, replica))
	}
	require.NoError(t, <-updated)
	awaitMoved(t, c, "viewline_shard_terminations_total")
}

// awaitMoved waits until each of the metrics is above 0 at some node.
func awaitMoved(t *testing.T, c *cluster.Cluster, names ...string) {
	t.Helper()
	testutil.Within(t, func() bool {
		now := scrape(t, c)
		return !slices.ContainsFunc(names, func(name string) bool {
			return !slices.ContainsFunc(slices.Collect(maps.Values(now.values[name])), func(value float64) bool { return value > 0 })
		})
	}, testTimeout, 100*time.Millisecond, "%v", names)
}

// TestMetricsOfRaft: Raft exports some of the documented metrics, and they change.
func TestMetricsOfRaft(t *testing.T) { inVirtualTime(t, testMetricsOfRaft) }

func testMetricsOfRaft(t *testing.T) {
	c := startOn(t, cluster.BackendRaft, cluster.Options{Admin: true, Coordinators: 1, Shards: 1})
	connected := clustertest.Clerk(t, c)
	for n := range 20 {
		put(t, connected, fmt.Sprint("key/", n), "x")
		requireValue(t, connected, fmt.Sprint("key/", n), "x")
	}
	shown := scrape(t, c)
	text, err := os.ReadFile(metricsDocument)
	require.NoError(t, err)
	for name := range shown.families {
		require.Regexp(t, "\n\\| `"+name+"[`{]", string(text))
	}
	for _, name := range []string{
		"viewline_serving", "viewline_replication_leading", "viewline_replication_view", "viewline_replication_op_number", "viewline_replication_commit_number",
		"viewline_replication_applied_number", "viewline_replication_operations_applied_total", "viewline_replication_fsyncs_total",
		"viewline_replication_reads_total", "viewline_txn_committed_total", "viewline_peers_frames_sent_total",
	} {
		require.True(t, slices.ContainsFunc(slices.Collect(maps.Values(shown.values[name])), func(value float64) bool { return value > 0 }), name)
	}
}

// TestAdminAddressIsGuarded: the admin address is checked like the node's own.
func TestAdminAddressIsGuarded(t *testing.T) { inVirtualTime(t, testAdminAddressIsGuarded) }

func testAdminAddressIsGuarded(t *testing.T) {
	layout, err := config.LayoutOn(network, tempdir.New(t), 1, 1, 1)
	require.NoError(t, err)
	set, err := cluster.Initialise(layout)
	require.NoError(t, err)
	config, err := cluster.ReadNodeConfig(set.Nodes[0])
	require.NoError(t, err)

	data := config.Data
	config.Data = "nowhere" // the address is checked before the data is touched
	config.Admin = "0.0.0.0:0"
	_, err = cluster.StartNode(config, cluster.NodeOptions{Network: network})
	var insecure *rpc.InsecureListenError
	require.ErrorAs(t, err, &insecure)

	config.Admin = "nowhere"
	_, err = cluster.StartNode(config, cluster.NodeOptions{Network: network})
	require.ErrorIs(t, err, cluster.ErrConfig)

	config.Data, config.Admin = data, ""
	off, err := cluster.StartNode(config, cluster.NodeOptions{Network: network})
	require.NoError(t, err)
	require.Empty(t, off.AdminAddr())
	require.NoError(t, off.Close())
}

// An isolated backup stays in its view, and has no bound on its staleness.
func TestARestartedBackupIsReadyOnlyWithAPrimary(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := startCluster(t, cluster.Options{Admin: true, Coordinators: 1, Shards: 1})
		primary, err := c.Primary(within(t), 1)
		require.NoError(t, err)
		backup := primary%3 + 1
		readiness := func() int {
			response, err := web.Get("http://" + c.AdminAddrs()[cluster.NodeName(1, backup)] + "/readyz")
			require.NoError(t, err)
			require.NoError(t, response.Body.Close())
			return response.StatusCode
		}
		c.Isolate(1, backup)
		require.NoError(t, c.Kill(1, backup))
		require.NoError(t, c.Restart(1, backup))
		time.Sleep(15 * time.Second)
		require.Equal(t, http.StatusServiceUnavailable, readiness())
		c.Heal()
		testutil.Eventually(t, "the backup is ready", func() bool { return readiness() == http.StatusOK })
	})
}
