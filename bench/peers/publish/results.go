package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/measure/ratio"
	"github.com/viewline/viewline/internal/measure/runner"
)

// The names of figures in the result files of sweeps.
const (
	figureRate    = "commits/s"
	figureP99     = "p99 ms"
	figureMax     = "max ms"
	figureStarved = "share starved"
)

// resultSet reads the files of docs/results. It collects errors, so that the code of the tables needs no checks.
type resultSet struct {
	root  string
	files []resultFile // that have been read
	err   error
}

func (r *resultSet) fail(err error) { r.err = errors.Join(r.err, err) }

func resultPath(root, name string) string {
	return filepath.Join(root, "docs", "results", name+".csv")
}

// resultFile is a file that runner.Results.CSV wrote.
type resultFile struct {
	set      *resultSet
	name     string
	notes    string
	settings []string                 // in order; each is its parameters, joined with commas
	figures  map[string]runner.Figure // by the setting and the figure's name, joined with a comma
}

func (r *resultSet) read(name string) resultFile {
	f := resultFile{set: r, name: name, figures: map[string]runner.Figure{}}
	text, readErr := os.ReadFile(resultPath(r.root, name))
	f.notes = notesIn(string(text))
	results, err := runner.ParseCSV(string(text))
	if err = cmp.Or(readErr, err); err != nil {
		r.fail(fmt.Errorf("%s.csv: %w", name, err))
	}
	for _, row := range results.Rows {
		if i := slices.Index(results.Parameters, "load"); i >= 0 { // a description, not a parameter
			row.Setting = slices.Delete(row.Setting, i, i+1)
		}
		setting := strings.Join(row.Setting, ",")
		if !slices.Contains(f.settings, setting) {
			f.settings = append(f.settings, setting)
		}
		for _, figure := range row.Figures {
			f.figures[setting+","+figure.Name] = figure
		}
	}
	r.files = append(r.files, f)
	return f
}

// notesIn returns the comment lines of a CSV file.
func notesIn(text string) string {
	return strings.Join(regexp.MustCompile(`(?m)^#.*\n`).FindAllString(text, -1), "")
}

// find returns what the first group of a pattern matches in the notes, or "".
func (f resultFile) find(pattern string) string {
	if match := regexp.MustCompile(pattern).FindStringSubmatch(f.notes); match != nil {
		return match[1]
	}
	return ""
}

func (f resultFile) commit() string { return f.find(buildNote + `(\w+)`) }

// release returns the version that the measured build reported.
func (f resultFile) release() string {
	release := f.find(releaseNote + `(\S+)\.`)
	if release == "" {
		f.set.fail(fmt.Errorf("%s.csv names no release", f.name))
	}
	return release
}

func (f resultFile) has(setting, figure string) bool { return f.figures[setting+","+figure].Runs > 0 }

func (f resultFile) get(setting, figure string) runner.Interval {
	return f.figure(setting, figure).Interval
}

func (f resultFile) figure(setting, name string) runner.Figure {
	if !f.has(setting, name) {
		f.set.fail(fmt.Errorf("%s.csv has no %s for %s", f.name, name, setting))
	}
	return f.figures[setting+","+name]
}

// median formats a figure. It is "-" for a p99 that a setting has too few calls for.
func (f resultFile) median(setting, name string) string {
	if strings.HasSuffix(name, figureP99) && !f.has(setting, name) && f.has(setting, figureStarved) {
		return "-"
	}
	figure := f.figure(setting, name)
	figure.Low, figure.High = figure.Median, figure.Median
	return figure.Text()
}

// intervals completes a sentence about the file's intervals.
func (f resultFile) intervals() string {
	for _, setting := range f.settings {
		if f.has(setting, figureRate) && f.get(setting, figureRate).Runs < sweep.RepeatsForInterval {
			return "have too few runs"
		}
	}
	return "are 95 % intervals"
}

func (f resultFile) ratio(setting, figure string) string {
	return ratioText(f.figure(setting, "ratio of "+figure))
}

// ratioText formats a ratio with its interval, after the mark of its verdict.
func ratioText(f runner.Figure) string {
	mark, i := ratio.Estimate{Verdict: f.Verdict()}.Mark(), f.Published()
	digits := 2
	if i.Median < 0.1 {
		digits = 3
	}
	if i.Low == i.High {
		return fmt.Sprintf("%s%.*f", mark, digits, i.Median)
	}
	return fmt.Sprintf("%s%.*f [%.*f, %.*f]", mark, digits, i.Median, digits, i.Low, digits, i.High)
}

// method returns the number and length of a file's runs, and its clerks.
func (f resultFile) method() string {
	fewest, most := 0, 0
	for _, i := range f.figures {
		fewest, most = min(cmp.Or(fewest, i.Runs), i.Runs), max(most, i.Runs)
	}
	text := plural(strconv.Itoa(most), "run")
	if fewest < most {
		text = fmt.Sprint(fewest, " to ", text)
	}
	if duration := f.find(`(?:--duration|[Rr]uns of) (\d[\w.]*[sm])`); duration != "" {
		text += " of " + strings.Replace(duration, "m0s", "m", 1)
	}
	return text + ", " + plural(cmp.Or(f.find(`--(?:clerks|clients) (\d+)`), "1"), "client")
}

// hasBusyRuns reports whether the figures include a run that was busy or disturbed.
func (f resultFile) hasBusyRuns() bool {
	return strings.Contains(f.notes, disturbedNote) || strings.Contains(f.notes, "the machine was busy during")
}

// warnings returns the warnings that put a file's figures in doubt. Those that the page explains are abbreviated.
func (f resultFile) warnings() (all []string) {
	abbreviations := []struct{ pattern, short string }{
		{`^the (host kept stealing|machine was busy during) .*`, "includes busy runs"},
		{`^\d+ runs? \w+ repeated, .*`, ""}, // the figures exclude the discarded runs
		{`^(.* may be too short) .*`, "$1"},
		{`^(.* starved) .*`, "$1 callers"},
		{`^(.* ended before the longest call), .*`, "$1"},
		{`: (raise|lower) --.*`, ""},
	}
	for _, line := range regexp.MustCompile(`(?m)^# Warning: (.*?)\.?$`).FindAllStringSubmatch(f.notes, -1) {
		for warning := range strings.SplitSeq(line[1], "; ") {
			for _, a := range abbreviations {
				warning = regexp.MustCompile(a.pattern).ReplaceAllString(warning, a.short)
			}
			if warning != "" && !slices.Contains(all, warning) {
				all = append(all, warning)
			}
		}
	}
	return all
}

// sources returns a table's caption: its files with their warnings and method, and their release. Files with the same
// method share it. It fails unless the files are from one known commit.
func sources(files ...resultFile) string {
	var parts, links []string
	for i, f := range files {
		if f.commit() == "" || f.commit() != files[0].commit() {
			f.set.fail(fmt.Errorf("%s.csv: the results of one table must name the same build", f.name))
		}
		link := fmt.Sprintf("[%s.csv](../results/%[1]s.csv)", f.name)
		if warnings := f.warnings(); len(warnings) > 0 {
			link += " (" + strings.Join(warnings, "; ") + ")"
		}
		links = append(links, link)
		if i+1 == len(files) || files[i+1].method() != f.method() {
			parts, links = append(parts, strings.Join(links, ", ")+": "+f.method()), nil
		}
	}
	return fmt.Sprintf("\n%s; release %s.\n", strings.Join(parts, "; "), files[0].release())
}

// machines lists the recorded machines, each with the releases that it measured.
func machines(files []resultFile) string {
	releases := map[string][]string{}
	for _, f := range files {
		if machine := f.find(machineNote + `(.*)`); machine != "" {
			releases[machine] = append(releases[machine], f.release())
		}
	}
	var lines []string
	for machine, names := range releases {
		slices.Sort(names)
		lines = append(lines, fmt.Sprintf("- %s: %s.\n", strings.Join(slices.Compact(names), ", "), machine))
	}
	slices.Sort(lines)
	return strings.Join(lines, "")
}

func plural(count, noun string) string {
	if count == "1" {
		return "1 " + noun
	}
	return count + " " + noun + "s"
}
