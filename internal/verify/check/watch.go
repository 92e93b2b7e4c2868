package check

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/viewline/viewline/txn"
)

// ErrWatch matches the error for a watcher whose events differ from the history.
var ErrWatch = errors.New("check: a watcher's events differ from the history")

// Event is a change of a key.
type Event struct {
	OID     string
	TS      txn.Timestamp // of the write or the expiry
	Present bool
	Expired bool
	Bytes   []byte // the value; nil skips the comparison
}

// String describes the change.
func (e Event) String() string {
	text := fmt.Sprintf("%q @%d", e.OID, e.TS)
	switch {
	case e.Expired:
		return text + " expired"
	case !e.Present:
		return text + " deleted"
	case e.Bytes != nil:
		return text + fmt.Sprintf(" = %.40q", e.Bytes)
	default:
		return text
	}
}

// Watch is the events that one watcher received for some ranges.
type Watch struct {
	Name   string
	Ranges []txn.Range
	// Events must include every change with a timestamp in (After, UpTo].
	After, UpTo txn.Timestamp
	Events      []Event // in the order of receipt
}

// Watches checks that each watcher received every change in the history exactly once and in order: by timestamp, then
// expiries before writes, then by key. The error is an ErrWatch.
func Watches(history []Transaction, watches ...Watch) error {
	expected := events(history)
	for i := range watches {
		if err := watches[i].compare(expected); err != nil {
			return fmt.Errorf("%w: %s, of %d changes: %w", ErrWatch, watches[i].Name, len(watches[i].Events), err)
		}
	}
	return nil
}

// events returns all changes of a history in order.
func events(history []Transaction) (expected []Event) {
	objects := keyTable{numbers: make(map[string]int32)}
	var state []keyState
	expire := func(number int32, before txn.Timestamp) {
		if expires := state[number].expires; expires != 0 && expires < before {
			expected = append(expected, Event{OID: objects.oids[number], TS: expires, Expired: true})
		}
	}
	for _, i := range inOrder(history) {
		t := &history[i]
		for k := range t.Writes {
			number := objects.number(t.Writes[k].OID)
			if int(number) == len(state) {
				state = append(state, keyState{})
			}
			expire(number, t.TS)
			object := &state[number]
			object.write(&t.Writes[k], t.TS, nil)
			expected = append(expected, Event{OID: t.Writes[k].OID, TS: t.TS, Present: object.present, Bytes: object.bytes})
		}
	}
	for number := range state {
		expire(int32(number), ^txn.Timestamp(0))
	}
	slices.SortFunc(expected, compareEvents)
	return expected
}

func compareEvents(a, b Event) int {
	switch {
	case a.TS != b.TS || a.Expired == b.Expired:
		return cmp.Or(cmp.Compare(a.TS, b.TS), cmp.Compare(a.OID, b.OID))
	case a.Expired:
		return -1
	default:
		return 1
	}
}

func (w *Watch) covers(e Event) bool {
	return e.TS > w.After && e.TS <= w.UpTo && slices.ContainsFunc(w.Ranges, func(r txn.Range) bool { return r.Contains(e.OID) })
}

// compare returns the first difference between the expected events and those that the watcher received.
func (w *Watch) compare(expected []Event) error {
	next := 0 // index in w.Events
	for _, want := range expected {
		if !w.covers(want) {
			continue
		}
		if next == len(w.Events) {
			return fmt.Errorf("it missed %v", want)
		}
		if got := w.Events[next]; got.TS != want.TS || got.OID != want.OID {
			return w.explain(expected, next, want)
		} else if !got.matches(want) {
			return fmt.Errorf("it received %v, but the history has %v", got, want)
		}
		next++
	}
	for ; next < len(w.Events); next++ {
		if w.Events[next].TS <= w.UpTo {
			return w.explain(expected, next, Event{})
		}
	}
	return nil
}

// matches reports whether a received event has the expected content.
func (e Event) matches(expected Event) bool {
	return e.Present == expected.Present && e.Expired == expected.Expired &&
		(e.Bytes == nil || expected.Bytes == nil || bytes.Equal(e.Bytes, expected.Bytes))
}

// explain describes why the event at an index arrived instead of want, which is zero if no event was expected.
func (w *Watch) explain(expected []Event, at int, want Event) error {
	got := w.Events[at]
	same := func(e Event) bool { return compareEvents(e, got) == 0 }
	_, known := slices.BinarySearchFunc(expected, got, compareEvents)
	switch {
	case !known:
		return fmt.Errorf("it received %v, which is not in the history", got)
	case slices.ContainsFunc(w.Events[:at], same):
		return fmt.Errorf("it received %v twice", got)
	case want.TS == 0:
		return fmt.Errorf("it received %v, which is outside the watch", got)
	case slices.ContainsFunc(w.Events[at:], func(e Event) bool { return compareEvents(e, want) == 0 }):
		return fmt.Errorf("it received %v before %v", got, want)
	default:
		return fmt.Errorf("it missed %v, and received %v next", want, got)
	}
}
