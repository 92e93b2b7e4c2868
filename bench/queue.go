package bench

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/recipes/queue"
)

// queued passes items through a queue that is empty before and after the run: each operation adds one item and takes
// one. Invariant: every item is taken exactly once. Each clerk has its own handle to the queue, as separate processes
// would.
type queued struct {
	queues       map[*clerk.Clerk]*queue.Queue
	bytes        int
	added, taken atomic.Uint64 // sums of the numbers in the items
}

func newQueued(options Options, clerks []*clerk.Clerk) (*queued, error) {
	w := &queued{queues: map[*clerk.Clerk]*queue.Queue{}, bytes: max(8, options.ValueBytes)}
	for _, c := range clerks {
		q, err := queue.New(c, options.Prefix+"/")
		if err != nil {
			return nil, fmt.Errorf("%w: prefix: %w", ErrOptions, err)
		}
		w.queues[c] = q
	}
	return w, nil
}

func (*queued) initial(int) []byte { return nil }

func (w *queued) operation(ctx context.Context, c *caller) error {
	q := w.queues[c.clerk]
	if err := q.Add(ctx, uniqueValue(c, w.bytes)); err != nil {
		return err
	}
	w.added.Add(c.unique())
	taken, err := queue.Do(ctx, q, func(_ *clerk.Txn, item []byte) (uint64, error) { return number(item), nil })
	w.taken.Add(taken)
	return err
}

func (*queued) final(int, []byte) {}

func (w *queued) audit() error {
	if added, taken := w.added.Load(), w.taken.Load(); added != taken {
		return fmt.Errorf("the items that were taken are not those that were added: their numbers add up to %d, not to %d", taken, added)
	}
	return nil
}
