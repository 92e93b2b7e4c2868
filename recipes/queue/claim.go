package queue

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"strings"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/recipes/internal/cleanup"
)

const (
	// DefaultTimeout is the default of ClaimOptions.Timeout.
	DefaultTimeout = 30 * time.Second
	// TimeoutMin is the shortest timeout of a claim.
	TimeoutMin = 100 * time.Millisecond
	// DefaultMaxAttempts is the default of ClaimOptions.MaxAttempts.
	DefaultMaxAttempts = 10
	// ErrorBytesMax is how much of an error's text Retry keeps.
	ErrorBytesMax = 1024
)

var (
	// ErrOptions means that a timeout, a delay or an attempt limit is out of range.
	ErrOptions = errors.New("queue: invalid options")
	// ErrClaimLost means that a Job no longer owns its item: it was acknowledged, retried or released, or it timed out
	// and another worker found it. The call had no effect.
	ErrClaimLost = errors.New("queue: the claim is lost")
)

// ClaimOptions configure a claim. The zero value is valid.
type ClaimOptions struct {
	// Timeout is the visibility timeout: how long the item is hidden from other workers, unless the claim is extended.
	// The default is 30 s.
	Timeout time.Duration
	// MaxAttempts is the attempt limit. If this attempt has reached the limit and fails or times out, the item becomes
	// dead. The default is 10.
	MaxAttempts int
}

// Job is a claim on an item. Its methods are safe for concurrent use. They work until another worker finds the item, also after
// the timeout, and return ErrClaimLost from then on. Their other errors are those of clerk.Clerk.Update.
type Job struct {
	// ID is the same in all attempts for an item, so it can serve as an idempotency key. Requeue gives the item a new one.
	ID uint64
	// Item must not be changed.
	Item []byte
	// Attempt is 1 for the first claim on the item.
	Attempt int
	// LastError says why the previous attempt failed, or is empty.
	LastError string

	queue *Queue
	claim string
}

// Claim waits for an item until ctx ends, and hides it from other workers. The caller ends the claim with Ack, AckIn, Retry or
// Release. If it times out instead, the attempt has failed, and the item is delivered again.
//
// The errors are ErrOptions, and those of Update and View. An item that was claimed just as ctx ended is released
// before Claim returns. If that takes more than two seconds, it continues in the background.
//
// Claims work while a shard's memory or disk is full, so that workers can drain the queue. They return txn.ErrMemory or
// txn.ErrDiskFull only if the shard has not spilled, and open claims exceed its memory limit by a further sixteenth.
func (q *Queue) Claim(ctx context.Context, options ClaimOptions) (*Job, error) {
	options.Timeout, options.MaxAttempts = cmp.Or(options.Timeout, DefaultTimeout), cmp.Or(options.MaxAttempts, DefaultMaxAttempts)
	if err := checkTimeout(options.Timeout); err != nil {
		return nil, err
	}
	if options.MaxAttempts < 0 {
		return nil, fmt.Errorf("%w: MaxAttempts is %d, the minimum is 1", ErrOptions, options.MaxAttempts)
	}
	for {
		next, err := q.next(ctx)
		if err != nil {
			return nil, err
		}
		began := time.Now()
		job, err := q.claim(ctx, next, options)
		committed := job != nil && err == nil
		if committed && time.Since(began) > options.Timeout/2 { // another worker may have the item by now
			err = job.Extend(ctx, options.Timeout)
		}
		switch {
		case job == nil && err == nil, errors.Is(err, ErrClaimLost):
			continue
		case err == nil:
			return job, nil
		case committed || job != nil && errors.Is(err, clerk.ErrOutcomeUnknown):
			cleanup.Run(func() { job.abandon(err, options.Timeout) })
		}
		return nil, err
	}
}

func checkTimeout(timeout time.Duration) error {
	if timeout < TimeoutMin {
		return fmt.Errorf("%w: the timeout is %v, the minimum is %v", ErrOptions, timeout, TimeoutMin)
	}
	return nil
}

// claim claims a candidate, or returns nil if it is gone or reserved. With an error, job is that of the last commit
// attempt.
func (q *Queue) claim(ctx context.Context, next candidate, options ClaimOptions) (job *Job, err error) {
	var result outcome
	err = q.clerk.Update(ctx, func(tx *clerk.Txn) error {
		job, result = nil, reserved
		if values, err := tx.GetMulti(ctx, q.reservationKey(next.key), next.key); err != nil || values[0].Present {
			return err
		}
		found, err := q.remove(ctx, tx, next.key)
		result = gone
		if err != nil || found == nil {
			return err
		}
		r := found.record
		if r == nil {
			r = &record{id: uint64(mathrand.Int64())}
			if err := errors.Join(tx.Expect(q.key(kindBody, r.id), nil), tx.Put(q.key(kindBody, r.id), found.item)); err != nil {
				return err
			}
		}
		r.Attempts++
		r.Claim, r.Final = rand.Text(), r.Attempts >= options.MaxAttempts
		job, result = &Job{ID: r.id, Item: found.item, Attempt: r.Attempts, LastError: r.Error, queue: q, claim: r.Claim}, consumed
		return q.save(ctx, tx, r, options.Timeout)
	})
	if err != nil {
		result = returned
	}
	q.buffer.finish(next, result)
	return job, err
}

// abandon releases a job that no caller has. If cause names a transaction in doubt, that is decided first. Errors do not matter,
// because the claim times out.
func (j *Job) abandon(cause error, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if unknown, ok := errors.AsType[*clerk.UnknownError](cause); ok {
		_, _ = j.queue.clerk.Outcome(ctx, unknown.Attempt)
	}
	_ = j.Release(ctx)
}

// Ack removes the item from the queue: the job is done.
func (j *Job) Ack(ctx context.Context) error {
	return j.queue.clerk.Update(ctx, func(tx *clerk.Txn) error { return j.AckIn(ctx, tx) })
}

// AckIn is Ack in a transaction of the caller, whose function must return AckIn's error. Of all attempts for an item, at most one
// commits such a transaction.
func (j *Job) AckIn(ctx context.Context, tx *clerk.Txn) error {
	r, err := j.unschedule(ctx, tx)
	if err != nil {
		return err
	}
	return j.queue.erase(tx, r)
}

// Extend resets the claim's timeout, counted from now. A long job calls it periodically.
func (j *Job) Extend(ctx context.Context, timeout time.Duration) error {
	if err := checkTimeout(timeout); err != nil {
		return err
	}
	return j.reschedule(callopt.MarkRenewal(ctx), func(*record) time.Duration { return timeout })
}

// Retry ends a failed attempt. The item is delivered again after the delay, or is dead if this was its last attempt. The text of
// cause, which may be nil, becomes the LastError of the next Job or of the DeadItem.
func (j *Job) Retry(ctx context.Context, delay time.Duration, cause error) error {
	if delay < 0 {
		return fmt.Errorf("%w: the delay is %v, the minimum is 0", ErrOptions, delay)
	}
	text := ""
	if cause != nil {
		text = cause.Error()
		text = strings.ToValidUTF8(text[:min(len(text), ErrorBytesMax)], "")
	}
	return j.reschedule(ctx, func(r *record) time.Duration {
		if r.Claim, r.Error, r.Dead = "", text, r.Final; r.Dead {
			return 0
		}
		return delay
	})
}

// Release returns the item to the queue immediately, without counting the attempt. Use it when a worker shuts down.
func (j *Job) Release(ctx context.Context) error {
	return j.reschedule(ctx, func(r *record) time.Duration {
		r.Claim, r.Final = "", false
		r.Attempts--
		return 0
	})
}

// reschedule changes the record, and schedules the item after the time that change returns.
func (j *Job) reschedule(ctx context.Context, change func(*record) time.Duration) error {
	return j.queue.clerk.Update(ctx, func(tx *clerk.Txn) error {
		r, err := j.unschedule(ctx, tx)
		if err != nil {
			return err
		}
		return j.queue.save(ctx, tx, r, change(r))
	})
}

// unschedule checks that the job still has its item, deletes the schedule key, and returns the record.
func (j *Job) unschedule(ctx context.Context, tx *clerk.Txn) (*record, error) {
	r, err := j.queue.load(ctx, tx, j.ID)
	if errors.Is(err, clerk.ErrNotFound) || err == nil && r.Claim != j.claim {
		return nil, fmt.Errorf("%w: item %d, attempt %d", ErrClaimLost, j.ID, j.Attempt)
	} else if err != nil {
		return nil, err
	}
	return r, tx.Delete(j.queue.indexKey(r))
}
