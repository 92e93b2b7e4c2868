package starvation

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/recipes/lease"
	"github.com/viewline/viewline/recipes/queue"
	"github.com/viewline/viewline/tree"
)

const (
	// siegeStream is the stream of dice for drawSiege.
	siegeStream = 2000
	// siegeTTLs is the number of times to live after which the rest of a crowd gives up, to save CPU time.
	siegeTTLs = 2
)

// holding is something that expires unless its holder renews it.
type holding string

const (
	holdingSession holding = "session"
	holdingLease   holding = "lease"
	holdingClaim   holding = "claim"
)

// siege is the third thing that a seed draws. Its program has only the cluster and the holder's link.
type siege struct {
	*program
	holding     holding
	ttl         time.Duration
	crowd       int
	work        time.Duration // of each function of the crowd
	sharesClerk bool          // the crowd uses the clerk of the holder
}

func drawSiege(seed uint64) *siege {
	d := newDice(seed, siegeStream)
	s := &siege{
		program: &program{seed: seed, shards: oneOf(d, 1, 2, 3), history: 2 * time.Minute, isConsistent: d.percent(20)},
		holding: oneOf(d, holdingSession, holdingSession, holdingLease, holdingClaim),
		ttl:     between(d, time.Second, 3*time.Second), crowd: between(d, 150, 500), sharesClerk: d.percent(75),
		work: oneOf(d, 0, between(d, 5*time.Millisecond, 50*time.Millisecond), between(d, time.Second/5, time.Second)),
	}
	s.delay = oneOf(d, 0, between(d, time.Millisecond, 10*time.Millisecond))
	return s
}

func (s *siege) String() string {
	return fmt.Sprintf("the siege of seed %d: %d shards, delay %v%s; a %s of %v; %d callers%s that work for %v\n",
		s.seed, s.shards, round(s.delay), when(s.isConsistent, ", ConsistentReads"), s.holding, round(s.ttl), s.crowd,
		when(s.sharesClerk, " with the same clerk"), round(s.work))
}

// holder has taken a holding.
type holder struct {
	// keep renews it. It returns early only if the holding is lost.
	keep func(context.Context) error
	// use is the nth function of the crowd.
	use func(ctx context.Context, tx *clerk.Txn, n int) error
}

func runSiege(t *testing.T, seed uint64, backend string, totals *totals) {
	drawn := drawSiege(seed)
	s := newStage(t, drawn.program, backend)
	require.NoError(t, errors.Join(s.probe(t.Context(), s.near), s.probe(t.Context(), s.far)))
	take := map[holding]func(*stage, time.Duration) holder{
		holdingSession: openSession, holdingLease: acquireLease, holdingClaim: claimItem,
	}
	h := take[drawn.holding](s, drawn.ttl)
	through := s.near
	if drawn.sharesClerk {
		through = s.far
	}

	ctx, cancel := context.WithCancel(t.Context()) // a deadline would make the clerk refuse most of the crowd
	defer time.AfterFunc(siegeTTLs*drawn.ttl, cancel).Stop()
	var crowd sync.WaitGroup
	for n := range drawn.crowd {
		crowd.Go(func() {
			_ = through.Update(ctx, func(tx *clerk.Txn) error { // only the holder is judged
				if err := h.use(ctx, tx, n); err != nil {
					return err
				}
				return sleep(ctx, drawn.work)
			})
		})
	}
	err := h.keep(ctx)
	isLost := ctx.Err() == nil
	cancel()
	crowd.Wait()

	totals.addSiege(drawn, isLost)
	if isLost {
		t.Errorf("FAILED: %s: %v\n%v", outlivesCrowd, err, drawn)
	}
}

// openSession has a crowd that creates ephemeral nodes.
func openSession(s *stage, ttl time.Duration) holder {
	nodes, err := tree.New(s.far, "tree")
	require.NoError(s.t, err)
	session, err := nodes.OpenSession(s.t.Context(), ttl)
	require.NoError(s.t, err)
	return holder{keep: session.KeepAlive, use: func(ctx context.Context, tx *clerk.Txn, n int) error {
		_, err := nodes.In(tx).CreateWith(ctx, fmt.Sprint("/", n), nil, tree.CreateOptions{Session: session.ID()})
		return err
	}}
}

// acquireLease has a crowd that reads the lease, and writes a hot key under its guard.
func acquireLease(s *stage, ttl time.Duration) holder {
	const name = "lease"
	lock, err := lease.New(s.far, name, lease.Options{Lasts: ttl})
	require.NoError(s.t, err)
	term, err := lock.Acquire(s.t.Context())
	require.NoError(s.t, err)
	keep := func(ctx context.Context) error {
		select {
		case <-ctx.Done():
		case <-term.Context().Done():
		}
		return errors.Join(context.Cause(term.Context()), term.Release(s.t.Context()))
	}
	return holder{keep: keep, use: func(ctx context.Context, tx *clerk.Txn, _ int) error {
		_, err := tx.GetMultiForUpdate(ctx, name, "hot")
		return errors.Join(err, term.Guard(tx), tx.Put("hot", nil))
	}}
}

// claimItem has a crowd that tries to acknowledge the item, but always fails a condition.
func claimItem(s *stage, ttl time.Duration) holder {
	jobs, err := queue.New(s.far, "jobs")
	require.NoError(s.t, err)
	require.NoError(s.t, jobs.Add(s.t.Context(), nil))
	job, err := jobs.Claim(s.t.Context(), queue.ClaimOptions{Timeout: ttl})
	require.NoError(s.t, err)
	keep := func(ctx context.Context) (err error) {
		for err == nil && sleep(ctx, ttl/3) == nil {
			inTime, cancel := context.WithTimeout(ctx, 2*ttl/3)
			err = job.Extend(inTime, ttl)
			cancel()
		}
		return err
	}
	return holder{keep: keep, use: func(ctx context.Context, tx *clerk.Txn, _ int) error {
		return errors.Join(job.AckIn(ctx, tx), tx.Expect("absent", []byte("present")))
	}}
}
