package sweep

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/internal/alternate"
)

// alternation measures the two values of Options.Alternate together. A step's twin has the other value.
type alternation struct {
	axis  Axis
	hosts [2]*host // by the index of the value; the first one also has the runs that take no turns
	// twins has the twin of each step, and measured the outcome of the last twin, until its step is due.
	twins    map[string]step
	measured *twinOutcome
}

type twinOutcome struct {
	step string
	run  Run
	err  error
}

// alternateAxis returns the axis of Options.Alternate, or the zero value if there is none.
func (o Options) alternateAxis() (Axis, error) {
	if o.Alternate == "" {
		return Axis{}, nil
	}
	i := slices.IndexFunc(o.Axes, func(axis Axis) bool { return axis.Knob == o.Alternate })
	if i < 0 || len(o.Axes[i].Values) != 2 || o.Target != nil {
		return Axis{}, fmt.Errorf("%w: short turns need two values of %s, and temporary clusters",
			bench.ErrOptions, o.Alternate)
	}
	return o.Axes[i], nil
}

func newAlternation(axis Axis, first *host) *alternation {
	second := &host{start: first.start, directory: first.directory + "-twin"}
	return &alternation{axis: axis, hosts: [2]*host{first, second}, twins: map[string]step{}}
}

// keyOf identifies a step regardless of its retries.
func keyOf(s step) string { return step{Setting: s.Setting, Round: s.Round}.String() }

// pairUp returns the steps with each one's twin right after it, so that an interrupt does not separate them.
func (a *alternation) pairUp(steps []step) (paired []step) {
	if a.axis.Knob == "" {
		return steps
	}
	byKey := map[string]step{}
	for _, s := range steps {
		byKey[keyOf(s)] = s
	}
	for _, s := range steps {
		if _, isPlaced := a.twins[keyOf(s)]; isPlaced {
			continue
		}
		knobs := maps.Clone(s.Setting.knobs)
		knobs[a.axis.Knob] = a.axis.Values[1-a.sideOf(s)]
		twin := byKey[keyOf(step{Setting: variant{knobs: knobs}, Round: s.Round})]
		a.twins[keyOf(s)] = twin
		a.twins[keyOf(twin)] = s
		paired = append(paired, s, twin)
	}
	return paired
}

func (a *alternation) sideOf(s step) int {
	return slices.Index(a.axis.Values, s.Setting.knobs[a.axis.Knob])
}

// suitsTurns reports whether a load is a plain closed loop. Others depend on the clock, which runs during a rest.
func suitsTurns(load bench.Options) bool {
	return len(load.Faults) == 0 && load.Rate+load.Offered == 0 && load.Deadline == 0 && load.Operations == 0 &&
		load.Staleness == nil
}

// run measures one step, together with its twin if their loads allow that. A twin that is already stored only keeps the
// conditions equal, and its new result is dropped.
func (a *alternation) run(ctx context.Context, s step) (Run, error) {
	measured := a.measured
	a.measured = nil
	if measured != nil && measured.step == keyOf(s) {
		return measured.run, measured.err
	}
	twin, hasTwin := a.twins[keyOf(s)]
	if !hasTwin || !suitsTurns(s.Setting.Load) || !suitsTurns(twin.Setting.Load) {
		return a.hosts[0].run(ctx, s)
	}
	own := a.sideOf(s)
	var steps [2]step
	steps[own] = s
	steps[1-own] = twin
	runs, err := a.runInTurns(ctx, steps)
	a.measured = &twinOutcome{keyOf(twin), runs[1-own], err}
	return runs[own], err
}

// runInTurns measures both steps on new clusters. If one run fails, so does the other.
func (a *alternation) runInTurns(ctx context.Context, steps [2]step) (runs [2]Run, err error) {
	if err := a.hosts[0].close(); err != nil {
		return runs, err
	}
	var closeErrs [2]error
	totals, errs := alternate.Together(ctx, steps[0].Round, func(ctx context.Context, side int) (err error) {
		runs[side], err = a.hosts[side].run(ctx, steps[side])
		closeErrs[side] = a.hosts[side].close()
		return err
	})
	var void error
	for side, err := range errs {
		runs[side].InTurns = true
		runs[side].RestCores = totals[side].RestCores()
		if err == nil || errors.Is(err, alternate.ErrAbandoned) {
			continue
		}
		err = fmt.Errorf("in turns, %s=%s: %w", a.axis.Knob, a.axis.Values[side], err)
		if !errors.Is(err, bench.ErrVoid) { // a void twin must not hide it, because the sweep would continue
			return runs, err
		}
		void = err
	}
	return runs, cmp.Or(closeErrs[0], closeErrs[1], void)
}

// RestWarning says if one value of a knob has used more CPU time than the other between its turns, which favors it. It
// returns "" if the difference is negligible. The runs must have the same values of the other knobs.
func RestWarning(runs []Run, knob string, cores int) string {
	same := map[string][]Run{}
	for _, run := range runs {
		same[run.Knobs[knob]] = append(same[run.Knobs[knob]], run)
	}
	if len(same) != 2 {
		return ""
	}
	values := [2]string(slices.Sorted(maps.Keys(same)))
	var rest [2]float64
	for side, value := range values {
		for _, run := range same[value] {
			rest[side] += run.RestCores / float64(len(same[value]))
		}
	}
	return alternate.RestWarning(values, rest, cores)
}
