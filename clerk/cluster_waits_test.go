package clerk_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/base/omit"
)

// waitingCall is a call of a Txn that needs the shard of a key.
type waitingCall func(ctx context.Context, tx *clerk.Txn, key string) error

func scanOf(ctx context.Context, from clerk.Reader, key string) error {
	for _, err := range from.Scan(ctx, clerk.Prefix(key), clerk.ScanOptions{}) {
		if err != nil {
			return err
		}
	}
	return nil
}

func getOf(ctx context.Context, from clerk.Reader, key string) error {
	_, err := from.GetMulti(ctx, key)
	return err
}

func inTxn(read func(context.Context, clerk.Reader, string) error) waitingCall {
	return func(ctx context.Context, tx *clerk.Txn, key string) error { return read(ctx, tx, key) }
}

func inSnapshot(read func(context.Context, clerk.Reader, string) error) waitingCall {
	return func(ctx context.Context, tx *clerk.Txn, key string) error {
		snapshot, err := tx.Snapshot(ctx)
		if err != nil {
			return err
		}
		return read(ctx, snapshot, key)
	}
}

var waitingCalls = map[string]waitingCall{
	"get": inTxn(getOf), "scan": inTxn(scanOf), "snapshot get": inSnapshot(getOf), "snapshot scan": inSnapshot(scanOf),
	"get for update": func(ctx context.Context, tx *clerk.Txn, key string) error {
		_, err := tx.GetMultiForUpdate(ctx, key)
		return err
	},
	"objects": func(ctx context.Context, tx *clerk.Txn, key string) error {
		_, err := tx.Objects(ctx, key)
		return err
	},
	"delete range": func(ctx context.Context, tx *clerk.Txn, key string) error {
		_, err := tx.DeleteRange(ctx, clerk.Prefix(key))
		return err
	},
}

func TestWaitsEndWithTheContextOfUpdate(t *testing.T) {
	const timeout = 100 * time.Millisecond
	for _, hung := range []uint32{0, 2} {
		t.Run(fmt.Sprint("group ", hung), func(t *testing.T) {
			onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
				s := newReaderStage(t, c)
				key := onShard(s.other, 2, "key")
				defer clustertest.Unreachable(t, c, hung)()
				for _, through := range []*clerk.Clerk{s.reader, s.other} {
					omit.Of("clerk.RuleWaitsEndWithUpdate").Apply(through)
					for name, call := range waitingCalls {
						if hung == 0 && through == s.other && name != "snapshot get" { // it needs no timestamp
							continue
						}
						own, cancelOwn := context.WithTimeout(t.Context(), 3*timeout)
						ctx, cancel := context.WithTimeout(t.Context(), timeout)
						began := time.Now()
						err := through.Update(ctx, func(tx *clerk.Txn) error { return call(own, tx, key) })
						cancel()
						cancelOwn()
						assert.Equal(t, !omit.Enabled, time.Since(began) < timeout+roundTrip, name)
						assert.ErrorIs(t, err, clerk.ErrUnavailable, name)
						assert.ErrorIs(t, err, context.DeadlineExceeded, name)
					}
				}
			})
		})
	}
}

func TestSnapshotOutlastsTheContextOfItsUpdate(t *testing.T) {
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		s := newReaderStage(t, c)
		s.bump("a")
		for _, through := range []*clerk.Clerk{s.reader, s.other} {
			var snapshot *clerk.Snapshot
			ctx, cancel := context.WithCancel(t.Context())
			require.NoError(t, through.Update(ctx, func(tx *clerk.Txn) error {
				snapshot = s.snapshot(tx)
				return nil
			}))
			cancel()
			require.Equal(t, 1, s.number(snapshot.GetMulti, "a"))
		}
	})
}

// The context of Update ends the wait of the first goroutine, which then passes the lock to the others.
func TestErrorOfAReadNamesWhatAnotherReadWaitsFor(t *testing.T) {
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		s := newReaderStage(t, c)
		defer clustertest.Unreachable(t, c, 0)()
		for range 20 {
			ctx, cancel := context.WithTimeout(t.Context(), 10*roundTrip)
			_ = s.other.Update(ctx, func(tx *clerk.Txn) error { // the errors of its calls matter
				call := func(within context.Context, name string) func() {
					return func() { assert.ErrorContains(t, waitingCalls[name](within, tx, "a"), "coordinator", name) }
				}
				staggered(call(ctx, "snapshot get"), call(t.Context(), "get"), call(ctx, "scan"))
				return nil
			})
			cancel()
		}
	})
}
