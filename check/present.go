package check

import (
	"slices"

	"github.com/tidwall/btree"

	"github.com/viewline/viewline/txn"
)

// keyIndex has the objects that are there, in the order of their names, also those that have expired meanwhile. It is nil if no
// transaction has read a range.
type keyIndex struct{ objects *btree.BTreeG[indexedKey] }

type indexedKey struct {
	oid    string
	number int32
}

func newKeyIndex(history []Transaction) *keyIndex {
	if !slices.ContainsFunc(history, func(t Transaction) bool { return len(t.Ranges) > 0 }) {
		return nil
	}
	byName := func(a, b indexedKey) bool { return a.oid < b.oid }
	return &keyIndex{objects: btree.NewBTreeGOptions(byName, btree.Options{NoLocks: true})}
}

// setPresent notes whether an object is there from now on.
func (p *keyIndex) setPresent(object indexedKey, present bool) {
	if present {
		p.objects.Set(object)
	} else {
		p.objects.Delete(object)
	}
}

// firstMissed returns the number of the first object in one of the ranges that was missed, or -1.
func (p *keyIndex) firstMissed(ranges []txn.Range, wasMissed func(number int32) bool) int32 {
	missed := int32(-1)
	for _, within := range ranges {
		p.objects.Ascend(indexedKey{oid: within.From}, func(object indexedKey) bool {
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
