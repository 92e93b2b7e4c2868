package history

import (
	"errors"
	"fmt"
	"io"

	"github.com/viewline/viewline/txn"
)

// Restore builds a state from the records of a Snapshot. next returns them in order, and then io.EOF. Errors are
// ErrCheckpoint, ErrOptions and those of next. Data that the records point to must not be changed later.
func Restore(options Options, next func() (Record, error)) (*State, error) {
	s, err := New(options)
	if err != nil {
		return nil, err
	}
	r := restoring{state: s}
	s.versions.loading = true
	for {
		record, err := next()
		if errors.Is(err, io.EOF) {
			return s, r.finish()
		}
		if err != nil {
			return nil, err
		}
		if err := r.take(record); err != nil {
			return nil, err
		}
		r.taken++
	}
}

// restoring checks each record against the previous ones, so that the result is either a state that Apply could
// have produced, or an error.
type restoring struct {
	state *State
	taken int
	stage int // of the last record; the record types must come in order

	lastObject  string        // the OID of the last Object
	lastVersion txn.Timestamp // its last version
	versions    []Version     // of that object, newest first
	lastTS      txn.Timestamp // of the last Prepared
	lastID      txn.TxnID     // of the last Decision
	lastOID     string        // of the last ReadStamp
	decisions   int
}

func damaged(format string, arguments ...any) error {
	return fmt.Errorf("%w: %s", ErrCheckpoint, fmt.Sprintf(format, arguments...))
}

func (r *restoring) take(record Record) error {
	if _, isHeader := record.(Header); isHeader != (r.taken == 0) {
		return damaged("the header is not the first record, or not the only one")
	}
	switch record := record.(type) {
	case Header:
		return r.header(record)
	case Object:
		return r.inStage(1, func() error { return r.object(record) })
	case Prepared:
		return r.inStage(2, func() error { return r.prepared(record) })
	case Decision:
		return r.inStage(3, func() error { return r.decision(record) })
	case ReadStamp:
		return r.inStage(4, func() error { return r.readStamp(record) })
	default:
		return damaged("a record of type %T", record)
	}
}

func (r *restoring) inStage(stage int, take func() error) error {
	if stage < r.stage {
		return damaged("record %d comes too late for its kind", r.taken)
	}
	if stage > 1 {
		r.install()
	}
	r.stage = stage
	return take()
}

func (r *restoring) finish() error {
	if r.taken == 0 {
		return damaged("no header")
	}
	r.install()
	r.state.versions.sort()
	return nil
}

func (r *restoring) header(h Header) error {
	s := r.state
	h.Format = max(h.Format, formatFirst)
	switch {
	case h.Shard != s.options.Shard:
		return damaged("it is shard %d's, not shard %d's", h.Shard, s.options.Shard)
	case !slotsAscend(h.Slots) || !h.Owned && len(h.Slots) > 0:
		return damaged("slots that a shard cannot own")
	case !planFits(&h.Plan, h.Format) || !h.Owned && !h.Plan.ByHash():
		return damaged("a plan that there cannot be in format %d", h.Format)
	case h.Format > FormatNewest:
		return damaged("format %d of the log, at most %d", h.Format, FormatNewest)
	case h.Format == formatFirst && h.Commits > 0 || h.Format > formatFirst && h.ReadStampLow > 0:
		return damaged("%d commits counted, and read stamps above %d, in format %d", h.Commits, h.ReadStampLow, h.Format)
	case max(h.VersionHorizon, h.RecordHorizon) > h.Threshold && s.options.Omit == 0:
		return damaged("a horizon above the threshold %d: %d and %d", h.Threshold, h.VersionHorizon, h.RecordHorizon)
	}
	s.applied, s.leadNumber, s.leadView = h.Applied, h.LeadNumber, h.LeadView
	s.floor, s.threshold = h.Floor, h.Threshold
	s.versions.horizon, s.decisions.horizon, s.readStamps.low = h.VersionHorizon, h.RecordHorizon, h.ReadStampLow
	s.invariantBreaks, s.format, s.commits = h.InvariantBreaks, h.Format, h.Commits
	if h.Owned {
		s.setSlots(h.MapVersion, h.Slots, h.Plan)
	}
	return nil
}

func (r *restoring) object(o Object) error {
	if txn.CheckOID(o.OID) != nil || len(o.Versions) == 0 {
		return damaged("an object without a name or without versions")
	}
	if o.OID < r.lastObject {
		return damaged("the objects are not in order at %q", o.OID)
	}
	if o.OID != r.lastObject {
		r.install()
	}
	for _, v := range o.Versions {
		if o.OID == r.lastObject && v.TS >= r.lastVersion {
			return damaged("the versions are not in order at %q", o.OID)
		}
		if !r.state.mayHave(&v) || v.Installed > r.state.applied || v.TS == 0 {
			return damaged("a version of %q @%d has kind %d and was installed at %d", o.OID, v.TS, v.Kind, v.Installed)
		}
		if r.unfolded(o.OID, v) {
			return damaged("a version of %q @%d that was folded away", o.OID, v.TS)
		}
		r.lastObject, r.lastVersion = o.OID, v.TS
		r.versions = append(r.versions, v)
	}
	return nil
}

// install adds the versions of the last object, the oldest first, as changes are made of what is below them.
func (r *restoring) install() {
	for i := len(r.versions) - 1; i >= 0; i-- {
		r.state.versions.install(r.lastObject, r.versions[i])
	}
	clear(r.versions)
	r.versions = r.versions[:0]
}

// mayHave reports whether the log can have a version of this kind.
func (s *State) mayHave(v *Version) bool {
	write := txn.WriteEntry{Kind: v.Kind, Value: v.Value}
	if v.Expires|txn.Timestamp(v.Print) == 0 && !isChange(v.Kind) {
		return v.Kind == txn.Put || len(v.Value) == 0
	}
	return s.format >= FormatAtomicOps && write.Check() == nil && (v.Expires == 0 || v.Expires > v.TS && (v.Kind == txn.Put || v.Kind == txn.SetIfAbsent)) &&
		(v.Print == 0 || v.Kind == txn.Put)
}

// unfolded reports whether a version contradicts the version horizon: at or below it there are no tombstones, and
// each object has at most one version.
func (r *restoring) unfolded(oid string, v Version) bool {
	horizon := r.state.versions.horizon
	if v.TS > horizon || r.state.options.Omit != 0 {
		return false
	}
	return v.Kind != txn.Put || v.Expires != 0 && v.Expires <= horizon || r.lastObject == oid && r.lastVersion <= horizon
}

func (r *restoring) prepared(p Prepared) error {
	s := r.state
	if !s.wellFormedTxn(p.Txn) || p.Op > s.applied || s.decides() && len(p.Txn.Reads) > 0 {
		return damaged("a prepared transaction that cannot be")
	}
	if p.Txn.TS <= s.versions.horizon && s.options.Omit == 0 {
		return damaged("%v is prepared below the version horizon %d", p.Txn.Attempt, s.versions.horizon)
	}
	if p.Txn.TS < r.lastTS || s.decisions.get(p.Txn.ID) != nil {
		return damaged("the prepared transactions are not in order at %v", p.Txn.Attempt)
	}
	r.lastTS = p.Txn.TS
	m := &member{txn: p.Txn, op: p.Op}
	s.line.add(m)
	s.decisions.set(p.Txn.ID, nil, memory{prepared: m})
	return nil
}

func (r *restoring) decision(d Decision) error {
	s, id := r.state, d.Attempt.ID
	if !wellFormed(d.Attempt) || d.Op > s.applied || r.decisions > 0 && r.lastID.Compare(id) >= 0 {
		return damaged("the decisions are not in order at %v", d.Attempt)
	}
	r.decisions++
	r.lastID = id
	next := memory{
		number: d.Attempt.Number, ts: d.Attempt.TS, status: d.Status, reason: d.Reason, op: d.Op,
		participants: abbreviate(d.Participants), ended: d.Ended, closed: d.Closed,
	}
	known := s.decisions.get(id)
	if known != nil {
		next.prepared = known.prepared
	}
	switch {
	case d.Status == txn.StatusPrepared && d.Closed && next.prepared != nil:
		next.forgetDecision()
	case d.Status == txn.StatusAborted && (next.prepared == nil || next.prepared.txn.Number < d.Attempt.Number):
	case d.Status == txn.StatusCommitted && next.prepared == nil:
	default:
		return damaged("a decision that cannot be: %v %v", d.Attempt, d.Status)
	}
	s.decisions.set(id, known, next)
	if kept := s.decisions.get(id); kept == nil || kept.number != next.number {
		return damaged("a decision below the record horizon: %v", d.Attempt)
	}
	return nil
}

func (r *restoring) readStamp(stamp ReadStamp) error {
	table := &r.state.readStamps
	if r.state.decides() || stamp.OID <= r.lastOID || stamp.TS <= table.low || table.byTS.len() >= table.max {
		return damaged("a read stamp out of order: %q at %d", stamp.OID, stamp.TS)
	}
	r.lastOID = stamp.OID
	table.raise(stamp.OID, stamp.TS)
	return nil
}
