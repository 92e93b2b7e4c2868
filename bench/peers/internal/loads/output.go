package loads

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/viewline/viewline/bench/internal/alternate"
	"github.com/viewline/viewline/internal/measure/hostload"
	"github.com/viewline/viewline/internal/measure/ratio"
	"github.com/viewline/viewline/internal/measure/runner"
)

// summary returns the figures of each load on both systems and their ratios, with a note for each run that had failed operations.
func (r *results) summary() runner.Results {
	clients := ""
	if r.Clients > 1 {
		clients = fmt.Sprintf(", with up to %d clients", r.Clients)
	}
	s := runner.Results{Parameters: []string{"row", "load", "callers", "system"}, Notes: []string{
		fmt.Sprintf("%s, %s; %d cores, %s", r.Viewline, r.Peer, r.Cores, r.Began.UTC().Format("2006-01-02 15:04 UTC")),
		fmt.Sprintf("Runs of %v after a warm-up of %v%s. %s", r.Duration, r.WarmUp, clients, runner.EstimatesNote),
	}}
	s.Notes = append(s.Notes, r.turnNotes()...)
	for _, c := range r.Rows {
		if len(c.Pairs) == 0 {
			continue
		}
		for i, name := range []string{string(isViewline), string(r.System), runner.Versus(string(isViewline), string(r.System))} {
			row := runner.Row{Setting: []string{c.Row, c.What, strconv.Itoa(c.Callers), name}}
			for _, f := range c.Figures {
				row.Figures = append(row.Figures, f[i])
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

// turnNotes says which rows were measured in short turns, and where a resting system has slowed the other.
func (r *results) turnNotes() (notes []string) {
	var names []string
	for _, c := range r.Rows {
		if len(c.Pairs) == 0 || !c.Pairs[0].InTurns {
			continue
		}
		names = append(names, c.Row)
		var rest [2]float64
		for _, p := range c.Pairs {
			rest[0] += p.Viewline.RestCores / float64(len(c.Pairs))
			rest[1] += p.Peer.RestCores / float64(len(c.Pairs))
		}
		if warning := alternate.RestWarning([2]string{string(isViewline), string(r.System)}, rest, r.Cores); warning != "" {
			notes = append(notes, c.Row+": "+warning+".")
		}
	}
	if len(names) == 0 {
		return nil
	}
	return slices.Insert(notes, 0, "The systems took short turns in these rows: "+strings.Join(names, ", ")+".")
}

// warning says whether the machine was busy, and how many runs were repeated for that.
func (r *results) warning() string {
	var runs []hostload.Usage
	retries := 0
	for _, c := range r.Rows {
		for _, p := range c.Pairs {
			retries += p.Viewline.BusyRetries
			runs = append(runs, p.Viewline.Interference, p.Peer.Interference)
		}
	}
	return runner.BusyWarning(runs, retries)
}

// overview returns a table with one row for each load, and the result in a sentence.
func (r *results) overview() string {
	table := runner.Results{Parameters: []string{"row", "callers", "viewline/s", string(r.System) + "/s"}}
	measured := slices.DeleteFunc(slices.Clone(r.Rows), func(c *comparison) bool { return len(c.Pairs) == 0 })
	var faster, slower, equal, rounds int
	for _, c := range measured {
		ours, theirs, ratios := c.Figures[0][0], c.Figures[0][1], c.Figures[0][2]
		ratios.Name = runner.Versus("viewline", string(r.System))
		table.Rows = append(table.Rows, runner.Row{
			Setting: []string{c.Row, strconv.Itoa(c.Callers), runner.Number(ours.Median), runner.Number(theirs.Median)},
			Figures: []runner.Figure{ratios},
		})
		switch e := ratios.Estimate.Among(len(measured)); {
		case e.Verdict == ratio.Inconclusive:
			rounds = max(rounds, e.Rounds)
		case e.Verdict == ratio.Equal:
			equal++
		case e.Mean > 1:
			faster++
		default:
			slower++
		}
	}
	text := fmt.Sprintf("%sWith 95 %% confidence for all rows together, viewline is faster in %d, slower in %d, "+
		"and equal within 10 %% in %d.\n", table.Text(), faster, slower, equal)
	if open := len(measured) - faster - slower - equal; open > 0 {
		text += fmt.Sprintf("Inconclusive rows: %d; --pairs %d would probably settle them.\n", open, rounds)
	}
	return text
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
