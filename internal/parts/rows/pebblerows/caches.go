package pebblerows

import (
	"runtime"
	"sync"

	"github.com/cockroachdb/pebble/v2"
)

const (
	// The block cache and the row cache each get 1/cacheShare of the memory, and room for several of the largest rows.
	cacheShare    = 8
	cacheBytesMin = 8 << 20
	// Pebble's cache can only be shrunk, so it is created up to cacheGrowthMax times too large. Pebble divides it by
	// that size, so a much larger one could end up with parts that are smaller than a filter block.
	cacheGrowthMax = 32
	// openTablesMax limits the tables whose metadata stay in memory. Descriptors limit their files.
	openTablesMax = 2048
)

// Caches are shared by the stores of a node. They hold no memory or goroutine while no store is open.
type Caches struct {
	// Memory returns the memory limit of all shards together. It is called when the first store opens, and by Resize.
	Memory func() int64
	// MemoryMax, if set, returns the most that Memory is expected to return, or 0 if that is unknown.
	MemoryMax func() int64

	rows rowCache
	turn compactionTurn

	mu     sync.Mutex // guards the fields below
	stores int
	blocks *pebble.Cache
	tables *pebble.FileCache
	// bytes is the size of each cache. The rest of blocks is reserved, until unreserve is called.
	bytes     int64
	unreserve func()
}

// acquire returns Pebble's caches, which are valid until release.
func (c *Caches) acquire() (*pebble.Cache, *pebble.FileCache) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stores++
	if c.stores == 1 {
		bytes := cacheBytes(c.Memory()) * cacheGrowthMax
		if c.MemoryMax != nil && c.MemoryMax() > 0 {
			bytes = min(bytes, cacheBytes(c.MemoryMax()))
		}
		c.blocks, c.tables = pebble.NewCache(bytes), pebble.NewFileCache(runtime.GOMAXPROCS(0), openTablesMax)
		c.bytes, c.unreserve = 0, func() {}
		c.resize()
	}
	return c.blocks, c.tables
}

func cacheBytes(memory int64) int64 { return max(memory/cacheShare, cacheBytesMin) }

// Resize makes the caches follow a change of Memory.
func (c *Caches) Resize() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stores > 0 {
		c.resize()
	}
}

func (c *Caches) resize() {
	bytes := cacheBytes(c.Memory())
	if bytes == c.bytes {
		return
	}
	c.unreserve()
	c.bytes, c.unreserve = bytes, c.blocks.Reserve(int(max(c.blocks.MaxSize()-bytes, 0)))
	c.rows.reset(bytes)
}

func (c *Caches) release() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stores--
	if c.stores == 0 {
		c.tables.Unref()
		c.blocks.Unref()
		c.blocks, c.tables = nil, nil
		c.rows.reset(0)
	}
}
