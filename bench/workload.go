package bench

import (
	"context"
	"math/rand/v2"

	"github.com/viewline/viewline/clerk"
)

// workload is what the callers of a run do, with an invariant that is checked at the end.
type workload interface {
	// initial returns the value that an object has before the run.
	initial(key int) []byte
	// operation executes one operation; many callers do so at once. An error means that it failed, or that its outcome is unknown.
	operation(ctx context.Context, c *caller) error
	// final receives the value of each object after the run, one at a time; nil if the object does not exist.
	final(key int, value []byte)
	// audit returns an error if the final values break the invariant. It is called only if every operation succeeded.
	audit() error
}

// newWorkload makes the workload of a run for these clerks.
func newWorkload(options Options, keys *Keyspace, clerks []*clerk.Clerk) (workload, error) {
	switch options.Kind {
	case Queue:
		return newQueued(options, clerks)
	case Counter:
		return &counter{keys: keys, bytes: options.ValueBytes}, nil
	case Transfer:
		return &transfer{keys: keys, options: options}, nil
	case Append:
		return &appender{keys: keys, seen: map[uint64]bool{}}, nil
	case Retwis:
		return &retwis{keys: keys, options: options}, nil
	case RunYCSB:
		return newYCSB(options, keys), nil
	default:
		return &mixed{keys: keys, options: options}, nil
	}
}

// caller is one of the concurrent clients of a run.
type caller struct {
	id     int
	clerk  *clerk.Clerk
	random *rand.Rand
	zipf   *Zipf
	number uint64 // of its operations, from 1
	runs   uint64 // the most runs of a function until its transaction ended
}

// update is clerk.Update, and counts how many times it runs the function.
func (c *caller) update(ctx context.Context, f func(*clerk.Txn) error) error {
	runs := uint64(0)
	err := c.clerk.Update(ctx, func(tx *clerk.Txn) error {
		runs++
		return f(tx)
	})
	c.runs = max(c.runs, runs)
	return err
}

// unique returns a number that identifies the caller's current operation within the run.
func (c *caller) unique() uint64 { return uint64(c.id)<<32 | c.number }
