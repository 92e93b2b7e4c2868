package mixed

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/verify/check"
	"github.com/viewline/viewline/txn"
)

// WatchOptions configure a watcher.
type WatchOptions struct {
	Name     string
	KeysOnly bool
	// Restart is the number of events after which the watcher ends its watch and resumes with a new one; 0 means never.
	Restart int
}

// watcher watches all keys of the workload.
type watcher struct {
	options  WatchOptions
	clerk    *clerk.Clerk
	after    txn.Timestamp
	ended    chan error
	stop     context.CancelFunc
	resolved atomic.Uint64 // all events up to this timestamp have been received
	events   []check.Event // owned by the watcher's goroutine until it ends
}

// Watch starts a watcher, which runs until Check or Close. ctx limits only the start.
func (h *History) Watch(ctx context.Context, c *clerk.Clerk, options WatchOptions) error {
	w := &watcher{options: options, clerk: c, ended: make(chan error, 1)}
	var err error
	if w.after, err = now(ctx, c); err != nil {
		return err
	}
	w.resolved.Store(uint64(w.after))
	ctx, w.stop = context.WithCancel(context.WithoutCancel(ctx))
	h.mu.Lock()
	defer h.mu.Unlock()
	h.watchers = append(h.watchers, w)
	h.counts.Watchers++
	go func() { w.ended <- h.watch(ctx, w) }()
	return nil
}

// now returns a timestamp that is above those of all transactions that have ended.
func now(ctx context.Context, c *clerk.Clerk) (ts txn.Timestamp, err error) {
	err = c.View(ctx, func(s *clerk.Snapshot) error {
		ts = s.Timestamp()
		return nil
	})
	return ts, err
}

func (h *History) watch(ctx context.Context, w *watcher) error {
	for {
		if err := h.watchOnce(ctx, w); err != nil {
			return err
		}
	}
}

// watchOnce resumes from the watcher's resolved timestamp. It returns nil when a restart is due.
func (h *History) watchOnce(ctx context.Context, w *watcher) error {
	received := 0
	options := clerk.WatchOptions{KeysOnly: w.options.KeysOnly, Marks: true}
	for event, err := range w.clerk.Watch(ctx, txn.Timestamp(w.resolved.Load()), options, h.ranges...) {
		if err != nil {
			return err
		}
		if event.OID != "" {
			h.recordEvent(w, event)
			received++
		}
		w.resolved.Store(uint64(event.Mark))
		if w.options.Restart > 0 && received >= w.options.Restart && event.Mark >= event.Timestamp { // at the end of a transaction
			return nil
		}
	}
	return nil
}

func (h *History) recordEvent(w *watcher, event clerk.Event) {
	seen := check.Event{OID: event.OID, TS: event.Timestamp, Present: event.Present, Expired: event.Expired}
	if event.Present && !w.options.KeysOnly {
		seen.Bytes = append([]byte{}, event.Bytes...)
	}
	w.events = append(w.events, seen)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.counts.Changes++
	if event.Expired {
		h.counts.Expired++
	}
}

// stopWatchers waits until each watcher has received all events up to now, and stops it.
func (h *History) stopWatchers(ctx context.Context, c *clerk.Clerk) (watches []check.Watch, err error) {
	upTo, err := now(ctx, c)
	if err != nil {
		return nil, err
	}
	h.mu.Lock()
	watchers := h.watchers
	h.mu.Unlock()
	for _, w := range watchers {
		if err := w.stopAt(ctx, upTo); err != nil {
			return nil, fmt.Errorf("%w: %s reached timestamp %d, want %d: %w", ErrViolation, w.options.Name, txn.Timestamp(w.resolved.Load()), upTo, err)
		}
		watches = append(watches, check.Watch{Name: w.options.Name, Ranges: h.ranges, After: w.after, UpTo: upTo, Events: w.events})
	}
	return watches, nil
}

// stopAt waits until the watcher has reached a timestamp, and stops it.
func (w *watcher) stopAt(ctx context.Context, upTo txn.Timestamp) error {
	ticker := time.NewTicker(10 * time.Millisecond)
	defer ticker.Stop()
	for w.resolved.Load() < uint64(upTo) {
		select {
		case err := <-w.ended:
			w.ended <- err // for Close
			return err
		case <-ctx.Done():
			return ctxerr.Cause(ctx)
		case <-ticker.C:
		}
	}
	w.stop()
	err := <-w.ended
	w.ended <- err
	return nil
}

// Close ends all watchers.
func (h *History) Close() {
	h.mu.Lock()
	watchers := h.watchers
	h.mu.Unlock()
	for _, w := range watchers {
		w.stop()
		<-w.ended //nolint:errcheck // the error of a stopped watcher does not matter
	}
}
