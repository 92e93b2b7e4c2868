package backup

import (
	"context"
	"io/fs"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// crampedDisk is a locked store that has room for a manifest only while it has at most a number of files.
type crampedDisk struct {
	memoryStore
	most int
}

func (crampedDisk) Lock() (func() error, error) { return func() error { return nil }, nil }

func (d crampedDisk) Replace(ctx context.Context, name string, old, data []byte) error {
	if slices.Equal(d.files[name], old) && len(d.files) > d.most {
		return d.do(func() error { return syscall.ENOSPC })
	}
	return d.memoryStore.Replace(ctx, name, old, data)
}

func TestPruneOfAFullDiskSurvivesACrashAtEveryCall(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	for crashAt := 1; ; crashAt++ {
		store := crampedDisk{history(t, "FiFFiXF"), 7}
		crashing := store
		calls := 0
		crashing.around = func(operation func() error) error {
			calls++
			if calls >= crashAt {
				return syscall.EIO
			}
			return operation()
		}
		manifest, err := ReadManifest(t.Context(), store)
		require.NoError(t, err)
		_, _ = Prune(t.Context(), crashing, PruneOptions{KeepFull: 2})
		require.NoError(t, CheckListed(t.Context(), store, manifest.Backups[3:]))

		pruned, err := Prune(t.Context(), store, PruneOptions{KeepFull: 2})
		require.NoError(t, err)
		require.Equal(t, manifest.Backups[3:], pruned.Kept)
		require.Len(t, store.files, len(pruned.Kept)+2, "besides the manifest and the notes")
		if calls < crashAt {
			return
		}
	}
}

// The lock of a directory may not reach other hosts.
func TestPruneOfAFullDiskYieldsToAnotherHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := crampedDisk{history(t, "FF"), 4}
		store.files["backup-9-000001.part"] = []byte("of the other host's backup")
		before := names(t, store)
		renew := func(File) {
			manifest, err := ReadManifest(t.Context(), store)
			require.NoError(t, err)
			manifest.Lease = &Lease{Host: "another host", Renewed: time.Now()}
			store.files[ManifestFile], err = manifest.encode()
			require.NoError(t, err)
		}
		renew(File{})
		for _, meanwhile := range []func(File){nil, renew} {
			_, err := Prune(t.Context(), store, PruneOptions{Progress: meanwhile})
			require.ErrorIs(t, err, ErrBusy)
			require.ElementsMatch(t, before, names(t, store))
			time.Sleep(leaseDuration)
		}
		_, err := Prune(t.Context(), store, PruneOptions{})
		require.NoError(t, err)
		require.Len(t, store.files, len(before)-2)
	})
}

// stubbornStore fails the removals for which refuse returns true.
type stubbornStore struct {
	Store
	refuse func() bool
}

func (s stubbornStore) Remove(ctx context.Context, name string) error {
	if s.refuse() {
		return fs.ErrPermission
	}
	return s.Store.Remove(ctx, name)
}

func TestOneRefusedRemovalDoesNotKeepOtherFiles(t *testing.T) {
	calls := 0
	store := stubbornStore{history(t, "FFFF"), func() bool {
		calls++
		return calls == 1
	}}
	pruned, err := Prune(t.Context(), store, PruneOptions{})
	require.NoError(t, err)
	require.ErrorIs(t, pruned.Cleanup, fs.ErrPermission)
	require.Len(t, names(t, store), 4)
}

func TestSlowFailingRemovalsDelayABackupOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := stubbornStore{history(t, "FFFF"), func() bool {
			time.Sleep(5 * time.Minute)
			return true
		}}
		pruned, err := Prune(t.Context(), store, PruneOptions{})
		require.NoError(t, err)
		require.ErrorContains(t, pruned.Cleanup, "3 unused files remain")
		began := time.Now()
		require.NoError(t, addBackup(t.Context(), store, 9, false))
		require.Equal(t, 5*time.Minute, time.Since(began))
	})
}

func TestRetentionWithUnevenTimes(t *testing.T) {
	for name, c := range map[string]struct {
		hoursAgo []int
		first    int
	}{
		"a burst of backups":       {[]int{96, 72, 48, 24, 0, 0, 0}, 1},
		"a backup from the future": {[]int{96, 72, 48, 24, -9000}, 1},
		"a clock that went back":   {[]int{96, 72, 48, 9000, 8999}, 1},
		"backups have stopped":     {[]int{9000, 8000, 7000}, 1},
		"none is old enough":       {[]int{3, 2, 1}, 0},
	} {
		now := time.Now()
		var backups []Backup
		for _, hours := range c.hoursAgo {
			backups = append(backups, Backup{Time: now.Add(-time.Duration(hours) * time.Hour), Program: "1.4.0"})
		}
		options := PruneOptions{KeepFull: 2, KeepSince: now.Add(-60 * time.Hour)}
		first, _, err := firstKept(t.Context(), newMemoryStore(), backups, options)
		require.NoError(t, err)
		require.Equal(t, c.first, first, name)
	}
}

func TestIdempotencyKey(t *testing.T) {
	clustertest.Run(t, small(), func(t *testing.T, source *cluster.Cluster) {
		c := clustertest.Clerk(t, source)
		store := newMemoryStore()
		save := func(key string, incremental bool) (file string) {
			require.NoError(t, c.Put(t.Context(), "a", []byte(key)))
			done, err := Run(t.Context(), c, store, Options{IdempotencyKey: key, Incremental: incremental})
			require.NoError(t, err)
			return done.Files[0].Name
		}
		first := save("a", false)
		increment := save("b", true)
		require.Equal(t, first, save("a", false), "another backup came between the attempts")
		require.Equal(t, increment, save("b", true))
		require.NotEqual(t, increment, save("b", false))

		store.files[first][headerBytes]++
		second := save("a", false)
		require.NotEqual(t, first, second)
		require.Equal(t, second, save("a", false))

		manifest, err := ReadManifest(t.Context(), store)
		require.NoError(t, err)
		require.Len(t, manifest.Backups, 4)
		manifest.Backups[0].IdempotencyKey = ""
		sum, err := manifest.sum()
		require.NoError(t, err)
		require.Equal(t, manifest.Sum, sum, "1.2.0 computes the checksum without the key")
	})
}
