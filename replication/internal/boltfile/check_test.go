package boltfile

import (
	"bytes"
	"encoding/binary"
	"hash/fnv"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/viewline/viewline/internal/testing/testutil"
)

// opened opens a database with the same options as both backends.
func opened(t testing.TB, path string) *bbolt.DB {
	t.Helper()
	database, err := bbolt.Open(path, 0o600, &bbolt.Options{NoFreelistSync: true, FreelistType: bbolt.FreelistMapType})
	require.NoError(t, err)
	return database
}

// smallDatabase returns the content of a database with a few pages: a log with a branch page, and a bucket with one
// small value.
func smallDatabase(t testing.TB) []byte {
	t.Helper()
	path := filepath.Join(t.TempDir(), "small.db")
	database := opened(t, path)
	for range 2 {
		require.NoError(t, database.Update(func(tx *bbolt.Tx) error {
			log, err := tx.CreateBucketIfNotExists([]byte("log"))
			require.NoError(t, err)
			for i := range uint64(12) {
				require.NoError(t, log.Put(binary.BigEndian.AppendUint64(nil, i), make([]byte, 2700)))
			}
			state, err := tx.CreateBucketIfNotExists([]byte("state"))
			require.NoError(t, err)
			return state.Put([]byte("term"), []byte{1})
		}))
	}
	require.NoError(t, database.Close())
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	return data
}

// check returns the result of Check for these bytes.
func check(data []byte) error {
	_, err := Check(bytes.NewReader(data), int64(len(data)))
	return err
}

// TestHealthyDatabasesPass: the check accepts every database that bbolt creates, with several levels of branch
// pages, overflow pages and deletions.
func TestHealthyDatabasesPass(t *testing.T) {
	random := rand.New(rand.NewPCG(8, 9))
	path := filepath.Join(t.TempDir(), "healthy.db")
	database := opened(t, path)
	defer func() { require.NoError(t, database.Close()) }()
	database.NoSync = true
	for round := range testutil.Size(15, 60) {
		require.NoError(t, database.Update(func(tx *bbolt.Tx) error {
			bucket, err := tx.CreateBucketIfNotExists([]byte{byte('a' + round%3)})
			require.NoError(t, err)
			for range 200 {
				key := make([]byte, 1+random.IntN(60))
				binary.BigEndian.PutUint16(append(key, 0, 0)[:2], uint16(random.IntN(3000)))
				key[0] = byte(random.Uint32())
				if random.IntN(3) == 0 {
					require.NoError(t, bucket.Delete(key))
					continue
				}
				require.NoError(t, bucket.Put(key, make([]byte, random.IntN(1+100*random.IntN(100)))))
			}
			return nil
		}))
		data, err := os.ReadFile(path)
		require.NoError(t, err)
		require.NoError(t, check(data), "round %d", round)
	}
}

// TestBrokenStructures damages one thing at a time.
func TestBrokenStructures(t *testing.T) {
	page := os.Getpagesize()
	order := binary.NativeEndian
	good := smallDatabase(t)
	s := checker{file: bytes.NewReader(good), bytes: int64(len(good)), seen: map[uint64]bool{}}
	require.NoError(t, s.readMetas())
	root := int(s.meta.root) * page
	newest := int(s.meta.transaction%2)*page + pageHeaderBytes
	resum := func(data []byte) {
		sum := fnv.New64a()
		_, _ = sum.Write(data[newest : newest+metaBytes-8])
		order.PutUint64(data[newest+metaBytes-8:], sum.Sum64())
	}
	for name, test := range map[string]struct {
		damage func(data []byte)
		says   string
	}{
		"meta checksum":       {func(data []byte) { data[newest+20] ^= 1 }, "checksum"},
		"meta magic":          {func(data []byte) { data[newest] ^= 1 }, "not a bbolt file"},
		"transaction numbers": {func(data []byte) { order.PutUint64(data[newest+48:], s.meta.transaction+2); resum(data) }, "more than one transaction apart"},
		"parity":              {func(data []byte) { order.PutUint64(data[newest+48:], s.meta.transaction+1); resum(data) }, "inconsistent"},
		"page size":           {func(data []byte) { order.PutUint32(data[newest+8:], 100); resum(data) }, "pages of 100 bytes"},
		"list of free pages":  {func(data []byte) { order.PutUint64(data[newest+32:], 2); resum(data) }, "unexpected freelist"},
		"high-water mark":     {func(data []byte) { order.PutUint64(data[newest+40:], 1<<40); resum(data) }, "pages in a file"},
		"root of another":     {func(data []byte) { order.PutUint64(data[newest+16:], 0); resum(data) }, "page 0"},
		"page number":         {func(data []byte) { data[root] ^= 0x80 }, "the header has page id"},
		"page kind":           {func(data []byte) { data[root+8] = 0x10 }, "invalid flags"},
		"count":               {func(data []byte) { order.PutUint16(data[root+10:], 60000) }, "60000 elements"},
		"overflow":            {func(data []byte) { order.PutUint32(data[root+12:], 1<<30) }, "overflow pages exceed"},
		"position":            {func(data []byte) { order.PutUint32(data[root+16+4:], 1<<20) }, "too short"},
		"key length":          {func(data []byte) { order.PutUint32(data[root+16+8:], 0) }, "empty key"},
		"value length":        {func(data []byte) { order.PutUint32(data[root+16+12:], 1<<31) }, "too short"},
		"bucket in plain":     {func(data []byte) { data[root+16] = 4 }, "invalid flags 0x4"},
	} {
		t.Run(name, func(t *testing.T) {
			data := bytes.Clone(good)
			test.damage(data)
			require.ErrorContains(t, check(data), test.says)
		})
	}
}

// TestPageReferencedTwice: a tree with a loop, in which bbolt would run until the stack overflows.
func TestPageReferencedTwice(t *testing.T) {
	good := smallDatabase(t)
	page := os.Getpagesize()
	s := checker{file: bytes.NewReader(good), bytes: int64(len(good)), seen: map[uint64]bool{}}
	require.NoError(t, s.readMetas())
	// The first element of the root page is the bucket of the log. Its value begins with the number of the log's
	// root page.
	root := int(s.meta.root) * page
	elements, err := pageElements(good[root:root+page], leafPage)
	require.NoError(t, err)
	require.Equal(t, "log", string(elements[0].key))
	log := int(binary.NativeEndian.Uint64(elements[0].value)) * page
	require.Equal(t, uint16(branchPage), binary.NativeEndian.Uint16(good[log+8:]), "the log has branches")
	loop := bytes.Clone(good)
	binary.NativeEndian.PutUint64(loop[log+16+8:], uint64(log/page))
	require.ErrorContains(t, check(loop), "referenced twice")
}

func FuzzCheck(f *testing.F) {
	f.Add([]byte{})
	f.Add(smallDatabase(f))
	f.Fuzz(func(_ *testing.T, data []byte) {
		_ = check(data) // any bytes must give an answer and no panic
	})
}
