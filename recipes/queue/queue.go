// Package queue implements a distributed work queue on viewline, for any number of producers and workers.
//
//	jobs, err := queue.New(c, "jobs/")
//	...
//	err = jobs.Add(ctx, []byte("photo 7"))
//
// There are two ways to consume items, and workers of both kinds can share a queue.
//
// # Take: work inside the store
//
// Take removes an item in the same transaction as the worker's writes, so each item is processed exactly once. The
// function may be retried, and must have no side effects:
//
//	err = jobs.Take(ctx, func(tx *clerk.Txn, item []byte) error {
//		return tx.Put("small/"+string(item), smaller(item))
//	})
//
// # Claim: work with side effects
//
// Claim hides an item from other workers for a limited time. The worker acknowledges it, or has it retried after a delay:
//
//	job, err := jobs.Claim(ctx, queue.ClaimOptions{Timeout: time.Minute, MaxAttempts: 5})
//	...
//	if err := sendMail(job.Item); err != nil {
//		return job.Retry(ctx, time.Duration(job.Attempt)*time.Minute, err)
//	}
//	return job.Ack(ctx)
//
// Delivery is at least once: a job normally runs once, and again if its worker dies or exceeds the timeout. After its last attempt an
// item is dead, and is kept for Dead, Requeue and Discard.
//
// # Order
//
// Items are delivered in about the order in which they were added. If there is only one worker and it uses Take, the order is exact,
// as long as the producers' clocks differ by less than 200 ms and an Add takes no longer.
//
// Producers and workers of release 9fa2822 can use the same queue. Those workers do not see an item once it has been claimed, so keep
// a newer worker running until such items are done.
package queue

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/keys"
)

// ErrPrefix is returned by New for an empty prefix.
var ErrPrefix = errors.New("queue: the prefix is empty")

// Queue is a distributed work queue. It is safe for concurrent use. All workers of a process should share one Queue,
// because it prefetches items for all of them.
type Queue struct {
	clerk     *clerk.Clerk
	prefix    string
	unclaimed clerk.Range  // the items that were never claimed
	producer  uint64       // makes item keys unique across producers
	lastNanos atomic.Int64 // the time in the last item key; it increases strictly, to make this producer's keys unique

	quickRuns atomic.Int64  // consecutive runs of Take's function that were shorter than quickRun
	firstScan atomic.Uint64 // the timestamp of the first scan

	buffer   prefetchBuffer
	scanLock chan struct{} // a mutex, held by the worker that scans
	schedule scanSchedule  // guarded by scanLock
}

// New returns the queue that is stored under a key prefix, such as "jobs/". It skips the keys there that lack the form
// of its own, such as those of a queue at a longer tuple.
//
// The queue needs no setup. New returns ErrPrefix for an empty prefix, and a *txn.LimitError for one that is too long.
func New(c *clerk.Clerk, prefix string) (*Queue, error) {
	if prefix == "" {
		return nil, ErrPrefix
	}
	q := &Queue{clerk: c, prefix: prefix, producer: rand.Uint64(), scanLock: make(chan struct{}, 1)}
	q.buffer.handedOut, q.buffer.skipped = map[string]outcome{}, map[string]time.Time{}
	if _, err := keys.Append(prefix, int64(math.MaxInt64), uint64(math.MaxUint64)); err != nil { // no key is longer
		return nil, fmt.Errorf("queue: the prefix is too long: %w", err)
	}
	q.unclaimed = clerk.Range{From: q.keyAt(0), To: q.keyAt(math.MaxInt64)}
	return q, nil
}

// keyAt returns the lower bound of the keys of the items that were added at or after a Unix time in nanoseconds.
func (q *Queue) keyAt(nanos int64) string {
	key, _ := keys.Append(q.prefix, nanos) // New has checked the prefix
	return key
}

// Add adds an item in its own transaction. It returns the errors of clerk.Clerk.Update, or a *txn.LimitError if the
// item exceeds the maximum value size.
func (q *Queue) Add(ctx context.Context, item []byte) error {
	return q.clerk.Update(ctx, func(tx *clerk.Txn) error { return q.AddIn(tx, item) })
}

// AddIn adds an item as part of the caller's transaction. The caller must not modify the item afterwards. Adding never
// conflicts with other transactions.
func (q *Queue) AddIn(tx *clerk.Txn, item []byte) error {
	var last, now int64
	for now == last || !q.lastNanos.CompareAndSwap(last, now) {
		last = q.lastNanos.Load()
		now = max(time.Now().UnixNano(), last+1)
	}
	key, err := keys.Append(q.prefix, now, q.producer)
	if err != nil {
		return err
	}
	return tx.Put(key, item)
}

// Len returns the number of items, including those in progress and those waiting for a retry, but not dead ones. It
// scans the keys of all of them.
func (q *Queue) Len(ctx context.Context) (items int, err error) {
	err = q.clerk.View(ctx, func(s *clerk.Snapshot) error {
		for entry, err := range s.Scan(ctx, q.live(), clerk.ScanOptions{KeysOnly: true}) {
			if err != nil {
				return err
			}
			if q.owns(entry.OID) {
				items++
			}
		}
		return nil
	})
	return items, err
}
