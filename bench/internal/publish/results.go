package main

import (
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/viewline/viewline/bench/internal/runner"
)

// resultSet reads the files of docs/results. It collects errors, so that the code of the tables needs no checks.
type resultSet struct {
	root string
	err  error
}

func (r *resultSet) fail(err error) { r.err = errors.Join(r.err, err) }

func resultPath(root, name string) string { return filepath.Join(root, "docs", "results", name+".csv") }

// describeBuild names the commit of the planned measurements. It fails unless all of them are from one known commit.
func (r *resultSet) describeBuild() string {
	commits, commit := map[string][]string{}, "" // the files of each commit
	for _, name := range namesOf(plan(false)) {
		_, rest, _ := strings.Cut(r.read(name).notes, buildNote)
		commit, _, _ = strings.Cut(rest, ".")
		commits[commit] = append(commits[commit], name)
	}
	if len(commits) > 1 || commit == "" {
		r.fail(fmt.Errorf("the results are from different builds: %q; run make benchmarks", commits))
	}
	return fmt.Sprintf("Unless a section has its own build, its tables are from one build, of commit %s.\n", commit)
}

// resultFile is a file that runner.Results.CSV wrote.
type resultFile struct {
	set      *resultSet
	name     string
	notes    string
	settings []string                   // in order; each is its parameters, joined with commas
	figures  map[string]runner.Interval // by the setting and the figure's name, joined with a comma
}

func (r *resultSet) read(name string) resultFile {
	f := resultFile{set: r, name: name, figures: map[string]runner.Interval{}}
	text, readErr := os.ReadFile(resultPath(r.root, name))
	f.notes = notesIn(string(text))
	reader := csv.NewReader(strings.NewReader(string(text)))
	reader.Comment = '#'
	records, err := reader.ReadAll()
	if err = cmp.Or(readErr, err); err != nil || len(records) < 2 || len(records[0]) < 5 {
		r.fail(fmt.Errorf("%s.csv: %w", name, cmp.Or(err, errors.New("it has no figures"))))
		return f
	}
	for _, record := range records[1:] {
		parameters, values := record[:len(record)-5], record[len(record)-5:]
		if i := slices.Index(records[0], "load"); i >= 0 { // a description, not a parameter
			parameters = slices.Delete(parameters, i, i+1)
		}
		setting := strings.Join(parameters, ",")
		if !slices.Contains(f.settings, setting) {
			f.settings = append(f.settings, setting)
		}
		number := func(i int) float64 { return f.number(cmp.Or(values[i], values[2])) } // low and high may be empty
		f.figures[setting+","+values[0]] = runner.Interval{Runs: int(number(1)), Median: number(2), Low: number(3), High: number(4)}
	}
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

func (f resultFile) number(text string) float64 {
	value, err := strconv.ParseFloat(text, 64)
	if err != nil {
		f.set.fail(fmt.Errorf("%s.csv: %w", f.name, err))
	}
	return value
}

func (f resultFile) has(setting, figure string) bool { return f.figures[setting+","+figure].Runs > 0 }

func (f resultFile) get(setting, figure string) runner.Interval {
	if !f.has(setting, figure) {
		f.set.fail(fmt.Errorf("%s.csv has no %s for %s", f.name, figure, setting))
	}
	return f.figures[setting+","+figure]
}

func (f resultFile) median(setting, figure string) string {
	return runner.Number(f.get(setting, figure).Median)
}

func (f resultFile) ratio(setting, figure string) string {
	i := f.get(setting, "ratio of "+figure)
	if i.Low == i.High {
		return fmt.Sprintf("%.2f", i.Median)
	}
	return fmt.Sprintf("%.2f [%.2f, %.2f]", i.Median, i.Low, i.High)
}

// plot draws a figure for each group. setting is a format for a group and a series, and each series has its
// value and its label.
func (f resultFile) plot(title, figure, setting string, groups []string, series [][2]string) string {
	var bars []runner.Bar
	for _, group := range groups {
		for _, s := range series {
			bars = append(bars, runner.Bar{Group: group, Series: s[1], Interval: f.get(fmt.Sprintf(setting, group, s[0]), figure)})
		}
	}
	return runner.Plot(title, bars)
}

// sources returns a table's caption: for each file its date, the number and length of its runs, and its clerks.
func sources(files ...resultFile) string {
	var parts []string
	for _, f := range files {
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
		if f.name != "replication" {
			text += ", " + plural(cmp.Or(f.find(`--(?:clerks|clients) (\d+)`), "1"), "client")
		}
		parts = append(parts, fmt.Sprintf("[%s.csv](../results/%[1]s.csv): %s, %s.", f.name, f.find(`(\d{4}-\d\d-\d\d)`), text))
	}
	return "\n" + strings.Join(parts, " ") + "\n"
}

func plural(count, noun string) string {
	if count == "1" {
		return "1 " + noun
	}
	return count + " " + noun + "s"
}
