// Package order decides what a backup has to read, and when it is complete.
//
// A backup keeps no old versions of a cluster. It reads all objects in the order of their names, from one snapshot as long as the shards
// have that. If all names were read by then, the backup is complete, as of that snapshot. Otherwise it goes on with a later one, and a
// watch says what has changed between the two. Objects that were read before that are read again. The last reading is as of one
// snapshot, and with it everything that was written down is the state as of that timestamp.
package order

import (
	"maps"
	"slices"

	"github.com/viewline/viewline/txn"
)

// Copy is the state of a backup that is being made.
type Copy struct {
	at   txn.Timestamp // of the newest snapshot
	seen txn.Timestamp // all changes up to here are known
	// fresh: no names were read yet, so the changes up to the snapshot do not matter.
	fresh bool
	next  string // all names below it have been read
	all   bool   // all names have been read
	// Of the names below known, or all, earlier records have the state as of since or a later one.
	known    string
	knownAll bool
	since    txn.Timestamp
	again    map[string]struct{} // what must be read again
	bytes    int
}

// New begins a backup. now is a timestamp that was just issued.
func New(now txn.Timestamp) *Copy {
	return &Copy{at: now, fresh: true, again: map[string]struct{}{}}
}

// Since begins a backup of what has changed since an earlier one. The watch has to begin at the timestamp of that.
func Since(earlier, now txn.Timestamp) *Copy {
	return &Copy{at: now, seen: earlier, all: true, again: map[string]struct{}{}}
}

// Lost says that the watch cannot go on because the history does not reach back so far. All names have to be looked at again, from
// snapshots of now or later, but not all values.
func (c *Copy) Lost(now txn.Timestamp) {
	if c.all || !c.knownAll && c.next >= c.known {
		c.known, c.knownAll, c.since = c.next, c.all, c.seen // rule: SinceSeen
	}
	c.next, c.all, c.fresh = "", false, true
	c.at = max(c.at, now)
}

// Begin reports whether a snapshot may be read from now on. One that is too early may not.
func (c *Copy) Begin(at txn.Timestamp) bool {
	if at < c.at { // rule: Ascend
		return false
	}
	if c.at = at; c.fresh { // rule: Follow (true)
		c.seen = at
	}
	return true
}

// Next returns the range that has to be read next, and since when its objects may be unchanged; 0: all values are needed.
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

// Read says that the names up to the end of a range were read, from the snapshot of the last Begin. An empty end is that of all names.
func (c *Copy) Read(to string) { c.next, c.all, c.fresh = to, to == "", false }

// ReadAll reports whether all names have been read.
func (c *Copy) ReadAll() bool { return c.all }

// Watch returns from where on, and in which names, the changes matter now: not in those that will be read from the newest snapshot, or a
// later one.
func (c *Copy) Watch() (after txn.Timestamp, within txn.Range) {
	if c.all {
		return c.seen, txn.Range{}
	}
	return c.seen, txn.Range{To: c.next}
}

// Take takes the next event of the watch: a change, or only a mark if the oid is empty. When all are Seen, the watch has to end. The next one
// brings again what is above the newest snapshot.
func (c *Copy) Take(oid string, timestamp, mark txn.Timestamp) {
	known := mark
	if oid != "" {
		known = max(mark, timestamp-1) // they come in order
	}
	known = min(known, c.at) // rule: UpToSnapshot
	c.seen = max(c.seen, known)
	if _, waits := c.again[oid]; !waits && oid != "" && (c.all || oid < c.next) { // rule: ReadAgain
		c.again[oid] = struct{}{}
		c.bytes += len(oid)
	}
}

// Seen reports whether all changes up to the newest snapshot are known. Those up to the first one are, without any watch.
func (c *Copy) Seen() bool {
	return c.seen >= c.at // rule: AllSeen (true)
}

// Again returns the objects that have to be read again, ascending.
func (c *Copy) Again() []string { return slices.Sorted(maps.Keys(c.again)) }

// ReadAgain says that all objects of Again were read, from the snapshot of the last Begin, and no event was taken since. If all names
// were read too, and Seen was true before, the backup is complete, with the timestamp of that snapshot.
func (c *Copy) ReadAgain() {
	clear(c.again)
	c.bytes = 0
}

// Waiting returns how many objects have to be read again, and the size of their names.
func (c *Copy) Waiting() (objects, bytes int) { return len(c.again), c.bytes }
