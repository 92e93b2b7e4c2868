package history

import (
	"cmp"
	"slices"

	"github.com/viewline/viewline/internal/parts/rows"
	"github.com/viewline/viewline/txn"
)

// versionStore holds the versions of all keys. Each version stores both its write and the resulting value, so a read
// needs only one version, even of a key with atomic operations. A write that commits out of timestamp order is inserted
// at its position, and the atomic operations above it are evaluated again.
//
// Invariant: at or below the horizon a key has at most one version, a Put that has not expired there. recent has
// exactly the versions above the horizon, and expiries has one entry for each version with an expiry.
type versionStore struct {
	archive
	objects     *objectTable
	count       int
	recent      [][]recentVersion // in timestamp order, one list for each non-empty bucket
	loading     bool              // recent is not sorted yet; see finishLoading
	horizon     txn.Timestamp
	recentBytes int64 // of the versions above the horizon
	valueBytes  int64 // of all values
	// compactedBytes is the approximate size of the versions at or below the horizon in a base file.
	compactedBytes int64
	journal        journal
	base           *base // nil until the state spills
	// putHidesInstalled is set from FormatSpill on; see compact.
	putHidesInstalled bool

	expiries timeIndex // of key numbers, by the timestamp of the expiry
	absent   version   // a delete, returned for a key without a version

	liveKeys     int64
	liveBytes    int64 // of the keys that exist and have not expired by expiredUpTo; see State.DataBytes
	logicalBytes int64 // of the same keys and their values, without overhead
	expiredUpTo  txn.Timestamp

	// stepsSinceDrop is what a walk over the writes since the last Drop would cost. It only sizes the next Drop, so it
	// is not replicated.
	stepsSinceDrop int64
}

type recentVersion struct {
	ts     txn.Timestamp
	number uint32 // of the key
	bytes  uint32 // see versionBytes
}

// bucket groups timestamps into intervals of 256 ms.
func (v recentVersion) bucket() txn.Timestamp { return v.ts >> (txn.CounterBits + 8) }

func newVersionStore(objects *objectTable) versionStore {
	return versionStore{objects: objects, absent: version{meta: &versionMeta{kind: txn.Delete}}}
}

// version is one write of a key and its result. The data that it points to is immutable.
type version struct {
	ts        txn.Timestamp
	installed txn.OpNumber
	value     []byte       // the key's value after the write
	meta      *versionMeta // nil for a plain put, to save memory
}

// versionMeta holds the extra fields of deletes, atomic operations, writes with a TTL and compacted versions.
type versionMeta struct {
	argument    []byte        // of an atomic operation
	ownExpiry   txn.Timestamp // the expiry that this write specifies, or 0
	fingerprint uint64        // like expires and present, it describes the key after the write
	expires     txn.Timestamp
	bytes       uint32 // see version.size
	kind        txn.WriteKind
	present     bool
}

// versionMetaBytes is the approximate memory of a versionMeta.
const versionMetaBytes = 64

// keyState is the state of a key at some timestamp.
type keyState struct {
	value       []byte
	present     bool
	fingerprint uint64
	expires     txn.Timestamp
}

// at returns a key's newest version at or below ts, or s.absent.
func (s *versionStore) at(oid string, ts txn.Timestamp) *version {
	o := s.objects.get(oid)
	if v := s.of(o, ts); v != &s.absent || s.base == nil {
		return v
	}
	return s.ofView(keyView{object: o, below: s.below(oid, o)}, ts)
}

// of is like at, for the versions of an object in memory.
func (s *versionStore) of(o *object, ts txn.Timestamp) *version {
	if o.hasVersions() && o.current.ts <= ts {
		return &o.current
	}
	if i, pos := o.old.find(ts); pos >= 0 {
		v := s.load(o.old.block(i)[pos])
		return &v
	}
	return &s.absent
}

// between calls fn for the versions with timestamps in (after, upTo], ascending, until fn returns false.
func (s *versionStore) between(after, upTo txn.Timestamp, fn func(recentVersion) bool) {
	i, _ := slices.BinarySearchFunc(s.recent, recentVersion{ts: after}, compareBuckets)
	for ; i < len(s.recent); i++ {
		first, _ := slices.BinarySearchFunc(s.recent[i], after+1, compareVersions)
		for _, v := range s.recent[i][first:] {
			if v.ts > upTo || !fn(v) {
				return
			}
		}
	}
}

func compareBuckets(list []recentVersion, v recentVersion) int {
	return cmp.Compare(list[0].bucket(), v.bucket())
}

func compareVersions(v recentVersion, ts txn.Timestamp) int { return cmp.Compare(v.ts, ts) }

// install adds a version. That of a transaction is always above the horizon: the threshold is at or above the horizon,
// and a prepared transaction holds the horizon back. Any other must be a compacted version of a new key.
func (s *versionStore) install(oid string, w Version) {
	o, number := s.objects.mutable(oid)
	s.countLive(o, -1)
	if s.base != nil && isAtomicOp(w.Kind) && !o.hasVersionAt(w.TS-1) { // rule: LoadForAtomicOp
		s.loadCompacted(o, number)
	}
	newest := o.current.ts < w.TS
	v := version{ts: w.TS, installed: w.Installed, value: slices.Clip(w.Value)}
	if !w.isPlainPut() {
		s.evaluate(&v, &w, o, newest)
	}
	if s.journal.started() {
		s.journal.add(change{oid: o.oid, Version: v.write()})
	}
	s.stepsSinceDrop += int64(rows.Steps(w.Value))
	replaced, added := s.put(o, &v)
	if added {
		s.count++
	}
	s.valueBytes += v.size() - replaced.size()
	s.moveExpiry(number, replaced.expiry(), v.expiry())
	if !newest && (v.isAtomicOp() || s.nextIsAtomicOp(o, w.TS)) {
		s.reevaluate(o, number, w.TS)
	}
	s.countLive(o, 1)
	if v.ts > s.horizon {
		bytes := versionBytes(oid, &v)
		s.addRecent(recentVersion{ts: v.ts, number: number, bytes: uint32(bytes)}, added)
		s.recentBytes += bytes
		return
	}
	s.compactedBytes += fileBytes(oid, &v)
	if s.base != nil { // rule: RowOfImport
		s.recordCompacted(number, v)
	}
}

// addRecent inserts a version into its bucket, which is nearly always the last one. Unless added is set, it replaces
// the key's entry with the same timestamp.
func (s *versionStore) addRecent(v recentVersion, added bool) {
	i := len(s.recent) - 1
	if i < 0 || s.recent[i][0].bucket() != v.bucket() {
		var found bool
		i, found = slices.BinarySearchFunc(s.recent, v, compareBuckets)
		if !found {
			s.recent = slices.Insert(s.recent, i, s.newBucket(i))
		}
	}
	if !added {
		s.recent[i] = slices.DeleteFunc(s.recent[i], func(other recentVersion) bool {
			replaced := other.ts == v.ts && other.number == v.number
			if replaced {
				s.recentBytes -= int64(other.bytes)
			}
			return replaced
		})
	}
	pos := len(s.recent[i])
	if pos > 0 && s.recent[i][pos-1].ts > v.ts && !s.loading { // usually it is the newest
		pos, _ = slices.BinarySearchFunc(s.recent[i], v.ts+1, compareVersions)
	}
	s.recent[i] = slices.Insert(s.recent[i], pos, v)
}

// finishLoading sorts the buckets after a restore, which installs versions in key order.
func (s *versionStore) finishLoading() {
	s.loading = false
	for _, list := range s.recent {
		slices.SortFunc(list, func(a, b recentVersion) int { return cmp.Compare(a.ts, b.ts) })
	}
}

// put adds a version to a key. If one with the same timestamp exists, put replaces it, and returns it and false.
func (s *versionStore) put(o *object, v *version) (replaced version, added bool) {
	switch {
	case v.ts == o.current.ts:
		replaced, o.current = o.current, *v
	case v.ts > o.current.ts:
		if o.hasVersions() {
			o.old.push(s.store(&o.current))
		}
		o.current = *v
	default:
		if old, found := o.old.put(s.store(v)); found {
			replaced = s.load(old)
			s.release(old)
		}
	}
	return replaced, replaced.ts == 0
}

// removeUpTo removes a key's versions at or below ts.
func (s *versionStore) removeUpTo(o *object, ts txn.Timestamp) {
	count := 0
	for old := range o.old.from(0, 0) {
		if old.ts > ts {
			break
		}
		s.release(old)
		count++
	}
	o.old.dropOldest(count)
	if o.current.ts <= ts {
		o.current = version{}
	}
}

// versionBytes is the approximate memory use of a version.
func versionBytes(oid string, v *version) int64 { return int64(entryBytes+len(oid)) + v.size() }

// fileBytes is the approximate size of a version in a base file.
func fileBytes(oid string, v *version) int64 { return int64(fileEntryBytes+len(oid)) + v.size() }

// compact raises the horizon and merges each key's versions at or below it into one Put. The Put keeps the highest
// op-number at which any of them was installed, because a read from before that operation may have missed one. A
// tombstone or an expired value is dropped entirely, because an absent key reads the same.
//
// From FormatSpill on, the versions below a put do not count for the op-number, because a spilled replica does not read
// them.
func (s *versionStore) compact(horizon txn.Timestamp) {
	count, recentBytes := s.count, s.recentBytes
	s.horizon = horizon
	s.compactExpired()
	s.compactRecent(horizon)
	if s.base != nil {
		s.base.pending.replayBytes += recentBytes - s.recentBytes
	}
	if s.journal.started() && (s.count != count || s.recentBytes != recentBytes) { // an idle shard records nothing
		s.journal.add(change{Version: Version{TS: horizon}})
		s.journal.limit(s.compactedBytes + s.recentBytes + journalSlackBytes)
	}
}

// compactRecent compacts the keys that have a version in recent at or below the horizon.
func (s *versionStore) compactRecent(horizon txn.Timestamp) {
	for len(s.recent) > 0 && s.recent[0][0].bucket() <= (recentVersion{ts: horizon}).bucket() {
		left := s.recent[0][:0]
		for i, v := range s.recent[0] {
			if i%prefetchMax == 0 && v.ts <= horizon {
				s.objects.prefetchOldest(s.recent[0][i:])
			}
			if v.ts > horizon {
				left = append(left, v)
				continue
			}
			s.recentBytes -= int64(v.bytes)
			s.compactedBytes += int64(v.bytes) - entryBytes + fileEntryBytes
			s.compactKey(v.number, v.ts)
		}
		if len(left) > 0 {
			s.recent[0] = left
			return
		}
		s.recent[0] = nil
		s.recent = s.recent[1:]
	}
}

// compactObject compacts one key. An earlier call may already have compacted or removed it.
func (s *versionStore) compactObject(number uint32) {
	o, count := s.objects.at(number), 0
	merged, installed := s.absent, txn.OpNumber(0)
	for merged = range s.ascend(o, 0, s.horizon) {
		if s.putHidesInstalled && !merged.isAtomicOp() { // rule: PutHidesInstalled
			installed = 0
		}
		installed = max(installed, merged.installed)
		if merged.meta == s.absent.meta {
			installed = 0
		}
		count++
	}
	if count == 0 || count == 1 && s.isCompacted(&merged) {
		return
	}
	o = s.objects.pages.mutable(number)
	s.countLive(o, -1)
	for v := range s.ascend(o, 0, s.horizon) {
		s.countCompacted(o.oid, number, &v, -1)
	}
	if compacted, exists := s.compactVersion(&merged); exists {
		compacted.installed = installed // rule: CompactionKeepsInstalled
		s.countCompacted(o.oid, number, &compacted, 1)
		s.removeUpTo(o, merged.ts-1)
		if compacted.installed != merged.installed || compacted.meta != merged.meta {
			s.put(o, &compacted)
		}
	} else {
		s.removeUpTo(o, merged.ts)
	}
	s.countLive(o, 1)
	s.objects.removeIfUnused(number)
}

// countCompacted accounts for a version at or below the horizon that enters memory (1) or leaves it (-1).
func (s *versionStore) countCompacted(oid string, number uint32, v *version, sign int64) {
	s.count += int(sign)
	s.valueBytes += sign * v.size()
	s.compactedBytes += sign * fileBytes(oid, v)
	if sign > 0 {
		s.moveExpiry(number, 0, v.expiry())
	} else {
		s.moveExpiry(number, v.expiry(), 0)
	}
}

func isAtomicOp(kind txn.WriteKind) bool { return kind != txn.Put && kind != txn.Delete }

func (v *version) isAtomicOp() bool { return v.meta != nil && isAtomicOp(v.meta.kind) }

// isPlainPut reports whether a write needs no versionMeta.
func (v *Version) isPlainPut() bool { return v.Kind == txn.Put && v.Expires == 0 && v.Print == 0 }

func (v *version) state() keyState {
	if v.meta == nil {
		return keyState{value: v.value, present: true, fingerprint: txn.WriteFingerprint(v.ts)}
	}
	return keyState{value: v.value, present: v.meta.present, fingerprint: v.meta.fingerprint, expires: v.meta.expires}
}

// asOf returns the state at ts: absent if the key has expired by then.
func (k keyState) asOf(ts txn.Timestamp) keyState {
	if k.expires != 0 && ts >= k.expires {
		return keyState{}
	}
	return k
}

// expiry returns when the key expires, or 0.
func (v *version) expiry() txn.Timestamp {
	if v.meta == nil {
		return 0
	}
	return v.meta.expires
}

// size returns the approximate memory of the value. Appends share memory within a block, so each is charged
// 1/blockVersions of the whole value.
func (v *version) size() int64 {
	if v.meta == nil {
		return int64(len(v.value))
	}
	return int64(v.meta.bytes)
}

// write returns the original write, without its result.
func (v *version) write() Version {
	w := Version{TS: v.ts, Installed: v.installed, Kind: txn.Put, Value: slices.Clip(v.value)}
	if v.meta == nil {
		return w
	}
	w.Kind, w.Expires = v.meta.kind, v.meta.ownExpiry
	if v.isAtomicOp() {
		w.Value = v.meta.argument
	} else if v.meta.fingerprint != txn.WriteFingerprint(v.ts) {
		w.Print = v.meta.fingerprint
	}
	return w
}

// read returns the key's value at a timestamp that is at or above the version's.
func (v *version) read(at txn.Timestamp) Value {
	if v.meta == nil {
		return Value{Present: true, Value: v.value, Version: v.ts, Print: txn.WriteFingerprint(v.ts)}
	}
	m := v.meta
	switch {
	case !m.present:
		return Value{Version: v.ts}
	case m.expires != 0 && at >= m.expires:
		return Value{Version: m.expires, Composed: true}
	default:
		return Value{
			Present: true, Value: slices.Clip(v.value), Version: v.ts, Print: m.fingerprint, Expires: m.expires, Composed: isAtomicOp(m.kind) || m.expires != 0,
		}
	}
}

// applyWrite returns the state of a key after a write. An Append extends below.value in place, so the spare capacity of
// both values must be unused.
//
// An atomic operation that does not fit leaves the value unchanged. That lasts only until an earlier write that it
// depends on is installed (see validate_atomic.go), except in logs of release 9fa2822, which must replay to the same
// state.
func applyWrite(below keyState, w *Version) keyState {
	fingerprint := txn.WriteFingerprint(w.TS)
	switch w.Kind {
	case txn.Put:
		if w.Print != 0 {
			fingerprint = w.Print
		}
		return keyState{value: w.Value, present: true, fingerprint: fingerprint, expires: w.Expires}
	case txn.Delete:
		return keyState{}
	default:
	}
	k := below.asOf(w.TS)
	if w.Kind == txn.SetIfAbsent && !k.present {
		k.expires = w.Expires
	}
	if w.Kind != txn.Append {
		change := txn.WriteEntry{Kind: w.Kind, Value: w.Value}
		k.value, k.present, _ = change.Apply(k.value, k.present)
	} else if len(k.value)+len(w.Value) <= txn.ValueBytesMax {
		k.value, k.present = append(k.value, w.Value...), true
	}
	if !k.present {
		return keyState{}
	}
	k.fingerprint += fingerprint // rule: FingerprintOfAllWrites
	return k
}

// evaluate computes the value and metadata of a version that is not a plain put. If it will be the newest version, an
// Append extends the previous value in place; readers of that value see only its old length.
func (s *versionStore) evaluate(v *version, w *Version, o *object, newest bool) {
	if w.Kind == txn.Delete {
		v.value, v.meta = nil, s.absent.meta
		return
	}
	below := keyState{}
	if isAtomicOp(w.Kind) {
		below = s.of(o, w.TS).state()
		if !newest {
			below.value = detach(below.value)
		}
	}
	w.Value = v.value
	k := applyWrite(below, w)
	v.value = k.value
	v.meta = &versionMeta{kind: w.Kind, ownExpiry: w.Expires, bytes: uint32(versionMetaBytes + len(w.Value))}
	if isAtomicOp(w.Kind) {
		v.meta.argument = w.Value
	}
	if w.Kind == txn.Append {
		v.meta.bytes += uint32(len(w.Value) + len(k.value)/blockVersions)
	}
	v.meta.setResult(k)
}

func (m *versionMeta) setResult(k keyState) {
	m.present, m.fingerprint, m.expires = k.present, k.fingerprint, k.expires
}

// nextIsAtomicOp reports whether the first version above ts is an atomic operation.
func (s *versionStore) nextIsAtomicOp(o *object, ts txn.Timestamp) bool {
	for next := range s.ascend(o, ts, latest) {
		return next.isAtomicOp()
	}
	return false
}

// reevaluate recomputes a key's atomic operations, from the block that contains ts up to the first Put or Delete above
// ts. It starts at the beginning of the block so that the appends in it keep sharing their memory.
func (s *versionStore) reevaluate(o *object, number uint32, ts txn.Timestamp) {
	block, _ := o.old.find(ts)
	below := keyState{}
	if block > 0 {
		below = s.of(o, o.old.block(block)[0].ts-1).state()
	}
	shared := true // other versions may use the spare capacity of below.value
	recompute := func(v *version) {
		if shared {
			below.value = detach(below.value)
		}
		w, next := v.write(), *v.meta
		below, shared = applyWrite(below, &w), false
		next.setResult(below)
		s.moveExpiry(number, v.meta.expires, next.expires)
		v.value, v.meta = below.value, &next
	}
	for old := range o.old.from(block, 0) {
		switch v := s.load(old); {
		case v.isAtomicOp():
			recompute(s.boxes.mutable(old.slot))
		case v.ts > ts:
			return
		default:
			below, shared = v.state(), true
		}
	}
	if o.current.isAtomicOp() {
		recompute(&o.current)
	}
}

// moveExpiry updates the expiry index when a version's expiry changes. Zero means no expiry.
func (s *versionStore) moveExpiry(number uint32, before, now txn.Timestamp) {
	if before == now {
		return
	}
	if before != 0 {
		s.expiries.delete(timeEntry{ts: before, number: number})
	}
	if now != 0 {
		s.expiries.insert(timeEntry{ts: now, number: number})
	}
}

// isCompacted reports whether a key's only version at or below the horizon needs no compaction.
func (s *versionStore) isCompacted(v *version) bool {
	return v.meta == nil || v.meta.kind == txn.Put && v.state().asOf(s.horizon).present
}

// compactVersion returns the Put that replaces a version and all below it, or false if the key is absent at the
// horizon.
func (s *versionStore) compactVersion(v *version) (version, bool) {
	k := v.state().asOf(s.horizon)
	if !v.isAtomicOp() || !k.present {
		return *v, k.present
	}
	// rule: CompactionKeepsFingerprint
	return compactedPut(v.ts, v.installed, k), true
}

// compactedPut returns the Put that results in the state of a present key.
func compactedPut(ts txn.Timestamp, installed txn.OpNumber, k keyState) version {
	compacted := version{ts: ts, installed: installed, value: k.value}
	if k.expires != 0 || k.fingerprint != txn.WriteFingerprint(ts) {
		compacted.meta = &versionMeta{
			kind: txn.Put, ownExpiry: k.expires, bytes: uint32(versionMetaBytes + len(k.value)),
		}
		compacted.meta.setResult(k)
	}
	return compacted
}

// compactExpired compacts the keys with an expiry at or below the horizon. Those that were not written again are
// dropped.
func (s *versionStore) compactExpired() {
	var numbers []uint32
	s.expiries.ascend(0, func(t timeEntry) bool {
		if t.ts <= s.horizon {
			numbers = append(numbers, t.number)
		}
		return t.ts <= s.horizon
	})
	for _, number := range slices.Compact(numbers) {
		s.compactKey(number, 0)
	}
}
