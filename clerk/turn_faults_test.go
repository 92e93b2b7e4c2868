package clerk_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/manage"
	"github.com/viewline/viewline/txn"
)

// Every caller keeps committing during and after each fault, and the balances match the committed transfers. In the
// quick size, each backend has half of the faults.
func TestTurnsContinueAcrossFaults(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	for seed := range testutil.Size[uint64](2, 8) {
		options := cluster.Options{Coordinators: 1, Backend: []string{cluster.BackendVR, cluster.BackendRaft}[seed%2]}
		t.Run(fmt.Sprint(options.Backend, "/", seed), func(t *testing.T) {
			clustertest.Run(t, options, func(t *testing.T, c *cluster.Cluster) {
				l := startTransferLoad(newTurnStage(t, c, seed, ""))
				faults := []func(){
					func() { l.failPrimary("a killed primary", c.Kill, c.Restart) }, l.moveKey,
					func() { l.failPrimary("a hung primary", c.Pause, c.Resume) }, l.hangClient,
				}
				faults = testutil.Size(faults[2*(seed%2):][:2], faults)
				time.Sleep(l.between(50*ms, 200*ms))
				for _, i := range l.random.Perm(len(faults)) {
					faults[i]()
				}
				l.stopped.Store(true)
				l.running.Wait()
				for i, key := range l.keys {
					value, err := l.other.Get(t.Context(), key)
					require.NoError(t, err)
					assert.Equal(t, fmt.Sprint(l.balances[i].Load()), string(value), key)
				}
			})
		})
	}
}

// transferLoad moves units between four hot keys, whose sum is 0. Each shard begins with two of them.
type transferLoad struct {
	*turnStage
	keys     [4]string
	balances [4]atomic.Int64
	callers  []*transferCaller
	stopped  atomic.Bool
}

// transferCaller repeats one kind of call, so that the progress of other kinds cannot hide its starvation.
type transferCaller struct {
	clerk *clerk.Clerk
	// keys has the indexes of the keys that it reads. Unless it only reads, it transfers from the first to the second.
	keys                       []int
	onlyReads, intent, cancels bool
	keysPerRound               int
	think                      time.Duration
	commits                    atomic.Int64
}

func startTransferLoad(s *turnStage) *transferLoad {
	s.replaceOwn(s.between(2*ms, 6*ms))
	l := &transferLoad{turnStage: s, keys: [4]string{s.a, s.c, s.b, onShard(s.own, 2, "d")}}
	for _, key := range l.keys {
		require.NoError(s.t, s.own.Put(s.t.Context(), key, []byte("0")))
	}
	s.t.Cleanup(s.running.Wait)
	draw := func(count int) []int { return s.random.Perm(len(l.keys))[:count] }
	l.callers = []*transferCaller{
		{keys: []int{0, 1}},
		{keys: []int{1, 0}},
		{keys: []int{2, 3}},
		{keys: []int{3, 0}},
		{keys: draw(3)},
		{keys: draw(2), intent: true},
		{keys: draw(4), onlyReads: true},
		{keys: draw(2), cancels: true},
		{keys: draw(3), cancels: true},
	}
	for i, rank := range s.random.Perm(len(l.callers)) {
		c, random := l.callers[i], rand.New(rand.NewPCG(s.random.Uint64(), 0))
		c.clerk = []*clerk.Clerk{s.own, s.other}[rank%2]
		c.keysPerRound, c.think = 1+s.random.IntN(len(c.keys)), s.between(5*ms, 30*ms)
		s.running.Go(func() {
			for !l.stopped.Load() && s.t.Context().Err() == nil && !s.t.Failed() {
				l.call(c, random)
			}
		})
	}
	return l
}

// call makes one call, and records it if it has committed. A cancellation comes during its waits or its commit.
func (l *transferLoad) call(c *transferCaller, random *rand.Rand) {
	ctx, cancel := context.WithCancel(l.t.Context())
	defer cancel()
	cancelSometimes := func(within time.Duration) {
		if c.cancels && random.IntN(3) == 0 {
			time.AfterFunc(time.Duration(random.Int64N(int64(within))), cancel)
		}
	}
	cancelSometimes(100 * ms)
	var sum int64
	err := c.clerk.Update(ctx, func(tx *clerk.Txn) (err error) {
		sum, err = l.transfer(ctx, tx, c)
		cancelSometimes(4 * ms)
		return err
	})
	assert.True(l.t, err == nil || ctx.Err() != nil, "%v", err)
	committed := err == nil
	if unknown, ok := errors.AsType[*clerk.UnknownError](err); ok && !c.onlyReads {
		outcome, err := c.clerk.Outcome(l.t.Context(), unknown.Attempt)
		assert.NoError(l.t, err)
		committed = outcome.Committed
	}
	switch {
	case !committed:
		return
	case c.onlyReads:
		assert.Zero(l.t, sum)
	default:
		l.balances[c.keys[0]].Add(-1)
		l.balances[c.keys[1]].Add(1)
	}
	c.commits.Add(1)
}

// transfer is one run of a call. It returns the sum of the values that it has read.
func (l *transferLoad) transfer(ctx context.Context, tx *clerk.Txn, c *transferCaller) (sum int64, err error) {
	get := tx.GetMulti
	if c.intent {
		get = tx.GetMultiForUpdate
	}
	var keys []string
	for _, i := range c.keys {
		keys = append(keys, l.keys[i])
	}
	var balances []int64
	for round := range slices.Chunk(keys, c.keysPerRound) {
		values, err := get(ctx, round...)
		if err != nil {
			return 0, err
		}
		for _, value := range values {
			balance, _ := txn.Number(value.Bytes)
			balances, sum = append(balances, balance), sum+balance
		}
	}
	time.Sleep(c.think)
	if c.onlyReads {
		return sum, nil
	}
	from, to := fmt.Append(nil, balances[0]-1), fmt.Append(nil, balances[1]+1)
	return sum, errors.Join(tx.Put(keys[0], from), tx.Put(keys[1], to))
}

// awaitCommits waits until each caller of some clerks has finished its current call and another, unless it cancels.
func (l *transferLoad) awaitCommits(event string, clerks ...*clerk.Clerk) {
	began, before := time.Now(), make([]int64, len(l.callers))
	for i, c := range l.callers {
		before[i] = c.commits.Load()
	}
	for i, c := range l.callers {
		isDone := func() bool { return c.commits.Load() >= before[i]+2 }
		if !c.cancels && slices.Contains(clerks, c.clerk) {
			testutil.Within(l.t, isDone, 8*time.Second-time.Since(began), 20*ms, "caller %d starves after %s", i, event)
		}
	}
	l.t.Logf("%v after %s", time.Since(began), event)
}

func (l *transferLoad) failPrimary(event string, fail, restore func(group, replica uint32) error) {
	shard := 1 + l.random.Uint32N(2)
	primary, err := l.cluster.Primary(within(l.t), shard)
	require.NoError(l.t, err)
	require.NoError(l.t, fail(shard, primary))
	l.awaitCommits(event, l.own, l.other)
	require.NoError(l.t, restore(shard, primary))
	require.NoError(l.t, l.cluster.AwaitHealthy(within(l.t)))
}

func (l *transferLoad) hangClient() {
	network := l.cluster.Network().(*memnet.Network)
	network.Pause("own")
	l.awaitCommits("a hung client", l.other)
	network.Resume("own")
	l.awaitCommits("a resumed client", l.own, l.other)
}

func (l *transferLoad) moveKey() {
	l.move(l.keys[l.random.IntN(len(l.keys))])
	l.awaitCommits("a move", l.own, l.other)
}

// move moves a key to the other shard.
func (s *turnStage) move(key string) { s.moveSlots(3-s.other.ShardOf(key), int(placement.Slot(key))) }

func (s *turnStage) moveSlots(to uint32, slots ...int) {
	ctx, c := within(s.t), s.cluster
	manager, err := manage.Dial(ctx, manage.Options{Coordinators: c.Endpoints(), DialOptions: c.DialOptions()})
	require.NoError(s.t, err)
	defer manager.Close()
	require.NoError(s.t, manager.EnableMoves(ctx, manage.ChangeOptions{}))
	_, err = manager.MoveSlots(ctx, slots, to, manage.ChangeOptions{})
	require.NoError(s.t, err)
	_, err = manager.WaitForMoves(ctx, nil)
	require.NoError(s.t, err)
}
