package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/admin/backup/bulk"
	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

func in(d time.Duration) txn.Timestamp { return txn.TimestampAt(uint64(time.Now().Add(d).UnixMilli())) }

// addBackup appends a backup with these records to a store, without a cluster.
func addBackup(ctx context.Context, store Store, at txn.Timestamp, incremental bool, parts ...*part) error {
	admit := func(found *Manifest) (*Manifest, error) {
		if found == nil {
			found = &Manifest{Format: FormatNewest}
		}
		return found, nil
	}
	add := func(ctx context.Context, m Manifest) ([]Backup, error) {
		w := newWriter(store, at)
		for _, p := range parts {
			if err := errors.Join(w.write(ctx, p), w.flush(ctx)); err != nil {
				w.discard(ctx)
				return nil, err
			}
		}
		b := Backup{Timestamp: at, Time: time.UnixMilli(int64(at.Millis())), Incremental: incremental, Files: w.files}
		b.Program = firstReliable
		return append(m.Backups, b), nil
	}
	return editManifest(ctx, store, edit{admit: admit, change: add})
}

// puts returns a record that gives the keys one value.
func puts(value []byte, expires txn.Timestamp, oids ...string) *part {
	p := &part{BackupPart: &pb.BackupPart{}}
	for _, oid := range oids {
		p.add(oid, pb.BackupState_BACKUP_STATE_PRESENT, value, expires)
	}
	return p
}

// TestRestoreMatchesModel restores random chains, with indexes in memory and on disk. The model follows
// docs/internals/FORMATS.md.
func TestRestoreMatchesModel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		into := target(t, cluster.Options{Replicas: 1, Coordinators: 1})
		for seed := range uint64(30) {
			random, store, model := rand.New(rand.NewPCG(seed, 0)), newMemoryStore(), map[string]*pb.BackupObject{}
			for i := range 4 {
				parts := []*part{randomPart(random, model), randomPart(random, model)}
				require.NoError(t, addBackup(t.Context(), store, txn.Timestamp(i+1), i > 0, parts...))
			}
			want := map[string]string{}
			for oid, object := range model {
				if expires := txn.Timestamp(object.GetExpires()); expires == 0 || expires > in(0) {
					want[oid] = fmt.Sprintf("%q %d", object.GetValue(), expires)
				}
			}
			counted := countingStore{store, map[string]int{}}
			options := RestoreOptions{indexBytes: random.IntN(4) * 8 * entryBytes}
			done, err := Restore(within(t), into.clerk, counted, math.MaxUint64, options)
			require.NoError(t, err, "seed %d", seed)
			for name, reads := range counted.reads {
				require.LessOrEqual(t, reads, 2, name)
			}
			got := map[string]string{}
			require.NoError(t, scan(within(t), into.clerk, clerk.Range{}, false, func(object clerk.Object) error {
				got[object.OID] = fmt.Sprintf("%q %d", object.Value, txn.TimestampAt(object.Expires.Millis()))
				return nil
			}))
			require.Equal(t, want, got, "seed %d", seed)
			require.EqualValues(t, len(want), done.Objects)
		}
	})
}

// countingStore counts the reads of each file.
type countingStore struct {
	Store
	reads map[string]int
}

func (s countingStore) Read(ctx context.Context, name string, most int64) ([]byte, error) {
	s.reads[name]++
	return s.Store.Read(ctx, name, most)
}

// randomPart returns a record, and applies it to the model.
func randomPart(random *rand.Rand, model map[string]*pb.BackupObject) *part {
	first := random.IntN(8)
	end := first + 1 + random.IntN(8)
	p := &part{BackupPart: &pb.BackupPart{}}
	before := maps.Clone(model)
	if random.IntN(2) == 0 {
		p.Covers, p.From, p.To = true, []byte(account(first)), []byte(account(end))
	}
	for n := first; n < end; n++ {
		oid := account(n)
		if p.Covers {
			delete(model, oid)
		}
		switch random.IntN(6) {
		case 0:
		case 1:
			p.add(oid, pb.BackupState_BACKUP_STATE_ABSENT, nil, 0)
			delete(model, oid)
		case 2:
			if p.add(oid, pb.BackupState_BACKUP_STATE_UNCHANGED, nil, 0); before[oid] != nil {
				model[oid] = before[oid]
			}
		default:
			expires := []txn.Timestamp{0, 0, in(-time.Second), in(time.Hour)}[random.IntN(4)]
			p.add(oid, pb.BackupState_BACKUP_STATE_PRESENT, []byte{byte(random.IntN(256))}[:random.IntN(2)], expires)
			model[oid] = p.Objects[len(p.Objects)-1]
		}
	}
	return p
}

// TestRestoreOfExpiredKeys: keys that expire before or during the restore are absent, also while the coordinator's time stands still.
func TestRestoreOfExpiredKeys(t *testing.T) {
	for handovers := range 2 {
		synctest.Test(t, func(t *testing.T) {
			into, store := target(t, cluster.Options{Shards: 1, Replicas: 1}), newMemoryStore()
			parts := []*part{puts(nil, in(-time.Second), "before"), puts(nil, in(10*time.Second), "during"), puts(nil, in(time.Hour), "later")}
			require.NoError(t, addBackup(t.Context(), store, in(-time.Minute), false, parts...))
			options := into.options()
			options.Progress = func(p RestoreProgress) {
				if !p.Writing || p.Files < p.Of { // the keys are queued, and not committed yet
					return
				}
				time.Sleep(11 * time.Second)
				for range handovers {
					_, err := into.Transfer(within(t), 0, 0)
					require.NoError(t, err)
				}
			}
			done, err := Restore(within(t), into.clerk, store, math.MaxUint64, options)
			require.NoError(t, err)
			require.EqualValues(t, 1, done.Objects)
			objects := stateNow(t, into.clerk)
			require.Len(t, objects, 1)
			require.Contains(t, objects, "later")
		})
	}
}

// TestRestoreFindsDifferences changes the cluster between the writes and the comparison.
func TestRestoreFindsDifferences(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		into, store := target(t, small()), newMemoryStore()
		require.NoError(t, addBackup(t.Context(), store, 1, false, puts(make([]byte, bulk.BatchBytes), 0, "a")))
		for name, change := range map[string]func(*clerk.Txn) error{
			"extra":   func(tx *clerk.Txn) error { return tx.Put("b", nil) },
			"missing": func(tx *clerk.Txn) error { return tx.Delete("a") },
			"value":   func(tx *clerk.Txn) error { return tx.Put("a", nil) },
			"expiry":  func(tx *clerk.Txn) error { return tx.PutFor("a", make([]byte, bulk.BatchBytes), time.Hour) },
		} {
			_, err := Restore(within(t), into.clerk, store, 1, RestoreOptions{Progress: func(p RestoreProgress) {
				if p.Writing {
					time.Sleep(time.Second)
					require.NoError(t, into.clerk.Update(within(t), change))
				}
			}})
			require.ErrorIs(t, err, ErrDiffers, name)
		}
	})
}

// TestHistoryBeginsAfterTheRestore: timestamps stay above the backup's, and older positions are refused, after every kind of restart.
func TestHistoryBeginsAfterTheRestore(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	for name, c := range map[string]struct {
		options cluster.Options
		ahead   time.Duration
	}{
		"vr":                {cluster.Options{Shards: 1}, -time.Second},
		"vr, an hour ahead": {cluster.Options{Shards: 1, Witnesses: true}, time.Hour},
		"raft, 5 s ahead":   {cluster.Options{Shards: 1, Backend: cluster.BackendRaft}, 5 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			if c.ahead != time.Hour {
				testutil.SkipUnlessFull(t)
			}
			synctest.Test(t, func(t *testing.T) { testHistoryBegins(t, target(t, c.options), in(c.ahead)) })
		})
	}
}

func testHistoryBegins(t *testing.T, into restoreTarget, saved txn.Timestamp) {
	store, old := newMemoryStore(), []txn.Timestamp{saved}
	require.NoError(t, addBackup(t.Context(), store, saved, false, puts(nil, 0, "job/1")))
	options := into.options()
	options.Progress = func(p RestoreProgress) {
		now, err := timestamp(within(t), into.clerk)
		require.NoError(t, err)
		old = append(old, now)
	}
	_, err := Restore(within(t), into.clerk, store, saved, options)
	require.NoError(t, err)
	into.end(t, into.Groups())
	check := func(when string) {
		c := clustertest.Clerk(t, into.Cluster)
		require.NoError(t, c.Put(within(t), "job/2", nil))
		now, err := timestamp(within(t), c)
		require.NoError(t, err)
		require.Greater(t, now, saved, when)
		read := func(s *clerk.Snapshot) error {
			_, err := s.Get(within(t), "job/1")
			return err
		}
		require.NoError(t, c.ViewAt(within(t), now, read), when)
		err = c.ViewAgo(within(t), time.Minute, read)
		require.ErrorIs(t, err, clerk.ErrSnapshotTooOld, when)
		var limit *txn.LimitError
		require.ErrorAs(t, err, &limit)
		require.Greater(t, limit.Actual, limit.Limit, "the limit is the history that the shard has")
		for _, at := range old {
			require.ErrorIs(t, c.ViewAt(within(t), at, read), clerk.ErrSnapshotTooOld, when)
			var first error
			for _, first = range c.Watch(within(t), at, clerk.WatchOptions{}, clerk.Range{}) {
				break
			}
			require.ErrorIs(t, first, clerk.ErrSnapshotTooOld, when)
		}
	}
	check("at once")
	for _, group := range into.Groups() {
		_, err := into.Transfer(within(t), group.ID, 0)
		require.NoError(t, err)
	}
	check("after a change of the primaries")
	for _, fault := range []func(group, replica uint32) error{into.Kill, into.Restart} {
		for _, group := range into.Groups() {
			for _, member := range group.Members {
				require.NoError(t, fault(group.ID, member.Replica))
			}
		}
	}
	require.NoError(t, into.AwaitHealthy(within(t)))
	check("after a restart")
}

// TestRestoreRefusesAClockThatIsBehind: without ResetHistory, nothing moves the time past the backup.
func TestRestoreRefusesAClockThatIsBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		into, store := target(t, small()), newMemoryStore()
		require.NoError(t, addBackup(t.Context(), store, in(time.Hour), false, puts(nil, 0, "a")))
		_, err := Restore(within(t), into.clerk, store, math.MaxUint64, RestoreOptions{})
		require.ErrorIs(t, err, ErrClock)
		require.Empty(t, stateNow(t, into.clerk))
	})
}

// TestRestoreOfTheLongestTTL also backs up the restored cluster at once, when it has no snapshot of a second ago.
func TestRestoreOfTheLongestTTL(t *testing.T) {
	clustertest.Run(t, small(), func(t *testing.T, source *cluster.Cluster) {
		c, store, into := clustertest.Clerk(t, source), newMemoryStore(), target(t, small())
		require.NoError(t, c.Update(within(t), func(tx *clerk.Txn) error {
			return errors.Join(tx.PutFor("for", nil, math.MaxInt64), tx.PutUntil("until", nil, math.MaxUint64))
		}))
		_, err := Run(within(t), c, store, Options{})
		require.NoError(t, err)
		_, err = into.restore(t, store)
		require.NoError(t, err)
		require.Equal(t, stateNow(t, c), stateNow(t, into.clerk))
		done, err := Run(within(t), into.clerk, newMemoryStore(), Options{})
		require.NoError(t, err)
		require.EqualValues(t, 2, done.Objects)
	})
}
