package report

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/viewline/viewline/bench/sweep"
)

// typeRows returns the rows of Page.Types. Only the first row of a setting names it.
func (d *data) typeRows() (rows [][]string) {
	for _, point := range d.points {
		setting := cmp.Or(d.describe(point.Knobs), "all runs")
		for _, t := range point.Types {
			rows = append(rows, []string{
				setting, t.Name, number(t.Throughput.Median),
				p50Support(t.Sample).cell(fmt.Sprintf("%.1f", t.P50.Median)),
				p99Support(t.Sample).cell(fmt.Sprintf("%.1f", t.P99.Median)),
				fmt.Sprintf("%.2f", t.RetriesPerCommit.Median),
				fmt.Sprintf("%.1f %%", 100*t.RolledBack.Median),
			})
			setting = ""
		}
	}
	return rows
}

// workloadFacts returns the caveats of the runs' workloads.
func (d *data) workloadFacts() (facts []Fact) {
	if slices.ContainsFunc(d.all, func(run sweep.Run) bool { return run.Load.Warehouses > 0 }) {
		facts = []Fact{{Name: "Workload", Value: "derived from TPC-C; not comparable to published TPC-C results"}}
	}
	if clients := d.all[0].Load.Clients; clients > 1 {
		facts = append(facts, Fact{Name: "Clients", Value: fmt.Sprintf(
			"merged from %d client processes; real-time order is checked only within each process", clients)})
	}
	return facts
}
