package queue

import (
	"context"
	"errors"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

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
