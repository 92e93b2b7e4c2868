// Package order decides what a backup has to read, and when it is complete.
//
// A backup does not pin old versions in the cluster. It scans all keys in order from one snapshot, for as long as the
// shards retain it. If it reaches the end, the backup is complete as of that snapshot. Otherwise it continues from later
// snapshots, and a watch reports the changes. A key that has changed since it was read is pending until it is read
// again. The backup is complete when the scan has ended and no change up to the newest snapshot is pending. It is then
// the state at that snapshot.
package order

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/viewline/viewline/txn"
)

// pendingKeyBytes is the approximate memory of a pending key, without its name.
const pendingKeyBytes = 64

// Copy is the state of a backup in progress.
//
// Invariant: for a key below next, the backup has a value from a snapshot no later than at. Every later change of that
// key up to seen lies within its entry in pending.
type Copy struct {
	at   txn.Timestamp // of the newest snapshot
	seen txn.Timestamp // all changes up to here are known
	// fresh is set while no key has been read, so that changes up to the snapshot do not matter.
	fresh bool
	next  string // all keys below it have been scanned
	all   bool   // all keys have been scanned
	// Earlier records have the keys below known, or all keys if knownAll is set, as of since or later.
	known        string
	knownAll     bool
	since        txn.Timestamp
	pending      map[string]changes
	pendingBytes int
}

// changes bounds the timestamps of the changes of a key that the backup lacks.
type changes struct{ first, last txn.Timestamp }

// New begins a backup. now is a timestamp that was just issued.
func New(now txn.Timestamp) *Copy {
	return &Copy{at: now, seen: now, fresh: true, pending: map[string]changes{}}
}

// Since begins an incremental backup on top of one with an earlier timestamp.
func Since(earlier, now txn.Timestamp) *Copy {
	return &Copy{at: now, seen: earlier, all: true, pending: map[string]changes{}}
}

// Lost records that the watch has fallen behind the retention. All keys must be scanned again from a snapshot of now or
// later, but unchanged values need not be. A new watch must start at WatchAfter.
func (c *Copy) Lost(now txn.Timestamp) {
	if c.all || !c.knownAll && c.next >= c.known {
		c.known, c.knownAll, c.since = c.next, c.all, c.UpTo() // rule: SinceSeen
	}
	c.next, c.all, c.fresh = "", false, true
	c.at = max(c.at, now)
	c.seen = c.at
	clear(c.pending)
	c.pendingBytes = 0
}

// Begin switches to a snapshot. It returns false if the snapshot is too old.
func (c *Copy) Begin(at txn.Timestamp) bool {
	if at < c.at { // rule: Ascend
		return false
	}
	c.at = at
	if c.fresh { // rule: Follow (true)
		c.seen = max(c.seen, at)
	}
	for oid := range c.pending {
		if !c.isScanned(oid) {
			c.settle(oid)
		}
	}
	return true
}

func (c *Copy) isScanned(oid string) bool { return c.all || oid < c.next }

// settle forgets the changes of a pending key that the current snapshot contains.
func (c *Copy) settle(oid string) {
	missing := c.pending[oid]
	if missing.last > c.at { // rule: KeepLater
		c.pending[oid] = changes{first: max(missing.first, c.at+1), last: missing.last}
		return
	}
	delete(c.pending, oid)
	c.pendingBytes -= pendingKeyBytes + len(oid)
}

// Scan is a range to scan.
type Scan struct {
	txn.Range
	// Since allows the scan to skip the values that have not changed since this timestamp. 0 means that all are needed.
	Since txn.Timestamp
}

// Next returns what to scan next.
func (c *Copy) Next() Scan {
	switch {
	case c.knownAll:
		return Scan{txn.Range{From: c.next}, c.since}
	case c.next < c.known:
		return Scan{txn.Range{From: c.next, To: c.known}, c.since}
	default:
		return Scan{txn.Range{From: c.next}, 0}
	}
}

// Scanned records that the keys below to were scanned in the current snapshot. An empty to means all keys.
func (c *Copy) Scanned(to string) { c.next, c.all, c.fresh = to, to == "", false }

// IsScanDone reports whether all keys have been scanned.
func (c *Copy) IsScanDone() bool { return c.all }

// Snapshot returns the timestamp of the current snapshot, or before the first one that of the backup's start.
func (c *Copy) Snapshot() txn.Timestamp { return c.at }

// WatchAfter returns the timestamp above which a watch must start.
func (c *Copy) WatchAfter() txn.Timestamp { return c.seen }

// Take records an event of the watch: a change, or only a mark if oid is empty. The watch may be ahead of the current
// snapshot, or behind it.
func (c *Copy) Take(oid string, timestamp, mark txn.Timestamp) {
	if oid != "" && c.lacks(oid, timestamp) { // rule: ReadAgain
		missing, found := c.pending[oid]
		if !found {
			missing.first = timestamp
			c.pendingBytes += pendingKeyBytes + len(oid)
		}
		c.pending[oid] = changes{first: missing.first, last: timestamp}
	}
	if oid != "" {
		mark = max(mark, timestamp-1) // changes arrive in timestamp order
	}
	c.seen = max(c.seen, mark)
}

// lacks reports whether the backup may lack a change, even after the rest of the scan.
func (c *Copy) lacks(oid string, timestamp txn.Timestamp) bool {
	if timestamp <= c.seen {
		return false
	}
	if timestamp > c.at { // rule: AheadOfScan
		return true
	}
	return c.isScanned(oid)
}

// HasSeenAll reports whether all changes up to the current snapshot are known. The first snapshot needs no watch.
func (c *Copy) HasSeenAll() bool {
	return c.seen >= c.at // rule: AllSeen (true)
}

// Due returns the keys to read again from the current snapshot. Those with the oldest changes come first, so that UpTo
// advances even if the snapshot ends early.
func (c *Copy) Due() []string {
	due := slices.DeleteFunc(slices.Collect(maps.Keys(c.pending)), func(oid string) bool {
		return c.pending[oid].first > c.at || !c.isScanned(oid)
	})
	slices.SortFunc(due, func(a, b string) int {
		return cmp.Or(cmp.Compare(c.pending[a].first, c.pending[b].first), strings.Compare(a, b))
	})
	return due
}

// Reread records that some keys of Due were read from the current snapshot.
func (c *Copy) Reread(oids []string) {
	for _, oid := range oids {
		c.settle(oid)
	}
}

// IsNewAhead reports whether a key is ahead of the scan, and has no known change above the current snapshot.
func (c *Copy) IsNewAhead(oid string) bool {
	_, isPending := c.pending[oid]
	return !isPending && !c.isScanned(oid)
}

// PendingBytes returns the approximate memory of the pending keys.
func (c *Copy) PendingBytes() int { return c.pendingBytes }

// UpTo returns the timestamp up to which the backup has all changes of the scanned keys. Its cost is proportional to
// the number of pending keys.
func (c *Copy) UpTo() txn.Timestamp {
	upTo := min(c.seen, c.at)
	for _, missing := range c.pending {
		upTo = min(upTo, missing.first-1)
	}
	return upTo
}

// Complete returns the timestamp whose state the backup has, or 0 if it must continue. Nothing else ends a backup.
func (c *Copy) Complete() txn.Timestamp {
	if !c.all || !c.HasSeenAll() {
		return 0
	}
	if len(c.Due()) > 0 { // rule: NothingDue
		return 0
	}
	return c.at
}
