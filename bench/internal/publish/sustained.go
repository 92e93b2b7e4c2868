package main

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/internal/runner"
	"github.com/viewline/viewline/bench/sweep"
)

// sustained names the measurement whose file has time series instead of medians.
const sustained = "sustained"

// wholeRun replaces the time in the rows that describe a whole run.
const wholeRun = "all"

// The figures of the file.
const (
	figureRate = "commits/s"
	figureP99  = "p99 ms"
	figureRSS  = "peak RSS MiB"
)

// seriesPoints is about how many points of each run are published.
const seriesPoints = 60

// sustainedCSV returns a row for each whole run, and one for each part of it with the time at which that part ends.
func sustainedCSV(runs []sweep.Run) (string, error) {
	results := runner.Results{Parameters: []string{"backend", "seconds"}}
	for _, run := range runs {
		r, backend := run.Result, run.Knobs["backend"]
		if r.EndedEarly != "" || r.PeakRSS == 0 {
			return "", fmt.Errorf("the sustained run of %s is incomplete, with %.0f s and a peak RSS of %d bytes: %s", backend, r.Seconds, r.PeakRSS, r.EndedEarly)
		}
		results.Rows = append(results.Rows, runner.Row{Setting: []string{backend, wholeRun}, Figures: []runner.Figure{
			single(figureRate, r.CommitsPerSecond), single(figureP99, float64(r.P99)/float64(time.Millisecond)), single(figureRSS, float64(r.PeakRSS>>20)),
		}})
		results.Rows = append(results.Rows, seriesRows(backend, r.Series)...)
	}
	return results.CSV(), nil
}

func seriesRows(backend string, s bench.Series) (rows []runner.Row) {
	join := max(1, len(s.Commits)/seriesPoints)
	for end := join; end <= len(s.Commits); end += join {
		var commits, rss uint64
		for _, n := range s.Commits[end-join : end] {
			commits += n
		}
		for _, sizes := range s.RSS {
			rss = max(rss, slices.Max(sizes[end-join:end]))
		}
		rows = append(rows, runner.Row{
			Setting: []string{backend, strconv.FormatFloat((time.Duration(end) * s.Interval).Seconds(), 'g', 6, 64)},
			Figures: []runner.Figure{single(figureRate, float64(commits)/(time.Duration(join)*s.Interval).Seconds()), single(figureRSS, float64(rss>>20))},
		})
	}
	return rows
}

func single(name string, value float64) runner.Figure {
	return runner.Figure{Name: name, Interval: runner.Summarize([]float64{value})}
}
