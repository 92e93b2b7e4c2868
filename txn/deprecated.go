package txn

// PrintOf is the former name of KeyFingerprint.
//
// Deprecated: Use KeyFingerprint.
func PrintOf(oid string, value uint64) uint64 { return KeyFingerprint(oid, value) }

// PrintOfWrite is the former name of WriteFingerprint.
//
// Deprecated: Use WriteFingerprint.
func PrintOfWrite(ts Timestamp) uint64 { return WriteFingerprint(ts) }

// Behind is the former name of Successor.
//
// Deprecated: Use Successor.
func Behind(oid string) string { return Successor(oid) }

// Holds is the former name of Contains.
//
// Deprecated: Use Contains.
func (r Range) Holds(oid string) bool { return r.Contains(oid) }

// Change is the former name of Apply.
//
// Deprecated: Use Apply.
func (w *WriteEntry) Change(value []byte, present bool) (result []byte, exists, fits bool) {
	return w.Apply(value, present)
}
