package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/viewline/viewline/bench/report"
	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/measure/benchmode"
	"github.com/viewline/viewline/internal/measure/runner"
)

const (
	// backoffKnob joins the flags that select a mode and its backoff.
	backoffKnob = "concurrency+backoff+backoff-limit"
	// chosenNote precedes a baseline's setting in a result file, and its backoff.
	chosenNote = "# Backoff and limit of "
	// searchDuration is the length of a search's runs, unless their backoff needs more.
	searchDuration = 2 * time.Second
	// usualLimit is the limit that the estimates of time assume a search to choose.
	usualLimit = 3 * time.Second
)

// untuned returns the backoff of a clerk's default options. Only the baselines get another.
func untuned() backoff { return backoff{time.Millisecond, 100 * time.Millisecond} }

// modes returns the concurrency modes of a measurement of toolBaselines.
func (m measurement) modes() []string {
	if m.name == contention {
		return contentionModes()
	}
	return append([]string{benchmode.Default}, benchmode.Baselines()...)
}

// skews returns the skews for each of which the baselines get their own backoff. It is "" if the flags set the skew.
func (m measurement) skews() []string {
	if m.name == contention {
		return skews()
	}
	return []string{""}
}

// lengths returns a warm-up in which a caller can reach the limit of its backoff, and a duration that spans its longest
// pause. A shorter run would measure a load from which the losers have vanished for good.
func (m measurement) lengths(limit time.Duration) (warmUp, duration time.Duration) {
	if m.isTrial() {
		return m.warmUp, m.duration
	}
	return max(m.warmUp, limit), max(m.duration, limit)
}

// searchTime estimates the search at one skew. Its later stages take about as long as the first.
func (m measurement) searchTime() (total time.Duration) {
	m.duration = min(m.duration, searchDuration)
	for _, b := range firstStage() {
		warmUp, duration := m.lengths(b.limit)
		total += warmUp + duration + m.overhead
	}
	return 2 * time.Duration(len(benchmode.Baselines())) * total
}

// settingOf names the rows of a mode at a skew in a result file.
func settingOf(mode, skew string) string { return strings.TrimSuffix(mode+","+skew, ",") }

// sweepFunc returns the runs of a measurement of toolSweep.
type sweepFunc func(measurement) ([]sweep.Run, error)

// searches are those of a measurement, by settingOf.
type searches map[string]search

// search finds the backoff of each baseline at each skew.
func (m measurement) search(measure sweepFunc) (searches, error) {
	all := searches{}
	for _, skew := range m.skews() {
		for number := 1; ; number++ {
			next, isNeeded := m.nextStage(all, skew, number)
			if !isNeeded {
				break
			}
			runs, err := measure(next)
			if err != nil {
				return nil, err
			}
			if len(runs) != next.runs() {
				return nil, fmt.Errorf("%s has %d of %d runs", next.name, len(runs), next.runs())
			}
			all.add(skew, runs)
		}
	}
	return all, nil
}

// nextStage returns one sweep for all baselines whose search at a skew has not ended. Its seed differs from that of the
// published rounds, so that no choice is fitted to their placement of the keys.
func (m measurement) nextStage(all searches, skew string, number int) (next measurement, isNeeded bool) {
	m.duration = min(m.duration, searchDuration)
	var values []string
	for _, mode := range benchmode.Baselines() {
		for _, b := range all[settingOf(mode, skew)].next() {
			warmUp, duration := m.lengths(b.limit)
			values = append(values, fmt.Sprintf("%s+%v+%v+%v+%v", mode, b.first, b.limit, warmUp, duration))
		}
	}
	next = measurement{name: fmt.Sprintf("%s-search-%d", m.name, number), tool: toolSweep, flags: m.flags, repeats: 1}
	if skew != "" {
		next.name += "-skew-" + skew
		next.flags += " --theta " + skew
	}
	next.flags += fmt.Sprintf(" --seed %d --vary %s+warm-up+duration=%s",
		1000*number, backoffKnob, strings.Join(values, ","))
	return next, len(values) > 0
}

// add appends the runs of a stage to the searches of their modes.
func (all searches) add(skew string, runs []sweep.Run) {
	stages := map[string]stage{}
	for _, run := range runs {
		setting := settingOf(string(run.Load.Concurrency), skew)
		if stages[setting] == nil {
			stages[setting] = stage{}
		}
		stages[setting][backoff{run.Load.Backoff, run.Load.BackoffLimit}] = run.Result.CommitsPerSecond
	}
	for setting, s := range stages {
		all[setting] = append(all[setting], s)
	}
}

// published returns the sweep that measures the chosen backoffs in new rounds. Its runs have one length, because
// starvation and the longest call depend on it.
func (m measurement) published(all searches) measurement {
	var values []string
	longest := time.Duration(0)
	for _, skew := range m.skews() {
		for _, mode := range m.modes() {
			b := untuned()
			if s, found := all[settingOf(mode, skew)]; found {
				b = s.choice()
			}
			longest = max(longest, b.limit)
			values = append(values, strings.TrimSuffix(fmt.Sprintf("%s+%v+%v+%s", mode, b.first, b.limit, skew), "+"))
		}
	}
	knob := backoffKnob
	if len(m.skews()) > 1 {
		knob += "+theta"
	}
	m.warmUp, m.duration = m.lengths(longest)
	m.tool = toolSweep
	m.flags += fmt.Sprintf(" --vary %s=%s", knob, strings.Join(values, ","))
	return m
}

// notes returns comment lines with each choice, and with the runs that led to it.
func (all searches) notes() (text string) {
	for _, setting := range slices.Sorted(maps.Keys(all)) {
		text += fmt.Sprintf("%s%s: %v.", chosenNote, setting, all[setting].choice())
		for i, s := range all[setting] {
			var rates []string
			for _, b := range s.ranked() {
				rates = append(rates, fmt.Sprintf("%v %.0f", b, s[b]))
			}
			text += fmt.Sprintf(" Commits/s in stage %d: %s.", i+1, strings.Join(rates, ", "))
		}
		text += "\n"
	}
	return text
}

// byMode makes the mode and the skew the knobs of the published sweep, so that its ratios compare modes at one skew.
func (m measurement) byMode(header *sweep.Header, runs []sweep.Run) {
	header.Plan.Axes = []sweep.Axis{{Knob: "concurrency", Values: m.modes()}}
	if len(m.skews()) > 1 {
		header.Plan.Axes = append(header.Plan.Axes, sweep.Axis{Knob: "theta", Values: m.skews()})
	}
	for i, run := range runs {
		runs[i].Knobs = map[string]string{"concurrency": string(run.Load.Concurrency)}
		if len(m.skews()) > 1 {
			runs[i].Knobs["theta"] = fmt.Sprint(run.Load.Theta)
		}
	}
}

func (p *pipeline) storedRuns(m measurement) ([]sweep.Run, error) {
	_, runs, err := sweep.Read(p.path(m.name))
	return runs, err
}

// measureBaselines searches, and then measures the choices. The stored runs determine each next stage, so it resumes.
func (p *pipeline) measureBaselines(ctx context.Context, m measurement) error {
	all, err := m.search(func(next measurement) ([]sweep.Run, error) {
		if err := p.runOrMark(ctx, next); err != nil {
			return nil, err
		}
		return p.storedRuns(next)
	})
	if err != nil {
		return err
	}
	return p.runUntilSettled(ctx, m.published(all))
}

// baselinesFile returns the result file of a completed measurement of toolBaselines, and writes its report.
func (p *pipeline) baselinesFile(m measurement) (string, error) {
	all, err := m.search(p.storedRuns)
	if err != nil {
		return "", err
	}
	header, runs, err := sweep.Read(p.path(m.name))
	if err != nil {
		return "", err
	}
	m.byMode(header, runs)
	figures, csvErr := report.CSV(report.Sweep{Name: m.name, Header: header, Runs: runs})
	page, pageErr := report.Of(header, runs)
	var html strings.Builder
	if err := errors.Join(csvErr, pageErr, page.Write(&html)); err != nil {
		return "", err
	}
	err = os.WriteFile(filepath.Join(p.path(m.name), report.FileName), []byte(html.String()), 0o644)
	return p.notes(m.published(all), figures) + all.notes() + figures, err
}

// modeRows are the rows of one mode in a result file.
type modeRows struct {
	file       resultFile
	mode, skew string
}

func (f resultFile) rowsOf(mode, skew string) modeRows { return modeRows{f, mode, skew} }

func (r modeRows) setting() string { return settingOf(r.mode, r.skew) }

// backoff returns the backoff and the limit that the search chose, or "-" for a mode that is not tuned.
func (r modeRows) backoff() string {
	_, rest, found := strings.Cut(r.file.notes, chosenNote+r.setting()+": ")
	if !found {
		return "-"
	}
	chosen, _, _ := strings.Cut(rest, ".")
	return chosen
}

func (r modeRows) starvedPercent() string {
	return runner.Number(100 * r.file.get(r.setting(), figureStarved).Median)
}

// dividedBy returns the ratio of the throughput to that of another mode. A file has it in one direction.
func (r modeRows) dividedBy(other modeRows) runner.Figure {
	const name = "ratio of " + figureRate
	reverse := settingOf(runner.Versus(other.mode, r.mode), r.skew)
	if !r.file.has(reverse, name) {
		return r.file.figure(settingOf(runner.Versus(r.mode, other.mode), r.skew), name)
	}
	f := r.file.figure(reverse, name)
	f.Median = 1 / f.Median
	f.Low, f.High = 1/f.High, 1/f.Low
	if f.Estimate.Pairs > 0 {
		f.Estimate.Mean = 1 / f.Estimate.Mean
		f.Estimate = f.Estimate.Among(1)
	}
	return f
}
