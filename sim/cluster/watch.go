package cluster

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/viewline/viewline/check"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/sim/virtual"
	"github.com/viewline/viewline/txn"
)

// watcher watches some ranges. The events that it has received survive a crash of its process.
type watcher struct {
	cluster  *cluster
	ranges   []txn.Range
	keysOnly bool
	segments []watchSegment
}

// watchSegment is a gapless sequence of events: all changes above after, up to mark.
type watchSegment struct {
	after, mark txn.Timestamp
	events      []clerk.Event
}

// startWatchers adds machines that watch.
func (c *cluster) startWatchers() {
	for range c.params.Watchers {
		w := &watcher{cluster: c, keysOnly: c.random.Below(4) == 0}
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
		err := w.resume(ctx, k)
		switch {
		case errors.Is(err, clerk.ErrSnapshotTooOld):
			w.segments = append(w.segments, watchSegment{})
			c.covered[EventWatchTooOld]++
		case err != nil && !errors.Is(err, clerk.ErrUpgrade) && !errors.Is(err, clerk.ErrUnavailable):
			c.problem("a watch failed: %v", err)
			return
		}
		_ = env.Sleep(ctx, p, c.random.Span(0, 100*time.Millisecond))
	}
}

// resume watches from where the last watch ended.
func (w *watcher) resume(ctx context.Context, k *clerk.Clerk) error {
	c := w.cluster
	if len(w.segments) == 0 {
		w.segments = append(w.segments, watchSegment{})
	}
	now := &w.segments[len(w.segments)-1]
	now.events = slices.DeleteFunc(now.events, func(e clerk.Event) bool { return e.Timestamp > now.mark }) // these are delivered again
	stop := c.random.Between(5, 50)
	for event, err := range k.Watch(ctx, now.mark, clerk.WatchOptions{KeysOnly: w.keysOnly, Marks: true}, w.ranges...) {
		switch {
		case err != nil:
			return err
		case now.after == 0:
			now.after = event.Mark
		}
		if event.OID != "" {
			now.events = append(now.events, event)
			c.covered[EventWatched]++
		}
		now.mark = event.Mark
		if !c.healing && len(now.events)%stop == 0 && event.OID != "" {
			return nil
		}
	}
	return nil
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

// stopWatchers stops the watchers permanently.
func (c *cluster) stopWatchers() {
	for _, client := range c.clients {
		if client.watcher != nil {
			client.machine.Crash()
		}
	}
}

// checkWatchers compares the watchers' events with the history.
func (chk *checker) checkWatchers(recorded []check.Transaction) {
	var watches []check.Watch
	for _, client := range chk.cluster.clients {
		if client.watcher == nil {
			continue
		}
		for _, p := range client.watcher.segments {
			watch := check.Watch{Name: client.machine.Name(), Ranges: client.watcher.ranges, After: p.after, UpTo: p.mark}
			for _, e := range p.events {
				seen := observe(e.OID, e.Value)
				event := check.Event{OID: e.OID, TS: e.Timestamp, Present: e.Present, Expired: e.Expired, Bytes: seen.bytes()}
				if client.watcher.keysOnly {
					event.Bytes = nil
				}
				watch.Events = append(watch.Events, event)
			}
			watches = append(watches, watch)
		}
	}
	if len(watches) == 0 {
		return
	}
	if err := check.Watches(recorded, watches...); err != nil {
		chk.cluster.problem("%v", err)
	}
}
