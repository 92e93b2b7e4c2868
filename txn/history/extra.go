package history

import (
	"slices"

	"github.com/viewline/viewline/internal/rows"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/internal/opaque"
)

// Extra history is what a shard keeps below its regular version horizon, while that is cheap. The primary only logs a
// lower horizon, so nothing in this file is replicated, and its estimates may differ between replicas.

const (
	extraBytesMax = 8 << 20
	// extraDeletedMax limits the deleted and expired keys, which scans must skip.
	extraDeletedMax = 10_000
	// Extra history takes at most these fractions of the free memory and disk space, and so is gone before they are.
	extraMemoryShare, extraDiskShare = 8, 32
	// extraSpans is the resolution with which extra history is counted and dropped.
	extraSpans = 256
	// extraStepMin is the shortest time that is counted separately: 2 s.
	extraStepMin = txn.Timestamp(2000 << txn.CounterBits)
)

// historyCost is the cost of keeping the changes of some period.
type historyCost struct{ bytes, deleted int64 }

func (c historyCost) plus(other historyCost) historyCost {
	return historyCost{c.bytes + other.bytes, c.deleted + other.deleted}
}

// fits reports whether the cost is within 1/share of both caps.
func (c historyCost) fits(share int64) bool {
	return c.bytes <= extraBytesMax/share && c.deleted <= extraDeletedMax/share
}

// costSpan has the cost of the changes above the previous span.
type costSpan struct {
	upTo txn.Timestamp
	cost historyCost
}

// extraLedger has the cost of the changes in (horizon, counted], so that each is usually examined only once.
type extraLedger struct {
	horizon, counted txn.Timestamp
	spans            []costSpan // ascending
	// Counted versions change only by a move, or if they were unresolved.
	move       Move
	unresolved bool
}

// HorizonForExtraHistory returns the lowest version horizon at which the history below limits.Regular is cheap, and the
// approximate size of that history.
func (p *Primary) HorizonForExtraHistory(limits rows.HistoryLimits) (horizon txn.Timestamp, bytes int64) {
	s, ledger := p.state, &p.extra
	if s.versions.horizon == 0 && s.move.Number == 0 {
		if len(s.slots) == 0 { // it will get the history of another shard
			return 0, 0
		}
		return limits.Regular, 0 // a new cluster has no past
	}
	room := p.roomForExtraHistory(limits.SpareDiskBytes)
	ledger.dropUpTo(max(limits.Oldest, s.OldestReadable(), s.move.Horizon))
	if room <= 0 {
		ledger.dropUpTo(limits.Regular)
	}
	ledger.count(s, limits)
	bytes = ledger.trim(room)
	return min(ledger.horizon, limits.Regular), bytes
}

// roomForExtraHistory returns the bytes that the memory and the disks can spare. The result may be negative.
func (p *Primary) roomForExtraHistory(spareDiskBytes int64) int64 {
	room, limit := spareDiskBytes/extraDiskShare, p.options.MemoryMax
	switch {
	case p.room.Current >= rows.DiskFull:
		return 0
	case limit == 0:
		return room
	case p.state.versions.base != nil: // the other half is for rows
		return min(room, (limit/2-p.state.versions.bytes())/extraMemoryShare)
	default:
		return min(room, (limit-p.Bytes())/extraMemoryShare)
	}
}

func (l *extraLedger) dropUpTo(ts txn.Timestamp) {
	l.horizon = max(l.horizon, ts)
	l.counted = max(l.counted, ts)
	for len(l.spans) > 0 && l.spans[0].upTo <= ts {
		l.spans = l.spans[1:]
	}
}

// count adds the changes up to the regular horizon. It begins with the newest, so that the caps bound its work.
func (l *extraLedger) count(s *State, limits rows.HistoryLimits) {
	if l.unresolved || l.move != s.move {
		*l = extraLedger{horizon: l.horizon, counted: l.horizon, move: s.move}
	}
	if limits.Regular <= l.counted {
		return
	}
	var found []costSpan
	var total historyCost
	step := max((limits.Regular-l.counted)/extraSpans, extraStepMin)
	for upTo := limits.Regular; upTo > l.counted && total.fits(1); {
		after := upTo - min(step, upTo-l.counted)
		if cost := s.versions.costBetween(after, upTo, limits.RowBytes); cost.bytes > 0 {
			found = append(found, costSpan{upTo, cost})
			total = total.plus(cost)
		}
		upTo = after
	}
	for _, span := range slices.Backward(found) {
		l.add(span)
	}
	l.counted = limits.Regular
	l.unresolved = s.Resolved() < limits.Regular
}

// add appends a span, or merges it into the last one if both are small.
func (l *extraLedger) add(span costSpan) {
	if last := len(l.spans) - 1; last >= 0 {
		if both := l.spans[last].cost.plus(span.cost); both.fits(extraSpans) {
			l.spans[last] = costSpan{span.upTo, both}
			return
		}
	}
	l.spans = append(l.spans, span)
}

// trim drops the oldest spans until the others fit the caps and the room, and returns the size of those.
func (l *extraLedger) trim(room int64) int64 {
	var kept historyCost
	for _, span := range slices.Backward(l.spans) {
		more := kept.plus(span.cost)
		if !more.fits(1) || more.bytes > room {
			l.dropUpTo(span.upTo)
			break
		}
		kept = more
	}
	return kept.bytes
}

// costBetween estimates the cost of the writes and expiries in (after, upTo], or of enough of them to exceed a cap. A
// write counts with the larger of two values: the one that it replaces must stay, and its own cannot spill. A value on
// disk is not read, and counts as rowBytes.
func (s *versionStore) costBetween(after, upTo txn.Timestamp, rowBytes int64) (cost historyCost) {
	charge := func(oid string, valueBytes int64, deleted bool) {
		cost.bytes += keyBytes(oid, nil) + valueBytes
		if deleted {
			cost.deleted++
		}
	}
	s.between(after, upTo, func(recent recentVersion) bool {
		o := s.objects.at(recent.number)
		replaced := rowBytes
		if o.hasVersionAt(recent.ts - 1) {
			replaced = s.of(o, recent.ts-1).size()
		}
		own := int64(recent.bytes) - int64(entryBytes+len(o.oid))
		charge(o.oid, max(own, replaced), o.current.ts == recent.ts && o.isDeleted())
		return cost.fits(1)
	})
	s.eachExpiry(after, upTo, func(o *object, v *version) { charge(o.oid, v.size(), v == &o.current) })
	if s.base.mayExpireBy(upTo) {
		s.ascendExpiries(after, txn.ChangePosition{}, func(ts txn.Timestamp, oid string) bool {
			if ts <= upTo && oid != "" && !s.objects.get(oid).hasVersionAt(ts) {
				charge(oid, rowBytes, true)
			}
			return ts <= upTo && cost.fits(1)
		})
	}
	return cost
}

// mayExpireBy reports, without reading the store, whether a key that has left memory may expire at or below ts.
func (b *base) mayExpireBy(ts txn.Timestamp) bool {
	if !b.isSpilled() {
		return false
	}
	expires := func(set *rowSet) bool {
		first, found := opaque.Unwrap(set.expiries).Min()
		return found && first.ts <= ts
	}
	return b.stored.hasExpiryUpTo(ts) || expires(&b.pending) || (b.frozen != nil && expires(&b.frozen.rowSet))
}
