package pebblerows

import (
	"errors"
	"math/rand/v2"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/parts/rows"
	"github.com/viewline/viewline/internal/testing/testutil"
)

func randomBatches(t *testing.T) error {
	const keys = 300
	f, random := newFixture(t, Options{tableBytes: 4 << 10}, ""), rand.New(rand.NewPCG(1, 2))
	model, saved := content{}, content{}
	require.NoError(t, f.fold(nil))
	for range testutil.Size(40, 400) {
		batch := fill(random.IntN(keys), keys, 1+random.IntN(3), 1+random.IntN(60))
		for key := range fill(random.IntN(keys/2), random.IntN(keys), 1+random.IntN(2), 0) {
			batch[key] = ""
		}
		view, before := f.View(), model
		model = model.with(f.ingest(batch))
		err := errors.Join(before.compare(view, random.IntN(keys), random.IntN(keys)), model.compare(f, 0, keys))
		if view.Release(); err != nil {
			return err
		}
		switch random.IntN(8) {
		case 0, 1:
			require.NoError(t, f.fold(nil))
			saved = model
		case 2:
			require.NoError(t, f.restore())
			model = saved
		}
	}
	return nil
}

func cachedOverwrite(t *testing.T, omitted omit.Set) error {
	f := newFixture(t, Options{}, omitted)
	require.NoError(t, f.ingest(fill(0, 1, 1, 8)).compare(f, 0, 1))
	return f.ingest(fill(0, 1, 1, 9)).compare(f, 0, 1)
}

// sparseDeletes deletes enough keys for a range delete, but keeps those in between.
func sparseDeletes(t *testing.T, omitted omit.Set) error {
	const keys = 4 * rangeDeleteMin
	f := newFixture(t, Options{}, omitted)
	model := f.ingest(fill(0, keys, 1, 8))
	return model.with(f.ingest(fill(0, keys, 2, 0))).compare(f, 0, keys)
}

func lateFill(t *testing.T, omitted omit.Set) error {
	f := newFixture(t, Options{}, omitted)
	epoch := f.cache.epoch.Load()
	model := f.ingest(fill(0, 1, 1, 8))
	f.cache.fill(newCachedRow(keyOf(0), nil), epoch)
	return model.compare(f, 0, 1)
}

func leftovers(t *testing.T, omitted omit.Set) error {
	f := newFixture(t, Options{}, omitted)
	f.ingest(fill(0, 1, 1, 8))
	_, err := New(f.engine.options)
	if len(f.glob("rows/*")) > 0 {
		return errors.New("a working copy is left")
	}
	return err
}

func TestStoreEqualsAMap(t *testing.T)         { require.NoError(t, randomBatches(t)) }
func TestOverwriteOfCachedRow(t *testing.T)    { require.NoError(t, cachedOverwrite(t, "")) }
func TestSparseDeletes(t *testing.T)           { require.NoError(t, sparseDeletes(t, "")) }
func TestLateReadIsNotCached(t *testing.T)     { require.NoError(t, lateFill(t, "")) }
func TestNewRemovesWorkingCopies(t *testing.T) { require.NoError(t, leftovers(t, "")) }

func TestEachRuleIsNeeded(t *testing.T) {
	testutil.SkipUnlessMutants(t)
	scenarios := map[omit.Rule]func(*testing.T, omit.Set) error{
		"pebblerows.RuleInvalidate": cachedOverwrite, "pebblerows.RuleLateFill": lateFill, "pebblerows.RuleAdjacent": sparseDeletes,
		"pebblerows.RuleDamage": flippedBytes, "pebblerows.RuleSweep": leftovers, "pebblerows.RuleVerifyByClock": unreadDamage,
	}
	for rule, scenario := range scenarios {
		require.Error(t, scenario(t, omit.Of(rule)), "rule %s", rule)
	}
}

func TestRowCacheKeepsUnchangedAndHotKeys(t *testing.T) {
	f := newFixture(t, Options{}, "")
	f.engine.options.Caches.rows.reset(cacheBytesMin)
	f.ingest(fill(0, 10, 1, 1<<20))
	f.Get("absent")
	for i := range 10 {
		require.False(t, f.Cached(keyOf(i)))
		f.Get(keyOf(i))
		require.True(t, f.Cached(keyOf(i)) && f.Cached("absent"))
	}
	f.ingest(fill(9, 10, 1, 1))
	require.False(t, f.Cached(keyOf(0)) || f.Cached(keyOf(9)))
	require.True(t, f.Cached(keyOf(8)))
	f.cache.invalidate(make([]uint64, changedKeysMax))
	require.False(t, f.Cached(keyOf(8)))
}

func TestAnUnchangedStoreSurvivesRestarts(t *testing.T) {
	f, model := newFixture(t, Options{}, ""), content{}
	for _, batch := range []content{nil, nil, fill(0, 10, 1, 8), nil, nil, fill(5, 15, 1, 9), nil} {
		require.NoError(t, f.fold(batch))
		require.NoError(t, f.restore())
		model = model.with(batch)
		require.NoError(t, model.compare(f, 0, 15))
	}
}

func TestFailedBatchChangesNothing(t *testing.T) {
	f := newFixture(t, Options{tableBytes: 100}, "")
	require.ErrorIs(t, f.Ingest(func(add func(string, []byte) error) error {
		fill(0, 5, 1, 50).batch(add)
		add(keyOf(0), nil) // Ingest must report an ignored error
		return nil
	}), errOrder)
	require.NoError(t, content{}.compare(f, 0, 5))
	require.Empty(t, f.glob("rows/*/*"))
}

func TestCloseDuringUse(t *testing.T) {
	f := newFixture(t, Options{}, "")
	model := f.ingest(fill(0, 100, 1, 8))
	view, cursor := f.View(), f.Iterate("k", "l", false)
	var started, ended sync.WaitGroup
	for _, use := range []func() error{
		func() error { return model.compare(f, 0, 100) },
		func() error { return model.compare(view, 0, 100) },
		func() error { return f.fold(model) },
	} {
		started.Add(1)
		ended.Go(func() {
			err := use()
			for started.Done(); err == nil; {
				err = use()
			}
			assert.ErrorIs(t, err, rows.ErrClosed)
		})
	}
	started.Wait()
	require.NoError(t, f.Close())
	ended.Wait()
	cursor.Next()
	require.ErrorIs(t, cursor.Close(), rows.ErrClosed)
	view.Release()
	require.ErrorIs(t, model.compare(f.View(), 0, 1), rows.ErrClosed)
	require.NoError(t, f.Stats().Damage)
	require.Empty(t, f.glob("rows/*"))
}

func TestLoadInKeyOrderRewritesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, Options{}, "")
		for i := range 12 {
			f.ingest(fill(100*i, 100*i+100, 1, 91))
		}
		time.Sleep(time.Second)
		require.Zero(t, f.db.Metrics().Compact.Count)
		require.NoError(t, errors.Join(f.fold(nil), f.restore()))
		require.EqualValues(t, 1200, f.Stats().Rows)
		require.InEpsilon(t, 120_000, f.Stats().RowBytes, 0.1)
	})
}

func TestDeletesFreeSpaceWithoutFurtherWrites(t *testing.T) {
	for name, deletes := range map[string]content{"range": fill(0, 1000, 1, 0), "scattered": fill(0, 2000, 2, 0)} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t, Options{tableBytes: 128 << 10}, "")
				require.NoError(t, f.fold(fill(0, 2000, 1, 500)))
				require.False(t, f.engine.NeedsCheckpoint())
				view := f.View()
				f.ingest(deletes)
				time.Sleep(5 * time.Second)
				view.Release()
				time.Sleep(5 * time.Second)
				require.True(t, f.engine.NeedsCheckpoint())
				require.NoError(t, f.fold(nil))
				require.False(t, f.engine.NeedsCheckpoint())
				var stored int64
				for _, path := range f.glob("file-*") {
					status, _ := os.Stat(path)
					stored += status.Size()
				}
				require.Less(t, stored, int64(750_000))
				require.InEpsilon(t, 1000, f.Stats().Rows, 0.1)
			})
		})
	}
}

func TestDeletingLargeRowsAmongSmallOnesFreesSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, Options{}, "")
		f.ingest(fill(0, 1000, 1, 8).with(fill(0, 1000, 100, 100_000)))
		require.Greater(t, f.Stats().DiskBytes, int64(900_000))
		f.ingest(fill(0, 1000, 100, 0))
		time.Sleep(5 * time.Second)
		require.Less(t, f.Stats().DiskBytes, int64(100_000))
	})
}

// VR's storage truncates the large files that it removes.
func TestStoreOutlivesItsCheckpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, model := newFixture(t, Options{}, ""), fill(0, 5, 1, 1<<20)
		require.NoError(t, f.fold(model))
		first := f.store
		empty, err := f.engine.Create()
		require.NoError(t, err)
		f.store = empty.(*store)
		require.NoError(t, f.fold(nil))
		time.Sleep(time.Second)
		require.NoError(t, model.compare(first, 0, 5))
	})
}

// BenchmarkUniformGet reads a store that is much larger than its caches.
func BenchmarkUniformGet(b *testing.B) {
	const keys, batchKeys = 10_000_000, 400_000
	f, value, random := newFixture(b, Options{}, ""), make([]byte, 128), rand.NewChaCha8([32]byte{})
	ingest := func(first, step int) {
		require.NoError(b, f.Ingest(func(add func(string, []byte) error) error {
			for i := range batchKeys {
				random.Read(value)
				add(keyOf(first+i*step), value)
			}
			return nil
		}))
	}
	start := time.Now()
	for first := 0; first < keys; first += batchKeys {
		ingest(first, 1)
	}
	load := time.Since(start)
	for first := range 3 {
		ingest(first, keys/batchKeys)
	}
	for b.Loop() {
		f.Get(keyOf(rand.IntN(keys)))
	}
	b.ReportMetric(float64(load)/keys, "ns/loaded-key")
}
