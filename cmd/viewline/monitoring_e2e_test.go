//go:build e2e && unix

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testing/testutil"
)

const prometheusFiles = "../../contrib/prometheus/"

// TestMonitoring checks the dashboard and the latency alerts with a real Prometheus, before and after a failover.
func TestMonitoring(t *testing.T) {
	testutil.SkipUnlessLong(t, "monitoring")
	// The label cluster is optional, so one backend runs without it.
	for backend, labels := range map[string]string{"vr": "{cluster: main}", "raft": "{}"} {
		t.Run(backend, func(t *testing.T) {
			t.Parallel()
			f := &fleet{TB: t}
			admins := []string{freeAddress(t), freeAddress(t), freeAddress(t)}
			p := startPrometheus(t, admins, labels)
			f.start(f.add("--admin", admins[0]), "--shards", "2", "--backend", backend)
			for _, admin := range admins[1:] {
				f.start(f.add("--admin", admin))
			}
			f.settle(f.node(2))
			defer f.load()()
			defer f.loadHotKey()()

			const longWaits = `histogram_quantile(0.5, rate(viewline_node_queue_wait_seconds_bucket%s[5s])) > 2.5`
			primary := p.await(fmt.Sprintf(longWaits, ""))[0].Metric["instance"]
			p.await(`ALERTS{alertname="ViewlineLongQueueWaits", alertstate="firing"}`)
			hot := f.run("hot")
			require.Regexp(t, `MAX WAIT\nstock .* [\d.]+s +[\d.]+s\n`, hot)
			t.Log(strings.Join(strings.Split(hot, "\n")[:2], "\n"))
			p.checkQueries()

			killed := slices.Index(admins, primary)
			require.NoError(t, f.node(killed).Kill())
			others := fmt.Sprintf("{instance!=%q}", primary)
			p.await(fmt.Sprintf(longWaits, others))
			f.start(f.node(killed))
			p.await(`sum(viewline_ready) == 9`)
			p.checkQueries()
			p.checkCounters(others)
			p.await(fmt.Sprintf(`resets(viewline_node_queue_wait_seconds_count{instance=%q}[1h]) == 1`, primary))
		})
	}
}

// loadHotKey starts 32 writers that each hold one key for 100 ms.
func (f *fleet) loadHotKey() (finish func()) {
	c := f.dial(clerk.Hooks{})
	ctx, cancel := context.WithCancel(f.Context())
	write := func(tx *clerk.Txn) error {
		value, err := tx.Get(ctx, "stock")
		if err != nil && !errors.Is(err, clerk.ErrNotFound) {
			return err
		}
		time.Sleep(100 * time.Millisecond)
		return tx.Put("stock", append(value, 'x'))
	}
	var running sync.WaitGroup
	for range 32 {
		running.Go(func() {
			for {
				if err := c.Update(ctx, write); ctx.Err() != nil || !assert.NoError(f, err) {
					return
				}
			}
		})
	}
	return func() {
		cancel()
		running.Wait()
	}
}

// prometheusServer is a Prometheus process with the alerting rules, whose `for` clauses are shortened.
type prometheusServer struct {
	*testing.T
	address string
}

func startPrometheus(t *testing.T, targets []string, labels string) prometheusServer {
	p, directory := prometheusServer{t, freeAddress(t)}, t.TempDir()
	rules, err := os.ReadFile(prometheusFiles + "alerts.yml")
	require.NoError(t, err)
	rules = regexp.MustCompile(`for: \w+`).ReplaceAll(rules, []byte("for: 2s"))
	require.NoError(t, os.WriteFile(filepath.Join(directory, "alerts.yml"), rules, 0o600))
	require.NoError(t, os.WriteFile(filepath.Join(directory, "prometheus.yml"), fmt.Appendf(nil, `
global: {scrape_interval: 1s, evaluation_interval: 1s}
rule_files: [alerts.yml]
scrape_configs: [{job_name: viewline, static_configs: [{targets: ["%s"], labels: %s}]}]
`, strings.Join(targets, `", "`), labels), 0o600))
	command := exec.CommandContext(t.Context(), "prometheus", "--config.file=prometheus.yml",
		"--storage.tsdb.path=data", "--log.level=warn", "--web.listen-address="+p.address)
	command.Dir, command.Stderr = directory, os.Stderr
	require.NoError(t, command.Start())
	t.Cleanup(func() { command.Wait() })
	testutil.Eventually(t, "Prometheus is ready", func() bool {
		response, err := http.Get("http://" + p.address + "/-/ready")
		return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
	})
	return p
}

// get calls the API, and decodes the data of the response.
func (p prometheusServer) get(path string, data any) {
	response, err := http.Get("http://" + p.address + "/api/v1/" + path)
	require.NoError(p, err)
	defer response.Body.Close()
	body := struct {
		Data  any
		Error string
	}{Data: data}
	require.NoError(p, json.NewDecoder(response.Body).Decode(&body))
	require.Empty(p, body.Error, path)
}

type prometheusSample struct {
	Metric map[string]string
	Value  [2]any // the time, and the value as text
}

// query returns the samples of an expression, except those that are not a number.
func (p prometheusServer) query(expression string) []prometheusSample {
	var data struct{ Result []prometheusSample }
	p.get("query?query="+url.QueryEscape(expression), &data)
	return slices.DeleteFunc(data.Result, func(s prometheusSample) bool {
		value, err := strconv.ParseFloat(s.Value[1].(string), 64)
		return err != nil || math.IsNaN(value)
	})
}

func (p prometheusServer) await(expression string) (samples []prometheusSample) {
	testutil.Eventually(p, expression, func() bool {
		samples = p.query(expression)
		return len(samples) > 0
	})
	return samples
}

// checkQueries requires data from every query of the dashboard, and from the latency alerts without their thresholds.
func (p prometheusServer) checkQueries() {
	var dashboard struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr, LegendFormat string }
		}
	}
	text, err := os.ReadFile(prometheusFiles + "dashboard.json")
	require.NoError(p, err)
	require.NoError(p, json.Unmarshal(text, &dashboard))
	require.NotEmpty(p, dashboard.Panels)
	cluster := p.await(`up{job="viewline"}`)[0].Metric["cluster"]
	variables := strings.NewReplacer("$cluster", cluster, "$__rate_interval", "10s")
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			samples := p.await(variables.Replace(target.Expr))
			for _, label := range regexp.MustCompile(`{{(\w+)}}`).FindAllStringSubmatch(target.LegendFormat, -1) {
				require.Contains(p, samples[0].Metric, label[1], panel.Title)
			}
			p.Logf("%s, %s: %d series", panel.Title, target.LegendFormat, len(samples))
		}
	}

	var rules struct {
		Groups []struct {
			Rules []struct{ Name, Query, LastError string }
		}
	}
	p.get("rules", &rules)
	queries := map[string]string{}
	for _, rule := range rules.Groups[0].Rules {
		require.Empty(p, rule.LastError, rule.Name)
		queries[rule.Name] = rule.Query
	}
	for _, name := range []string{"ViewlineSlowRequests", "ViewlineLongQueueWaits"} {
		p.await(regexp.MustCompile(`> [\d.]+`).ReplaceAllString(queries[name], ">= 0"))
	}
}

// checkCounters requires that no counter or histogram of the selected nodes has ever decreased.
func (p prometheusServer) checkCounters(selector string) {
	var names []string
	p.get("label/__name__/values", &names)
	require.Contains(p, names, "viewline_node_request_duration_seconds_bucket")
	cumulative := regexp.MustCompile(`^viewline_.*_(total|bucket|sum|count)$`)
	for _, name := range names {
		if cumulative.MatchString(name) {
			assert.Empty(p, p.query("resets("+name+selector+"[1h]) > 0"), name)
		}
	}
}
