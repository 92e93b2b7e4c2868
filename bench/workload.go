package bench

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/internal/verify/workload"
	"github.com/viewline/viewline/txn"
)

// A run is the Workload of every Kind: it loads the keys, paces and times the operations, and checks the history.
var _ workload.Workload = (*run)(nil)

// Setup writes the initial value of every key.
func (r *run) Setup(ctx context.Context, c *clerk.Clerk) error {
	l := loader{clerk: c, prefix: r.options.Prefix + "/", flushed: r.verifyRecorded}
	return l.load(ctx, r.workload.Load)
}

// Step waits until the next operation is due, and runs it.
func (r *run) Step(ctx context.Context, client *workload.Client) error {
	c := r.callers[client.ID]
	if c == nil {
		c = r.newCaller(ctx, client.ID, client.Random)
	}
	if r.reasonToEnd() != "" {
		return workload.ErrDone
	}
	due, more := r.pace.next(r.stopped)
	if !more || !r.call(ctx, c, due) {
		return workload.ErrDone
	}
	return nil
}

// call runs one operation, and records its result or its failure. It returns false if the run needs no more of them.
func (r *run) call(ctx context.Context, c *caller, due time.Time) bool {
	counts := r.options.Operations > 0 && r.timeline.hasBegun()
	if ctx.Err() != nil || counts && r.begun.Add(1) > int64(r.options.Operations) {
		return false
	}
	if r.options.Deadline > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(callopt.WithUndecided(ctx, &c.undecided), due.Add(r.options.Deadline))
		defer cancel()
	}
	begun := time.Now()
	c.number++
	c.callState = callState{}
	r.verifier.enter(c.id-r.firstCaller, r.recorder.history.Now())
	err := r.workload.operation(ctx, c)
	r.verifier.leave(c.id - r.firstCaller)
	now := cmp.Or(c.answered, time.Now())
	if c.readOnly && r.options.Staleness != nil {
		r.timeline.readDone(due, now, err == nil && now.Sub(due) <= r.options.ReadDeadline)
	}
	call := c.classify(err, now.Sub(due))
	if call == (CallStats{}) {
		r.fail(err)
	} else if r.options.Deadline > 0 {
		c.activity.add(r.timeline.countCall(due, begun, now, call))
	}
	if call.InTime > 0 {
		c.activity.add(r.timeline.done(due, begun, now, c.outcome))
	}
	if counts && r.ended.Add(1) == int64(r.options.Operations) {
		close(r.counted)
	}
	return true
}

// Check reads the final value of every key, checks the history and the invariant of the Kind, and stores the verdict in r.measured.
// The final reads are part of the history, so that the checker detects lost writes.
func (r *run) Check(ctx context.Context, c *clerk.Clerk) (err error) {
	switch w := r.workload.(type) {
	case *customWorkload:
		w.found, err = r.inspectFinal(ctx)
	case builtInWorkload:
		err = r.readFinal(ctx, c, w)
	}
	if err != nil {
		return fmt.Errorf("bench: reading the final values: %w", err)
	}
	return r.verify(r.measured)
}

// readFinal passes the final value of every key to the workload.
func (r *run) readFinal(ctx context.Context, c *clerk.Clerk, w kindWorkload) error {
	batch := max(1, min(batchKeysMax, batchBytesMax/(r.options.ValueBytes+1)))
	for first := 0; first < r.options.Names(); first += batch {
		var oids []string
		for key := first; key < min(first+batch, r.options.Names()); key++ {
			oids = append(oids, r.options.oid(key))
		}
		limited, cancel := context.WithTimeout(ctx, operationTimeout)
		err := c.View(limited, func(s *clerk.Snapshot) error {
			values, err := s.GetMulti(limited, oids...)
			for i, value := range values {
				w.final(first+i, value.Bytes)
			}
			return err
		})
		cancel()
		if err != nil {
			return err
		}
		r.verifyRecorded()
	}
	return nil
}

// runWorkload is a builtInWorkload or a *customWorkload. Its methods are those of Workload and kindWorkload.
type runWorkload interface {
	Load(put func(key string, value []byte) error) error
	operation(ctx context.Context, c *caller) error
	audit() error
}

// newRunWorkload returns the workload that the options select.
func newRunWorkload(options Options, clerks []*clerk.Clerk) (runWorkload, error) {
	if options.Workload != nil {
		custom, err := options.Workload(options)
		return &customWorkload{Workload: custom}, err
	}
	keys := keyspaceOf(options, func(oid string) txn.ShardID { return txn.ShardID(clerks[0].ShardOf(oid)) })
	if err := keys.validate(options); err != nil {
		return nil, err
	}
	kind, err := newWorkload(options, keys, clerks)
	return builtInWorkload{kind, keys}, err
}

// builtInWorkload is the workload of one of Kinds, with its fixed set of keys.
type builtInWorkload struct {
	kindWorkload
	keys *Keyspace
}

// Load implements runWorkload.
func (w builtInWorkload) Load(put func(key string, value []byte) error) error {
	for rank := range w.keys.inKeyOrder {
		if err := put(w.keys.key(rank), w.initial(rank)); err != nil {
			return err
		}
	}
	return nil
}

// kindWorkload is the part of the workload that depends on the Kind: the values, the operation and the invariant.
type kindWorkload interface {
	// initial returns the value of a key before the run. It is a pure function.
	initial(key int) []byte
	// operation runs one operation; callers run it concurrently. An error means that it had no effect, or that its
	// outcome could not be resolved.
	operation(ctx context.Context, c *caller) error
	// final receives the value of each key after the run, one at a time; nil if the key does not exist.
	final(key int, value []byte)
	// audit returns an error if the final values break the invariant. It is called only if no operation failed.
	audit() error
}

// newWorkload returns the workload for options.Kind.
func newWorkload(options Options, keys *Keyspace, clerks []*clerk.Clerk) (kindWorkload, error) {
	switch options.Kind {
	case Queue:
		return newQueued(options, clerks)
	case Counter:
		return &counter{keys: keys, bytes: options.ValueBytes}, nil
	case Add:
		return &adder{keys: keys}, nil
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
