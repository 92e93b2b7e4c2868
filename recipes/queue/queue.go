// Package queue is a queue of items in viewline, for many producers and many workers in many processes.
//
//	jobs, err := queue.New(c, "jobs/")
//	...
//	err = jobs.Add(ctx, []byte("photo 7"))
//
// There are two ways to consume items, and workers of both kinds can share a queue.
//
// # Take: work inside the store
//
// Take removes an item in one transaction with all that the worker writes for it, so the work on each item commits exactly once. The
// function may run more than once, and must have no side effects:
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

// ErrPrefix is the error of New for an empty prefix.
var ErrPrefix = errors.New("queue: the prefix is empty")

// Queue is safe for concurrent use. All workers of a process should share one, because it reads ahead for all of them.
type Queue struct {
	clerk    *clerk.Clerk
	prefix   string
	all      clerk.Range  // the items that were never claimed
	producer uint64       // makes the names unique among all producers
	newest   atomic.Int64 // the time in the newest name, which makes them unique here

	quickRuns atomic.Int64  // consecutive runs of Take's function that were shorter than quickRun
	firstLook atomic.Uint64 // the timestamp of the first look

	ahead   ahead
	looking chan struct{} // full while a worker looks for items
	looks   looks         // belongs to that worker
}

// New returns the queue whose items have names that begin with a prefix, such as "jobs/". No other objects should have such
// names. The queue needs no setup. An empty prefix is an ErrPrefix, and one that is too long a *txn.LimitError.
func New(c *clerk.Clerk, prefix string) (*Queue, error) {
	if prefix == "" {
		return nil, ErrPrefix
	}
	q := &Queue{clerk: c, prefix: prefix, producer: rand.Uint64(), looking: make(chan struct{}, 1)}
	q.ahead.held, q.ahead.skipped = map[string]outcome{}, map[string]time.Time{}
	if _, err := keys.Append(prefix, int64(math.MaxInt64), uint64(math.MaxUint64)); err != nil { // no name is longer
		return nil, fmt.Errorf("queue: the prefix is too long: %w", err)
	}
	q.all = clerk.Range{From: q.since(0), To: q.since(math.MaxInt64)}
	return q, nil
}

// since returns where the names of items begin that were added at a time or later, in nanoseconds.
func (q *Queue) since(nanos int64) string {
	name, _ := keys.Append(q.prefix, nanos) // New has checked the prefix
	return name
}

// Add adds an item, in a transaction of its own. Its errors are those of clerk.Clerk.Update, and a *txn.LimitError if the item
// is larger than a value may be.
func (q *Queue) Add(ctx context.Context, item []byte) error {
	return q.clerk.Update(ctx, func(tx *clerk.Txn) error { return q.AddIn(tx, item) })
}

// AddIn adds an item in a transaction of the caller, if that commits. The item must not be changed afterwards. Adding never
// conflicts with anything.
func (q *Queue) AddIn(tx *clerk.Txn, item []byte) error {
	var last, now int64
	for now == last || !q.newest.CompareAndSwap(last, now) {
		last = q.newest.Load()
		now = max(time.Now().UnixNano(), last+1)
	}
	name, err := keys.Append(q.prefix, now, q.producer)
	if err != nil {
		return err
	}
	return tx.Put(name, item)
}

// Len returns how many items there are, including those that workers have and those that wait for a retry, but not the dead ones. It
// reads the names of all of them.
func (q *Queue) Len(ctx context.Context) (items int, err error) {
	err = q.clerk.View(ctx, func(s *clerk.Snapshot) error {
		for _, err := range s.Scan(ctx, q.live(), clerk.ScanOptions{KeysOnly: true}) {
			if err != nil {
				return err
			}
			items++
		}
		return nil
	})
	return items, err
}
