package check

import (
	"slices"

	"github.com/tidwall/btree"

	"github.com/viewline/viewline/txn"
)

// present has the objects that are there, in the order of their names, also those that have expired meanwhile. It is nil if no
// transaction has read a range.
type present struct{ objects *btree.BTreeG[numbered] }

type numbered struct {
	oid    string
	number int32
}

func newPresent(history []Transaction) *present {
	if !slices.ContainsFunc(history, func(t Transaction) bool { return len(t.Ranges) > 0 }) {
		return nil
	}
	byName := func(a, b numbered) bool { return a.oid < b.oid }
	return &present{objects: btree.NewBTreeGOptions(byName, btree.Options{NoLocks: true})}
}

// change notes whether an object is there from now on.
func (p *present) change(object numbered, isThere bool) {
	if isThere {
		p.objects.Set(object)
	} else {
		p.objects.Delete(object)
	}
}

// missedIn returns the number of the first object in one of the ranges that was missed, or -1.
func (p *present) missedIn(ranges []txn.Range, wasMissed func(number int32) bool) int32 {
	missed := int32(-1)
	for _, within := range ranges {
		p.objects.Ascend(numbered{oid: within.From}, func(object numbered) bool {
			if !within.Contains(object.oid) {
				return false
			}
			if wasMissed(object.number) {
				missed = object.number
			}
			return missed < 0
		})
	}
	return missed
}
