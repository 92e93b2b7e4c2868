package model

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/viewline/viewline/recipes/lease"
)

// In the model, the holder of the lease is the owner that its key names. Each term has an owner of its own.

const (
	leaseName   = "lock"
	leaseTTLMax = 2 * time.Second
)

type heldTerm struct {
	*lease.Term
	owner string
}

// holder returns the owner of the lease, or "" if it is free.
func (s *state) holder() string {
	owner, _, _ := strings.Cut(s.keys[leaseName].value, " ")
	return owner
}

// holdLease acquires the lease, holds it for a while, and releases it.
func (w *Workload) holdLease(ctx context.Context, c *client) {
	owner, ttl := fmt.Sprint("owner-", w.below(1<<30)), w.between(300*time.Millisecond, leaseTTLMax)
	lock, err := lease.New(c.Clerk, leaseName, lease.Options{Owner: owner, Lasts: ttl})
	var term *lease.Term
	if err == nil {
		acquiring, stop := w.cancelSometimes(ctx)
		term, err = pick(w, lock.Acquire, lock.TryAcquire)(acquiring)
		stop()
	}
	if err != nil {
		if !errors.Is(err, lease.ErrHeld) {
			w.Tolerate("Acquire", err)
		}
		return
	}
	w.mu.Lock()
	w.term = &heldTerm{term, owner}
	w.mu.Unlock()
	holds := func(s *state) bool { return s.holder() == owner }
	w.assertAt(term.Token()-1, "the lease is free before a term", owner, func(s *state) bool {
		return s.holder() == "" || s.keys[leaseName].expires == term.Token()
	})
	w.assertAt(term.Token(), "a term begins at its token", owner, holds)
	for range 1 + w.below(6) {
		w.pause(ctx, ttl/2)
		if now, err := c.now(ctx); err == nil && term.Context().Err() == nil {
			w.assertAt(now, "a live term has the lease", owner, holds)
		}
	}
	err = term.Release(context.WithoutCancel(ctx))
	w.Tolerate("Release", err)
	if err == nil {
		w.assertNow(ctx, c, "a released term is over", owner, func(s *state) bool { return !holds(s) })
	}
}

// guard makes the transaction depend on the latest term, which may be over.
func (r *run) guard(context.Context) error {
	r.w.mu.Lock()
	term := r.w.term
	r.w.mu.Unlock()
	if term == nil {
		return nil
	}
	r.add("guard", leaseName, term.owner, func(s *state) any { return s.holder() })
	r.expected[leaseName] = append(r.expected[leaseName], term.owner)
	return term.Guard(r.tx)
}
