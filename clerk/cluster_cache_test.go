package clerk_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
)

// testCache: one clerk has a cache, which the other clerk's writes keep making stale. Both increment a counter and
// transfer money between accounts on two shards. No step is lost and the total is constant, also as seen by an Update
// that only reads.
func testCache(t *testing.T, c *cluster.Cluster) {
	const accounts, steps = 6, 40
	cached, other := clustertest.ClerkWith(t, c, clerk.Options{CacheBytes: 1500}), clustertest.Clerk(t, c)
	var names []string
	for i := range accounts {
		names = append(names, onShard(cached, uint32(1+i%2), fmt.Sprint("cache/", i)))
		require.NoError(t, cached.Put(within(t), names[i], []byte("100")))
	}
	ctx := within(t)
	var work sync.WaitGroup
	errs := make([]error, 4)
	for caller := range errs {
		connected, random := cached, rand.New(rand.NewPCG(uint64(caller), 1))
		if caller == 0 {
			connected = other
		}
		work.Go(func() {
			for range steps {
				from := random.IntN(accounts)
				to := (from + 1 + random.IntN(accounts-1)) % accounts
				errs[caller] = errors.Join(errs[caller], step(ctx, connected, names[from], names[to]), sumIs(ctx, connected, names, accounts*100))
			}
		})
	}
	work.Wait()
	require.NoError(t, errors.Join(errs...))
	require.NoError(t, sumIs(ctx, other, names, accounts*100))
	count, err := other.Get(ctx, "cache/steps")
	require.NoError(t, err)
	require.Equal(t, strconv.Itoa(len(errs)*steps), string(count))
}

// step transfers money with sequential reads, and increments the counter.
func step(ctx context.Context, c *clerk.Clerk, from, to string) error {
	return c.Update(ctx, func(tx *clerk.Txn) error {
		for oid, change := range map[string]int{from: -1, to: 1} {
			value, err := tx.Get(ctx, oid)
			if err != nil {
				return err
			}
			if err := tx.Put(oid, []byte(strconv.Itoa(number(clerk.Value{Bytes: value})+change))); err != nil {
				return err
			}
		}
		return increment(ctx, tx, "cache/steps")
	})
}

// sumIs checks the total in an Update that writes nothing.
func sumIs(ctx context.Context, c *clerk.Clerk, names []string, want int) error {
	return c.Update(ctx, func(tx *clerk.Txn) error {
		values, err := tx.GetMulti(ctx, names...)
		sum := 0
		for _, value := range values {
			sum += number(value)
		}
		if err == nil && sum != want {
			err = fmt.Errorf("the sum is %d", sum)
		}
		return err
	})
}
