package boltfile

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// cachedFile models Linux after a failed fsync: the cache has pages that the disk lacks, and Sync writes only those
// that were written since.
type cachedFile struct {
	cache, disk []byte
	dirty       [][2]int64
}

func (f *cachedFile) ReadAt(data []byte, at int64) (int, error) {
	return bytes.NewReader(f.cache).ReadAt(data, at)
}

func (f *cachedFile) WriteAt(data []byte, at int64) (int, error) {
	f.dirty = append(f.dirty, [2]int64{at, at + int64(len(data))})
	return copy(f.cache[at:], data), nil
}

func (f *cachedFile) Sync() error {
	for _, span := range f.dirty {
		copy(f.disk[span[0]:], f.cache[span[0]:span[1]])
	}
	f.dirty = nil
	return nil
}

// persistsLostMeta reports whether a transaction whose last fsync has failed reaches the disk, with either meta page.
func persistsLostMeta(t *testing.T, omitted omit.Set) bool {
	path := filepath.Join(t.TempDir(), "lost.db")
	require.NoError(t, os.WriteFile(path, smallDatabase(t), 0o600))
	database := opened(t, path)
	defer database.Close()
	for range 2 {
		before, err := os.ReadFile(path)
		require.NoError(t, err)
		require.NoError(t, database.Update(func(tx *bbolt.Tx) error {
			return tx.Bucket([]byte("state")).Put([]byte("term"), []byte{2})
		}))
		after, err := os.ReadFile(path)
		require.NoError(t, err)
		file := &cachedFile{cache: after, disk: slices.Clone(after)}
		copy(file.disk, before[:2*database.Info().PageSize])
		p := &persister{file: file}
		omitted.Apply(p)
		require.NoError(t, p.persist(int64(len(after))))
		if !bytes.Equal(file.disk, after) {
			return false
		}
	}
	return true
}

func TestPersistWritesWhatAFailedSyncHasDropped(t *testing.T) {
	require.True(t, persistsLostMeta(t, ""))
}

func TestRewriteMetaIsNeeded(t *testing.T) {
	testutil.SkipUnlessMutants(t)
	require.False(t, persistsLostMeta(t, omit.Of("boltfile.RuleRewriteMeta")))
}

// failingReader fails one of its reads.
type failingReader struct {
	*bytes.Reader
	remaining int
}

func (r *failingReader) ReadAt(data []byte, at int64) (int, error) {
	if r.remaining--; r.remaining == 0 {
		return 0, syscall.EIO
	}
	return r.Reader.ReadAt(data, at)
}

func TestFailedReadIsNoDamage(t *testing.T) {
	data := smallDatabase(t)
	for at := 1; ; at++ {
		file := &failingReader{bytes.NewReader(data), at}
		broken, err := findDamage(file, file.Size())
		require.NoError(t, broken, "read %d", at)
		if file.remaining > 0 {
			return
		}
		require.ErrorIs(t, err, syscall.EIO)
	}
}
