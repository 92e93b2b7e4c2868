package model

import (
	"errors"
	"fmt"
	"math"
	"slices"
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
	earlier := s.versions[key]
	if last := len(earlier) - 1; last >= 0 && earlier[last].from == s.ts {
		earlier = earlier[:last] // no other transaction can have seen it
	}
	c, present := s.keys[key]
	s.versions[key] = append(earlier, version{c, present, s.ts})
}

// versionsBetween returns the states that a key had from one timestamp until just before another.
func (s *state) versionsBetween(key string, from, before txn.Timestamp) []version {
	found := []version{{}}
	for _, v := range s.versions[key] {
		if v.from <= from {
			found[0] = v
		} else if v.from < before {
			found = append(found, v)
		}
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
	for _, r := range w.rejections {
		kind, key, explains := r.claim()
		from, before := r.span(records)
		versions := s.versionsBetween(key, from, before)
		if !slices.ContainsFunc(versions, explains) {
			return fmt.Errorf("an error was never true during its call: %w\n%v\tfrom %d to %d, the key had: %v",
				r.err, &r.record, from, before, versions)
		}
		w.counts[kind]++
	}
	return nil
}

// span returns the timestamps of the last record that precedes the call in real time, and of the first that follows it.
func (r *rejection) span(records []*record) (from, before txn.Timestamp) {
	before = math.MaxUint64
	for _, other := range records {
		if !other.end.IsZero() && other.end.Before(r.start) {
			from = max(from, other.ts)
		}
		if other.start.After(r.end) {
			before = min(before, other.ts)
		}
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
		s.keys[failed.OID] = stored.cell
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
