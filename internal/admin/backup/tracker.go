package backup

import (
	"context"
	"slices"
	"sync"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/admin/backup/order"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/txn"
)

// pendingBytesMax limits the memory of the keys that wait to be read again. At the limit the watch pauses. At half of
// it the backup stops scanning and reads them.
const pendingBytesMax = 64 << 20

// tracker shares an order.Copy between a backup and the watch that runs beside it. The watch has its own goroutine so
// that it keeps up with a short history while the backup waits for its store or its rate limit.
type tracker struct {
	bytesMax int
	stop     func() // ends the watch and waits for it
	anchor   anchor // covers all recorded events; it belongs to the watch while that runs

	mu       sync.Mutex // guards the fields below
	changed  sync.Cond
	copy     *order.Copy
	chase    order.Chase
	watchErr error // why the watch has ended
}

func newTracker(state *order.Copy, start anchor, bytesMax int) *tracker {
	t := &tracker{copy: state, anchor: start, bytesMax: bytesMax}
	t.changed.L = &t.mu
	return t
}

// query returns the result of a function that does not change the copy.
func query[T any](t *tracker, read func(*order.Copy) T) T {
	t.mu.Lock()
	defer t.mu.Unlock()
	return read(t.copy)
}

// update changes the copy.
func (t *tracker) update(change func(*order.Copy)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	change(t.copy)
	t.changed.Broadcast()
}

// await waits until a condition holds. It returns an error if ctx or the watch ends first.
func (t *tracker) await(ctx context.Context, holds func(*order.Copy) bool) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if holds(t.copy) {
		return nil
	}
	defer context.AfterFunc(ctx, func() { t.update(func(*order.Copy) {}) })()
	for !holds(t.copy) {
		if ctx.Err() != nil {
			return ctxerr.Cause(ctx)
		}
		if t.watchErr != nil {
			return t.watchErr
		}
		t.changed.Wait()
	}
	return nil
}

// watch starts to follow the changes of a range. The caller must call stop before the next watch, and at the end.
func (t *tracker) watch(ctx context.Context, c *clerk.Clerk, within clerk.Range) {
	ctx, cancel := context.WithCancel(ctx)
	t.update(func(*order.Copy) { t.watchErr = nil })
	var running sync.WaitGroup
	running.Go(func() {
		var err error
		for err == nil {
			err = t.follow(ctx, c, within)
		}
		t.update(func(*order.Copy) { t.watchErr = &watchError{err} })
	})
	t.stop = func() {
		cancel()
		running.Wait()
	}
}

// follow records the events of one watch. It returns nil if another must continue.
//
// An event arrives before an anchor for it can be taken. If that anchor has the same terms as one from before the
// watch began, no shard has lost anything in between. Otherwise the next watch fetches the event again.
func (t *tracker) follow(ctx context.Context, c *clerk.Clerk, within clerk.Range) error {
	after, terms := query(t, (*order.Copy).WatchAfter), t.anchor.terms
	ctx = callopt.IncludeRecords(ctx)
	for event, err := range c.Watch(ctx, after, clerk.WatchOptions{KeysOnly: true, Marks: true}, within) {
		if err == nil {
			err = t.await(ctx, t.hasRoom)
		}
		if err != nil {
			return err
		}
		rest := t.takeAnchored(event) // the backup may need no more than this
		newest := max(rest.Timestamp, rest.Mark)
		if newest <= t.anchor.limit() {
			continue
		}
		if err := t.anchorAbove(ctx, c, newest); err != nil {
			return err
		}
		if !slices.Equal(terms, t.anchor.terms) { // rule: WatchAgain
			return nil
		}
		t.takeAnchored(rest)
	}
	return nil
}

// takeAnchored records the part of an event that the anchor covers, and returns the rest.
func (t *tracker) takeAnchored(event clerk.Event) (rest clerk.Event) {
	limit := t.anchor.limit()
	rest = clerk.Event{Mark: event.Mark}
	if event.Timestamp > limit { // all earlier changes have arrived
		rest, event = event, clerk.Event{Mark: limit}
	}
	t.update(func(state *order.Copy) {
		if event.Present && state.IsNewAhead(event.OID) { // a hot key counts once for each snapshot
			t.chase.Written()
		}
		state.Take(event.OID, event.Timestamp, min(event.Mark, limit))
	})
	return rest
}

// anchorAbove advances the anchor to the present, which must be above a timestamp.
func (t *tracker) anchorAbove(ctx context.Context, c *clerk.Clerk, ts txn.Timestamp) error {
	now, err := timestampAbove(ctx, c, ts)
	if err == nil {
		t.anchor, err = t.anchor.advance(ctx, c, now)
	}
	return err
}

// checkWatch returns the error that has ended the watch, if the current snapshot needs more of its events.
func (t *tracker) checkWatch() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.copy.HasSeenAll() {
		return nil
	}
	return t.watchErr
}

// scanned records a key of the scan.
func (t *tracker) scanned(isNew bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.chase.Scanned(isNew)
}

// sampleChase ends an interval of the scan, and returns false if the scan cannot end.
func (t *tracker) sampleChase() (canEnd bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.chase.Sample()
	return !t.chase.IsTooSlow()
}

func (t *tracker) hasRoom(state *order.Copy) bool { return state.PendingBytes() < t.bytesMax }

func (t *tracker) isHalfFull(state *order.Copy) bool { return state.PendingBytes() >= t.bytesMax/2 }

// watchError distinguishes an error of the watch from the same error of a snapshot.
type watchError struct{ error }

func (e *watchError) Unwrap() error { return e.error }
