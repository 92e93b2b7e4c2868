package main

import (
	"fmt"
	"runtime"
	"slices"
	"strings"

	"github.com/viewline/viewline/bench/internal/alternate"
	"github.com/viewline/viewline/bench/peers/internal/side"
	"github.com/viewline/viewline/internal/measure/hostload"
	"github.com/viewline/viewline/internal/measure/runner"
)

// notes say what was measured and how, and what puts the figures in doubt.
func (r report) notes() (notes []string) {
	if warning := r.busyWarning(); warning != "" {
		notes = append(notes, "Warning: "+warning)
	}
	began := r.lines[0].pairs[0].At.Format("2006-01-02 15:04 UTC")
	notes = append(notes,
		fmt.Sprintf("%s; %d cores, %s", strings.Join(r.versions, ", "), runtime.NumCPU(), began),
		runner.EstimatesNote,
		"A ratio is viewline : other side. Above 1, it favors viewline for operations/s, and the other side elsewhere.")
	notes = append(notes, r.methods()...)
	for _, l := range r.lines {
		for _, note := range slices.Concat(l.failures(), []string{l.restWarning(), r.growth(l)}) {
			if note != "" {
				notes = append(notes, l.label+": "+note+".")
			}
		}
	}
	return notes
}

// busyWarning says whether the machine was busy, and how many pairs were repeated for that.
func (r report) busyWarning() string {
	var runs []hostload.Usage
	retries := 0
	for _, l := range r.lines {
		for _, p := range l.pairs {
			retries += p.BusyRetries
			runs = append(runs, p.Sides[ours].Interference, p.Sides[theirs].Interference)
		}
	}
	return runner.BusyWarning(runs, retries)
}

// methods lists the rows by the way in which they were measured.
func (r report) methods() (notes []string) {
	var methods []string
	rows := map[string][]string{}
	for _, l := range r.lines {
		method := fmt.Sprintf("%v after a warm-up of %v", l.jobs[ours].Duration, l.jobs[ours].WarmUp)
		switch {
		case l.inTurns:
			method = "Short turns for " + method
		case l.group == groupLoads:
			method = "Runs of " + method
		default:
			method = "One operation on each side"
		}
		if rows[method] == nil {
			methods = append(methods, method)
		}
		rows[method] = append(rows[method], l.label)
	}
	for _, method := range methods {
		notes = append(notes, method+": "+strings.Join(rows[method], ", ")+".")
	}
	return notes
}

func (l line) failures() (notes []string) {
	for _, p := range l.pairs {
		for i, o := range p.Sides {
			if o.Warning != "" {
				notes = append(notes, fmt.Sprintf("in round %d of %s, %s", p.Round, l.jobs[i].Name, o.Warning))
			}
		}
	}
	return notes
}

// restWarning says whether a resting side has slowed the other.
func (l line) restWarning() string {
	rest := [2]float64{l.figure(side.RestCores, ours).Median, l.figure(side.RestCores, theirs).Median}
	return alternate.RestWarning([2]string{side.Viewline, l.other()}, rest, runtime.NumCPU())
}

// growth compares viewline's time and memory with those of the same row at a tenth of the size, if that was measured.
func (r report) growth(l line) string {
	i := slices.IndexFunc(r.lines, func(other line) bool { return other.name == l.name && other.size*10 == l.size })
	if i < 0 || l.size == 0 {
		return ""
	}
	var factors []string
	for _, name := range []string{side.Millis, side.PeakMiB} {
		if tenth := r.lines[i].figure(name, ours).Median; tenth > 0 {
			factors = append(factors, runner.Number(l.figure(name, ours).Median/tenth)+" times the "+name)
		}
	}
	if factors == nil {
		return ""
	}
	return "viewline has " + strings.Join(factors, " and ") + " of a tenth of the size"
}
