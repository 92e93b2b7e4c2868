package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/verify/check"
	"github.com/viewline/viewline/internal/verify/sim/virtual"
	"github.com/viewline/viewline/txn"
)

// watcher watches some ranges. The events that it has received survive a crash of its process.
type watcher struct {
	cluster  *cluster
	ranges   []txn.Range
	keysOnly bool
	// roams means that the watcher often abandons its mark, and starts from now or from the past.
	roams    bool
	segments []watchSegment
	// repeated holds the events above the mark of an interrupted watch, which the next one delivers again.
	repeated []clerk.Event
}

// watchSegment is a gapless sequence of events: all changes above after, up to mark.
type watchSegment struct {
	after, mark txn.Timestamp
	events      []clerk.Event
	began       uint64 // the exact time at which Watch returned, if the segment starts from now
}

// watchCounts counts the changes that watchers received, by the start of their watch.
type watchCounts struct{ fromNow, fromMark, fromPast uint64 }

// startWatchers adds machines that watch.
func (c *cluster) startWatchers() {
	for range c.params.Watchers {
		w := &watcher{cluster: c, keysOnly: c.random.Below(4) == 0, roams: c.random.Below(3) > 0}
		for range c.random.Between(1, 2) {
			w.ranges = append(w.ranges, c.randomRange())
		}
		client := &client{cluster: c, machine: c.machine("watcher"), watcher: w}
		c.clients = append(c.clients, client)
	}
}

// watch keeps watching until the process ends.
func (w *watcher) watch(p *virtual.Process) {
	c, k := w.cluster, w.cluster.dial(p)
	for ctx := context.Background(); ; {
		err := w.watchOnce(ctx, p, k)
		switch {
		case errors.Is(err, clerk.ErrSnapshotTooOld):
			w.segments = append(w.segments, watchSegment{})
			c.covered[EventWatchTooOld]++
		case err != nil && !errors.Is(err, clerk.ErrUnavailable):
			c.problem("a watch failed: %v", err)
			return
		}
		_ = env.Sleep(ctx, p, c.random.Span(0, 100*time.Millisecond))
	}
}

// watchOnce runs one watch. While callers run, a roaming watcher limits its duration, and may begin a new segment.
func (w *watcher) watchOnce(ctx context.Context, p *virtual.Process, k *clerk.Clerk) error {
	c := w.cluster
	if len(w.segments) == 0 {
		w.segments = append(w.segments, watchSegment{})
	}
	if !w.roams || c.callersDone() {
		return w.resume(ctx, k, &c.watches.fromMark)
	}
	count := &c.watches.fromMark
	switch c.random.Below(3) {
	case 0:
		w.segments = append(w.segments, watchSegment{})
	case 1:
		past := w.randomPast()
		w.segments = append(w.segments, watchSegment{after: past, mark: past})
		count = &c.watches.fromPast
	}
	ctx, cancel := env.WithTimeout(ctx, p, c.random.Span(0, c.params.Trouble/4))
	defer cancel()
	if err := w.resume(ctx, k, count); ctx.Err() == nil || !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	return nil
}

// randomPast draws a timestamp at or just below an acknowledged commit, usually the latest. Without one, it returns 0.
func (w *watcher) randomPast() (past txn.Timestamp) {
	c := w.cluster
	runs := c.runs
	if c.random.Below(3) == 0 {
		runs = runs[:c.random.Between(0, len(runs))]
	}
	for _, r := range runs {
		past = max(past, r.ts)
	}
	if past == 0 {
		return 0
	}
	return past - txn.Timestamp(c.random.Below(2))
}

// resume watches from the mark of the last segment, and adds its changes to count. Without a mark, it starts from now.
func (w *watcher) resume(ctx context.Context, k *clerk.Clerk, count *uint64) error {
	c := w.cluster
	now := &w.segments[len(w.segments)-1]
	w.repeated = append(w.repeated, now.cutAboveMark()...)
	stop := c.random.Between(5, 50)
	events := k.Watch(ctx, now.mark, clerk.WatchOptions{KeysOnly: w.keysOnly, Marks: true}, w.ranges...)
	if now.mark == 0 {
		now.began = c.now()
		count = &c.watches.fromNow
	}
	for event, err := range events {
		switch {
		case err != nil:
			return err
		case now.after == 0:
			now.after = event.Mark
		case event.Mark < now.mark:
			c.problem("the mark of a watch decreases from %d to %d", now.mark, event.Mark)
		}
		if event.OID != "" {
			if event.Timestamp <= now.mark {
				c.problem("a watch received %q @%d after the mark %d", event.OID, event.Timestamp, now.mark)
			}
			now.events = append(now.events, event)
			c.covered[EventWatched]++
			*count++
		}
		now.mark = event.Mark
		if !c.healing && len(now.events)%stop == 0 && event.OID != "" {
			return nil
		}
	}
	return nil
}

// cutAboveMark removes and returns the events of a transaction that has arrived only in part.
func (s *watchSegment) cutAboveMark() (above []clerk.Event) {
	if i := slices.IndexFunc(s.events, func(e clerk.Event) bool { return e.Timestamp > s.mark }); i >= 0 {
		above = slices.Clone(s.events[i:])
		s.events = s.events[:i]
	}
	return above
}

// watchersCaughtUp reports whether all watchers have received every acknowledged commit.
func (c *cluster) watchersCaughtUp() bool {
	for _, client := range c.clients {
		w := client.watcher
		if w == nil || len(w.segments) == 0 {
			continue
		}
		for attempt, t := range c.hookCommitted {
			if attempt.TS > w.segments[len(w.segments)-1].mark && slices.ContainsFunc(t.Writes, func(e txn.WriteEntry) bool { return w.concerns(e.OID) }) {
				return false
			}
		}
	}
	return true
}

func (w *watcher) concerns(oid string) bool {
	return slices.ContainsFunc(w.ranges, func(r txn.Range) bool { return r.Contains(oid) })
}

// stopWatchers stops the watchers and the follower permanently.
func (c *cluster) stopWatchers() {
	for _, client := range c.clients {
		if client.watcher != nil || client.follows {
			client.machine.Crash()
		}
	}
}

// checkWatchers compares the watchers' events with the history.
func (chk *checker) checkWatchers(recorded []check.Transaction) {
	var watches []check.Watch
	for _, client := range chk.cluster.clients {
		w := client.watcher
		if w == nil {
			continue
		}
		partial := slices.Clone(w.repeated)
		for _, s := range w.segments {
			chk.checkWatchStart(s)
			partial = append(partial, s.cutAboveMark()...)
			watches = append(watches, w.describe(s, w.ranges...))
		}
		for _, e := range partial {
			alone := watchSegment{after: e.Timestamp - 1, mark: e.Timestamp, events: []clerk.Event{e}}
			watches = append(watches, w.describe(alone, clerk.Key(e.OID)))
		}
	}
	if len(watches) == 0 {
		return
	}
	if err := check.Watches(recorded, watches...); err != nil {
		chk.cluster.problem("%v", err)
	}
}

// checkWatchStart checks that a watch from now starts below every update that began after Watch had returned.
func (chk *checker) checkWatchStart(s watchSegment) {
	if s.began == 0 {
		return
	}
	for _, r := range chk.cluster.runs {
		if r.ts != 0 && r.ts <= s.after && r.call.runs[0].start > s.began {
			chk.cluster.problem("a watch from now starts at %d, but the later run %d has %d", s.after, r.number, r.ts)
		}
	}
}

// describe converts a segment for package check.
func (w *watcher) describe(s watchSegment, ranges ...txn.Range) check.Watch {
	watch := check.Watch{Name: fmt.Sprint("the watch from ", s.after), Ranges: ranges, After: s.after, UpTo: s.mark}
	for _, e := range s.events {
		seen := observe(e.OID, e.Value)
		event := check.Event{OID: e.OID, TS: e.Timestamp, Present: e.Present, Expired: e.Expired, Bytes: seen.bytes()}
		if w.keysOnly {
			event.Bytes = nil
		}
		watch.Events = append(watch.Events, event)
	}
	return watch
}
