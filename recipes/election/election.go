// Package election lets processes agree on a leader through viewline. Each candidate campaigns, and one at a time leads:
//
//	e, err := election.New(c, "scheduler", lease.Options{Owner: "host-7:8080"})
//	...
//	term, err := e.Campaign(ctx) // waits until it leads
//	...
//	defer term.Release(ctx) // resigns
//
// Candidates lead in the order of their arrival, and a leader that dies is replaced after lease.Options.Lasts.
// Everybody can ask who leads, or observe it:
//
//	for leader, err := range e.Observe(ctx) {
//		...
//	}
//
// The Term is that of package lease, which says how a leader makes sure that it still leads when it writes.
package election

import (
	"context"
	"iter"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/recipes/lease"
)

// Election is safe for concurrent use.
type Election struct{ lease *lease.Lease }

// New returns the election with a name, which is that of its object. The Owner of the options is what others learn about the
// leader, such as its address. Errors are those of lease.New.
func New(c *clerk.Clerk, name string, options lease.Options) (*Election, error) {
	l, err := lease.New(c, name, options)
	if err != nil {
		return nil, err
	}
	return &Election{lease: l}, nil
}

// Campaign waits until the caller leads, or ctx ends. It is lease.Lease.Acquire. To resign, release the Term. When it ends by
// itself, another may lead; then campaign again.
func (e *Election) Campaign(ctx context.Context) (*lease.Term, error) { return e.lease.Acquire(ctx) }

// Leader returns the Owner of the leader's options, or lease.ErrFree if there is no leader.
func (e *Election) Leader(ctx context.Context) (string, error) { return e.lease.Owner(ctx) }

// Observe returns who leads, at once and after each change, until ctx ends: the Owner of the leader's options, or "" when
// there is none. It is lease.Lease.Observe.
func (e *Election) Observe(ctx context.Context) iter.Seq2[string, error] { return e.lease.Observe(ctx) }
