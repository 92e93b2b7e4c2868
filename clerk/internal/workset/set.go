// Package workset holds the data of one run of a transaction: its reads, writes, conditions and scans. It enforces
// their limits, combines the writes of a key, and collects what a commit sends. It sends no requests.
package workset

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"strings"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// Set is the data of a run. It must not be copied after Init.
type Set struct {
	Reads      Keyed[Read]
	Writes     Keyed[txn.WriteEntry]
	Conditions map[string]txn.Condition
	Scans      []*Scan
	// Overflow is set once the run has made reads that the Set lacks. It is the error of every write and condition.
	Overflow error

	// later has the writes of a key that follow the one in Writes and cannot be merged with it.
	later map[string][]txn.WriteEntry
	// boundsChecks are the sequences of writes, each of one key, whose bounds no shard will check.
	boundsChecks [][]txn.WriteEntry
	order        *writeOrder // nil until a scan needs it
	drains       []drain
	size         size
	stamped      *stampedWrites // nil without such writes

	// The initial storage of Reads and Writes.
	firstReads  [2]keyedItem[Read]
	firstWrites [2]keyedItem[txn.WriteEntry]
}

// Init lets an empty Set hold its first keys without an allocation.
func (s *Set) Init() {
	s.Reads.items = s.firstReads[:0]
	s.Writes.items = s.firstWrites[:0]
}

// Value is the state of a key. Bytes is nil only if the key is absent.
type Value struct {
	Present bool
	Bytes   []byte
}

// ValueOf converts a value from a shard. The wire format does not distinguish an empty value from none. The result has
// no spare capacity, so that an append cannot overwrite another value.
func ValueOf(present bool, bytes []byte) Value {
	if present && bytes == nil {
		bytes = []byte{}
	}
	return Value{Present: present, Bytes: slices.Clip(bytes)}
}

// Read is a stored value that a run has read.
type Read struct {
	Value
	Entry      txn.ReadEntry
	Expires    txn.Timestamp // 0: never
	Span       Span
	Cached     bool // it is from the clerk's cache
	InSnapshot bool // it is from the run's snapshot
}

// ReadOf converts a shard's value of a key, which it has read at a position of its log.
func ReadOf(oid string, shard txn.ShardID, value *pb.Value, at uint64) Read {
	return Read{
		Value: ValueOf(value.GetPresent(), value.GetValue()), Expires: txn.Timestamp(value.GetExpires()),
		Entry: txn.ReadEntry{
			OID: oid, Version: txn.Timestamp(value.GetVersion()), At: txn.OpNumber(at), Shard: shard,
			Print: value.GetPrint(), Printed: value.Print != nil,
		},
	}
}

// AddRead adds or replaces a read. The caller has checked the limits with CheckReads.
func (s *Set) AddRead(read Read) {
	oid := read.Entry.OID
	if !s.Reads.Has(oid) {
		s.size.keys += s.newKeys(oid)
		s.size.bytes += len(oid)
	}
	s.Reads.Set(oid, read)
}

// HasRead reports whether the run has a read or a scan.
func (s *Set) HasRead() bool { return s.Reads.Len()+len(s.Scans) > 0 || s.Overflow != nil }

// IsReadOnly reports whether the run has neither writes nor conditions.
func (s *Set) IsReadOnly() bool { return s.Writes.Len()+len(s.Conditions) == 0 && !s.IsStamped() }

// Lacks reports whether Get needs a read of a key first. An atomic operation needs the stored value.
func (s *Set) Lacks(oid string) bool {
	write, written := s.Writes.Get(oid)
	return (!written || write.Kind > txn.Delete) && !s.Reads.Has(oid)
}

// Lacking returns a new list of the keys that the run Lacks.
func (s *Set) Lacking(oids []string) (missing []string) {
	for i, oid := range oids {
		if s.Lacks(oid) {
			missing = append(slices.Grow(missing, len(oids)-i), oid)
		}
	}
	return missing
}

// Get returns the value of a key after the run's own writes.
func (s *Set) Get(oid string) (Value, *Misfit) {
	read, _ := s.Reads.Get(oid)
	write, written := s.Writes.Get(oid)
	if !written {
		return read.Value, nil
	}
	write, misfit := Apply(read.Value, write, s.later[oid])
	return ValueOf(write.Kind == txn.Put, write.Value), misfit
}

// Write appends a write to the earlier writes of its key, and copies its value. It has no effect if the write does not
// fit those, or exceeds a limit.
func (s *Set) Write(entry txn.WriteEntry) (misfit *Misfit, limit error) {
	if err := cmp.Or(s.Overflow, checkSizes(entry.OID, entry.Value)); err != nil { // rule: OverflowForbidsWrites
		return nil, err
	}
	if entry.Kind != txn.Delete {
		entry.Value = append([]byte{}, entry.Value...)
	}
	old, again := s.Writes.Get(entry.OID)
	replaces := entry.Kind <= txn.Delete
	more := s.later[entry.OID]
	joined := !again
	if again && (more == nil || replaces) {
		if entry, joined, misfit = merge(old, entry); misfit != nil {
			return misfit, nil
		}
	}
	size := len(entry.OID) + len(entry.Value)
	if joined {
		size -= len(old.OID) + len(old.Value)
		for _, replaced := range more {
			size -= len(replaced.OID) + len(replaced.Value)
		}
	}
	if err := s.count(s.newKeys(entry.OID), size); err != nil {
		return nil, err
	}
	s.stamped.note(entry.OID, replaces)
	if replaces {
		s.keepBounds(old, more)
	}
	if entry.Kind != txn.Delete {
		s.refill(entry.OID)
	}
	if joined {
		delete(s.later, entry.OID)
		s.Writes.Set(entry.OID, entry)
		return nil, nil
	}
	if s.later == nil {
		s.later = map[string][]txn.WriteEntry{}
	}
	s.later[entry.OID] = append(more, entry)
	return nil, nil
}

// Expect adds the condition that a key has a value, or is absent if that is nil. It has no effect if the condition
// contradicts an earlier one, or exceeds a limit.
func (s *Set) Expect(oid string, value []byte) (contradicts bool, limit error) {
	if err := cmp.Or(s.Overflow, checkSizes(oid, value)); err != nil {
		return false, err
	}
	if old, again := s.Conditions[oid]; again {
		return !Holds(old, Value{Present: value != nil, Bytes: value}), nil
	}
	if err := s.count(s.newKeys(oid), len(oid)+len(value)); err != nil {
		return false, err
	}
	if s.Conditions == nil {
		s.Conditions = map[string]txn.Condition{}
	}
	s.Conditions[oid] = txn.Condition{OID: oid, Present: value != nil, Value: bytes.Clone(value)}
	return false, nil
}

// Expires reports whether the run reads or writes a value that expires.
func (s *Set) Expires() bool {
	for _, read := range s.Reads.All {
		if read.Expires != 0 {
			return true
		}
	}
	for _, write := range s.Writes.All {
		if write.Lasts != 0 || write.Until != 0 {
			return true
		}
	}
	return slices.ContainsFunc(s.Scans, func(scan *Scan) bool { return scan.Expires })
}

// IsBelow reports whether all versions that were read are older than a timestamp, as validation requires.
func (s *Set) IsBelow(timestamp txn.Timestamp) bool {
	for _, read := range s.Reads.All {
		if read.Entry.Version >= timestamp {
			return false
		}
	}
	return !slices.ContainsFunc(s.Scans, func(scan *Scan) bool { return scan.Newest >= timestamp })
}

// Check is a condition on the stored value of a key, or the writes that must fit that value.
type Check struct {
	OID       string
	Condition *txn.Condition
	Writes    []txn.WriteEntry
}

// Holds reports whether a value meets a condition.
func Holds(condition txn.Condition, found Value) bool {
	return condition.Present == found.Present && bytes.Equal(condition.Value, found.Bytes)
}

// ConditionChecks returns the checks of the conditions, in key order.
func (s *Set) ConditionChecks() (checks []Check) {
	for _, oid := range slices.Sorted(maps.Keys(s.Conditions)) {
		checks = append(checks, Check{OID: oid, Condition: new(s.Conditions[oid])})
	}
	return checks
}

// AllChecks returns the checks of the conditions, followed by those of the atomic operations in key order.
func (s *Set) AllChecks() []Check {
	var operations []Check
	for _, writes := range s.boundsChecks {
		operations = append(operations, Check{OID: writes[0].OID, Writes: writes})
	}
	for oid, write := range s.Writes.All {
		if write.Kind > txn.Delete {
			operations = append(operations, Check{OID: oid, Writes: s.WritesOf(oid)})
		}
	}
	slices.SortStableFunc(operations, func(a, b Check) int { return strings.Compare(a.OID, b.OID) })
	return append(s.ConditionChecks(), operations...)
}

// keepBounds is called when a put or delete replaces the writes of a key. Their bounds must still hold.
func (s *Set) keepBounds(first txn.WriteEntry, more []txn.WriteEntry) {
	if first.Bounds != nil || txn.HasBounds(more) {
		s.boundsChecks = append(s.boundsChecks, append([]txn.WriteEntry{first}, more...))
	}
}

// TakeBounds removes the bounds from the adds of the keys that have been read anyway, or from all that are not folded.
// It returns the keys that CheckBounds needs.
func (s *Set) TakeBounds(all bool) (oids []string) {
	for oid, write := range s.Writes.All {
		if write.Bounds != nil && s.later[oid] == nil && (all || s.Reads.Has(oid)) {
			s.keepBounds(write, nil)
			write.Bounds = nil
			s.Writes.Set(oid, write)
		}
	}
	for _, writes := range s.boundsChecks {
		oids = append(oids, writes[0].OID)
	}
	return oids
}

// CheckBounds checks the bounds that no shard will check, and returns the first key that fails.
func (s *Set) CheckBounds() (oid string, misfit *Misfit) {
	for _, writes := range s.boundsChecks {
		read, _ := s.Reads.Get(writes[0].OID)
		if _, misfit := Apply(read.Value, writes[0], writes[1:]); misfit != nil {
			return writes[0].OID, misfit
		}
	}
	return "", nil
}
