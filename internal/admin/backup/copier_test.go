package backup

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/admin/backup/order"
	"github.com/viewline/viewline/internal/base/buildinfo"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// forEachBackend runs a test on a cluster of each backend, in virtual time.
func forEachBackend(t *testing.T, options cluster.Options, test func(*testing.T, *cluster.Cluster)) {
	for _, options.Backend = range []string{cluster.BackendVR, cluster.BackendRaft} {
		t.Run(options.Backend, func(t *testing.T) { clustertest.Run(t, options, test) })
	}
}

// shortHistory is a cluster that keeps only the history that a shard at its memory limit guarantees.
func shortHistory() cluster.Options {
	return cluster.Options{
		Shards: 2, Replicas: 1, Coordinators: 1,
		Tuning: cluster.Tuning{VersionHorizonLag: 2 * time.Second, ThresholdLag: time.Second},
	}
}

// ledger writes keys and remembers each commit, so that it knows states that the shards have dropped.
type ledger struct {
	clerk            *clerk.Clerk
	keys, valueBytes int
	random           *rand.Rand

	busy    chan struct{} // full during a commit; a mutex would stop virtual time
	commits []ledgerCommit
}

type ledgerCommit struct {
	at     txn.Timestamp
	values map[string]string // "" deletes
}

// newLedger writes all keys once.
func newLedger(t *testing.T, c *clerk.Clerk, keys, valueBytes int) *ledger {
	l := &ledger{clerk: c, keys: keys, valueBytes: valueBytes, random: rand.New(rand.NewPCG(1, 0)), busy: make(chan struct{}, 1)}
	values := map[string]string{}
	for n := range keys {
		values[account(n)] = "first"
	}
	require.NoError(t, l.commit(t.Context(), values))
	return l
}

func (l *ledger) commit(ctx context.Context, values map[string]string) error {
	l.busy <- struct{}{}
	defer func() { <-l.busy }()
	var committed *clerk.Txn
	err := l.clerk.Update(ctx, func(tx *clerk.Txn) (err error) {
		committed = tx
		for oid, value := range values {
			if value == "" {
				err = tx.Delete(oid)
			} else {
				err = tx.Put(oid, fmt.Appendf(nil, "%-*s", l.valueBytes, value))
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil {
		l.commits = append(l.commits, ledgerCommit{committed.Timestamp(), values})
	}
	return err
}

// change overwrites some random keys, and deletes another.
func (l *ledger) change(ctx context.Context, keys int) error {
	values := map[string]string{account(l.random.IntN(l.keys)): ""}
	for range keys {
		values[account(l.random.IntN(l.keys))] = fmt.Sprint(l.random.Uint32())
	}
	return l.commit(ctx, values)
}

// keepChanging calls change once a second until the test ends.
func (l *ledger) keepChanging(t *testing.T, keys int) {
	everySecond(t, func(ctx context.Context) error { return l.change(ctx, keys) })
}

func everySecond(t *testing.T, write func(context.Context) error) {
	var running sync.WaitGroup
	running.Go(func() {
		for t.Context().Err() == nil {
			assert.NoError(t, write(context.WithoutCancel(t.Context())))
			time.Sleep(time.Second)
		}
	})
	t.Cleanup(running.Wait)
}

func (l *ledger) stateAt(at txn.Timestamp) map[string]string {
	l.busy <- struct{}{}
	defer func() { <-l.busy }()
	state := map[string]string{}
	for _, commit := range l.commits {
		for oid, value := range commit.values {
			switch {
			case commit.at > at:
			case value == "":
				delete(state, oid)
			default:
				state[oid] = value
			}
		}
	}
	return state
}

// stored returns what a restore of the newest backup would write, without the padding of a ledger.
func stored(t *testing.T, store Store) map[string]string {
	t.Helper()
	manifest, err := ReadManifest(t.Context(), store)
	require.NoError(t, err)
	chain, err := manifest.Until(math.MaxUint64)
	require.NoError(t, err)
	x, noProgress, state := newIndex("", indexBytesMax), func(int) {}, map[string]string{}
	defer x.close()
	require.NoError(t, x.build(t.Context(), store, filesOf(chain), noProgress))
	require.NoError(t, x.values(t.Context(), store, filesOf(chain), noProgress, func(object *pb.BackupObject) error {
		state[string(object.GetOid())] = strings.TrimSpace(string(object.GetValue()))
		return nil
	}))
	return state
}

// slowStore takes a fixed time for each file of a backup.
type slowStore struct {
	Store
	perFile time.Duration
}

func (s slowStore) Write(ctx context.Context, name string, data []byte) error {
	if strings.HasSuffix(name, fileSuffix) {
		time.Sleep(s.perFile)
	}
	return s.Store.Write(ctx, name, data)
}

// Each file takes the store longer than the history lasts, so no snapshot survives one. The store takes 64 values in
// 4 seconds.
func TestSlowStoreAndShortHistory(t *testing.T) {
	testutil.SkipUnlessLarge(t)
	const valueBytes, perFile = 8 << 10, 4 * time.Second
	for _, test := range []struct {
		name      string
		perSecond int // changed keys
		options   Options
		wantErr   error
	}{
		{name: "the store is faster", perSecond: 12},
		{name: "the store is slower", perSecond: 32, wantErr: ErrTooSlow},
		{name: "the scan pauses", perSecond: 8, options: Options{scanPeriod: 5 * time.Second}},
		{name: "few keys may be pending", perSecond: 8, options: Options{pendingBytes: 8 << 10}},
		{name: "too many keys are pending", perSecond: 32, options: Options{pendingBytes: 2 << 10}, wantErr: ErrTooSlow},
	} {
		t.Run(test.name, func(t *testing.T) {
			forEachBackend(t, shortHistory(), func(t *testing.T, source *cluster.Cluster) {
				c, store, options := clustertest.Clerk(t, source), newMemoryStore(), test.options
				l := newLedger(t, c, 600, valueBytes)
				l.keepChanging(t, test.perSecond)
				options.fileBytes = 64 * valueBytes
				for _, pause := range []time.Duration{0, 10 * time.Second} {
					time.Sleep(pause)
					began := time.Now()
					done, err := Run(t.Context(), c, slowStore{store, perFile}, options)
					require.ErrorIs(t, err, test.wantErr)
					require.Less(t, time.Since(began), 4*time.Minute)
					if err != nil {
						require.Equal(t, []string{ManifestFile}, names(t, store))
						return
					}
					require.Equal(t, l.stateAt(done.Timestamp), stored(t, store))
					options.Incremental = true
				}
			})
		})
	}
}

// roomyHistory outlasts the long poll of an idle watch, so that no watch is lost.
func roomyHistory() cluster.Options {
	options := shortHistory()
	options.Tuning.VersionHorizonLag = 8 * time.Second
	return options
}

// The store needs 90 seconds for one burst of writes. The lag grows meanwhile, although nothing more is written.
func TestBurstOfWrites(t *testing.T) {
	testutil.SkipUnlessFull(t)
	const valueBytes = 8 << 10
	forEachBackend(t, roomyHistory(), func(t *testing.T, source *cluster.Cluster) {
		c, store := clustertest.Clerk(t, source), newMemoryStore()
		l := newLedger(t, c, 800, valueBytes)
		time.AfterFunc(6*time.Second, func() {
			for batch := range 15 {
				values := map[string]string{}
				for n := range 100 {
					values[fmt.Sprintf("a/%d/%d", batch, n)] = "behind the scan"
				}
				assert.NoError(t, l.commit(t.Context(), values))
				time.Sleep(200 * time.Millisecond)
			}
		})
		done, err := Run(t.Context(), c, slowStore{store, 4 * time.Second}, Options{fileBytes: 64 * valueBytes})
		require.NoError(t, err)
		require.Equal(t, l.stateAt(done.Timestamp), stored(t, store))
	})
}

// A queue of constant length moves through the key space at 20 keys a second. The rate limit allows 11.
func TestQueueAheadOfTheScan(t *testing.T) {
	testutil.SkipUnlessFull(t)
	const length, valueBytes = 600, 8 << 10
	for perFile, want := range map[time.Duration]error{0: nil, 2 * time.Second: ErrTooSlow} {
		forEachBackend(t, roomyHistory(), func(t *testing.T, source *cluster.Cluster) {
			c, store := clustertest.Clerk(t, source), newMemoryStore()
			l, head := newLedger(t, c, length, valueBytes), 0
			everySecond(t, func(ctx context.Context) error {
				values := map[string]string{}
				for range 20 {
					values[account(head)], values[account(head+length)] = "", "item"
					head++
				}
				return l.commit(ctx, values)
			})
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
			defer cancel()
			done, err := Run(ctx, c, slowStore{store, perFile}, Options{Rate: RateMin, fileBytes: 1})
			require.ErrorIs(t, err, want)
			if err == nil {
				require.Equal(t, l.stateAt(done.Timestamp), stored(t, store))
			}
		})
	}
}

func TestShardIsLostDuringABackup(t *testing.T) {
	testutil.SkipUnlessFull(t)
	forEachBackend(t, small(), func(t *testing.T, source *cluster.Cluster) {
		c, store := clustertest.Clerk(t, source), newMemoryStore()
		newLedger(t, c, 12, partBytes)
		kill := sync.OnceFunc(func() { require.NoError(t, source.Kill(1, 1)) })
		ctx, cancel := context.WithTimeout(t.Context(), stallTimeout+time.Minute)
		defer cancel()
		_, err := Run(ctx, c, store, Options{Rate: RateMin, Progress: func(Progress) { kill() }})
		require.ErrorIs(t, err, errStalled)
		require.NoError(t, ctx.Err())
	})
}

// An incremental backup has more changes to read than may be pending, so its watch pauses.
func TestIncrementWithManyChanges(t *testing.T) {
	forEachBackend(t, small(), func(t *testing.T, source *cluster.Cluster) {
		c, store := clustertest.Clerk(t, source), newMemoryStore()
		l := newLedger(t, c, 1000, 10)
		_, err := Run(t.Context(), c, store, Options{})
		require.NoError(t, err)
		for range 10 {
			require.NoError(t, l.change(t.Context(), 100))
		}
		l.keepChanging(t, 5)
		done, err := Run(t.Context(), c, store, Options{Incremental: true, pendingBytes: 4 << 10})
		require.NoError(t, err)
		require.Equal(t, l.stateAt(done.Timestamp), stored(t, store))
	})
}

// A batch of pending keys can exceed the size of a response, if large values follow small ones.
func TestPendingValuesOfMixedSizes(t *testing.T) {
	testutil.SkipUnlessFull(t)
	clustertest.Run(t, small(), func(t *testing.T, source *cluster.Cluster) {
		c, store := clustertest.Clerk(t, source), newMemoryStore()
		_, err := Run(t.Context(), c, store, Options{})
		require.NoError(t, err)
		fill(t, c, 2*twoFiles)
		done, err := Run(t.Context(), c, store, Options{Incremental: true})
		require.NoError(t, err)
		want, _ := stateAt(t, c, done.Timestamp)
		require.Len(t, stored(t, store), len(want))
	})
}

func TestSuspectBackups(t *testing.T) {
	for program, suspect := range map[string]bool{
		"": true, "(devel)": true, "v0.0.0-20261218103000-80e8a3a1b2c3": true, "1.0.0-dev": true, "1.0.0+3b84b0c5a1b2": true,
		"1.0.1": true, "1.3.0+ea3f11d2a1b2": true, "1.4.0-dev": true, "1.4.0-dev+786af984a1b2.dirty": true,
		"1.4.0": false, "1.4.0+c57c087ba1b2.dirty": false, "1.5.0-dev": false, "1.10.0": false, "2.0.0": false,
		buildinfo.Current().String(): false,
	} {
		require.Equal(t, suspect, (&Backup{Program: program}).IsSuspect(), program)
	}
}

// After a lost watch, the scan repeats a range that ends right after a key. That key fills a record here. Releases
// before 1.1.0 cannot restore a backup in which an empty range follows it.
func TestRecordEndsWithTheRepeatedRange(t *testing.T) {
	clustertest.Run(t, small(), func(t *testing.T, source *cluster.Cluster) {
		ctx, c := t.Context(), clustertest.Clerk(t, source)
		began, err := timestamp(ctx, c)
		require.NoError(t, err)
		l := newLedger(t, c, 3, partBytes)
		state := order.New(began)
		state.Scanned(txn.Successor(account(1)))
		state.Lost(l.commits[0].at)

		out := newWriter(newMemoryStore(), began)
		_, err = newCopier(c, clerk.Range{}, state, anchor{}, out, Options{}).run(ctx)
		require.NoError(t, err)
		require.EqualValues(t, 3, out.objects)
		require.NoError(t, each(ctx, out.store, out.files[0], func(p *pb.BackupPart) error {
			return txn.Range{From: string(p.GetFrom()), To: string(p.GetTo())}.Check()
		}))
	})
}

// A key exists until its timestamp of expiry, even within the same millisecond.
func TestExportKeepsAKeyThatIsAboutToExpire(t *testing.T) {
	store := NewDirectory(tempdir.New(t))
	out, p := newWriter(store, 1), covering("")
	p.add("a", pb.BackupState_BACKUP_STATE_PRESENT, nil, 2)
	require.NoError(t, out.write(t.Context(), p))
	require.NoError(t, out.flush(t.Context()))
	var got []string
	require.NoError(t, eachLatestObject(t.Context(), store, out.files, func(o *pb.BackupObject) error {
		got = append(got, string(o.GetOid()))
		return nil
	}))
	require.Equal(t, []string{"a"}, got)
}

// Releases before 1.1.0 could write a record that covers no keys.
func TestEmptyCoveringRecord(t *testing.T) {
	store := newMemoryStore()
	empty := covering("b")
	empty.To = empty.From
	require.NoError(t, addBackup(t.Context(), store, 1, false, puts([]byte("1"), 0, "a", "b"), empty))
	require.Equal(t, map[string]string{"a": "1", "b": "1"}, stored(t, store))
}
