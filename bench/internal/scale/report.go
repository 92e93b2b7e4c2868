package main

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/viewline/viewline/bench/internal/runner"
)

// markdown returns the generated part of the page.
func (r results) markdown() string {
	return strings.Join([]string{r.throughput(), r.model(), r.ceiling(), fmt.Sprintf(
		"[scale.json](../results/scale.json): %s, commit %s, %s, load average %s before the run.\n", r.Date, r.Machine.Viewline, r.Machine.CPU, r.LoadAverage,
	)}, "\n")
}

func (r results) throughput() string {
	var linear float64 // per node
	for _, s := range r.Simulated {
		if s.Nodes == groupSize {
			linear = max(linear, s.Rate/groupSize)
		}
	}
	var rows [][]string
	for _, s := range r.Simulated {
		rows = append(rows, []string{
			strconv.Itoa(s.Nodes), strconv.Itoa(s.Callers), runner.Number(s.Rate), percent(s.Rate / float64(s.Nodes) / linear),
			fmt.Sprintf("%.0f", 1000*float64(s.Nodes*s.Callers)/s.Rate), fmt.Sprintf("%.1f", s.PerCommit.Work[workMessage]),
			percent(s.BusiestCPU), percent(s.PrimaryCPU), percent(s.timestampRate() * r.timestampMicros() / 1e6), percent(s.ClientCPU), percent(s.BusiestDisk),
		})
	}
	return runner.MarkdownTable([]string{
		"nodes", "callers per client", "simulated commits/s", "of linear", "mean latency, ms", "messages per commit",
		"CPU: busiest node", "node of the coordinator's primary", "its timestamps alone", "busiest client", "busiest disk",
	}, rows) + "\nLinear is the best rate of three nodes, times N/3.\n"
}

// model states the costs, and compares them with the runs that were not used to fit them.
func (r results) model() string {
	var units []string
	for kind, name := range r.Kinds {
		units = append(units, fmt.Sprintf("%s %.1f", name, r.Costs.Node[kind]))
	}
	var rows [][]string
	for _, m := range r.Measured {
		if !m.Validation {
			continue
		}
		simulation := "-"
		for _, s := range r.Simulated {
			if s.Nodes == groupSize && m.Clients == s.Nodes && m.Callers == s.Callers {
				simulation = runner.Number(s.PerCommit.Micros)
			}
		}
		rows = append(rows, []string{
			strconv.Itoa(m.Clients), strconv.Itoa(m.Callers), runner.Number(m.Nodes.Micros), runner.Number(r.Costs.Node.dot(m.Nodes.Work)), simulation,
		})
	}
	return fmt.Sprintf("A node's CPU costs in µs: %s.\nAn fsync occupies the disk for %d µs. Two further real runs, on three nodes, validate the model:\n\n",
		strings.Join(units, ", "), r.Costs.Fsync.Microseconds()) +
		runner.MarkdownTable([]string{"clients", "callers per client", "measured CPU per commit, µs", "predicted from its counters", "simulated"}, rows)
}

// ceiling states the coordinator's capacity, and the cluster sizes that would exhaust it.
func (r results) ceiling() string {
	var rows [][]string
	var batched, unbatched float64 // requests per second and node
	for _, m := range r.Measured {
		switch {
		case m.Kind == loadTimestamps:
			rows = append(rows, []string{
				strconv.Itoa(m.Clients), runner.Number(m.Rate), runner.Number(m.Rate * float64(m.Size)), percent(m.Rate * m.Nodes.Micros / 1e6),
				runner.Number(m.Nodes.Micros), runner.Number(1e6 / m.Nodes.Micros),
			})
		case m.Kind == loadTransfer && m.Callers == 1:
			unbatched = m.Nodes.Work[workTimestamp] * 1e6 / m.Nodes.Micros
		}
	}
	for _, s := range r.Simulated {
		batched = max(batched, s.timestampRate()/float64(s.Nodes))
	}
	capacity := 1e6 / r.timestampMicros()
	return fmt.Sprintf("The coordinator's ceiling is measured on real processes, with three replicas and %d timestamps per request:\n\n", timestampBatch) +
		runner.MarkdownTable([]string{"clients", "requests/s", "timestamps/s", "primary's CPU", "µs per request", "ceiling of one core, requests/s"}, rows) +
		fmt.Sprintf("\nThe simulated clusters send up to %.0f requests/s per node, so the lower ceiling becomes the limit at **about %.0f nodes**.\n"+
			"If every clerk has only one caller, a saturated real node causes %s requests/s, and the limit is about %.0f nodes.\n",
			batched, capacity/batched, runner.Number(math.Round(unbatched)), capacity/unbatched)
}

// timestampMicros returns the highest measured CPU time of a timestamp request.
func (r results) timestampMicros() (micros float64) {
	for _, m := range r.Measured {
		if m.Kind == loadTimestamps {
			micros = max(micros, m.Nodes.Micros)
		}
	}
	return micros
}

// timestampRate returns the requests per second to the coordinator.
func (s simulated) timestampRate() float64 { return s.Rate * s.PerCommit.Work[workTimestamp] }

func percent(fraction float64) string { return fmt.Sprintf("%.0f %%", 100*fraction) }
