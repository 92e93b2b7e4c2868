package main

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// backoff is a value of --backoff with one of --backoff-limit.
type backoff struct{ first, limit time.Duration }

// String returns both values, as in 30ms/3s.
func (b backoff) String() string { return b.first.String() + "/" + b.limit.String() }

func (b backoff) compare(other backoff) int {
	return cmp.Or(cmp.Compare(b.limit, other.limit), cmp.Compare(b.first, other.first))
}

// ladder returns the values that a search may give a backoff or a limit. The last is the most that the flags accept.
func ladder() []time.Duration {
	const us, ms = time.Microsecond, time.Millisecond
	return []time.Duration{30 * us, 300 * us, 3 * ms, 30 * ms, 300 * ms, 3 * time.Second, 10 * time.Second}
}

// firstStage returns the middle of the ladder, and the default of no-wait.
func firstStage() []backoff {
	const us, ms, s = time.Microsecond, time.Millisecond, time.Second
	return []backoff{
		{300 * us, 30 * ms},
		{3 * ms, 30 * ms},
		{30 * ms, 30 * ms},
		{3 * ms, 300 * ms},
		{30 * ms, 300 * ms},
		{300 * ms, 300 * ms},
		{3 * ms, 3 * s},
		{30 * ms, 3 * s},
		{300 * ms, 3 * s},
	}
}

// neighbors returns the settings in which the backoff or the limit is one step away. If the two are equal, a step may
// move both.
func (b backoff) neighbors() (all []backoff) {
	values := ladder()
	for _, step := range []int{-1, 1} {
		if i := slices.Index(values, b.first) + step; i >= 0 && i < len(values) {
			all = append(all, backoff{values[i], max(b.limit, values[i])})
		}
		if i := slices.Index(values, b.limit) + step; i >= 0 && i < len(values) {
			all = append(all, backoff{min(b.first, values[i]), values[i]})
		}
	}
	return all
}

// stage has the throughput of the settings that one round has measured.
type stage map[backoff]float64

// ranked returns the settings, the fastest first. Among equals, the shorter pauses come first.
func (s stage) ranked() []backoff {
	order := func(a, b backoff) int { return cmp.Or(cmp.Compare(s[b], s[a]), a.compare(b)) }
	return slices.SortedFunc(maps.Keys(s), order)
}

// finalists is the number of settings that a stage passes on to the next one.
const finalists = 2

// search is the completed stages of the search for one baseline's backoff. It compares runs only within a stage,
// because the machine's speed drifts between them.
type search []stage

// next returns the settings of the next stage, or nil if the search has ended. A stage has the finalists of the last
// one, so that one lucky run decides nothing, and the untried neighbors of its fastest setting, so that the range grows
// where the best value is at its edge. From the third stage on, each tries a new setting, so the search ends.
func (s search) next() []backoff {
	if len(s) == 0 {
		return firstStage()
	}
	untried := slices.DeleteFunc(s.choice().neighbors(), s.hasTried)
	if len(untried) == 0 && len(s) > 1 {
		return nil
	}
	ranked := s[len(s)-1].ranked()
	return slices.Concat(ranked[:min(len(ranked), finalists)], untried)
}

func (s search) hasTried(b backoff) bool {
	return slices.ContainsFunc(s, func(of stage) bool {
		_, found := of[b]
		return found
	})
}

// choice returns the fastest setting of the last stage. Its rate is too high on average, because it was chosen for it.
func (s search) choice() backoff { return s[len(s)-1].ranked()[0] }
