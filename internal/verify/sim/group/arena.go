package group

import "github.com/viewline/viewline/replication/vr/core"

// arena holds the memory that one run passes to the next, to avoid allocations for each seed.
type arena struct {
	events    eventQueue
	hosts     []*host
	primaries []*host
	payloads  [][]byte
	bytes     slab[byte]
	entries   slab[core.Entry] // of batches that are not synced
}

// reset takes back the memory of a run, and its hosts.
func (a *arena) reset(hosts []*host) {
	a.events.reset()
	a.hosts = append(a.hosts, hosts...)
	a.bytes.reset()
	a.entries.reset()
}

// newHost returns an empty host, possibly one of an earlier run.
func (a *arena) newHost() *host {
	last := len(a.hosts) - 1
	if last < 0 {
		return &host{
			proposals: map[core.OpNumber]operation{}, reads: map[uint64]core.OpNumber{},
			stale: map[uint64]pendingStaleRead{}, held: map[uint64]*chunkedCheckpoint{},
		}
	}
	h := a.hosts[last]
	a.hosts = a.hosts[:last]
	clear(h.proposals)
	clear(h.reads)
	clear(h.stale)
	clear(h.held)
	*h = host{
		proposals: h.proposals, reads: h.reads, stale: h.stale, held: h.held, calls: h.calls[:0],
		in: core.In{Messages: h.in.Messages[:0]}, incarnationState: incarnationState{disk: h.disk.emptied()},
	}
	return h
}

// slab allocates slices that live as long as a run; the next run reuses the memory.
type slab[T any] struct {
	// free is the unused part of block, the newest allocation.
	free, block []T
}

// slabMin is the size of a slab's first block.
const slabMin = 1024

// take returns a slice of this length with undefined content.
func (s *slab[T]) take(count int) []T {
	if count > len(s.free) {
		s.block = make([]T, max(slabMin, 2*len(s.block), count))
		s.free = s.block
	}
	taken := s.free[:count:count]
	s.free = s.free[count:]
	return taken
}

// clone copies a slice; nil stays nil.
func (s *slab[T]) clone(values []T) []T {
	if values == nil {
		return nil
	}
	taken := s.take(len(values))
	copy(taken, values)
	return taken
}

// reset takes back all slices.
func (s *slab[T]) reset() { s.free = s.block }

// cleared returns a slice of zero values, reusing another one's memory.
func cleared[T any](old []T, count int) []T {
	if count > cap(old) {
		return make([]T, count)
	}
	old = old[:count]
	clear(old)
	return old
}
