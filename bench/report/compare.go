package report

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/viewline/viewline/bench/sweep"
)

// ComparisonName is the name of the page that compares a sweep with an older one, in its directory.
const ComparisonName = "comparison.html"

// ErrIncomparable means that two sweeps differ in their machine or load, or have no setting in common.
var ErrIncomparable = errors.New("report: the sweeps cannot be compared")

// Sweep is one of two sweeps that are compared.
type Sweep struct {
	Name   string
	Header *sweep.Header
	Runs   []sweep.Run
}

// Compare makes a page about the changes from the first sweep to the second. The versions and the cluster's settings
// may differ.
func Compare(before, after Sweep) (Page, error) {
	for _, s := range []Sweep{before, after} {
		if len(s.Runs) == 0 {
			return Page{}, fmt.Errorf("%w: %s: no run has completed yet", ErrNothing, s.Name)
		}
	}
	if before.Name == after.Name {
		return Page{}, fmt.Errorf("%w: both are %s", ErrIncomparable, after.Name)
	}
	if x, y := filepath.Base(before.Name), filepath.Base(after.Name); x != y {
		before.Name, after.Name = x, y
	}
	if what := machineDifference(before.Header.Machine, after.Header.Machine); what != "" {
		return Page{}, fmt.Errorf("%w: %s", ErrIncomparable, what)
	}
	axes := varied(before, after)
	changed, flags, err := changes(before, after, axes)
	if err != nil {
		return Page{}, err
	}
	runs, left := common(before, after, axes)
	if len(runs) == 0 {
		return Page{}, fmt.Errorf("%w: they have no setting in common", ErrIncomparable)
	}
	d := newData(runs)
	d.compared = knobSweep
	d.planned = []sweep.Axis{{Knob: knobSweep, Values: []string{before.Name, after.Name}}}
	if i := slices.IndexFunc(d.axes, func(a axis) bool { return a.knob == knobSweep }); i >= 0 {
		d.axes[i].values = []string{after.Name, before.Name}
	}
	page := Page{Title: fmt.Sprintf("%s compared with %s", after.Name, before.Name), Checked: checked(d), Plots: d.plots()}
	page.Facts = []Fact{machineFact(after.Header.Machine), describeSweep(before), describeSweep(after), d.noise(), {Name: "Different", Value: strings.Join(changed, ", ")}}
	page.Warning, page.Types = sweep.Warning(runs), d.typeRows()
	page.waits = d.waitRows()
	if left > 0 {
		page.Facts = append(page.Facts, Fact{Name: "Left out", Value: fmt.Sprintf("%d runs whose setting only one of the sweeps has", left)})
	}
	page.Facts = slices.Concat(page.Facts, sharedBy(after.Runs, slices.Concat(axes, flags)), d.backends())
	page.Facts = slices.Concat(page.Facts, d.modeFacts(), d.workloadFacts())
	return page, nil
}

// machineDifference names the difference between two machines; empty if there is none.
func machineDifference(a, b sweep.Machine) string {
	low, high := min(a.MemoryBytes, b.MemoryBytes), max(a.MemoryBytes, b.MemoryBytes)
	switch {
	case a.CPU != b.CPU:
		return fmt.Sprintf("processor %s, and %s", a.CPU, b.CPU)
	case a.Cores != b.Cores:
		return fmt.Sprintf("%d cores, and %d", a.Cores, b.Cores)
	case high-low > high/20: // a kernel may reserve a little more or less of the same memory
		return fmt.Sprintf("%d MiB of memory, and %d", a.MemoryBytes>>20, b.MemoryBytes>>20)
	case a.System != b.System:
		return fmt.Sprintf("system %s, and %s", a.System, b.System)
	}
	return ""
}

// clusterFlags are the flags that describe the cluster and not the load.
func clusterFlags() []string {
	return []string{
		"shards", "replicas", knobBackend, "leases", "log", "together", "tls", "placement", "regions", "memory",
	}
}

// varied returns the knobs that at least one of the sweeps varies.
func varied(before, after Sweep) (knobs []string) {
	for _, a := range slices.Concat(before.Header.Plan.Axes, after.Header.Plan.Axes) {
		if !slices.Contains(knobs, a.Knob) {
			knobs = append(knobs, a.Knob)
		}
	}
	return knobs
}

// changes describes the differences between the sweeps and returns the names of their flags. It fails if the load
// differs.
func changes(before, after Sweep, axes []string) (changed, flags []string, err error) {
	a, b := before.Header.Machine, after.Header.Machine
	if a.Viewline != b.Viewline {
		changed = append(changed, fmt.Sprintf("viewline %s, then %s", a.Viewline, b.Viewline))
	}
	if x, y := before.Header.Plan.TargetName, after.Header.Plan.TargetName; x != y {
		changed = append(changed, fmt.Sprintf("existing cluster %s, then %s", cmp.Or(x, sweep.None), cmp.Or(y, sweep.None)))
	}
	if a.Go != b.Go {
		changed = append(changed, fmt.Sprintf("%s, then %s", a.Go, b.Go))
	}
	older, newer := flagsOf(before.Runs[0].Setting), flagsOf(after.Runs[0].Setting)
	for i, f := range newer {
		if older[i] == f || slices.Contains(flagsSetBy(axes), f.name) {
			continue
		}
		if !slices.Contains(clusterFlags(), f.name) {
			return nil, nil, fmt.Errorf("%w: %v, and %s; one sweep can measure both, with --vary %s",
				ErrIncomparable, option{f.name, cmp.Or(older[i].value, sweep.None)}, cmp.Or(f.value, sweep.None), f.name)
		}
		changed, flags = append(changed, fmt.Sprintf("%v, then %s", older[i], f.value)), append(flags, f.name)
	}
	if len(changed) == 0 {
		changed = []string{"only the time"}
	}
	return changed, flags, nil
}

// common returns the runs of the settings that both sweeps have, with their sweep as another knob, and how many others there are.
func common(before, after Sweep, axes []string) (runs []sweep.Run, left int) {
	seen := map[string]map[string]bool{} // by setting: the sweeps that have it
	var all []sweep.Run
	var settings []string
	for _, s := range []Sweep{before, after} {
		for _, run := range s.Runs {
			knobs := map[string]string{}
			for _, f := range flagsOf(run.Setting) { // what one sweep varies may have one value in the other
				if slices.Contains(axes, f.name) {
					knobs[f.name] = f.value
				}
			}
			maps.Copy(knobs, run.Knobs)
			setting := sweep.KnobsOf(knobs)
			if seen[setting] == nil {
				seen[setting] = map[string]bool{}
			}
			seen[setting][s.Name] = true
			knobs[knobSweep] = s.Name
			run.Knobs = knobs
			all, settings = append(all, run), append(settings, setting)
		}
	}
	for i, run := range all {
		if len(seen[settings[i]]) == 2 {
			runs = append(runs, run)
		}
	}
	return runs, len(all) - len(runs)
}
