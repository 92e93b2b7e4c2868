package raft

import (
	"io"
	"path/filepath"
	"testing"
	"time"

	hraft "github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"
)

type logAndStableStore interface {
	hraft.LogStore
	hraft.StableStore
	io.Closer
}

// boltStores returns this package's store and raft-boltdb, which earlier releases use.
func boltStores(t testing.TB) map[string]func(path string) logAndStableStore {
	options := boltOptions()
	options.NoSync = true
	return map[string]func(string) logAndStableStore{
		"own": func(path string) logAndStableStore {
			store, err := newBoltStore(path, options)
			require.NoError(t, err)
			return store
		},
		"raft-boltdb": func(path string) logAndStableStore {
			store, err := raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: options, NoSync: true})
			require.NoError(t, err)
			return store
		},
	}
}

// TestBoltStoreHasTheFormatOfRaftBoltDB checks that both store the same bytes, and read each other's files.
func TestBoltStoreHasTheFormatOfRaftBoltDB(t *testing.T) {
	logs := entries(1, 400, 100)
	logs[10] = &hraft.Log{Index: 11, Term: 1 << 40, Type: hraft.LogNoop}
	logs[11].Data, logs[12].Data = make([]byte, 70_000), []byte{1}
	logs[13].AppendedAt = time.Unix(1_700_000_000, 5).UTC()
	contents, pages := map[string]map[string]string{}, map[string]int{}
	for name, open := range boltStores(t) {
		path := filepath.Join(t.TempDir(), databaseName)
		store := open(path)
		_, err := store.GetUint64([]byte(keyCurrentTerm))
		require.EqualError(t, err, "not found")
		require.NoError(t, store.SetUint64([]byte(keyCurrentTerm), 7))
		require.NoError(t, store.StoreLogs(logs))
		require.NoError(t, store.DeleteRange(0, 5))
		require.NoError(t, store.DeleteRange(300, 1000))
		require.NoError(t, store.Close())
		for _, open := range boltStores(t) {
			store := open(path)
			term, err := store.GetUint64([]byte(keyCurrentTerm))
			require.NoError(t, err)
			require.EqualValues(t, 7, term)
			require.ErrorIs(t, store.GetLog(5, &hraft.Log{}), hraft.ErrLogNotFound)
			first, last, err := bounds(store)
			require.NoError(t, err)
			read, err := readBatch(store, first, last)
			require.NoError(t, err)
			require.NoError(t, store.Close())
			require.Equal(t, logs[5:299], read)
		}
		db, err := bbolt.Open(path, 0o600, boltOptions())
		require.NoError(t, err)
		contents[name] = map[string]string{}
		require.NoError(t, db.View(func(tx *bbolt.Tx) error {
			pages[name] = tx.Bucket([]byte(bucketLogs)).Stats().LeafPageN
			return tx.ForEach(func(bucket []byte, b *bbolt.Bucket) error {
				return b.ForEach(func(key, value []byte) error {
					contents[name][string(bucket)+string(key)] = string(value)
					return nil
				})
			})
		}))
		require.NoError(t, db.Close())
	}
	require.Equal(t, contents["raft-boltdb"], contents["own"])
	require.Less(t, pages["own"], pages["raft-boltdb"]*2/3)
}

// BenchmarkBoltStore appends batches of 64 entries without fsync, and keeps the newest 65,536 to 131,072 entries.
func BenchmarkBoltStore(b *testing.B) {
	const batch, interval = 64, 1 << 16
	for name, open := range boltStores(b) {
		b.Run(name, func(b *testing.B) {
			store := open(filepath.Join(b.TempDir(), databaseName))
			defer store.Close()
			b.ReportAllocs()
			var truncations time.Duration
			for last := uint64(batch); b.Loop(); last += batch {
				require.NoError(b, store.StoreLogs(entries(last-batch+1, last, 200)))
				if begun := time.Now(); last%interval == 0 {
					require.NoError(b, store.DeleteRange(0, last-interval))
					truncations += time.Since(begun)
				}
			}
			b.ReportMetric(float64(truncations)/float64(b.N), "truncate-ns/op")
		})
	}
}
