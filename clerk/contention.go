package clerk

import (
	"sync/atomic"

	"github.com/viewline/viewline/internal/env"
)

// contentionLevels tracks, for a hash of each key, how often an optimization failed because of concurrent writers. At
// level n, one in 2^n transactions tries it. A failure raises the level by 4 and a success lowers it by 1, so the
// optimization is mostly off where more than a fifth of the tries fail. Timestamp prefetching and the cache each have
// their own levels.
type contentionLevels [1024]atomic.Uint32

const contentionLevelMax = 7

func (c *contentionLevels) slot(oid string) *atomic.Uint32 {
	hash := uint32(2166136261) // FNV-1a
	for i := range len(oid) {
		hash = (hash ^ uint32(oid[i])) * 16777619
	}
	return &c[hash%uint32(len(c))]
}

// sample decides whether a transaction that reads these keys tries the optimization.
func (c *contentionLevels) sample(oids []string, e env.Env) bool {
	level := uint32(0)
	for _, oid := range oids {
		level = max(level, c.slot(oid).Load())
	}
	return level == 0 || e.Uint64()%(1<<level) == 0
}

func (c *contentionLevels) raiseAll(reads map[string]readValue) {
	for oid := range reads {
		c.raise(oid)
	}
}

func (c *contentionLevels) lowerAll(reads map[string]readValue) {
	for oid := range reads {
		c.lower(oid)
	}
}

func (c *contentionLevels) raise(oid string) {
	place := c.slot(oid)
	place.Store(min(place.Load()+4, contentionLevelMax))
}

func (c *contentionLevels) lower(oid string) {
	place := c.slot(oid)
	if level := place.Load(); level > 0 {
		place.Store(level - 1)
	}
}
