package clerk_test

import (
	"cmp"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
)

// testManyPages scans more keys than fit in a page, in both directions.
func testManyPages(t *testing.T, c *cluster.Cluster) {
	connected := clustertest.Clerk(t, c)
	const count = 30_000
	name := func(i int) string { return fmt.Sprintf("pages/%05d", i) }
	for first := 0; first < count; first += 10_000 {
		require.NoError(t, connected.Update(within(t), func(tx *clerk.Txn) (err error) {
			for i := range 10_000 {
				err = errors.Join(err, tx.Put(name(first+i), []byte("x")))
			}
			return err
		}))
	}
	for _, options := range []clerk.ScanOptions{{}, {Reverse: true}, {KeysOnly: true}, {Limit: count - 1}} {
		seen := 0
		require.NoError(t, connected.View(within(t), func(s *clerk.Snapshot) error {
			for object, err := range s.Scan(within(t), clerk.Prefix("pages/"), options) {
				want := name(seen)
				if options.Reverse {
					want = name(count - 1 - seen)
				}
				if err != nil || object.OID != want {
					return errors.Join(err, fmt.Errorf("%q in the place of %q", object.OID, want))
				}
				seen++
			}
			return nil
		}))
		require.Equal(t, cmp.Or(options.Limit, count), seen)
	}
	err := connected.Update(within(t), func(tx *clerk.Txn) error {
		for _, err := range tx.Scan(within(t), clerk.Prefix("pages/"), clerk.ScanOptions{}) {
			if err != nil {
				return err
			}
		}
		return nil
	})
	require.NoError(t, err)
}

// testQueue: many consumers take the first job of a queue while producers add jobs. Each job is taken once.
func testQueue(t *testing.T, c *cluster.Cluster) {
	connected := clustertest.Clerk(t, c)
	ctx, jobs, taken := within(t), 40, map[string]int{}
	var mu sync.Mutex
	var callers sync.WaitGroup
	for caller := range 4 {
		callers.Go(func() {
			for i := range jobs / 4 {
				require.NoError(t, connected.Put(ctx, fmt.Sprintf("queue/%02d-%d", i, caller), nil))
			}
		})
		callers.Go(func() {
			for n := 0; n < jobs/4; {
				job := ""
				require.NoError(t, connected.Update(ctx, func(tx *clerk.Txn) error {
					job = ""
					for object, err := range tx.Scan(ctx, clerk.Prefix("queue/"), clerk.ScanOptions{Limit: 1, KeysOnly: true}) {
						if err != nil {
							return err
						}
						job = object.OID
						return tx.Delete(job)
					}
					return nil
				}))
				if job != "" {
					n++
					mu.Lock()
					taken[job]++
					mu.Unlock()
				}
			}
		})
	}
	callers.Wait()
	require.Len(t, taken, jobs)
}

// testErrorAfterAScan: the function's error is returned only if its scan was not stale.
func testErrorAfterAScan(t *testing.T, c *cluster.Cluster) {
	connected, empty, runs := clustertest.Clerk(t, c), errors.New("there is none"), 0
	look := func(tx *clerk.Txn) error {
		runs++
		for _, err := range tx.Scan(within(t), clerk.Prefix("error/"), clerk.ScanOptions{}) {
			return err
		}
		if runs == 2 {
			require.NoError(t, connected.Put(within(t), "error/late", nil))
		}
		return empty
	}
	require.ErrorIs(t, connected.Update(within(t), look), empty)
	require.Equal(t, 1, runs)
	require.NoError(t, connected.Update(within(t), look))
	require.Equal(t, 3, runs)
}
