package queue

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/viewline/viewline/clerk"
)

const (
	// reservationTTL is how long Take keeps the workers of other processes away from an item.
	reservationTTL = 3 * time.Second
	// Take stops reserving after quickRunsMin consecutive runs shorter than quickRun: to repeat such a run is cheaper.
	quickRun, quickRunsMin = time.Millisecond, 8
	// reservationPoll is the interval at which a worker checks a reservation that it waits for.
	reservationPoll = 50 * time.Millisecond
	// unreserveTimeout bounds the removal of a reservation after a failure.
	unreserveTimeout = 250 * time.Millisecond
)

// Take takes the next item, and waits for one until ctx ends. The function gets the item, which must not be changed, and the
// transaction that removes it from the queue. What the function writes there happens if and only if the item is removed.
//
// As in clerk.Clerk.Update, the function runs again after a conflict, and must have no other effects. If it returns an error,
// so does Take, and the item stays in the queue, where it is the next one again. A function that gives up on an item
// returns nil, after it has written the item somewhere else, such as into another queue with AddIn. For retries with a
// delay, use Claim.
//
// So that processes do not repeat each other's work, Take reserves the item for 3 s, unless the function has lately taken less than a
// millisecond. If the worker dies, its item is delayed by about that time.
//
// The errors are those of the function, of Update and of View. If it is clerk.ErrOutcomeUnknown, the item may have been removed.
func (q *Queue) Take(ctx context.Context, work func(tx *clerk.Txn, item []byte) error) error {
	for {
		next, err := q.next(ctx)
		if err != nil {
			return err
		}
		if there, err := q.try(ctx, next, work); there {
			return err
		}
	}
}

// Do is Take for a function with a result. It returns the result of the run that committed; with an error, the zero value.
func Do[T any](ctx context.Context, q *Queue, work func(tx *clerk.Txn, item []byte) (T, error)) (T, error) {
	var result, none T
	err := q.Take(ctx, func(tx *clerk.Txn, item []byte) (err error) {
		result, err = work(tx, item)
		return err
	})
	if err != nil {
		return none, err
	}
	return result, nil
}

// try works on an item, unless it is gone or reserved.
func (q *Queue) try(ctx context.Context, next item, work func(*clerk.Txn, []byte) error) (there bool, err error) {
	what := left
	defer func() { q.ahead.end(next, what) }() // also if the function panics
	reserving := q.quickRuns.Load() < quickRunsMin
	if reserving {
		if !q.reserve(ctx, next.name) {
			what = reserved
			return false, nil
		}
		defer func() {
			if what == left {
				q.unreserve(ctx, next.name)
			}
		}()
	}
	err = q.clerk.Update(ctx, func(tx *clerk.Txn) error {
		found, err := q.remove(ctx, tx, next.name)
		if err == nil && reserving {
			err = tx.Delete(q.reservationKey(next.name))
		}
		if there = found != nil; err != nil || !there {
			return err
		}
		if found.record != nil {
			if err := q.erase(tx, found.record); err != nil {
				return err
			}
		}
		defer q.noteRun(time.Now())
		return work(tx, found.item)
	})
	switch {
	case err != nil:
		return true, err
	case there:
		what = taken
	default:
		what = lost
	}
	return there, nil
}

func (q *Queue) noteRun(began time.Time) {
	if time.Since(began) < quickRun {
		q.quickRuns.Add(1)
	} else {
		q.quickRuns.Store(0)
	}
}

// reserve reserves an item, and returns false if another process has it. A reservation only saves work, so errors are ignored: a
// shard that is out of memory refuses it, and must still let the queue drain.
//
// A reservation from before this Queue's first look may belong to a crashed predecessor of the only worker. To keep the order
// exact, reserve waits for its end.
func (q *Queue) reserve(ctx context.Context, name string) bool {
	key, owner := q.reservationKey(name), q.reservationOwner()
	for {
		err := q.clerk.Update(ctx, func(tx *clerk.Txn) error {
			return errors.Join(tx.Expect(key, nil), tx.PutFor(key, owner, reservationTTL))
		})
		if other, ok := errors.AsType[*clerk.ConditionError](err); !ok || bytes.Equal(other.Found.Bytes, owner) {
			return true
		}
		found, err := clerk.DoView(ctx, q.clerk, func(s *clerk.Snapshot) (map[string]clerk.Object, error) { return s.Objects(ctx, key) })
		other, ok := found[key]
		if ok && uint64(other.Version) > q.firstLook.Load() {
			return false
		}
		if err != nil || ok && sleep(ctx, reservationPoll) != nil {
			return true
		}
	}
}

// unreserve lets other processes have an item at once. If it fails, the reservation expires.
func (q *Queue) unreserve(ctx context.Context, name string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), unreserveTimeout)
	defer cancel()
	_ = q.clerk.CompareAndSet(ctx, q.reservationKey(name), q.reservationOwner(), nil)
}

func (q *Queue) reservationOwner() []byte { return binary.BigEndian.AppendUint64(nil, q.producer) }
