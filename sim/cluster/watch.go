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

// watcher hears of the changes in some ranges. What it has got survives its process.
type watcher struct {
	cluster   *cluster
	ranges    []txn.Range
	namesOnly bool
	pieces    []piece
}

// piece is what a watcher has heard without a gap: all changes above one timestamp up to another.
type piece struct {
	after, mark txn.Timestamp
	events      []clerk.Event
}

// startWatchers adds machines that watch.
func (c *cluster) startWatchers() {
	for range c.params.Watchers {
		w := &watcher{cluster: c, namesOnly: c.random.Below(4) == 0}
		for range c.random.Between(1, 2) {
			w.ranges = append(w.ranges, c.someRange())
		}
		client := &client{cluster: c, machine: c.machine("watcher"), watcher: w}
		c.clients = append(c.clients, client)
	}
}

// watch goes on watching as long as the process lives.
func (w *watcher) watch(p *virtual.Process) {
	c, k := w.cluster, w.cluster.dial(p)
	for ctx := context.Background(); ; {
		err := w.goOn(ctx, k)
		switch {
		case errors.Is(err, clerk.ErrSnapshotTooOld):
			w.pieces = append(w.pieces, piece{})
			c.covered[EventWatchTooOld]++
		case err != nil && !errors.Is(err, clerk.ErrUpgrade) && !errors.Is(err, clerk.ErrUnavailable):
			c.problem("a watch ends: %v", err)
			return
		}
		_ = env.Sleep(ctx, p, c.random.Span(0, 100*time.Millisecond))
	}
}

// goOn watches from where the last watch has ended.
func (w *watcher) goOn(ctx context.Context, k *clerk.Clerk) error {
	c := w.cluster
	if len(w.pieces) == 0 {
		w.pieces = append(w.pieces, piece{})
	}
	now := &w.pieces[len(w.pieces)-1]
	now.events = slices.DeleteFunc(now.events, func(e clerk.Event) bool { return e.Timestamp > now.mark }) // they come again
	stop := c.random.Between(5, 50)
	for event, err := range k.Watch(ctx, now.mark, clerk.WatchOptions{KeysOnly: w.namesOnly, Marks: true}, w.ranges...) {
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
		if now.mark = event.Mark; !c.healing && len(now.events)%stop == 0 && event.OID != "" {
			return nil
		}
	}
	return nil
}

// watched reports whether all watchers have heard of everything that callers were told is committed.
func (c *cluster) watched() bool {
	for _, client := range c.clients {
		w := client.watcher
		if w == nil || len(w.pieces) == 0 {
			continue
		}
		for attempt, t := range c.hookCommitted {
			if attempt.TS > w.pieces[len(w.pieces)-1].mark && slices.ContainsFunc(t.Writes, func(e txn.WriteEntry) bool { return w.concerns(e.OID) }) {
				return false
			}
		}
	}
	return true
}

func (w *watcher) concerns(oid string) bool {
	return slices.ContainsFunc(w.ranges, func(r txn.Range) bool { return r.Contains(oid) })
}

// stopWatchers ends the watchers for good.
func (c *cluster) stopWatchers() {
	for _, client := range c.clients {
		if client.watcher != nil {
			client.machine.Crash()
		}
	}
}

// judgeWatchers compares what the watchers have heard with what has happened.
func (r *record) judgeWatchers(recorded []check.Transaction) {
	var heard []check.Watch
	for _, client := range r.cluster.clients {
		if client.watcher == nil {
			continue
		}
		for _, p := range client.watcher.pieces {
			watch := check.Watch{Name: client.machine.Name(), Ranges: client.watcher.ranges, After: p.after, UpTo: p.mark}
			for _, e := range p.events {
				seen := sightOf(e.OID, e.Value)
				event := check.Event{OID: e.OID, TS: e.Timestamp, Present: e.Present, Expired: e.Expired, Bytes: seen.bytes()}
				if client.watcher.namesOnly {
					event.Bytes = nil
				}
				watch.Events = append(watch.Events, event)
			}
			heard = append(heard, watch)
		}
	}
	if len(heard) == 0 {
		return
	}
	if err := check.Watches(recorded, heard...); err != nil {
		r.cluster.problem("%v", err)
	}
}
