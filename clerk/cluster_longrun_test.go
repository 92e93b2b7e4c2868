package clerk_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/memnet"
)

const (
	shortHistory = 2 * time.Second
	// The slow link needs over three times the history for these values.
	longRunKeys, longRunValueBytes, slowLinkBitsPerSecond = 120, 50_000, 7_000_000
)

// longRunStage has a shard with a short history, and a reader on a slow link.
type longRunStage struct {
	*readerStage
	network *memnet.Network
}

func onLongRunStages(t *testing.T, options clerk.Options, rule omit.Set, test func(*longRunStage)) {
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		layout := cluster.Options{Backend: backend, Coordinators: 1, Shards: 1, Replicas: 1}
		layout.Tuning.VersionHorizonLag = shortHistory
		clustertest.Run(t, layout, func(t *testing.T, c *cluster.Cluster) {
			stage := &readerStage{T: t, cluster: c, other: clustertest.Clerk(t, c)}
			s := &longRunStage{stage, c.Network().(*memnet.Network)}
			for i := range longRunKeys {
				require.NoError(t, s.other.Put(t.Context(), longRunKey(i), make([]byte, longRunValueBytes)))
			}
			s.network.SetBandwidth("far", slowLinkBitsPerSecond)
			options.DialOptions = []grpc.DialOption{s.network.DialOption("far")}
			s.reader = clustertest.ClerkWith(t, c, options)
			rule.Apply(s.reader)
			defer s.keepBumping("unrelated")() // the history follows the writes
			test(s)
		})
	}
}

func longRunKey(i int) string { return fmt.Sprintf("photo/%03d", i) }

// longReads are the ways to read all keys of a longRunStage.
func longReads() map[string]func(context.Context, *clerk.Txn) error {
	return map[string]func(context.Context, *clerk.Txn) error{
		"gets": func(ctx context.Context, tx *clerk.Txn) (err error) {
			for i := 0; i < longRunKeys && err == nil; i++ {
				_, err = tx.GetForUpdate(ctx, longRunKey(i))
			}
			return err
		},
		"small scans": func(ctx context.Context, tx *clerk.Txn) (err error) {
			for i := 0; i < longRunKeys && err == nil; i++ {
				err = scanner(ctx, tx, longRunKey(i), clerk.ScanOptions{})()
			}
			return err
		},
		"one scan": func(ctx context.Context, tx *clerk.Txn) (err error) {
			for _, err = range tx.Scan(ctx, clerk.Prefix("photo/"), clerk.ScanOptions{}) {
			}
			return err
		},
	}
}

func TestUndisturbedRunOutlastsTheHistory(t *testing.T) {
	for name, read := range longReads() {
		t.Run(name, func(t *testing.T) {
			onLongRunStages(t, clerk.Options{}, omit.Of("clerk.RuleLongRunIsValidated"), func(s *longRunStage) {
				ctx, cancel := context.WithTimeout(s.Context(), 10*shortHistory) // a run that repeats its reads has no end
				defer cancel()
				runs := 0
				err := s.reader.Update(ctx, func(tx *clerk.Txn) error {
					runs++
					return errors.Join(read(ctx, tx), tx.Put("result", nil))
				})
				_, received := s.network.Carried("far")
				isCheap := received < 2*longRunKeys*longRunValueBytes
				holds := err == nil && runs == 1 && isCheap
				require.Equal(s, !omit.Enabled, holds, "%d runs, %d bytes: %v", runs, received, err)
			})
		})
	}
}

func TestUndisturbedTransactionFromBeginOutlastsTheHistory(t *testing.T) {
	for name, options := range map[string]clerk.Options{"gets": {}, "one scan": {ConsistentReads: true}} {
		onLongRunStages(t, options, "", func(s *longRunStage) {
			tx := s.reader.Begin()
			require.NoError(s, errors.Join(longReads()[name](s.Context(), tx), tx.Put("result", nil)), name)
			_, err := tx.Commit(s.Context())
			require.NoError(s, err, name)
		})
	}
}

// With consistent reads, the second get finds the snapshot expired, and so the shard validates the first.
func TestLongRunSeesOneState(t *testing.T) {
	options := clerk.Options{ConsistentReads: true}
	onLongRunStages(t, options, omit.Of("clerk.RuleValidationKeepsReads"), func(s *longRunStage) {
		tx := s.reader.Begin()
		defer tx.Abort()
		s.number(tx.GetMulti, "a")
		s.bump("a", "b")
		time.Sleep(3 * shortHistory)
		_, err := tx.Get(s.Context(), "b")
		require.Equal(s, !omit.Enabled, errors.Is(err, clerk.ErrAborted), "%v", err)
	})
}
