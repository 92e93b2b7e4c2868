package model

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/table"
	"github.com/viewline/viewline/tree"
	"github.com/viewline/viewline/txn"
)

// feed names the changes that one watch follows.
type feed string

const (
	keyFeed   feed = "keys"  // all keys
	tableFeed feed = "table" // all rows
	treeFeed  feed = "tree"  // the children of the root
)

// event is a change in a feed. One without a subject has only a mark.
type event struct {
	ts, mark txn.Timestamp
	expired  bool
	subject  string
	change   string
	isIdle   bool // see state.markIdle
}

// String is for messages.
func (e event) String() string {
	return fmt.Sprintf("at %d, %q: %s (expired: %t)", e.ts, e.subject, e.change, e.expired)
}

// segment holds the events of a watch between two timestamps. The watch was resumed from its marks.
type segment struct {
	feed     feed
	keysOnly bool
	from, to txn.Timestamp
	events   []event
}

// follow watches a feed until ctx ends. It often stops and resumes, and starts over if the history is too short.
func follow[E any](
	ctx context.Context, w *Workload, name feed, watch func(after txn.Timestamp) iter.Seq2[E, error],
	convert func(E) event,
) {
	for s := (&segment{feed: name}); w.pause(ctx, 200*time.Millisecond); {
		if s.to != 0 {
			w.Count("resumed watches")
		}
		s.events = slices.DeleteFunc(s.events, func(e event) bool { return e.ts > s.to })
		for next, err := range watch(s.to) {
			if errors.Is(err, clerk.ErrSnapshotTooOld) {
				s = &segment{feed: name}
			}
			if err != nil {
				w.Tolerate("a watch of the "+string(name), err)
				break
			}
			w.take(s, convert(next))
			if w.below(100) == 0 {
				break
			}
		}
	}
}

func (w *Workload) take(s *segment, e event) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if s.from == 0 {
		s.from, w.segments = e.mark, append(w.segments, s)
	}
	s.to = e.mark
	if e.subject != "" {
		s.events = append(s.events, e)
		w.counts["changes"]++
	}
	if e.expired {
		w.counts["expiries"]++
	}
}

func (w *Workload) watchKeys(ctx context.Context, c *client) {
	follow(ctx, w, keyFeed, func(after txn.Timestamp) iter.Seq2[clerk.Event, error] {
		return c.Watch(ctx, after, clerk.WatchOptions{Marks: true}, clerk.Range{To: "j"}, clerk.Range{From: "c"})
	}, keyEvent)
}

func keyEvent(e clerk.Event) event {
	return event{e.Timestamp, e.Mark, e.Expired, e.OID, describeValue(e.Present, string(e.Bytes)), false}
}

func (w *Workload) watchTable(ctx context.Context, c *client) {
	follow(ctx, w, tableFeed, func(after txn.Timestamp) iter.Seq2[table.Event[row], error] {
		return c.table.Watch(ctx, after, clerk.WatchOptions{Marks: true})
	}, func(e table.Event[row]) event {
		if e.Progress {
			return event{mark: e.Mark}
		}
		return event{e.Timestamp, e.Mark, false, fmt.Sprint(e.Row.ID), describeRowEvent(e.Deleted, e.Row), false}
	})
}

func (w *Workload) watchTree(ctx context.Context, c *client) {
	follow(ctx, w, treeFeed, func(after txn.Timestamp) iter.Seq2[tree.Event, error] {
		return c.tree.Watch(ctx, "/", tree.WatchOptions{After: after, Children: true, Marks: true})
	}, func(e tree.Event) event {
		if e.Kind == tree.Progress {
			return event{mark: e.Mark}
		}
		return event{e.Timestamp, e.Mark, false, e.Path + " " + string(e.Kind), describeNode(e.Node), false}
	})
}

// emitTreeEvents emits the net effect of the current timestamp on the children of the root.
func (s *state) emitTreeEvents() {
	emit := func(kind tree.EventKind, at string, n node) { s.emit(treeFeed, at+" "+string(kind), n.describe(at)) }
	now := map[string]node{}
	for _, at := range s.children("/") {
		now[at] = s.nodes[at]
		switch old := s.watchedNodes[at].version; {
		case old.ID != now[at].version.ID:
			emit(tree.Created, at, now[at])
		case old != now[at].version:
			emit(tree.Changed, at, now[at])
		}
	}
	for at, old := range s.watchedNodes {
		if now[at].version.ID != old.version.ID {
			emit(tree.Removed, at, node{})
		}
	}
	s.watchedNodes = now
}

// check compares a segment with all events of its feed.
func (s *segment) check(all map[eventID]event) (compared int, err error) {
	var got, want []event
	isReported := map[eventID]bool{}
	for i, e := range s.events {
		if i > 0 && e.ts < s.events[i-1].ts {
			return 0, fmt.Errorf("the watch of the %s returned\n\t%v after\n\t%v", s.feed, e, s.events[i-1])
		}
		if e.ts <= s.to {
			e.mark = 0
			got = append(got, e)
			isReported[eventID{s.feed, e.ts, e.subject}] = true
		}
	}
	for id, e := range all {
		if s.keysOnly && e.change != describeValue(false, "") {
			e.change = describeValue(true, "")
		}
		if id.feed == s.feed && e.ts > s.from && e.ts <= s.to && (!e.isIdle || isReported[id]) {
			e.isIdle = false
			want = append(want, e)
		}
	}
	slices.SortFunc(want, compareEvents)
	if s.feed != keyFeed { // they define no order within a timestamp
		slices.SortFunc(got, compareEvents)
	}
	end := event{ts: s.to, change: "no further event"}
	got, want = append(got, end), append(want, end)
	for i := range got {
		if got[i] != want[i] {
			return 0, fmt.Errorf("the watch of the %s from %d to %d returned\n\t%v\nwhere the history has\n\t%v",
				s.feed, s.from, s.to, got[i], want[i])
		}
	}
	return len(got) - 1, nil
}

// compareEvents is the order of a watch of keys: the expiries of a timestamp come before its writes.
func compareEvents(a, b event) int {
	rank := map[bool]int{false: 1}
	return cmp.Or(cmp.Compare(a.ts, b.ts), rank[a.expired]-rank[b.expired], cmp.Compare(a.subject, b.subject))
}
