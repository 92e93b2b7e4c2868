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
func (t *objectTable) bytes() int64 { return t.keyBytes + objectBytes*int64(len(t.numbers)) }

// Bytes returns approximately how much memory the state needs for its objects, transactions and decisions.
func (s *State) Bytes() int64 {
	return s.objects.bytes() + s.versions.valueBytes + versionOnlyBytes*int64(s.versions.count) +
		decisionBytes*int64(s.records.len()) + int64(s.line.total.bytes)
}

// Bytes returns State.Bytes and what the front needs for read stamps and for the transactions in flight.
func (p *Primary) Bytes() int64 {
	return p.state.Bytes() + p.keyReads.objects.bytes() + int64(p.inFlight.total.bytes)
}

// SetMemoryMax changes FrontOptions.MemoryMax.
func (p *Primary) SetMemoryMax(bytes int64) { p.options.MemoryMax = bytes }

// checkMemory returns an error if there is no memory for a transaction. Only the primary applies this limit, so it may
// differ between replicas. One that makes no object larger always passes: otherwise there would be no way to make room.
func (p *Primary) checkMemory(t *txn.Transaction) *txn.LimitError {
	limit := p.options.MemoryMax
	if limit == 0 || len(t.Writes) == 0 || len(p.copies[t.Attempt]) > 0 { // a copy is counted already
		return nil
	}
	bytes := p.Bytes() + int64(usageOf(t).bytes)
	if bytes <= limit || !p.growsData(t) {
		return nil
	}
	return &txn.LimitError{Name: txn.ShardMemory, Limit: uint64(limit), Actual: uint64(bytes)}
}

// growsData reports whether a transaction makes an object larger, or a new one.
func (p *Primary) growsData(t *txn.Transaction) bool {
	for i := range t.Writes {
		w := &t.Writes[i]
		if w.Kind == txn.Delete {
			continue
		}
		current := p.ReadApplied(w.OID)
		if !current.Present || w.Kind == txn.Append && len(w.Value) > 0 || w.Kind == txn.Put && len(w.Value) > len(current.Value) {
			return true
		}
	}
	return false
}
