package clerk_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// watchSlowUplink is a connection that sends 10 Mbit/s.
type watchSlowUplink struct{ net.Conn }

func (u watchSlowUplink) Write(data []byte) (int, error) {
	time.Sleep(time.Duration(len(data)) * 800 * time.Nanosecond)
	return u.Conn.Write(data)
}

// watchEvery calls a function in the background until the test ends.
func watchEvery(t *testing.T, pause time.Duration, call func(context.Context)) {
	var running sync.WaitGroup
	running.Go(func() {
		for ; t.Context().Err() == nil; time.Sleep(pause) {
			call(t.Context())
		}
	})
	t.Cleanup(running.Wait)
}

// TestMarksDoNotStarveASlowCommit: 3 MiB take 2.5 seconds to reach one of the transaction's shards. A timestamp that
// the shards assign is as old by then, because the other shard requests it immediately.
func TestMarksDoNotStarveASlowCommit(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for name, test := range map[string]struct {
		attempts int
		beside   func(t *testing.T, k *clerk.Clerk, key string)
	}{
		"alone":      {2, func(*testing.T, *clerk.Clerk, string) {}},
		"idle watch": {3, func(t *testing.T, k *clerk.Clerk, key string) { watchInBackground(t, k, clerk.Key(key)) }},
		"watch and writes": {3, func(t *testing.T, k *clerk.Clerk, key string) {
			watchInBackground(t, k, clerk.Key(key))
			other := watchKeyOn(k, 2, "other")
			watchEvery(t, 100*time.Millisecond, func(ctx context.Context) { _ = k.Put(ctx, other, nil) })
		}},
		"ViewAgo": {3, func(t *testing.T, k *clerk.Clerk, key string) {
			watchEvery(t, 100*time.Millisecond, func(ctx context.Context) { _, _ = watchGetAgo(ctx, k, time.Second, key) })
		}},
	} {
		t.Run(name, func(t *testing.T) {
			watchCluster(t, 2, func(t *testing.T, c *cluster.Cluster) {
				other := clustertest.Clerk(t, c)
				test.beside(t, other, watchKeyOn(other, 2, "unrelated"))
				writer := clustertest.ClerkWith(t, c, clerk.Options{DialOptions: []grpc.DialOption{
					grpc.WithContextDialer(func(ctx context.Context, to string) (net.Conn, error) {
						conn, err := c.Network().Dial(ctx, "", to)
						return watchSlowUplink{conn}, err
					}),
				}})
				ctx, small := watchContext(t, time.Duration(test.attempts)*2700*time.Millisecond), watchKeyOn(writer, 1, "small")
				require.NoError(t, writer.Update(ctx, func(tx *clerk.Txn) error {
					err := tx.Put(small, nil)
					for i := range 3 {
						err = errors.Join(err, tx.Put(watchKeyOn(writer, 2, fmt.Sprint("large", i)), make([]byte, txn.ValueBytesMax)))
					}
					return err
				}))
			})
		})
	}
}

// watchGetAgo reads and scans a key in a stale snapshot.
func watchGetAgo(ctx context.Context, k *clerk.Clerk, age time.Duration, key string) (value []byte, err error) {
	err = k.ViewAgo(ctx, age, func(s *clerk.Snapshot) error {
		for _, err := range s.Scan(ctx, clerk.Key(key), clerk.ScanOptions{}) {
			if err != nil {
				return err
			}
		}
		value, err = s.Get(ctx, key)
		return err
	})
	return value, err
}

// TestViewAgoOutlastsALostMajority by about the given age, for a clerk that has read before and for a new one. It never
// exceeds its staleness bound, and works again when the majority returns.
func TestViewAgoOutlastsALostMajority(t *testing.T) {
	testutil.SkipUnlessFull(t)
	const age = 5 * time.Second
	for name, test := range map[string]struct {
		backend string
		groups  []uint32
	}{
		"shard": {cluster.BackendVR, []uint32{1}}, "coordinator": {cluster.BackendVR, []uint32{0}}, "both with raft": {cluster.BackendRaft, []uint32{0, 1}},
	} {
		t.Run(name, func(t *testing.T) {
			clustertest.Run(t, cluster.Options{Shards: 1, Backend: test.backend}, func(t *testing.T, c *cluster.Cluster) {
				k, ctx := clustertest.Clerk(t, c), watchContext(t, time.Minute)
				var acknowledged []time.Time
				for i := range 24 {
					require.NoError(t, k.Put(ctx, "a", []byte(strconv.Itoa(i))))
					acknowledged = append(acknowledged, time.Now())
					time.Sleep(250 * time.Millisecond)
				}
				var killed [][2]uint32
				for _, group := range test.groups {
					primary, err := c.Primary(ctx, group)
					require.NoError(t, err)
					killed = append(killed, [2]uint32{group, primary}, [2]uint32{group, primary%3 + 1})
				}
				for _, replica := range killed {
					require.NoError(t, c.Kill(replica[0], replica[1]))
				}
				lost := time.Now()
				for _, after := range []time.Duration{0, time.Second, 2 * time.Second, age - 2200*time.Millisecond} {
					time.Sleep(time.Until(lost.Add(after)))
					for _, reader := range []*clerk.Clerk{k, clustertest.Clerk(t, c)} {
						began := time.Now()
						value, err := watchGetAgo(watchContext(t, time.Second), reader, age, "a")
						require.NoError(t, err, "%v after the loss", began.Sub(lost))
						i, _ := strconv.Atoi(string(value))
						require.WithinRange(t, began.Add(-age), acknowledged[i].Add(-50*time.Millisecond), acknowledged[i+1])
					}
				}
				time.Sleep(time.Until(lost.Add(age + time.Second)))
				_, err := watchGetAgo(watchContext(t, time.Second), k, age, "a")
				require.ErrorIs(t, err, clerk.ErrUnavailable)
				for _, replica := range killed {
					require.NoError(t, c.Restart(replica[0], replica[1]))
				}
				value, err := watchGetAgo(ctx, k, age, "a")
				require.NoError(t, err)
				require.Equal(t, "23", string(value))
			})
		})
	}
}

// An idle clerk has no recent timestamp. It waits for one only until it knows that the coordinator is unreachable.
func TestViewAgoStopsWaitingForAnUnreachableCoordinator(t *testing.T) {
	const age = 10 * time.Second
	clustertest.Run(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1}, func(t *testing.T, c *cluster.Cluster) {
		k := clustertest.Clerk(t, c)
		require.NoError(t, k.Put(t.Context(), "a", []byte("1")))
		time.Sleep(2 * age)
		require.NoError(t, c.Kill(cluster.CoordinatorGroup, 1))
		view := func() time.Duration {
			began := time.Now()
			value, err := watchGetAgo(watchContext(t, time.Minute), k, age, "a")
			require.NoError(t, err)
			require.Equal(t, "1", string(value))
			return time.Since(began)
		}
		require.Greater(t, view(), 50*time.Millisecond)
		time.Sleep(age / 2)
		require.Less(t, view(), 50*time.Millisecond)
	})
}
