package pebblerows

import (
	"hash/maphash"
	"slices"
	"sync"
	"sync/atomic"
)

const (
	// rowOverheadBytes is the memory of a cached row besides its key and value.
	rowOverheadBytes = 96
	// changedKeysMax is the most keys that a batch invalidates one by one. A larger batch invalidates all.
	changedKeysMax = 1 << 20
	// invalidationStep is the number of keys that are invalidated while readers wait.
	invalidationStep = 256
)

// cachedRow is a row, or the absence of one.
type cachedRow struct {
	owner    uint64
	keyBytes int
	data     []byte // the key and the value
}

func newCachedRow(key string, value []byte) cachedRow {
	data := append(make([]byte, 0, len(key)+len(value)), key...)
	return cachedRow{keyBytes: len(key), data: append(data, value...)}
}

func (r cachedRow) value() []byte {
	if len(r.data) == r.keyBytes {
		return nil
	}
	return r.data[r.keyBytes:]
}

// rowCache holds the recently read rows of all stores, by the hash of their keys. A row that is used enters the young
// generation. When that has half of the capacity, it replaces the old one.
type rowCache struct {
	owners atomic.Uint64

	mu                   sync.Mutex // guards the fields below
	young, old           map[uint64]cachedRow
	youngBytes, capacity int64
}

func (c *rowCache) reset(capacity int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.young, c.old, c.youngBytes, c.capacity = map[uint64]cachedRow{}, map[uint64]cachedRow{}, 0, capacity
}

// add adds a row to the young generation. The caller holds mu.
func (c *rowCache) add(hash uint64, row cachedRow) {
	bytes := int64(len(row.data)) + rowOverheadBytes
	c.youngBytes += bytes
	if c.youngBytes > c.capacity/2 {
		clear(c.old)
		c.young, c.old, c.youngBytes = c.old, c.young, bytes
	}
	c.young[hash] = row
}

// cachedRows is one store's part of a rowCache.
type cachedRows struct {
	shared *rowCache
	seed   maphash.Seed
	// owner marks the valid rows. epoch counts the starts and ends of changes, so it is odd during one.
	owner, epoch atomic.Uint64
}

func newCachedRows(shared *rowCache) *cachedRows {
	c := &cachedRows{shared: shared, seed: maphash.MakeSeed()}
	c.owner.Store(shared.owners.Add(1))
	return c
}

func (c *cachedRows) hash(key string) uint64 { return maphash.String(c.seed, key) }

func (c *cachedRows) get(key string) (value []byte, cached bool) {
	hash := c.hash(key)
	c.shared.mu.Lock()
	defer c.shared.mu.Unlock()
	row, isYoung := c.shared.young[hash]
	if !isYoung {
		row = c.shared.old[hash]
	}
	if row.owner != c.owner.Load() || string(row.data[:row.keyBytes]) != key {
		return nil, false
	}
	if !isYoung {
		c.shared.add(hash, row)
	}
	return row.value(), true
}

// fill adds the result of a read that began in the given epoch.
func (c *cachedRows) fill(row cachedRow, epoch uint64) {
	hash := maphash.Bytes(c.seed, row.data[:row.keyBytes])
	c.shared.mu.Lock()
	defer c.shared.mu.Unlock()
	row.owner = c.owner.Load()
	if epoch%2 == 1 || epoch != c.epoch.Load() { // rule: LateFill
		return
	}
	c.shared.add(hash, row)
}

// change invalidates the keys with these hashes, and keeps them out of the cache until apply has changed them.
func (c *cachedRows) change(hashes []uint64, apply func() error) error {
	c.epoch.Add(1)
	defer c.epoch.Add(1)
	c.invalidate(hashes) // rule: Invalidate
	return apply()
}

func (c *cachedRows) invalidate(hashes []uint64) {
	if len(hashes) >= changedKeysMax {
		c.owner.Store(c.shared.owners.Add(1))
		return
	}
	for step := range slices.Chunk(hashes, invalidationStep) {
		c.shared.mu.Lock()
		for _, hash := range step {
			delete(c.shared.young, hash)
			delete(c.shared.old, hash)
		}
		c.shared.mu.Unlock()
	}
}
