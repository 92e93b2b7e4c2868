package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os/exec"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/internal/runner"
	"github.com/viewline/viewline/internal/proc"
)

// The two builds.
const (
	oldBuild = "old"
	newBuild = "new"
)

// voidMax is the number of consecutive void runs that ends a comparison.
const voidMax = 3

// comparison describes the runs to make.
type comparison struct {
	oldProgram, newProgram string
	rows                   []row
	pairs                  int
	flags                  []string // of every run
	results                string   // a path, or ""
}

// candidate is a row on one build.
type candidate struct {
	row   row
	build string
}

// String identifies the candidate in progress messages and errors.
func (c candidate) String() string { return c.row.name + ", " + c.build }

// record is one run, and a line of the results file.
type record struct {
	Row   string `json:"row"`
	Build string `json:"build"`
	Round int    `json:"round"`
	// Terms are the programs and flags that all runs of a file share.
	Terms       string        `json:"terms"`
	LoadAverage string        `json:"load_average"`
	Result      *bench.Result `json:"result"`
}

// benchFunc runs `viewline bench` once.
type benchFunc func(ctx context.Context, program string, flags []string) (*bench.Result, error)

// measure makes the runs that the results file lacks. It returns all completed runs, also with an error.
func (c *comparison) measure(ctx context.Context, run benchFunc, progress io.Writer) (_ []record, err error) {
	oldPrint, oldErr := runner.Fingerprint(c.oldProgram)
	newPrint, newErr := runner.Fingerprint(c.newProgram)
	if err := errors.Join(oldErr, newErr); err != nil {
		return nil, err
	}
	terms := fmt.Sprintf("old %s, new %s, %s", oldPrint, newPrint, strings.Join(c.flags, " "))
	var groups [][]candidate
	for _, r := range c.rows {
		groups = append(groups, []candidate{{r, oldBuild}, {r, newBuild}})
	}
	job := runner.Job[candidate, record]{
		Steps: runner.Schedule(groups, c.pairs, rand.New(rand.NewPCG(1, 0))), Void: bench.ErrVoid, VoidMax: voidMax, RetryVoid: true,
	}
	var known []record
	if c.results != "" {
		if job.File, known, err = openResults(c.results, terms); err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, job.File.Close()) }()
	}
	job.Stored = func(s runner.Step[candidate]) (*record, error) {
		i := slices.IndexFunc(known, func(r record) bool {
			return r.Row == s.Setting.row.name && r.Build == s.Setting.build && r.Round == s.Round
		})
		if i < 0 {
			return nil, nil
		}
		return &known[i], nil
	}
	job.Run = func(ctx context.Context, s runner.Step[candidate], number int) (r record, err error) {
		r = record{Row: s.Setting.row.name, Build: s.Setting.build, Round: s.Round, Terms: terms, LoadAverage: runner.LoadAverage()}
		program := map[string]string{oldBuild: c.oldProgram, newBuild: c.newProgram}[r.Build]
		if r.Result, err = run(ctx, program, slices.Concat(strings.Fields(s.Setting.row.flags), []string{"--seed", strconv.Itoa(s.Round)}, c.flags)); err != nil {
			fmt.Fprintf(progress, "run %d of %d: %v: failed\n", number, len(job.Steps), s)
			return r, err
		}
		fmt.Fprintf(progress, "run %d of %d: %v: %.0f commits/s, p99 %v\n", number, len(job.Steps), s, r.Result.CommitsPerSecond, r.Result.P99)
		known = append(known, r)
		return r, checkSameLoad(known, r)
	}
	return runner.Run(ctx, job)
}

// openResults opens a results file, whose runs must have these terms.
func openResults(path, terms string) (file *runner.File, stored []record, err error) {
	file, err = runner.Open(path, func(line []byte) error {
		var r record
		if err := json.Unmarshal(line, &r); err != nil {
			return err
		}
		if r.Terms != terms || r.Result == nil {
			return fmt.Errorf("measured with %q, not %q: remove the file or use another", r.Terms, terms)
		}
		stored = append(stored, r)
		return nil
	})
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", path, err)
	}
	return file, stored, nil
}

// checkSameLoad fails if a run of the same row had another load than r, as it would if the builds had different defaults.
func checkSameLoad(known []record, r record) error {
	load := func(r record) bench.Options {
		o := r.Result.Options
		o.Prefix, o.Seed, o.RecordMax = "", 0, 0
		return o
	}
	for _, other := range known {
		if other.Row == r.Row && !reflect.DeepEqual(load(other), load(r)) {
			return fmt.Errorf("the loads differ: %s ran %+v, and %s ran %+v", other.Build, load(other), r.Build, load(r))
		}
	}
	return nil
}

// runBench is the benchFunc for real programs. VIEWLINE_ variables are removed, because builds may interpret them differently.
func runBench(ctx context.Context, program string, flags []string) (*bench.Result, error) {
	var output, diagnostics bytes.Buffer
	command := exec.Command(program, append([]string{"bench", "-o", "json", "--progress=false"}, flags...)...)
	command.Env, command.Stdout, command.Stderr = proc.EnvironWithout("VIEWLINE_"), &output, &diagnostics
	err := runner.Execute(ctx, command)
	var results []*bench.Result
	_ = json.NewDecoder(&output).Decode(&results) // without a result, err has the cause
	switch {
	case len(results) == 1 && strings.HasPrefix(results[0].Verdict, bench.ErrVoid.Error()):
		return nil, fmt.Errorf("%w%s", bench.ErrVoid, strings.TrimPrefix(results[0].Verdict, bench.ErrVoid.Error()))
	case err != nil:
		return nil, fmt.Errorf("%w\n%s", err, bytes.TrimSpace(diagnostics.Bytes()))
	case len(results) != 1:
		return nil, fmt.Errorf("the flags %s make %d runs, not one; the row may already set --theta", strings.Join(flags, " "), len(results))
	}
	return results[0], nil
}

// report returns the medians of each build and the ratios of the complete pairs.
func (c *comparison) report(records []record) string {
	figures := []struct {
		name string
		of   func(record) float64
	}{
		{"commits/s", func(r record) float64 { return r.Result.CommitsPerSecond }},
		{"p99 ms", func(r record) float64 { return float64(r.Result.P99) / float64(time.Millisecond) }},
		{"CPU ms/commit", func(r record) float64 { return r.Result.CPUPerThousand }},
		{"fsyncs/commit", func(r record) float64 { return r.Result.FsyncsPerCommit }},
	}
	results := runner.Results{Parameters: []string{"row", "build", "pairs"}}
	for _, row := range c.rows {
		runsOf := func(build string) []record {
			return slices.DeleteFunc(slices.Clone(records), func(r record) bool { return r.Row != row.name || r.Build != build })
		}
		pairs := runner.Pairs(runsOf(newBuild), runsOf(oldBuild), func(r record) int { return r.Round })
		if len(pairs) == 0 {
			continue
		}
		var rows []runner.Row
		for _, build := range []string{newBuild, oldBuild, runner.Versus(newBuild, oldBuild)} {
			rows = append(rows, runner.Row{Setting: []string{row.name, build, strconv.Itoa(len(pairs))}})
		}
		for _, f := range figures {
			for i := range 2 {
				values := runner.Values(pairs, func(pair [2]record) float64 { return f.of(pair[i]) })
				rows[i].Figures = append(rows[i].Figures, runner.Figure{Name: f.name, Interval: runner.Summarize(values)})
			}
			rows[2].Figures = append(rows[2].Figures, runner.Ratio(f.name, runner.Summarize(runner.PairedRatios(pairs, f.of))))
		}
		results.Rows = append(results.Rows, rows...)
	}
	if len(results.Rows) == 0 {
		return ""
	}
	return fmt.Sprintf("%s%s\n%s\n", results.Text(), records[0].Terms, runner.BracketsNote)
}
