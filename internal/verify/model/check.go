package model

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
)

// recordsInError is the number of earlier transactions that an error shows.
const recordsInError = 12

// Check replays the history on the model. It returns the first difference, and the errors that nothing should cause.
func (w *Workload) Check() error {
	records := slices.DeleteFunc(append(w.ledger.records(), w.records...), func(r *record) bool { return r.ts == 0 })
	slices.SortFunc(records, func(a, b *record) int { return cmp.Or(cmp.Compare(a.ts, b.ts), int(a.kind-b.kind)) })
	unexpected := errors.Join(page(w.failures, false, 5)...)
	if err := checkOrder(records); err != nil {
		return errors.Join(unexpected, err)
	}
	s := newState()
	for i, r := range records {
		if err := w.replay(s, r); err != nil {
			return errors.Join(unexpected, fmt.Errorf("%w\nafter these transactions:\n%s", err, recent(records[:i])))
		}
	}
	s.advance(math.MaxUint64)
	for _, segment := range w.segments {
		compared, err := segment.check(s.events)
		if err != nil {
			return errors.Join(unexpected, err)
		}
		w.counts["events of the "+string(segment.feed)] += compared
	}
	return errors.Join(unexpected, w.checkRejections(s, records), w.checkLog(records), w.checkRuns(s, records))
}

// checkOrder checks that the order of the timestamps is total, and respects real time.
func checkOrder(records []*record) error {
	var startedLast *record
	for i, r := range records {
		if i > 0 && r.kind != view && r.kind == records[i-1].kind && r.ts == records[i-1].ts {
			return fmt.Errorf("two transactions have one timestamp:\n%v%v", records[i-1], r)
		}
		if startedLast != nil && !r.end.IsZero() && r.end.Before(startedLast.start) {
			return fmt.Errorf("a call ended before one with a lower timestamp began:\n%v%v", r, startedLast)
		}
		if startedLast == nil || r.start.After(startedLast.start) {
			startedLast = r
		}
	}
	return nil
}

func (w *Workload) replay(s *state, r *record) error {
	s.advance(r.ts)
	if err := s.checkSessions(); err != nil {
		return err
	}
	if r.kind == update {
		w.counts["transactions"]++
	}
	for i, step := range r.steps {
		if want := step.replay(s); want != step.got {
			return fmt.Errorf("call %d (%s) differs from the model:\n%v\tthe model says: %s", i+1, step.kind, r, want)
		}
		w.counts[step.kind]++
	}
	return nil
}

// recent describes the last records that may have written.
func recent(records []*record) string {
	var lines []string
	for _, r := range slices.Backward(records) {
		if r.kind != view && len(lines) < recordsInError {
			lines = append(lines, r.String())
		}
	}
	slices.Reverse(lines)
	return strings.Join(lines, "")
}

// String has a line for the record, and one for each step.
func (r *record) String() string {
	const clock = "04:05.000"
	text := fmt.Sprintf("at timestamp %d", r.ts)
	if r.ts == 0 {
		text = "without a timestamp"
	}
	if r.unknown.Number > 0 {
		text += ", with an unknown outcome"
	} else if !r.start.IsZero() {
		text += fmt.Sprintf(", from %s to %s", r.start.Format(clock), r.end.Format(clock))
	}
	for _, step := range r.steps {
		text += fmt.Sprintf("\n\t%s %s", step.kind, step.arguments)
		if step.got != fmt.Sprint(nil) {
			text += ": " + step.got
		}
	}
	return text + "\n"
}

// Coverage returns the events of Counts that several runs with Options.Libraries must have between them.
func Coverage() []string {
	return []string{
		"get", "scan", "expect", "put", "put with a TTL", "delete", "delete a range", "set if absent", "append", "add",
		"min", "max", "add within bounds", "add within bounds, rejected", "bounded add", "late writes",
		"use a quota", "write an expiring key again", "failed bounds", "failed conditions",
		"unknown outcomes that committed", "calls cancelled with a cause", "runs with consistent reads",
		"runs that saw one state", "goroutines that read", "reads beside a put", "append a stamped entry",
		"stamped entries with an unknown outcome",
		"get a row", "get a row by index", "list rows", "put a row", "put a row, rejected", "insert a row",
		"delete a row", "index builds",
		"get a node", "stat a node", "list nodes", "walk nodes", "create a node", "create a sequential node",
		"create an ephemeral node", "set a node", "remove a node", "rename a node", "remove a subtree",
		"a renewed session lasts", "a closed session is gone", "an expired session is gone",
		"renewals during a transaction", "guard", "a live term has the lease", "a released term is over",
		"resumed watches", "events of the keys", "events of the table", "events of the tree",
	}
}
