// Package order decides what a backup has to read, and when it is complete.
//
// A backup does not pin old versions in the cluster. It reads all keys in order from one snapshot, for as long as the
// shards retain it. If it reaches the end, the backup is complete as of that snapshot. Otherwise it continues from a
// later snapshot, and a watch reports what has changed between the two. Changed keys that were already read are read
// again. The final reads use one snapshot, and the backup is the state at its timestamp.
package order

import (
	"maps"
	"slices"

	"github.com/viewline/viewline/txn"
)

// Copy is the state of a backup in progress.
type Copy struct {
	at   txn.Timestamp // of the newest snapshot
	seen txn.Timestamp // all changes up to here are known
	// fresh is set while no key has been read, so that changes up to the snapshot do not matter.
	fresh bool
	next  string // all keys below it have been read
	all   bool   // all keys have been read
	// Earlier records have the keys below known, or all keys if knownAll is set, as of since or later.
	known    string
	knownAll bool
	since    txn.Timestamp
	again    map[string]struct{} // keys to read again
	bytes    int
}

// New begins a backup. now is a timestamp that was just issued.
func New(now txn.Timestamp) *Copy {
	return &Copy{at: now, fresh: true, again: map[string]struct{}{}}
}

// Since begins an incremental backup. The watch must start at the timestamp of the earlier backup.
func Since(earlier, now txn.Timestamp) *Copy {
	return &Copy{at: now, seen: earlier, all: true, again: map[string]struct{}{}}
}

// Lost records that the watch has fallen behind the retention. All keys must be scanned again from a snapshot of now or
// later, but unchanged values need not be.
func (c *Copy) Lost(now txn.Timestamp) {
	if c.all || !c.knownAll && c.next >= c.known {
		c.known, c.knownAll, c.since = c.next, c.all, c.seen // rule: SinceSeen
	}
	c.next, c.all, c.fresh = "", false, true
	c.at = max(c.at, now)
}

// Begin switches to a snapshot. It returns false if the snapshot is too old.
func (c *Copy) Begin(at txn.Timestamp) bool {
	if at < c.at { // rule: Ascend
		return false
	}
	if c.at = at; c.fresh { // rule: Follow (true)
		c.seen = at
	}
	return true
}

// Next returns the range to read next. Values that have not changed since the returned timestamp can be skipped; 0
// means that all are needed.
func (c *Copy) Next() (within txn.Range, since txn.Timestamp) {
	switch {
	case c.knownAll:
		return txn.Range{From: c.next}, c.since
	case c.next < c.known:
		return txn.Range{From: c.next, To: c.known}, c.since
	default:
		return txn.Range{From: c.next}, 0
	}
}

// Read records that the keys below to were read from the current snapshot. An empty to means all keys.
func (c *Copy) Read(to string) { c.next, c.all, c.fresh = to, to == "", false }

// ReadAll reports whether all keys have been read.
func (c *Copy) ReadAll() bool { return c.all }

// Watch returns the timestamp and range to watch. It excludes the keys that will be read from the current snapshot or a
// later one.
func (c *Copy) Watch() (after txn.Timestamp, within txn.Range) {
	if c.all {
		return c.seen, txn.Range{}
	}
	return c.seen, txn.Range{To: c.next}
}

// Take records an event of the watch: a change, or only a mark if oid is empty. The watch must end once Seen is true;
// the next one repeats the changes above the current snapshot.
func (c *Copy) Take(oid string, timestamp, mark txn.Timestamp) {
	known := mark
	if oid != "" {
		known = max(mark, timestamp-1) // changes arrive in timestamp order
	}
	known = min(known, c.at) // rule: UpToSnapshot
	c.seen = max(c.seen, known)
	if _, waits := c.again[oid]; !waits && oid != "" && (c.all || oid < c.next) { // rule: ReadAgain
		c.again[oid] = struct{}{}
		c.bytes += len(oid)
	}
}

// Seen reports whether all changes up to the current snapshot are known. The first snapshot needs no watch.
func (c *Copy) Seen() bool {
	return c.seen >= c.at // rule: AllSeen (true)
}

// Again returns the keys to read again, in ascending order.
func (c *Copy) Again() []string { return slices.Sorted(maps.Keys(c.again)) }

// ReadAgain records that all keys of Again were read from the current snapshot, with no call of Take since. If ReadAll
// and Seen were true too, the backup is complete as of that snapshot.
func (c *Copy) ReadAgain() {
	clear(c.again)
	c.bytes = 0
}

// Waiting returns the number and total size of the keys to read again.
func (c *Copy) Waiting() (objects, bytes int) { return len(c.again), c.bytes }
