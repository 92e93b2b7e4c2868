//go:build e2e

package cluster_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/node/server"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/manage"
)

// contrib has the files for operators.
const contrib = "../contrib"

const alertRules = contrib + "/prometheus/alerts.yml"

// TestUnit: systemd accepts the services.
func TestUnit(t *testing.T) {
	testUnit(t, "viewline.service")
	testUnit(t, "viewline@.service")
}

func testUnit(t *testing.T, name string) {
	analyze := tool(t, "systemd-analyze")
	text, err := os.ReadFile(filepath.Join(contrib, "systemd", name))
	require.NoError(t, err)
	require.Contains(t, string(text), "/usr/local/bin/viewline")
	unit := filepath.Join(t.TempDir(), strings.Replace(name, "@", "@1", 1))
	here := strings.ReplaceAll(string(text), "/usr/local/bin/viewline", "/bin/true") // the executable must exist
	require.NoError(t, os.WriteFile(unit, []byte(here), 0o600))
	said := output(t, analyze, "verify", "--man=no", unit)
	for line := range strings.Lines(said) {
		require.NotContains(t, line, "viewline", "%s", said) // it may complain about services of this machine
	}
}

// The alerting rules pass their unit tests.
func TestAlerts(t *testing.T) {
	promtool := tool(t, "promtool")
	output(t, promtool, "check", "rules", alertRules)
	output(t, promtool, "test", "rules", filepath.Join(contrib, "prometheus", "alerts_test.yml"))
}

// tool returns the path of a program, or skips the test.
func tool(t *testing.T, name string) string {
	t.Helper()
	path, err := exec.LookPath(name)
	if err != nil {
		t.Skipf("no %s here: not checked", name)
	}
	return path
}

// output runs a program, which must succeed, and returns its output.
func output(t *testing.T, name string, arguments ...string) string {
	t.Helper()
	text, err := exec.CommandContext(within(t), name, arguments...).CombinedOutput()
	require.NoError(t, err, "%s", text)
	return string(text)
}

// With the metrics of real nodes, no alert fires for a healthy cluster, and the right ones fire when a shard loses one and then
// two of its three replicas. /readyz agrees.
func TestAlertsOfARealCluster(t *testing.T) {
	onBackends(t, func(t *testing.T, backend string) {
		promtool := tool(t, "promtool")
		c := startOn(t, backend, cluster.Options{Admin: true, Coordinators: 1, Shards: 1})
		put(t, clustertest.Clerk(t, c), "key", "value")
		all := c.AdminAddrs()
		for name, address := range all {
			awaitReady(t, address, http.StatusOK, name)
		}
		cases := []any{alertCase(t, "well", all, nil)}

		primary, err := c.Primary(within(t), 1)
		require.NoError(t, err)
		require.NoError(t, c.Kill(1, primary%3+1))
		cases = append(cases, alertCase(t, "one is gone", all, map[string]int{"ViewlineNodeDown": 1, "ViewlineNoneToSpare": 1}))

		require.NoError(t, c.Kill(1, primary))
		left := all[cluster.NodeName(1, (primary+1)%3+1)]
		awaitReady(t, left, http.StatusServiceUnavailable, "two are gone")
		code, text := ask(t, left, "/healthz")
		require.Equal(t, http.StatusOK, code, "%s", text)
		cases = append(cases, alertCase(t, "two are gone", all, map[string]int{
			"ViewlineNodeDown": 2, "ViewlineReplicaDown": 1, "ViewlineNoneToSpare": 1, "ViewlineNoPrimary": 1,
		}))

		coordinator := map[string]string{"coordinator": all[cluster.NodeName(0, 1)]}
		cases = append(cases, alertCase(t, "never scraped", coordinator, map[string]int{"ViewlineNoPrimary": 1}))
		testRules(t, promtool, "1m", cases...)
	})
}

// No alert fires for a shard that is new, has no slots or was removed, or for a removed node.
func TestNoAlertsForDeliberateChanges(t *testing.T) {
	onBackends(t, func(t *testing.T, backend string) {
		promtool := tool(t, "promtool")
		addresses, admins := startJoined(t, backend, 4)
		ctx, none := within(t), manage.ChangeOptions{}
		c, err := manage.Dial(ctx, manage.Options{Coordinators: addresses, DialOptions: onNetwork})
		require.NoError(t, err)
		defer c.Close()
		var cases []any
		scrapeAfter := func(_ any, err error) {
			require.NoError(t, err)
			_, err = c.WaitForMoves(ctx, nil)
			require.NoError(t, err)
			_, err = c.Wait(ctx, (*manage.Status).Settled)
			require.NoError(t, err)
			for name, address := range admins {
				awaitReady(t, address, http.StatusOK, name)
			}
			cases = append(cases, alertCase(t, "change "+strconv.Itoa(len(cases)), admins, nil))
		}
		isMapped := func() bool {
			_, text := ask(t, admins[addresses[0]], "/metrics")
			return strings.Contains(text, `map_group="2"`)
		}
		delete(admins, addresses[3])
		_, err = c.Drain(ctx, addresses[3], none)
		require.NoError(t, err)
		_, err = c.Wait(ctx, (*manage.Status).Settled)
		require.NoError(t, err)
		scrapeAfter(c.Remove(ctx, addresses[3], none))
		scrapeAfter(c.AddShards(ctx, 1, none))
		require.True(t, isMapped())
		scrapeAfter(c.RemoveShards(ctx, []uint32{2}, none))
		testutil.Within(t, func() bool { return !isMapped() }, testTimeout, time.Second, "the shard is removed")
		scrapeAfter(nil, nil)
		testRules(t, promtool, "5m", cases...)
	})
}

// startJoined starts nodes as viewline start does, and returns their addresses and the admin port of each.
func startJoined(t *testing.T, backend string, nodes int) (addresses []string, admins map[string]string) {
	admins = map[string]string{}
	for range nodes {
		free, err := network.Listen("127.0.0.1:0")
		require.NoError(t, err)
		require.NoError(t, free.Close())
		store, err := server.OpenStore(t.Context(), server.StoreOptions{
			Directory: tempdir.New(t), Listen: "127.0.0.1:0", Admin: free.Addr().String(), Join: addresses,
			Layout: provision.StoreLayout{Backend: backend},
			Node: server.WithMemoryBudget(server.NodeOptions{Network: network, Tuning: server.Tuning{
				ThresholdLag: 2 * time.Second, VersionHorizonLag: 4 * time.Second, RecordHorizonLag: 4 * time.Second,
				HeartbeatInterval:    200 * time.Millisecond, // slow heartbeats make virtual time cheap
				ViewChangeTimeoutMin: 600 * time.Millisecond, ViewChangeTimeoutMax: 1200 * time.Millisecond,
			}}, 4<<30),
		})
		require.NoError(t, err)
		ended := make(chan error, 1)
		go func() { ended <- store.Run(t.Context(), 0) }()
		t.Cleanup(func() { <-ended })
		addresses, admins[store.Address] = append(addresses, store.Address), free.Addr().String()
	}
	return addresses, admins
}

// testRules runs promtool tests of the shipped rules.
func testRules(t *testing.T, promtool, interval string, cases ...any) {
	t.Helper()
	rules, err := filepath.Abs(alertRules)
	require.NoError(t, err)
	tests, err := json.Marshal(map[string]any{ // JSON is YAML
		"rule_files": []string{rules}, "evaluation_interval": interval, "tests": cases,
	})
	require.NoError(t, err)
	file := filepath.Join(t.TempDir(), "tests.yml")
	require.NoError(t, os.WriteFile(file, tests, 0o600))
	output(t, promtool, "test", "rules", file)
}

// awaitReady waits until /readyz answers with this code.
func awaitReady(t *testing.T, address string, want int, why string) {
	t.Helper()
	testutil.Within(t, func() bool {
		code, _ := ask(t, address, "/readyz")
		return code == want
	}, testTimeout, 20*time.Millisecond, why)
}

// ask gets a page of an admin port. The code is 0 if there is no response.
func ask(t *testing.T, address, path string) (code int, text string) {
	t.Helper()
	request, err := http.NewRequestWithContext(within(t), http.MethodGet, "http://"+address+path, nil)
	require.NoError(t, err)
	response, err := web.Do(request)
	if err != nil {
		require.NotErrorIs(t, err, context.DeadlineExceeded)
		return 0, ""
	}
	body, err := io.ReadAll(response.Body)
	require.NoError(t, errors.Join(err, response.Body.Close()))
	return response.StatusCode, string(body)
}

// sample matches a line of /metrics: name, labels and value.
var sample = regexp.MustCompile(`(?m)^(viewline_\w+)(?:\{(.*)\})? (\S+)$`)

// alertCase is a promtool test in which the nodes export their current values for ten minutes. fire has the expected number of
// alerts by name.
func alertCase(t *testing.T, name string, nodes map[string]string, fire map[string]int) any {
	t.Helper()
	const unchanged = "+0x60"
	rules, err := os.ReadFile(alertRules)
	require.NoError(t, err)
	var series []map[string]string
	add := func(metric, labels, value string) {
		series = append(series, map[string]string{"series": metric + "{" + labels + "}", "values": value + unchanged})
	}
	for node, address := range nodes {
		instance := `job="viewline",instance="` + node + `"`
		code, text := ask(t, address, "/metrics")
		if code == 0 {
			add("up", instance, "0")
			continue
		}
		add("up", instance, "1")
		for _, found := range sample.FindAllStringSubmatch(text, -1) {
			if !bytes.Contains(rules, []byte(found[1])) {
				continue // to save time
			}
			if found[1] == "viewline_disk_free_bytes" {
				found[3] = "1e12" // the result must not depend on this machine's free space
			}
			value, err := strconv.ParseFloat(found[3], 64)
			require.NoError(t, err)
			add(found[1], strings.Trim(instance+","+found[2], ","), strconv.FormatFloat(value, 'f', -1, 64))
		}
	}
	samples := []any{}
	for alert, count := range fire {
		samples = append(samples, map[string]any{"labels": `{alertname="` + alert + `"}`, "value": count})
	}
	return map[string]any{
		"name": name, "interval": "15s", "input_series": series,
		"promql_expr_test": []any{map[string]any{
			"expr": `count by (alertname) (ALERTS{alertstate="firing"})`, "eval_time": "10m", "exp_samples": samples,
		}},
	}
}
