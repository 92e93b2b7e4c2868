package report

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/measure/runner"
)

// serializable is the verdict of a verified run.
const serializable = "SERIALIZABLE"

// Fact is a line at the top of the page: a text, or flags.
type Fact struct {
	Name  string
	Value string
	Flags []string
}

// facts describes a sweep: when it ran, on what, and the settings that all its runs share.
func (d *data) facts(header *sweep.Header) []Fact {
	var axes, values []string // the knobs, and their flags
	for _, a := range header.Plan.Axes {
		if len(a.Values) > 1 {
			axes, values = append(axes, a.Knob), append(values, "--vary "+quoted(a.Knob+"="+strings.Join(named(a.Values), ",")))
		}
	}
	measured := describeSweep(Sweep{Name: "Measured", Header: header, Runs: d.all})
	facts := []Fact{machineFact(header.Machine), measured, d.noise(), {Name: "Varied", Flags: values}}
	if name := header.Plan.TargetName; name != "" {
		facts[0].Name = "Clients' machine"
		facts = append(facts, Fact{Name: "Existing cluster", Value: name})
	}
	return slices.Concat(facts, sharedBy(d.all, axes), d.backends(), d.modeFacts(), d.workloadFacts())
}

// backends lists the effective log and leases of each backend, if the runs have several backends.
func (d *data) backends() (facts []Fact) {
	byName := map[string][]string{}
	for _, run := range d.all {
		terms := run.Terms()
		if name := backendName(terms.Backend); !slices.Contains(byName[name], terms.String()) {
			byName[name] = append(byName[name], terms.String())
		}
	}
	if len(byName) < 2 {
		return nil
	}
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(byName))) {
		facts = append(facts, Fact{Name: name + " runs with", Value: strings.Join(slices.Sorted(slices.Values(byName[name])), "; or ")})
	}
	return facts
}

// readFacts gives the latency and the availability of the reads in each setting that has a staleness.
func (d *data) readFacts() (facts []Fact) {
	for _, p := range d.points {
		if r := p.Reads; r != nil {
			facts = append(facts, Fact{Name: "Reads" + with(d.describe(p.Knobs)), Value: fmt.Sprintf(
				"p50 %s, p99 %s, longest wait %s; %s served and %s failed, with a deadline of %v (medians of the runs)",
				p50Support(r.Sample).millis(r.P50), p99Support(r.Sample).millis(r.P99),
				maxSupport(r.Sample).millis(r.Max),
				number(r.Served.Median), number(r.Failed.Median), p.Setting.Load.ReadDeadline)})
		}
	}
	return facts
}

// named replaces an empty value with sweep.None.
func named(values []string) []string {
	all := make([]string, len(values))
	for i, value := range values {
		all[i] = cmp.Or(value, sweep.None)
	}
	return all
}

func machineFact(m sweep.Machine) Fact {
	return Fact{Name: "Machine", Value: fmt.Sprintf("%s, %d cores, %.0f GiB, %s", m.CPU, m.Cores, float64(m.MemoryBytes)/(1<<30), m.System)}
}

// describeSweep says when a sweep ran, with which versions, and how busy the machine was.
func describeSweep(s Sweep) Fact {
	last, busiest := s.Header.Began, 0.0
	for _, run := range s.Runs {
		if run.Began.After(last) {
			last = run.Began
		}
		busiest = max(busiest, run.LoadAverage)
	}
	text := fmt.Sprintf("%s to %s", s.Header.Began.UTC().Format("2006-01-02 15:04"), last.UTC().Format("2006-01-02 15:04 MST"))
	text += fmt.Sprintf(", with viewline %s and %s",
		cmp.Or(s.Header.Machine.Viewline, "of an unknown version"), s.Header.Machine.Go)
	runs := count(fmt.Sprint(len(s.Runs)), "run")
	if planned := s.Header.Plan.Runs(); len(s.Runs) < planned {
		runs = fmt.Sprintf("%d of %s, as the others were void or have not run", len(s.Runs), count(fmt.Sprint(planned), "run"))
	}
	return Fact{Name: s.Name, Value: text + fmt.Sprintf("; %s, with a prior load average of at most %.1f", runs, busiest)}
}

// noisy is the spread between runs, in percent, above which the page warns of noise.
const noisy = 50

// noise says how much the runs of one setting differ.
func (d *data) noise() Fact {
	var widths []float64
	for _, point := range d.points {
		if point.Runs > 1 && point.Throughput.Median > 0 {
			rates := runner.Values(d.runsOf(point.Knobs), throughputMetric().of)
			widths = append(widths, 100*(slices.Max(rates)-slices.Min(rates))/point.Throughput.Median)
		}
	}
	if len(widths) == 0 {
		return Fact{}
	}
	text := fmt.Sprintf("the throughput of one setting differs by %s %% between its runs", span(widths, formatPercent))
	if sweep.IntervalOf(widths).Median > noisy { // most settings are noisy
		text += "; this hides small differences, so measure on an idle machine"
	}
	return Fact{Name: "Noise", Value: text}
}

// Checked says whether every run was serializable.
type Checked struct {
	Good bool
	Text string
	Bad  []string // the failed runs, with their verdicts
}

// badMax bounds the list of runs that failed.
const badMax = 20

func checked(d *data) Checked {
	recorded, measured := 0, time.Duration(0)
	c := Checked{Good: len(d.runs) == len(d.all)}
	for _, run := range d.all {
		recorded += run.Result.Recorded
		measured += time.Duration(run.Result.Seconds * float64(time.Second))
		if run.Result.Verdict != serializable && len(c.Bad) < badMax {
			c.Bad = append(c.Bad, fmt.Sprintf("%s, run %d: %s", d.describe(run.Knobs), run.Repeat, run.Result.Verdict))
		}
	}
	c.Text = fmt.Sprintf("Every run was SERIALIZABLE, %d of %d", len(d.runs), len(d.all))
	if !c.Good {
		c.Text = fmt.Sprintf("%d of %d runs were not SERIALIZABLE, or void; the figures leave them out", len(d.all)-len(d.runs), len(d.all))
	}
	c.Text += fmt.Sprintf(": %s transactions were recorded in %s, and replayed in the order of their timestamps.", number(float64(recorded)), formatDuration(measured))
	return c
}

// formatDuration formats a duration in seconds or minutes.
func formatDuration(d time.Duration) string {
	if d < 2*time.Minute {
		return number(d.Seconds()) + " seconds"
	}
	return number(math.Round(d.Minutes())) + " minutes"
}

// upper capitalizes the first letter.
func upper(text string) string { return strings.ToUpper(text[:1]) + text[1:] }
