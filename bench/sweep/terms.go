package sweep

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/viewline/viewline/bench"
)

// Terms are the effective settings of a backend.
type Terms struct {
	Backend string
	Log     string
	Leases  bool
}

// Terms returns the cluster's effective settings.
func (s Setting) Terms() Terms {
	return Terms{Backend: cmp.Or(s.Cluster.Backend, "vr"), Log: cmp.Or(s.Cluster.Log, "wal"), Leases: s.Cluster.Leases}
}

// String describes the log and the leases.
func (t Terms) String() string {
	if t.Leases {
		return fmt.Sprintf("the %s log and leases", t.Log)
	}
	return fmt.Sprintf("the %s log and no leases", t.Log)
}

// backoffSetting is an effective backoff, and its limit if that was set.
type backoffSetting struct{ first, limit time.Duration }

func (b backoffSetting) String() string {
	if b.limit == 0 {
		return b.first.String()
	}
	return fmt.Sprintf("%v (limit %v)", b.first, b.limit)
}

// Backoffs names the effective backoffs of each concurrency mode, and the limits that were set, as in
// "300µs for no-wait; 3ms or 30ms (limit 100ms) for occ".
func Backoffs(runs []Run) string {
	byMode := map[bench.Concurrency][]backoffSetting{}
	for _, run := range runs {
		mode := cmp.Or(run.Load.Concurrency, bench.Default)
		byMode[mode] = append(byMode[mode], backoffSetting{run.Load.EffectiveBackoff(), run.Load.BackoffLimit})
	}
	var parts []string
	for _, mode := range slices.Sorted(maps.Keys(byMode)) {
		slices.SortFunc(byMode[mode], func(a, b backoffSetting) int {
			return cmp.Or(cmp.Compare(a.first, b.first), cmp.Compare(a.limit, b.limit))
		})
		var values []string
		for _, backoff := range slices.Compact(byMode[mode]) {
			values = append(values, backoff.String())
		}
		parts = append(parts, fmt.Sprintf("%s for %s", strings.Join(values, " or "), mode))
	}
	return strings.Join(parts, "; ")
}

// Comparison is two values of a knob whose ratios are worth showing.
type Comparison struct {
	Knob   string
	Values [2]string
	Terms  [2]Terms
}

// Backends reports whether the values have different backends.
func (c Comparison) Backends() bool { return c.Terms[0].Backend != c.Terms[1].Backend }

// EqualTerms reports whether the values differ in their backend and in nothing else.
func (c Comparison) EqualTerms() bool {
	if !c.Backends() || c.Terms[0].Log != c.Terms[1].Log || c.Terms[0].Leases != c.Terms[1].Leases {
		return false
	}
	names, a, b := strings.Split(c.Knob, "+"), strings.Split(c.Values[0], "+"), strings.Split(c.Values[1], "+")
	for i := range min(len(names), len(a), len(b)) {
		if a[i] != b[i] && !slices.Contains([]string{"backend", "log", "leases"}, names[i]) {
			return false
		}
	}
	return true
}

// Caveat describes the terms on which two backends are compared. It is empty for one backend.
func (c Comparison) Caveat() string {
	switch {
	case !c.Backends():
		return ""
	case c.EqualTerms():
		return fmt.Sprintf("equal terms: both with %v", c.Terms[0])
	default:
		return fmt.Sprintf("unequal terms: %s with %v, %s with %v", c.Terms[0].Backend, c.Terms[0], c.Terms[1].Backend, c.Terms[1])
	}
}

// Comparisons pairs an axis's first value with each of the others, any two values with different backends, and any two
// concurrency modes. Backends on equal terms come first, then those on unequal terms. Values without a run are left
// out.
func Comparisons(runs []Run, axis Axis) (all []Comparison) {
	terms := map[string]Terms{}
	for _, run := range runs {
		if _, found := terms[run.Knobs[axis.Knob]]; !found {
			terms[run.Knobs[axis.Knob]] = run.Terms()
		}
	}
	backends := slices.Contains(strings.Split(axis.Knob, "+"), "backend")
	modes := slices.Contains(strings.Split(axis.Knob, "+"), "concurrency")
	for i, first := range axis.Values {
		for _, second := range axis.Values[i+1:] {
			c := Comparison{Knob: axis.Knob, Values: [2]string{first, second}, Terms: [2]Terms{terms[first], terms[second]}}
			if slices.Contains(c.Terms[:], Terms{}) {
				continue
			}
			if !backends { // each pair of runs has one backend, whichever ran first
				c.Terms = [2]Terms{}
			}
			if i == 0 || c.Backends() || modes {
				all = append(all, c)
			}
		}
	}
	rank := func(c Comparison) int { return slices.Index([]bool{c.EqualTerms(), c.Backends(), true}, true) }
	slices.SortStableFunc(all, func(a, b Comparison) int { return rank(a) - rank(b) })
	return all
}
