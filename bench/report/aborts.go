package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/viewline/viewline/bench/sweep"
)

// meaning explains an abort reason.
func meaning(reason string) string {
	return map[string]string{
		"stale read":             "a key that the transaction had read was overwritten before it committed",
		"conflict with prepared": "a prepared, undecided transaction held one of the keys",
		"read by later":          "a transaction with a later timestamp had already read a key that this one writes",
		"needs newer timestamp":  "a transaction with a later timestamp had committed first",
		"too old":                "the transaction's timestamp was too old",
		"other lead":             "the shard had a new primary",
		"lock denied":            "another transaction held a lock that this one needed",
		"limit":                  "a shard was at one of its limits",
	}[reason]
}

// aborts plots the retries by abort reason.
func (d *data) aborts() (Plot, bool) {
	across, ok := d.firstAxis(knobTheta, knobWarehouses, knobCallers)
	reasons := d.reasons()
	if !ok || len(reasons) == 0 {
		return Plot{}, false
	}
	v := d.asPanels(panelsMax, across.knob)
	chart := Chart{Kind: "bars", X: label(across.knob), Y: "retries per commit", XNames: across.values, Series: reasons}
	chart.Panels, _ = v.names()
	t := newTable(d, "reason", "aborts_per_commit")
	for _, point := range d.points {
		all := 0.0
		each := d.abortsOf(point, reasons)
		panel, _, shown := v.locate(point.Knobs)
		x := float64(slices.Index(across.values, point.Knobs[across.knob]))
		for i, reason := range reasons {
			t.add(point.Knobs, reason, digits(each[reason]))
			all += each[reason]
			if shown {
				chart.Rows = append(chart.Rows, Row{Panel: panel, Series: i, X: x, Y: each[reason]})
			}
		}
		if shown {
			chart.Totals = append(chart.Totals, d.totalOf(point, panel, x, all, abortsMetric().of))
		}
	}
	answer, main := d.answerAborts(reasons)
	return Plot{
		ID: "aborts", Title: "Why are transactions retried?", Answer: answer, Chart: chart, CSV: t.String(),
		Notes: slices.Concat(explain(reasons, main), []string{noteTotals}, v.notes()),
	}, true
}

// answerAborts describes the setting with the most retries, and returns their main reason.
func (d *data) answerAborts(reasons []string) (text, main string) {
	most := abortsMetric()
	most.lower = false
	r := d.rank(most, d.points, 1)
	share, all := d.abortsOf(r.leader, reasons), 0.0
	main = reasons[0]
	for _, reason := range reasons {
		all += share[reason]
		if share[reason] > share[main] {
			main = reason
		}
	}
	text = fmt.Sprintf("%s, there are %s retries per commit",
		upper(strings.TrimSpace(with(d.describe(r.leader.Knobs)))), number(all))
	if all > 0 {
		text += fmt.Sprintf(", %.0f %% of them for “%s”", 100*share[main]/all, main)
		if meaning(main) != "" {
			text += ": " + meaning(main)
		}
	}
	if r.hasWinner() {
		return text + ". All other settings have fewer.", main
	}
	rivals := count(fmt.Sprint(len(r.equal)+len(r.open)), "other setting")
	return fmt.Sprintf("%s. %s may have as many.", text, rivals), main
}

func explain(reasons []string, except string) (notes []string) {
	for _, reason := range reasons {
		if text := meaning(reason); text != "" && reason != except {
			notes = append(notes, fmt.Sprintf("“%s”: %s.", reason, text))
		}
	}
	return notes
}

// reasons returns the reasons of all aborts, the most frequent one first.
func (d *data) reasons() (reasons []string) {
	total := map[string]uint64{}
	for _, run := range d.runs {
		for reason, n := range run.Result.Aborts {
			total[reason] += n
			if !slices.Contains(reasons, reason) {
				reasons = append(reasons, reason)
			}
		}
	}
	slices.Sort(reasons)
	slices.SortStableFunc(reasons, func(a, b string) int { return cmp.Compare(total[b], total[a]) })
	return reasons
}

// abortsOf returns the aborts per commit over all runs of a setting, by reason.
func (d *data) abortsOf(point sweep.Point, reasons []string) map[string]float64 {
	commits, each := uint64(0), map[string]float64{}
	for _, run := range d.runs {
		if includes(run.Knobs, point.Knobs) {
			commits += run.Result.Commits
			for _, reason := range reasons {
				each[reason] += float64(run.Result.Aborts[reason])
			}
		}
	}
	for reason := range each {
		each[reason] /= float64(max(commits, 1))
	}
	return each
}

// describe names the values of the knobs in which settings differ.
func (d *data) describe(knobs map[string]string) string {
	var parts []string
	for _, a := range d.axes {
		parts = append(parts, describeValue(a.knob, knobs[a.knob]))
	}
	return list(parts)
}
