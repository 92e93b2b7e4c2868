package history

import (
	"fmt"

	"github.com/viewline/viewline/txn"
)

const (
	// silentMax limits the undecided transactions that need a shard that does not answer. It is enough to notice
	// when the shard is back, and for its traffic from then on.
	silentMax = 1024
	// entryBytes is the approximate cost of an entry in a read or write set, without its oid and value.
	entryBytes = 128
	// fencePart is the fraction of the decisions (one part in fencePart) that is reserved for fences and aborts, so
	// that a transaction can always be ended.
	fencePart = 64
)

// load is a number of transactions and their size in bytes.
type load struct{ txns, bytes int }

func (l load) plus(other load) load  { return load{l.txns + other.txns, l.bytes + other.bytes} }
func (l load) minus(other load) load { return load{l.txns - other.txns, l.bytes - other.bytes} }

func loadOf(t *txn.Transaction) load {
	bytes := entryBytes * (len(t.Reads) + len(t.Writes))
	for i := range t.Reads {
		bytes += len(t.Reads[i].OID)
	}
	for i := range t.Writes {
		bytes += len(t.Writes[i].OID) + len(t.Writes[i].Value)
	}
	return load{txns: 1, bytes: bytes}
}

// count adds a transaction to the loads, or removes it.
func (l *line) count(t *txn.Transaction, change func(load, load) load) {
	size := loadOf(t)
	l.all = change(l.all, size)
	for _, shard := range t.Participants {
		next := change(l.needing[shard], size)
		if l.needing[shard] = next; next.txns == 0 {
			delete(l.needing, shard)
		}
	}
}

// SetUnreachable sets the shards that do not answer at the moment. Only a few transactions that need one of them may
// prepare, because they would stay undecided, and block their objects, until the shard is back.
func (f *Primary) SetUnreachable(shards map[txn.ShardID]bool) { f.silent = shards }

// crowded reports whether the line has no room for another transaction, and why. It predicts the limit that Apply
// would meet, as if everything in flight would prepare. The transactions that need one shard may take at most as
// much as they leave free for others, in number and in bytes. So however long a shard is away, there is room for
// transactions of the other shards. Only the primary applies this limit, so it may differ between replicas.
func (f *Primary) crowded(t *txn.Transaction) string {
	s := f.state
	all := s.line.all.plus(f.inFlight.all)
	free := load{txns: s.options.PreparedMax, bytes: f.options.PreparedBytesMax}.minus(all)
	if free.txns <= 0 {
		return fmt.Sprintf("%d transactions are prepared and not decided", all.txns)
	}
	size := loadOf(t).bytes
	if size > free.bytes && all.txns > 0 {
		return fmt.Sprintf("%d bytes of transactions are prepared and not decided", all.bytes)
	}
	for _, shard := range t.Participants {
		needing := s.line.needing[shard].plus(f.inFlight.needing[shard])
		switch {
		case shard == s.options.Shard || needing.txns == 0:
		case f.silent[shard] && needing.txns >= min(silentMax, max(s.options.PreparedMax/8, 1)):
			return fmt.Sprintf("%d transactions wait for shard %d, which does not answer", needing.txns, shard)
		case needing.txns > free.txns || needing.bytes+size > free.bytes:
			return fmt.Sprintf("%d transactions of %d bytes wait for shard %d", needing.txns, needing.bytes, shard)
		}
	}
	return ""
}

// full reports whether there is no room for one more operation, and why. In the worst case the caller has to try
// again.
func (f *Primary) full(t *txn.Transaction, known *memory, onePhase bool) string {
	s, flying := f.state, f.inFlight.len()
	if flying >= f.options.InFlightMax {
		return fmt.Sprintf("%d operations are on their way into the log", flying)
	}
	if !onePhase && (known == nil || known.prepared == nil) { // an older attempt is replaced by this one
		if why := f.crowded(t); why != "" {
			return why
		}
	}
	if held := s.HeldBack(); held > f.options.HeldBackBytesMax && len(t.Writes) > 0 {
		first, _ := s.line.byTS.Min()
		return fmt.Sprintf("%d bytes of old versions are kept because transaction %v of shards %v is not decided",
			held, first.member.txn.Attempt, first.member.txn.Participants)
	}
	oldest, ok := s.decisions.byTS.min()
	canForget := ok && oldest.ts <= s.recordsBelow()
	kept := s.options.DecisionsMax - s.options.DecisionsMax/fencePart
	if known == nil && s.decisions.len()+flying >= kept && !canForget {
		return fmt.Sprintf("%d transactions are remembered, and none is old enough to be forgotten", s.decisions.len())
	}
	return ""
}
