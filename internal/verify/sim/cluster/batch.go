package cluster

import (
	"context"

	"github.com/viewline/viewline/internal/verify/seeds"
	"github.com/viewline/viewline/internal/verify/sim/virtual"
)

// Batch describes a range of seeds to run.
type Batch struct {
	// Start is the first seed, and Count the number of seeds.
	Start, Count uint64
	// Params returns the parameters of a seed; default DrawParams.
	Params func(seed uint64) Params
	// FailuresMax is the number of failed seeds after which the batch stops; default 5.
	FailuresMax int
	// Progress, if not nil, is called after every ProgressEvery seeds, never concurrently.
	Progress      func(totals *Totals)
	ProgressEvery uint64
}

// Totals are the results of many seeds.
type Totals struct {
	Seeds, Steps uint64
	Coverage     Coverage
	Chains       Chains
	Moves        Moves
	Nodes        Nodes
	DamagedFiles uint64
	// Failures are the reports of the seeds with a problem. TwoWays lists the nondeterministic seeds, whose second run
	// differed from the first.
	Failures []Report
	TwoWays  []uint64

	spills spillCounts
}

// repeatEvery: one seed in this many is run twice, and both runs must be the same.
const repeatEvery = 50

// Run runs the seeds on all cores until all are done, enough have failed, or the context ends.
func (b Batch) Run(ctx context.Context) *Totals {
	if b.Params == nil {
		b.Params = DrawParams
	}
	var totals Totals
	seeds.Range[Report]{
		Start: b.Start, Count: b.Count, RepeatEvery: repeatEvery, FailuresMax: b.FailuresMax,
		NewWorker: func() (func(uint64) (Report, uint64), func()) {
			var pool virtual.Pool
			return func(seed uint64) (Report, uint64) {
				report := runSeed(seed, b.Params(seed), nil, &pool)
				return report, report.Hash
			}, pool.Close
		},
		Add: func(report *Report, deterministic bool) int {
			totals.add(report)
			if !deterministic {
				totals.TwoWays = append(totals.TwoWays, report.Seed)
			}
			if b.Progress != nil && totals.Seeds%b.ProgressEvery == 0 {
				b.Progress(&totals)
			}
			return len(totals.Failures) + len(totals.TwoWays)
		},
	}.Run(ctx)
	return &totals
}

func (t *Totals) add(report *Report) {
	t.Seeds++
	t.Steps += report.Steps
	t.Coverage.Add(&report.Coverage)
	t.Chains.add(report.Chains)
	t.Moves.add(&report.Moves)
	t.Nodes.add(&report.Nodes)
	t.spills.add(report.spills)
	t.DamagedFiles += report.DamagedFiles
	if len(report.Problems) > 0 {
		t.Failures = append(t.Failures, *report)
	}
}
