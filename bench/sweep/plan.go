package sweep

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/internal/measure/runner"
)

// runsMax bounds the runs of a plan: more would take weeks.
const runsMax = 100_000

// Runs returns how many runs the plan has.
func (p Plan) Runs() int {
	runs := p.Repeats
	for _, axis := range p.Axes {
		runs *= len(axis.Values)
	}
	return runs
}

// variant is a setting with the values of the axes that select it.
type variant struct {
	Setting
	knobs map[string]string
}

// String lists the values of the axes.
func (v variant) String() string { return KnobsOf(v.knobs) }

type step = runner.Step[variant]

// None stands for an empty value of a knob, such as no fault.
const None = "none"

// KnobsOf formats the values of knobs on one line, sorted by name.
func KnobsOf(knobs map[string]string) string {
	var parts []string
	for name, value := range knobs {
		parts = append(parts, name+"="+cmp.Or(value, None))
	}
	slices.Sort(parts)
	return cmp.Or(strings.Join(parts, " "), "one setting")
}

// combinations returns every combination of the axes' values, the last axis changing fastest.
func combinations(axes []Axis) []map[string]string {
	all := []map[string]string{{}}
	for _, axis := range axes {
		all = runner.WithKnob(all, axis.Knob, axis.Values)
	}
	return all
}

// newPlan validates the options, and returns the plan and its steps in execution order.
func newPlan(o Options) (*Plan, []step, error) {
	if o.Repeats < 1 {
		return nil, nil, fmt.Errorf("%w: %d repeats", bench.ErrOptions, o.Repeats)
	}
	if o.Budget < 0 {
		return nil, nil, fmt.Errorf("%w: a negative budget of %v", bench.ErrOptions, o.Budget)
	}
	runs := o.Repeats
	for i, axis := range o.Axes {
		runs *= len(axis.Values)
		if runs < 1 || runs > runsMax {
			return nil, nil, fmt.Errorf("%w: knob %s has %d values, but a sweep must have 1 to %d runs", bench.ErrOptions, axis.Knob, len(axis.Values), runsMax)
		}
		if slices.ContainsFunc(o.Axes[:i], func(other Axis) bool { return other.Knob == axis.Knob }) {
			return nil, nil, fmt.Errorf("%w: knob %s is varied twice", bench.ErrOptions, axis.Knob)
		}
		if len(slices.Compact(slices.Sorted(slices.Values(axis.Values)))) < len(axis.Values) {
			return nil, nil, fmt.Errorf("%w: knob %s has a duplicate value: %s", bench.ErrOptions, axis.Knob, strings.Join(axis.Values, ","))
		}
	}
	// Settings that share a cluster run back to back, so that each later round starts the cluster once.
	var groups [][]variant
	for _, knobs := range combinations(o.Axes) {
		setting, err := o.Setting(knobs)
		if err != nil {
			return nil, nil, fmt.Errorf("%s: %w", KnobsOf(knobs), err)
		}
		i := slices.IndexFunc(groups, func(group []variant) bool { return reflect.DeepEqual(group[0].Cluster, setting.Cluster) })
		if i < 0 {
			i, groups = len(groups), append(groups, nil)
		}
		groups[i] = append(groups[i], variant{setting, knobs})
	}
	plan := &Plan{Base: groups[0][0].Setting, Axes: o.Axes, Repeats: o.Repeats, TargetName: o.TargetName}
	return plan, runner.Schedule(groups, o.Repeats, rand.New(rand.NewPCG(plan.Base.Load.Seed, 0))), nil
}

// difference describes the first difference that makes two sweeps incomparable, or returns "".
func difference(have, want *Header) string {
	differs := func(what string, have, want any) string {
		x, _ := json.Marshal(have)
		y, _ := json.Marshal(want)
		if string(x) == string(y) {
			return ""
		}
		return fmt.Sprintf("%s: %s stored, %s now", what, x, y)
	}
	a, b := have.Machine, want.Machine
	// A kernel may reserve a little more or less of the same memory.
	if low, high := min(a.MemoryBytes, b.MemoryBytes), max(a.MemoryBytes, b.MemoryBytes); high-low <= high/20 {
		b.MemoryBytes = a.MemoryBytes
	}
	a.Viewline = cmp.Or(a.Viewline, b.Viewline) // release 1.0.0 stored none unless Options had it
	return cmp.Or(
		differs("version of viewline", a.Viewline, b.Viewline), differs("version of Go", a.Go, b.Go),
		differs("processor", a.CPU, b.CPU), differs("cores", a.Cores, b.Cores), differs("memory in bytes", a.MemoryBytes, b.MemoryBytes),
		differs("system", a.System, b.System), differs("existing cluster", have.Plan.TargetName, want.Plan.TargetName),
		differs("varied flags", axesOf(have.Plan), axesOf(want.Plan)), settingDifference(have.Plan.Base, want.Plan.Base),
		fewerRepeats(have.Plan, want.Plan),
	)
}

// fewerRepeats describes a plan that lacks stored rounds. More rounds are no difference, because the order of a round
// does not depend on the number of later ones.
func fewerRepeats(have, want Plan) string {
	if want.Repeats >= have.Repeats {
		return ""
	}
	return fmt.Sprintf("repeats: %d stored, %d now; a sweep can only add rounds", have.Repeats, want.Repeats)
}

func axesOf(plan Plan) string {
	var parts []string
	for _, axis := range plan.Axes {
		parts = append(parts, axis.Knob+"="+strings.Join(axis.Values, ","))
	}
	return strings.Join(parts, " ")
}

// settingDifference names the first field in which two settings differ.
func settingDifference(have, want Setting) string {
	a, b := fields(have), fields(want)
	names := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	slices.Sort(names)
	for _, name := range names {
		if a[name] != b[name] {
			return fmt.Sprintf("%s: %s stored, %s now", name, cmp.Or(a[name], None), cmp.Or(b[name], None))
		}
	}
	return ""
}

// fields returns the fields of a setting by their names in JSON, such as load.keys.
func fields(setting Setting) map[string]string {
	text, _ := json.Marshal(setting)
	parts := map[string]map[string]json.RawMessage{}
	_ = json.Unmarshal(text, &parts)
	all := map[string]string{}
	for part, of := range parts {
		for name, value := range of {
			all[part+"."+name] = string(value)
		}
	}
	// Show durations as in the flags, not in nanoseconds.
	all["load.duration"], all["load.warm_up"] = setting.Load.Duration.String(), setting.Load.WarmUp.String()
	return all
}

// roundSeed returns the seed that the settings of a round share. The first round has the sweep's own, so that a single
// run with that seed repeats it. The others have 53 bits, which every reader of JSON can represent.
func roundSeed(seed uint64, round int) uint64 {
	if round == 1 {
		return seed
	}
	return rand.NewPCG(seed, uint64(round)).Uint64() >> 11
}
