package history

import (
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/internal/hashindex"
)

// prefetchMax is the number of keys that are prefetched together. A CPU has about as many loads in flight.
const prefetchMax = 32

// keyPrefetcher loads the memory of several keys into the CPU cache before they are written. A lookup is a chain of
// dependent cache misses: the slot of the index, the object, and then the key and its value. Taking each step for all
// keys at once lets the CPU overlap their misses. It has no effect on the state.
type keyPrefetcher struct {
	hashes [prefetchMax]hashindex.Hash
	count  int
	sum    uint64 // of what was loaded, so that the compiler keeps the loads
}

// prefetch adds the keys of a transaction's writes to the next call of flushPrefetch.
func (t *objectTable) prefetch(writes []txn.WriteEntry) {
	for i := range writes {
		t.prefetchKey(writes[i].OID)
	}
}

func (t *objectTable) prefetchKey(oid string) {
	if t.isLoadedInOrder(oid) {
		return
	}
	p := &t.prefetcher
	p.hashes[p.count] = t.numbers.HashString(oid)
	p.count++
	if p.count == prefetchMax {
		t.flushPrefetch()
	}
}

func (t *objectTable) flushPrefetch() {
	p := &t.prefetcher
	hashes, sum := p.hashes[:p.count], uint64(0)
	p.count = 0
	if len(hashes) < 2 {
		return
	}
	t.numbers.Prefetch(hashes)
	var buffer [prefetchMax]*object
	objects := buffer[:0]
	for _, hash := range hashes {
		if number := t.numbers.Find(hash, func(uint32) bool { return true }); number != noNumber {
			objects = append(objects, t.at(number))
		}
	}
	for _, o := range objects {
		sum += uint64(len(o.oid)) + uint64(len(o.old.newest)) // it spans two cache lines
	}
	for _, o := range objects {
		if len(o.oid) > 0 && len(o.current.value) > 0 {
			sum += uint64(o.oid[0]) + uint64(o.current.value[0])
		}
	}
	p.sum = sum
}

// prefetchOldest loads what the compaction of the next versions reads: their objects, and the start of their lists.
func (t *objectTable) prefetchOldest(versions []recentVersion) {
	versions = versions[:min(len(versions), prefetchMax)]
	var sum uint64
	for _, v := range versions {
		o := t.at(v.number)
		sum += t.all[v.number/pageItems].generation + uint64(len(o.oid)+len(o.old.newest)+len(o.old.older()))
	}
	for _, v := range versions {
		if block := t.at(v.number).old.block(0); len(block) > 0 {
			sum += uint64(block[0].ts + block[min(2, len(block)-1)].ts)
		}
	}
	t.prefetcher.sum = sum
}
