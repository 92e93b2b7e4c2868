package history

import (
	"slices"

	"github.com/viewline/viewline/txn/internal/packed"
)

const (
	// A run takes 1/runsPerTable of the records, between runRowsMin and Options.DecisionRunMax. Small runs keep the open
	// table of a quiet shard small. Large runs need fewer files, and less memory per clerk.
	runsPerTable, runRowsMin = 32, 4096
	// keepOpenRatio leaves this fraction of a run's size in the open table, so that recent ids and timestamps, which
	// most lookups ask for, are newer than all runs.
	keepOpenRatio = 8
	// sealUnits is the number of records that one step handles. A record takes four steps, and an operation adds at most
	// one record, so the sealer is four times as fast as the table can grow.
	sealUnits = 16
)

// sealer moves the oldest settled records from the open table to a new run, in one short step per operation:
//
//  1. It copies the records to a builder, in timestamp order.
//  2. It builds the run, and adds it with every row marked as replaced.
//  3. It makes each row live and drops the open record, unless that has changed since it was copied.
//
// So every record is in exactly one place at all times, and snapshots and lookups need not know about the sealer. Its
// progress is not state: it influences no verdict and no hash.
type sealer struct {
	size int // of the run; 0 if the sealer is idle

	builder *packed.Builder
	next    timeEntry // where copying continues
	copied  bool

	run  *sealedRun
	rank int // of the next row to make live
}

// settled reports whether a record may be sealed: nothing has to find it except by its id or timestamp, and the horizon
// drops it.
func (t *recordTable) settled(r *txnRecord) bool {
	if r.awaitsEnd() { // rule: SealSettled
		return false
	}
	return r.number != 0 && r.prepared == nil
}

// seal does one step of the sealer. It invalidates the pointers that get has returned.
func (t *recordTable) seal() {
	s := &t.sealer
	units := min(sealUnits, s.size) // small runs take several steps too
	switch {
	case s.size == 0:
		size := min(t.runRowsMax, max(t.len()/runsPerTable, runRowsMin))
		if t.openSettled >= size+size/keepOpenRatio {
			s.size, s.builder = size, packed.NewBuilder(size)
		}
	case !s.copied:
		t.copyToBuilder(units)
	case s.builder != nil:
		if run := s.builder.Step(units); run != nil {
			replaced := make(bitmap, bitmapBytes(run.Len()))
			for row := range run.Len() {
				replaced.set(row)
			}
			s.builder, s.run = nil, t.sealed.add(run, replaced)
			s.run.filling = true
		}
	default:
		t.moveToRun(units)
	}
}

func (t *recordTable) copyToBuilder(units int) {
	s := &t.sealer
	s.copied = true
	t.byTS.ascendFrom(s.next, func(pos timeEntry) bool {
		units--
		if units < 0 {
			s.next, s.copied = pos, false
			return false
		}
		if r := t.entries.at(pos.number); t.settled(&r.txnRecord) {
			s.builder.Add(r.pack(r.id))
		}
		return s.builder.Len() < s.size
	})
	if s.copied && s.builder.Len() == 0 {
		*s = sealer{}
	}
}

func (t *recordTable) moveToRun(units int) {
	s, r := &t.sealer, t.sealer.run
	for end := min(s.rank+units, r.Len()); s.rank < end; s.rank++ {
		row := r.RowAt(s.rank)
		clerk := r.ClerkOf(row)
		copied := r.Row(clerk, row)
		number := t.find(copied.Attempt.ID)
		if number == noNumber {
			continue
		}
		open := &t.entries.at(number).txnRecord
		if !t.settled(open) {
			continue
		}
		if !open.equals(&copied) { // rule: SealUnchanged
			continue
		}
		t.updateIndexes(open, nil)
		t.drop(number)
		t.sealed.index(r, clerk)
		r.replaced.clear(row)
		if r.live, t.sealed.live = r.live+1, t.sealed.live+1; r.live == 1 {
			r.seekLive(s.rank)
		}
	}
	if s.rank == r.Len() {
		r.replaced = r.replaced.compact()
		t.stopSealing()
	}
}

// stopSealing makes the sealer idle. Records that it has not moved stay in the open table.
func (t *recordTable) stopSealing() {
	r := t.sealer.run
	t.sealer = sealer{}
	if r == nil {
		return
	}
	r.filling = false
	if r.live == 0 {
		t.sealed.dropDeadRuns()
	}
}

// equals reports whether a record has the given decision.
func (r *txnRecord) equals(d *packed.Decision) bool {
	return r.attempt(d.Attempt.ID) == d.Attempt && r.op == d.Op && r.status == d.Status && r.reason == d.Reason &&
		r.ended == d.Ended && r.closed == d.Closed && slices.Equal(r.participants, d.Participants)
}
