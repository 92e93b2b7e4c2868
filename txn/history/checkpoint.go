package history

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/viewline/viewline/internal/parts/lineage"
	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/internal/opaque"
)

// Limits of one Object record. A key with more versions takes several consecutive records. A single version may exceed
// objectRecordBytesMax.
const (
	objectRecordVersionsMax = 256
	objectRecordBytesMax    = 1 << 20
)

// Record is one element of a checkpoint. A checkpoint has one Header, then Object records ascending by OID, Prepared
// records ascending by timestamp, Decision records ascending by TxnID.Compare, and ReadStamp records ascending by OID.
// The data that a record points to belongs to the state and must not be modified.
type Record interface{ record() }

// Header holds the fields of a state that are not collections.
type Header struct {
	Shard           txn.ShardID
	Applied         txn.OpNumber
	LeadNumber      uint64
	LeadView        uint64
	Floor           txn.Timestamp
	Threshold       txn.Timestamp
	VersionHorizon  txn.Timestamp
	RecordHorizon   txn.Timestamp
	ReadStampLow    txn.Timestamp
	Owned           bool
	MapVersion      uint64
	Slots           []uint16
	Plan            placement.Plan
	InvariantBreaks uint64
	// Format is the log format; 0 means 1. From format 2 on, a checkpoint has no ReadStamp records and no reads in its
	// Prepared records, and Commits counts the CommitOnePhase operations that have committed in the current term.
	Format  uint32
	Commits uint64
	// Move and ImportHorizon are zero before FormatMoves; see State.OldestReadable.
	Move          Move
	ImportHorizon txn.Timestamp
	// MovesEnabled is set only above FormatMoves, which implies it.
	MovesEnabled bool
	// Lineage and CopyLineage, that of the keys being imported, are empty before formatLineage.
	Lineage, CopyLineage []lineage.Span
}

// Object holds some or all versions of one key, newest first.
type Object struct {
	OID      string
	Versions []Version
}

// Version is one write of a key.
type Version struct {
	TS        txn.Timestamp
	Installed txn.OpNumber
	Kind      txn.WriteKind
	Value     []byte
	// Expires is the expiry that a Put or SetIfAbsent sets, or 0 for none.
	Expires txn.Timestamp
	// Print is the fingerprint of a Put into which older writes were compacted. Zero means the fingerprint of TS alone.
	Print uint64
}

// Prepared is a transaction on the history line.
type Prepared struct {
	Txn *txn.Transaction
	Op  txn.OpNumber
}

// Decision is the record of a transaction: its highest decided attempt. Status is Committed or Aborted. It is
// Prepared if nothing is decided yet but the transaction is Closed; Attempt is then the prepared one.
type Decision struct {
	Attempt      txn.Attempt
	Status       txn.Status
	Reason       txn.Reason
	Op           txn.OpNumber
	Participants []txn.ShardID
	// Ended reports that every participant has applied the commit.
	Ended bool
	// Closed reports that no later attempt may prepare.
	Closed bool
}

func (Header) record()    {}
func (Object) record()    {}
func (Prepared) record()  {}
func (Decision) record()  {}
func (ReadStamp) record() {}

// Snapshot is the state at one point in the log. One goroutine may read it while others continue to call Apply.
type Snapshot struct {
	data snapshotData

	// The remaining fields serve WriteFiles.
	source         *State
	journal        journal
	compactedBytes int64
	written        []layout // the result, for journal.layouts
}

// snapshotData is what a checkpoint holds and what the hash covers. Everything else in a State is derived from it.
type snapshotData struct {
	header  Header
	order   []orderLeaf // nil if the keys must be sorted
	objects pages[object]
	archive archive
	line    opaque.Tree[lineEntry]
	records recordSnapshot
	base    *base // nil unless the state spills
}

func (s *State) snapshotData() snapshotData {
	return snapshotData{
		header: Header{
			Shard: s.options.Shard, Applied: s.applied, LeadNumber: s.term, LeadView: s.termView,
			Floor: s.floor, Threshold: s.threshold, VersionHorizon: s.versions.horizon,
			RecordHorizon: s.records.horizon, ReadStampLow: s.keyReads.lowWater, Owned: s.hasSlots,
			MapVersion: s.mapVersion, Slots: s.slots, Plan: s.plan, InvariantBreaks: s.invariantBreaks, Format: s.format, Commits: s.commits,
			Move: s.move, ImportHorizon: s.importHorizon, MovesEnabled: s.movesEnabled && s.format > FormatMoves,
			Lineage: s.lineage, CopyLineage: s.copyLineage,
		},
		objects: s.objects.pages, archive: s.versions.archive, line: s.line.byTS, records: s.records.view(),
		base: s.versions.base,
	}
}

// Snapshot captures the current state. It is cheap, because pages and trees are copied on write. It must not be called
// concurrently with other methods.
func (s *State) Snapshot() *Snapshot {
	d := s.snapshotData()
	d.objects, d.archive = s.objects.copy(), s.versions.copy()
	if s.format < FormatFiles {
		d.order = s.objects.order.copyLeaves()
	} else {
		s.versions.journal.start()
	}
	d.line, d.records, d.base = opaque.Wrap(opaque.Unwrap(d.line).Copy()), s.records.snapshot(), d.base.snapshot()
	return &Snapshot{data: d, source: s, journal: s.versions.journal, compactedBytes: s.versions.compactedBytes}
}

// Applied returns the op-number at which the snapshot was taken.
func (snap *Snapshot) Applied() txn.OpNumber { return snap.data.header.Applied }

// Each calls fn for every record, in the order documented at Record, until fn returns an error, which Each then
// returns. The Versions of an Object are valid until fn returns.
func (snap *Snapshot) Each(fn func(Record) error) error { return snap.data.each(fn) }

func (d *snapshotData) each(fn func(Record) error) error {
	if err := fn(d.header); err != nil {
		return err
	}
	var reads []ReadStamp
	var versions []Version // reused for all keys
	var err error
	d.base.merge(txn.Range{}, false, d.header.VersionHorizon, d.eachObject, func(o keyView) bool {
		if o.readTS != 0 {
			reads = append(reads, ReadStamp{OID: o.oid, TS: o.readTS})
		}
		versions, err = d.eachRecord(o, versions[:0], fn)
		return err == nil
	})
	if err == nil && d.base != nil {
		err = d.base.err
	}
	if err != nil {
		return err
	}
	if err := d.eachTransaction(fn, allRecords); err != nil {
		return err
	}
	for _, read := range reads {
		if err := fn(read); err != nil {
			return err
		}
	}
	return nil
}

// eachObject calls fn for the objects in key order, until fn returns false. From FormatFiles on it sorts the keys of a
// snapshot. Checkpoints of files do not need the order, so they do not pay for a copy of the index.
func (d *snapshotData) eachObject(fn func(*object) bool) {
	if d.order != nil {
		for _, leaf := range d.order { // sorts a copy, because a snapshot may have several readers
			numbers := leaf.sort(&d.objects)
			if slices.ContainsFunc(numbers, func(number uint32) bool { return !fn(d.objects.at(number)) }) {
				break
			}
		}
		return
	}
	sorted := make([]prefixedKey, 0, len(d.objects.all)*pageItems)
	for number := range uint32(cap(sorted)) {
		if oid := d.objects.at(number).oid; oid != "" {
			sorted = append(sorted, newPrefixedKey(oid, number))
		}
	}
	slices.SortFunc(sorted, prefixedKey.compare)
	for _, n := range sorted {
		if !fn(d.objects.at(n.number)) {
			return
		}
	}
}

// eachRecord passes a key's versions to fn as one or more records. It builds them in buffer and returns that for reuse.
func (d *snapshotData) eachRecord(o keyView, buffer []Version, fn func(Record) error) (used []Version, err error) {
	next, size := Object{OID: o.oid, Versions: buffer}, 0
	add := func(v *version) bool {
		w := v.write()
		if len(next.Versions) >= objectRecordVersionsMax || size+len(w.Value) > objectRecordBytesMax && len(next.Versions) > 0 {
			err = fn(next)
			next.Versions, size = next.Versions[:0], 0
		}
		next.Versions = append(next.Versions, w)
		size += len(w.Value)
		return err == nil
	}
	if d.archive.descend(o.object, latest, add) && o.below != nil {
		add(o.below)
	}
	if err == nil && len(next.Versions) > 0 {
		err = fn(next)
	}
	return next.Versions, err
}

// eachTransaction passes the prepared transactions and the decisions in scope to fn.
func (d *snapshotData) eachTransaction(fn func(Record) error, scope recordScope) error {
	var err error
	opaque.Unwrap(d.line).Scan(func(e lineEntry) bool {
		err = fn(Prepared{Txn: e.pending.txn, Op: e.pending.op})
		return err == nil
	})
	if err != nil {
		return err
	}
	ownShard := []txn.ShardID{d.header.Shard}
	for entry := range d.records.byID(scope) {
		if decision, ok := entry.decision(ownShard); ok {
			if err := fn(decision); err != nil {
				return err
			}
		}
	}
	return nil
}

// decision returns a transaction's Decision record, or false if its Prepared record says everything.
// Single-shard commits share ownShard as their participants.
func (r *recordEntry) decision(ownShard []txn.ShardID) (Decision, bool) {
	switch {
	case r.number != 0:
		d := Decision{
			Attempt: r.attempt(r.id), Status: r.status, Reason: r.reason, Op: r.op, Participants: r.participants,
			Ended: r.ended, Closed: r.closed,
		}
		if d.Participants == nil && r.committed() {
			d.Participants = ownShard
		}
		return d, true
	case r.closed:
		return Decision{Attempt: r.prepared.txn.Attempt, Status: txn.StatusPrepared, Op: r.prepared.op, Closed: true}, true
	default:
		return Decision{}, false
	}
}

// Restore builds a state from the records of a Snapshot. next returns them in order, and then io.EOF. Errors are
// ErrCheckpoint, errOptions and those of next. Data that the records point to must not be changed later.
func Restore(options Options, next func() (Record, error)) (*State, error) {
	return restoreRecords(options, next, nil)
}

func restoreRecords(options Options, next func() (Record, error), files *fileLoader) (*State, error) {
	s, err := New(options)
	if err != nil {
		return nil, err
	}
	r := restorer{state: s, files: files}
	s.versions.loading = true
	s.objects.loading = true
	for {
		record, err := next()
		if errors.Is(err, io.EOF) {
			return s, r.finish()
		}
		if err != nil {
			return nil, err
		}
		if err := r.add(record); err != nil {
			return nil, err
		}
		r.count++
	}
}

// restorer checks each record against the previous ones, so that the result is either a state that Apply could
// have produced, or an error.
type restorer struct {
	state *State
	files *fileLoader // nil unless the records are those of a head
	count int
	stage int // of the last record; the record types must come in order

	lastObject  string        // the key of the last Object
	lastVersion txn.Timestamp // its last version
	versions    []Version     // of that key, newest first
	lastTS      txn.Timestamp // of the last Prepared
	lastID      txn.TxnID     // of the last Decision
	lastOID     string        // of the last ReadStamp
	decisions   int
}

func checkpointError(format string, arguments ...any) error {
	return fmt.Errorf("%w: %s", ErrCheckpoint, fmt.Sprintf(format, arguments...))
}

func (r *restorer) add(record Record) error {
	if _, isHeader := record.(Header); isHeader != (r.count == 0) {
		return checkpointError("the header is not the first record, or not the only one")
	}
	switch record := record.(type) {
	case Header:
		return r.header(record)
	case Object:
		return r.inStage(1, func() error { return r.object(record) })
	case VersionFile:
		return r.inStage(1, func() error { return r.versionFile(record) })
	case DecisionRun:
		return r.inStage(2, func() error { return r.decisionRun(record) })
	case Prepared:
		return r.inStage(3, func() error { return r.prepared(record) })
	case Decision:
		return r.inStage(4, func() error { return r.decision(record) })
	case ReadStamp:
		return r.inStage(5, func() error { return r.readTimestamp(record) })
	default:
		return checkpointError("a record of type %T", record)
	}
}

func (r *restorer) inStage(stage int, take func() error) error {
	if stage < r.stage {
		return checkpointError("record %d is out of order", r.count)
	}
	if stage > 1 && r.stage <= 1 {
		if err := r.finishVersions(); err != nil {
			return err
		}
	}
	r.stage = stage
	return take()
}

func (r *restorer) finish() error {
	if r.count == 0 {
		return checkpointError("no header")
	}
	if r.stage > 1 {
		return nil
	}
	return r.finishVersions()
}

// finishVersions is called once, after the last Object or VersionFile.
func (r *restorer) finishVersions() error {
	r.install()
	if r.files != nil {
		if err := r.files.loadAll(r.state); err != nil {
			return err
		}
	}
	r.state.versions.finishLoading()
	r.state.objects.finishLoading()
	return nil
}

func (r *restorer) versionFile(file VersionFile) error {
	if r.files == nil {
		return checkpointError("it is the head of a checkpoint of files")
	}
	r.files.ids = append(r.files.ids, file.ID)
	return nil
}

func (r *restorer) decisionRun(run DecisionRun) (err error) {
	if r.files != nil {
		if run.Data, err = r.files.readAll(run.ID); err != nil {
			return err
		}
	}
	return r.state.restoreRun(run)
}

func (r *restorer) header(h Header) error {
	s := r.state
	h.Format = max(h.Format, formatFirst)
	switch {
	case h.Shard != s.options.Shard:
		return checkpointError("it belongs to shard %d, not shard %d", h.Shard, s.options.Shard)
	case !validSlots(h.Slots) || !h.Owned && len(h.Slots) > 0:
		return checkpointError("invalid slots")
	case !h.Owned && !h.Plan.ByHash():
		return checkpointError("invalid placement plan: the shard has no slots")
	case h.Move.Phase > MoveDropping:
		return checkpointError("an invalid move in phase %d", h.Move.Phase)
	case !lineage.IsValid(h.Lineage) || !lineage.IsValid(h.CopyLineage):
		return checkpointError("an invalid lineage")
	case max(h.VersionHorizon, h.RecordHorizon) > h.Threshold:
		return checkpointError("a horizon above the threshold %d: %d and %d", h.Threshold, h.VersionHorizon, h.RecordHorizon)
	}
	if err := checkHeaderFormat(&h); err != nil {
		return err
	}
	s.applied, s.term, s.termView = h.Applied, h.LeadNumber, h.LeadView
	s.floor, s.threshold = h.Floor, h.Threshold
	s.versions.horizon, s.records.horizon, s.keyReads.lowWater = h.VersionHorizon, h.RecordHorizon, h.ReadStampLow
	s.invariantBreaks, s.commits = h.InvariantBreaks, h.Commits
	s.move, s.importHorizon = h.Move, h.ImportHorizon
	s.lineage, s.copyLineage = h.Lineage, h.CopyLineage
	s.movesEnabled = h.MovesEnabled || h.Format == FormatMoves
	s.setFormat(h.Format)
	if h.Owned {
		s.setSlots(h.MapVersion, h.Slots, h.Plan)
	}
	return nil
}

func (r *restorer) object(o Object) error {
	if r.files != nil {
		return checkpointError("the head has the versions of %q", o.OID)
	}
	if txn.CheckOID(o.OID) != nil || len(o.Versions) == 0 {
		return checkpointError("an invalid key, or a key without versions")
	}
	if o.OID < r.lastObject {
		return checkpointError("the keys are not in order at %q", o.OID)
	}
	if o.OID != r.lastObject {
		r.install()
	}
	for _, v := range o.Versions {
		if o.OID == r.lastObject && v.TS >= r.lastVersion {
			return checkpointError("the versions are not in order at %q", o.OID)
		}
		if !r.state.wellFormedVersion(&v) || v.Installed > r.state.applied || v.TS == 0 {
			return checkpointError("a version of %q @%d has kind %d and was installed at %d", o.OID, v.TS, v.Kind, v.Installed)
		}
		if r.violatesHorizon(o.OID, v) {
			return checkpointError("a version of %q @%d that should have been compacted", o.OID, v.TS)
		}
		r.lastObject, r.lastVersion = o.OID, v.TS
		r.versions = append(r.versions, v)
	}
	return nil
}

// install adds the versions of the last key, oldest first, because an atomic operation needs the value below it.
func (r *restorer) install() {
	for i := len(r.versions) - 1; i >= 0; i-- {
		r.state.versions.install(r.lastObject, r.versions[i])
	}
	clear(r.versions)
	r.versions = r.versions[:0]
}

// wellFormedVersion reports whether a version is valid in the state's log format.
func (s *State) wellFormedVersion(v *Version) bool {
	write := txn.WriteEntry{Kind: v.Kind, Value: v.Value}
	if v.Expires|txn.Timestamp(v.Print) == 0 && !isAtomicOp(v.Kind) {
		return v.Kind == txn.Put || len(v.Value) == 0
	}
	return s.format >= formatAtomicOps && write.Check() == nil &&
		(v.Expires == 0 || v.Expires > v.TS && (v.Kind == txn.Put || v.Kind == txn.SetIfAbsent)) &&
		(v.Print == 0 || v.Kind == txn.Put)
}

// violatesHorizon reports whether compaction would have removed a version: at or below the version horizon, a key has
// at most one version, which is an unexpired Put.
func (r *restorer) violatesHorizon(oid string, v Version) bool {
	horizon := r.state.versions.horizon
	if v.TS > horizon {
		return false
	}
	return v.Kind != txn.Put || v.Expires != 0 && v.Expires <= horizon || r.lastObject == oid && r.lastVersion <= horizon
}

func (r *restorer) prepared(p Prepared) error {
	s := r.state
	if !s.wellFormedTxn(p.Txn) || s.exceedsOldFormat(p.Txn) || p.Op > s.applied ||
		s.primaryValidates() && len(p.Txn.Reads) > 0 {
		return checkpointError("an invalid prepared transaction")
	}
	if p.Txn.TS <= s.versions.horizon {
		return checkpointError("%v is prepared below the version horizon %d", p.Txn.Attempt, s.versions.horizon)
	}
	if p.Txn.TS < r.lastTS || s.records.get(p.Txn.ID) != nil {
		return checkpointError("the prepared transactions are not in order at %v", p.Txn.Attempt)
	}
	r.lastTS = p.Txn.TS
	pending := &pendingTxn{txn: p.Txn, op: p.Op}
	s.addToLine(pending)
	s.records.set(p.Txn.ID, nil, txnRecord{prepared: pending})
	return nil
}

func (r *restorer) decision(d Decision) error {
	s, id := r.state, d.Attempt.ID
	if !wellFormed(d.Attempt) || d.Op > s.applied || r.decisions > 0 && r.lastID.Compare(id) >= 0 {
		return checkpointError("the decisions are not in order at %v", d.Attempt)
	}
	r.decisions++
	r.lastID = id
	next := txnRecord{
		number: d.Attempt.Number, ts: d.Attempt.TS, status: d.Status, reason: d.Reason, op: d.Op,
		participants: compactParticipants(d.Participants), ended: d.Ended, closed: d.Closed,
	}
	record := s.records.get(id)
	if record != nil {
		next.prepared = record.prepared
	}
	switch {
	case record != nil && record.sealed:
		return checkpointError("a decision that is also in a run: %v", d.Attempt)
	case d.Status == txn.StatusPrepared && d.Closed && next.prepared != nil:
		next.forgetDecision()
	case d.Status == txn.StatusAborted && (next.prepared == nil || next.prepared.txn.Number < d.Attempt.Number):
	case d.Status == txn.StatusCommitted && next.prepared == nil:
	default:
		return checkpointError("an invalid decision: %v %v", d.Attempt, d.Status)
	}
	s.records.set(id, record, next)
	if kept := s.records.get(id); kept == nil || kept.number != next.number {
		return checkpointError("a decision below the record horizon: %v", d.Attempt)
	}
	s.records.seal()
	return nil
}
