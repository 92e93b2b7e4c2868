// Package report presents a sweep's results: as a self-contained HTML page with plots and their conclusions (Of,
// Compare), as Markdown tables (Insert), or as CSV. Start reading at Of. Go computes each Plot, and page.js draws it in
// the browser.
//
// This is an implementation package. Use it through `viewline bench` or package cmd/viewline/benchmain.
package report

import (
	"embed"
	"errors"
	"fmt"
	"html/template"
	"io"
	"slices"

	"github.com/viewline/viewline/bench/sweep"
)

// FileName is the page's name in the directory of its sweep.
const FileName = "report.html"

// ErrNothing means that a sweep has no completed run.
var ErrNothing = errors.New("report: nothing to show")

//go:embed page.html page.css page.js assets/d3.min.js assets/plot.umd.min.js assets/d3.LICENSE assets/plot.LICENSE
var files embed.FS

// Page is the data of the HTML template.
type Page struct {
	Title   string
	Checked Checked
	Facts   []Fact
	Plots   []Plot
	// Warning is that of sweep.Warning.
	Warning string
	// Types has a row for each setting and transaction type; page.html names the columns.
	Types [][]string
	// waits has a row for each setting, if some of them hide long waits.
	waits [][]string
}

// Charts returns what page.js draws, by the plots' ids.
func (p Page) Charts() map[string]Chart {
	charts := map[string]Chart{}
	for _, plot := range p.Plots {
		charts[plot.ID] = plot.Chart
	}
	return charts
}

// Of makes the page of one sweep.
func Of(header *sweep.Header, runs []sweep.Run) (Page, error) {
	if len(runs) == 0 {
		return Page{}, fmt.Errorf("%w: no run has completed yet", ErrNothing)
	}
	d := newData(runs)
	d.planned = header.Plan.Axes
	return Page{
		Title: d.title(), Warning: sweep.Warning(runs), Checked: checked(d),
		Facts: slices.Concat(d.facts(header), d.readFacts(), d.rateFacts()), Plots: d.plots(), Types: d.typeRows(),
		waits: d.waitRows(),
	}, nil
}

// title names the subject of a sweep, as far as its knobs tell.
func (d *data) title() string {
	_, isContended := d.firstAxis(knobTheta, knobWarehouses, d.modeKnob)
	switch {
	case isContended:
		return "viewline under contention"
	case len(d.backends()) > 1:
		return "viewline on VR and on Raft"
	}
	return "viewline under load"
}

// plots returns the plots for which there is data.
func (d *data) plots() (plots []Plot) {
	add := func(plot Plot, ok bool) {
		if ok {
			plots = append(plots, plot)
		}
	}
	if len(d.runs) == 0 {
		add(d.timeline())
		return plots
	}
	plots = d.modePlots()
	leading := len(plots)
	if leading > 0 {
		add(d.breakdown())
		plots = append(plots, d.ratioPlots()...)
	} else {
		plots = d.ratioPlots()
		add(d.throughputBy(knobTheta))
		add(d.breakdown())
	}
	add(d.goodput())
	add(d.throughputBy(knobCallers))
	add(d.throughputByShards())
	add(d.heat())
	add(d.aborts())
	add(d.latency())
	add(d.timeline())
	add(d.memory())
	plots = slices.Insert(plots, leading, d.missingCurves(plots)...)
	if len(plots) > 0 {
		plots[0].Notes = append(d.noteModes(), plots[0].Notes...)
	}
	return plots
}

// Write writes the page as HTML. All text from the sweep is escaped.
func (p Page) Write(w io.Writer) error {
	read := func(name string) (string, error) {
		text, err := files.ReadFile(name)
		return string(text), err
	}
	page, err := template.New("page.html").Funcs(template.FuncMap{
		"script": func(name string) (template.JS, error) { text, err := read(name); return template.JS(text), err },
		"style":  func(name string) (template.CSS, error) { text, err := read(name); return template.CSS(text), err },
		"text":   read,
	}).ParseFS(files, "page.html")
	if err != nil {
		return fmt.Errorf("report: %w", err)
	}
	content := struct {
		Page
		Waits         [][]string
		Opening, Rest []Plot
	}{Page: p, Waits: p.waits, Rest: p.Plots}
	if len(p.Plots) > 0 && p.Plots[0].ID == leadersID {
		content.Opening, content.Rest = p.Plots[:1], p.Plots[1:]
	}
	if err := page.Execute(w, content); err != nil {
		return fmt.Errorf("report: %w", err)
	}
	return nil
}
