package clustertest_test

import (
	"fmt"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/tempdir"
)

// embedded stands for the store of cluster.Open. Unlike a cluster, it rests, and its shard fetches timestamps for
// clerks.
const embedded = "embedded"

// openAgain runs the nodes in a directory until the test ends, and returns a function that connects a new clerk.
func openAgain(t *testing.T, kind, directory string) func() *clerk.Clerk {
	network := memnet.New()
	if kind != embedded {
		c := clustertest.Start(t, cluster.Options{
			Directory: directory, Network: network, Backend: kind, Coordinators: 1, Shards: 1, Replicas: 1,
		})
		return func() *clerk.Clerk { return clustertest.Clerk(t, c) }
	}
	store, err := cluster.Open(t.Context(), directory, cluster.OpenOptions{Network: network})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, store.Close()) })
	return func() *clerk.Clerk {
		k, err := clerk.Dial(t.Context(), clerk.Options{
			Coordinators: []string{store.Addr()}, DialOptions: []grpc.DialOption{network.DialOption("")},
		})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, k.Close()) })
		return k
	}
}

// afterClockSteps runs a test on nodes whose clock was set back while they were stopped. Every bubble begins at the
// same time. Timestamps stand still after the small step, and run slowly after the large one.
func afterClockSteps(t *testing.T, test func(t *testing.T, dial func() *clerk.Clerk)) {
	for _, kind := range []string{embedded, cluster.BackendVR, cluster.BackendRaft} {
		for _, step := range []time.Duration{8 * time.Second, time.Hour} {
			t.Run(fmt.Sprint(kind, "/", step), func(t *testing.T) {
				directory := tempdir.New(t)
				synctest.Test(t, func(t *testing.T) {
					time.Sleep(step)
					require.NoError(t, openAgain(t, kind, directory)().Put(t.Context(), "count", []byte("-1")))
				})
				synctest.Test(t, func(t *testing.T) { test(t, openAgain(t, kind, directory)) })
			})
		}
	}
}

func TestViewAgoKeepsItsBoundWhileTimestampsAreAhead(t *testing.T) {
	afterClockSteps(t, func(t *testing.T, dial func() *clerk.Clerk) {
		writer := dial()
		var acknowledged []time.Time
		for i := range 10 {
			require.NoError(t, writer.Put(t.Context(), "count", []byte(strconv.Itoa(i))))
			acknowledged = append(acknowledged, time.Now())
			time.Sleep(time.Second)
			getter := dial()
			_, err := getter.Get(t.Context(), "count")
			require.NoError(t, err)
			for name, reader := range map[string]*clerk.Clerk{"writer": writer, "new": dial(), "after Get": getter} {
				for want, moment := range acknowledged {
					age := time.Since(moment)
					require.NoError(t, reader.ViewAgo(t.Context(), age, func(s *clerk.Snapshot) error {
						value, err := s.Get(t.Context(), "count")
						require.NoError(t, err)
						got, err := strconv.Atoi(string(value))
						require.GreaterOrEqual(t, got, want, "clerk %q with an age of %v", name, age)
						return err
					}))
				}
			}
		}
	})
}

// A key lasts at least for its TTL, and at most a seventh and ten seconds longer. The nodes are idle in between, and a
// read without a timestamp comes first, because it must notice the expiry by itself.
func TestExpiryWhileTimestampsAreAhead(t *testing.T) {
	const ttl = 7 * time.Second
	afterClockSteps(t, func(t *testing.T, dial func() *clerk.Clerk) {
		k := dial()
		_, err := k.Get(t.Context(), "count") // waits until the nodes serve
		require.NoError(t, err)
		began := time.Now()
		require.NoError(t, k.Update(t.Context(), func(tx *clerk.Txn) error { return tx.PutFor("session", nil, ttl) }))
		for _, c := range []struct {
			after time.Duration
			want  error
		}{{ttl - 50*time.Millisecond, nil}, {ttl + ttl/7 + 10*time.Second, clerk.ErrNotFound}} {
			time.Sleep(time.Until(began.Add(c.after)))
			_, err = k.GetLatest(t.Context(), "session")
			require.ErrorIs(t, err, c.want, "GetLatest after %v", c.after)
			_, err = k.Get(t.Context(), "session")
			require.ErrorIs(t, err, c.want, "Get after %v", c.after)
		}
	})
}
