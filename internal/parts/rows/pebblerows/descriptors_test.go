package pebblerows

import (
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/sys/fsutil"
)

// limitedDisk lets only limit files be open for reading.
type limitedDisk struct {
	vfs.FS
	limit, open atomic.Int64
}

type countedFile struct {
	vfs.File
	disk *limitedDisk
}

func (d *limitedDisk) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	file, err := d.FS.Open(name, options...)
	if err != nil {
		return nil, err
	}
	counted := countedFile{file, d}
	if d.open.Add(1) > d.limit.Load() {
		counted.Close()
		return nil, syscall.EMFILE
	}
	return counted, nil
}

func (f countedFile) Close() error {
	f.disk.open.Add(-1)
	return f.File.Close()
}

func TestTablesStayWithinTheirDescriptors(t *testing.T) {
	const keys, limit = 400, 8
	disk := &limitedDisk{FS: vfs.Default}
	disk.limit.Store(limit)
	f := newFixture(t, Options{disk: disk, tableBytes: 4 << 10, Descriptors: NewDescriptors(limit)}, "")
	model := fill(0, keys, 1, 400)
	require.NoError(t, f.fold(model))
	require.NoError(t, f.Close())
	require.NoError(t, f.restore())
	require.Greater(t, len(f.glob("rows/*/*")), 2*limit)

	var readers sync.WaitGroup
	for from := 0; from < keys; from += 20 {
		pinning := f.Iterate(keyOf(from), keyOf(keys), false)
		defer pinning.Close()
		key, _ := pinning.Next()
		require.Equal(t, keyOf(from), key)
		readers.Go(func() { assert.NoError(t, model.compare(f, from, from+20)) })
	}
	readers.Wait()
	model = model.with(f.ingest(fill(0, keys, 7, 400)))
	require.NoError(t, f.db.Compact(t.Context(), []byte(keyOf(0)), []byte(keyOf(keys)), false))
	require.NoError(t, model.compare(f, 0, keys))
	require.NoError(t, f.Close())
	require.Zero(t, disk.open.Load())
	require.Empty(t, f.engine.options.Descriptors.kept)
}

func TestTooManyOpenFilesIsNoDamage(t *testing.T) {
	for _, count := range []int{0, 100} { // the reader opens its file for each read, or once
		disk := &limitedDisk{FS: vfs.Default}
		disk.limit.Store(100)
		f := newFixture(t, Options{disk: disk, Descriptors: NewDescriptors(count)}, "")
		model := fill(0, 10, 1, 8)
		require.NoError(t, f.fold(model))
		require.NoError(t, f.Close())
		disk.limit.Store(0)
		err := f.restore()
		if err == nil {
			err = model.compare(f, 0, 10)
			require.NoError(t, f.Close()) // until then, Pebble reads the table's statistics in the background
		}
		require.ErrorIs(t, err, syscall.EMFILE)
		require.True(t, fsutil.IsIOError(err))
		require.NotContains(t, err.Error(), "damaged")
		require.Empty(t, f.engine.options.Descriptors.brief)
	}
}
