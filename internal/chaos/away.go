package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster/process"
)

// The fault that makes a whole shard unavailable, and the number of shards it needs: transactions of the other
// shards may need two.
const (
	awayKind      = "shard-away"
	awayShardsMin = 3
)

const (
	// awayTimes is how often the shard is unavailable in one fault. Before each time there is a phase in which it is
	// available.
	awayTimes = 2
	// keptMin is the fraction of their rate that transactions of the other shards must keep.
	keptMin = 0.8
	// awayWarmUp is how long the load runs at full speed, to measure the maximum rate.
	awayWarmUp = 10 * time.Second
	// awayPaceMax ensures enough transactions on a slow machine.
	awayPaceMax = 250 * time.Millisecond
	// awayPatience is the timeout of a request to the shard that may be unavailable.
	awayPatience = 500 * time.Millisecond
	// awayCommitsMin is the number of commits in a phase with all shards that is needed for a meaningful rate.
	awayCommitsMin = 500
	// awayKeys is the number of objects used on each shard.
	awayKeys = 200
)

// awayTrial compares the rate of transactions on healthy shards while another shard is unavailable with their rate
// under the same load while it is available. Each clerk has two callers for the healthy shards. It also sends half
// as many requests to the other shard, or for objects that were written together with objects there, whether or not
// these requests are answered.
type awayTrial struct {
	clerks []*clerk.Clerk
	// well are objects of the healthy shards, by shard, and away those of the unavailable one. mixed are written
	// together with objects in away.
	well        [][]string
	away, mixed []string
	// pace is the time between the starts of a caller's transactions; 0 means no pause.
	pace time.Duration
}

// phase is the result of the callers on the healthy shards.
type phase struct {
	took  time.Duration
	times []time.Duration // duration of each committed transaction
	fails int
}

func (p *phase) rate() float64 { return float64(len(p.times)) / p.took.Seconds() }

func (p *phase) add(other phase) {
	p.took, p.times, p.fails = p.took+other.took, append(p.times, other.times...), p.fails+other.fails
}

func (p *phase) String() string {
	if len(p.times) == 0 {
		return fmt.Sprintf("nothing in %.0f s, %d failed", p.took.Seconds(), p.fails)
	}
	slices.Sort(p.times)
	return fmt.Sprintf("%.0f/s (median %v, 99 %% within %v, %d failed)", p.rate(),
		p.times[len(p.times)/2].Round(100*time.Microsecond), p.times[len(p.times)*99/100].Round(100*time.Microsecond), p.fails)
}

func newAwayTrial(clerks []*clerk.Clerk, shards []uint32, away uint32, name func(n int, name string) string) *awayTrial {
	keysOn := func(shard uint32, stem string) (oids []string) {
		for n := 0; len(oids) < awayKeys; n++ {
			if oid := name(n, fmt.Sprintf("%s/%d", stem, n)); clerks[0].ShardOf(oid) == shard {
				oids = append(oids, oid)
			}
		}
		return oids
	}
	t := &awayTrial{clerks: clerks, away: keysOn(away, "away")}
	for _, shard := range shards {
		if shard != away {
			t.well = append(t.well, keysOn(shard, "well"))
			t.mixed = append(t.mixed, keysOn(shard, "mixed")...)
		}
	}
	return t
}

// run applies the load for this duration.
func (t *awayTrial) run(ctx context.Context, span time.Duration) phase {
	ctx, end := context.WithTimeout(ctx, span)
	defer end()
	phases := make(chan phase, 2*len(t.clerks))
	var sending sync.WaitGroup
	for i, c := range t.clerks {
		for n := range uint64(2) {
			random := rand.New(rand.NewPCG(uint64(i), n))
			go func() { phases <- t.callWell(ctx, c, random) }()
		}
		random := rand.New(rand.NewPCG(uint64(i), 2))
		sending.Go(func() { t.sendAway(ctx, c, random) })
	}
	all := phase{}
	for range cap(phases) {
		all.add(<-phases)
	}
	all.took = span
	sending.Wait()
	return all
}

// callWell runs one transaction after another on one or two of the healthy shards.
func (t *awayTrial) callWell(ctx context.Context, c *clerk.Clerk, random *rand.Rand) (done phase) {
	for next := time.Now(); pauseUntil(ctx, next); {
		var oids []string
		for _, shard := range random.Perm(len(t.well))[:1+random.IntN(2)] {
			oids = append(oids, t.well[shard][random.IntN(awayKeys)])
		}
		began := time.Now()
		next = began.Add(t.pace)
		err := c.Update(ctx, func(tx *clerk.Txn) error {
			_, err := tx.GetMulti(ctx, oids...)
			for _, oid := range oids {
				err = errors.Join(err, tx.Put(oid, []byte(began.String())))
			}
			return err
		})
		switch {
		case err == nil:
			done.times = append(done.times, time.Since(began))
		case ctx.Err() == nil:
			done.fails++
		}
	}
	return done
}

// sendAway sends one request after another to the shard that may be unavailable. If there is a pace, it does not
// wait for the answers.
func (t *awayTrial) sendAway(ctx context.Context, c *clerk.Clerk, random *rand.Rand) {
	var sent sync.WaitGroup
	defer sent.Wait()
	for next := time.Now(); pauseUntil(ctx, next); {
		next = time.Now().Add(t.pace)
		away, mixed, kind := t.away[random.IntN(len(t.away))], t.mixed[random.IntN(len(t.mixed))], random.IntN(4)
		request := func() {
			limited, cancel := context.WithTimeout(ctx, awayPatience)
			defer cancel()
			// The result does not matter; the request is there only for its side effects on other requests.
			switch kind {
			case 0:
				_, _ = c.Get(limited, away)
			case 1:
				_ = c.Put(limited, away, []byte(mixed))
			case 2: // it may be in doubt
				_, _ = c.Get(limited, mixed)
			default:
				_ = c.Update(limited, func(tx *clerk.Txn) error { return errors.Join(tx.Put(away, nil), tx.Put(mixed, nil)) })
			}
		}
		if t.pace == 0 {
			request()
		} else {
			sent.Go(request)
		}
	}
}

// pauseUntil returns false if ctx ends first.
func pauseUntil(ctx context.Context, at time.Time) bool {
	timer := time.NewTimer(time.Until(at))
	defer timer.Stop()
	select {
	case <-timer.C:
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}

// awayFault makes the last shard unavailable, and measures the effect on the others.
func (r *run) awayFault() fault {
	shards := r.cluster.Shards()
	away, kept := shards[len(shards)-1], 0.0
	return fault{
		kind: awayKind, name: fmt.Sprintf("all of shard %d stopped for %v, twice", away, r.options.Away), group: away, early: true,
		hurt: func(ctx context.Context, group uint32) (nodes []process.Node, err error) {
			err = r.calmly(ctx, func() (err error) {
				kept, err = r.compareAway(ctx, shards, group)
				return err
			})
			return r.cluster.Nodes(group), err
		},
		mend: func(_ context.Context, nodes []process.Node, done *Fault) error {
			done.Kept = kept
			return r.continueAll(nodes)
		},
	}
}

func (r *run) stopAll(ctx context.Context, nodes []process.Node) error {
	for _, node := range nodes {
		if err := r.cluster.Stop(ctx, node); err != nil {
			return err
		}
	}
	return nil
}

func (r *run) continueAll(nodes []process.Node) error {
	for _, node := range nodes {
		if err := r.cluster.Continue(node); err != nil {
			return err
		}
	}
	return nil
}

// compareAway returns the fraction of their rate that transactions of the other shards keep. It leaves the shard
// stopped.
func (r *run) compareAway(ctx context.Context, shards []uint32, away uint32) (kept float64, err error) {
	trial, nodes := newAwayTrial(r.clerks, shards, away, r.options.spread), r.cluster.Nodes(away)
	fast := trial.run(ctx, awayWarmUp)
	if len(fast.times) == 0 {
		return 0, fmt.Errorf("%w: no transaction in %v with all shards there, %d failed", ErrVoid, awayWarmUp, fast.fails)
	}
	// Use half of the maximum rate: when a shard stops, the others do not get more capacity than before.
	trial.pace = min(2*awayWarmUp*2*time.Duration(len(r.clerks))/time.Duration(len(fast.times)), awayPaceMax)
	var with, without phase
	for n := range awayTimes {
		if n > 0 {
			if err := errors.Join(r.continueAll(nodes), r.awaitWhole(ctx)); err != nil {
				return 0, err
			}
		}
		there := trial.run(ctx, r.options.Away/2)
		if err := r.stopAll(ctx, nodes); err != nil {
			return 0, err
		}
		gone := trial.run(ctx, r.options.Away)
		if ctx.Err() != nil {
			return 0, context.Cause(ctx)
		}
		r.say("Transactions of the other shards: %v with shard %d, %v without it.", &there, away, &gone)
		with.add(there)
		without.add(gone)
	}
	return judgeAway(with, without)
}

// judgeAway compares the phases with and without the shard.
func judgeAway(with, without phase) (kept float64, err error) {
	if len(with.times) < awayCommitsMin {
		return 0, fmt.Errorf("%w: %d transactions with all shards there, need %d", ErrVoid, len(with.times), awayCommitsMin)
	}
	if kept = without.rate() / with.rate(); kept < keptMin {
		return kept, fmt.Errorf("%w: the others kept %.0f %% of their rate, need %.0f %%: %v before, %v then",
			ErrHeldUp, 100*kept, 100*keptMin, &with, &without)
	}
	return kept, nil
}

func (r *run) awaitWhole(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, wholeTimeout)
	defer cancel()
	return r.cluster.AwaitWhole(limited)
}
