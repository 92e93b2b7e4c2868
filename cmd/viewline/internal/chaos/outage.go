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
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/verify/process"
)

// The fault that makes a whole shard unavailable. It needs three shards, because a transaction on the healthy shards
// may use two.
const (
	outageKind      = "shard-away"
	outageShardsMin = 3
)

const (
	// outagesPerFault is the number of outages. Each one follows a baseline phase with all shards available.
	outagesPerFault = 2
	// keptMin is the fraction of their throughput that the healthy shards must keep.
	keptMin = 0.8
	// outageWarmUp is how long the load runs unthrottled to measure the maximum throughput.
	outageWarmUp = 10 * time.Second
	// outageIntervalMax limits the interval between transactions, so that a slow machine runs enough of them.
	outageIntervalMax = 250 * time.Millisecond
	// outageTimeout is the timeout of a request to the shard that may be unavailable.
	outageTimeout = 500 * time.Millisecond
	// baselineCommitsMin is the number of commits that the baseline phases need for a meaningful rate.
	baselineCommitsMin = 500
	// outageKeys is the number of keys used on each shard.
	outageKeys = 200
)

// outageLoad measures the throughput of the healthy shards, with the same load whether or not another shard is
// available. Each clerk has two clients on the healthy shards. It also sends half as many requests for keys on the
// failing shard, or for keys that are written together with those, whether or not it gets responses.
type outageLoad struct {
	clerks []*clerk.Clerk
	// healthy holds the keys of each healthy shard, and failing those of the shard that is stopped. The linked keys are
	// on healthy shards, and are written together with failing keys.
	healthy         [][]string
	failing, linked []string
	// interval is the time between the starts of a client's transactions; 0 means no throttling.
	interval time.Duration
}

// phase holds the results of the clients on the healthy shards.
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
		return fmt.Sprintf("no commits in %.0f s, %d failed", p.took.Seconds(), p.fails)
	}
	slices.Sort(p.times)
	return fmt.Sprintf("%.0f/s (median %v, p99 %v, %d failed)", p.rate(),
		p.times[len(p.times)/2].Round(100*time.Microsecond), p.times[len(p.times)*99/100].Round(100*time.Microsecond), p.fails)
}

func newOutageLoad(clerks []*clerk.Clerk, shards []uint32, away uint32, name func(n int, name string) string) *outageLoad {
	keysOn := func(shard uint32, stem string) (oids []string) {
		for n := 0; len(oids) < outageKeys; n++ {
			if oid := name(n, fmt.Sprintf("%s/%d", stem, n)); clerks[0].ShardOf(oid) == shard {
				oids = append(oids, oid)
			}
		}
		return oids
	}
	t := &outageLoad{clerks: clerks, failing: keysOn(away, "away")}
	for _, shard := range shards {
		if shard != away {
			t.healthy = append(t.healthy, keysOn(shard, "well"))
			t.linked = append(t.linked, keysOn(shard, "mixed")...)
		}
	}
	return t
}

// run applies the load for this duration.
func (l *outageLoad) run(ctx context.Context, span time.Duration) phase {
	ctx, end := context.WithTimeout(ctx, span)
	defer end()
	phases := make(chan phase, 2*len(l.clerks))
	var sending sync.WaitGroup
	for i, c := range l.clerks {
		for n := range uint64(2) {
			random := rand.New(rand.NewPCG(uint64(i), n))
			go func() { phases <- l.runHealthyClient(ctx, c, random) }()
		}
		random := rand.New(rand.NewPCG(uint64(i), 2))
		sending.Go(func() { l.runFailingClient(ctx, c, random) })
	}
	all := phase{}
	for range cap(phases) {
		all.add(<-phases)
	}
	all.took = span
	sending.Wait()
	return all
}

// runHealthyClient runs transactions in sequence, each on one or two of the healthy shards.
func (l *outageLoad) runHealthyClient(ctx context.Context, c *clerk.Clerk, random *rand.Rand) (done phase) {
	for next := time.Now(); env.Pause(ctx, time.Until(next)); {
		var oids []string
		for _, shard := range random.Perm(len(l.healthy))[:1+random.IntN(2)] {
			oids = append(oids, l.healthy[shard][random.IntN(outageKeys)])
		}
		began := time.Now()
		next = began.Add(l.interval)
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

// runFailingClient sends requests that involve the failing shard. With an interval, it does not wait for the responses.
func (l *outageLoad) runFailingClient(ctx context.Context, c *clerk.Clerk, random *rand.Rand) {
	var sent sync.WaitGroup
	defer sent.Wait()
	for next := time.Now(); env.Pause(ctx, time.Until(next)); {
		next = time.Now().Add(l.interval)
		away, mixed, kind := l.failing[random.IntN(len(l.failing))], l.linked[random.IntN(len(l.linked))], random.IntN(4)
		request := func() {
			limited, cancel := context.WithTimeout(ctx, outageTimeout)
			defer cancel()
			// The result does not matter; the request is there only for its side effects on other requests.
			switch kind {
			case 0:
				_, _ = c.Get(limited, away)
			case 1:
				_ = c.Put(limited, away, []byte(mixed))
			case 2: // the key may be locked by a transaction in doubt
				_, _ = c.Get(limited, mixed)
			default:
				_ = c.Update(limited, func(tx *clerk.Txn) error { return errors.Join(tx.Put(away, nil), tx.Put(mixed, nil)) })
			}
		}
		if l.interval == 0 {
			request()
		} else {
			sent.Go(request)
		}
	}
}

// outageFault stops the last shard and measures the effect on the others.
func (r *run) outageFault() fault {
	shards := r.cluster.Shards()
	away, kept := shards[len(shards)-1], 0.0
	return fault{
		kind: outageKind, name: fmt.Sprintf("all of shard %d stopped for %v, twice", away, r.options.Away), group: away, blocking: true,
		inject: func(ctx context.Context, group uint32) (nodes []process.Node, err error) {
			err = r.withoutLoad(ctx, func() (err error) {
				kept, err = r.measureOutage(ctx, shards, group)
				return err
			})
			return r.cluster.Nodes(group), err
		},
		heal: func(_ context.Context, nodes []process.Node, done *Fault) error {
			done.Kept = kept
			return onEach(nodes, r.cluster.Continue)
		},
	}
}

// measureOutage returns the fraction of their throughput that the other shards keep. It leaves the shard stopped.
func (r *run) measureOutage(ctx context.Context, shards []uint32, away uint32) (kept float64, err error) {
	trial, nodes := newOutageLoad(r.clerks, shards, away, r.options.spreadKey), r.cluster.Nodes(away)
	fast := trial.run(ctx, outageWarmUp)
	if len(fast.times) == 0 {
		return 0, fmt.Errorf("%w: no transaction in %v with all shards available, %d failed", ErrVoid, outageWarmUp, fast.fails)
	}
	// Use half of the maximum rate: when a shard stops, the others do not get more capacity than before.
	trial.interval = min(2*outageWarmUp*2*time.Duration(len(r.clerks))/time.Duration(len(fast.times)), outageIntervalMax)
	var with, without phase
	for n := range outagesPerFault {
		if n > 0 {
			if err := errors.Join(onEach(nodes, r.cluster.Continue), r.awaitHealthy(ctx)); err != nil {
				return 0, err
			}
		}
		there := trial.run(ctx, r.options.Away/2)
		if err := onEach(nodes, func(node process.Node) error { return r.cluster.Stop(ctx, node) }); err != nil {
			return 0, err
		}
		gone := trial.run(ctx, r.options.Away)
		if ctx.Err() != nil {
			return 0, ctxerr.Cause(ctx)
		}
		r.say("Transactions of the other shards: %v with shard %d, %v without it.", &there, away, &gone)
		with.add(there)
		without.add(gone)
	}
	return checkThroughput(with, without)
}

// checkThroughput compares the phases with and without the shard.
func checkThroughput(with, without phase) (kept float64, err error) {
	if len(with.times) < baselineCommitsMin {
		return 0, fmt.Errorf("%w: %d transactions with all shards available, need %d", ErrVoid, len(with.times), baselineCommitsMin)
	}
	if kept = without.rate() / with.rate(); kept < keptMin {
		return kept, fmt.Errorf("%w: the other shards kept %.0f %% of their throughput, need %.0f %%: %v before the outage, %v during it",
			ErrSlowdown, 100*kept, 100*keptMin, &with, &without)
	}
	return kept, nil
}

func (r *run) awaitHealthy(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, healthyTimeout)
	defer cancel()
	return r.cluster.AwaitHealthy(limited)
}
