package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/verify/bank"
	"github.com/viewline/viewline/internal/verify/model"
	"github.com/viewline/viewline/internal/verify/registers"
	"github.com/viewline/viewline/internal/verify/workload"
)

const (
	transferTimeout = 10 * time.Second
	// sumPause separates two transactions that sum all accounts.
	sumPause = 200 * time.Millisecond
	// shortTimeout applies to every fifth operation. It is long enough in a healthy cluster, and too short during a fault.
	shortTimeout = 200 * time.Millisecond
)

// The register workload. Its clients share registerKeys keys and switch to new ones every registerPeriod, so that the history of
// each key stays short enough to check.
const (
	registerClients      = 6
	registerTimeout      = 2 * time.Second
	registerPause        = 10 * time.Millisecond
	registerKeys         = 3
	registerPeriod       = 10 * time.Second
	registerCheckTimeout = 4 * time.Minute
)

// The mixed workload. It runs about 400,000 transactions an hour.
const (
	mixedClients    = 8
	mixedTimeout    = 2 * time.Second
	mixedPause      = 50 * time.Millisecond
	mixedCacheBytes = 1 << 20
	// watchRestart is the number of events after which one of the watchers starts a new watch.
	watchRestart = 1000
)

// A crashing clerk runs crashClients concurrent transfers for crashAfter. The next one starts crashPause later.
const (
	crashClients = 8
	crashAfter   = 100 * time.Millisecond
	crashPause   = 200 * time.Millisecond
)

// job is a workload with the options of its clients.
type job struct {
	workload workload.Workload
	options  workload.Options
}

// setUpLoad creates the workloads and starts the watchers, which run until the end of the test.
func (r *run) setUpLoad(ctx context.Context) error {
	var loaded []job
	if r.options.Spill { // first, because loading shortens the history that watchers need
		data := ballast{keys: r.options.Shards * ballastKeysPerShard}
		if err := data.Setup(ctx, r.clerks[0]); err != nil {
			return err
		}
		loaded = []job{{data, workload.Options{Clerks: r.clerks[:1], Timeout: transferTimeout, Pause: ballastPause}}}
	}
	began := time.Now()
	r.ledger = bank.NewLedger(r.options.Accounts)
	r.mixed = model.NewLoad(model.LoadOptions{Seed: r.options.Seed, Prefixes: r.options.boundaryPrefixes()})
	r.registers = registers.New(func(random *rand.Rand) string {
		n := random.IntN(registerKeys)
		return r.options.spreadKey(n*r.options.Accounts/registerKeys, fmt.Sprintf("register/%d/%d", n, time.Since(began)/registerPeriod))
	}, registerCheckTimeout)
	if err := r.dialMixedClerks(ctx); err != nil {
		return err
	}
	for i, options := range []model.WatchOptions{
		{Name: "the local watcher"}, {Name: "the remote watcher"}, {Name: "the restarting watcher", Restart: watchRestart, KeysOnly: true},
	} {
		if err := r.mixed.Watch(ctx, r.mixedClerks[i%len(r.mixedClerks)], options); err != nil {
			return err
		}
	}
	transfers := conflictingLedger{r.ledger, r.optimistic}
	r.jobs = []job{
		{transfers, workload.Options{Clerks: r.clerks, Timeout: transferTimeout, Pause: 4 * r.pause}},
		{r.registers, workload.Options{Clerks: r.clerks, Clients: registerClients, Timeout: registerTimeout, Pause: registerPause}},
		{r.mixed, workload.Options{Clerks: r.mixedClerks, Clients: mixedClients, Timeout: mixedTimeout, Pause: mixedPause}},
	}
	for _, j := range r.jobs {
		if err := j.workload.Setup(ctx, j.options.Clerks[0]); err != nil {
			return err
		}
	}
	r.jobs = append(r.jobs, loaded...)
	return nil
}

// dialMixedClerks connects the clerks of the mixed workload. The second is remote. It and the third have the default
// concurrency control.
func (r *run) dialMixedClerks(ctx context.Context) error {
	for _, configure := range []func(*clerk.Options){
		func(o *clerk.Options) { o.ConsistentReads = true },
		func(o *clerk.Options) { o.DialOptions = r.network.remoteDialOptions() },
		func(o *clerk.Options) { o.CacheBytes = mixedCacheBytes },
		func(o *clerk.Options) { o.Concurrency = clerk.Speculative },
	} {
		options := r.clerkOptions()
		configure(&options)
		c, err := r.mixed.Dial(ctx, options)
		if err != nil {
			return err
		}
		r.mixedClerks = append(r.mixedClerks, c)
	}
	return nil
}

// startLoad starts the clients of all workloads. They run until stopLoad is called or ctx ends.
func (r *run) startLoad(ctx context.Context) {
	r.driver = workload.NewDriver(ctx)
	for _, j := range r.jobs {
		r.loadSeeds++
		j.options.Seed, j.options.ShortTimeout = r.options.Seed+r.loadSeeds, shortTimeout
		r.driver.Start(j.workload.Step, j.options)
	}
	sums := workload.Options{Clerks: r.clerks, Clients: 2, Timeout: transferTimeout, Pause: sumPause}
	r.driver.Start(r.ledger.SumAndAbort, sums)
	own := []*clerk.Clerk{r.checker.clerk}
	r.driver.Start(r.checker.step, workload.Options{Clerks: own, Clients: len(r.checker.counters) * (1 + readersPerKey), Pause: r.pause, CancelOnStop: true})
	r.driver.Start(r.crashClerk, workload.Options{Clerks: own, Seed: r.options.Seed + r.loadSeeds, Pause: max(crashPause, 50*r.pause), CancelOnStop: true})
	if r.options.Moves {
		r.driver.Start(r.moveSlots, workload.Options{Clerks: own, Seed: r.options.Seed + r.loadSeeds, Pause: movePause, CancelOnStop: true})
	}
}

// stopLoad stops the clients and waits for their operations in flight. It adds their errors to r.loadErr.
func (r *run) stopLoad() { r.loadErr = errors.Join(r.loadErr, r.driver.Finish()) }

// withoutLoad stops the load, waits for its moves, calls do, and starts the load again.
func (r *run) withoutLoad(ctx context.Context, do func() error) error {
	r.stopLoad()
	defer r.startLoad(ctx)
	if err := r.awaitMoves(ctx); err != nil {
		return err
	}
	return do()
}

// crashClerk dials a clerk and closes it with transfers in flight. The shards must resolve the transactions that it leaves prepared.
func (r *run) crashClerk(ctx context.Context, client *workload.Client) error {
	options := r.clerkOptions()
	options.DrainTimeout, options.Hooks = time.Nanosecond, r.hooks()
	c, err := clerk.Dial(ctx, options)
	if err != nil {
		return fmt.Errorf("chaos: dial a clerk to crash: %w", err)
	}
	driver := workload.NewDriver(ctx)
	driver.Start(r.ledger.Step, workload.Options{Clerks: []*clerk.Clerk{c}, Clients: crashClients, Seed: client.Random.Uint64(), Timeout: transferTimeout})
	err = env.Sleep(ctx, env.Machine(), crashAfter)
	driver.Stop()
	return errors.Join(err, c.Close(), driver.Finish())
}

// unqueuedEvery is the interval, in steps, at which a client's transfer uses plain OCC.
const unqueuedEvery = 8

// conflictingLedger lets some transfers bypass the wait queues. On one shard, those prevent nearly all conflicts, so a
// run would hardly test validation, and be void.
type conflictingLedger struct {
	*bank.Ledger
	optimistic *clerk.Clerk
}

// Step implements workload.Workload.
func (l conflictingLedger) Step(ctx context.Context, client *workload.Client) error {
	if client.Steps%unqueuedEvery == 0 {
		unqueued := *client
		unqueued.Clerk = l.optimistic
		client = &unqueued
	}
	return l.Ledger.Step(ctx, client)
}
