package queue

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/env"
)

const (
	// reservationTTL is how long a reservation by Take hides an item from other processes.
	reservationTTL = 3 * time.Second
	// Take stops reserving after quickRunsMin consecutive runs shorter than quickRun, because repeating such a run is
	// cheaper than a reservation.
	quickRun, quickRunsMin = time.Millisecond, 8
	// reservationPoll is the interval at which a worker checks a reservation that it waits for.
	reservationPoll = 50 * time.Millisecond
	// unreserveTimeout bounds the removal of a reservation after a failure.
	unreserveTimeout = 250 * time.Millisecond
)

// Take processes the next item, and waits for one until ctx ends. It calls work with the item, which must not be
// modified, and the transaction that removes it from the queue. The writes of work commit if and only if the item is
// removed.
//
// As in clerk.Clerk.Update, work is retried after a conflict, and must have no side effects. If it returns an error,
// Take returns that error, and the item stays at the head of the queue. To give up on an item, write it elsewhere, such
// as to another queue with AddIn, and return nil. For retries with a delay, use Claim.
//
// To keep processes from duplicating work, Take reserves the item for 3 s, unless recent calls of work took less than a
// millisecond. If the worker crashes, its item is delayed by about that time.
//
// Take returns the errors of work, Update and View. After clerk.ErrOutcomeUnknown, the item may have been removed.
func (q *Queue) Take(ctx context.Context, work func(tx *clerk.Txn, item []byte) error) error {
	for {
		next, err := q.next(ctx)
		if err != nil {
			return err
		}
		if exists, err := q.takeItem(ctx, next, work); exists {
			return err
		}
	}
}

// Do is Take for a function with a result. It returns the result of the attempt that committed, or the zero value with
// an error.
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

// takeItem runs work on a candidate. exists is false if the item is gone or reserved, and the caller should try the
// next one.
func (q *Queue) takeItem(ctx context.Context, next candidate, work func(*clerk.Txn, []byte) error) (exists bool, err error) {
	result := returned
	defer func() { q.buffer.finish(next, result) }() // also if the function panics
	reserving := q.quickRuns.Load() < quickRunsMin
	if reserving {
		if !q.reserve(ctx, next.key) {
			result = reserved
			return false, nil
		}
		defer func() {
			if result == returned {
				q.unreserve(ctx, next.key)
			}
		}()
	}
	err = q.clerk.Update(ctx, func(tx *clerk.Txn) error {
		found, err := q.remove(ctx, tx, next.key)
		if err == nil && reserving {
			err = tx.Delete(q.reservationKey(next.key))
		}
		if exists = found != nil; err != nil || !exists {
			return err
		}
		if found.record != nil {
			if err := q.erase(tx, found.record); err != nil {
				return err
			}
		}
		defer q.recordRunTime(time.Now())
		return work(tx, found.item)
	})
	switch {
	case err != nil:
		return true, err
	case exists:
		result = consumed
	default:
		result = gone
	}
	return exists, nil
}

func (q *Queue) recordRunTime(began time.Time) {
	if time.Since(began) < quickRun {
		q.quickRuns.Add(1)
	} else {
		q.quickRuns.Store(0)
	}
}

// reserve reserves an item, and returns false if another process has it. A reservation only saves work, so errors are ignored: a
// shard that is out of memory refuses it, and must still let the queue drain.
//
// A reservation from before this Queue's first scan may belong to a crashed predecessor of the only worker. To keep the
// order exact, reserve waits for it to expire.
func (q *Queue) reserve(ctx context.Context, itemKey string) bool {
	key, owner := q.reservationKey(itemKey), q.reservationOwner()
	for {
		err := q.clerk.Update(ctx, func(tx *clerk.Txn) error {
			return errors.Join(tx.Expect(key, nil), tx.PutFor(key, owner, reservationTTL))
		})
		if other, ok := errors.AsType[*clerk.ConditionError](err); !ok || bytes.Equal(other.Found.Bytes, owner) {
			return true
		}
		found, err := clerk.DoView(ctx, q.clerk, func(s *clerk.Snapshot) (map[string]clerk.Object, error) { return s.Objects(ctx, key) })
		other, ok := found[key]
		if ok && uint64(other.Version) > q.firstScan.Load() {
			return false
		}
		if err != nil || ok && !env.Pause(ctx, reservationPoll) {
			return true
		}
	}
}

// unreserve releases a reservation early. If it fails, the reservation expires.
func (q *Queue) unreserve(ctx context.Context, itemKey string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), unreserveTimeout)
	defer cancel()
	_ = q.clerk.CompareAndSet(ctx, q.reservationKey(itemKey), q.reservationOwner(), nil)
}

func (q *Queue) reservationOwner() []byte { return binary.BigEndian.AppendUint64(nil, q.producer) }
