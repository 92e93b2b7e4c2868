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
	"github.com/viewline/viewline/txn"
)

const (
	// aheadMax is how many items are found at once. When few are left, one worker looks for more while the others go on.
	aheadMax, aheadFew = 256, 64
	// spreadMax takes the place of aheadMax for some time after an item was lost to another process.
	spreadMax, spreadTime = 1024, 5 * time.Second
	// skipTime is how long an item that another process has reserved is left alone.
	skipTime = 500 * time.Millisecond
)

// ahead is what the workers of a process know about the front of the queue.
type ahead struct {
	mu    sync.Mutex
	found []item // which no worker here has, ascending by name
	place int    // of the next one
	more  bool   // there are more behind them, or were
	// held has the items that workers here have, and those that they have taken since the last look began, which it may find.
	held map[string]outcome
	// skipped has the items that other processes have reserved, and when to try them again.
	skipped map[string]time.Time
	from    string // where the next look begins, if there is nothing left
	number  int    // of the last look
	// returned is called when a worker here gives an item back. It may be nil.
	returned func()
	// spread is until when other processes are believed to take items too. Their workers and those here begin at
	// random places then, so that they do not all want the same item.
	spread time.Time
}

type item struct {
	name string
	look int // the number of the look that has found it
}

// outcome is what has become of an item.
type outcome int

const (
	held     outcome = iota
	left             // it is still in the queue, or may be
	taken            // a worker here has taken it
	lost             // it was gone
	reserved         // another process works on it
)

// take returns the next item, if there is one, and whether there are enough others.
func (a *ahead) take() (next item, ok, enough bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.found) == 0 {
		return item{}, false, false
	}
	a.place %= len(a.found)
	next = a.found[a.place]
	a.found = slices.Delete(a.found, a.place, a.place+1)
	a.held[next.name] = held
	return next, true, !a.more || len(a.found) >= aheadFew
}

// end notes what has become of an item that a worker had.
func (a *ahead) end(had item, what outcome) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.held, had.name)
	switch {
	case what == taken:
		a.held[had.name] = taken
	case what == left:
		place := a.before(had.name)
		a.found = slices.Insert(a.found, place, had)
		a.place = min(a.place, place)
		if a.returned != nil {
			a.returned()
		}
	case what == reserved:
		a.skipped[had.name] = time.Now().Add(skipTime)
	case had.look == a.number: // so others are gone too, probably
		a.spread = time.Now().Add(spreadTime)
		a.from, a.found, a.more = a.first(), nil, true
	}
}

// before returns how many of the items found come before a name.
func (a *ahead) before(name string) int {
	place, _ := slices.BinarySearchFunc(a.found, name, func(i item, name string) int { return strings.Compare(i.name, name) })
	return place
}

// first returns where to look so that nothing that was found is missing.
func (a *ahead) first() string {
	if len(a.found) > 0 {
		return min(a.from, a.found[0].name)
	}
	return a.from
}

// some reports whether there are items that no worker here has.
func (a *ahead) some() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.found) > 0
}

// onReturn lets call be called when a worker here gives an item back. It returns false if there is one already.
func (a *ahead) onReturn(call func()) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.returned = call
	return len(a.found) == 0
}

// begin begins a look. It returns where, if there is no reason to begin earlier, and how many items to look for at most.
// That includes those which fill leaves out, so that they cannot hide the items behind them.
func (a *ahead) begin() (from string, most int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for name, what := range a.held {
		if what == taken {
			delete(a.held, name)
		}
	}
	now := time.Now()
	maps.DeleteFunc(a.skipped, func(_ string, until time.Time) bool { return now.After(until) })
	if most = aheadMax; now.Before(a.spread) {
		most = spreadMax
	}
	return a.first(), most + len(a.held) + len(a.skipped)
}

// fill ends a look that began at a name. It has found these items, and maybe there are more behind them. What was handed back
// before that name stays.
func (a *ahead) fill(from string, names []string, more bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.number++
	a.found, a.place = a.found[:a.before(from)], 0
	for _, name := range names {
		_, skipped := a.skipped[name]
		if _, here := a.held[name]; !here && !skipped {
			a.found = append(a.found, item{name: name, look: a.number})
		}
	}
	if a.more = more; len(names) > 0 {
		a.from = names[len(names)-1]
	}
	if time.Now().Before(a.spread) && len(a.found) > 0 {
		a.place = rand.IntN(len(a.found))
	}
}

const (
	// pauseMin is the first pause after a look that has found nothing. It doubles up to pauseMax; then a watch takes over, which hears of
	// new items about 50 ms after they were added.
	pauseMin, pauseMax = time.Millisecond, 32 * time.Millisecond
	// late is how much later an item may appear than its name says, and be in its place in the order nevertheless.
	late = 200 * time.Millisecond
	// The interval between looks at the whole queue is wholeShare times the duration of the last one, within these bounds.
	wholeShare, wholeIntervalMin, wholeIntervalMax = 20, time.Second, 5 * time.Second
)

// looks says when to look, and where. A look has to pass all that was deleted in the last minutes where it looks. So most looks
// begin behind what was taken. Only a look at the whole queue finds the rest: items that committed long after the time in their
// names, claimed items that are due again, and items whose reservation has ended. It is repeated while any worker waits.
type looks struct {
	pause time.Duration // after the last look
	ended time.Time     // when that was
	at    txn.Timestamp // of the last look at the whole queue; a watch must begin there
	whole time.Time     // when to look at the whole queue again
}

// next returns the next item for a worker, and waits for one until ctx ends.
func (q *Queue) next(ctx context.Context) (item, error) {
	for {
		next, ok, enough := q.ahead.take()
		if ok && enough {
			return next, nil
		}
		if ok {
			select {
			case q.looking <- struct{}{}:
				_ = q.look(ctx) // there are some left; the next look reports the error
				<-q.looking
			default: // another worker looks already
			}
			return next, nil
		}
		select {
		case q.looking <- struct{}{}:
		case <-ctx.Done():
			return item{}, context.Cause(ctx)
		}
		err := q.await(ctx)
		<-q.looking
		if err != nil {
			return item{}, err
		}
	}
}

// await looks after a pause, unless another worker has found something meanwhile.
func (q *Queue) await(ctx context.Context) error {
	if q.ahead.some() {
		return nil
	}
	if q.looks.pause == pauseMax {
		q.watch(ctx)
	}
	if err := sleep(ctx, time.Until(q.looks.ended.Add(q.looks.pause))); err != nil {
		return err
	}
	if err := q.look(ctx); !errors.Is(err, clerk.ErrSnapshotTooOld) { // else a shard was unreachable for minutes
		return err
	}
	return nil
}

func sleep(ctx context.Context, d time.Duration) error {
	if d > 0 {
		timer := time.NewTimer(d)
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}

// watch waits until an item is added or scheduled, a worker here gives one back, or a look at the whole queue is due. If the watch
// fails, those looks remain, and report errors that persist.
func (q *Queue) watch(ctx context.Context) {
	watching, stop := context.WithDeadline(ctx, q.looks.whole)
	defer stop()
	if watching.Err() != nil || !q.ahead.onReturn(stop) {
		return
	}
	for event, err := range q.clerk.Watch(watching, q.looks.at, clerk.WatchOptions{KeysOnly: true}, q.live()) {
		if err != nil {
			if !errors.Is(err, clerk.ErrClosed) {
				<-watching.Done()
			}
			return
		}
		if event.Present {
			q.looks.whole = time.Time{} // it may lie before where the next look would begin
			return
		}
	}
}

// look reads the names of the next items.
func (q *Queue) look(ctx context.Context) error {
	began := time.Now()
	from, most := q.ahead.begin()
	within, whole := q.all, !began.Before(q.looks.whole) || from < q.all.From
	var due, names []string
	var at txn.Timestamp
	var nextDue time.Duration
	err := q.clerk.View(ctx, func(s *clerk.Snapshot) (err error) {
		at = s.Timestamp()
		if whole {
			if due, nextDue, err = q.scanDue(ctx, s, most); err != nil {
				return err
			}
		} else {
			now := time.UnixMilli(int64(at.Millis()))
			within.From = max(within.From, min(from, q.since(now.Add(-late).UnixNano())))
		}
		for object, err := range s.Scan(ctx, within, clerk.ScanOptions{Limit: most, KeysOnly: true}) {
			if err != nil {
				return err
			}
			names = append(names, object.OID)
		}
		return nil
	})
	if err != nil {
		return err
	}
	q.firstLook.CompareAndSwap(0, uint64(at))
	q.looks.ended = time.Now()
	if whole {
		took := q.looks.ended.Sub(began)
		interval := min(max(wholeShare*took, wholeIntervalMin), wholeIntervalMax, max(nextDue, took))
		q.looks.at, q.looks.whole, within = at, q.looks.ended.Add(interval), q.live()
	}
	q.ahead.fill(within.From, append(due, names...), len(names) == most)
	if q.ahead.some() {
		q.looks.pause = 0
	} else {
		q.looks.pause = min(max(pauseMin, 2*q.looks.pause), pauseMax)
	}
	return nil
}

// scanDue returns the schedule keys of the items whose claim or retry delay is over, and the time until the next one's is.
func (q *Queue) scanDue(ctx context.Context, s *clerk.Snapshot, most int) (due []string, next time.Duration, err error) {
	now := s.Timestamp().Millis()
	soon := clerk.Range{From: q.key(kindSchedule), To: q.key(kindSchedule, now+millis(wholeIntervalMax))}
	for object, err := range s.Scan(ctx, soon, clerk.ScanOptions{Limit: most, KeysOnly: true}) {
		if err != nil {
			return nil, 0, err
		}
		at, _, err := q.parseIndexKey(object.OID)
		if err != nil {
			return nil, 0, err
		}
		if at > now {
			return due, time.Duration(at-now) * time.Millisecond, nil
		}
		due = append(due, object.OID)
	}
	if len(due) == most {
		return due, 0, nil
	}
	return due, wholeIntervalMax, nil
}
