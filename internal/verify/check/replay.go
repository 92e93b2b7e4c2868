package check

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/tidwall/btree"

	"github.com/viewline/viewline/internal/verify/spec"
	"github.com/viewline/viewline/txn"
)

// keyState is the state of a key during the replay.
type keyState struct {
	writer  *Transaction // nil if there is none, or if it was not retained
	version txn.Timestamp
	// oldest is the version of the last write that was not an idle SetIfAbsent. A shard need not log those, so the key
	// may have any version from oldest on.
	oldest  txn.Timestamp
	present bool
	expires txn.Timestamp // the first timestamp at which the key is absent, or 0
	value   uint64
	bytes   []byte // the value, if every write that produced it had an Entry; else nil
	reader  uint64 // the last reader's position in the replay, from 1
}

// at returns the state for a reader at a timestamp.
func (s *keyState) at(ts txn.Timestamp) keyState {
	now := *s
	if s.expires != 0 && s.expires <= ts {
		now.present, now.value, now.bytes = false, 0, nil
	}
	return now
}

// write applies a write, and reports whether it fits the value before it.
func (s *keyState) write(w *Write, ts txn.Timestamp, writer *Transaction) (fits bool) {
	before, e := s.at(ts), w.Entry
	*s = keyState{writer: writer, version: ts, oldest: ts, present: !w.Delete, value: w.Value}
	if e == nil {
		return true
	}
	if before.present && e.Kind == txn.SetIfAbsent {
		s.oldest = before.oldest
	}
	if before.present && e.Kind != txn.Put && e.Kind != txn.Delete { // an atomic operation keeps the expiry
		s.expires = before.expires
	} else {
		s.expires = spec.Expiry(ts, e.Lasts)
	}
	if before.present && before.bytes == nil && e.Kind != txn.Put && e.Kind != txn.Delete { // the result is unknown too
		s.present = true
		switch {
		case !w.Hashed || before.value == 0:
		case e.Kind == txn.Append:
			s.value = extendHash(before.value, e.Value)
		case e.Kind == txn.SetIfAbsent:
			s.value = before.value
		}
		return true
	}
	s.bytes, fits = spec.Apply(before.bytes, e)
	s.present = s.bytes != nil
	if w.Hashed && s.present {
		s.value = Hash(s.bytes)
	}
	return fits
}

// Serializable replays the history in timestamp order. It returns a *Counterexample for the first read that does not
// match the preceding writes, for an atomic operation that does not fit, or for two transactions with the same
// timestamp. The history need not be sorted. All keys must be absent at its start.
func Serializable(history []Transaction) error {
	var r replay
	for _, i := range inOrder(history) {
		if err := r.apply(&history[i], &history[i]); err != nil {
			return err
		}
	}
	return nil
}

// replay is the state of all keys after a prefix of the claimed order. The zero value is the empty prefix.
type replay struct {
	keys   map[string]*keyState
	listed []indexedKey // the same keys, for deterministic iteration
	// present holds the present keys in order, including those that have expired since their last write. It is nil
	// until a transaction scans a range.
	present    *btree.BTreeG[indexedKey]
	lastUpdate *Transaction
	position   uint64
	pruned     int // the number of keys after the last pruning
}

type indexedKey struct {
	oid   string
	state *keyState
}

// apply verifies the reads of the next transaction and applies its writes. The written keys retain writer, which is t
// or nil, for counterexamples.
func (r *replay) apply(t, writer *Transaction) error {
	r.position++
	if !t.Snapshot {
		if r.lastUpdate != nil && r.lastUpdate.TS == t.TS {
			return &Counterexample{Transaction: *t, Other: r.lastUpdate, Why: "two transactions have the same timestamp"}
		}
		r.lastUpdate = t
	}
	for _, read := range t.Reads {
		key := r.key(read.OID)
		if found := key.at(t.TS); !found.matches(read) {
			return found.counterexample(t, read)
		}
		key.reader = r.position
	}
	for _, within := range t.Ranges {
		if err := r.verifyScan(t, within); err != nil {
			return err
		}
	}
	if t.Snapshot && len(t.Writes) > 0 {
		return &Counterexample{Transaction: *t, OID: t.Writes[0].OID, Why: "a snapshot wrote"}
	}
	for i := range t.Writes {
		w := &t.Writes[i]
		key := r.key(w.OID)
		before := key.present
		if !key.write(w, t.TS, writer) {
			return misfit(t, w)
		}
		switch {
		case r.present == nil || key.present == before:
		case key.present:
			r.present.Set(indexedKey{w.OID, key})
		default:
			r.present.Delete(indexedKey{oid: w.OID})
		}
	}
	return nil
}

// misfit describes an atomic operation that should have aborted its transaction.
func misfit(t *Transaction, w *Write) *Counterexample {
	const why = "it committed an atomic operation that does not fit the previous value"
	return &Counterexample{Transaction: *t, OID: w.OID, Why: why}
}

// key returns the state of a key, and creates it on first use.
func (r *replay) key(oid string) *keyState {
	key := r.keys[oid]
	if key == nil {
		if r.keys == nil {
			r.keys = map[string]*keyState{}
		}
		oid, key = strings.Clone(oid), &keyState{} // oid may be part of a large buffer
		r.keys[oid], r.listed = key, append(r.listed, indexedKey{oid, key})
	}
	return key
}

// verifyScan returns a *Counterexample if the current transaction did not read a key that is present in the range.
func (r *replay) verifyScan(t *Transaction, within txn.Range) (err error) {
	if r.present == nil {
		r.present = btree.NewBTreeGOptions(func(a, b indexedKey) bool { return a.oid < b.oid }, btree.Options{NoLocks: true})
		for _, key := range r.listed {
			if key.state.present {
				r.present.Set(key)
			}
		}
	}
	r.present.Ascend(indexedKey{oid: within.From}, func(key indexedKey) bool {
		if !within.Contains(key.oid) {
			return false
		}
		if key.state.reader != r.position {
			if found := key.state.at(t.TS); found.present {
				err = found.counterexample(t, Read{OID: key.oid})
			}
		}
		return err == nil
	})
	return err
}

// matches reports whether a read matches this state.
func (s *keyState) matches(read Read) bool {
	if !s.present || !read.Present {
		return s.present == read.Present
	}
	hasVersion := read.AnyVersion || s.oldest <= read.Version && read.Version <= s.version
	return hasVersion && (read.Value == 0 || s.value == 0 || read.Value == s.value) &&
		(read.Bytes == nil || s.bytes == nil || bytes.Equal(*read.Bytes, s.bytes))
}

func (s *keyState) counterexample(t *Transaction, read Read) *Counterexample {
	found := &Counterexample{
		Transaction: *t, Other: s.writer, OID: read.OID, Read: read,
		Want: Read{OID: read.OID, Version: s.version, Present: s.present, Value: s.value},
	}
	if read.Bytes != nil && s.bytes != nil {
		found.Want.Bytes = new(s.bytes)
	}
	if s.writer == nil && s.version != 0 {
		found.Other = &Transaction{TS: s.version}
	}
	switch {
	case read.Version > t.TS || read.Version == t.TS && !t.Snapshot:
		found.Why = "it read a version from its future"
	case read.Present && !s.present && s.expires != 0 && (read.Version == s.version || read.AnyVersion):
		found.Why = "it read an expired value"
	case read.Present && s.present && (read.Version == s.version || read.AnyVersion) && read.Bytes != nil && s.bytes != nil:
		found.Why = "it read a value that the preceding writes do not produce"
	case read.Version == s.version:
		found.Why = "it read a value that no transaction wrote"
	case read.Version < s.version:
		found.Why = "it missed a write"
	default:
		found.Why = "it read a write that is not in the history"
	}
	return found
}

// RealTime returns a *Counterexample if a transaction ended before another began, but follows it in timestamp order.
func RealTime(history []Transaction) error {
	var order realTimeOrder
	for _, i := range inOrder(history) {
		if err := order.apply(&history[i]); err != nil {
			return err
		}
	}
	return nil
}

// realTimeOrder compares the claimed order with real time, one transaction at a time.
type realTimeOrder struct {
	latest *Transaction // of the transactions so far, the one that began last
}

func (o *realTimeOrder) apply(t *Transaction) error {
	if o.latest != nil && t.endedBefore(o.latest.Start) {
		return misordered(t, o.latest)
	}
	if o.latest == nil || t.Start > o.latest.Start {
		o.latest = t
	}
	return nil
}

// misordered describes a transaction that ended before another began, but follows it in the claimed order.
func misordered(t, other *Transaction) *Counterexample {
	return &Counterexample{Transaction: *t, Other: other, Why: "it had ended before the other began, and is ordered after it"}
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
