package pebblerows

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/parts/rows"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
	"github.com/viewline/viewline/replication/vr/storage"
)

// content is the model of a store, or a batch, in which "" deletes.
type content map[string]string

func keyOf(i int) string { return fmt.Sprintf("k%08d", i) }

// fill returns random values of one size for every step-th key in [from, to).
func fill(from, to, step, size int) content {
	c, value, random := content{}, make([]byte, size), rand.NewChaCha8([32]byte{byte(from), byte(to), byte(step)})
	for i := from; i < to; i += step {
		random.Read(value)
		c[keyOf(i)] = string(value)
	}
	return c
}

func (c content) batch(add func(string, []byte) error) error {
	for _, key := range slices.Sorted(maps.Keys(c)) {
		if err := add(key, append([]byte(nil), c[key]...)); err != nil {
			return err
		}
	}
	return nil
}

func (c content) with(batch content) content {
	next := maps.Clone(c)
	maps.Copy(next, batch)
	maps.DeleteFunc(next, func(_, value string) bool { return value == "" })
	return next
}

var errDiffers = errors.New("the store differs from the model")

// compare reads the keys in [from, to) in all ways.
func (c content) compare(reader rows.Reader, from, to int) error {
	var want []string
	for i := from; i < to; i++ {
		value, err := reader.Get(keyOf(i))
		if err != nil {
			return err
		}
		if string(value) != c[keyOf(i)] {
			return fmt.Errorf("%w at key %d", errDiffers, i)
		}
		if value != nil {
			want = append(want, keyOf(i)+string(value))
		}
	}
	for _, reverse := range []bool{false, true} {
		var got []string
		cursor := reader.Iterate(keyOf(from), keyOf(to), reverse)
		for key, value := cursor.Next(); key != ""; key, value = cursor.Next() {
			got = append(got, key+string(value))
		}
		if err := cursor.Close(); err != nil {
			return err
		}
		if !slices.Equal(want, got) {
			return fmt.Errorf("%w in a scan", errDiffers)
		}
		slices.Reverse(want)
	}
	return nil
}

// fixture is a store whose checkpoints are in a VR storage.
type fixture struct {
	*store
	t         testing.TB
	directory string
	storage   vr.FileStorage
	op        core.OpNumber
}

func newFixture(t testing.TB, options Options, omitted omit.Set) *fixture {
	t.Helper()
	f := &fixture{t: t, directory: t.TempDir()}
	require.NoError(t, storage.CreateLog(f.directory, storage.LogBolt))
	disk, err := storage.Open(f.directory, storage.Options{})
	require.NoError(t, err)
	_, err = disk.Load()
	require.NoError(t, err)
	options.Directory = filepath.Join(f.directory, "rows")
	options.Caches = &Caches{Memory: func() int64 { return 256 << 20 }}
	if omitted != "" {
		omitted.Apply(options.Caches)
	}
	engine, err := New(options)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, errors.Join(engine.Close(), disk.Close())) })
	created, err := engine.Create()
	require.NoError(t, err)
	f.store, f.storage = created.(*store), disk.(vr.FileStorage)
	return f
}

func (f *fixture) ingest(batch content) content {
	f.t.Helper()
	require.NoError(f.t, f.Ingest(batch.batch))
	return batch
}

// fold writes a checkpoint with a batch, which may be nil.
func (f *fixture) fold(batch content) error {
	f.op++
	meta := core.CheckpointMeta{Op: f.op}
	return f.storage.WriteFileCheckpoint(meta, func(head io.Writer, files replication.FileWriter) error {
		if err := f.Ingest(batch.batch); err != nil {
			return err
		}
		id, err := f.Save(files)
		head.Write(id[:])
		return err
	})
}

// restore replaces the store with that of the last checkpoint.
func (f *fixture) restore() error {
	require.NoError(f.t, f.Close())
	return f.storage.ReadFileCheckpoint(func(_ core.CheckpointMeta, head io.Reader, r replication.FileReader) error {
		id, _ := io.ReadAll(head)
		opened, err := f.engine.Open(replication.FileID(id), r)
		if err == nil {
			f.store = opened.(*store)
		}
		return err
	})
}

func (f *fixture) glob(pattern string) []string {
	paths, _ := filepath.Glob(filepath.Join(f.directory, pattern))
	return paths
}
