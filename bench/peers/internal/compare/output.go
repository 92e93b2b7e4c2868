package compare

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/viewline/viewline/bench/internal/runner"
	"github.com/viewline/viewline/internal/hostload"
)

// summary returns the figures of each load on both systems and their ratios, with a note for each run that had failed operations.
func (r *results) summary() runner.Results {
	clients := ""
	if r.Clients > 1 {
		clients = fmt.Sprintf(", with up to %d clients", r.Clients)
	}
	s := runner.Results{Parameters: []string{"row", "load", "callers", "system"}, Notes: []string{
		fmt.Sprintf("%s, %s; %d cores, %s", r.Viewline, r.Peer, r.Cores, r.Began.UTC().Format("2006-01-02 15:04 UTC")),
		fmt.Sprintf("Runs of %v after a warm-up of %v%s. %s", r.Duration, r.WarmUp, clients, runner.BracketsNote),
	}}
	for _, c := range r.Rows {
		if len(c.Pairs) == 0 {
			continue
		}
		for i, name := range []string{string(isViewline), string(r.System), runner.Versus(string(isViewline), string(r.System))} {
			row := runner.Row{Setting: []string{c.Row, c.What, strconv.Itoa(c.Callers), name}}
			for _, f := range c.Figures {
				figure := runner.Figure{Name: f.Name, Interval: f.intervals[i]}
				if i == 2 {
					figure = runner.Ratio(f.Name, f.intervals[i])
				}
				row.Figures = append(row.Figures, figure)
			}
			s.Rows = append(s.Rows, row)
		}
		for i, p := range c.Pairs {
			for j, run := range []run{p.Viewline, p.Peer} {
				if run.Failures > 0 {
					s.Notes = append(s.Notes, fmt.Sprintf("%s, pair %d: %d operations of %s failed, the first: %s",
						c.Row, i+1, run.Failures, []system{isViewline, r.System}[j], run.FirstFailure))
				}
			}
		}
	}
	if warning := r.warning(); warning != "" {
		s.Notes = slices.Insert(s.Notes, 0, "Warning: "+warning)
	}
	return s
}

// warning says whether the machine was busy, and how many runs were repeated for that.
func (r *results) warning() string {
	var runs []hostload.Usage
	retries := 0
	for _, c := range r.Rows {
		for _, p := range c.Pairs {
			retries += p.Viewline.BusyRetries + p.Peer.BusyRetries
			runs = append(runs, p.Viewline.Interference, p.Peer.Interference)
		}
	}
	return runner.BusyWarning(runs, retries)
}

// overview returns a table with one row for each load, and the result in a sentence.
func (r *results) overview() string {
	table := runner.Results{Parameters: []string{"row", "callers", "viewline/s", string(r.System) + "/s"}}
	var faster, slower int
	for _, c := range r.Rows {
		if len(c.Pairs) == 0 {
			continue
		}
		rate := c.Figures[0]
		table.Rows = append(table.Rows, runner.Row{
			Setting: []string{c.Row, strconv.Itoa(c.Callers), runner.Number(rate.Viewline), runner.Number(rate.Peer)},
			Figures: []runner.Figure{{Name: runner.Versus("viewline", string(r.System)), Interval: rate.intervals[2]}},
		})
		switch {
		case rate.Interval == nil:
		case rate.Interval[0] > 1:
			faster++
		case rate.Interval[1] < 1:
			slower++
		}
	}
	return fmt.Sprintf("%sWith 95 %% confidence, viewline is faster in %d and slower in %d of the rows.\n",
		table.Text(), faster, slower)
}

// writeText writes the notes and the tables for a terminal.
func (r *results) writeText(w io.Writer, wide bool) error {
	summary, text := r.summary(), r.overview()
	if wide {
		text = summary.Text()
	}
	_, err := fmt.Fprint(w, strings.Join(summary.Notes, "\n"), "\n\n", text)
	return err
}

// insertInto writes the figures into a Markdown document.
func (r *results) insertInto(path string) error {
	return runner.RewriteBlock(path, string(r.System), r.summary().Markdown())
}
