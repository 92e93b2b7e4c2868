package pebblerows

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/parts/checkpoint/filelink"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication/vr"
)

// flippedBytes damages the bytes of a table with values, deletes and a range delete, one at a time.
func flippedBytes(t *testing.T, omitted omit.Set) error {
	f := newFixture(t, Options{}, omitted)
	batch := fill(0, 40, 1, 0)
	batch[keyOf(42)], batch[keyOf(44)] = "", "new"
	model := f.ingest(fill(0, 2000, 1, 8)).with(batch)
	require.NoError(t, f.fold(batch))
	path := filepath.Join(f.directory, "victim")
	require.NoError(t, os.Link(f.glob("rows/*/*")[1], path))
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	for at := len(data) - 1; at >= 0; at -= testutil.Size(11, 1) {
		require.NoError(t, f.Close())
		data[at] ^= 1 << (at % 8)
		require.NoError(t, os.WriteFile(path, data, 0o600))
		data[at] ^= 1 << (at % 8)
		if f.restore() != nil {
			continue
		}
		if err := model.compare(f, 38, 46); errors.Is(err, errDiffers) || err != nil && f.Stats().Damage == nil {
			return fmt.Errorf("byte %d: %w", at, err)
		}
	}
	return nil
}

func TestDamageNeverReadsAsAnotherValue(t *testing.T) { require.NoError(t, flippedBytes(t, "")) }

// unreadDamage damages a table that nothing reads, after a pass has found it intact.
func unreadDamage(t *testing.T, omitted omit.Set) (result error) {
	synctest.Test(t, func(t *testing.T) {
		found := make(chan error, 1)
		f := newFixture(t, Options{Unverified: func(err error) { found <- err }}, omitted)
		require.NoError(t, f.fold(fill(0, 100, 1, 100)))
		time.Sleep(2 * verifyDelay)
		passedAt := f.Stats().VerifiedAt
		require.NotZero(t, passedAt)
		file, err := os.OpenFile(f.glob("rows/*/*")[0], os.O_WRONLY, 0)
		require.NoError(t, err)
		file.WriteAt([]byte("damage"), 5000)
		file.Close()
		time.Sleep(verifyInterval)
		if len(found) == 0 || f.Stats().VerifiedAt != passedAt {
			result = errors.New("the damage was not found")
			return
		}
		require.ErrorIs(t, <-found, filelink.ErrDamaged)
		require.NoError(t, f.fold(nil), "the caller decides whether to stop")
	})
	return result
}

func TestDailyPassFindsDamageOfAnUnreadTable(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	require.NoError(t, unreadDamage(t, ""))
}

func TestDailyPassIsSlowAndContinuesAfterErrorsAndRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var failing atomic.Bool
		disk := errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if failing.Load() && op.Kind == errorfs.OpFileRead {
				return syscall.EIO
			}
			return nil
		}))
		found := make(chan error, 1)
		f := newFixture(t, Options{disk: disk, tableBytes: 2 << 10, Unverified: func(err error) { found <- err }}, "")
		require.NoError(t, f.fold(fill(0, 400, 1, 100)))
		half := time.Duration(len(f.glob("rows/*/*"))/2) * verifyStep
		require.Greater(t, half, 4*verifyStep)
		failing.Store(true)
		require.ErrorIs(t, <-found, syscall.EIO)
		failing.Store(false)
		time.Sleep(verifyDelay + half + verifyStep/2)
		require.Zero(t, f.Stats().VerifiedAt)
		require.NoError(t, f.restore())
		time.Sleep(verifyDelay + half + 2*verifyStep)
		passedAt := f.Stats().VerifiedAt
		require.NotZero(t, passedAt)
		require.NoError(t, f.restore())
		time.Sleep(2 * verifyDelay)
		require.Equal(t, passedAt, f.Stats().VerifiedAt)
	})
}

func TestDamageOfALargeValueIsFoundBeforePebbleSearchesIt(t *testing.T) {
	f := newFixture(t, Options{}, "")
	require.NoError(t, f.fold(fill(0, 3, 1, 1<<20)))
	file, err := os.OpenFile(f.glob("rows/*/*")[0], os.O_WRONLY, 0)
	require.NoError(t, err)
	file.WriteAt([]byte("damage"), 3<<19)
	file.Close()
	_, err = f.Get(keyOf(1))
	require.ErrorContains(t, err, "checksum mismatch in the block at offset")
	require.Error(t, f.Stats().Damage)
}

func TestFoldSurvivesAFaultAtEveryOperation(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for name, lasting := range map[string]bool{"error": false, "crash": true} {
		t.Run(name, func(t *testing.T) {
			var remaining atomic.Int64
			var armed atomic.Bool
			disk := errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(func(errorfs.Op) error {
				if n := remaining.Add(-1); armed.Load() && (n == 0 || n < 0 && lasting) {
					return syscall.EIO
				}
				return nil
			}))
			f := newFixture(t, Options{disk: disk, tableBytes: 2 << 10}, "")
			before, batch := fill(0, 100, 1, 8), fill(0, 60, 2, 70)
			batch[keyOf(70)] = ""
			require.NoError(t, f.fold(before))
			original := f.storage
			for at, reached := int64(1), true; reached; at++ {
				f.storage = original
				require.NoError(t, f.restore())
				f.storage = newFixture(t, Options{}, "").storage
				remaining.Store(at)
				armed.Store(true)
				err := f.fold(batch)
				armed.Store(false)
				reached = remaining.Load() <= 0
				want := before.with(batch)
				if err != nil {
					want, f.storage = before, original
				}
				require.NotErrorIs(t, want.compare(f, 0, 100), errDiffers, "operation %d", at)
				require.NoError(t, f.restore())
				require.NoError(t, want.compare(f, 0, 100), "operation %d", at)
			}
		})
	}
}

// meter is a disk of 1 GiB.
type meter struct{ free atomic.Uint64 }

func (m *meter) Measure(string) (free, total uint64, known bool) { return m.free.Load(), 1 << 30, true }

func TestFullDiskIsNoDamage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := &meter{}
		f, model := newFixture(t, Options{DiskSpace: disk}, ""), fill(0, 100, 1, 8)
		require.ErrorIs(t, f.fold(model), vr.ErrNoSpace)
		require.Empty(t, f.glob("rows/*/*"))

		disk.free.Store(40 << 20) // enough for batches, but not for compactions
		for range 2 * sublevelsMax {
			f.ingest(model)
		}
		synctest.Wait()
		require.True(t, f.engine.Starved())
		require.Greater(t, int(f.db.Metrics().Levels[0].Sublevels), sublevelsMax)

		disk.free.Store(1 << 30)
		time.Sleep(2 * noSpaceBackoff)
		require.False(t, f.engine.Starved())
		require.Less(t, int(f.db.Metrics().Levels[0].Sublevels), sublevelsTarget)
		require.NoError(t, model.compare(f, 0, 100))
	})
}

// stalledDisk blocks compactions until a channel is closed.
type stalledDisk struct {
	vfs.FS
	until   <-chan struct{}
	stalled atomic.Int64
}

func (d *stalledDisk) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if category != batchCategory {
		d.stalled.Add(1)
		<-d.until
	}
	return d.FS.Create(name, category)
}

func TestIngestWaitsForCompactionsUntilClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := &stalledDisk{FS: vfs.Default}
		f := newFixture(t, Options{disk: disk}, "")
		disk.until = f.ctx.Done()
		time.AfterFunc(time.Second, func() { f.Close() })
		for batches := 0; f.Ingest(fill(0, 1, 1, 8).batch) == nil; batches++ {
			require.Less(t, batches, 2*sublevelsMax)
		}
		require.NoError(t, f.Close())
	})
}

// Keys that ascend only roughly, as in a queue, give each table a sublevel although no key is in more than two.
func TestBatchesThatOverlapOnlyTheirNeighborsDoNotStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const batches = 96
		f, model := newFixture(t, Options{}, ""), content{}
		defer time.AfterFunc(time.Minute, f.cancel).Stop()
		for n := range batches {
			model = model.with(f.ingest(fill(10*n, 10*n+12, 1, 8)))
			synctest.Wait()
			require.Less(t, int(f.db.Metrics().Levels[0].Sublevels), batches/2)
		}
		require.NoError(t, model.compare(f, 0, 10*batches))
	})
}
