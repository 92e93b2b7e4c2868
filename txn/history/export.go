package history

import (
	"errors"
	"slices"

	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/parts/rows"
	"github.com/viewline/viewline/txn"
)

// Errors of Export, in addition to ErrSnapshotTooOld.
var (
	// ErrNotSource means that this state is not that of the move's source before or during the move.
	ErrNotSource = errors.New("history: the shard does not have the keys of this move")
	// errBehindCopy means that the replica has not resolved what the copy already contains.
	errBehindCopy = errors.New("history: the replica is behind the copy")
)

// Export is a request for the page that follows a position of a move's copy.
type Export struct {
	Move uint64
	// Share is the source's share before the move, and InPart selects the keys that move.
	Share  uint64
	InPart func(oid string) bool
	From   CopyPosition
	// Bytes limits the approximate memory of a page's changes, and Steps the versions that it examines for them. The
	// same limits apply again to its further keys. A page may exceed them by one transaction and two versions of a key.
	Bytes, Steps int
	// Within has ascending ranges that contain all keys that move. If it is nil, they may be anywhere.
	Within []placement.KeyRange
}

// exporter builds a page.
type exporter struct {
	state   *State
	request Export // its Bytes and Steps count down
	page    Import
	// aheadBytes and aheadSteps are the work that the page's changes have added beyond the position.
	aheadBytes, aheadSteps int
}

// Export returns the next page of a move. It first brings the keys that the copy already has up to the resolved
// timestamp, and then adds further keys. So the source keeps no state, and the copy may take longer than the history lasts.
// It returns ErrSnapshotTooOld if the changes since the last page are no longer retained.
func (s *State) Export(request Export) (Import, error) {
	// A replica that lags may not have the part yet.
	if !s.InMove(request.Move, MoveReleased) && (!s.mayBeginMove(request.Move) || s.share != request.Share) { // rule: ExportOwnKeys
		return Import{}, ErrNotSource
	}
	from, upTo := request.From, s.Resolved() // rule: ExportResolved
	if upTo < from.UpTo || upTo == 0 {
		return Import{}, errBehindCopy
	}
	if request.Within == nil {
		request.Within = []placement.KeyRange{{}}
	}
	e := exporter{state: s, request: request, page: Import{Move: request.Move, From: from, To: from, Horizon: s.OldestReadable()}}
	e.page.To.UpTo = upTo
	if from != (CopyPosition{}) {
		if from.UpTo < s.historyStart() { // rule: ExportRetained
			return Import{}, ErrSnapshotTooOld
		}
		e.addChanges()
	}
	if !from.AllKeys {
		e.budgetKeys(request, e.page.To.UpTo == upTo)
		e.addKeys()
	}
	e.page.Lineage = s.lineage.Between(from.UpTo, e.page.To.UpTo)
	return e.page, nil
}

func (e *exporter) isFull() bool { return e.request.Bytes <= 0 || e.request.Steps <= 0 }

func exportBytes(oid string, w *Version) int { return entryBytes + len(oid) + len(w.Value) }

func (e *exporter) charge(oid string, w *Version) { e.request.Bytes -= exportBytes(oid, w) }

// budgetKeys sets the limits for addKeys. Every page makes up for what was written beyond the position, and one that
// has caught up with the changes also gains a whole page. So the end of the walk cannot recede: if clients write too
// fast, wherever they do, the copy falls behind in time, which the coordinator detects.
func (e *exporter) budgetKeys(limits Export, caughtUp bool) {
	bytes, steps := e.aheadBytes+1, e.aheadSteps // keys outside the part take only steps
	if caughtUp {
		bytes, steps = e.aheadBytes+limits.Bytes, steps+limits.Steps
	}
	used := limits.Bytes - e.request.Bytes - e.aheadBytes
	e.request.Bytes, e.request.Steps = min(bytes, txn.TxnBytesMax-used), steps // the page must fit into a message
}

// addChanges adds the new versions of the keys that the copy covers, and reserves room for the others. A full page ends
// between two timestamps.
func (e *exporter) addChanges() {
	s, current := e.state, e.page.From.UpTo
	s.versions.between(current, e.page.To.UpTo, func(v recentVersion) bool {
		if v.ts != current && e.isFull() {
			e.page.To.UpTo = current
			return false
		}
		current = v.ts
		e.request.Steps--
		o := s.objects.at(v.number)
		w, inPart := s.versions.of(o, v.ts).write(), e.request.InPart(o.oid)
		bytes := 0
		if inPart {
			bytes = exportBytes(o.oid, &w)
		}
		e.request.Bytes -= bytes
		if !e.page.From.covers(o.oid) {
			e.aheadBytes, e.aheadSteps = e.aheadBytes+bytes, e.aheadSteps+rows.Steps(w.Value)
		} else if inPart {
			e.page.Objects = append(e.page.Objects, Object{OID: o.oid, Versions: []Version{w}})
		}
		return true
	})
}

// addKeys adds the versions of the keys from the position on.
func (e *exporter) addKeys() {
	to, next := &e.page.To, e.page.From.Key
	if e.isFull() {
		return
	}
	if to.KeyUpTo != 0 {
		o := e.state.objects.get(next) // compaction may have removed it
		if !e.addVersions(next, keyView{object: o, below: e.state.versions.below(next, o)}) {
			return
		}
		next = txn.Successor(next)
	}
	complete := true
	e.state.eachKeyFrom(next, e.request.Within, func(o keyView) bool {
		to.Key, to.KeyUpTo = o.oid, 0
		complete = !e.isFull() && (!e.request.InPart(o.oid) || e.addVersions(o.oid, o))
		e.request.Steps -= o.steps
		return complete
	})
	if complete {
		*to = CopyPosition{UpTo: to.UpTo, AllKeys: true}
	}
}

// addVersions adds a key's versions from To.KeyUpTo on, and reports whether they all fit. If the copy has earlier ones,
// either shard may have compacted them since, so the page repeats the key's state as a Put or Delete.
func (e *exporter) addVersions(oid string, o keyView) (complete bool) {
	to, store := &e.page.To, &e.state.versions
	var versions []Version
	after := to.KeyUpTo
	if after != 0 { // rule: RepeatKeyState
		after = max(after, store.horizon)
		first := Version{TS: after, Kind: txn.Delete}
		if v := store.ofView(o, after); v != &store.absent {
			first = v.state().asWrite(v.ts)
		}
		versions = append(versions, first)
		e.charge(oid, &first)
	}
	add := func(v *version) {
		versions = append(versions, v.write())
		e.charge(oid, &versions[len(versions)-1])
		to.KeyUpTo = v.ts
	}
	if o.below != nil && o.below.ts > after {
		add(o.below)
	}
	complete = true
	for v := range store.ascend(o.object, after, to.UpTo) {
		if complete = len(versions) < 2 || !e.isFull(); !complete {
			break
		}
		add(&v)
	}
	slices.Reverse(versions)
	if len(versions) > 0 {
		e.page.Objects = append(e.page.Objects, Object{OID: oid, Versions: versions})
	}
	return complete
}
