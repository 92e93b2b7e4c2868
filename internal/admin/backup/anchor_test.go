package backup

import (
	"context"
	"encoding/json"
	"math"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/admin/backup/order"
	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/parts/lineage"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/internal/verify/model"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// copyShard copies the directory of the only replica of shard 1 while it runs, and returns a function that makes the
// shard return to that copy.
func copyShard(t *testing.T, c *cluster.Cluster) (rollBack func()) {
	directory, copied := c.NodeDirectory(1, 1), tempdir.New(t)
	synctest.Wait()
	require.NoError(t, os.CopyFS(copied, os.DirFS(directory)))
	return func() {
		require.NoError(t, c.Kill(1, 1))
		require.NoError(t, os.RemoveAll(directory))
		require.NoError(t, os.CopyFS(directory, os.DirFS(copied)))
		require.NoError(t, c.Restart(1, 1))
	}
}

// increment asks for an incremental backup, and returns why it has become a full one.
func increment(t *testing.T, c *clerk.Clerk, store Store) (reason error) {
	t.Helper()
	done, err := Run(t.Context(), c, store, Options{Incremental: true, BrokenChain: func(err error) { reason = err }})
	require.NoError(t, err)
	require.Equal(t, reason == nil, done.Incremental)
	return reason
}

func TestIncrementAfterALoss(t *testing.T) {
	forEachBackend(t, small(), func(t *testing.T, source *cluster.Cluster) {
		c, store := clustertest.Clerk(t, source), newMemoryStore()
		put := func(key, value string) { require.NoError(t, c.Put(t.Context(), key, []byte(value))) }
		put("a", "1")
		_, err := Run(t.Context(), c, store, Options{})
		require.NoError(t, err)

		rollBack := copyShard(t, source)
		put("a", "lost before any backup")
		rollBack()
		put("b", "2")
		require.NoError(t, increment(t, c, store))
		require.Equal(t, map[string]string{"a": "1", "b": "2"}, stored(t, store))

		rollBack = copyShard(t, source)
		put("a", "lost")
		require.NoError(t, increment(t, c, store))
		rollBack()
		for range 100 { // the log grows past its former end
			put("b", "3")
		}
		require.ErrorIs(t, increment(t, c, store), ErrRolledBack)
		require.Equal(t, map[string]string{"a": "1", "b": "3"}, stored(t, store))
		require.NoError(t, increment(t, c, store))
	})
}

func TestIncrementWithoutVerifyingItsBase(t *testing.T) {
	testutil.SkipUnlessMutants(t)
	clustertest.Run(t, small(), func(t *testing.T, source *cluster.Cluster) {
		c, store, options := clustertest.Clerk(t, source), newMemoryStore(), Options{Incremental: true}
		require.NoError(t, c.Put(t.Context(), "a", []byte("1")))
		rollBack := copyShard(t, source)
		require.NoError(t, c.Put(t.Context(), "a", []byte("lost")))
		_, err := Run(t.Context(), c, store, Options{})
		require.NoError(t, err)
		rollBack()
		omit.Of("backup.RuleVerifyBase").Apply(&options)
		_, err = Run(t.Context(), c, store, options)
		require.NoError(t, err)
		require.Equal(t, map[string]string{"a": "lost"}, stored(t, store))
	})
}

// loseDuringACopy returns options with which shard 1 loses all its keys after a copy has read the first ones.
func loseDuringACopy(t *testing.T, source *cluster.Cluster, c *clerk.Clerk) Options {
	require.NoError(t, c.Put(t.Context(), "a", nil))
	rollBack := sync.OnceFunc(copyShard(t, source))
	newLedger(t, c, 12, partBytes)
	return Options{Rate: 10 * RateMin, Progress: func(Progress) { rollBack() }}
}

func TestLossDuringABackup(t *testing.T) {
	forEachBackend(t, small(), func(t *testing.T, source *cluster.Cluster) {
		c, store := clustertest.Clerk(t, source), newMemoryStore()
		_, err := Run(t.Context(), c, store, loseDuringACopy(t, source, c))
		require.ErrorIs(t, err, ErrRolledBack)
		require.Equal(t, []string{ManifestFile}, names(t, store))
	})
	if omit.Enabled {
		clustertest.Run(t, small(), func(t *testing.T, source *cluster.Cluster) {
			c, store := clustertest.Clerk(t, source), newMemoryStore()
			options := loseDuringACopy(t, source, c)
			omit.Of("backup.RuleVerifyAtEnd").Apply(&options)
			_, err := Run(t.Context(), c, store, options)
			require.NoError(t, err)
			require.Contains(t, stored(t, store), account(0))
			require.NotContains(t, stored(t, store), account(11), "half of a transaction")
		})
	}
}

func TestLossDuringAnExport(t *testing.T) {
	forEachBackend(t, small(), func(t *testing.T, source *cluster.Cluster) {
		c := clustertest.Clerk(t, source)
		_, err := Export(t.Context(), c, clerk.Prefix("account/"), NewDirectory(tempdir.New(t)), loseDuringACopy(t, source, c),
			func(clerk.Object) error { return nil })
		require.ErrorIs(t, err, ErrRolledBack)
	})
}

// The shard loses a write after the watch has fetched it, and before the anchor for it is taken.
func TestWatchRecordsOnlyTheAnchoredHistory(t *testing.T) {
	watched := func(omitted omit.Set) (keys []string) {
		clustertest.Run(t, small(), func(t *testing.T, source *cluster.Cluster) {
			c := clustertest.Clerk(t, source)
			now, err := timestamp(t.Context(), c)
			require.NoError(t, err)
			start, err := firstAnchor(t.Context(), c, now)
			require.NoError(t, err)
			rollBack, lost := copyShard(t, source), false
			require.NoError(t, c.Put(t.Context(), "lost", nil))
			time.Sleep(3 * time.Second) // so that the first response of the watch has the write
			watching := clustertest.ClerkWith(t, source, clerk.Options{DialOptions: []grpc.DialOption{
				model.BeforeRequests(func(request *pb.Request) {
					if request.GetTerms() != nil && !lost {
						lost = true
						rollBack()
					}
				}),
			}})
			options := Options{}
			omitted.Apply(&options)
			tracker := newCopier(watching, clerk.Range{}, order.Since(now, now), start, nil, options).tracker
			tracker.watch(t.Context(), watching, clerk.Range{})
			time.Sleep(time.Second)
			require.NoError(t, c.Put(t.Context(), "kept", nil))
			time.Sleep(5 * time.Second)
			tracker.stop()
			tracker.copy.Begin(math.MaxUint64)
			keys = tracker.copy.Due()
		})
		return keys
	}
	require.Equal(t, []string{"kept"}, watched(""))
	if omit.Enabled {
		require.Contains(t, watched(omit.Of("backup.RuleWatchAgain")), "lost")
	}
}

// An older release ignores the terms when it checks the manifest, and drops them when it writes it.
func TestManifestOfOlderReleases(t *testing.T) {
	clustertest.Run(t, small(), func(t *testing.T, source *cluster.Cluster) {
		c, store := clustertest.Clerk(t, source), NewDirectory(tempdir.New(t))
		_, err := Run(t.Context(), c, store, Options{})
		require.NoError(t, err)
		m, err := ReadManifest(t.Context(), store)
		require.NoError(t, err)
		require.NotEmpty(t, m.Backups[0].Terms)
		sum := m.Sum
		m.Backups[0].Terms, m.Sum = nil, ""
		bare, err := json.Marshal(m)
		require.NoError(t, err)
		require.NotContains(t, string(bare), "terms")
		require.Equal(t, sum, sumOf(bare))

		data, err := m.encode()
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(store.String(), ManifestFile), data, 0o600))
		require.ErrorIs(t, increment(t, c, store), ErrRolledBack)
		require.NoError(t, increment(t, c, store))
	})
}

// Each run returns the whole cluster to one copy and the clock to one time, so views, op-numbers and timestamps repeat.
func TestClusterAndClockReturnToACopy(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	options, copied, store := small(), tempdir.New(t), NewDirectory(tempdir.New(t))
	options.Directory = copied
	clustertest.Run(t, options, func(*testing.T, *cluster.Cluster) {})
	var made []txn.Timestamp
	for i, test := range []struct {
		key   string
		pause time.Duration
	}{{"first", time.Second}, {"same time", time.Second}, {"later", 9 * time.Second}, {"earlier", 4 * time.Second}} {
		options.Directory = tempdir.New(t)
		require.NoError(t, os.CopyFS(options.Directory, os.DirFS(copied)))
		clustertest.Run(t, options, func(t *testing.T, source *cluster.Cluster) {
			c := clustertest.Clerk(t, source)
			require.NoError(t, c.Put(t.Context(), test.key, []byte("1")))
			time.Sleep(time.Until(time.Date(2000, 1, 1, 0, 0, 10, 0, time.UTC).Add(test.pause)))
			done, err := Run(t.Context(), c, store, Options{Incremental: i > 0})
			require.NoError(t, err)
			require.False(t, done.Incremental, test.key)
			require.Equal(t, map[string]string{test.key: "1"}, stored(t, store))
			made = append(made, done.Timestamp)
		})
	}
	m, damage, err := Verify(t.Context(), store, nil)
	require.NoError(t, err)
	require.Empty(t, damage, "no backup has overwritten the files of another")
	require.Less(t, made[3], made[2])
	for at, want := range map[txn.Timestamp]int{made[2]: 2, made[2] + 1: 2, made[3]: 3, math.MaxUint64: 3} {
		chain, err := m.Until(at)
		require.NoError(t, err)
		require.Equal(t, m.Backups[want:want+1], chain)
	}
	pruned, err := Prune(t.Context(), store, PruneOptions{KeepSince: m.Backups[2].Time.Add(-time.Second)})
	require.NoError(t, err)
	require.Equal(t, m.Backups[1:], pruned.Kept, "the last backup is older than the window, but the one before is not")
}

// withTermsResponses returns a clerk for which change modifies every response to a request for terms.
func withTermsResponses(t *testing.T, c *cluster.Cluster, change func(txn.Timestamp, *pb.Response)) *clerk.Clerk {
	intercept := func(
		ctx context.Context, description *grpc.StreamDesc, connection *grpc.ClientConn, method string,
		open grpc.Streamer, options ...grpc.CallOption,
	) (grpc.ClientStream, error) {
		stream, err := open(ctx, description, connection, method, options...)
		return &termsStream{ClientStream: stream, change: change}, err
	}
	dial := []grpc.DialOption{grpc.WithChainStreamInterceptor(intercept)}
	return clustertest.ClerkWith(t, c, clerk.Options{DialOptions: dial})
}

type termsStream struct {
	grpc.ClientStream
	change func(asked txn.Timestamp, r *pb.Response)
	asked  sync.Map // the timestamps of the requests for terms, by id
}

func (s *termsStream) SendMsg(message any) error {
	frame, _ := message.(*pb.SessionRequest)
	for _, request := range frame.GetRequests() {
		if terms := request.GetTerms(); terms != nil {
			s.asked.Store(request.GetId(), txn.Timestamp(terms.GetTimestamp()))
		}
	}
	return s.ClientStream.SendMsg(message)
}

func (s *termsStream) RecvMsg(message any) error {
	err := s.ClientStream.RecvMsg(message)
	frame, _ := message.(*pb.SessionResponse)
	for _, response := range frame.GetResponses() {
		if asked, ok := s.asked.LoadAndDelete(response.GetId()); ok && response.GetTerms().GetResolved() {
			s.change(asked.(txn.Timestamp), response)
		}
	}
	return err
}

// A shard that was migrated from 1.1.0 has no terms for the time before, and neither has a backup of that time.
func TestIncrementAfterUnrecordedHistory(t *testing.T) {
	for name, baseHasTerms := range map[string]bool{"never recorded": false, "forgotten": true} {
		t.Run(name, func(t *testing.T) {
			forEachBackend(t, small(), func(t *testing.T, source *cluster.Cluster) {
				recordedAfter := func(last txn.Timestamp) *clerk.Clerk {
					return withTermsResponses(t, source, func(asked txn.Timestamp, r *pb.Response) {
						if asked <= last {
							r.GetTerms().Ids = []uint64{lineage.Unknown}
						}
					})
				}
				c, store := recordedAfter(math.MaxUint64), newMemoryStore()
				if baseHasTerms {
					c = clustertest.Clerk(t, source)
				}
				require.NoError(t, c.Put(t.Context(), "a", []byte("1")))
				base, err := Run(t.Context(), c, store, Options{})
				require.NoError(t, err)
				require.Equal(t, baseHasTerms, len(base.Terms) > 0)

				c = recordedAfter(base.Timestamp)
				require.NoError(t, c.Put(t.Context(), "b", []byte("2")))
				reason := increment(t, c, store)
				require.ErrorIs(t, reason, ErrRolledBack)
				require.ErrorContains(t, reason, "shard 1 has no record of its history")
				require.Equal(t, map[string]string{"a": "1", "b": "2"}, stored(t, store))
				require.NoError(t, increment(t, c, store))
			})
		})
	}
}

func TestShardThatNeedsAnUpgradeFailsABackup(t *testing.T) {
	forEachBackend(t, small(), func(t *testing.T, source *cluster.Cluster) {
		c := withTermsResponses(t, source, func(_ txn.Timestamp, r *pb.Response) {
			r.Body = &pb.Response_Error{Error: &pb.Error{Code: pb.Code_CODE_VERSION, Message: "an old format"}}
		})
		store, began := newMemoryStore(), time.Now()
		_, err := Run(t.Context(), c, store, Options{})
		require.ErrorIs(t, err, clerk.ErrUpgrade)
		require.ErrorContains(t, err, "shard 1")
		require.Less(t, time.Since(began), stallTimeout)
		require.Subset(t, []string{ManifestFile}, names(t, store))
	})
}
