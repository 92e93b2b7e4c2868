package main

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/viewline/viewline/bench/peers/internal/backends"
	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/base/buildinfo"
	"github.com/viewline/viewline/internal/measure/hostload"
	"github.com/viewline/viewline/internal/measure/runner"
)

// The names of figures, besides those in package backends.
const (
	figureRate     = "ops/s"
	figureCPU      = "CPU us/op"
	figureTail     = "p90 of " + backends.FailoverTime
	figureRepeated = "kills with several elections"
)

// samples has the values of each figure of a setting, in the order of the rounds.
type samples map[string][]float64

func samplesOf(records []record, scenario, backend string) samples {
	all := samples{}
	for _, r := range records {
		if r.Scenario != scenario || r.Backend != backend {
			continue
		}
		for _, figures := range r.Groups {
			for name, value := range figures {
				all[name] = append(all[name], value)
			}
		}
	}
	return all
}

// summarize computes the figures from the records of all steps.
func summarize(p plan, records []record) runner.Results {
	results := runner.Results{Notes: notesOf(p, records), Parameters: []string{"scenario", "backend"}}
	for _, s := range p.scenarios {
		add := func(backend string, figures []runner.Figure) {
			results.Rows = append(results.Rows, runner.Row{Setting: []string{s.name, backend}, Figures: figures})
		}
		for i, backend := range s.backends {
			own := samplesOf(records, s.name, backend)
			add(backend, own.figures())
			for _, other := range s.backends[:i] {
				if s.load != nil {
					add(runner.Versus(backend, other), own.ratiosTo(samplesOf(records, s.name, other)))
				}
			}
		}
	}
	return results
}

func (s samples) figures() (figures []runner.Figure) {
	for _, name := range slices.Sorted(maps.Keys(s)) {
		figures = append(figures, runner.Figure{Name: name, Interval: runner.Summarize(s[name])})
	}
	times := slices.Sorted(slices.Values(s[backends.FailoverTime]))
	if len(times) == 0 {
		return figures
	}
	exact := func(name string, value float64) runner.Figure {
		interval := runner.Interval{Runs: len(times), Median: value, Low: value, High: value}
		return runner.Figure{Name: name, Interval: interval}
	}
	repeated := slices.DeleteFunc(slices.Clone(s[backends.Elections]), func(n float64) bool { return n == 1 })
	return append(figures, exact(figureTail, times[(9*len(times)-1)/10]), exact(figureRepeated, float64(len(repeated))))
}

// ratiosTo returns the ratios between runs of the same round.
func (s samples) ratiosTo(other samples) (figures []runner.Figure) {
	for _, name := range []string{figureRate, figureCPU} {
		var ratios []float64
		for round, value := range s[name] {
			ratios = append(ratios, value/other[name][round])
		}
		figures = append(figures, runner.RatioOf(name, ratios))
	}
	return figures
}

func busyWarning(records []record) string {
	var usages []hostload.Usage
	retries := 0
	for _, r := range records {
		usages, retries = append(usages, r.Interference), retries+r.BusyRetries
	}
	return runner.BusyWarning(usages, retries)
}

// notesOf describes the build, the machine and the method.
func notesOf(p plan, records []record) (notes []string) {
	if warning := busyWarning(records); warning != "" {
		notes = append(notes, "Warning: "+warning)
	}
	machine := sweep.CurrentMachine("")
	notes = append(notes, "Command: make benchmarks ONLY=protocols", "Build: commit "+records[0].Commit+".",
		"Release: "+buildinfo.Version+".", "Date: "+records[0].At.Format(time.DateOnly)+".",
		fmt.Sprintf("Machine: %s, %d cores, %s, %s.", machine.CPU, machine.Cores, machine.System, machine.Go),
		"Backends: raft is hashicorp/raft on bbolt, raft/wal the same on the wal, and etcd/wal go.etcd.io/raft.",
		fmt.Sprintf("All backends: %v.", backends.StandardTerms()))
	for _, s := range p.scenarios {
		own := slices.DeleteFunc(slices.Clone(records), func(r record) bool { return r.Scenario != s.name })
		switch f := s.failure; {
		case s.load != nil:
			notes = append(notes, fmt.Sprintf("%q: 3 replicas, 128 bytes, %d rounds of %v after a warm-up of %v. %s",
				s.name, s.rounds, s.load.Duration, s.load.Warmup, describeDisturbances(own)))
		case f != nil:
			notes = append(notes, fmt.Sprintf("%q: %d rounds, groups at once: %d, added round trip: %v, "+
				"successor's lag: %d MiB, successor killed: %t. %s",
				s.name, s.rounds, s.groups, f.RoundTrip, f.LagBytes>>20, f.KillSuccessor, describeDisturbances(own)))
		default:
			for _, r := range own {
				notes = append(notes, r.Policy+".")
			}
		}
	}
	return append(notes, runner.EstimatesNote)
}

func describeDisturbances(records []record) string {
	void := 0
	for _, r := range records {
		void += r.Void
	}
	stolen := runner.Values(records, func(r record) float64 { return 100 * r.Interference.Stolen })
	return fmt.Sprintf("Void runs: %d. Stolen CPU time: median %.0f %%, at most %.0f %%.",
		void, runner.Summarize(stolen).Median, slices.Max(stolen))
}
