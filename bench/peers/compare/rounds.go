package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"time"

	"github.com/viewline/viewline/internal/measure/runner"
)

// pairKey identifies a pair within a comparison.
type pairKey struct {
	Row   string `json:"row"`
	Other string `json:"other"`
	Round int    `json:"round"`
}

func keyOf(step runner.Step[*setting]) pairKey {
	return pairKey{Row: step.Setting.label, Other: step.Setting.other(), Round: step.Round}
}

// record is a measured pair, and a line of the results file.
type record struct {
	pairKey
	Terms string    `json:"terms"`
	At    time.Time `json:"at"`
	// BusyRetries counts the attempts that were discarded before this one.
	BusyRetries int `json:"busy_retries,omitempty"`
	// Sides are viewline and the other side.
	Sides [2]outcome `json:"sides"`
}

func (r record) stolen() float64 {
	return max(r.Sides[ours].Interference.Stolen, r.Sides[theirs].Interference.Stolen)
}

// rounds is the loop of pairs. Each round has one pair of every setting.
type rounds struct {
	options
	terms    string
	start    startFunc
	progress io.Writer
}

// measure runs the pairs that the results file lacks. It returns all complete pairs, also with an error.
func (r rounds) measure(ctx context.Context, settings []*setting) (_ []record, err error) {
	stored := map[pairKey]*record{}
	job := runner.Job[*setting, record]{
		// A resumed comparison has the same order.
		Steps:  runner.Schedule([][]*setting{settings}, r.pairs, rand.New(rand.NewPCG(1, 0))),
		Stored: func(step runner.Step[*setting]) (*record, error) { return stored[keyOf(step)], nil },
		Stolen: record.stolen, BusyRetries: r.busyRetries,
	}
	job.Run = func(ctx context.Context, step runner.Step[*setting], number int) (record, error) {
		fmt.Fprintf(r.progress, "pair %d of %d: %v\n", number, len(job.Steps), step)
		return r.measurePair(ctx, step)
	}
	if r.results != "" {
		job.File, err = runner.OpenRecords(r.results, func(earlier *record) error {
			if earlier.Terms != r.terms {
				return fmt.Errorf("measured with %q, not %q: use another file", earlier.Terms, r.terms)
			}
			stored[earlier.pairKey] = earlier
			return nil
		})
		if err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, job.File.Close()) }()
	}
	return runner.Run(ctx, job)
}

func (r rounds) measurePair(ctx context.Context, step runner.Step[*setting]) (record, error) {
	began := time.Now()
	p := &pair{setting: step.Setting, round: step.Round, start: r.start}
	if err := p.measure(ctx); err != nil {
		return record{}, err
	}
	fmt.Fprintf(r.progress, "  viewline %s, %s %s (%.0f s)\n",
		headline(p.outcomes[ours].Figures), p.other(), headline(p.outcomes[theirs].Figures), time.Since(began).Seconds())
	return record{
		pairKey: keyOf(step), Terms: r.terms, At: began.UTC(), BusyRetries: step.BusyRetries, Sides: p.outcomes,
	}, nil
}
