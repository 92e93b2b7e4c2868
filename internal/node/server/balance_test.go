package server

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/parts/plan/balance"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/keys"
	"github.com/viewline/viewline/manage"
	"github.com/viewline/viewline/txn"
)

// weighedStore is a cluster whose keys all have weighedBytes, with their values.
type weighedStore struct {
	*fleet
	admin  *manage.Client
	client *clerk.Clerk
	keys   []string
}

const weighedBytes = 200

func (f *fleet) weighed(count int, key func(int) string) *weighedStore {
	if len(f.nodes) == 0 {
		f.start(1)
		require.NoError(f, f.manager(1).EnableMoves(f.ctx, manage.ChangeOptions{}))
	}
	s := &weighedStore{fleet: f, admin: f.manager(1), client: f.clerk(clerk.Hooks{}, 1)}
	for i := range count {
		s.keys = append(s.keys, key(i))
	}
	for batch := range slices.Chunk(s.keys, 200) {
		require.NoError(f, s.client.Update(f.ctx, func(tx *clerk.Txn) (err error) {
			for _, key := range batch {
				err = cmp.Or(err, tx.Put(key, make([]byte, weighedBytes-len(key))))
			}
			return err
		}))
	}
	time.Sleep(time.Second) // the shards install the writes in the background
	return s
}

func numberedKey(i int) string { return fmt.Sprintf("k%06d", i) }

func (s *weighedStore) balance(options manage.BalanceOptions) *manage.Forecast {
	layout, err := s.admin.Balance(s.ctx, options)
	s.moved(s.admin)(layout, err)
	return layout.Forecast
}

// largestShare returns the fraction of some keys that the shard with the most of them has.
func (s *weighedStore) largestShare(keys []string) (share float64) {
	current, shares := (&site{fleet: s.fleet}).currentMap(), map[uint32]float64{}
	for _, key := range keys {
		shard := uint32(current.Locate(key))
		shares[shard] += 1 / float64(len(keys))
		share = max(share, shares[shard])
	}
	return share
}

func (s *weighedStore) requireEveryKey() {
	var found []string
	require.NoError(s, s.client.View(s.ctx, func(snapshot *clerk.Snapshot) error {
		found = nil
		for object, err := range snapshot.Scan(s.ctx, clerk.Range{}, clerk.ScanOptions{}) {
			if err != nil {
				return err
			}
			found = append(found, object.OID)
		}
		return nil
	}))
	require.Equal(s, slices.Sorted(slices.Values(s.keys)), found)
}

// repeat makes a call every interval, until the function that it returns is called.
func (s *weighedStore) repeat(interval time.Duration, call func(n int) error) (stop func()) {
	ctx, cancel := context.WithCancel(s.ctx)
	var running sync.WaitGroup
	running.Go(func() {
		for n := 0; ctx.Err() == nil && assert.NoError(s, call(n)); n++ {
			time.Sleep(interval)
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

func TestALargeTagGetsAShardOfItsOwn(t *testing.T) {
	onBothBackends(t, provision.StoreLayout{Shards: 5, Placement: "hashtag"}, func(f *fleet) {
		s := f.weighed(29*20, func(i int) string { return fmt.Sprintf("{t%d}%d", max(i/20, 9), i) })
		before := s.largestShare(s.keys)
		planned := s.balance(manage.BalanceOptions{By: manage.Bytes, ChangeOptions: manage.ChangeOptions{DryRun: true}})
		require.InDelta(f, before, s.largestShare(s.keys), 0)
		require.Equal(f, planned, s.balance(manage.BalanceOptions{By: manage.Bytes}))
		require.Equal(f, "tag t9 has 34 % of the data, and cannot be divided", planned.Reason)
		require.Greater(f, before, 0.36)
		require.Less(f, s.largestShare(s.keys), 0.36)
		require.Zero(f, s.balance(manage.BalanceOptions{By: manage.Bytes}).CopyBytes)
		s.requireEveryKey()

		for _, shard := range planned.Shards {
			require.Equal(f, shard.GoalBytes, f.nodes[1].node.localOf(shard.ID).describe().GetCounters()["logical_bytes"])
			if shard.GoalBytes == 200*weighedBytes {
				profile, err := s.admin.Top(f.ctx, shard.ID, nil)
				require.NoError(f, err)
				require.Equal(f, []manage.KeyGroup{{Slot: profile.Largest[0].Slot, Tag: "t9", Bytes: shard.GoalBytes}}, profile.Largest)
				require.Empty(f, profile.Busiest)
			}
		}
	})
}

func fourRanges() provision.StoreLayout {
	return provision.StoreLayout{Shards: 4, Placement: "range", Splits: []string{"x", "y", "z"}}
}

func TestASpilledTableIsSplitWithoutAKey(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	onBothBackends(t, fourRanges(), func(f *fleet) {
		f.history, f.adjust = 5*time.Second, func(o *NodeOptions) { o.test.memoryBudget = 2 << 20 }
		s := f.weighed(6000, func(i int) string { // more than a page
			key, err := keys.Pack("table", "orders", "row", i)
			require.NoError(f, err)
			return key
		})
		time.Sleep(10 * time.Second)
		counters := f.nodes[1].node.localOf(1).describe().GetCounters()
		require.NotZero(f, counters["spilled"])
		require.InEpsilon(f, 6000*weighedBytes, counters["logical_bytes"], 0.05)

		forecast := s.balance(manage.BalanceOptions{By: manage.Bytes})
		require.InEpsilon(f, 4500*weighedBytes, forecast.CopyBytes, 0.02)
		require.Less(f, 4*s.largestShare(s.keys), 1.05)
		require.Zero(f, s.balance(manage.BalanceOptions{By: manage.Bytes}).CopyBytes, "the source's estimate is stale")
		s.requireEveryKey()
	})
}

func TestAHotRangeIsSpreadOverTheShards(t *testing.T) {
	withRaftInFull(t, fourRanges(), func(f *fleet) {
		s := f.weighed(2000, numberedKey)
		s.balance(manage.BalanceOptions{By: manage.Bytes})
		require.Contains(f, s.balance(manage.BalanceOptions{By: manage.Load}).Reason, "too few")

		requests := slices.Concat(s.keys, slices.Repeat(s.keys[700:800], 20))
		random := rand.New(rand.NewPCG(1, 0))
		stop := s.repeat(time.Millisecond, func(int) error {
			_, err := s.client.Get(f.ctx, choose(random, requests...))
			return err
		})
		layout, err := s.admin.Balance(f.ctx, manage.BalanceOptions{By: manage.Load})
		stop()
		f.moved(s.admin)(layout, err)
		require.Less(f, 4*s.largestShare(requests), 1.25)
		require.Less(f, layout.Forecast.CopyBytes, uint64(2000*weighedBytes/4))
	})
}

func TestTheLoadOfAscendingKeysIsNotSplit(t *testing.T) {
	withRaftInFull(t, fourRanges(), func(f *fleet) {
		s := f.weighed(100, numberedKey)
		defer s.repeat(10*time.Millisecond, func(n int) error { return s.client.Put(f.ctx, numberedKey(100+n), nil) })()
		forecast := s.balance(manage.BalanceOptions{By: manage.Load})
		require.Contains(f, forecast.Reason, "100 % of the requests go to the newest keys")
		require.Zero(f, forecast.CopyBytes)
	})
}

func TestAMeasurementChangesNothingIfItIsDisturbed(t *testing.T) {
	withRaftInFull(t, fourRanges(), func(f *fleet) {
		s, none := f.weighed(100, numberedKey), manage.ChangeOptions{}
		during := func(ctx context.Context, disturb func()) error {
			once := sync.OnceFunc(disturb)
			_, err := s.admin.Balance(ctx, manage.BalanceOptions{By: manage.Bytes, Progress: func(string) { once() }})
			return err
		}
		ctx, cancel := context.WithCancel(f.ctx)
		require.ErrorIs(f, during(ctx, cancel), context.Canceled)

		err := during(f.ctx, func() { f.moved(s.admin)(s.admin.Split(f.ctx, "a", 0, none)) })
		require.ErrorIs(f, err, manage.ErrRefused, "the slots have other numbers")
		err = during(f.ctx, func() { f.moved(s.admin)(s.admin.MoveSlots(f.ctx, []int{0}, 2, none)) })
		require.ErrorIs(f, err, manage.ErrRefused, "the shard has other keys")

		err = during(f.ctx, func() { f.network.Pause(f.address(1)) })
		require.ErrorIs(f, err, manage.ErrUnavailable)
		require.ErrorContains(f, err, "cannot measure shard 1")
		f.network.Resume(f.address(1))
		require.InDelta(f, 1, s.largestShare(s.keys), 0.001)

		require.NoError(f, during(f.ctx, func() {
			f.kill(1)
			f.start(1)
		}))
	})
}

func TestTheFirstRefusalNamesTheRealObstacle(t *testing.T) {
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		f.start(1)
		c, none := f.manager(1), manage.ChangeOptions{}
		_, err := c.AddShards(f.ctx, 1, none)
		require.ErrorContains(f, err, "--join")
		_, err = c.Balance(f.ctx, manage.BalanceOptions{By: manage.Bytes, Add: 1})
		require.ErrorContains(f, err, "--join")
		_, err = c.SetPolicy(f.ctx, manage.Policy{Shards: manage.AutoShards}, none)
		require.ErrorContains(f, err, "--join")
		_, err = c.Split(f.ctx, "k", 0, none)
		require.ErrorContains(f, err, "no ranges")
	})
}

// quickAutoShards makes small shards count, and an hour last 30 s.
func quickAutoShards() balance.Tuning {
	return balance.Tuning{MeanBytesMin: 16 << 10, Wait: 5 * time.Second}
}

func (s *site) setShardMode(mode manage.ShardMode) {
	s.must("plan --shards "+string(mode), func(ctx context.Context) error {
		_, err := s.client.SetPolicy(ctx, manage.Policy{Shards: mode}, manage.ChangeOptions{})
		return err
	})
}

func TestAutoShardsFollowTheNodesAndYieldToTheOperator(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onBothBackends(t, provision.StoreLayout{Shards: 2, Placement: "range", Splits: []string{"z"}}, func(f *fleet) {
		f.adjust = func(o *NodeOptions) { o.test.autoShards = quickAutoShards() }
		s, none := newSite(f), manage.ChangeOptions{}
		s.form()
		store := f.weighed(1000, numberedKey)
		s.addNode(nil)
		s.converge()
		time.Sleep(7 * time.Second)
		require.Len(f, s.shards(), 2, "it is off unless chosen")

		s.setShardMode(manage.AutoShards)
		s.until("a step has figures", func(status *manage.Status) bool {
			return slices.ContainsFunc(status.Steps, func(step manage.Step) bool {
				return step.Group == 1 && strings.HasPrefix(step.Detail, "resize from 0.2 MB to")
			})
		})
		f.moved(s.client)(s.client.CancelMoves(f.ctx, none))
		cancelled := store.largestShare(store.keys)
		time.Sleep(10 * time.Second)
		require.Contains(f, f.settle(s.client).ShardsNote, "paused")
		require.InDelta(f, cancelled, store.largestShare(store.keys), 0)
		_, err := s.client.RemoveShards(f.ctx, []uint32{4}, none)
		require.ErrorContains(f, err, "--shards manual")

		nodes := s.running()
		s.lastFault = time.Now().Add(10 * time.Second)
		s.killAll(nodes...) // the next primary continues
		for _, i := range nodes {
			s.boot(i)
		}
		f.settle(s.client)
		s.converge()
		require.Less(f, 4*store.largestShare(store.keys), 1.1)
		for _, node := range f.settle(s.client).Nodes {
			require.InEpsilon(f, 750*weighedBytes, node.Bytes, 0.1)
		}

		s.setShardMode(manage.ManualShards)
		store.balance(manage.BalanceOptions{By: manage.Bytes, Add: 1, Remove: []uint32{1, 2}})
		require.Less(f, 3*store.largestShare(store.keys), 1.1)
		store.requireEveryKey()
	})
}

// TestOperationsWithAutoShards is TestMixedWorkload on a cluster whose nodes come and go, and that adds and balances
// its shards by itself. `make search ONLY=auto-shards` runs many seeds.
func TestOperationsWithAutoShards(t *testing.T) {
	searchBackends(t, nil, func(t *testing.T, backend string, seed uint64) {
		settings := chooseMixedSettings(backend, seed)
		settings.autoShards, settings.copiers, settings.stallMax = true, 1, time.Second
		settings.model.Pause = 400 * time.Millisecond // more nodes and shards take more CPU time
		runMixed(t, settings)
	})
}

// unbalance gives the automatic shards work: it changes the nodes, or moves slots to shard 1.
func (m *mixedSite) unbalance() {
	switch kind := m.random.IntN(5); {
	case len(m.nodes) == 3 || kind == 0:
		m.makeRoom()
		m.addNode(nil)
	case kind == 1:
		m.retire(m.anyHolder(), func() {})
	case kind == 2:
		slots := m.random.Perm(txn.SlotCount)[:txn.SlotCount/2]
		m.must("move half of the slots to shard 1", func(ctx context.Context) error {
			_, err := m.client.MoveSlots(ctx, slots, 1, manage.ChangeOptions{})
			return err
		})
	}
	m.setShardMode(manage.AutoShards)
	m.pass(m.span(0, 6*time.Second))
	if slices.Max(m.survey().owners) > 2 {
		m.workload.Count("data on automatic shards")
	}
}
