package clerk_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
)

// readMethod is Txn.Get or Txn.GetForUpdate.
type readMethod func(*clerk.Txn, context.Context, string) ([]byte, error)

// sharedKeyLoad has callers whose transactions all read one key. Half of them increment it, and the others write a key
// of their own, on either shard.
type sharedKeyLoad struct {
	writerRead       readMethod
	pause            time.Duration // between the read and the commit
	writers, readers runCount
}

type runCount struct{ runs, commits atomic.Int64 }

func (c *runCount) perCommit() float64 {
	return float64(c.runs.Load()) / float64(max(c.commits.Load(), 1))
}

func (l *sharedKeyLoad) run(t testing.TB, clerks []*clerk.Clerk, commits int) {
	const callers, hot = 16, "hot"
	require.NoError(t, clerks[0].Put(t.Context(), hot, []byte("0")))
	var started atomic.Int64
	var work sync.WaitGroup
	for caller := range callers {
		c, random := clerks[caller%len(clerks)], rand.New(rand.NewPCG(uint64(caller), 1))
		work.Go(func() {
			time.Sleep(time.Duration(caller) * l.pause / callers) // so that their priorities differ
			for started.Add(1) <= int64(commits) {
				read, written, count := l.writerRead, hot, &l.writers
				if random.IntN(2) == 0 {
					read, written, count = (*clerk.Txn).Get, fmt.Sprint("own/", caller), &l.readers
				}
				assert.NoError(t, c.Update(t.Context(), func(tx *clerk.Txn) error {
					count.runs.Add(1)
					value, err := read(tx, t.Context(), hot)
					if err != nil {
						return err
					}
					time.Sleep(l.pause)
					number, _ := strconv.Atoi(string(value))
					return tx.Put(written, []byte(strconv.Itoa(number+1)))
				}))
				count.commits.Add(1)
			}
		})
	}
	work.Wait()
	value, err := clerks[0].Get(t.Context(), hot)
	require.NoError(t, err)
	require.Equal(t, strconv.FormatInt(l.writers.commits.Load(), 10), string(value))
}

func unreplicated(shards int) cluster.Options {
	return cluster.Options{Coordinators: 1, Shards: shards, Replicas: 1}
}

func TestGetForUpdateAvoidsRetries(t *testing.T) {
	clustertest.Run(t, unreplicated(2), func(t *testing.T, c *cluster.Cluster) {
		load := sharedKeyLoad{writerRead: (*clerk.Txn).GetForUpdate, pause: time.Millisecond}
		load.run(t, []*clerk.Clerk{clustertest.Clerk(t, c)}, 400)
		t.Logf("runs per commit: writers %.2f, readers %.2f", load.writers.perCommit(), load.readers.perCommit())
		require.LessOrEqual(t, load.writers.perCommit(), 1.1)
		require.LessOrEqual(t, load.readers.perCommit(), 1.1)
	})
}

// A write intent reaches the shard although the key is cached, and reserves it although it is cold.
func TestGetForUpdateReservesAnyKey(t *testing.T) {
	clustertest.Run(t, unreplicated(1), func(t *testing.T, c *cluster.Cluster) {
		ctx, cached := t.Context(), clustertest.ClerkWith(t, c, clerk.Options{CacheBytes: 1 << 20})
		require.NoError(t, cached.Put(ctx, "cold", nil))
		time.Sleep(2 * time.Second)
		require.NoError(t, cached.Put(ctx, "other", nil))
		var seen []string
		var mu sync.Mutex
		var work sync.WaitGroup
		for _, letter := range []string{"a", "b"} {
			work.Go(func() {
				assert.NoError(t, cached.Update(ctx, func(tx *clerk.Txn) error {
					values, err := tx.GetMultiForUpdate(ctx, "cold")
					if err != nil {
						return err
					}
					time.Sleep(20 * time.Millisecond)
					mu.Lock()
					defer mu.Unlock()
					seen = append(seen, string(values[0].Bytes))
					return tx.Put("cold", []byte(letter))
				}))
			})
			time.Sleep(10 * time.Millisecond)
		}
		work.Wait()
		require.Equal(t, []string{"", "a"}, seen)
	})
}

// BenchmarkSharedKey reports the runs per commit of a sharedKeyLoad on four clerks.
func BenchmarkSharedKey(b *testing.B) {
	for _, backend := range []string{"vr", "raft"} {
		for _, method := range []struct {
			name string
			read readMethod
		}{{"Get", (*clerk.Txn).Get}, {"GetForUpdate", (*clerk.Txn).GetForUpdate}} {
			b.Run(backend+"/"+method.name, func(b *testing.B) {
				c := clustertest.Start(b, cluster.Options{Coordinators: 1, Shards: 2, Replicas: 3, Backend: backend})
				clerks := make([]*clerk.Clerk, 4)
				for i := range clerks {
					clerks[i] = clustertest.Clerk(b, c)
				}
				load := sharedKeyLoad{writerRead: method.read}
				b.ResetTimer()
				load.run(b, clerks, b.N)
				b.StopTimer()
				b.ReportMetric(load.writers.perCommit(), "runs/writer")
				b.ReportMetric(load.readers.perCommit(), "runs/reader")
			})
		}
	}
}
