package core

import (
	"crypto/sha256"
	"encoding/binary"
)

// reconfigurationBit is set in the hashed view of a RECONFIGURATION; no view is that large.
const reconfigurationBit = 1 << 63

// chain computes the hash of an entry from its content and the hash of the previous entry.
func chain(previous Hash, op OpNumber, view ViewNumber, kind EntryKind, payload []byte) Hash {
	if kind == EntryReconfiguration {
		view |= reconfigurationBit
	}
	var buffer [512]byte
	head := binary.BigEndian.AppendUint64(buffer[:0], uint64(previous))
	head = binary.BigEndian.AppendUint64(head, uint64(op))
	head = binary.BigEndian.AppendUint64(head, uint64(view))
	if len(payload) <= len(buffer)-len(head) {
		sum := sha256.Sum256(append(head, payload...))
		return Hash(binary.BigEndian.Uint64(sum[:]))
	}
	digest := sha256.New()
	digest.Write(head)
	digest.Write(payload)
	return Hash(binary.BigEndian.Uint64(digest.Sum(buffer[:0])))
}

// Chained returns an operation's entry with its hash.
func Chained(previous Hash, op OpNumber, view ViewNumber, payload []byte) Entry {
	return Entry{Op: op, View: view, Payload: payload, Hash: chain(previous, op, view, EntryOperation, payload)}
}

// Follows reports whether the entry's hash matches its content and the hash of the previous entry.
func (e *Entry) Follows(previous Hash) bool {
	return e.Kind <= EntryReconfiguration && e.Hash == chain(previous, e.Op, e.View, e.Kind, e.Payload)
}

// log is the retained part of a replica's log. Messages share slices of its entries, so an array element is never
// overwritten: after a truncation, the slice has no spare capacity.
type log struct {
	base    CheckpointMeta // the entry before the first retained one
	entries []Entry
	// unstable is the lowest op-number whose current entry storage does not have; persisted is the end of the stored
	// log. Invariant: unstable <= last+1.
	unstable  OpNumber
	persisted OpNumber
	bytes     int // of all payloads
}

func bytesOf(entries []Entry) (bytes int) {
	for i := range entries {
		bytes += len(entries[i].Payload)
	}
	return bytes
}

// logSpareMin is the minimum spare capacity of a new log.
const logSpareMin = 8

func (l *log) last() OpNumber { return l.base.Op + OpNumber(len(l.entries)) }

// at returns a retained entry.
func (l *log) at(op OpNumber) *Entry { return &l.entries[op-l.base.Op-1] }

// hashAt returns the hash at an op-number, if it is retained or the base.
func (l *log) hashAt(op OpNumber) (Hash, bool) {
	switch {
	case op == l.base.Op:
		return l.base.Hash, true
	case op > l.base.Op && op <= l.last():
		return l.at(op).Hash, true
	default:
		return 0, false
	}
}

// viewAt returns the view of a retained entry, or of the base.
func (l *log) viewAt(op OpNumber) ViewNumber {
	if op == l.base.Op {
		return l.base.View
	}
	return l.at(op).View
}

// has reports whether the log has an op-number with this hash, and so is identical up to there to any log that has it.
func (l *log) has(op OpNumber, hash Hash) bool {
	own, ok := l.hashAt(op)
	return ok && own == hash
}

// slice returns entries first to last, both included.
func (l *log) slice(first, last OpNumber) []Entry {
	if first > last {
		return nil
	}
	from, to := first-l.base.Op-1, last-l.base.Op
	return l.entries[from:to:to]
}

// batch returns the entries from first on, within the limits. It returns at least one entry if any exists.
func (l *log) batch(first OpNumber, entriesMax, bytesMax int) []Entry {
	size := 0
	for op := first; op <= l.last(); op++ {
		size += len(l.at(op).Payload)
		if op > first && (size > bytesMax || int(op-first) >= entriesMax) {
			return l.slice(first, op-1)
		}
	}
	return l.slice(first, l.last())
}

// tail returns the newest entries within bounds, none of them below first.
func (l *log) tail(first OpNumber, entriesMax, bytesMax int) []Entry {
	first = max(first, l.base.Op+1)
	size, from := 0, l.last()+1
	for from > first {
		size += len(l.at(from - 1).Payload)
		if size > bytesMax || int(l.last()-from) >= entriesMax {
			break
		}
		from--
	}
	return l.slice(from, l.last())
}

// suffixMessage returns a message that describes the log by its end and its newest entries above an op-number.
func (l *log) suffixMessage(above OpNumber, entriesMax, bytesMax int) Message {
	m := Message{Op: l.last(), Entries: l.tail(above+1, entriesMax, bytesMax)}
	m.First = m.Op + 1 - OpNumber(len(m.Entries))
	m.Hash, _ = l.hashAt(m.Op)
	m.PreviousHash, _ = l.hashAt(m.First - 1)
	return m
}

func (l *log) append(entries ...Entry) {
	l.unstable = min(l.unstable, l.last()+1)
	if need := len(l.entries) + len(entries); need > cap(l.entries) {
		// The built-in append grows a long slice by a quarter, which would copy each entry about four times.
		l.entries = append(make([]Entry, 0, need+len(l.entries)+logSpareMin), l.entries...)
	}
	l.entries = append(l.entries, entries...)
	l.bytes += bytesOf(entries)
}

// truncateAbove removes everything above an op-number.
func (l *log) truncateAbove(op OpNumber) {
	keep := op - l.base.Op
	l.bytes -= bytesOf(l.entries[keep:])
	l.entries = l.entries[:keep:keep]
	l.unstable = min(l.unstable, op+1)
}

// dropBelow makes a retained entry the new base.
func (l *log) dropBelow(base CheckpointMeta) {
	kept := l.entries[base.Op-l.base.Op:]
	l.bytes -= bytesOf(l.entries[:base.Op-l.base.Op])
	// Reserve capacity for about as many entries as the last checkpoint interval had, so that appending does not copy
	// the log again.
	l.entries = append(make([]Entry, 0, len(l.entries)+len(l.entries)/8+logSpareMin), kept...)
	l.base = base
	l.unstable = max(l.unstable, base.Op+1)
}

// reset empties the log, which then begins after a checkpoint.
func (l *log) reset(base CheckpointMeta) {
	l.base, l.entries, l.unstable, l.bytes = base, nil, base.Op+1, 0
}
