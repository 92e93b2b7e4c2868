package report

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/measure/ratio"
)

// leadersID identifies the plot with which the page of several modes starts.
const leadersID = "leaders"

// placesMax is the number of settings that one sentence names.
const placesMax = 4

// Leaders returns the sentences with which the page of a sweep starts, and the ratios on which they rest. They say
// which concurrency mode has the highest throughput where, and are empty unless the runs have several modes.
func Leaders(plan sweep.Plan, runs []sweep.Run) (string, []ratio.Estimate) {
	d := newData(runs)
	d.planned = plan.Axes
	if !d.hasModes() {
		return "", nil
	}
	a := d.answerLeaders(throughputFigure(), d.modeKnob, d.placesOfModes())
	return strings.TrimSpace(a.text), a.ratios
}

// placesOfModes returns the values of the other knobs with which every mode was measured.
func (d *data) placesOfModes() (places []map[string]string) {
	measured, _ := d.axis(d.modeKnob)
	modes := measured.values
	if i := slices.IndexFunc(d.planned, func(a sweep.Axis) bool { return a.Knob == d.modeKnob }); i >= 0 {
		modes = d.planned[i].Values
	}
	for _, point := range d.points {
		isMissing := func(mode string) bool { return d.runsOf(withKnob(point.Knobs, d.modeKnob, mode)) == nil }
		if point.Knobs[d.modeKnob] == modes[0] && !slices.ContainsFunc(modes, isMissing) {
			place := maps.Clone(point.Knobs)
			delete(place, d.modeKnob)
			places = append(places, place)
		}
	}
	return places
}

// answerLeaders says which values of a knob have the best figure at some places, which fix all other knobs. Places with
// the same result share a sentence.
func (d *data) answerLeaders(f modeFigure, knob string, places []map[string]string) (a answer) {
	var claims []string
	byClaim := map[string][]ranking{}
	for _, place := range places {
		points := slices.DeleteFunc(slices.Clone(d.points), func(p sweep.Point) bool {
			return !includes(p.Knobs, place) || (f.metric.lower && p.Throughput.Median == 0)
		})
		if len(points) < 2 {
			continue
		}
		slices.SortStableFunc(points, func(p, q sweep.Point) int {
			return d.rankOf(p.Knobs[knob]) - d.rankOf(q.Knobs[knob])
		})
		r := d.rank(f.metric, points, len(places))
		a.restOn(r.ratios...)
		claim := d.claim(f, knob, points, r)
		if byClaim[claim] == nil {
			claims = append(claims, claim)
		}
		byClaim[claim] = append(byClaim[claim], r)
	}
	for _, claim := range claims {
		d.sayClaim(&a, f, knob, claim, byClaim[claim])
	}
	a.text = cmp.Or(a.text, " Too many runs are missing to name a leader.")
	return a
}

// claim names the leader of some points. It shares the lead with all that it is not shown to beat.
func (d *data) claim(f modeFigure, knob string, points []sweep.Point, r ranking) string {
	order := equalPhrase
	if len(r.open) > 0 {
		order = "the order is inconclusive"
		if d.isHighestInEveryRound(f.metric, r) {
			order += ", but " + valuesOf(knob, r.leader) + " led in every round"
		}
	}
	switch {
	case d.supportOf(f.metric, r.leader.Knobs).isMissing:
		return "there were too few calls for a " + f.metric.name
	case r.hasWinner():
		return f.subject + " with " + valuesOf(knob, r.leader)
	case len(r.worse) == 0:
		return fmt.Sprintf("there is no clear leader in %s (%s)", f.metric.name, order)
	}
	leaders := slices.DeleteFunc(slices.Clone(points), func(p sweep.Point) bool {
		return slices.ContainsFunc(r.worse, func(q sweep.Point) bool { return p.Knobs[knob] == q.Knobs[knob] })
	})
	return fmt.Sprintf("%s share the lead in %s (%s)", valuesOf(knob, leaders...), f.metric.name, order)
}

// isHighestInEveryRound reports whether no other setting ever reached the leader's figure. A few noisy rounds
// leave even a lead of two to one inconclusive, which would otherwise read like a tie.
func (d *data) isHighestInEveryRound(m metric, r ranking) bool {
	for _, other := range slices.Concat(r.worse, r.equal, r.open) {
		ratios := d.ratios(m, r.leader.Knobs, other.Knobs)
		if len(ratios) < ratio.PairsMin || slices.Min(ratios) <= 1 {
			return false
		}
	}
	return true
}

// sayClaim says where a claim holds, by how much a winner leads, and whether a leader starves its callers.
func (d *data) sayClaim(a *answer, f modeFigure, knob, claim string, rankings []ranking) {
	var places []string
	for _, r := range rankings {
		places = append(places, strings.TrimSpace(with(d.describeWithout(knob, r.leader.Knobs))))
	}
	switch {
	case len(places) > placesMax:
		places = []string{fmt.Sprintf("in %d settings", len(places))}
	case rankings[0].hasWinner():
		claim += ": " + d.margins(f, rankings)
	}
	a.say("%s.", strings.TrimPrefix(list(places)+", "+claim, ", "))
	worst := slices.MaxFunc(rankings, func(p, q ranking) int {
		return cmp.Compare(p.leader.Starved.High, q.leader.Starved.High)
	}).leader
	if starves(worst) {
		where := strings.TrimSpace(with(d.describe(worst.Knobs)))
		a.say("%s, %s of the callers completed nothing.", where, starvedShare(worst))
	}
}

// margins gives the figures of some winners, and of the next best. A range of ratios covers their intervals.
func (d *data) margins(f modeFigure, rankings []ranking) string {
	figure := func(p sweep.Point) string {
		if d.supportOf(f.metric, p.Knobs).isLowerBound {
			return "at least " + number(f.of(p).Median)
		}
		return number(f.of(p).Median)
	}
	var best, next []string
	var leads []ratio.Estimate
	for _, r := range rankings {
		at := f.bestMedian(r.worse)
		best = append(best, figure(r.leader))
		next = append(next, figure(r.worse[at]))
		leads = append(leads, r.ratios[at]) // all others are worse
	}
	text := fmt.Sprintf("%s%s, against %s for the next best", list(best), f.unit, list(next))
	if f.metric.lower {
		return text
	}
	return fmt.Sprintf("%s (%s times as much)", text, span(bounds(leads, 1), precisely))
}

// bestMedian returns the index of the point with the best median, which is the figure that tables and plots show.
func (f modeFigure) bestMedian(points []sweep.Point) (best int) {
	for i, p := range points {
		if isLower := f.of(p).Median < f.of(points[best]).Median; isLower == f.metric.lower {
			best = i
		}
	}
	return best
}
