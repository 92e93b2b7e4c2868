package server

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/internal/verify/check"
	"github.com/viewline/viewline/internal/verify/recorder"
	"github.com/viewline/viewline/manage"
	"github.com/viewline/viewline/txn"
)

// The first sale lasts through a failover of the shard with the stock, and the second through a move of the stock.
func TestBuyersBuyExactlyTheStock(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	onBothBackends(t, provision.StoreLayout{Shards: 2, Placement: "range", Splits: []string{"m"}}, func(f *fleet) {
		all := f.found(3)
		manager, none := f.manager(all...), manage.ChangeOptions{}
		f.settle(manager)
		require.NoError(f, manager.EnableMoves(f.ctx, none))
		history := recorder.New(recorder.Options{KeepValues: true})
		c := f.clerk(history.Hooks(), all...)
		f.sell(c, func() {
			isPrimary := func(i int) bool { return f.nodes[i].node.localOf(1).describe().GetServing() }
			primary := all[slices.IndexFunc(all, isPrimary)]
			f.kill(primary)
			f.start(primary, all...)
		})
		f.settle(manager)
		f.sell(c, func() {
			_, err := manager.Split(f.ctx, "i", 2, none)
			require.NoError(f, err)
			testutil.Within(f, func() bool { return c.ShardOf("item") == 2 }, time.Minute, time.Millisecond)
		})
		require.NoError(f, check.Strict(history.History()))
	})
}

// sell lets 64 buyers take items with bounded adds until none is left, and calls fault near the end. Half of them
// record their purchases on each shard.
func (f *fleet) sell(c *clerk.Clerk, fault func()) {
	items := testutil.Size[int64](150, 1000)
	orders := []string{"basket", "order"}
	require.NoError(f, c.Update(f.ctx, func(tx *clerk.Txn) error {
		return errors.Join(tx.Add("item", items), tx.Delete(orders[0]), tx.Delete(orders[1]))
	}))
	var begun, bought atomic.Int64
	var buyers sync.WaitGroup
	defer buyers.Wait()
	afterFault, endFault := context.WithCancel(f.ctx)
	defer endFault()
	for buyer := range 64 {
		buyers.Go(func() {
			for {
				time.Sleep(rand.N(300 * time.Millisecond))
				if begun.Add(1) > items-20 { // the sale must outlast the fault
					<-afterFault.Done()
				}
				err := c.Update(f.ctx, func(tx *clerk.Txn) error {
					return errors.Join(tx.AddBounded("item", -1, 0, math.MaxInt64), tx.Add(orders[buyer%2], 1))
				})
				if err != nil {
					assert.ErrorIs(f, err, clerk.ErrBounds)
					return
				}
				bought.Add(1)
			}
		})
	}
	testutil.Within(f, func() bool { return bought.Load() > items-100 }, time.Minute, time.Millisecond)
	fault()
	require.Less(f, bought.Load(), items, "the sale has ended before the fault")
	endFault()
	buyers.Wait()

	require.Equal(f, items, bought.Load())
	values, err := c.GetMulti(f.ctx, "item", orders[0], orders[1])
	require.NoError(f, err)
	number := func(i int) int64 {
		n, _ := txn.Number(values[i].Bytes)
		return n
	}
	require.Equal(f, []int64{0, items}, []int64{number(0), number(1) + number(2)})
}
