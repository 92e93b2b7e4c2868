// Package locktable is the lock table of a shard for two-phase locking, which the benchmark has as a baseline. It is a
// state machine without a clock or I/O.
//
// Each key has a FIFO queue of locks, and a lock is granted when no conflicting one is ahead of it. A lock may join a
// queue behind conflicting ones only if its owner is older than all their owners. Every wait therefore leads from an
// older transaction to a younger one, so there is no deadlock, even across tables.
package locktable

import (
	"cmp"
	"slices"
)

// The estimated memory of an owner, and of a lock without its key.
const ownerBytes, lockBytes = 256, 128

// Owner identifies one run of a transaction.
type Owner struct{ Stream, Claim uint64 }

// Age orders transactions. The one with the lower Start is older.
type Age struct{ Start, Tiebreak uint64 }

func (a Age) isOlderThan(b Age) bool {
	return cmp.Or(cmp.Compare(a.Start, b.Start), cmp.Compare(a.Tiebreak, b.Tiebreak)) < 0
}

// Request asks for the locks of some keys, all or none.
type Request struct {
	Owner Owner
	Age   Age  // only that of the owner's first request counts
	Wait  bool // wait-die instead of no-wait
	// The first Shared keys get shared locks, and the others exclusive ones.
	Keys   []string
	Shared int
}

// Status is the result of a Request.
type Status uint8

// After Denied and Full, the table is unchanged.
const (
	Granted Status = iota + 1 // the owner holds all locks that it has asked for
	Waiting                   // the locks are queued; Release reports when they are granted
	Denied                    // a conflicting lock is in the way, and the owner must abort
	Full                      // the locks would exceed the table's memory
)

// Table holds the locks of one shard.
type Table struct {
	queues          map[string][]lock
	owners          map[Owner]*ownerState
	bytes, bytesMax int
}

type lock struct {
	owner     *ownerState
	exclusive bool
}

func (l lock) conflictsWith(other lock) bool {
	return l.owner != other.owner && (l.exclusive || other.exclusive)
}

type ownerState struct {
	id      Owner
	age     Age
	keys    []string // one for each lock
	bytes   int
	waiting bool
}

// New returns an empty table that uses about bytesMax of memory at most.
func New(bytesMax int) *Table {
	return &Table{queues: map[string][]lock{}, owners: map[Owner]*ownerState{}, bytesMax: bytesMax}
}

// Acquire grants, queues or denies a request. With Denied, it returns the key that caused it. Repeating a request
// changes nothing.
func (t *Table) Acquire(r Request) (status Status, deniedKey string) {
	owner, bytes := t.owners[r.Owner], 0
	if owner == nil {
		owner, bytes = &ownerState{id: r.Owner, age: r.Age}, ownerBytes
	}
	var missing []int
	waiting := owner.waiting
	for i, key := range r.Keys {
		wanted, queue := lock{owner, i >= r.Shared}, t.queues[key]
		if slices.Contains(queue, wanted) || slices.Contains(queue, lock{owner, true}) {
			continue
		}
		for _, other := range queue {
			if !wanted.conflictsWith(other) {
				continue
			}
			if !r.Wait || !owner.age.isOlderThan(other.owner.age) { // rule: YoungerDies
				return Denied, key
			}
			waiting = true // rule: ConflictWaits
		}
		missing, bytes = append(missing, i), bytes+lockBytes+len(key)
	}
	if t.bytes+bytes > t.bytesMax {
		return Full, ""
	}
	for _, i := range missing {
		key := r.Keys[i]
		t.queues[key], owner.keys = append(t.queues[key], lock{owner, i >= r.Shared}), append(owner.keys, key)
	}
	t.owners[r.Owner], owner.waiting = owner, waiting
	t.bytes, owner.bytes = t.bytes+bytes, owner.bytes+bytes
	if waiting {
		return Waiting, ""
	}
	return Granted, ""
}

// Release removes all locks of an owner, and returns the waiting owners that now hold all of theirs.
func (t *Table) Release(id Owner) (granted []Owner) {
	owner := t.owners[id]
	if owner == nil {
		return nil
	}
	delete(t.owners, id)
	t.bytes -= owner.bytes
	for _, key := range owner.keys {
		t.queues[key] = slices.DeleteFunc(t.queues[key], func(l lock) bool { return l.owner == owner })
		if len(t.queues[key]) == 0 {
			delete(t.queues, key)
		}
		for _, next := range t.queues[key] {
			if next.owner.waiting && !t.isBlocked(next.owner) {
				next.owner.waiting, granted = false, append(granted, next.owner.id)
			}
		}
	}
	return granted
}

// isBlocked reports whether one of the owner's locks is behind a conflicting one.
func (t *Table) isBlocked(owner *ownerState) bool {
	for _, key := range owner.keys {
		queue := t.queues[key]
		for i, own := range queue {
			if own.owner == owner && slices.ContainsFunc(queue[:i], own.conflictsWith) { // rule: GrantNeedsAllLocks
				return true
			}
		}
	}
	return false
}
