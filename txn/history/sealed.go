package history

import (
	"container/heap"
	"crypto/sha256"
	"iter"
	"slices"

	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/internal/packed"
)

// sealedRecords holds the records that have left the open table for packed runs; see sealer.go. A row of a run is live,
// that is, the current record of its transaction, if it is above the record horizon and not replaced.
//
// Invariant: a transaction has at most one live row, and none if it is in the open table.
type sealedRecords struct {
	runs      []*sealedRun // in the order of their creation
	clerks    map[txn.ClerkID]clerkSpans
	clerksMax int           // the largest size that clerks has had
	spans     int           // in all of clerks
	live      int           // rows
	newest    txn.Timestamp // no row has a larger timestamp
}

// sealedRun is a run with this replica's knowledge of which rows are live.
type sealedRun struct {
	*packed.Run
	replaced bitmap // by row; nil if no row is replaced
	live     int
	// first and oldest are the rank and the timestamp of the first live row, if there is one.
	first          int
	oldest, newest txn.Timestamp
	filling        bool // the sealer may still make rows live
}

// clerkSpans lists the runs that have rows of one clerk. A clerk's sequence numbers ascend over time, so a new id is
// usually above highest, and an old one lies in one or two spans.
type clerkSpans struct {
	highest uint64
	spans   []span
}

// span is the range of a clerk's sequence numbers in one run.
type span struct {
	low, high uint64
	run       *sealedRun
}

type bitmap []byte

func bitmapBytes(bits int) int { return (bits + 7) / 8 }

func (b bitmap) has(i int) bool { return len(b) > 0 && b[i/8]&(1<<(i%8)) != 0 }
func (b bitmap) set(i int)      { b[i/8] |= 1 << (i % 8) }
func (b bitmap) clear(i int)    { b[i/8] &^= 1 << (i % 8) }

// compact returns nil if no bit is set.
func (b bitmap) compact() bitmap {
	if slices.ContainsFunc(b, func(bits byte) bool { return bits != 0 }) {
		return b
	}
	return nil
}

// isLive reports whether a row is the current record of its transaction.
func (r *sealedRun) isLive(row int, horizon txn.Timestamp) bool {
	return !r.replaced.has(row) && r.Timestamp(row) > horizon
}

// seekLive sets first to the first rank from the given one on that is not replaced.
func (r *sealedRun) seekLive(rank int) {
	if r.live == 0 {
		return
	}
	for r.replaced.has(r.RowAt(rank)) {
		rank++
	}
	r.first, r.oldest = rank, r.Timestamp(r.RowAt(rank))
}

func (r *txnRecord) pack(id txn.TxnID) packed.Decision {
	return packed.Decision{
		Attempt: r.attempt(id), Op: r.op, Status: r.status, Reason: r.reason, Ended: r.ended, Closed: r.closed, Participants: r.participants,
	}
}

func unpack(d packed.Decision) recordEntry {
	return recordEntry{id: d.Attempt.ID, txnRecord: txnRecord{
		number: d.Attempt.Number, ts: d.Attempt.TS, op: d.Op, status: d.Status, reason: d.Reason, ended: d.Ended, closed: d.Closed,
		participants: d.Participants, sealed: true,
	}}
}

// add adds a run without live rows.
func (s *sealedRecords) add(run *packed.Run, replaced bitmap) *sealedRun {
	r := &sealedRun{Run: run, replaced: replaced, newest: run.Timestamp(run.RowAt(run.Len() - 1))}
	s.runs, s.newest = append(s.runs, r), max(s.newest, r.newest)
	return r
}

// index records that the last run has rows of a clerk.
func (s *sealedRecords) index(r *sealedRun, c packed.Clerk) {
	entry := s.clerks[c.ID]
	if last := len(entry.spans) - 1; last >= 0 && entry.spans[last].run == r {
		return
	}
	if len(entry.spans) == cap(entry.spans) { // append would double the slice
		entry.spans = append(make([]span, 0, 1+len(entry.spans)*5/4), entry.spans...)
	}
	s.clerks[c.ID] = clerkSpans{highest: max(entry.highest, c.High), spans: append(entry.spans, span{low: c.Low, high: c.High, run: r})}
	s.spans, s.clerksMax = s.spans+1, max(s.clerksMax, len(s.clerks))
}

// find returns the live row of a transaction, or a nil run.
func (s *sealedRecords) find(id txn.TxnID, horizon txn.Timestamp) (r *sealedRun, c packed.Clerk, row int) {
	entry := s.clerks[id.Clerk]
	if id.Sequence > entry.highest {
		return nil, c, 0
	}
	for _, span := range entry.spans {
		if id.Sequence < span.low || id.Sequence > span.high {
			continue
		}
		if c, row, ok := span.run.Find(id); ok && span.run.isLive(row, horizon) {
			return span.run, c, row
		}
	}
	return nil, c, 0
}

// getSealed returns a copy of a transaction's sealed record, or nil.
func (t *recordTable) getSealed(id txn.TxnID) *txnRecord {
	r, c, row := t.sealed.find(id, t.horizon) // rule: CutAtHorizon
	if r == nil {
		return nil
	}
	entry := unpack(r.Row(c, row))
	return &entry.txnRecord
}

// replace marks a transaction's live row, if it has one, as replaced.
func (s *sealedRecords) replace(id txn.TxnID, horizon txn.Timestamp) {
	r, _, row := s.find(id, horizon)
	if r == nil {
		return
	}
	if r.replaced == nil {
		r.replaced = make(bitmap, bitmapBytes(r.Len()))
	}
	r.replaced.set(row)
	r.live, s.live = r.live-1, s.live-1
	r.seekLive(r.first)
	if r.live == 0 {
		s.dropDeadRuns()
	}
}

// raiseHorizon stops counting the rows at or below the horizon.
func (s *sealedRecords) raiseHorizon(horizon txn.Timestamp) {
	for _, r := range s.runs {
		s.live -= r.live
		if r.newest <= horizon {
			r.live = 0
		}
		for r.live > 0 && r.oldest <= horizon {
			r.live--
			r.seekLive(r.first + 1)
		}
		s.live += r.live
	}
	s.dropDeadRuns()
}

// dropDeadRuns removes the runs without live rows, and the clerks that have rows only in them.
func (s *sealedRecords) dropDeadRuns() {
	s.runs = slices.DeleteFunc(s.runs, func(r *sealedRun) bool {
		if r.live > 0 || r.filling {
			return false
		}
		for i := range r.Clerks() {
			s.unindex(r, r.Clerk(i).ID)
		}
		return true
	})
	if s.spans < s.clerksMax/clerksShrinkRatio {
		s.shrinkClerks()
	}
}

// shrinkClerks copies the index of clerks, because a map never frees its memory.
func (s *sealedRecords) shrinkClerks() {
	smaller := make(map[txn.ClerkID]clerkSpans, len(s.clerks))
	for _, r := range s.runs {
		for i := range r.Clerks() {
			id := r.Clerk(i).ID
			if entry, ok := s.clerks[id]; ok {
				smaller[id] = entry
			}
		}
	}
	s.clerks, s.clerksMax = smaller, len(smaller)
}

// clerksShrinkRatio is the factor by which the index of clerks must have shrunk before it is rebuilt.
const clerksShrinkRatio = 16

func (s *sealedRecords) unindex(r *sealedRun, clerk txn.ClerkID) {
	entry := s.clerks[clerk]
	switch i := slices.IndexFunc(entry.spans, func(other span) bool { return other.run == r }); {
	case i < 0: // no row of the clerk was ever live
		return
	case len(entry.spans) == 1:
		delete(s.clerks, clerk)
	default: // i is usually 0
		copy(entry.spans[1:], entry.spans[:i])
		entry.spans[0], entry.spans = span{}, entry.spans[1:]
		s.clerks[clerk] = entry
	}
	s.spans--
}

// oldest returns the smallest timestamp of a live row.
func (s *sealedRecords) oldest() (ts txn.Timestamp, ok bool) {
	for _, r := range s.runs {
		if r.live > 0 && (!ok || r.oldest < ts) {
			ts, ok = r.oldest, true
		}
	}
	return ts, ok
}

// eachAt calls fn for the live rows with a timestamp.
func (s *sealedRecords) eachAt(ts txn.Timestamp, fn func(packed.Decision)) {
	if ts > s.newest {
		return
	}
	for _, r := range s.runs {
		if r.live == 0 || ts < r.oldest || ts > r.newest {
			continue
		}
		for rank := r.Rank(ts); rank < r.Len() && r.Timestamp(r.RowAt(rank)) == ts; rank++ {
			if row := r.RowAt(rank); !r.replaced.has(row) {
				fn(r.Row(r.ClerkOf(row), row))
			}
		}
	}
}

// bytes returns the approximate memory of the runs and their index.
func (s *sealedRecords) bytes() int64 {
	const spanBytes, clerkBytes = 28, 80
	total := spanBytes*int64(s.spans) + clerkBytes*int64(len(s.clerks))
	for _, r := range s.runs {
		total += int64(r.Bytes() + len(r.replaced))
	}
	return total
}

// DecisionRun is a packed set of decisions. In a checkpoint of files it takes the place of their Decision records, and
// precedes the Prepared records. Which decisions are in which run differs between replicas.
type DecisionRun struct {
	// ID is the SHA-256 of Data. Restore ignores it, and RestoreFiles reads Data from the file with this ID.
	ID [sha256.Size]byte
	// Data is the content of the run's file. It never changes.
	Data []byte
	// Replaced has one bit per row, which is set if the row is not a current record. It is empty if no bit is set.
	Replaced []byte
}

func (DecisionRun) record() {}

// restoreRun adds a run to a state that has its header, but no open records yet.
func (s *State) restoreRun(record DecisionRun) error {
	run, err := packed.Decode(record.Data)
	if err != nil {
		return checkpointError("%v", err)
	}
	if len(record.Replaced) > 0 && len(record.Replaced) != bitmapBytes(run.Len()) {
		return checkpointError("a bitmap of %d bytes for a run of %d decisions", len(record.Replaced), run.Len())
	}
	sealed, horizon := &s.records.sealed, s.records.horizon
	r := sealed.add(run, slices.Clone(bitmap(record.Replaced).compact()))
	for i := range run.Clerks() {
		c := run.Clerk(i)
		highest := sealed.clerks[c.ID].highest
		for row := c.First; row < c.End; row++ {
			if !r.isLive(row, horizon) {
				continue
			}
			entry := unpack(run.Row(c, row))
			if !s.records.settled(&entry.txnRecord) || entry.op > s.applied || entry.id.Sequence <= highest && s.records.getSealed(entry.id) != nil {
				return checkpointError("an invalid or duplicate decision in a run: %v", entry.attempt(entry.id))
			}
			r.live++
		}
		sealed.index(r, c)
	}
	sealed.live += r.live
	if r.live == 0 {
		sealed.dropDeadRuns()
	} else {
		r.seekLive(run.Rank(horizon + 1))
	}
	return nil
}

// recordSnapshot is the content of a recordTable at one point in the log.
type recordSnapshot struct {
	open    pages[recordEntry]
	sealed  []sealedRun
	horizon txn.Timestamp
}

// view returns the table's content, which is valid until the table changes.
func (t *recordTable) view() recordSnapshot {
	s := recordSnapshot{open: t.entries, horizon: t.horizon}
	for _, r := range t.sealed.runs {
		if r.live > 0 {
			s.sealed = append(s.sealed, *r)
		}
	}
	return s
}

// snapshot returns an immutable copy of the table's content.
func (t *recordTable) snapshot() recordSnapshot {
	s := t.view()
	s.open = t.entries.copy()
	for i := range s.sealed {
		s.sealed[i].replaced = slices.Clone(s.sealed[i].replaced)
	}
	return s
}

// runs returns the runs that have live rows, oldest first.
func (s *recordSnapshot) runs() []DecisionRun {
	runs := make([]DecisionRun, len(s.sealed))
	for i, r := range s.sealed {
		runs[i] = DecisionRun{ID: r.Sum(), Data: r.Data(), Replaced: r.replaced}
	}
	return runs
}

// recordScope selects the records that recordSnapshot.byID returns.
type recordScope bool

const (
	allRecords  recordScope = true
	openRecords recordScope = false // those that are in no run
)

// byID returns the records ascending by id. Each is valid until the next is returned.
func (s *recordSnapshot) byID(scope recordScope) iter.Seq[*recordEntry] {
	if scope == openRecords {
		return recordsByID(&s.open)
	}
	return func(yield func(*recordEntry) bool) {
		var cursors runCursors
		for i := range s.sealed {
			if c := (&runCursor{run: &s.sealed[i], row: -1, clerkIndex: -1}); c.next(s.horizon) {
				heap.Push(&cursors, c)
			}
		}
		for open := range recordsByID(&s.open) {
			for len(cursors) > 0 && cursors[0].entry.id.Compare(open.id) < 0 {
				if !cursors.yieldFirst(yield, s.horizon) {
					return
				}
			}
			if !yield(open) {
				return
			}
		}
		for len(cursors) > 0 && cursors.yieldFirst(yield, s.horizon) {
		}
	}
}

// runCursor iterates over the live rows of a run.
type runCursor struct {
	run             *sealedRun
	row, clerkIndex int
	clerk           packed.Clerk
	entry           recordEntry
}

// next moves to the next live row, and reports whether there is one.
func (c *runCursor) next(horizon txn.Timestamp) bool {
	for c.row++; c.row < c.run.Len(); c.row++ {
		if c.row == c.clerk.End {
			c.clerkIndex++
			c.clerk = c.run.Clerk(c.clerkIndex)
		}
		if c.run.isLive(c.row, horizon) {
			c.entry = unpack(c.run.Row(c.clerk, c.row))
			return true
		}
	}
	return false
}

// runCursors is a min-heap by id.
type runCursors []*runCursor

func (c runCursors) Len() int           { return len(c) }
func (c runCursors) Less(i, j int) bool { return c[i].entry.id.Compare(c[j].entry.id) < 0 }
func (c runCursors) Swap(i, j int)      { c[i], c[j] = c[j], c[i] }
func (c *runCursors) Push(cursor any)   { *c = append(*c, cursor.(*runCursor)) }

func (c *runCursors) Pop() any {
	last := (*c)[len(*c)-1]
	*c = (*c)[:len(*c)-1]
	return last
}

// yieldFirst yields the smallest record and moves past it.
func (c *runCursors) yieldFirst(yield func(*recordEntry) bool, horizon txn.Timestamp) bool {
	first := (*c)[0]
	if !yield(&first.entry) {
		return false
	}
	if first.next(horizon) {
		heap.Fix(c, 0)
	} else {
		heap.Pop(c)
	}
	return true
}
