package recorder

import (
	"context"
	"fmt"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

// lookupsMax limits the concurrent requests of Resolve.
const lookupsMax = 16

// Unresolved is a set of transactions whose outcome is unknown, each described by a T. The zero value is empty. It is safe for
// concurrent use.
type Unresolved[T any] struct {
	mu      sync.Mutex
	entries []unresolvedEntry[T]
}

type unresolvedEntry[T any] struct {
	attempt txn.Attempt
	value   T
}

// Add adds the attempt of a *clerk.UnknownError.
func (u *Unresolved[T]) Add(attempt txn.Attempt, value T) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.entries = append(u.entries, unresolvedEntry[T]{attempt, value})
}

// Resolve looks up the outcome of each transaction and passes it to resolved, which may be called concurrently. A transaction whose
// lookup fails stays in the set, and Resolve returns the first such error.
//
// Shards retain outcomes only for a limited time, so a long run must call Resolve regularly.
func (u *Unresolved[T]) Resolve(ctx context.Context, c *clerk.Clerk, resolved func(T, clerk.Outcome)) error {
	u.mu.Lock()
	entries := u.entries
	u.entries = nil
	u.mu.Unlock()
	var lookups errgroup.Group
	lookups.SetLimit(lookupsMax)
	for _, entry := range entries {
		lookups.Go(func() error {
			outcome, err := c.Outcome(ctx, entry.attempt)
			if err != nil {
				u.Add(entry.attempt, entry.value)
				return fmt.Errorf("look up the outcome of %v: %w", entry.attempt, err)
			}
			resolved(entry.value, outcome)
			return nil
		})
	}
	return lookups.Wait()
}
