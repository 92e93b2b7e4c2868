package history

import (
	"github.com/tidwall/btree"

	"github.com/viewline/viewline/txn"
)

// Snapshot is the state at one point in the log. One goroutine may read it while others continue to call Apply.
type Snapshot struct{ data snapshotData }

// snapshotData is what a checkpoint holds and what the hash covers. Everything else in a State is derived from it.
type snapshotData struct {
	header  Header
	order   *btree.BTreeG[orderEntry]
	objects pages[object]
	line    *btree.BTreeG[lineEntry]
	records pages[recordEntry]
}

func (s *State) snapshotData() snapshotData {
	return snapshotData{
		header: Header{
			Shard: s.options.Shard, Applied: s.applied, LeadNumber: s.term, LeadView: s.termView,
			Floor: s.floor, Threshold: s.threshold, VersionHorizon: s.versions.horizon,
			RecordHorizon: s.records.horizon, ReadStampLow: s.keyReads.lowWater, Owned: s.hasSlots,
			MapVersion: s.mapVersion, Slots: s.slots, Plan: s.plan, InvariantBreaks: s.invariantBreaks, Format: s.format, Commits: s.commits,
		},
		order: s.objects.order, objects: s.objects.pages, line: s.line.byTS, records: s.records.entries,
	}
}

// Snapshot captures the current state. This is cheap: pages and trees are shared, and a later Apply copies what it
// changes. It must not be called concurrently with other methods.
func (s *State) Snapshot() *Snapshot {
	c := s.snapshotData()
	c.order, c.objects = c.order.Copy(), s.objects.pages.copy()
	c.line, c.records = c.line.Copy(), s.records.entries.copy()
	return &Snapshot{data: c}
}

// Applied returns the op-number at which the snapshot was taken.
func (snap *Snapshot) Applied() txn.OpNumber { return snap.data.header.Applied }

// Each calls fn for every record, in the order documented at Record, until fn returns an error, which Each then
// returns. The Versions of an Object are valid until fn returns.
func (snap *Snapshot) Each(fn func(Record) error) error { return snap.data.each(fn) }

func (c *snapshotData) each(fn func(Record) error) error {
	if err := fn(c.header); err != nil {
		return err
	}
	var reads []ReadStamp
	var versions []Version // the memory for those of all objects
	var err error
	c.order.Scan(func(n orderEntry) bool {
		o := c.objects.at(n.number)
		if o.readTS != 0 {
			reads = append(reads, ReadStamp{OID: o.oid, TS: o.readTS})
		}
		versions, err = o.eachRecord(versions[:0], fn)
		return err == nil
	})
	if err != nil {
		return err
	}
	if err := c.eachTransaction(fn); err != nil {
		return err
	}
	for _, read := range reads {
		if err := fn(read); err != nil {
			return err
		}
	}
	return nil
}

// eachRecord passes the versions to fn, in the memory behind room, which it returns. An object with many versions takes several records.
func (o *object) eachRecord(buffer []Version, fn func(Record) error) (used []Version, err error) {
	next, size := Object{OID: o.oid, Versions: buffer}, 0
	o.each(txn.Timestamp(^uint64(0)), func(v *version) bool {
		w := v.write()
		if len(next.Versions) >= ObjectRecordVersionsMax || size+len(w.Value) > ObjectRecordBytesMax && len(next.Versions) > 0 {
			err = fn(next)
			next.Versions, size = next.Versions[:0], 0
		}
		next.Versions = append(next.Versions, w)
		size += len(w.Value)
		return err == nil
	})
	if err == nil && len(next.Versions) > 0 {
		err = fn(next)
	}
	return next.Versions, err
}

// eachTransaction passes the prepared transactions and the decisions to fn.
func (c *snapshotData) eachTransaction(fn func(Record) error) error {
	var err error
	c.line.Scan(func(e lineEntry) bool {
		err = fn(Prepared{Txn: e.pending.txn, Op: e.pending.op})
		return err == nil
	})
	if err != nil {
		return err
	}
	for m := range recordsByID(&c.records) {
		if decision, ok := m.decision(c.header.Shard); ok {
			if err := fn(decision); err != nil {
				return err
			}
		}
	}
	return nil
}

// decision returns what is remembered of a transaction in addition to its Prepared record, and false if there is
// nothing more.
func (r *recordEntry) decision(shard txn.ShardID) (Decision, bool) {
	switch {
	case r.number != 0:
		d := Decision{
			Attempt: r.attempt(r.id), Status: r.status, Reason: r.reason, Op: r.op, Participants: r.participants,
			Ended: r.ended, Closed: r.closed,
		}
		if d.Participants == nil && r.committed() {
			d.Participants = []txn.ShardID{shard}
		}
		return d, true
	case r.closed:
		return Decision{Attempt: r.prepared.txn.Attempt, Status: txn.StatusPrepared, Op: r.prepared.op, Closed: true}, true
	default:
		return Decision{}, false
	}
}
