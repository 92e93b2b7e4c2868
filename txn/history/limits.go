package history

import (
	"fmt"

	"github.com/viewline/viewline/txn"
)

const (
	// unreachableTxnsMax limits the undecided transactions that need a shard that does not answer. It is enough to notice
	// when the shard is back, and for its traffic from then on.
	unreachableTxnsMax = 1024
	// entryBytes is the approximate cost of an entry in a read or write set, without its oid and value.
	entryBytes = 128
	// fenceReserveRatio is the fraction of the decisions (one part in fencePart) that is reserved for fences and aborts, so
	// that a transaction can always be ended.
	fenceReserveRatio = 64
)

// usage is a number of transactions and their size in bytes.
type usage struct{ txns, bytes int }

func (l usage) plus(other usage) usage  { return usage{l.txns + other.txns, l.bytes + other.bytes} }
func (l usage) minus(other usage) usage { return usage{l.txns - other.txns, l.bytes - other.bytes} }

func usageOf(t *txn.Transaction) usage {
	bytes := entryBytes * (len(t.Reads) + len(t.Writes))
	for i := range t.Reads {
		bytes += len(t.Reads[i].OID)
	}
	for i := range t.Writes {
		bytes += len(t.Writes[i].OID) + len(t.Writes[i].Value)
	}
	return usage{txns: 1, bytes: bytes}
}

// updateUsage adds a transaction to the loads, or removes it.
func (l *line) updateUsage(t *txn.Transaction, change func(usage, usage) usage) {
	size := usageOf(t)
	l.total = change(l.total, size)
	for _, shard := range t.Participants {
		next := change(l.byParticipant[shard], size)
		if l.byParticipant[shard] = next; next.txns == 0 {
			delete(l.byParticipant, shard)
		}
	}
}

// SetUnreachable sets the shards that do not answer at the moment. Only a few transactions that need one of them may
// prepare, because they would stay undecided, and block their objects, until the shard is back.
func (p *Primary) SetUnreachable(shards map[txn.ShardID]bool) { p.unreachable = shards }

// checkLineCapacity reports whether the line has no room for another transaction, and why. It predicts the limit that Apply
// would meet, as if everything in flight would prepare. The transactions that need one shard may take at most as
// much as they leave free for others, in number and in bytes. So however long a shard is away, there is room for
// transactions of the other shards. Only the primary applies this limit, so it may differ between replicas.
func (p *Primary) checkLineCapacity(t *txn.Transaction) string {
	s := p.state
	total := s.line.total.plus(p.inFlight.total)
	free := usage{txns: s.options.PreparedMax, bytes: p.options.PreparedBytesMax}.minus(total)
	if free.txns <= 0 {
		return fmt.Sprintf("%d transactions are prepared and not decided", total.txns)
	}
	size := usageOf(t).bytes
	if size > free.bytes && total.txns > 0 {
		return fmt.Sprintf("%d bytes of transactions are prepared and not decided", total.bytes)
	}
	for _, shard := range t.Participants {
		used := s.line.byParticipant[shard].plus(p.inFlight.byParticipant[shard])
		switch {
		case shard == s.options.Shard || used.txns == 0:
		case p.unreachable[shard] && used.txns >= min(unreachableTxnsMax, max(s.options.PreparedMax/8, 1)):
			return fmt.Sprintf("%d transactions wait for shard %d, which does not answer", used.txns, shard)
		case used.txns > free.txns || used.bytes+size > free.bytes:
			return fmt.Sprintf("%d transactions of %d bytes wait for shard %d", used.txns, used.bytes, shard)
		}
	}
	return ""
}

// checkCapacity reports whether there is no room for one more operation, and why. In the worst case the caller has to try
// again.
func (p *Primary) checkCapacity(t *txn.Transaction, record *txnRecord, onePhase bool) string {
	s, inFlight := p.state, p.inFlight.len()
	if inFlight >= p.options.InFlightMax {
		return fmt.Sprintf("%d operations are on their way into the log", inFlight)
	}
	if !onePhase && (record == nil || record.prepared == nil) { // an older attempt is replaced by this one
		if why := p.checkLineCapacity(t); why != "" {
			return why
		}
	}
	if held := s.HeldBack(); held > p.options.HeldBackBytesMax && len(t.Writes) > 0 {
		first, _ := s.line.byTS.Min()
		return fmt.Sprintf("%d bytes of old versions are kept because transaction %v of shards %v is not decided",
			held, first.pending.txn.Attempt, first.pending.txn.Participants)
	}
	oldest, ok := s.records.byTS.min()
	canForget := ok && oldest.ts <= s.recordHorizonMax()
	limit := s.options.DecisionsMax - s.options.DecisionsMax/fenceReserveRatio
	if record == nil && s.records.len()+inFlight >= limit && !canForget {
		return fmt.Sprintf("%d transactions are remembered, and none is old enough to be forgotten", s.records.len())
	}
	return ""
}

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
