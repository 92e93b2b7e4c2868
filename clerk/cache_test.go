package clerk

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk/internal/workset"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/txn"
)

func startCached(t *testing.T) (*store, *Clerk) {
	return startStoreWith(t, Options{CacheBytes: 10_000})
}

// overtake simulates a write by another client.
func (s *store) overtake(oid, value string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.put(oid, value)
}

// costs returns the number of requests that the shard receives during the call.
func (s *store) costs(do func()) int {
	before := s.requests()
	do()
	return s.requests() - before
}

// forget clears the cache's record that a key changes often.
func (c *cache) forget(oid string) { c.staleness.slot(oid).Store(0) }

// copies copies a value in a transaction, and returns the value that each run of the function read.
func copies(t *testing.T, c *Clerk, from, to string) (seen []string) {
	t.Helper()
	require.NoError(t, c.Update(t.Context(), func(tx *Txn) error {
		value, err := tx.Get(t.Context(), from)
		if errors.Is(err, ErrNotFound) {
			value, err = []byte("nothing"), nil
		}
		seen = append(seen, string(value))
		return errors.Join(err, tx.Put(to, value))
	}))
	return seen
}

// TestCachedReadsSendNoRequest: a transaction whose reads all hit the cache sends only its commit. The cache holds
// earlier transactions' reads, including absent keys, and writes. The timestamp is requested at the first read.
func TestCachedReadsSendNoRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := startCached(t)
		s.overtake("settings", "blue")
		require.Equal(t, 2, s.costs(func() { copies(t, c, "settings", "a") }), "a read and a commit")
		require.Equal(t, 2, s.costs(func() { copies(t, c, "absent", "b") }))
		require.NoError(t, c.Update(t.Context(), func(tx *Txn) error { // it shows that the four entries are one state
			_, err := tx.GetMulti(t.Context(), "settings", "a", "b", "absent")
			return err
		}))
		require.Equal(t, 1, s.costs(func() {
			require.NoError(t, c.Update(t.Context(), func(tx *Txn) error {
				before := s.last
				for oid, want := range map[string]string{"settings": "blue", "a": "blue", "b": "nothing"} {
					value, err := tx.Get(t.Context(), oid)
					require.NoError(t, err)
					require.Equal(t, want, string(value))
				}
				synctest.Wait()
				require.Equal(t, before+1, s.last)
				_, err := tx.GetMulti(t.Context(), "absent", "absent")
				require.NoError(t, err)
				require.Equal(t, 4, tx.set.Keys(), "different keys")
				return nil
			}))
		}), "the validation of the reads")
	})
}

// TestStaleCacheEntriesCauseARetry: a function that read a stale entry is retried with the current value, even if it
// returned an error. Calls other than Update see the current value immediately.
func TestStaleCacheEntriesCauseARetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := startCached(t)
		for _, s.newest = range []bool{true, false} {
			s.overtake("a", "old")
			copies(t, c, "a", "b")
			c.cache.forget("a")
			s.overtake("a", "new")
			for name, get := range map[string]func(context.Context, string) ([]byte, error){"Get": c.Get, "GetLatest": c.GetLatest} {
				value, err := get(t.Context(), "a")
				require.NoError(t, err)
				require.Equal(t, "new", string(value), name)
			}
			requests := 2 // the rejection of the first run carries the value for the second
			if !s.newest {
				requests = 3
			}
			require.Equal(t, requests, s.costs(func() { require.Equal(t, []string{"old", "new"}, copies(t, c, "a", "b")) }))
			c.cache.forget("a")
			require.Equal(t, 1, s.costs(func() { require.Equal(t, []string{"new"}, copies(t, c, "a", "b")) }))

			c.cache.forget("a")
			s.overtake("a", "good")
			own, runs := errors.New("it is not good"), 0
			check := func(tx *Txn) error {
				runs++
				if value, err := tx.Get(t.Context(), "a"); err != nil || string(value) != "good" {
					return errors.Join(err, own)
				}
				return nil
			}
			require.NoError(t, c.Update(t.Context(), check))
			require.Equal(t, 2, runs)
			c.cache.forget("a")
			s.overtake("a", "bad")
			require.ErrorIs(t, c.Update(t.Context(), check), own)
			require.Equal(t, 4, runs, "the first run read the stale value")
		}
	})
}

// TestOnlyTheFirstRunUsesTheCache: retries read from the shards, even keys that other transactions have cached since.
func TestOnlyTheFirstRunUsesTheCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := startCached(t)
		copies(t, c, "a", "b")
		s.overtake("a", "1")
		runs := 0
		require.NoError(t, c.Update(t.Context(), func(tx *Txn) error {
			if runs++; runs == 2 {
				c.cache.forget("a")
				copies(t, c, "a", "c")
				s.overtake("a", "2")
			}
			_, err := tx.Get(t.Context(), "a")
			return err
		}))
		require.Equal(t, 2, runs)
	})
}

// TestHotKeysBypassTheCache: a hot key is usually read from its shard, until a read finds it unchanged.
func TestHotKeysBypassTheCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := startCached(t)
		runs := 0
		for i := range 200 {
			s.overtake("a", fmt.Sprint(i))
			runs += len(copies(t, c, "a", "b"))
		}
		require.Greater(t, runs, 200)
		require.Less(t, runs, 250)
		for tries := 0; c.cache.staleness.slot("a").Load() > 0; tries++ {
			require.Less(t, tries, 100_000)
			copies(t, c, "a", "b")
		}
		require.Equal(t, 1, s.costs(func() { copies(t, c, "a", "b") }))
	})
}

// TestAppendToACachedValue: two functions that append to a cached value do not share memory.
func TestAppendToACachedValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := startCached(t)
		s.overtake("read", "12345")
		copies(t, c, "read", "written")
		for _, oid := range []string{"read", "written"} {
			var longer [2][]byte
			for i := range longer {
				require.NoError(t, c.Update(t.Context(), func(tx *Txn) error {
					value, err := tx.Get(t.Context(), oid)
					longer[i] = append(value, byte('a'+i)) //nolint:gocritic // as programs do before a Put
					return err
				}))
			}
			require.Equal(t, "12345a 12345b", string(longer[0])+" "+string(longer[1]))
		}
	})
}

// TestCacheAfterAnUnknownOutcome: all keys that the transaction used are evicted.
func TestCacheAfterAnUnknownOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := startCached(t)
		s.overtake("a", "1")
		copies(t, c, "a", "b")
		require.Len(t, c.cache.entries, 2)
		s.shard = nil // the shard does not respond
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err := c.Update(ctx, func(tx *Txn) error {
			_, err := tx.Get(ctx, "a")
			return errors.Join(err, tx.Put("b", nil))
		})
		require.ErrorIs(t, err, ErrOutcomeUnknown)
		require.Empty(t, c.cache.entries)
		require.Zero(t, c.cache.bytes)
	})
}

// TestCacheOfAWriteThatKeepsItsExpiry: a put that the clerk merged from several operations can also expire.
func TestCacheOfAWriteThatKeepsItsExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := startCached(t)
		s.objects["a"] = stored{value: []byte("1"), version: 1, expires: 5000}
		require.NoError(t, c.Update(t.Context(), func(tx *Txn) error { return errors.Join(tx.Add("a", 1), tx.Max("a", 7), tx.Put("b", nil)) }))
		require.Equal(t, 5*time.Second, s.expiresAfter("a"))
		require.Len(t, c.cache.entries, 1)
	})
}

func valueFor(oid string, size int) workset.Read {
	return workset.Read{Entry: txn.ReadEntry{OID: oid, Printed: true}, Value: workset.ValueOf(true, make([]byte, size))}
}

// TestUncacheableValues: such a value also evicts the key's previous entry.
func TestUncacheableValues(t *testing.T) {
	const limit = 1000
	noFingerprint, expiring := valueFor("a", 1), valueFor("a", 1)
	noFingerprint.Entry.Printed, expiring.Expires = false, 5
	for name, bring := range map[string]func(*cache){
		"a value that expires":      func(c *cache) { c.addRead(expiring) },
		"one without a fingerprint": func(c *cache) { c.addRead(noFingerprint) },
		"a value that is too large": func(c *cache) { c.addRead(valueFor("a", limit)) },
		"a put that expires":        func(c *cache) { c.addWrites(5, []txn.WriteEntry{{OID: "a", Kind: txn.Put, Lasts: 1}}) },
		"a put too large": func(c *cache) {
			c.addWrites(5, []txn.WriteEntry{{OID: "a", Kind: txn.Put, Value: make([]byte, limit)}})
		},
		"a delete": func(c *cache) { c.addWrites(5, []txn.WriteEntry{{OID: "a", Kind: txn.Delete}}) },
		"a change": func(c *cache) { c.addWrites(5, []txn.WriteEntry{{OID: "a", Kind: txn.Add, Value: []byte("1")}}) },
	} {
		t.Run(name, func(t *testing.T) {
			c := newCache(limit)
			c.put(valueFor("a", 1))
			bring(c)
			_, found := c.get("a", env.Machine())
			require.False(t, found)
			require.Zero(t, c.bytes)
		})
	}
}

// Another run may use the cache after a commit has recorded its reads, and before it has stored all its writes.
func TestCommitExtendsNoValueThatItOverwrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, c := startCached(t)
		omit.Of("clerk.RuleOwnWriteEndsSpan").Apply(c)
		tx := c.Begin()
		defer tx.Abort()
		for _, oid := range []string{"kept", "written"} {
			read := valueFor(oid, 1)
			read.Span = workset.At(10)
			c.cache.put(read)
			tx.set.AddRead(read)
		}
		require.NoError(t, tx.Put("written", nil))

		c.cache.recordValid(20, &tx.set)
		kept, _ := c.cache.get("kept", c.env)
		require.EqualValues(t, 20, kept.Span.Snapshot())
		written, _ := c.cache.get("written", c.env)
		require.Equal(t, !omit.Enabled, written.Span.Snapshot() == 10)
	})
}

// TestCacheIsBounded: the least recently used entry is evicted first.
func TestCacheIsBounded(t *testing.T) {
	c := newCache(3 * (cacheEntryOverhead + 101))
	for _, oid := range []string{"a", "b", "c"} {
		c.put(valueFor(oid, 100))
	}
	_, found := c.get("a", env.Machine())
	require.True(t, found)
	c.put(valueFor("d", 50))
	require.Len(t, c.entries, 3)
	_, found = c.get("b", env.Machine())
	require.False(t, found)
	c.put(valueFor("d", 101))
	require.Len(t, c.entries, 2)
	_, found = c.get("c", env.Machine())
	require.False(t, found)

	var work sync.WaitGroup
	for seed := range uint64(8) {
		work.Go(func() {
			random := rand.New(rand.NewPCG(seed, 1))
			for range 2000 {
				switch oid := fmt.Sprint(random.IntN(9)); random.IntN(3) {
				case 0:
					c.drop(oid)
				case 1:
					c.get(oid, env.Machine())
				default:
					c.put(valueFor(oid, random.IntN(300)))
				}
			}
		})
	}
	work.Wait()
	bytes := 0
	for element := c.list.Front(); element != nil; element = element.Next() {
		bytes += cachedBytes(element.Value.(*workset.Read))
	}
	require.Equal(t, bytes, c.bytes)
	require.LessOrEqual(t, bytes, c.capacity)
	require.Len(t, c.entries, c.list.Len())
}

// TestCacheSizeMatchesHeapUsage: cached keys and values do not retain the larger buffers that they were sliced from.
func TestCacheSizeMatchesHeapUsage(t *testing.T) {
	heap := func() int {
		for range 2 { // the first collection does not free the contents of a sync.Pool
			runtime.GC()
		}
		var memory runtime.MemStats
		runtime.ReadMemStats(&memory)
		return int(memory.HeapAlloc)
	}
	c := newCache(10 << 20)
	for i := range 100_000 {
		large := fmt.Sprintf("object-%08d %s", i, strings.Repeat("x", 500))
		c.addWrites(txn.Timestamp(i), []txn.WriteEntry{{OID: large[:15], Kind: txn.Put, Value: []byte(large)[:64]}})
	}
	counted, with := c.bytes, heap()
	runtime.KeepAlive(c)
	ratio := float64(counted) / float64(with-heap())
	t.Logf("%.2f of the heap", ratio)
	require.InDelta(t, 1, ratio, 0.25)
}
