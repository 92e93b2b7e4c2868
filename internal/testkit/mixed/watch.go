package mixed

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/check"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

// WatchOptions configure a watcher.
type WatchOptions struct {
	Name     string
	KeysOnly bool
	// Restart: after this many changes it ends its watch, and goes on with a new one; 0: never.
	Restart int
}

// watcher watches all objects.
type watcher struct {
	options WatchOptions
	clerk   *clerk.Clerk
	after   txn.Timestamp
	ended   chan error
	stop    context.CancelFunc
	mark    atomic.Uint64 // it has been told everything up to here
	events  []check.Event // until it has ended, only for the watcher
}

// Watch starts a watcher, within the time of ctx. It watches until Check or Close.
func (h *History) Watch(ctx context.Context, c *clerk.Clerk, options WatchOptions) error {
	w := &watcher{options: options, clerk: c, ended: make(chan error, 1)}
	var err error
	if w.after, err = now(ctx, c); err != nil {
		return err
	}
	w.mark.Store(uint64(w.after))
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

// watchOnce watches from where the last call has ended. It returns nil when it is time for a new watch.
func (h *History) watchOnce(ctx context.Context, w *watcher) error {
	told := 0
	options := clerk.WatchOptions{KeysOnly: w.options.KeysOnly, Marks: true}
	for event, err := range w.clerk.Watch(ctx, txn.Timestamp(w.mark.Load()), options, h.ranges...) {
		if err != nil {
			return err
		}
		if event.OID != "" {
			h.told(w, event)
			told++
		}
		w.mark.Store(uint64(event.Mark))
		if w.options.Restart > 0 && told >= w.options.Restart && event.Mark >= event.Timestamp { // a whole transaction
			return nil
		}
	}
	return nil
}

func (h *History) told(w *watcher, event clerk.Event) {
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

// endWatches waits until each watcher has been told everything up to now, and ends them.
func (h *History) endWatches(ctx context.Context, c *clerk.Clerk) (watches []check.Watch, err error) {
	upTo, err := now(ctx, c)
	if err != nil {
		return nil, err
	}
	h.mu.Lock()
	watchers := h.watchers
	h.mu.Unlock()
	for _, w := range watchers {
		if err := w.await(ctx, upTo); err != nil {
			return nil, fmt.Errorf("%w: %s came to %d and not to %d: %w", ErrWrong, w.options.Name, txn.Timestamp(w.mark.Load()), upTo, err)
		}
		watches = append(watches, check.Watch{Name: w.options.Name, Ranges: h.ranges, After: w.after, UpTo: upTo, Events: w.events})
	}
	return watches, nil
}

// await waits until the watcher has come to a timestamp, and ends it.
func (w *watcher) await(ctx context.Context, upTo txn.Timestamp) error {
	look := time.NewTicker(10 * time.Millisecond)
	defer look.Stop()
	for w.mark.Load() < uint64(upTo) {
		select {
		case err := <-w.ended:
			w.ended <- err // for Close
			return err
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-look.C:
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
		<-w.ended //nolint:errcheck // what a watcher that is stopped here says does not matter
	}
}
