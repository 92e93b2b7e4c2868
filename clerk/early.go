package clerk

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/internal/route"
	"github.com/viewline/viewline/txn"
)

// prefetchAgeMax is the age up to which a prefetched timestamp is used.
const prefetchAgeMax = 100 * time.Millisecond

// early is the timestamp that a transaction asks for together with its first read, so that the commit need not wait for it. It
// must not be older: a transaction that begins after another has ended needs the higher timestamp.
type early struct {
	asked route.PendingTimestamp
	used  bool // the first attempt has it
}

// leave gives up a timestamp that was not taken.
func (e *early) leave() {
	e.asked.Discard()
	e.asked = route.PendingTimestamp{}
}

// ask asks for an early timestamp before the transaction's first read, unless the objects are contended.
func (t *Txn) ask(oids []string) {
	if len(t.reads) == 0 && t.early == (early{}) && !t.clerk.closed.Load() && t.clerk.contention.sample(oids, t.clerk.env) {
		t.early.asked = t.clerk.router.PrefetchTimestamp()
	}
}

// dropUnusable gives up the prefetched timestamps that the commit cannot use.
//
// Such a timestamp is older than the call of Commit. The shards refuse it if a later transaction has written one of the keys that
// this one reads or writes, so the caller cannot tell the difference. That check covers neither expiry nor scans, conditions and
// snapshots, so a transaction with one of these needs a new timestamp.
func (t *Txn) dropUnusable() {
	if t.piggybacked == 0 && t.early.asked == (route.PendingTimestamp{}) {
		return
	}
	now, plain := t.clerk.env.Now(), len(t.scans)+len(t.conditions) == 0 && !t.snapshotted && !t.expires()
	if !plain || now.Sub(t.began) > prefetchAgeMax {
		t.early.leave()
	}
	if !plain || now.Sub(t.piggybackedAt) > prefetchAgeMax || !t.readBelow(t.piggybacked) {
		t.piggybacked = 0
	}
}

// expires reports whether the transaction reads or writes a value that expires.
func (t *Txn) expires() bool {
	for _, read := range t.reads {
		if read.expires != 0 {
			return true
		}
	}
	for _, write := range t.writes {
		if write.Lasts != 0 || write.Until != 0 {
			return true
		}
	}
	return false
}

// timestamp returns the timestamp for the next attempt, and whether it was issued before Commit was called. Only the first attempt
// can use such a timestamp.
func (t *Txn) timestamp(ctx context.Context) (timestamp txn.Timestamp, prefetched bool, err error) {
	if given := t.piggybacked; given != 0 {
		t.piggybacked = 0
		if t.early.asked != (route.PendingTimestamp{}) {
			t.early.leave()
			t.clerk.contention.raiseAll(t.reads)
		}
		return given, true, nil
	}
	if asked := t.early.asked; asked != (route.PendingTimestamp{}) {
		t.early = early{used: true}
		timestamp, err = asked.Wait(ctx)
		if err == nil && t.readBelow(timestamp) || ctx.Err() != nil {
			return timestamp, true, err
		}
	}
	if t.early.used {
		t.early.used = false
		t.clerk.contention.raiseAll(t.reads)
	}
	timestamp, err = t.clerk.router.Timestamp(ctx)
	return timestamp, false, err
}

// readBelow reports whether all versions that were read are older than a timestamp. A shard would refuse it otherwise.
func (t *Txn) readBelow(timestamp txn.Timestamp) bool {
	for _, read := range t.reads {
		if read.entry.Version >= timestamp {
			return false
		}
	}
	return true
}

// contentionLevels says how often the early timestamps of transactions over an object had to be replaced, because others used the
// object meanwhile. An early timestamp is older when it arrives, so that happens to it more often. At level n, one of 2^n
// transactions asks early. A level rises by 4 with each timestamp that was of no use, and falls by 1 with each that was: so
// where more than every fifth is of no use, nearly all ask late. Objects share the places.
type contentionLevels [1024]atomic.Uint32

const contentionLevelMax = 7

func (c *contentionLevels) slot(oid string) *atomic.Uint32 {
	hash := uint32(2166136261) // FNV-1a
	for i := range len(oid) {
		hash = (hash ^ uint32(oid[i])) * 16777619
	}
	return &c[hash%uint32(len(c))]
}

// sample decides whether a transaction that reads these objects asks early.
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
