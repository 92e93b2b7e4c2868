package history

import (
	"slices"

	"github.com/viewline/viewline/internal/parts/lineage"
	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/internal/opaque"
)

// A move transfers some slots, its part, from a source shard to a target shard. Moves are numbered and run one at a
// time. Only versions move: prepared transactions and decisions stay, and the floor of a new term replaces the read
// timestamps.
//
//  1. The target logs pages of the part's versions (Import), which the source reads with State.Export while it serves.
//  2. The source stops serving the part with a new term (Reassignment). The floor of that term is the cut.
//  3. The target imports the rest, up to the cut.
//  4. The coordinator logs whether the move is done or cancelled.
//  5. The shard that gets the part begins a term with it (Reassignment with Final), and the other one drops it (Drop).
//
// During a move a shard has versions of keys that it does not serve. Scans and watches skip them.

// MovePhase is a shard's role in a move.
type MovePhase uint8

// The phases. Their values are part of the checkpoint format.
const (
	// MoveSettled: the shard has only keys that it serves.
	MoveSettled MovePhase = iota
	// MoveImporting: the shard is the target, and has an incomplete copy.
	MoveImporting
	// MoveReleased: the shard is the source, and has stopped serving the part.
	MoveReleased
	// MoveDropping: the move is decided, and the shard deletes the keys that it does not serve.
	MoveDropping
)

// Move is a shard's replicated state of the last move that involved it.
type Move struct {
	Number uint64
	Phase  MovePhase
	// Position is the progress of the copy while importing. While dropping, only its Key is set.
	Position CopyPosition
	// Horizon is, while importing, the oldest timestamp at which the copy can be read.
	Horizon txn.Timestamp
	// Cut is, after the release, the timestamp above which the source has neither read nor written the part.
	Cut txn.Timestamp
}

// CopyPosition describes what a copy contains: all versions up to UpTo of the keys below Key, and those up to KeyUpTo of
// Key itself. With AllKeys it contains the versions up to UpTo of every key. The zero value is an empty copy.
type CopyPosition struct {
	UpTo    txn.Timestamp
	Key     string
	KeyUpTo txn.Timestamp
	AllKeys bool
}

// covers reports whether the copy has all versions of a key up to UpTo.
func (p *CopyPosition) covers(oid string) bool { return p.AllKeys || oid < p.Key }

// Reassignment changes the slots of a shard as part of a BeginTerm. It exists from FormatMoves on.
type Reassignment struct {
	Move uint64
	// Final is set if the move is decided and the shard gets the part. Otherwise the shard releases it.
	Final bool
	// Slots and Plan describe all that the shard serves from now on.
	MapVersion uint64
	Slots      []uint16
	Plan       placement.Plan
}

// Import adds a page to the target's copy. It has no effect unless From is the copy's position. It exists from
// FormatMoves on.
type Import struct {
	Move     uint64
	From, To CopyPosition
	// Horizon is the oldest timestamp at which the source could be read.
	Horizon txn.Timestamp
	// Objects are installed in this order. Their Installed fields are ignored.
	Objects []Object
	// Lineage is the source's, from From.UpTo to To.UpTo. It is ignored before formatLineage.
	Lineage []lineage.Span
}

// Drop deletes keys that the shard does not serve after a move was decided. It exists from FormatMoves on, and must
// come from State.NextDrop.
type Drop struct {
	Move uint64
	// Phase is the phase for which it was chosen. In any other it has no effect.
	Phase MovePhase
	OIDs  []string
	// Next is the key at which the next Drop continues, unless this one is the Last.
	Next string
	Last bool
}

func (Import) operation() {}
func (Drop) operation()   {}

// Move returns the state of the shard's last move.
func (s *State) Move() Move { return s.move }

// Share returns the fingerprint of the keys that the shard serves; see placement.Shares.
func (s *State) Share() uint64 { return s.share }

// SlotCount returns the number of slots that the shard serves.
func (s *State) SlotCount() int { return len(s.slots) }

// OldestReadable returns the timestamp below which reads are refused: the version horizon, that of a shard whose
// keys this one has imported, or the floor of the first term after a force.
func (s *State) OldestReadable() txn.Timestamp { return max(s.historyStart(), s.importHorizon) }

// isHidden reports whether a key belongs to a move and is not served by this shard.
func (s *State) isHidden(oid string) bool {
	return s.move.Phase != MoveSettled && !s.Owns(oid) // rule: HideUnserved
}

// mayBeginMove reports whether the shard can take part in a move that it does not know yet. Operations of earlier moves
// may still arrive, from a replaced coordinator.
func (s *State) mayBeginMove(number uint64) bool {
	if number <= s.move.Number { // rule: MoveNumber
		return false
	}
	return s.move.Phase == MoveSettled && s.format >= FormatMoves && s.hasSlots
}

// InMove reports whether the shard is in the given phase of a move.
func (s *State) InMove(number uint64, phase MovePhase) bool {
	return s.move.Number == number && s.move.Phase == phase
}

// MayReassign reports whether a Reassignment would take effect now.
func (s *State) MayReassign(r *Reassignment) bool {
	switch {
	case !validSlots(r.Slots) || !validPlan(&r.Plan, s.format):
		return false
	case r.Final:
		return s.InMove(r.Move, MoveReleased) || s.InMove(r.Move, MoveImporting) && s.move.Position.AllKeys
	default:
		return s.mayBeginMove(r.Move)
	}
}

// reassign changes the slots at the start of a term, whose floor is already set. The floor is a new timestamp, but the
// shards accept timestamps up to the coordinator's high-water mark, so it may have to rise further.
func (s *State) reassign(r *Reassignment) {
	if !s.MayReassign(r) {
		return
	}
	s.setSlots(r.MapVersion, r.Slots, r.Plan)
	if r.Final {
		s.floor = max(s.floor, s.move.Position.UpTo)           // rule: FloorAboveCopy
		s.importHorizon = max(s.importHorizon, s.move.Horizon) // rule: ImportHorizon
		s.move = Move{Number: r.Move}
		return
	}
	s.floor = max(s.floor, s.threshold, s.newestWrite()) // rule: CutAboveWrites
	s.move = Move{Number: r.Move, Phase: MoveReleased, Cut: s.floor}
}

// newestWrite returns the highest timestamp of a prepared transaction, or of a version above the horizon.
func (s *State) newestWrite() txn.Timestamp {
	newest, _ := opaque.Unwrap(s.line.byTS).Max()
	if n := len(s.versions.recent); n > 0 {
		bucket := s.versions.recent[n-1]
		return max(newest.ts, bucket[len(bucket)-1].ts)
	}
	return newest.ts
}

// CopyPosition returns the position of a move's copy, or false if the shard cannot import for that move.
func (s *State) CopyPosition(number uint64) (CopyPosition, bool) {
	if s.InMove(number, MoveImporting) {
		return s.move.Position, true
	}
	return CopyPosition{}, s.mayBeginMove(number)
}

func (s *State) applyImport(op txn.OpNumber, o *Import) {
	position, importing := s.CopyPosition(o.Move)
	if !importing || position != o.From { // rule: ImportInOrder
		return
	}
	// Compaction drops an expired value, which a version between UpTo and the horizon may have extended.
	if o.To.UpTo < s.versions.horizon { // rule: CompactCompleteCopy
		return
	}
	if !s.wellFormedImport(o) {
		s.invariantBreaks++
		return
	}
	s.changed = true
	s.move = Move{Number: o.Move, Phase: MoveImporting, Position: o.To, Horizon: max(s.move.Horizon, o.Horizon)}
	s.importLineage(o)
	for _, object := range o.Objects {
		s.versions.importVersions(op, object)
	}
}

// wellFormedImport reports whether a page has valid versions of keys that the shard does not serve.
func (s *State) wellFormedImport(o *Import) bool {
	for _, object := range o.Objects {
		if txn.CheckOID(object.OID) != nil || s.Owns(object.OID) {
			return false
		}
		for i := range object.Versions {
			v := &object.Versions[i]
			if v.TS == 0 || v.TS > o.To.UpTo || i > 0 && v.TS >= object.Versions[i-1].TS || !s.wellFormedVersion(v) {
				return false
			}
		}
	}
	return o.To.UpTo >= o.From.UpTo
}

// importVersions adds versions of a key. If some are at or below the horizon, the oldest must not depend on earlier
// ones. They are then compacted, and replace what the key had.
func (s *versionStore) importVersions(op txn.OpNumber, object Object) {
	above, compacted, newest := object.Versions, keyState{}, txn.Timestamp(0)
	for ; len(above) > 0 && above[len(above)-1].TS <= s.horizon; above = above[:len(above)-1] {
		w := above[len(above)-1]
		w.Value = slices.Clip(w.Value)
		compacted, newest = applyWrite(compacted, &w), w.TS
	}
	if newest != 0 {
		s.drop(object.OID, op)
	}
	if compacted.asOf(s.horizon).present {
		w := compacted.asWrite(newest)
		w.Installed = op
		s.install(object.OID, w)
	}
	for _, w := range slices.Backward(above) {
		w.Installed = op // a position in the source's log means nothing here
		s.install(object.OID, w)
	}
}

// asWrite returns the Put or Delete at ts that results in this state.
func (k keyState) asWrite(ts txn.Timestamp) Version {
	if !k.present {
		return Version{TS: ts, Kind: txn.Delete}
	}
	w := Version{TS: ts, Kind: txn.Put, Value: slices.Clip(k.value), Expires: k.expires}
	if k.fingerprint != txn.WriteFingerprint(ts) {
		w.Print = k.fingerprint
	}
	return w
}

// eachKeyFrom calls fn for the keys of ascending ranges from a key on, until fn returns false.
func (s *State) eachKeyFrom(from string, ranges []placement.KeyRange, fn func(keyView) bool) {
	more := true
	for rest := placement.RangesFrom(ranges, from); more && len(rest) > 0; rest = rest[1:] {
		s.eachKeyIn(txn.Range(rest[0]), false, func(o keyView) bool {
			more = fn(o)
			return more
		})
	}
}

// dropPagesMax limits how many pages of new keys one Drop makes up for, because the shard waits meanwhile.
const dropPagesMax = 64

// NextDrop returns the next Drop of a decided move that leaves this shard's slots as they are. It examines about steps
// keys and versions. It also passes as many served keys as were written since the last Drop, so that it overtakes them.
func (s *State) NextDrop(number uint64, steps int) Drop {
	// The first Drop names no keys. It ends the import, so that no key arrives behind the position of a later one.
	drop := Drop{Move: number, Phase: s.move.Phase, Last: true}
	if drop.Phase != MoveDropping { // rule: DropAfterImport
		drop.Last = drop.Phase == MoveSettled
		return drop
	}
	written := min(s.versions.stepsSinceDrop, dropPagesMax*int64(steps))
	unserved := placement.Cover(&s.plan, func(slot uint16) bool { return !s.served[slot] })
	s.eachKeyFrom(s.move.Position.Key, unserved, func(o keyView) bool {
		if steps <= 0 {
			drop.Next, drop.Last = o.oid, false
			return false
		}
		served := s.Owns(o.oid)
		if served && written > 0 {
			written -= int64(o.steps)
			return true
		}
		steps -= o.steps
		if !served && (o.hasVersions() || o.below != nil) {
			drop.OIDs = append(drop.OIDs, o.oid)
			steps -= len(o.oid)/entryBytes + len(o.old.older())*blockVersions + len(o.old.newest) + 1
		}
		return true
	})
	return drop
}

func (s *State) applyDrop(op txn.OpNumber, o *Drop) {
	if (s.move.Number != o.Move || s.move.Phase == MoveSettled) && !s.mayBeginMove(o.Move) {
		return
	}
	if o.Phase != s.move.Phase { // rule: DropInPhase
		return
	}
	for _, oid := range o.OIDs {
		if !s.Owns(oid) {
			s.versions.drop(oid, op)
		}
	}
	s.changed, s.move, s.copyLineage = true, Move{Number: o.Move}, nil
	s.versions.stepsSinceDrop = 0
	if !o.Last {
		s.move.Phase, s.move.Position.Key = MoveDropping, o.Next
	}
}

// drop deletes the versions of a key that were installed before op. Only while delta files are replayed does the key
// have another: its oldest, from a base file that is newer than the drop.
func (s *versionStore) drop(oid string, op txn.OpNumber) {
	newest := s.objects.get(oid).current.ts
	if s.base != nil && s.horizon > 0 {
		s.base.dropRow(oid, op)
		newest = max(newest, s.horizon) // the base may have a version
	}
	if s.journal.started() && newest != 0 {
		// With the newest timestamp, the drop stays in the checkpoint's files as long as any of the dropped writes.
		s.journal.add(change{oid: oid, Version: Version{TS: newest, Installed: op}}) // rule: JournalDrops
	}
	number := s.objects.find(oid)
	if number == noNumber {
		return
	}
	o := s.objects.pages.mutable(number)
	s.countLive(o, -1)
	var kept version
	s.descend(o, latest, func(v *version) bool {
		if v.ts <= s.horizon && v.installed >= op { // rule: DropOnlyOlder
			kept = *v
			kept.value = detach(v.value)
			return true
		}
		s.count--
		s.valueBytes -= v.size()
		s.moveExpiry(number, v.expiry(), 0)
		if v.ts <= s.horizon {
			s.compactedBytes -= fileBytes(oid, v)
		} else {
			s.removeRecent(v.ts, number)
		}
		return true
	})
	s.removeUpTo(o, latest)
	o.current = kept
	s.countLive(o, 1)
	s.objects.removeIfUnused(number)
	if s.base != nil {
		s.evict(number)
	}
}

// removeRecent removes the entry of a version above the horizon.
func (s *versionStore) removeRecent(ts txn.Timestamp, number uint32) {
	i, _ := slices.BinarySearchFunc(s.recent, recentVersion{ts: ts}, compareBuckets)
	bucket, at := s.recent[i], 0
	if !s.loading { // otherwise it is not sorted yet
		at, _ = slices.BinarySearchFunc(bucket, ts, compareVersions)
	}
	for bucket[at].ts != ts || bucket[at].number != number {
		at++
	}
	s.recentBytes -= int64(bucket[at].bytes)
	if s.recent[i] = slices.Delete(bucket, at, at+1); len(s.recent[i]) == 0 {
		s.recent = slices.Delete(s.recent, i, i+1)
	}
}
