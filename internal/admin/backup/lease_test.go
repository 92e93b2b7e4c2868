package backup

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// memoryStore is a Store like a bucket: it has no Lock. Copies share the files.
type memoryStore struct {
	mu    *sync.Mutex
	files map[string][]byte
	// around runs each operation, and may delay or fail it.
	around func(operation func() error) error
}

func newMemoryStore() memoryStore {
	return memoryStore{mu: &sync.Mutex{}, files: map[string][]byte{}, around: func(operation func() error) error { return operation() }}
}

func (m memoryStore) do(operation func() error) error {
	return m.around(func() error {
		m.mu.Lock()
		defer m.mu.Unlock()
		return operation()
	})
}

func (m memoryStore) String() string { return "memory" }

func (m memoryStore) Write(_ context.Context, name string, data []byte) error {
	return m.do(func() error { m.files[name] = bytes.Clone(data); return nil })
}

func (m memoryStore) Replace(_ context.Context, name string, old, data []byte) error {
	return m.do(func() error {
		if !bytes.Equal(m.files[name], old) {
			return ErrBusy
		}
		m.files[name] = data
		return nil
	})
}

func (m memoryStore) Read(_ context.Context, name string, _ int64) (data []byte, err error) {
	err = m.do(func() error {
		if data = m.files[name]; data == nil {
			return fs.ErrNotExist
		}
		return nil
	})
	return data, err
}

func (m memoryStore) List(context.Context) (map[string]int64, error) {
	sizes := map[string]int64{}
	return sizes, m.do(func() error {
		for name, data := range m.files {
			sizes[name] = int64(len(data))
		}
		return nil
	})
}

func (m memoryStore) Remove(_ context.Context, name string) error {
	return m.do(func() error { delete(m.files, name); return nil })
}

// listed returns the timestamps in the manifest, and checks that all their files exist.
func (m memoryStore) listed(t *testing.T) (timestamps []txn.Timestamp) {
	m.mu.Lock()
	defer m.mu.Unlock()
	manifest, err := decodeManifest(m.files[ManifestFile], m)
	if m.files[ManifestFile] == nil || !assert.NoError(t, err) {
		return nil
	}
	for _, b := range manifest.Backups {
		timestamps = append(timestamps, b.Timestamp)
		for _, file := range b.Files {
			assert.Contains(t, m.files, file.Name)
		}
	}
	return timestamps
}

// TestConcurrentCommands runs backups and prunes whose operations stall for longer than a lease, fail, or lose their response. After each
// operation every listed backup is complete, and a backup that reports success was listed.
func TestConcurrentCommands(t *testing.T) {
	succeeded, refused := 0, 0
	seeds := testutil.Size(60, 600)
	for seed := uint64(0); seed < uint64(seeds) && !t.Failed(); seed++ {
		synctest.Test(t, func(t *testing.T) {
			shared, random, seen := newMemoryStore(), rand.New(rand.NewPCG(seed, 0)), map[txn.Timestamp]bool{}
			var mu sync.Mutex
			draw := func(n int) int {
				mu.Lock()
				defer mu.Unlock()
				return random.IntN(n)
			}
			store := shared
			store.around = func(operation func() error) error {
				time.Sleep(time.Duration(1 + draw([]int{1e9, 1e9, 1e9, 1e9, 1e10, int(3 * leaseDuration)}[draw(6)])))
				if draw(40) == 0 {
					return errFull
				}
				err := operation()
				mu.Lock()
				for _, at := range shared.listed(t) {
					seen[at] = true
				}
				mu.Unlock()
				return errors.Join(err, map[int]error{0: errFull}[draw(40)])
			}
			results := make([]error, 8)
			var commands sync.WaitGroup
			for i := range results {
				commands.Go(func() {
					time.Sleep(time.Duration(draw(int(4 * leaseDuration))))
					if results[i] = addBackup(t.Context(), store, txn.Timestamp(i+1), false, puts(nil, 0, "a"), puts(nil, 0, "b")); i%4 == 0 {
						_, _ = Prune(t.Context(), store, PruneOptions{})
					}
				})
			}
			commands.Wait()
			for i, err := range results {
				if err == nil {
					succeeded++
					assert.True(t, seen[txn.Timestamp(i+1)], "seed %d: backup %d", seed, i+1)
				} else if errors.Is(err, ErrBusy) {
					refused++
				}
			}
		})
	}
	require.Greater(t, min(succeeded, refused), seeds/3)
}

// TestLease: a running command keeps others out however long it takes, and a killed one for two minutes.
func TestLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, ctx := newMemoryStore(), t.Context()
		require.NoError(t, addBackup(ctx, store, 1, false))
		var held []byte
		keep := func(found *Manifest) (*Manifest, error) { return found, nil }
		hold := func(_ context.Context, m Manifest) ([]Backup, error) {
			time.Sleep(time.Hour)
			synctest.Wait()
			require.ErrorIs(t, addBackup(ctx, store, 2, false), ErrBusy)
			_, err := Prune(ctx, store, PruneOptions{})
			require.ErrorIs(t, err, ErrBusy)
			held = store.files[ManifestFile]
			return m.Backups, nil
		}
		require.NoError(t, editManifest(ctx, store, edit{admit: keep, change: hold}))
		require.NoError(t, addBackup(ctx, store, 2, false))

		directory := NewDirectory(tempdir.New(t))
		require.NoError(t, errors.Join(directory.Write(ctx, ManifestFile, held), store.Write(ctx, ManifestFile, held))) // as after kill -9
		require.NoError(t, addBackup(ctx, directory, 2, false), "the directory's lock shows that this host's command has ended")
		host, _ := os.Hostname()
		require.NoError(t, directory.Write(ctx, ManifestFile, bytes.Replace(held, []byte(`"host": "`+host), []byte(`"host": "other`), 1)))
		require.ErrorIs(t, addBackup(ctx, directory, 2, false), ErrBusy)
		time.Sleep(2*time.Minute - time.Nanosecond)
		require.ErrorContains(t, addBackup(ctx, store, 2, false), "its lease expires at 2000-01-01T01:02:00Z")
		time.Sleep(time.Nanosecond)
		require.NoError(t, addBackup(ctx, store, 2, false))
	})
}
