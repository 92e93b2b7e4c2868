package servers_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/shardserver"
)

// Shard 3 has no quorum for a while, and many callers keep running transactions of shards 1 and 3. Shard 1 has a low
// limit on prepared transactions. Another clerk writes to shards 1 and 2 as before, and after shard 3 recovers, all
// blocked transactions finish.
func TestOutageIsConfinedToItsShard(t *testing.T) {
	testutil.SkipUnlessFull(t)
	withRaftInFull(t, 3, func(t *testing.T, w *world) {
		w.tune = func(o *shardserver.Options) { o.PreparedMax, o.TerminationsMax = 64, 8 }
		w.start()
		defer w.close()
		waits, well := w.clerk(t, "waits"), w.clerk(t, "well")
		defer func() { require.NoError(t, errors.Join(waits.Close(), well.Close())) }()
		write := func(c *clerk.Clerk, limit time.Duration, oids ...string) (time.Duration, error) {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			began := time.Now()
			err := c.Update(ctx, func(tx *clerk.Txn) (err error) {
				for _, oid := range oids {
					err = errors.Join(err, tx.Put(oid, []byte("x")))
				}
				return err
			})
			return time.Since(began), err
		}
		one, two, three := keyOn(well, 1, "one"), keyOn(well, 2, "two"), keyOn(well, 3, "three")
		for _, c := range []*clerk.Clerk{waits, well} {
			_, err := write(c, 30*time.Second, one, two, three)
			require.NoError(t, err)
		}
		for r := range replication.ReplicaID(3) {
			w.nets[3].Isolate(r + 1)
		}
		var waiting sync.WaitGroup
		failed := make(chan error, 100)
		for i := range 100 {
			waiting.Go(func() {
				if _, err := write(waits, 2*time.Minute, keyOn(waits, 1, fmt.Sprint("a", i)), keyOn(waits, 3, fmt.Sprint("b", i))); err != nil {
					failed <- err
				}
			})
		}
		slowest := time.Duration(0)
		for range 40 {
			took, err := write(well, 10*time.Second, one, two)
			require.NoError(t, err)
			slowest = max(slowest, took)
			time.Sleep(200 * time.Millisecond)
		}
		t.Logf("the slowest transaction of healthy shards: %v", slowest)
		require.Less(t, slowest, 200*time.Millisecond)
		w.nets[3].Heal()
		back := time.Now()
		waiting.Wait()
		t.Logf("the blocked transactions finished after %v", time.Since(back))
		require.Less(t, time.Since(back), 20*time.Second)
		require.Empty(t, failed)
	})
}
