package history

import (
	"cmp"
	"slices"

	"github.com/viewline/viewline/txn"
)

// spareAccessMax limits the lists that are kept for other objects.
const spareAccessMax = 1024

// keyAccess are the undecided transactions that use one object, each list ascending by timestamp. Nearly always a list has at
// most one.
type keyAccess struct {
	number   uint32 // of the object
	prepared accessLists
	inFlight accessLists
	envelope *envelope // covers all writers; nil until a validation needs it
}

// accessLists are those on one line.
type accessLists struct{ writers, readers []*pendingTxn }

func (u *keyAccess) isEmpty() bool {
	return len(u.prepared.writers)+len(u.prepared.readers)+len(u.inFlight.writers)+len(u.inFlight.readers) == 0
}

// writers returns the lists of both lines.
func (u *keyAccess) writers() [2][]*pendingTxn {
	return [2][]*pendingTxn{u.prepared.writers, u.inFlight.writers}
}

// eachWriterAbove calls fn for the writers on both lines with a timestamp above ts.
func (u *keyAccess) eachWriterAbove(ts txn.Timestamp, fn func(*pendingTxn)) {
	for _, writers := range u.writers() {
		for i := len(writers) - 1; i >= 0 && writers[i].txn.TS > ts; i-- {
			fn(writers[i])
		}
	}
}

// listsOf returns those on the line in flight, or on that of what is prepared.
func (u *keyAccess) listsOf(inFlight bool) *accessLists {
	if inFlight {
		return &u.inFlight
	}
	return &u.prepared
}

// acquireAccess returns the users of an object, to which one is to be added at once.
func (t *objectTable) acquireAccess(oid string) *keyAccess {
	number, known := t.numbers[oid]
	if !known {
		number = t.add(oid)
	}
	for int(number) >= len(t.access) {
		t.access = append(t.access, nil)
	}
	if t.access[number] == nil {
		t.access[number] = t.newAccess()
		t.access[number].number = number
	}
	return t.access[number]
}

// newAccess returns users of no object. Their lists keep their room, so that few have to grow.
func (t *objectTable) newAccess() *keyAccess {
	last := len(t.spareAccess) - 1
	if last < 0 {
		return &keyAccess{}
	}
	u := t.spareAccess[last]
	t.spareAccess = t.spareAccess[:last]
	return u
}

// releaseAccess is called when a user has left an object.
func (t *objectTable) releaseAccess(u *keyAccess) {
	if !u.isEmpty() || t.access[u.number] != u {
		return
	}
	t.access[u.number], u.envelope = nil, nil
	t.removeIfUnused(u.number)
	if len(t.spareAccess) < spareAccessMax {
		t.spareAccess = append(t.spareAccess, u)
	}
}

// accessOf returns the users of an object by its number, which may be nowhere.
func (t *objectTable) accessOf(number uint32) *keyAccess {
	if int(number) < len(t.access) && t.access[number] != nil {
		return t.access[number]
	}
	return &t.noAccess
}

func insertPending(list []*pendingTxn, m *pendingTxn) []*pendingTxn {
	if last := len(list) - 1; last < 0 || comparePending(list[last], m) < 0 {
		return append(list, m)
	}
	pos, found := slices.BinarySearchFunc(list, m, comparePending)
	if found {
		list[pos] = m
		return list
	}
	return slices.Insert(list, pos, m)
}

func removePending(list []*pendingTxn, m *pendingTxn) []*pendingTxn {
	if pos, found := slices.BinarySearchFunc(list, m, comparePending); found {
		return slices.Delete(list, pos, pos+1)
	}
	return list
}

func comparePending(a, b *pendingTxn) int {
	if a == b {
		return 0
	}
	return cmp.Or(cmp.Compare(a.txn.TS, b.txn.TS), compareTied(a, b))
}

// eachBetween calls fn for the members of a list with timestamps from..to, ascending, until it returns false.
func eachBetween(list []*pendingTxn, from, to txn.Timestamp, fn func(*pendingTxn) bool) {
	pos, _ := slices.BinarySearchFunc(list, from, func(m *pendingTxn, ts txn.Timestamp) int { return cmp.Compare(m.txn.TS, ts) })
	for _, m := range list[pos:] {
		if m.txn.TS > to || !fn(m) {
			return
		}
	}
}

// firstOther returns the first member of a list with a timestamp in from..to that does not belong to the transaction self.
func firstOther(list []*pendingTxn, from, to txn.Timestamp, self *txn.TxnID) (found *pendingTxn) {
	eachBetween(list, from, to, func(m *pendingTxn) bool {
		if self == nil || m.txn.ID != *self {
			found = m
		}
		return found == nil
	})
	return found
}
