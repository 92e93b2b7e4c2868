package compare

import (
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/viewline/viewline/bench/internal/runner"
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
	return s
}

// writeText writes the tables and the notes for a terminal.
func writeText(w io.Writer, s runner.Results) error {
	_, err := fmt.Fprintln(w, s.Text()+strings.Join(s.Notes[1:], "\n")) // the first note was printed before the runs
	return err
}

// insertInto writes the figures into a Markdown document.
func (r *results) insertInto(path string) error {
	document, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if document, err = runner.ReplaceBlock(document, string(r.System), r.summary().Markdown()); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return os.WriteFile(path, document, 0o644)
}
