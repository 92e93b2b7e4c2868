package clerk_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/testutil"
)

const ms = time.Millisecond

// turnScenario shows what some rules are for. play returns the harm to the callers, which is below limit with all
// rules, and above it without any one of these.
type turnScenario struct {
	name  string
	play  func(*turnStage) float64
	limit float64
	rules []omit.Rule
}

func rules(list ...omit.Rule) []omit.Rule { return list }

// playTurnScenarios plays each scenario with drawn settings. The backends alternate, and a full run uses both for each.
func playTurnScenarios(t *testing.T, scenarios []turnScenario) {
	seeds := testutil.Size(1, 4)
	if omit.Enabled {
		seeds = 2
	}
	for index, scenario := range scenarios {
		for seed := range seeds {
			backend := []string{cluster.BackendVR, cluster.BackendRaft}[(index+seed)%2]
			t.Run(fmt.Sprint(scenario.name, "/", backend), func(t *testing.T) {
				harm := func(omitted omit.Set) (harm float64) {
					options := cluster.Options{Coordinators: 1, Replicas: 1, Backend: backend}
					clustertest.Run(t, options, func(t *testing.T, c *cluster.Cluster) {
						s := newTurnStage(t, c, uint64(seed), omitted)
						defer s.running.Wait()
						harm = scenario.play(s)
					})
					t.Logf("harm %.1f", harm)
					return harm
				}
				assert.Less(t, harm(""), scenario.limit)
				for i, rule := range scenario.rules {
					if omit.Enabled {
						assert.Greater(t, harm(omit.Of(rule)), scenario.limit, "without the rule at index %d", i)
					}
				}
			})
		}
	}
}

// turnStage is a cluster of two shards in virtual time. A round trip takes 2 ms.
type turnStage struct {
	t       *testing.T
	cluster *cluster.Cluster
	random  *rand.Rand // for the test's goroutine
	omitted omit.Set
	// The clerk own lacks the omitted rules. The clerk other has all rules, and no estimates at first.
	own, other *clerk.Clerk
	// The keys a and c are on shard 1, and b is on shard 2. All have just been written, so their readers take turns.
	a, b, c string
	running sync.WaitGroup
}

func newTurnStage(t *testing.T, c *cluster.Cluster, seed uint64, omitted omit.Set) *turnStage {
	s := &turnStage{t: t, cluster: c, random: rand.New(rand.NewPCG(seed, 1)), omitted: omitted}
	s.own, s.other = clustertest.Clerk(t, c), clustertest.Clerk(t, c)
	omitted.Apply(s.own)
	s.a, s.b, s.c = onShard(s.own, 1, "a"), onShard(s.own, 2, "b"), onShard(s.own, 1, "c")
	s.connect(s.other)
	s.connect(s.own)
	return s
}

// speculating plays a scenario with Speculative clerks.
func speculating(play func(*turnStage) float64) func(*turnStage) float64 {
	return func(s *turnStage) float64 {
		options := clerk.Options{Concurrency: clerk.Speculative}
		s.own, s.other = clustertest.ClerkWith(s.t, s.cluster, options), clustertest.ClerkWith(s.t, s.cluster, options)
		s.omitted.Apply(s.own)
		s.connect(s.other)
		s.connect(s.own)
		return play(s)
	}
}

// connect makes a clerk connect to both shards and measure its round trip, and writes the keys.
func (s *turnStage) connect(k *clerk.Clerk) {
	require.NoError(s.t, k.View(s.t.Context(), func(snapshot *clerk.Snapshot) error {
		_, err := snapshot.GetMulti(s.t.Context(), s.a, s.b)
		return err
	}))
	s.put(k, s.a, s.b, s.c)
}

// replaceOwn replaces the clerk own by one with another round trip.
func (s *turnStage) replaceOwn(roundTrip time.Duration) {
	network := s.cluster.Network().(*memnet.Network)
	network.Delay("own", roundTrip-2*ms)
	dial := []grpc.DialOption{network.DialOption("own")}
	s.own = clustertest.ClerkWith(s.t, s.cluster, clerk.Options{DialOptions: dial})
	s.omitted.Apply(s.own)
	s.connect(s.own)
}

func (s *turnStage) between(least, most time.Duration) time.Duration {
	return least + time.Duration(s.random.Int64N(int64(most-least)))
}

// put writes new values, one key at a time.
func (s *turnStage) put(k *clerk.Clerk, keys ...string) {
	for _, key := range keys {
		assert.NoError(s.t, k.Put(s.t.Context(), key, uniqueValue()))
	}
}

func uniqueValue() []byte { return fmt.Append(nil, rand.Uint64()) }

// turnCall is a call of Update. Its fields are valid after wait.
type turnCall struct {
	runs int
	took time.Duration
	err  error
	done chan struct{}
}

func (c *turnCall) wait() *turnCall {
	<-c.done
	return c
}

// turnRun is one run of a turnCall. The first has the number 1.
type turnRun struct {
	ctx    context.Context
	tx     *clerk.Txn
	number int
}

// action is a part of a function.
type action func(turnRun) error

// start starts a call whose function consists of some actions. A timeout of 0 means none.
func (s *turnStage) start(k *clerk.Clerk, timeout time.Duration, actions ...action) *turnCall {
	return s.startIn(s.t.Context(), k, timeout, actions...)
}

func (s *turnStage) startIn(ctx context.Context, k *clerk.Clerk, timeout time.Duration, actions ...action) *turnCall {
	call, began, cancel := &turnCall{done: make(chan struct{})}, time.Now(), func() {}
	if timeout > 0 {
		ctx, cancel = context.WithTimeout(ctx, timeout)
	}
	s.running.Go(func() {
		defer close(call.done)
		defer cancel()
		call.err = k.Update(ctx, func(tx *clerk.Txn) error {
			call.runs++
			return inOrder(actions...)(turnRun{ctx, tx, call.runs})
		})
		call.took = time.Since(began)
	})
	return call
}

// startMany starts equal calls at once.
func (s *turnStage) startMany(count int, k *clerk.Clerk, timeout time.Duration, actions ...action) (calls []*turnCall) {
	for range count {
		calls = append(calls, s.start(k, timeout, actions...))
	}
	return calls
}

// commit waits for a call that must commit.
func (s *turnStage) commit(call *turnCall) *turnCall {
	assert.NoError(s.t, call.wait().err)
	return call
}

// teach makes two calls of the clerk own, which is enough to set an estimate.
func (s *turnStage) teach(actions ...action) {
	for range 2 {
		s.commit(s.start(s.own, 0, actions...))
	}
}

// occupy starts calls of the clerk other, which hold a key for about this time together. It returns when they
// are queued.
func (s *turnStage) occupy(key string, total time.Duration) {
	count := int(total/(150*ms)) + 1 // each within the shortest timeout of a reservation
	s.startMany(count, s.other, 0, intend(key), think(total/time.Duration(count)))
	time.Sleep(4 * ms)
}

// rewriteUntil makes a clerk rewrite a key again and again, until a call has ended.
func (s *turnStage) rewriteUntil(call *turnCall, k *clerk.Clerk, key string, pause time.Duration) *turnCall {
	for {
		select {
		case <-call.done:
			return call
		case <-time.After(pause):
			s.start(k, 0, rewrite(key))
		}
	}
}

// delayAt returns how many milliseconds a call of the clerk other takes that rewrites a key.
func (s *turnStage) delayAt(key string) float64 {
	return millis(s.commit(s.start(s.other, 0, rewrite(key))).took)
}

func millis(d time.Duration) float64 { return float64(d) / float64(ms) }

// failedPercent waits for some calls, and returns the share that has failed.
func failedPercent(calls ...*turnCall) float64 {
	return percentOf(calls, func(c *turnCall) bool { return c.err != nil })
}

// retriedPercent waits for some calls, and returns the share that has failed or has needed a second run.
func retriedPercent(calls ...*turnCall) float64 {
	return percentOf(calls, func(c *turnCall) bool { return c.err != nil || c.runs > 1 })
}

func percentOf(calls []*turnCall, counts func(*turnCall) bool) (percent float64) {
	for _, call := range calls {
		if counts(call.wait()) {
			percent += 100 / float64(len(calls))
		}
	}
	return percent
}

func inOrder(actions ...action) action {
	return func(r turnRun) error {
		for _, act := range actions {
			if err := act(r); err != nil {
				return err
			}
		}
		return nil
	}
}

// inRun performs actions only in one run.
func inRun(number int, actions ...action) action {
	return onlyIf(func(run int) bool { return run == number }, actions)
}

func onlyIf(applies func(run int) bool, actions []action) action {
	return func(r turnRun) error {
		if !applies(r.number) {
			return nil
		}
		return inOrder(actions...)(r)
	}
}

func do(f func()) action {
	return func(turnRun) error {
		f()
		return nil
	}
}

func think(d time.Duration) action { return do(func() { time.Sleep(d) }) }

// work is think for a function that ends with its context.
func work(d time.Duration) action {
	return func(r turnRun) error { return env.Sleep(r.ctx, env.Machine(), d) }
}

func read(keys ...string) action {
	return func(r turnRun) error {
		_, err := r.tx.GetMulti(r.ctx, keys...)
		return err
	}
}

func write(keys ...string) action {
	return func(r turnRun) (err error) {
		for _, key := range keys {
			err = errors.Join(err, r.tx.Put(key, uniqueValue()))
		}
		return err
	}
}

// rewrite reads keys in one round, and writes them.
func rewrite(keys ...string) action { return inOrder(read(keys...), write(keys...)) }

// intend is rewrite with a write intent.
func intend(key string) action {
	return func(r turnRun) error {
		_, err := r.tx.GetMultiForUpdate(r.ctx, key)
		return errors.Join(err, write(key)(r))
	}
}
