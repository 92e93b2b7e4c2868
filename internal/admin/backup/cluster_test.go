package backup

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/shardserver"
	"github.com/viewline/viewline/txn"
)

const (
	accounts = 500
	balance  = 100
	// twoFiles is how many of the largest values a backup needs for two files.
	twoFiles = fileBytes/txn.ValueBytesMax + 1
)

// some is how many of the largest values a test writes if one file is enough.
const some = 3

// small is the smallest cluster.
func small() cluster.Options { return cluster.Options{Shards: 1, Replicas: 1, Coordinators: 1} }

func within(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func account(n int) string { return fmt.Sprintf("account/%05d", n) }

// fill writes accounts, keys of all kinds, and some keys with the largest values.
func fill(t *testing.T, c *clerk.Clerk, largest int) {
	t.Helper()
	require.NoError(t, c.Update(within(t), func(tx *clerk.Txn) (err error) {
		for n := range accounts {
			err = errors.Join(err, tx.Put(account(n), []byte(strconv.Itoa(balance))))
		}
		return err
	}))
	for range 2 {
		require.NoError(t, c.Update(within(t), func(tx *clerk.Txn) error {
			return errors.Join(
				tx.Put("\x00", nil), tx.Put("\xff\xff", []byte{0, 0xff}), tx.Put(strings.Repeat("n", txn.OIDBytesMax), []byte("long name")),
				tx.Add("number", 5), tx.Append("text", []byte("more ")), tx.SetIfAbsent("once", []byte("first")),
				tx.PutFor("lasts", []byte("an hour"), time.Hour), tx.PutFor("short", []byte("a moment"), time.Millisecond),
			)
		}))
	}
	for n := range largest {
		require.NoError(t, c.Put(within(t), fmt.Sprintf("large/%d", n), []byte(strings.Repeat(strconv.Itoa(n%10), txn.ValueBytesMax))))
	}
}

// busy transfers money, and writes and deletes other keys, until stop is called.
func busy(t *testing.T, c *clerk.Clerk) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var callers sync.WaitGroup
	for caller := range 4 {
		callers.Go(func() {
			random := rand.New(rand.NewPCG(uint64(caller), 0))
			for n := 0; ctx.Err() == nil; n++ {
				from, to := account(random.IntN(accounts)), account(random.IntN(accounts))
				_ = c.Update(ctx, func(tx *clerk.Txn) error {
					return errors.Join(tx.Add(from, -1), tx.Add(to, 1), tx.Put(fmt.Sprintf("log/%d/%d", caller, n%300), []byte(strconv.Itoa(n))),
						tx.Delete(fmt.Sprintf("log/%d/%d", caller, (n+100)%300)))
				})
				time.Sleep(50 * time.Millisecond)
			}
		})
	}
	stop = func() {
		cancel()
		callers.Wait()
	}
	t.Cleanup(stop)
	return stop
}

// state returns all keys and values as text, with their expiry times, and the sum of all accounts.
func state(t *testing.T, s *clerk.Snapshot) (objects map[string]string, sum int) {
	t.Helper()
	objects = map[string]string{}
	for object, err := range s.Scan(within(t), clerk.Range{}, clerk.ScanOptions{}) {
		require.NoError(t, err)
		objects[object.OID] = fmt.Sprintf("%.20q, CRC %x, until %d", object.Value, crc32.ChecksumIEEE(object.Value), object.Expires.Millis())
		if strings.HasPrefix(object.OID, "account/") {
			n, err := strconv.Atoi(string(object.Value))
			require.NoError(t, err)
			sum += n
		}
	}
	return objects, sum
}

func stateAt(t *testing.T, c *clerk.Clerk, at txn.Timestamp) (objects map[string]string, sum int) {
	t.Helper()
	require.NoError(t, c.ViewAt(within(t), at, func(s *clerk.Snapshot) error {
		objects, sum = state(t, s)
		return nil
	}))
	return objects, sum
}

// restoreTarget is a cluster that is set up for a restore.
type restoreTarget struct {
	*cluster.Cluster
	clerk *clerk.Clerk // that of the restore
}

// target starts a cluster in the caller's synctest bubble.
func target(t *testing.T, options cluster.Options) restoreTarget {
	t.Helper()
	options.ForRestore, options.Network = true, memnet.New()
	c := clustertest.Start(t, options)
	return restoreTarget{c, clustertest.ClerkWith(t, c, clerk.Options{DialOptions: []grpc.DialOption{rpc.AsRestore()}})}
}

func (r restoreTarget) options() RestoreOptions {
	return RestoreOptions{ResetHistory: func(ctx context.Context, floor txn.Timestamp) error {
		return operator.ResetHistory(ctx, r.Groups(), uint64(floor), r.DialOptions()...)
	}}
}

// restore restores the newest backup.
func (r restoreTarget) restore(t *testing.T, store Store) (*Restored, error) {
	return Restore(within(t), r.clerk, store, math.MaxUint64, r.options())
}

// end ends the restore in these groups, so that they serve all clients.
func (r restoreTarget) end(t *testing.T, groups []cluster.Group) {
	t.Helper()
	require.NoError(t, operator.EndRestore(within(t), fmt.Sprintf("%x", r.clerk.Cluster()), groups, r.DialOptions()...))
}

func stateNow(t *testing.T, c *clerk.Clerk) map[string]string {
	t.Helper()
	now, err := timestamp(within(t), c)
	require.NoError(t, err)
	objects, _ := stateAt(t, c, now)
	return objects
}

// TestBackupAndRestore makes full and incremental backups during concurrent writes, and restores them into a cluster
// with another number of shards and the other backend. The result must equal the state at each backup's timestamp, byte
// for byte.
func TestBackupAndRestore(t *testing.T) {
	testutil.SkipUnlessFull(t)
	clustertest.Run(t, cluster.Options{}, testBackupAndRestore)
}

func testBackupAndRestore(t *testing.T, source *cluster.Cluster) {
	connected := clustertest.Clerk(t, source)
	fill(t, connected, some)
	stop, store := busy(t, connected), NewDirectory(tempdir.New(t))
	var states []map[string]string
	for i := range 3 {
		done, err := Run(within(t), connected, store, Options{Incremental: i > 0})
		require.NoError(t, err)
		objects, sum := stateAt(t, connected, done.Timestamp)
		require.Equal(t, accounts*balance, sum)
		require.NotContains(t, objects, "short")
		states = append(states, objects)
	}
	stop()
	manifest, wrong, err := Verify(within(t), store, nil)
	require.NoError(t, errors.Join(append(wrong, err)...))
	require.Len(t, manifest.Backups, 3)
	require.Less(t, manifest.Backups[1].Bytes, manifest.Backups[0].Bytes/4, "an incremental backup has only the changes")

	into := target(t, cluster.Options{Backend: cluster.BackendRaft, Shards: 5, Replicas: 1, Coordinators: 1})
	for _, i := range []int{0, 2, 1} { // each restore discards what the previous one has left
		_, err := Restore(within(t), into.clerk, store, manifest.Backups[i].Timestamp, into.options())
		require.NoError(t, err)
		require.Equal(t, states[i], stateNow(t, into.clerk), "backup %d", i)
	}
	testMark(t, into)
}

// testMark checks that the cluster rejects other clients until the restore has ended, also after a restart, and rejects
// the restore's client afterwards.
func testMark(t *testing.T, c restoreTarget) {
	other := clustertest.Clerk(t, c.Cluster)
	refused := func() {
		testutil.Within(t, func() bool { // a slow node may not respond within the second
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := other.Get(ctx, account(0))
			require.ErrorIs(t, err, clerk.ErrUnavailable)
			return strings.Contains(err.Error(), "this cluster is being restored")
		}, time.Minute, time.Millisecond)
	}
	refused()
	shard := other.ShardOf(account(0))
	require.NoError(t, c.Kill(shard, 1))
	require.NoError(t, c.Restart(shard, 1))
	require.NoError(t, c.AwaitHealthy(within(t)))
	refused()
	may, err := operator.Restoring(c.Survey(within(t)))
	require.NoError(t, err)
	require.True(t, may)
	c.end(t, c.Groups()[:1]) // as if the restore was interrupted here
	may, err = operator.Restoring(c.Survey(within(t)))
	require.NoError(t, err)
	require.False(t, may, "once a group has ended the restore, it can only be finished")
	refused()
	c.end(t, c.Groups())
	require.NoError(t, c.Kill(shard, 1))
	require.NoError(t, c.Restart(shard, 1))
	_, err = other.Get(within(t), account(0))
	require.NoError(t, err)
	_, err = operator.Restoring(c.Survey(within(t)))
	require.ErrorIs(t, err, operator.ErrNotForRestore)
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	require.ErrorContains(t, c.clerk.Put(ctx, "x", nil), "this cluster is not being restored")
	require.ErrorIs(t, c.options().ResetHistory(within(t), 1), operator.ErrNotForRestore)
}

// TestIncrementAfterTheHistory: the shards have discarded the changes since the last backup, so the incremental backup
// scans all keys. A backup also continues if its watch starts too late.
func TestIncrementAfterTheHistory(t *testing.T) {
	clustertest.Run(t, cluster.Options{
		Replicas: 1, Coordinators: 1, Tuning: cluster.Tuning{VersionHorizonLag: 8 * time.Second, ThresholdLag: time.Second},
	}, testIncrementAfterTheHistory)
}

func testIncrementAfterTheHistory(t *testing.T, source *cluster.Cluster) {
	connected := clustertest.Clerk(t, source)
	fill(t, connected, some)
	store := NewDirectory(tempdir.New(t))
	first, err := Run(within(t), connected, store, Options{})
	require.NoError(t, err)
	require.NoError(t, connected.Update(within(t), func(tx *clerk.Txn) error {
		return errors.Join(tx.Delete(account(1)), tx.Put("new", []byte("new")), tx.Add(account(2), balance))
	}))
	testutil.Within(t, func() bool {
		return errors.Is(connected.ViewAt(within(t), first.Timestamp, func(s *clerk.Snapshot) error {
			_, err := s.GetMulti(within(t), account(0), account(1), account(2), account(3))
			return err
		}), clerk.ErrSnapshotTooOld)
	}, time.Minute, 100*time.Millisecond)
	second, err := Run(within(t), connected, store, Options{Incremental: true})
	require.NoError(t, err)
	require.Less(t, second.Objects, int64(10), "unchanged values are not in the incremental backup")
	into := target(t, small())
	_, err = into.restore(t, store)
	require.NoError(t, err)
	require.Equal(t, stateNow(t, connected), stateNow(t, into.clerk))
}

// TestBackupResumes: a backup that spans several snapshots survives changes of primary and the crash of a node.
func TestBackupResumes(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	clustertest.Run(t, cluster.Options{}, testBackupResumes)
}

func testBackupResumes(t *testing.T, source *cluster.Cluster) {
	connected := clustertest.Clerk(t, source)
	fill(t, connected, some)
	stop, store := busy(t, connected), NewDirectory(tempdir.New(t))
	var faults sync.Once
	rate := int64(some * txn.ValueBytesMax / 4) // it takes some four seconds
	done, err := Run(within(t), connected, store, Options{Rate: rate, scanPeriod: time.Second / 2, Progress: func(Progress) {
		faults.Do(func() {
			primary, err := source.Primary(within(t), 1)
			require.NoError(t, err)
			require.NoError(t, source.Kill(1, primary))
			_, err = source.Transfer(within(t), 2, 0)
			require.NoError(t, err)
			_, err = source.Transfer(within(t), 0, 0)
			require.NoError(t, err)
		})
	}})
	require.NoError(t, err)
	_, sum := stateAt(t, connected, done.Timestamp)
	require.Equal(t, accounts*balance, sum)
	stop()
	into := target(t, small())
	_, err = into.restore(t, store)
	require.NoError(t, err)
	want, _ := stateAt(t, connected, done.Timestamp)
	require.Equal(t, want, stateNow(t, into.clerk))
}

// fullStore runs out of space after some files.
type fullStore struct {
	*Directory
	room int
}

var errFull = errors.New("no space left on device")

func (f *fullStore) Write(ctx context.Context, name string, data []byte) error {
	if f.room--; f.room < 0 {
		return errFull
	}
	return f.Directory.Write(ctx, name, data)
}

// TestBadBackups: each failure is reported with its cause, and has no partial effect.
func TestBadBackups(t *testing.T) { clustertest.Run(t, small(), testBadBackups) }

func testBadBackups(t *testing.T, source *cluster.Cluster) {
	connected := clustertest.Clerk(t, source)
	fill(t, connected, twoFiles)
	directory := tempdir.New(t)
	store := NewDirectory(directory)
	_, err := Run(within(t), connected, store, Options{Incremental: true})
	require.ErrorIs(t, err, ErrNone)
	require.ErrorContains(t, err, directory)
	_, err = Run(within(t), connected, &fullStore{store, 1}, Options{})
	require.ErrorIs(t, err, errFull)
	left := names(t, store)
	require.Equal(t, []string{ManifestFile}, left, "a failed backup leaves no files")
	_, err = ReadManifest(within(t), store)
	require.ErrorIs(t, err, ErrNone)
	require.NoError(t, os.WriteFile(filepath.Join(directory, "backup-1-000001.part"), nil, 0o600)) // left by a killed backup
	others := []string{"notes", "backup-photo.part", "backup-2026-12.part", "backup-1-000001.part.bak"}
	for _, name := range others {
		require.NoError(t, os.WriteFile(filepath.Join(directory, name), nil, 0o600))
	}
	done, err := Run(within(t), connected, store, Options{})
	require.NoError(t, err)
	left = names(t, store)
	require.Len(t, left, len(done.Files)+1+len(others))
	require.Subset(t, left, others)

	manifest := filepath.Join(directory, ManifestFile)
	require.NoError(t, os.Rename(manifest, manifest+".lost"))
	_, err = Run(within(t), connected, store, Options{})
	require.ErrorIs(t, err, ErrDamaged, "the files must not be mistaken for those of an unfinished backup")
	require.ErrorContains(t, err, "restore that file")
	require.NoError(t, os.Rename(manifest+".lost", manifest))

	into := target(t, small())
	_, err = Run(within(t), into.clerk, store, Options{})
	require.ErrorIs(t, err, ErrCluster)
	_, err = Restore(within(t), into.clerk, store, done.Timestamp-1, into.options())
	require.ErrorIs(t, err, ErrEarlier)
	unlock, err := store.Lock()
	require.NoError(t, err)
	_, err = Run(within(t), connected, NewDirectory(directory), Options{})
	require.ErrorIs(t, err, ErrBusy)
	require.NoError(t, unlock())

	testDamage(t, directory, done.Files[0].Name, into)
	_, err = into.restore(t, store)
	require.NoError(t, err)
}

// testDamage checks that a corrupt file is reported, and that none of its contents are restored.
func testDamage(t *testing.T, directory, name string, into restoreTarget) {
	store, file, manifest := NewDirectory(directory), filepath.Join(directory, name), filepath.Join(directory, ManifestFile)
	for _, bad := range []struct {
		name, path string
		change     func([]byte) []byte
		want       error
		says       string
	}{
		{"truncated", file, func(data []byte) []byte { return data[:len(data)/2] }, ErrDamaged, "bytes of"},
		{"altered", file, func(data []byte) []byte { data[len(data)/2] ^= 1; return data }, ErrDamaged, "was altered"},
		{"missing", file, nil, ErrDamaged, "is missing"},
		{"altered manifest", manifest, func(data []byte) []byte {
			return []byte(strings.Replace(string(data), `"incremental": false`, `"incremental": true`, 1))
		}, ErrDamaged, "checksum mismatch"},
		{"truncated manifest", manifest, func(data []byte) []byte { return data[:len(data)/2] }, ErrDamaged, ManifestFile},
		{"another program's manifest", manifest, func([]byte) []byte { return []byte(`{"name": "a web site"}`) }, ErrOther, directory},
		{"newer format", manifest, func(data []byte) []byte {
			return []byte(strings.Replace(string(data), `"format": 1`, `"format": 2`, 1))
		}, ErrFormat, "format 2, and this release knows 1"},
	} {
		good, err := os.ReadFile(bad.path)
		require.NoError(t, err)
		require.NoError(t, os.Remove(bad.path))
		if bad.change != nil {
			require.NoError(t, os.WriteFile(bad.path, bad.change([]byte(string(good))), 0o600))
		}
		_, wrong, err := Verify(within(t), store, nil)
		err = errors.Join(append(wrong, err)...)
		require.ErrorIs(t, err, bad.want, bad.name)
		require.ErrorContains(t, err, bad.says, bad.name)
		_, err = into.restore(t, store)
		require.ErrorIs(t, err, bad.want, bad.name)
		require.Empty(t, stateNow(t, into.clerk), "%s: nothing was written", bad.name)
		require.NoError(t, os.WriteFile(bad.path, good, 0o600))
	}
}

func names(t *testing.T, store Store) []string {
	t.Helper()
	sizes, err := store.List(t.Context())
	require.NoError(t, err)
	return slices.Sorted(maps.Keys(sizes))
}

// TestBrokenChain: an incremental backup whose base cannot be restored becomes a full one.
func TestBrokenChain(t *testing.T) {
	clustertest.Run(t, small(), func(t *testing.T, source *cluster.Cluster) {
		c, into := clustertest.Clerk(t, source), target(t, small())
		for says, damage := range map[string]func(string) error{"is missing": os.Remove, "has 3 bytes": func(path string) error { return os.Truncate(path, 3) }} {
			for damaged := range 2 {
				store := NewDirectory(tempdir.New(t))
				var files []File
				for i := range 2 {
					require.NoError(t, c.Put(within(t), account(i), []byte("1")))
					done, err := Run(within(t), c, store, Options{Incremental: i > 0})
					require.NoError(t, err)
					require.Equal(t, i > 0, done.Incremental)
					files = append(files, done.Files...)
				}
				require.NoError(t, damage(filepath.Join(store.String(), files[damaged].Name)))
				var reason error
				done, err := Run(within(t), c, store, Options{Incremental: true, BrokenChain: func(err error) { reason = err }})
				require.NoError(t, err)
				require.False(t, done.Incremental)
				require.ErrorContains(t, reason, files[damaged].Name+" "+says)
				_, err = into.restore(t, store)
				require.NoError(t, err)
				require.Equal(t, stateNow(t, c), stateNow(t, into.clerk))

				require.NoError(t, c.Put(within(t), "next", nil))
				_, err = Run(within(t), c, store, Options{Incremental: true, Progress: func(Progress) {
					require.NoError(t, damage(filepath.Join(store.String(), done.Files[0].Name)))
				}})
				require.ErrorIs(t, err, ErrDamaged, "the chain broke during the backup")
			}
		}
	})
}

// TestRate: each key counts with 1,000 bytes more than its size.
func TestRate(t *testing.T) {
	require.Equal(t, 90*time.Second, scanPeriodFirst)
	require.Less(t, scanPeriodFirst+age, shardserver.DefaultVersionHorizonLag)
	clustertest.Run(t, small(), func(t *testing.T, source *cluster.Cluster) {
		c := clustertest.Clerk(t, source)
		require.NoError(t, c.Update(within(t), func(tx *clerk.Txn) (err error) {
			for n := range 2000 {
				err = errors.Join(err, tx.Put(account(n), make([]byte, 1000-len(account(n)))))
			}
			return err
		}))
		for rate, want := range map[int64]time.Duration{0: 0, 500_000: 8 * time.Second} {
			began := time.Now()
			_, err := Run(within(t), c, NewDirectory(tempdir.New(t)), Options{Rate: rate})
			require.NoError(t, err)
			require.InDelta(t, want.Seconds(), time.Since(began).Seconds(), 0.6, "there is no pause after the last record")
		}
	})
}
