package check

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/tidwall/btree"

	"github.com/viewline/viewline/internal/spec"
	"github.com/viewline/viewline/txn"
)

// keyState is the state of a key during the replay.
type keyState struct {
	writer  int32 // index in the history, -1: none
	version txn.Timestamp
	present bool
	expires txn.Timestamp // the first timestamp at which the key is absent, or 0
	value   uint64
	bytes   []byte // the value, if every write that produced it had an Entry; else nil
	reader  int32  // 1 + the index of the last reader
}

// at returns the state for a reader at a timestamp.
func (n *keyState) at(ts txn.Timestamp) keyState {
	now := *n
	if n.expires != 0 && n.expires <= ts {
		now.present, now.value, now.bytes = false, 0, nil
	}
	return now
}

// write applies a write, and reports whether it fits the value before it.
func (n *keyState) write(w *Write, ts txn.Timestamp, writer int32) (fits bool) {
	before, e := n.at(ts), w.Entry
	*n = keyState{writer: writer, version: ts, present: !w.Delete, value: w.Value}
	if e == nil {
		return true
	}
	if before.present && e.Kind != txn.Put && e.Kind != txn.Delete { // an atomic operation keeps the expiry
		n.expires = before.expires
	} else {
		n.expires = spec.Expiry(ts, e.Lasts)
	}
	if before.present && before.bytes == nil && e.Kind != txn.Put && e.Kind != txn.Delete { // the result is unknown too
		n.present = true
		return true
	}
	n.bytes, fits = spec.Apply(before.bytes, e)
	n.present = n.bytes != nil
	return fits
}

// Serializable replays the history in timestamp order. It returns a *Counterexample for the first read that does not
// match the preceding writes, for an atomic operation that does not fit, or for two transactions with the same
// timestamp. The history need not be sorted. All keys must be absent at its start.
func Serializable(history []Transaction) error {
	objects := keyTable{numbers: make(map[string]int32)}
	var state []keyState
	find := func(oid string) *keyState {
		number := objects.number(oid)
		if int(number) == len(state) {
			state = append(state, keyState{writer: -1})
		}
		return &state[number]
	}
	index := newKeyIndex(history)
	last := int32(-1)
	for _, i := range inOrder(history) {
		t := &history[i]
		if last >= 0 && !t.Snapshot && history[last].TS == t.TS {
			return &Counterexample{Transaction: *t, Other: &history[last], Why: "two transactions have the same timestamp"}
		}
		if !t.Snapshot {
			last = i
		}
		for _, read := range t.Reads {
			object := find(read.OID)
			if found := object.at(t.TS); !found.matches(read) {
				return found.counterexample(history, t, read)
			}
			object.reader = i + 1
		}
		missed := index.firstMissed(t.Ranges, func(number int32) bool {
			return state[number].reader != i+1 && state[number].at(t.TS).present
		})
		if missed >= 0 {
			found := state[missed].at(t.TS)
			return found.counterexample(history, t, Read{OID: objects.oids[missed]})
		}
		if t.Snapshot && len(t.Writes) > 0 {
			return &Counterexample{Transaction: *t, OID: t.Writes[0].OID, Why: "a snapshot wrote"}
		}
		for k := range t.Writes {
			object := find(t.Writes[k].OID)
			before := object.present
			if !object.write(&t.Writes[k], t.TS, i) {
				return &Counterexample{Transaction: *t, OID: t.Writes[k].OID, Why: "it committed an atomic operation that does not fit the previous value"}
			}
			if index != nil && object.present != before {
				index.setPresent(indexedKey{oid: t.Writes[k].OID, number: objects.number(t.Writes[k].OID)}, object.present)
			}
		}
	}
	return nil
}

// matches reports whether a read matches this state.
func (n *keyState) matches(read Read) bool {
	if !n.present || !read.Present {
		return n.present == read.Present
	}
	return (read.Version == n.version || read.AnyVersion) && (read.Value == 0 || n.value == 0 || read.Value == n.value) &&
		(read.Bytes == nil || n.bytes == nil || bytes.Equal(*read.Bytes, n.bytes))
}

func (n *keyState) counterexample(history []Transaction, t *Transaction, read Read) *Counterexample {
	found := &Counterexample{
		Transaction: *t, OID: read.OID, Read: read,
		Want: Read{OID: read.OID, Version: n.version, Present: n.present, Value: n.value},
	}
	if read.Bytes != nil && n.bytes != nil {
		found.Want.Bytes = new(n.bytes)
	}
	if n.writer >= 0 {
		found.Other = &history[n.writer]
	}
	switch {
	case read.Version > t.TS || read.Version == t.TS && !t.Snapshot:
		found.Why = "it read a version from its future"
	case read.Present && !n.present && n.expires != 0 && (read.Version == n.version || read.AnyVersion):
		found.Why = "it read an expired value"
	case read.Present && n.present && (read.Version == n.version || read.AnyVersion) && read.Bytes != nil && n.bytes != nil:
		found.Why = "it read a value that the preceding writes do not produce"
	case read.Version == n.version:
		found.Why = "it read a value that no transaction wrote"
	case read.Version < n.version:
		found.Why = "it missed a write"
	default:
		found.Why = "it read a write that is not in the history"
	}
	return found
}

// RealTime returns a *Counterexample if a transaction ended before another began, but follows it in timestamp order.
func RealTime(history []Transaction) error {
	latest := int32(-1) // of the transactions before this one in the claimed order, the one that began last
	for _, i := range inOrder(history) {
		t := &history[i]
		if latest >= 0 && t.End != 0 && t.End < history[latest].Start {
			return &Counterexample{Transaction: *t, Other: &history[latest], Why: "it had ended before the other began, and is ordered after it"}
		}
		if latest < 0 || t.Start > history[latest].Start {
			latest = i
		}
	}
	return nil
}

// Strict combines Serializable and RealTime: it checks that the history is strictly serializable in timestamp
// order.
func Strict(history []Transaction) error {
	if err := Serializable(history); err != nil {
		return err
	}
	return RealTime(history)
}

// Counterexample shows that a history is not strictly serializable.
type Counterexample struct {
	// Transaction has the wrong read or the wrong position in the order.
	Transaction Transaction
	// Other is the transaction whose write was missed or wrongly seen, or that is ordered wrongly against Transaction.
	// It may be nil.
	Other *Transaction
	// OID is the key concerned. It is empty for a violation of real-time order.
	OID string
	// Read is what Transaction read.
	Read Read
	// Want is what it should have read.
	Want Read
	// Why is a short description of the problem.
	Why string
}

// Error returns a description on one line.
func (c *Counterexample) Error() string {
	text := fmt.Sprintf("check: %v: %s", &c.Transaction, c.Why)
	if c.Read.OID != "" {
		text += fmt.Sprintf(": read %v, should have read %v", c.Read, c.Want)
	}
	if c.Other != nil {
		text += fmt.Sprintf(" (%v)", c.Other)
	}
	return text
}

// keyIndex holds the present keys in order, including those that have expired since their last write. It is nil if no
// transaction scans a range.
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

// setPresent adds or removes a key.
func (p *keyIndex) setPresent(object indexedKey, present bool) {
	if present {
		p.objects.Set(object)
	} else {
		p.objects.Delete(object)
	}
}

// firstMissed returns the number of a key in the ranges for which wasMissed is true, or -1.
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
