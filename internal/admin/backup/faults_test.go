package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/testing/failcall"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// failingStore makes each operation of a store a call that can fail.
type failingStore struct {
	Store
	in *failcall.Injector
}

func (s failingStore) Write(ctx context.Context, name string, data []byte) error {
	return s.in.Call("write", func() error { return s.Store.Write(ctx, name, data) })
}

func (s failingStore) Replace(ctx context.Context, name string, old, data []byte) error {
	return s.in.Call("replace", func() error { return s.Store.Replace(ctx, name, old, data) }, ErrBusy)
}

func (s failingStore) Read(ctx context.Context, name string, most int64) (data []byte, err error) {
	err = s.in.Call("read file", func() (err error) {
		data, err = s.Store.Read(ctx, name, most)
		return err
	}, fs.ErrNotExist, ErrDamaged)
	return data, err
}

func (s failingStore) List(ctx context.Context) (sizes map[string]int64, err error) {
	err = s.in.Call("list", func() (err error) {
		sizes, err = s.Store.List(ctx)
		return err
	})
	return sizes, err
}

func (s failingStore) Remove(ctx context.Context, name string) error {
	return s.in.Call("remove", func() error { return s.Store.Remove(ctx, name) })
}

// At full size, the sample has every loss of a snapshot, which is the only error after which a backup continues.
func faultOptions() failcall.Options {
	return failcall.Options{
		Runs: testutil.Size(2, 20), Always: testutil.Size("", "snapshot too old"), Timeout: 10 * time.Second,
	}
}

// twoRecords fills a cluster with keys for two records, and returns the options with which a copy pauses between them.
// Some keys change during that pause.
func twoRecords(t *testing.T, c *clerk.Clerk) (*ledger, Options) {
	l, changed := newLedger(t, c, 12, partBytes/8), false
	return l, Options{Rate: 2 * RateMin, scanPeriod: 2 * time.Second, fileBytes: partBytes, Progress: func(Progress) {
		if !changed {
			require.NoError(t, l.commit(t.Context(), map[string]string{account(0): "", account(1): "2", account(11): "2"}))
		}
		changed = true
	}}
}

// requireNewestIsRight checks that a store has no backup, or that its newest one is the state at its timestamp.
func requireNewestIsRight(t *testing.T, l *ledger, store Store) (backups []Backup) {
	t.Helper()
	manifest, err := ReadManifest(t.Context(), store)
	if errors.Is(err, ErrNone) {
		return nil
	}
	require.NoError(t, err)
	require.Equal(t, l.stateAt(manifest.Backups[len(manifest.Backups)-1].Timestamp), stored(t, store))
	return manifest.Backups
}

func TestBackupWithAnErrorAtEveryCall(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	for _, incremental := range []bool{false, true} {
		t.Run(fmt.Sprint("incremental ", incremental), func(t *testing.T) {
			failcall.Run(t, faultOptions(), func(t *testing.T, source *cluster.Cluster, in *failcall.Injector) {
				c, faulty, store := clustertest.Clerk(t, source), in.Clerk(t, source), newMemoryStore()
				l, options := twoRecords(t, c)
				if incremental {
					_, err := Run(t.Context(), c, store, Options{})
					require.NoError(t, errors.Join(err, l.change(t.Context(), 6)))
				}
				options.Incremental = incremental
				began := l.commits[len(l.commits)-1].at
				var done *Backup
				err := in.Do(t, func(ctx context.Context) (err error) {
					done, err = Run(ctx, faulty, failingStore{store, in}, options)
					return err
				})
				backups := requireNewestIsRight(t, l, store)
				require.True(t, !incremental || len(backups) > 0, "the earlier backup remains")
				if err == nil {
					require.Equal(t, done.Timestamp, backups[len(backups)-1].Timestamp)
					require.Greater(t, done.Timestamp, began)
				}
				require.False(t, err != nil && in.Fault() == "snapshot too old", "a backup continues after %v", err)
			})
		})
	}
}

func TestExportWithAnErrorAtEveryCall(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	failcall.Run(t, faultOptions(), func(t *testing.T, source *cluster.Cluster, in *failcall.Injector) {
		faulty, got := in.Clerk(t, source), map[string]string{}
		l, options := twoRecords(t, clustertest.Clerk(t, source))
		var at txn.Timestamp
		err := in.Do(t, func(ctx context.Context) (err error) {
			at, err = Export(ctx, faulty, clerk.Prefix("account/"), NewDirectory(tempdir.New(t)), options, func(o clerk.Object) error {
				return in.Call("emit", func() error {
					require.NotContains(t, got, o.OID)
					got[o.OID] = strings.TrimSpace(string(o.Value))
					return nil
				})
			})
			return err
		})
		if err == nil {
			require.Greater(t, at, l.commits[0].at)
			require.Equal(t, l.stateAt(at), got)
		}
	})
}

// The target has the keys of an interrupted restore. After an error, the restore must succeed when it is repeated.
func TestRestoreWithAnErrorAtEveryCall(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	options := faultOptions()
	options.Cluster.ForRestore = true
	failcall.Run(t, options, func(t *testing.T, c *cluster.Cluster, in *failcall.Injector) {
		store := newMemoryStore()
		require.NoError(t, addBackup(t.Context(), store, 1, false, puts([]byte("1"), 0, "a", "b", "c", "d")))
		require.NoError(t, addBackup(t.Context(), store, 2, true, puts([]byte("2"), 0, "b", "e")))
		into := restoreTarget{c, clustertest.ClerkWith(t, c, clerk.Options{DialOptions: []grpc.DialOption{rpc.AsRestore(), in.DialOption()}})}
		for _, oid := range []string{"a", "left", "over"} {
			require.NoError(t, into.clerk.Put(t.Context(), oid, []byte("old")))
		}
		var done *Restored
		err := in.Do(t, func(ctx context.Context) (err error) {
			done, err = Restore(ctx, into.clerk, failingStore{store, in}, math.MaxUint64, RestoreOptions{
				ResetHistory: func(ctx context.Context, floor txn.Timestamp) error {
					return in.Call("reset history", func() error { return into.options().ResetHistory(ctx, floor) })
				},
			})
			return err
		})
		if err != nil {
			done, err = into.restore(t, store)
			require.NoError(t, err)
		}
		values, err := into.clerk.GetMulti(t.Context(), "a", "b", "c", "d", "e")
		require.NoError(t, err)
		var got []byte
		for _, value := range values {
			got = append(got, value.Bytes...)
		}
		require.Equal(t, "12112", string(got))
		require.Len(t, stateNow(t, into.clerk), len(values))
		require.EqualValues(t, len(values), done.Objects)
	})
}
