package benchcmd

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/measure/ratio"
	"github.com/viewline/viewline/internal/measure/runner"
)

// backendFigure is a row of the comparison.
type backendFigure struct {
	Name string         `json:"name"`
	Unit string         `json:"unit"`
	VR   sweep.Interval `json:"vr"`
	Raft sweep.Interval `json:"raft"`
	// Ratio divides Raft's runs by VR's, round by round.
	Ratio sweep.Interval `json:"raft_over_vr"`
	// Better is "VR", "Raft", or empty unless the ratio is a difference. Verdict and Rounds are those of ratio.Estimate.
	// All three allow for the number of figures, unlike the estimate in Ratio.
	Better  string `json:"better"`
	Verdict string `json:"verdict"`
	Rounds  int    `json:"rounds_to_settle,omitempty"`

	lacksCalls bool // for a p99, which more rounds would not change
}

// backendFigures omits a load that lacks a run on either backend.
func backendFigures(runs []sweep.Run) (figures []backendFigure) {
	figure := func(name, unit string, vr, raft, ratio sweep.Interval) backendFigure {
		return backendFigure{Name: name, Unit: unit, VR: vr, Raft: raft, Ratio: ratio}
	}
	for _, r := range sweep.Ratios(runs, "backend", "raft", "vr") {
		load := r.Others[loadKnob]
		points := sweep.Summarise(runsOfLoad(runs, load)) // sorted by name
		raft, vr := points[0], points[1]
		switch load {
		case throughputLoad:
			figures = slices.Insert(figures, 0, figure("throughput", "commits/s", vr.Throughput, raft.Throughput, r.Throughput))
		case latencyLoad:
			tail := figure("p99 latency", "ms", vr.P99, raft.P99, r.P99)
			tail.lacksCalls = !vr.Sample.SupportsP99() || !raft.Sample.SupportsP99()
			figures = append(figures, figure("median latency", "ms", vr.P50, raft.P50, r.P50), tail)
		case failoverLoad:
			figures = append(figures, figure("failover", "ms", vr.Max, raft.Max, r.Max))
		}
	}
	figures = append(figures, rejoinFigures(runs)...)
	for i := range figures {
		figures[i].judge(len(figures))
	}
	return figures
}

// rejoinFigures returns the figures of the runs in which a backup has missed writes.
func rejoinFigures(runs []sweep.Run) []backendFigure {
	of := map[string][]sweep.Run{}
	for _, run := range runs {
		if run.Load.MissedBytes > 0 {
			of[run.Knobs["backend"]] = append(of[run.Knobs["backend"]], run)
		}
	}
	pairs := runner.Pairs(of["raft"], of["vr"], func(run sweep.Run) int { return run.Repeat })
	if len(pairs) == 0 {
		return nil
	}
	figure := func(name string, took func(*bench.Result) time.Duration) backendFigure {
		ms := func(run sweep.Run) float64 { return float64(took(run.Result)) / float64(time.Millisecond) }
		ratios := runner.PairedRatios(pairs, ms)
		f := backendFigure{Name: name, Unit: "ms", Ratio: sweep.IntervalOf(ratios)}
		f.Ratio.Estimate = sweep.Estimate(ratio.Of(ratios))
		f.VR = sweep.IntervalOf(runner.Values(of["vr"], ms))
		f.Raft = sweep.IntervalOf(runner.Values(of["raft"], ms))
		return f
	}
	return []backendFigure{
		figure("catch-up", func(r *bench.Result) time.Duration { return r.CatchUp }),
		figure("recovery", func(r *bench.Result) time.Duration { return r.Recovery }),
	}
}

// judge sets the verdict of one of so many figures.
func (f *backendFigure) judge(figures int) {
	if f.lacksCalls || f.Ratio.Estimate.Pairs == 0 {
		f.Verdict = ratio.Inconclusive
		return
	}
	e := ratio.Estimate(f.Ratio.Estimate).Among(figures)
	f.Verdict = e.Verdict
	f.Rounds = e.Rounds
	switch {
	case e.Verdict != ratio.Differs:
	case (e.Mean < 1) == (f.Unit == "ms"):
		f.Better = "Raft"
	default:
		f.Better = "VR"
	}
}

// backendsAnswer has a sentence for each verdict.
func backendsAnswer(figures []backendFigure) (text string) {
	var sentences []string
	names := map[string][]string{} // of the figures, by sentence
	for _, f := range figures {
		sentence, name := "Inconclusive, with the rounds that would probably settle it", f.Name
		switch {
		case f.lacksCalls:
			sentence = "There are too few calls to compare"
		case f.Verdict == ratio.Inconclusive && f.Rounds == 0:
			sentence = "Only a longer --duration can compare"
		case f.Ratio.Estimate.Pairs < ratio.PairsMin:
			sentence = "There are too few repeats to compare"
		case f.Verdict == ratio.Differs:
			sentence = f.Better + " is better in"
		case f.Verdict == ratio.Equal:
			sentence = "The backends are equal within 10 % in"
		default:
			name += fmt.Sprintf(" (%d)", f.Rounds)
		}
		if names[sentence] == nil {
			sentences = append(sentences, sentence)
		}
		names[sentence] = append(names[sentence], name)
	}
	for _, sentence := range sentences {
		text += sentence + ": " + strings.Join(names[sentence], ", ") + ".\n"
	}
	return text
}

// backendsWarning adds to sweep.Warning whether a resting cluster has slowed the other. Only the throughput load needs
// all cores.
func backendsWarning(runs []sweep.Run, cores int) string {
	warnings := []string{sweep.Warning(runs), sweep.RestWarning(runsOfLoad(runs, throughputLoad), "backend", cores)}
	return strings.Join(slices.DeleteFunc(warnings, func(w string) bool { return w == "" }), "; ")
}

// writeBackends prints a row for each figure, and the answer.
func (a *app) writeBackends(header *sweep.Header, runs []sweep.Run) error {
	figures, warning := backendFigures(runs), backendsWarning(runs, header.Machine.Cores)
	if a.Output == "json" {
		return a.WriteJSON(map[string]any{"machine": header.Machine, "figures": figures, "warning": warning})
	}
	a.warn(warning)
	var rows [][]any
	for _, f := range figures {
		digits := 0
		if f.VR.Median < 100 {
			digits = 2
		}
		cells := []any{formatMedian(f.VR, digits), formatMedian(f.Raft, digits), formatRatio(f.Ratio)}
		if f.lacksCalls {
			cells = []any{"-", "-", "-"}
		}
		rows = append(rows, slices.Concat([]any{f.Name, f.Unit}, cells, []any{f.Ratio.Estimate.Pairs}))
	}
	if err := a.WriteTable([]string{"figure", "unit", "vr", "raft", "raft ÷ vr", "rounds"}, rows); err != nil {
		return err
	}
	const legend = "medians; the ratio is the geometric mean of the rounds (95% confidence interval)\n" + ratio.Legend +
		"\nthe sentences use wider intervals, which hold for all figures together"
	_, err := fmt.Fprintf(a.Out, "\n%s\n%s\n", backendsAnswer(figures), legend)
	return err
}
