package clerk

import (
	"bytes"
	"container/list"
	"slices"
	"strings"
	"sync"

	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/txn"
)

// cacheEntryOverhead is the memory of a cache entry in addition to its key and value.
const cacheEntryOverhead = 192

// cache is an LRU cache for the reads of Update. Entries may be stale, because the shards validate their fingerprints
// at commit; so the order of concurrent updates does not matter. A nil cache is valid and always empty.
type cache struct {
	capacity int
	// staleness tracks how often a key's cached value was stale. Frequently written keys mostly bypass the cache, and
	// so join the shard's wait queue.
	staleness contentionLevels

	mu      sync.Mutex
	bytes   int                      // guarded by mu, like the rest; at most capacity
	entries map[string]*list.Element // elements of list
	list    list.List                // of *readValue, most recently used first
}

func newCache(most int) *cache {
	if most == 0 {
		return nil
	}
	return &cache{capacity: most, entries: map[string]*list.Element{}}
}

func (r *readValue) cachedBytes() int { return cacheEntryOverhead + len(r.entry.OID) + len(r.value) }

func (c *cache) get(oid string, e env.Env) (read readValue, found bool) {
	if c == nil || !c.staleness.sample([]string{oid}, e) {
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
func (c *cache) recordValid(reads map[string]readValue) {
	if c == nil {
		return
	}
	for oid, read := range reads {
		if read.cached {
			c.staleness.lower(oid)
		}
	}
}

// recordStale records the cached reads that caused a conflict.
func (c *cache) recordStale(reads map[string]readValue, verdict txn.Verdict) {
	if c == nil || verdict.Reason.Retimeable() {
		return
	}
	for _, oid := range verdict.OIDs {
		if reads[oid].cached {
			c.staleness.raise(oid)
		}
	}
}

// put inserts or replaces an entry. The cache takes ownership of the value.
func (c *cache) put(read readValue) {
	read.value = slices.Clip(read.value) // so that an append copies it
	c.mu.Lock()
	defer c.mu.Unlock()
	size := read.cachedBytes()
	if element := c.entries[read.entry.OID]; element != nil && size <= c.capacity {
		old := element.Value.(*readValue)
		c.bytes += size - old.cachedBytes()
		read.entry.OID = old.entry.OID
		*old = read
		c.list.MoveToFront(element)
	} else if c.remove(element); size <= c.capacity {
		read.entry.OID = strings.Clone(read.entry.OID) // do not retain a larger buffer
		c.entries[read.entry.OID] = c.list.PushFront(&read)
		c.bytes += size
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
