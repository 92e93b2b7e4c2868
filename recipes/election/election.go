// Package election implements leader election on viewline. Candidates campaign, and at most one is the leader at any
// time:
//
//	e, err := election.New(c, "scheduler", lease.Options{Owner: "host-7:8080"})
//	...
//	term, err := e.Campaign(ctx) // blocks until this process is the leader
//	...
//	defer term.Release(ctx) // resigns
//
// Candidates are elected in arrival order, and a leader that crashes is replaced after lease.Options.Lasts. Any process
// can query or observe the leader:
//
//	for leader, err := range e.Observe(ctx) {
//		...
//	}
//
// An election is a lease. See package lease for how a leader fences its writes with its Term.
package election

import (
	"context"
	"iter"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/recipes/lease"
)

// Election is a named leader election. It is safe for concurrent use.
type Election struct{ lease *lease.Lease }

// New returns the election that is stored at the key name. options.Owner identifies this candidate to others, for
// example by its address. The errors are those of lease.New.
func New(c *clerk.Clerk, name string, options lease.Options) (*Election, error) {
	l, err := lease.New(c, name, options)
	if err != nil {
		return nil, err
	}
	return &Election{lease: l}, nil
}

// Campaign blocks until the caller is the leader or ctx ends; see lease.Lease.Acquire. To resign, release the Term. If
// the Term is lost, another candidate may be the leader, and the caller must campaign again.
func (e *Election) Campaign(ctx context.Context) (*lease.Term, error) { return e.lease.Acquire(ctx) }

// Leader returns the leader's Options.Owner, or lease.ErrFree if there is no leader.
func (e *Election) Leader(ctx context.Context) (string, error) { return e.lease.Owner(ctx) }

// Observe yields the current leader's Options.Owner and then every change, until ctx ends. "" means that there is no
// leader. See lease.Lease.Observe.
func (e *Election) Observe(ctx context.Context) iter.Seq2[string, error] { return e.lease.Observe(ctx) }
