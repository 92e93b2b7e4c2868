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

// put writes a key with a timeout, and returns how long that took.
func put(t *testing.T, c *clerk.Clerk, limit time.Duration, oids ...string) (time.Duration, error) {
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

// isolate cuts a shard's primary off from its quorum: it still accepts requests, but commits nothing.
func (w *world) isolate(shard uint32) {
	for r := range replication.ReplicaID(3) {
		w.nets[shard].Isolate(r + 1)
	}
}

// Many more callers than BackgroundMax keep writing to shards 2 and 3, which have no quorum, with and without shard 1.
// Writes to shard 1 alone stay as fast as before. A caller that exceeds the limit for an unreachable shard gets a
// definite error that names the shard.
func TestUnreachableShardDoesNotSlowOthers(t *testing.T) {
	testutil.SkipUnlessFull(t)
	withRaftInFull(t, 3, func(t *testing.T, w *world) {
		w.start()
		defer w.close()
		c := w.clerk(t, "service", func(o *clerk.Options) { o.BackgroundMax = 8 })
		var on [4]string
		for shard := uint32(1); shard <= 3; shard++ {
			on[shard] = keyOn(c, shard, "a")
			_, err := put(t, c, 30*time.Second, on[shard])
			require.NoError(t, err)
		}
		w.isolate(2)
		w.isolate(3)
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		var writing sync.WaitGroup
		var mu sync.Mutex
		crowded := map[uint32]int{}
		for i := range 60 {
			shard := uint32(2 + i%2)
			oids := []string{on[shard], keyOn(c, 1, fmt.Sprint("with", i))}[:1+i/2%2]
			limit := []time.Duration{500 * time.Millisecond, 7 * time.Second}[i/4%2]
			writing.Go(func() {
				for ctx.Err() == nil {
					_, err := put(t, c, limit, oids...)
					if !errors.Is(err, clerk.ErrOverloaded) {
						continue
					}
					require.ErrorIs(t, err, clerk.ErrAborted)
					require.ErrorContains(t, err, fmt.Sprint("are pending at shard ", shard))
					mu.Lock()
					crowded[shard]++
					mu.Unlock()
					time.Sleep(10 * time.Millisecond)
				}
			})
		}
		for range 30 {
			time.Sleep(time.Second)
			took, err := put(t, c, 5*time.Second, on[1])
			require.NoError(t, err)
			require.Less(t, took, 100*time.Millisecond)
		}
		stop()
		writing.Wait()
		require.Positive(t, crowded[2])
		require.Positive(t, crowded[3])
		require.NoError(t, c.Close())
	})
}

// Every connection to shard 2 is refused or hangs. Writes that involve it definitely have no effect, and fail with
// ErrUnavailable, like reads.
func TestWritesToNeverReachedShardFailDefinitely(t *testing.T) {
	withRaftInFull(t, 2, func(t *testing.T, w *world) {
		w.start()
		defer w.close()
		c := w.clerk(t, "service")
		one, two := keyOn(c, 1, "a"), keyOn(c, 2, "b")
		_, err := put(t, c, 30*time.Second, one, two)
		require.NoError(t, err)
		for r := uint32(1); r <= 3; r++ {
			w.nodes[address(2, r)].stop()
		}
		time.Sleep(time.Second)
		for i := range testutil.Size(12, 40) {
			limit := time.Duration(1+97*i) * time.Millisecond
			_, err = put(t, c, limit, []string{two, one}[:1+i%2]...)
			require.ErrorIs(t, err, clerk.ErrAborted, "%v", limit)
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.NotErrorIs(t, err, clerk.ErrOutcomeUnknown)
			if limit > 50*time.Millisecond {
				require.ErrorIs(t, err, clerk.ErrUnavailable, "%v", limit)
				require.ErrorContains(t, err, "shard 2 at ")
			}
		}
		took, err := put(t, c, 5*time.Second, one)
		require.NoError(t, err)
		require.Less(t, took, time.Second, "nothing is left prepared there")
		require.NoError(t, c.Close())
	})
}

// A transaction of shards 1 and 2 stays in doubt because shard 2 has no quorum. Hundreds of callers of one clerk read
// its keys on shard 1, with every kind of read. The same clerk still reads and writes another key of shard 1 as fast as
// before.
func TestInDoubtKeyDoesNotSlowOtherKeys(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	for _, objects := range []int{1, 3} {
		t.Run(fmt.Sprint(objects), func(t *testing.T) {
			withRaftInFull(t, 2, func(t *testing.T, w *world) {
				w.tune = func(o *shardserver.Options) { o.HandBackAfter = time.Hour } // like older releases, whose reads do not time out
				w.start()
				defer w.close()
				c := w.clerk(t, "service")
				quiet, two := keyOn(c, 1, "quiet"), keyOn(c, 2, "b")
				var inDoubt []string
				for i := range objects {
					inDoubt = append(inDoubt, keyOn(c, 1, fmt.Sprint("doubtful", i)))
				}
				_, err := put(t, c, 30*time.Second, append(inDoubt, quiet, two)...)
				require.NoError(t, err)
				w.isolate(2)
				_, err = put(t, c, 500*time.Millisecond, append(inDoubt, two)...)
				require.ErrorIs(t, err, clerk.ErrOutcomeUnknown)

				ctx, stop := context.WithCancel(t.Context())
				defer stop()
				var reading sync.WaitGroup
				for i := range 600 {
					oid := inDoubt[i%objects]
					reading.Go(func() {
						var err error
						switch i / objects % 3 {
						case 0:
							_, err = c.Get(ctx, oid)
						case 1:
							_, err = c.GetLatest(ctx, oid)
						case 2:
							_, err = c.GetMulti(ctx, keyOn(c, 1, fmt.Sprint(i)), oid)
						}
						require.ErrorIs(t, err, context.Canceled)
						require.NotContains(t, err.Error(), "outcome unknown")
					})
				}
				for i := range 60 {
					time.Sleep(time.Duration(i) * 5 * time.Millisecond)
					within, cancel := context.WithTimeout(t.Context(), 5*time.Second)
					began := time.Now()
					_, err := c.Get(within, quiet)
					cancel()
					require.NoError(t, err)
					_, err = put(t, c, 5*time.Second, quiet)
					require.NoError(t, err)
					require.Less(t, time.Since(began), 100*time.Millisecond, "after %d", i)
				}
				stop()
				reading.Wait()
				require.NoError(t, c.Close())
			})
		})
	}
}
