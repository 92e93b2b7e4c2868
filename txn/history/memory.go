package history

import "github.com/viewline/viewline/txn"

// The approximate memory for bookkeeping, without names and values. An object with one version has 256 bytes, as
// BenchmarkSizes in shardserver measures.
const (
	objectBytes      = 160
	versionOnlyBytes = 96
	decisionBytes    = 240
)

// bytes is the approximate memory of the objects without their versions.
func (t *objectTable) bytes() int64 { return t.names + objectBytes*int64(len(t.numbers)) }

// Bytes returns approximately how much memory the state needs for its objects, transactions and decisions.
func (s *State) Bytes() int64 {
	return s.objects.bytes() + s.versions.values + versionOnlyBytes*int64(s.versions.count) +
		decisionBytes*int64(s.decisions.len()) + int64(s.line.all.bytes)
}

// Bytes returns State.Bytes and what the front needs for read stamps and for the transactions in flight.
func (f *Primary) Bytes() int64 {
	return f.state.Bytes() + f.snapStamps.objects.bytes() + int64(f.inFlight.all.bytes)
}

// SetMemoryMax changes FrontOptions.MemoryMax.
func (f *Primary) SetMemoryMax(bytes int64) { f.options.MemoryMax = bytes }

// exceeded returns an error if there is no memory for a transaction. Only the primary applies this limit, so it may
// differ between replicas. One that makes no object larger always passes: otherwise there would be no way to make room.
func (f *Primary) exceeded(t *txn.Transaction) *txn.LimitError {
	most := f.options.MemoryMax
	if most == 0 || len(t.Writes) == 0 || len(f.copies[t.Attempt]) > 0 { // a copy is counted already
		return nil
	}
	bytes := f.Bytes() + int64(loadOf(t).bytes)
	if bytes <= most || !f.enlarges(t) {
		return nil
	}
	return &txn.LimitError{Name: txn.ShardMemory, Limit: uint64(most), Actual: uint64(bytes)}
}

// enlarges reports whether a transaction makes an object larger, or a new one.
func (f *Primary) enlarges(t *txn.Transaction) bool {
	for i := range t.Writes {
		w := &t.Writes[i]
		if w.Kind == txn.Delete {
			continue
		}
		now := f.ReadApplied(w.OID)
		if !now.Present || w.Kind == txn.Append && len(w.Value) > 0 || w.Kind == txn.Put && len(w.Value) > len(now.Value) {
			return true
		}
	}
	return false
}
