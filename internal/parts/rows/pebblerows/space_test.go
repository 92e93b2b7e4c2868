package pebblerows

import (
	"errors"
	"maps"
	"math/rand/v2"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/sys/diskspace"
	"github.com/viewline/viewline/internal/parts/rows"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// countingDisk counts the I/O of tables, and skips their fsyncs.
type countingDisk struct {
	vfs.FS
	opened, read, ingested, compacted atomic.Int64
}

type countingFile struct {
	vfs.File
	bytes *atomic.Int64
}

func (d *countingDisk) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := d.FS.Create(name, category)
	if category == batchCategory {
		return countingFile{file, &d.ingested}, err
	}
	return countingFile{file, &d.compacted}, err
}

func (d *countingDisk) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	d.opened.Add(1)
	file, err := d.FS.Open(name, options...)
	return countingFile{file, &d.read}, err
}

func (countingFile) Sync() error { return nil }

func (f countingFile) Write(data []byte) (int, error) {
	f.bytes.Add(int64(len(data)))
	return f.File.Write(data)
}

func (f countingFile) ReadAt(data []byte, offset int64) (int, error) {
	f.bytes.Add(int64(len(data)))
	return f.File.ReadAt(data, offset)
}

func (d *countingDisk) readBy(do func()) int64 {
	before := d.read.Load()
	do()
	return d.read.Load() - before
}

// onCountingDisk runs a test in virtual time. The disk has ample space, unless the options have a meter.
func onCountingDisk(t *testing.T, options Options, test func(*testing.T, *fixture, *countingDisk)) {
	synctest.Test(t, func(t *testing.T) {
		disk := &countingDisk{FS: vfs.Default}
		if options.disk = disk; options.DiskSpace == nil {
			options.DiskSpace = ampleDisk{}
		}
		test(t, newFixture(t, options, ""), disk)
	})
}

type ampleDisk struct{}

func (ampleDisk) Measure(string) (free, total uint64, known bool) { return 1 << 40, 1 << 40, true }

// ingestSlowly holds a view during a batch, as a checkpoint does, and then gives the store a second.
func (f *fixture) ingestSlowly(batch content) content {
	view := f.View()
	f.ingest(batch)
	synctest.Wait()
	view.Release()
	time.Sleep(time.Second)
	return batch
}

func (c content) bytes() (bytes int64) {
	for key, value := range c {
		bytes += int64(len(key) + len(value))
	}
	return bytes
}

// requireIdle checks that the store comes to rest. The daily pass opens each table once.
func requireIdle(t *testing.T, disk *countingDisk) {
	t.Helper()
	time.Sleep(5 * time.Minute)
	counts := func() [3]int64 { return [3]int64{disk.opened.Load(), disk.read.Load(), disk.ingested.Load()} }
	before := counts()
	time.Sleep(10 * time.Minute)
	require.Equal(t, before, counts())
}

func TestSmallTablesAreMerged(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	around := fill(1e6, 1e6+100, 1, 100_000).with(content{"k": "first"}) // enough for two levels
	for name, before := range map[string]content{"in the last level": {}, "above a table": around} {
		t.Run(name, func(t *testing.T) {
			onCountingDisk(t, Options{tableBytes: 512 << 10}, func(t *testing.T, f *fixture, disk *countingDisk) {
				model, folds := f.ingest(before).with(nil), testutil.Size(150, 1000)
				tables := len(f.glob("rows/*/*"))
				disk.ingested.Store(0)
				for i := range folds {
					maps.Copy(model, f.ingestSlowly(fill(36*i, 36*i+36, 1, 100)))
					require.Less(t, len(f.glob("rows/*/*")), tables+50)
				}
				require.Less(t, disk.compacted.Load(), 16*disk.ingested.Load())
				require.NoError(t, model.compare(f, 0, 36*folds))
				requireIdle(t, disk)
			})
		})
	}
}

func TestDeadRowsFreeTheirSpace(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	small, pairs := fill(0, 20_000, 1, 20), fill(0, 200, 1, 20).with(fill(0, 200, 2, 20_000))
	for name, batches := range map[string][]content{
		"all overwritten":          {fill(0, 2000, 1, 1000), fill(0, 2000, 1, 8)},
		"a fifth overwritten":      {fill(0, 2000, 1, 1000), fill(0, 2000, 5, 8)},
		"overwritten and deleted":  {pairs, fill(0, 200, 2, 1), fill(0, 200, 2, 0)},
		"a few large among small":  {small.with(fill(7, 20_000, 5000, 500_000)), fill(7, 20_000, 5000, 1)},
		"in a table of level 0":    {fill(0, 100, 1, 8), fill(0, 100, 1, 20_000), fill(0, 100, 1, 9)},
		"by one key in each batch": {fill(0, 30, 1, 50_000), fill(1, 9, 1, 1), fill(11, 19, 1, 1), fill(21, 29, 1, 1)},
	} {
		t.Run(name, func(t *testing.T) {
			onCountingDisk(t, Options{}, func(t *testing.T, f *fixture, disk *countingDisk) {
				model := content{}
				for _, batch := range batches {
					model = model.with(f.ingest(batch))
				}
				require.NoError(t, errors.Join(f.fold(nil), f.restore()))
				time.Sleep(settledAge + 2*idleSurveyInterval)
				require.Less(t, f.Stats().DiskBytes, model.bytes()*11/10+2000)
				require.InEpsilon(t, len(model), f.Stats().Rows, 0.01)
				require.True(t, f.engine.NeedsCheckpoint())
				require.NoError(t, model.compare(f, 0, 2000))
				requireIdle(t, disk)
			})
		})
	}
}

// Level 0 is compacted right after a fold, whose checkpoint still has a view.
func TestRowsKeptForAViewAreFreedAfterIt(t *testing.T) {
	for name, last := range map[string]content{"overwritten": fill(0, 100, 1, 8), "deleted": fill(0, 100, 1, 0)} {
		t.Run(name, func(t *testing.T) {
			onCountingDisk(t, Options{}, func(t *testing.T, f *fixture, disk *countingDisk) {
				before := f.ingest(fill(0, 2000, 1, 8).with(fill(0, 100, 1, 20_000)))
				view := f.View()
				for range sublevelsTarget - 1 {
					f.ingest(content{keyOf(0): before[keyOf(0)]})
				}
				f.ingest(last)
				requireIdle(t, disk)
				require.NotZero(t, disk.compacted.Load())
				require.NoError(t, before.compare(view, 0, 200))
				view.Release()
				time.Sleep(time.Second)
				require.Less(t, f.Stats().DiskBytes, int64(100_000))
				require.NoError(t, before.with(last).compare(f, 0, 200))
			})
		})
	}
}

// The limits are at most a half above what Pebble's own compactions write.
func TestSteadyLoadsWriteLittle(t *testing.T) {
	testutil.SkipUnlessLarge(t)
	const keys, valueBytes = 4000, 500
	uniform := func(step int) func(int) content {
		return func(n int) content { return fill(n*37%step, keys, step, valueBytes) }
	}
	ascending := func(n int) content { return fill(keys+100*n, keys+100*n+100, 1, valueBytes) }
	queue := func(n int) content {
		batch := ascending(n)
		maps.Copy(batch, fill(100*n, 100*n+100, 1, 0))
		return batch
	}
	for _, load := range []struct {
		name         string
		batches      int
		batch        func(n int) content
		compactedMax float64
	}{
		{"ascending", 100, ascending, 0},
		{"queue", 100, queue, 2.4},
		{"a hundredth", 100, uniform(100), 9},
		{"a tenth", 40, uniform(10), 3.2},
		{"a half", 16, uniform(2), 2.6},
		{"a hot range", 100, func(int) content { return fill(1000, 1100, 1, valueBytes) }, 0.7},
		{"hot small rows", 100, func(int) content { return fill(0, keys, 100, 8) }, 2},
	} {
		t.Run(load.name, func(t *testing.T) {
			onCountingDisk(t, Options{tableBytes: 32 << 10}, func(t *testing.T, f *fixture, disk *countingDisk) {
				f.ingest(fill(0, keys, 1, valueBytes))
				disk.ingested.Store(0)
				for n := range load.batches {
					f.ingestSlowly(load.batch(n))
				}
				compacted := float64(disk.compacted.Load()) / float64(disk.ingested.Load())
				t.Logf("%.2f bytes compacted for each ingested one", compacted)
				require.LessOrEqual(t, compacted, load.compactedMax)
				requireIdle(t, disk)
			})
		})
	}
}

func TestScanSkipsDeletedLargeValues(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	const valueBytes = 60_000
	onCountingDisk(t, Options{tableBytes: 1600_000}, func(t *testing.T, f *fixture, disk *countingDisk) {
		for i := 0; i < 600; i += 20 {
			f.ingest(fill(i, i+20, 1, valueBytes))
		}
		f.ingest(fill(105, 135, 1, 0))
		read := disk.readBy(func() { require.NoError(t, content{}.compare(f, 105, 135)) })
		require.Less(t, read, int64(3*valueBytes))

		for i := 300; i < 340; i++ { // as in a queue
			f.ingestSlowly(fill(i, i+1, 1, 0))
		}
		time.Sleep(2 * settledAge)
		require.NoError(t, errors.Join(f.fold(nil), f.restore()))
		read = disk.readBy(func() { require.NoError(t, content{}.compare(f, 300, 340)) })
		require.Less(t, read, int64(3*valueBytes))
	})
}

func TestSmallRowIsReadWithoutItsLargeNeighbor(t *testing.T) {
	onCountingDisk(t, Options{}, func(t *testing.T, f *fixture, disk *countingDisk) {
		small := fill(0, 120, 2, 1)
		all := small.with(fill(1, 120, 2, 100_000))
		for _, batches := range []int{1, sublevelsTarget} { // as ingested, and then as compacted
			for range batches {
				f.ingest(all)
			}
			time.Sleep(5 * time.Second)
			require.Equal(t, batches > 1, disk.compacted.Load() > 0)
			require.Less(t, disk.readBy(func() {
				for key, want := range small {
					value, err := f.Get(key)
					require.NoError(t, err)
					require.Equal(t, want, string(value))
				}
			}), int64(50_000))
		}
	})
}

// smallDisk is a disk of which the tables in a directory use all but extra bytes.
type smallDisk struct {
	directory atomic.Pointer[fixture]
	capacity  atomic.Int64
}

func (d *smallDisk) Measure(string) (free, total uint64, known bool) {
	const totalBytes = 16 << 20
	f := d.directory.Load()
	if f == nil {
		return totalBytes, totalBytes, true
	}
	return uint64(max(d.capacity.Load()-f.storedBytes(), 0)) + 2*diskspace.Reserved(totalBytes), totalBytes, true
}

// storedBytes returns the size of the tables of the store and of its checkpoint.
func (f *fixture) storedBytes() (bytes int64) {
	var seen []os.FileInfo
next:
	for _, path := range append(f.glob("rows/*/*"), f.glob("file-*")...) {
		status, err := os.Stat(path)
		if err != nil {
			continue
		}
		for _, other := range seen {
			if os.SameFile(status, other) {
				continue next
			}
		}
		seen, bytes = append(seen, status), bytes+status.Size()
	}
	return bytes
}

func TestFullDiskNeedsLittleSpaceToFreeSome(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	space := &smallDisk{}
	onCountingDisk(t, Options{DiskSpace: space, tableBytes: 32 << 10}, func(t *testing.T, f *fixture, _ *countingDisk) {
		model := fill(0, 4000, 1, 1000)
		require.NoError(t, f.fold(model))
		before := f.storedBytes()
		space.capacity.Store(before + before/4)
		space.directory.Store(f)
		time.Sleep(time.Second)
		model = model.with(f.ingest(fill(0, 4000, 10, 1)))
		for range 20 {
			time.Sleep(500 * time.Millisecond)
			require.False(t, f.engine.Starved())
			if f.engine.NeedsCheckpoint() {
				require.NoError(t, f.fold(nil))
			}
		}
		require.Less(t, f.storedBytes(), before*94/100)
		require.NoError(t, model.compare(f, 0, 4000))
	})
}

func TestStoresTakeTurnsOnANearlyFullDisk(t *testing.T) {
	for free, want := range map[uint64]int64{1 << 30: 2, 100 << 20: 1} {
		synctest.Test(t, func(t *testing.T) {
			resume, space := make(chan struct{}), &meter{}
			space.free.Store(free)
			disk := &stalledDisk{FS: vfs.Default, until: resume}
			f := newFixture(t, Options{disk: disk, DiskSpace: space}, "")
			other, err := f.engine.Create()
			require.NoError(t, err)
			for range sublevelsTarget + 1 {
				require.NoError(t, other.Ingest(f.ingest(fill(0, 10, 1, 8)).batch))
			}
			time.Sleep(time.Second)
			stalled := disk.stalled.Load()
			close(resume)
			time.Sleep(time.Second)
			require.Equal(t, want, stalled)
			require.Len(t, f.glob("rows/*/*"), 2)
			usage, err := f.fs.GetDiskUsage(databaseDirectory)
			require.NoError(t, err)
			require.Equal(t, free, usage.AvailBytes)
		})
	}
}

func TestMissingHardLinksAreReportedOnce(t *testing.T) {
	for _, failure := range []error{nil, syscall.EPERM} {
		var reported error
		disk := errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpLink {
				return failure
			}
			return nil
		}))
		f := newFixture(t, Options{disk: disk, NoLinks: func(err error) { reported = errors.Join(reported, err) }}, "")
		require.NoError(t, errors.Join(f.fold(nil), f.restore()))
		require.ErrorIs(t, reported, failure)
		require.False(t, reported != nil && strings.Contains(reported.Error(), "\n"))
		require.Empty(t, f.glob("rows/*/*"))
	}
}

// The store rewrites tables at any time, also while views are open and checkpoints are written.
func TestRewritesChangeNoContent(t *testing.T) {
	const keys = 400
	type openView struct {
		rows.View
		want content
	}
	for seed := range uint64(testutil.Size(1, 4)) {
		space := &meter{}
		onCountingDisk(t, Options{tableBytes: 32 << 10, DiskSpace: space}, func(t *testing.T, f *fixture, disk *countingDisk) {
			random, model, saved, next := rand.New(rand.NewPCG(seed, 2)), content{}, content{}, keys
			var views []openView
			space.free.Store(1 << 30)
			require.NoError(t, f.fold(nil))
			for range testutil.Size(50, 150) {
				switch from := random.IntN(keys); random.IntN(10) {
				case 0:
					views = append(views, openView{f.View(), model})
				case 1:
					require.NoError(t, f.fold(nil))
					saved = model
				case 2:
					require.NoError(t, f.restore())
					model, views = saved, nil
				case 3:
					space.free.Store([]uint64{1 << 30, 100 << 20, 40 << 20}[random.IntN(3)])
				case 4:
					for range mergeTablesMin {
						model, next = model.with(f.ingest(fill(next, next+1, 1, 8))), next+1
					}
				default:
					size := []int{0, 0, 1, 100, 6000}[random.IntN(5)]
					model = model.with(f.ingest(fill(from, min(from+random.IntN(100), keys), 1+random.IntN(3), size)))
				}
				time.Sleep([]time.Duration{0, surveyDelay, time.Second, settledAge}[random.IntN(4)])
				require.NoError(t, model.compare(f, 0, next), "seed %d", seed)
				if len(views) > 0 && random.IntN(3) == 0 {
					require.NoError(t, views[0].want.compare(views[0], 0, next), "seed %d", seed)
					views[0].Release()
					views = views[1:]
				}
			}
			space.free.Store(1 << 30)
			requireIdle(t, disk)
		})
	}
}
