package queue

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/txn"
)

const (
	// prefetchMax is the number of items that one scan fetches. Below prefetchLow, one worker refills the buffer while
	// the others continue.
	prefetchMax, prefetchLow = 256, 64
	// contendedPrefetchMax replaces prefetchMax for contentionWindow after another process has consumed a prefetched
	// item.
	contendedPrefetchMax, contentionWindow = 1024, 5 * time.Second
	// skipReservedFor is how long an item that another process has reserved is skipped.
	skipReservedFor = 500 * time.Millisecond
)

// prefetchBuffer holds the keys at the head of the queue, and hands each to one worker of this process. Its contents
// are only a hint: the worker's transaction checks that the item still exists.
type prefetchBuffer struct {
	mu     sync.Mutex
	items  []candidate // not yet handed out, in key order
	cursor int         // the index of the next item to hand out
	more   bool        // the last scan did not reach the end of the queue
	// handedOut has the items that local workers are processing, and those that they have consumed since the last scan
	// began, which that scan may still return.
	handedOut map[string]outcome
	// skipped has the items that other processes have reserved, with the time to retry each.
	skipped    map[string]time.Time
	from       string // where the next scan starts if the buffer is empty
	scanNumber int    // the number of the last scan
	// onReturn is called when a local worker returns an item. It may be nil.
	onReturn func()
	// contendedUntil is the time until which other processes are assumed to consume items too. Until then each process
	// starts at a random index, so that they do not all compete for the same item.
	contendedUntil time.Time
}

// candidate is the key of an item that a scan has found.
type candidate struct {
	key        string
	scanNumber int // the scan that found it
}

// outcome is the result of a worker's attempt at a candidate.
type outcome int

const (
	inProgress outcome = iota
	returned           // the item is, or may be, still in the queue
	consumed           // a local worker has taken or claimed it
	gone               // it no longer existed
	reserved           // another process is working on it
)

// pop hands out the next candidate, if there is one. enough is false if the buffer should be refilled.
func (b *prefetchBuffer) pop() (next candidate, ok, enough bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.items) == 0 {
		return candidate{}, false, false
	}
	b.cursor %= len(b.items)
	next = b.items[b.cursor]
	b.items = slices.Delete(b.items, b.cursor, b.cursor+1)
	b.handedOut[next.key] = inProgress
	return next, true, !b.more || len(b.items) >= prefetchLow
}

// finish records the outcome of a candidate that pop handed out.
func (b *prefetchBuffer) finish(item candidate, result outcome) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.handedOut, item.key)
	switch {
	case result == consumed:
		b.handedOut[item.key] = consumed
	case result == returned:
		index := b.indexOf(item.key)
		b.items = slices.Insert(b.items, index, item)
		b.cursor = min(b.cursor, index)
		if b.onReturn != nil {
			b.onReturn()
		}
	case result == reserved:
		b.skipped[item.key] = time.Now().Add(skipReservedFor)
	case item.scanNumber == b.scanNumber: // the other items of this scan are probably gone too
		b.contendedUntil = time.Now().Add(contentionWindow)
		b.from, b.items, b.more = b.scanStart(), nil, true
	}
}

// indexOf returns the number of buffered items that sort before a key.
func (b *prefetchBuffer) indexOf(key string) int {
	index, _ := slices.BinarySearchFunc(b.items, key, func(i candidate, key string) int { return strings.Compare(i.key, key) })
	return index
}

// scanStart returns where a scan must start to include all buffered items.
func (b *prefetchBuffer) scanStart() string {
	if len(b.items) > 0 {
		return min(b.from, b.items[0].key)
	}
	return b.from
}

// hasItems reports whether the buffer has items to hand out.
func (b *prefetchBuffer) hasItems() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.items) > 0
}

// notifyOnReturn registers a function to call when a local worker returns an item. It returns false if the buffer
// already has one.
func (b *prefetchBuffer) notifyOnReturn(call func()) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.onReturn = call
	return len(b.items) == 0
}

// beginScan returns the latest key at which the next scan may start, and the scan's limit. The limit includes the items
// that endScan filters out, so that they cannot hide the items after them.
func (b *prefetchBuffer) beginScan() (from string, limit int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for key, result := range b.handedOut {
		if result == consumed {
			delete(b.handedOut, key)
		}
	}
	now := time.Now()
	maps.DeleteFunc(b.skipped, func(_ string, until time.Time) bool { return now.After(until) })
	limit = prefetchMax
	if now.Before(b.contendedUntil) {
		limit = contendedPrefetchMax
	}
	return b.scanStart(), limit + len(b.handedOut) + len(b.skipped)
}

// endScan replaces the buffer from the key from on with the keys that a scan found. more says whether the scan reached
// its limit. Returned items before from are kept.
func (b *prefetchBuffer) endScan(from string, found []string, more bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.scanNumber++
	b.items, b.cursor = b.items[:b.indexOf(from)], 0
	for _, key := range found {
		_, skipped := b.skipped[key]
		if _, own := b.handedOut[key]; !own && !skipped {
			b.items = append(b.items, candidate{key: key, scanNumber: b.scanNumber})
		}
	}
	b.more = more
	if len(found) > 0 {
		b.from = found[len(found)-1]
	}
	if time.Now().Before(b.contendedUntil) && len(b.items) > 0 {
		b.cursor = rand.IntN(len(b.items))
	}
}

const (
	// backoffMin and backoffMax bound the exponential backoff after an empty scan. At backoffMax a watch takes over.
	// Below it, polling finds an item sooner, because a scan must follow each event.
	backoffMin, backoffMax = time.Millisecond, 8 * time.Millisecond
	// idleAfter is how long the scans must find nothing before a new item causes a full scan.
	idleAfter = 80 * time.Millisecond
	// commitLagMax is how long after the time in its key an item may commit and still be delivered in order.
	commitLagMax = 200 * time.Millisecond
	// The interval between full scans is fullScanFactor times the duration of the last one, within these bounds.
	fullScanFactor, fullScanIntervalMin, fullScanIntervalMax = 20, time.Second, 5 * time.Second
)

// scanSchedule decides when and where to scan. A scan has to skip the tombstones of the last few minutes in its range,
// so most scans start after the consumed items. Only a full scan finds the rest: items that committed long after the
// time in their keys, claimed items that are due again, and items whose reservation has expired. Full scans are
// repeated while any worker waits.
type scanSchedule struct {
	backoff      time.Duration // the wait after the last scan
	lastScan     time.Time     // when the last scan ended
	idleAt       time.Time     // idleAfter after the last sign of an item
	lastScanTS   txn.Timestamp // the timestamp of the last scan
	fullScanTS   txn.Timestamp // the timestamp of the last full scan
	nextFullScan time.Time     // when the next full scan is due
}

// next returns the next candidate for a worker, and waits for one until ctx ends.
func (q *Queue) next(ctx context.Context) (candidate, error) {
	for {
		next, ok, enough := q.buffer.pop()
		if ok && enough {
			return next, nil
		}
		if ok {
			select {
			case q.scanLock <- struct{}{}:
				_ = q.scan(ctx) // items remain, and the next scan reports a persistent error
				<-q.scanLock
			default: // another worker is already scanning
			}
			return next, nil
		}
		select {
		case q.scanLock <- struct{}{}:
		case <-ctx.Done():
			return candidate{}, ctxerr.Cause(ctx)
		}
		err := q.scanAfterBackoff(ctx)
		<-q.scanLock
		if err != nil {
			return candidate{}, err
		}
	}
}

// scanAfterBackoff waits for the backoff or for a new item, and scans, unless another worker has refilled the buffer.
func (q *Queue) scanAfterBackoff(ctx context.Context) error {
	if q.buffer.hasItems() {
		return nil
	}
	switch s := &q.schedule; {
	case s.backoff < backoffMax:
		env.Pause(ctx, time.Until(s.lastScan.Add(s.backoff)))
	case time.Now().Before(s.idleAt):
		limited, cancel := context.WithDeadline(ctx, s.idleAt)
		q.watch(limited, s.lastScanTS)
		cancel()
	case q.watch(ctx, s.fullScanTS):
		s.nextFullScan = time.Time{} // the item may sort before the start of the next partial scan
		s.idleAt = time.Now().Add(idleAfter)
	}
	if ctx.Err() != nil {
		return ctxerr.Cause(ctx)
	}
	if err := q.scan(ctx); !errors.Is(err, clerk.ErrSnapshotTooOld) { // otherwise a shard was unreachable for minutes: retry
		return err
	}
	return nil
}

// watch waits until an item is added or scheduled, a local worker returns one, or a full scan is due. If the watch
// fails, the full scans continue, and report persistent errors.
func (q *Queue) watch(ctx context.Context, after txn.Timestamp) (added bool) {
	watching, stop := context.WithDeadline(ctx, q.schedule.nextFullScan)
	defer stop()
	if watching.Err() != nil || !q.buffer.notifyOnReturn(stop) {
		return false
	}
	for event, err := range q.clerk.Watch(watching, after, clerk.WatchOptions{KeysOnly: true}, q.live()) {
		if err != nil {
			if !errors.Is(err, clerk.ErrClosed) {
				<-watching.Done()
			}
			return false
		}
		if event.Present && q.owns(event.OID) {
			return true
		}
	}
	return false
}

// scan refills the buffer with the keys of the next items.
func (q *Queue) scan(ctx context.Context) error {
	began := time.Now()
	from, limit := q.buffer.beginScan()
	within, full := q.unclaimed, !began.Before(q.schedule.nextFullScan) || from < q.unclaimed.From
	var due, found []string
	var at txn.Timestamp
	var nextDue time.Duration
	err := q.clerk.View(ctx, func(s *clerk.Snapshot) (err error) {
		at = s.Timestamp()
		if full {
			if due, nextDue, err = q.scanDue(ctx, s, limit); err != nil {
				return err
			}
		} else {
			now := time.UnixMilli(int64(at.Millis()))
			within.From = max(within.From, min(from, q.keyAt(now.Add(-commitLagMax).UnixNano())))
		}
		for entry, err := range q.scanOwn(ctx, s, within, limit) {
			if err != nil {
				return err
			}
			found = append(found, entry.OID)
		}
		return nil
	})
	if err != nil {
		return err
	}
	q.firstScan.CompareAndSwap(0, uint64(at))
	q.schedule.lastScanTS = at
	q.schedule.lastScan = time.Now()
	if full {
		took := q.schedule.lastScan.Sub(began)
		interval := min(max(fullScanFactor*took, fullScanIntervalMin), fullScanIntervalMax, max(nextDue, took))
		q.schedule.fullScanTS, q.schedule.nextFullScan, within = at, q.schedule.lastScan.Add(interval), q.live()
	}
	q.buffer.endScan(within.From, append(due, found...), len(found) == limit)
	if q.buffer.hasItems() {
		q.schedule.backoff = 0
		q.schedule.idleAt = q.schedule.lastScan.Add(idleAfter)
	} else {
		q.schedule.backoff = min(max(backoffMin, 2*q.schedule.backoff), backoffMax)
	}
	return nil
}

// scanDue returns the schedule keys of the items whose claim or retry delay has expired, and the time until the next
// one expires.
func (q *Queue) scanDue(ctx context.Context, s *clerk.Snapshot, limit int) (due []string, next time.Duration, err error) {
	now := s.Timestamp().Millis()
	soon := clerk.Range{From: q.key(kindSchedule), To: q.key(kindSchedule, now+millis(fullScanIntervalMax))}
	for entry, err := range q.scanOwn(ctx, s, soon, limit) {
		if err != nil {
			return nil, 0, err
		}
		at, _, err := q.parseIndexKey(entry.OID)
		if err != nil {
			return nil, 0, err
		}
		if at > now {
			return due, time.Duration(at-now) * time.Millisecond, nil
		}
		due = append(due, entry.OID)
	}
	if len(due) == limit {
		return due, 0, nil
	}
	return due, fullScanIntervalMax, nil
}
