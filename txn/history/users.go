package history

import (
	"cmp"
	"slices"

	"github.com/viewline/viewline/txn"
)

// spareMax limits the lists that are kept for other objects.
const spareMax = 1024

// users are the undecided transactions that use one object, each list ascending by timestamp. Nearly always a list has at
// most one.
type users struct {
	number   uint32 // of the object
	prepared usersOfLine
	inFlight usersOfLine
	envelope *envelope // covers all writers; nil until a validation needs it
}

// usersOfLine are those on one line.
type usersOfLine struct{ writers, readers []*member }

func (u *users) none() bool {
	return len(u.prepared.writers)+len(u.prepared.readers)+len(u.inFlight.writers)+len(u.inFlight.readers) == 0
}

// writers returns the lists of both lines.
func (u *users) writers() [2][]*member { return [2][]*member{u.prepared.writers, u.inFlight.writers} }

// eachWriterAbove calls fn for the writers on both lines with a timestamp above ts.
func (u *users) eachWriterAbove(ts txn.Timestamp, fn func(*member)) {
	for _, writers := range u.writers() {
		for i := len(writers) - 1; i >= 0 && writers[i].txn.TS > ts; i-- {
			fn(writers[i])
		}
	}
}

// on returns those on the line in flight, or on that of what is prepared.
func (u *users) on(inFlight bool) *usersOfLine {
	if inFlight {
		return &u.inFlight
	}
	return &u.prepared
}

// use returns the users of an object, to which one is to be added at once.
func (t *objectTable) use(oid string) *users {
	number, known := t.numbers[oid]
	if !known {
		number = t.enter(oid)
	}
	for int(number) >= len(t.users) {
		t.users = append(t.users, nil)
	}
	if t.users[number] == nil {
		t.users[number] = t.unused()
		t.users[number].number = number
	}
	return t.users[number]
}

// unused returns users of no object. Their lists keep their room, so that few have to grow.
func (t *objectTable) unused() *users {
	last := len(t.spare) - 1
	if last < 0 {
		return &users{}
	}
	u := t.spare[last]
	t.spare = t.spare[:last]
	return u
}

// left is called when a user has left an object.
func (t *objectTable) left(u *users) {
	if !u.none() || t.users[u.number] != u {
		return
	}
	t.users[u.number], u.envelope = nil, nil
	t.forget(u.number)
	if len(t.spare) < spareMax {
		t.spare = append(t.spare, u)
	}
}

// usersOf returns the users of an object by its number, which may be nowhere.
func (t *objectTable) usersOf(number uint32) *users {
	if int(number) < len(t.users) && t.users[number] != nil {
		return t.users[number]
	}
	return &t.noUsers
}

func addMember(list []*member, m *member) []*member {
	if last := len(list) - 1; last < 0 || compareMembers(list[last], m) < 0 {
		return append(list, m)
	}
	place, found := slices.BinarySearchFunc(list, m, compareMembers)
	if found {
		list[place] = m
		return list
	}
	return slices.Insert(list, place, m)
}

func removeMember(list []*member, m *member) []*member {
	if place, found := slices.BinarySearchFunc(list, m, compareMembers); found {
		return slices.Delete(list, place, place+1)
	}
	return list
}

func compareMembers(a, b *member) int {
	if a == b {
		return 0
	}
	return cmp.Or(cmp.Compare(a.txn.TS, b.txn.TS), memberCompare(a, b))
}

// each calls fn for the members of a list with timestamps from..to, ascending, until it returns false.
func each(list []*member, from, to txn.Timestamp, fn func(*member) bool) {
	place, _ := slices.BinarySearchFunc(list, from, func(m *member, ts txn.Timestamp) int { return cmp.Compare(m.txn.TS, ts) })
	for _, m := range list[place:] {
		if m.txn.TS > to || !fn(m) {
			return
		}
	}
}

// firstOther returns the first member of a list with a timestamp in from..to that does not belong to the transaction self.
func firstOther(list []*member, from, to txn.Timestamp, self *txn.TxnID) (found *member) {
	each(list, from, to, func(m *member) bool {
		if self == nil || m.txn.ID != *self {
			found = m
		}
		return found == nil
	})
	return found
}
