package group

import (
	"context"

	"github.com/viewline/viewline/internal/verify/seeds"
)

// Batch describes a range of seeds to run.
type Batch struct {
	// Options apply to every seed. Their Seed and Trace are ignored.
	Options Options
	// Start is the first seed, and Count the number of seeds.
	Start, Count uint64
	// FailuresMax is the number of failed seeds after which the batch stops; default 5.
	FailuresMax int
	// Progress, if not nil, is called after every ProgressEvery seeds, never concurrently.
	Progress      func(totals *Totals)
	ProgressEvery uint64
}

// Totals are the results of many seeds.
type Totals struct {
	Seeds, Committed, ViewChanges, Events uint64
	HealTicksMax                          int
	Coverage                              Coverage
	// Failures are the reports of the seeds with a violation. TwoWays lists the nondeterministic seeds, whose second
	// run differed from the first.
	Failures []Report
	TwoWays  []uint64
}

// OK reports whether no problem was found.
func (t *Totals) OK() bool { return len(t.Failures) == 0 && len(t.TwoWays) == 0 }

func (t *Totals) add(report *Report) {
	t.Seeds++
	t.Committed += uint64(report.Committed)
	t.ViewChanges += uint64(report.ViewChanges)
	t.Events += report.Events
	t.HealTicksMax = max(t.HealTicksMax, report.HealTicks)
	t.Coverage.Add(&report.Coverage)
	if report.Violation != nil {
		t.Failures = append(t.Failures, *report)
	}
}

// repeatEvery: one seed in this many is run twice, and both runs must be the same.
const repeatEvery = 100

// Run runs the seeds on all cores until all are done, enough have failed, or the context ends.
func (b Batch) Run(ctx context.Context) *Totals {
	var totals Totals
	seeds.Range[Report]{
		Start: b.Start, Count: b.Count, RepeatEvery: repeatEvery, FailuresMax: b.FailuresMax, NewWorker: b.Options.newWorker,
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

// newWorker returns a worker for seeds.Range that runs each seed with these options, without a trace.
func (o Options) newWorker() (run func(uint64) (Report, uint64), release func()) {
	var runner Runner
	return func(seed uint64) (Report, uint64) {
		o.Seed, o.Trace = seed, nil
		report := runner.Run(o)
		return report, report.EventHash
	}, func() {}
}
