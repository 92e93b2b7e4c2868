package clerk

import (
	"bytes"
	"container/list"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/txn"
)

// cacheEntryOverhead is the memory of a cache entry in addition to its key and value.
const cacheEntryOverhead = 192

// cache is an LRU cache for the reads of Update. Entries may be stale, because the shards validate their fingerprints
// at commit; so the order of concurrent updates does not matter. A nil cache is valid and always empty.
type cache struct {
	capacity int
	// Frequently written keys mostly bypass the cache, and so join the shard's wait queue.
	staleness stalenessLevels

	mu      sync.Mutex
	bytes   int                      // guarded by mu, like the rest; at most capacity
	entries map[string]*list.Element // elements of list
	list    list.List                // of *readValue, most recently used first
}

func newCache(limit int) *cache {
	if limit == 0 {
		return nil
	}
	return &cache{capacity: limit, entries: map[string]*list.Element{}}
}

func (r *readValue) cachedBytes() int { return cacheEntryOverhead + len(r.entry.OID) + len(r.value) }

func (c *cache) get(oid string, e env.Env) (read readValue, found bool) {
	if c == nil || !c.staleness.sample(oid, e) {
		return readValue{}, false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	element := c.entries[oid]
	if element == nil {
		return readValue{}, false
	}
	c.list.MoveToFront(element)
	read = *element.Value.(*readValue)
	read.cached = true
	return read, true
}

// recordValid records that the cached reads of a transaction were valid.
func (c *cache) recordValid(reads *keyed[readValue]) {
	if c == nil {
		return
	}
	for oid, read := range reads.all {
		if read.cached {
			c.staleness.lower(oid)
		}
	}
}

// recordStale records the cached reads that caused a conflict.
func (c *cache) recordStale(reads *keyed[readValue], verdict txn.Verdict) {
	if c == nil || verdict.Reason.Retimeable() {
		return
	}
	for _, oid := range verdict.OIDs {
		if read, _ := reads.get(oid); read.cached {
			c.staleness.raise(oid)
		}
	}
}

// put inserts or replaces an entry. The cache takes ownership of the value.
func (c *cache) put(read readValue) {
	c.mu.Lock()
	defer c.mu.Unlock()
	size := read.cachedBytes()
	if element := c.entries[read.entry.OID]; element != nil && size <= c.capacity {
		old := element.Value.(*readValue)
		c.bytes += size - old.cachedBytes()
		read.entry.OID = old.entry.OID
		*old = read
		c.list.MoveToFront(element)
	} else {
		c.remove(element)
		if size <= c.capacity {
			read.entry.OID = strings.Clone(read.entry.OID) // do not retain a larger buffer
			c.entries[read.entry.OID] = c.list.PushFront(&read)
			c.bytes += size
		}
	}
	for c.bytes > c.capacity {
		c.remove(c.list.Back())
	}
}

func (c *cache) drop(oid string) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.remove(c.entries[oid])
}

// remove removes an element, if it is not nil. The caller holds the lock.
func (c *cache) remove(element *list.Element) {
	if element != nil {
		old := c.list.Remove(element).(*readValue)
		c.bytes -= old.cachedBytes()
		delete(c.entries, old.entry.OID)
	}
}

// addRead stores a value that a shard has returned, unless it expires.
func (c *cache) addRead(read readValue) {
	switch {
	case c == nil:
	case read.entry.Printed && read.expires == 0:
		c.put(read)
	default:
		c.drop(read.entry.OID)
	}
}

// addWrites stores the puts of a committed transaction, and drops the keys whose new value is not known here.
func (c *cache) addWrites(ts txn.Timestamp, writes []txn.WriteEntry) {
	if c == nil {
		return
	}
	for i := range writes {
		w := &writes[i]
		if w.Kind != txn.Put || w.Lasts != 0 || len(w.Value) > c.capacity {
			c.drop(w.OID)
			continue
		}
		c.put(readValue{
			entry:   txn.ReadEntry{OID: w.OID, Version: ts, Print: txn.WriteFingerprint(ts), Printed: true},
			present: true, value: bytes.Clone(w.Value), // do not retain a larger buffer
		})
	}
}

// dropAll drops the keys of a transaction with an unknown outcome.
func (c *cache) dropAll(all content) {
	for i := range all.reads {
		c.drop(all.reads[i].OID)
	}
	for i := range all.writes {
		c.drop(all.writes[i].OID)
	}
}

// stalenessLevels tracks, for a hash of each key, how often its cached value was stale. At level n, one in 2^n reads uses
// the cache. A stale value raises the level by 4 and a valid one lowers it by 1, so the cache is mostly off where more
// than a fifth of its values are stale.
type stalenessLevels [1024]atomic.Uint32

const stalenessLevelMax = 7

func (l *stalenessLevels) slot(oid string) *atomic.Uint32 {
	hash := uint32(2166136261) // FNV-1a
	for i := range len(oid) {
		hash = (hash ^ uint32(oid[i])) * 16777619
	}
	return &l[hash%uint32(len(l))]
}

// sample decides whether a read of a key uses the cache.
func (l *stalenessLevels) sample(oid string, e env.Env) bool {
	level := l.slot(oid).Load()
	return level == 0 || e.Uint64()%(1<<level) == 0
}

func (l *stalenessLevels) raise(oid string) {
	slot := l.slot(oid)
	slot.Store(min(slot.Load()+4, stalenessLevelMax))
}

func (l *stalenessLevels) lower(oid string) {
	slot := l.slot(oid)
	if level := slot.Load(); level > 0 {
		slot.Store(level - 1)
	}
}
