package clerk_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// watchCluster runs a test on a cluster without redundancy.
func watchCluster(t *testing.T, shards int, test func(*testing.T, *cluster.Cluster)) {
	t.Helper()
	clustertest.Run(t, cluster.Options{Coordinators: 1, Shards: shards, Replicas: 1}, test)
}

func watchContext(t *testing.T, timeout time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	t.Cleanup(cancel)
	return ctx
}

// watchKeyOn returns a key on a shard.
func watchKeyOn(k *clerk.Clerk, shard uint32, prefix string) string {
	for i := 0; ; i++ {
		if key := fmt.Sprint(prefix, i); k.ShardOf(key) == shard {
			return key
		}
	}
}

// watchPutAll writes the keys in one transaction.
func watchPutAll(ctx context.Context, k *clerk.Clerk, value []byte, keys ...string) error {
	return k.Update(ctx, func(tx *clerk.Txn) (err error) {
		for _, key := range keys {
			err = errors.Join(err, tx.Put(key, value))
		}
		return err
	})
}

// watchStream is a watch from now that runs in the background.
type watchStream struct {
	started chan struct{} // closed at the first progress notification, or at the end
	changes chan clerk.Event
	err     error // set before changes is closed
	cancel  context.CancelFunc
}

func watchInBackground(t *testing.T, k *clerk.Clerk, ranges ...clerk.Range) *watchStream {
	ctx, cancel := context.WithCancel(t.Context())
	s := &watchStream{started: make(chan struct{}), changes: make(chan clerk.Event), cancel: cancel}
	start := sync.OnceFunc(func() { close(s.started) })
	go func() {
		defer start()
		defer close(s.changes)
		for event, err := range k.Watch(ctx, 0, clerk.WatchOptions{Marks: true}, ranges...) {
			if s.err = err; err != nil {
				return
			}
			if start(); event.OID != "" {
				s.changes <- event
			}
		}
	}()
	t.Cleanup(s.stop)
	return s
}

func (s *watchStream) stop() {
	s.cancel()
	for range s.changes {
	}
}

// next requires a change within a timeout.
func (s *watchStream) next(t *testing.T, timeout time.Duration) clerk.Event {
	t.Helper()
	select {
	case event, open := <-s.changes:
		if !open {
			require.NoError(t, s.err)
		}
		return event
	case <-time.After(timeout):
		require.FailNow(t, "no event", "within %v", timeout)
		return clerk.Event{}
	}
}

// TestWatchSeesEveryCommitAfterItsFirstMark, also that of a transaction which got its timestamp before the watch began.
func TestWatchSeesEveryCommitAfterItsFirstMark(t *testing.T) {
	watchCluster(t, 1, func(t *testing.T, c *cluster.Cluster) {
		writer, follower, ctx := clustertest.Clerk(t, c), clustertest.Clerk(t, c), watchContext(t, time.Minute)
		require.NoError(t, writer.Put(ctx, "config", []byte("old")))
		tx := writer.Begin()
		_, err := tx.Get(ctx, "config")
		require.NoError(t, err)
		time.Sleep(5 * time.Millisecond)
		stream := watchInBackground(t, follower, clerk.Key("config"))
		<-stream.started
		require.NoError(t, tx.Put("config", []byte("new")))
		_, err = tx.Commit(ctx)
		require.NoError(t, err)
		require.Equal(t, "new", string(stream.next(t, time.Second).Bytes))
	})
}

// TestWatchFromNowStartsAtTheCall, not at the loop. An empty value is not nil.
func TestWatchFromNowStartsAtTheCall(t *testing.T) {
	watchCluster(t, 1, func(t *testing.T, c *cluster.Cluster) {
		k, ctx := clustertest.Clerk(t, c), watchContext(t, 10*time.Second)
		events := k.Watch(ctx, 0, clerk.WatchOptions{}, clerk.Key("a"))
		require.NoError(t, k.Put(ctx, "a", nil))
		for event, err := range events {
			require.NoError(t, err)
			require.Equal(t, clerk.Value{Present: true, Bytes: []byte{}}, event.Value)
			break
		}
	})
}

// TestWatchKeepsExpiriesOutOfTransactions: timestamps and expiries are whole milliseconds apart, so they often coincide.
func TestWatchKeepsExpiriesOutOfTransactions(t *testing.T) {
	watchCluster(t, 2, func(t *testing.T, c *cluster.Cluster) {
		k, ctx := clustertest.Clerk(t, c), watchContext(t, time.Minute)
		stream := watchInBackground(t, k, clerk.Range{})
		<-stream.started
		const leases, transactions = 100, 5
		require.NoError(t, k.Update(ctx, func(tx *clerk.Txn) (err error) {
			for i := range leases {
				err = errors.Join(err, tx.PutFor(fmt.Sprint("m", i), []byte("v"), time.Duration(1+i)*time.Millisecond))
			}
			return err
		}))
		for range transactions {
			require.NoError(t, watchPutAll(ctx, k, []byte("v"), "a", "z"))
		}
		last, ties := clerk.Event{}, 0
		for range 2*leases + 2*transactions {
			event := stream.next(t, time.Second)
			require.Equal(t, last.OID == "a", event.OID == "z", "%s follows %s", event.OID, last.OID)
			if last.Expired && last.Timestamp == event.Timestamp {
				ties++
			}
			last = event
		}
		require.Positive(t, ties)
	})
}

// TestWatchDeliversATransactionLargerThanAMessage: its arguments are small, and its resulting values exceed txn.MessageBytesMax.
// The primary changes while it is delivered.
func TestWatchDeliversATransactionLargerThanAMessage(t *testing.T) {
	testutil.SkipUnlessFull(t)
	clustertest.Run(t, cluster.Options{Coordinators: 1, Shards: 1}, func(t *testing.T, c *cluster.Cluster) {
		k, ctx := clustertest.Clerk(t, c), watchContext(t, time.Minute)
		value, keys := bytes.Repeat([]byte("v"), txn.ValueBytesMax-1), []string{}
		for i := range txn.MessageBytesMax/txn.ValueBytesMax + 1 {
			keys = append(keys, fmt.Sprintf("log/%02d", i))
			require.NoError(t, k.Put(ctx, keys[i], value))
		}
		stream := watchInBackground(t, k, clerk.Prefix("log/"))
		<-stream.started
		require.NoError(t, k.Update(ctx, func(tx *clerk.Txn) (err error) {
			for _, key := range keys {
				err = errors.Join(err, tx.Append(key, []byte("x")))
			}
			return err
		}))
		for i, key := range keys {
			event := stream.next(t, time.Second)
			require.Equal(t, key, event.OID)
			require.Equal(t, txn.ValueBytesMax, len(event.Bytes))
			require.Equal(t, i == len(keys)-1, event.Mark >= event.Timestamp, "only the last change completes the transaction")
			if i%10 == 5 {
				_, err := c.Transfer(ctx, 1, 0)
				require.NoError(t, err)
			}
		}
	})
}

// TestWatchAcrossFailovers: each change arrives once and in order while primaries are killed and transferred.
func TestWatchAcrossFailovers(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		t.Run(backend, func(t *testing.T) {
			clustertest.Run(t, cluster.Options{Backend: backend}, func(t *testing.T, c *cluster.Cluster) {
				k, ctx := clustertest.Clerk(t, c), watchContext(t, 2*time.Minute)
				keys := []string{watchKeyOn(k, 1, "a"), watchKeyOn(k, 2, "b")}
				stream := watchInBackground(t, k, clerk.Range{})
				<-stream.started
				for round := range 6 {
					group := uint32(round % 3)
					primary, err := c.Primary(ctx, group)
					require.NoError(t, err)
					if round < 3 {
						_, err = c.Transfer(ctx, group, 0)
					} else {
						err = c.Kill(group, primary)
					}
					require.NoError(t, err)
					require.NoError(t, watchPutAll(ctx, k, []byte{byte(round)}, keys...))
					for _, key := range keys {
						event := stream.next(t, 4*time.Second)
						require.Equal(t, key, event.OID)
						require.Equal(t, []byte{byte(round)}, event.Bytes)
					}
				}
			})
		})
	}
}
