package model

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

// rejection is a call that has returned ErrBounds or ErrCondition. It has no timestamp, but its error must have been
// true at some time between its start and its end.
type rejection struct {
	record // with the keySteps of the last run
	err    error
	// expected has the conditions of the last run; see run.expected.
	expected map[string][]string
}

// version is the state of a key from a timestamp on.
type version struct {
	cell
	present bool
	from    txn.Timestamp
}

// addVersion records the current state of a key.
func (s *state) addVersion(key string) {
	s.changed = append(s.changed, key)
	earlier := s.versions[key]
	if last := len(earlier) - 1; last >= 0 && earlier[last].from == s.ts {
		earlier = earlier[:last] // no other transaction can have seen it
	}
	c, present := s.keys[key]
	s.versions[key] = append(earlier, version{c, present, s.ts})
}

// versionsBetween returns the states that a key had from one timestamp until just before another.
func (s *state) versionsBetween(key string, from, before txn.Timestamp) []version {
	all := s.versions[key]
	first := sort.Search(len(all), func(i int) bool { return all[i].from > from })
	end := sort.Search(len(all), func(i int) bool { return all[i].from >= before })
	found := append([]version{{}}, all[first:max(first, end)]...)
	if first > 0 {
		found[0] = all[first-1]
	}
	return found
}

// noteRejection stores a call that has just returned, if its error is a rejection.
func (w *Workload) noteRejection(last *run, start time.Time, err error) {
	if matching(err, clerk.ErrBounds, clerk.ErrCondition) == nil {
		return
	}
	call := record{start: start, end: time.Now(), steps: last.keySteps}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.rejections = append(w.rejections, &rejection{record: call, err: err, expected: last.expected})
}

// checkRejections compares the rejections with the versions of a state that has replayed all records.
func (w *Workload) checkRejections(s *state, records []*record) error {
	times := newTimeline(records)
	for _, r := range w.rejections {
		kind, key, explains := r.claim()
		from, before := times.span(r.start, r.end)
		versions := s.versionsBetween(key, from, before)
		if !slices.ContainsFunc(versions, explains) {
			return fmt.Errorf("an error was never true during its call: %w\n%v\tfrom %d to %d, the key had: %v",
				r.err, &r.record, from, before, versions)
		}
		w.counts[kind]++
	}
	return nil
}

// timeline relates real time to timestamps. Both lists ascend in both.
type timeline struct {
	// ended has the records that ended before all later ones, and started those that started after all earlier ones.
	ended, started []*record
}

// newTimeline takes records in the order of their timestamps.
func newTimeline(records []*record) (t timeline) {
	for _, r := range records {
		if !r.end.IsZero() {
			t.ended = append(t.ended[:t.endedBefore(r.end)], r)
		}
		if len(t.started) == 0 || r.start.After(t.started[len(t.started)-1].start) {
			t.started = append(t.started, r)
		}
	}
	return t
}

func (t timeline) endedBefore(at time.Time) (count int) {
	return sort.Search(len(t.ended), func(i int) bool { return !t.ended[i].end.Before(at) })
}

// span returns the timestamps of the last record that precedes a call in real time, and of the first that follows it.
func (t timeline) span(start, end time.Time) (from, before txn.Timestamp) {
	before = math.MaxUint64
	if count := t.endedBefore(start); count > 0 {
		from = t.ended[count-1].ts
	}
	if i := sort.Search(len(t.started), func(i int) bool { return t.started[i].start.After(end) }); i < len(t.started) {
		before = t.started[i].ts
	}
	return from, before
}

// claim returns the key that the error names, and a test for the versions of that key that would cause the error.
func (r *rejection) claim() (kind, key string, explains func(version) bool) {
	if failed, ok := errors.AsType[*clerk.BoundsError](r.err); ok {
		return "failed bounds", failed.OID, func(v version) bool { return r.exceedsBounds(failed, v) }
	}
	if failed, ok := errors.AsType[*clerk.ConditionError](r.err); ok {
		return "failed conditions", failed.OID, func(v version) bool { return r.failsCondition(failed, v) }
	}
	return "contradictory conditions", "", func(version) bool { return r.contradictsItself() }
}

func (r *rejection) exceedsBounds(failed *clerk.BoundsError, stored version) bool {
	s := newState()
	if stored.present {
		s.set(failed.OID, stored.value, stored.expires)
	}
	for _, step := range r.steps {
		step.replay(s)
	}
	return slices.Contains(s.outOfBounds, *failed)
}

func (r *rejection) failsCondition(failed *clerk.ConditionError, stored version) bool {
	if failed.Found.Present != stored.present || string(failed.Found.Bytes) != stored.value {
		return false
	}
	found := describeValue(stored.present, stored.value)
	if failed.OID == leaseName {
		found, _, _ = strings.Cut(stored.value, " ")
	}
	return r.expectsOtherThan(failed.OID, found)
}

func (r *rejection) contradictsItself() bool {
	for key, values := range r.expected {
		if r.expectsOtherThan(key, values[0]) {
			return errors.Is(r.err, clerk.ErrCondition)
		}
	}
	return false
}

func (r *rejection) expectsOtherThan(key, value string) bool {
	return slices.ContainsFunc(r.expected[key], func(expected string) bool { return expected != value })
}
