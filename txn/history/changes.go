package history

import (
	"slices"

	"github.com/viewline/viewline/internal/omit"
	"github.com/viewline/viewline/txn"
)

// A version is one write of an object, and what the object has become by it. So a read needs one version only, also where writes
// change what is below them. A change that comes late is put in its place, and those above it are made again.

// version is one write of an object. What it points to never changes.
type version struct {
	ts        txn.Timestamp
	installed txn.OpNumber
	value     []byte       // of the object
	meta      *versionMeta // nil for a put that does not expire, so that most objects need little memory
}

// versionMeta is what there is to say of all other versions.
type versionMeta struct {
	argument    []byte        // of a change
	ownExpiry   txn.Timestamp // when what this write sets expires; 0: never
	fingerprint uint64        // of the object, as expires and present are
	expires     txn.Timestamp
	bytes       uint32 // see version.size
	kind        txn.WriteKind
	present     bool
}

// versionMetaBytes is the approximate memory for a made.
const versionMetaBytes = 64

// keyState is an object as of some timestamp.
type keyState struct {
	value       []byte
	present     bool
	fingerprint uint64
	expires     txn.Timestamp
}

func isAtomicOp(kind txn.WriteKind) bool { return kind != txn.Put && kind != txn.Delete }

func (v *version) isAtomicOp() bool { return v.meta != nil && isAtomicOp(v.meta.kind) }

// isPlainPut reports whether a version needs no made.
func (w *Version) isPlainPut() bool { return w.Kind == txn.Put && w.Expires == 0 && w.Print == 0 }

func (v *version) state() keyState {
	if v.meta == nil {
		return keyState{value: v.value, present: true, fingerprint: txn.WriteFingerprint(v.ts)}
	}
	return keyState{value: v.value, present: v.meta.present, fingerprint: v.meta.fingerprint, expires: v.meta.expires}
}

// asOf returns what is left at a timestamp.
func (c keyState) asOf(ts txn.Timestamp) keyState {
	if c.expires != 0 && ts >= c.expires {
		return keyState{}
	}
	return c
}

// expiry returns when the object expires, or 0.
func (v *version) expiry() txn.Timestamp {
	if v.meta == nil {
		return 0
	}
	return v.meta.expires
}

// size is the approximate memory for the value. One of blockVersions appended values is in memory as a whole.
func (v *version) size() int64 {
	if v.meta == nil {
		return int64(len(v.value))
	}
	return int64(v.meta.bytes)
}

// write returns the write without what has become of the object.
func (v *version) write() Version {
	w := Version{TS: v.ts, Installed: v.installed, Kind: txn.Put, Value: slices.Clip(v.value)}
	if v.meta == nil {
		return w
	}
	if w.Kind, w.Expires = v.meta.kind, v.meta.ownExpiry; v.isAtomicOp() {
		w.Value = v.meta.argument
	} else if v.meta.fingerprint != txn.WriteFingerprint(v.ts) {
		w.Print = v.meta.fingerprint
	}
	return w
}

// read returns the object at a timestamp that is not below that of the version.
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

// applyWrite returns what a write makes of what is below it. The memory behind both values must be free: what is appended goes there.
//
// An atomic operation that does not fit leaves the value unchanged. That lasts only until an earlier write that it relies on is
// installed (see fits.go), except in logs of release 9fa2822, which must replay to the same state.
func applyWrite(below keyState, w *Version, omitted omit.Set) keyState {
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
	c := below.asOf(w.TS)
	if w.Kind == txn.SetIfAbsent && !c.present {
		c.expires = w.Expires
	}
	if w.Kind != txn.Append {
		change := txn.WriteEntry{Kind: w.Kind, Value: w.Value}
		c.value, c.present, _ = change.Apply(c.value, c.present)
	} else if len(c.value)+len(w.Value) <= txn.ValueBytesMax {
		c.value, c.present = append(c.value, w.Value...), true
	}
	if !c.present {
		return keyState{}
	}
	if omitted.Has(RulePrintOfAll) {
		c.fingerprint = 0
	}
	c.fingerprint += fingerprint
	return c
}

// evaluate fills in a version that is not a plain put. If it is to be the newest one, what it appends goes behind the value
// below in the same memory: readers of that know its length.
func (s *versionStore) evaluate(v *version, w *Version, o *object, newest bool) {
	if w.Kind == txn.Delete {
		v.value, v.meta = nil, s.absent.meta
		return
	}
	below := keyState{}
	if i, pos := o.find(w.TS); pos >= 0 && isAtomicOp(w.Kind) {
		if below = o.block(i)[pos].state(); !newest {
			below.value = slices.Clip(below.value)
		}
	}
	w.Value = v.value
	c := applyWrite(below, w, s.omit)
	v.value = c.value
	v.meta = &versionMeta{kind: w.Kind, ownExpiry: w.Expires, bytes: uint32(versionMetaBytes + len(w.Value))}
	if isAtomicOp(w.Kind) {
		v.meta.argument = w.Value
	}
	if w.Kind == txn.Append {
		v.meta.bytes += uint32(len(w.Value) + len(c.value)/blockVersions)
	}
	v.meta.setResult(c)
}

func (m *versionMeta) setResult(c keyState) {
	m.present, m.fingerprint, m.expires = c.present, c.fingerprint, c.expires
}

// nextIsAtomicOp reports whether the next version above a timestamp is a change.
func (o *object) nextIsAtomicOp(ts txn.Timestamp) bool {
	i, pos := o.find(ts)
	if pos++; pos < len(o.block(i)) {
		return o.block(i)[pos].isAtomicOp()
	}
	return i < len(o.older) && o.block(i + 1)[0].isAtomicOp()
}

// reevaluate makes changes again, from the block of a timestamp on up to the next put or delete above it. It begins with the block
// so that all appended values in there share their memory.
func (s *versionStore) reevaluate(o *object, number uint32, ts txn.Timestamp) {
	i, _ := o.find(ts)
	below, free := keyState{}, false
	if i > 0 {
		below = o.older[i-1][len(o.older[i-1])-1].state()
	}
	for ; i <= len(o.older); i++ {
		block := slices.Clone(o.block(i))
		for j := range block {
			v := &block[j]
			if !v.isAtomicOp() {
				if v.ts > ts {
					o.replace(i, block)
					return
				}
				below, free = v.state(), false
				continue
			}
			if !free {
				below.value = slices.Clip(below.value)
			}
			w, next := v.write(), *v.meta
			below, free = applyWrite(below, &w, s.omit), true
			next.setResult(below)
			s.moveExpiry(number, v.meta.expires, next.expires)
			v.value, v.meta = below.value, &next
		}
		o.replace(i, block)
	}
}

// moveExpiry notes that a version of an object expires at another timestamp than before; 0 is none.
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

// isCompacted reports whether the only version at or below the horizon may stay as it is.
func (s *versionStore) isCompacted(v *version) bool {
	return v.meta == nil || v.meta.kind == txn.Put && v.state().asOf(s.horizon).present
}

// compactVersion returns the put that takes the place of a version and all below it, and whether there is any need for it.
func (s *versionStore) compactVersion(v *version) (version, bool) {
	c := v.state().asOf(s.horizon)
	if !v.isAtomicOp() || !c.present {
		return *v, c.present
	}
	if s.omit.Has(RuleFoldKeepsPrint) {
		c.fingerprint = txn.WriteFingerprint(v.ts)
	}
	compacted := version{ts: v.ts, installed: v.installed, value: c.value}
	if c.expires != 0 || c.fingerprint != txn.WriteFingerprint(v.ts) {
		compacted.meta = &versionMeta{kind: txn.Put, ownExpiry: c.expires, bytes: uint32(versionMetaBytes + len(c.value))}
		compacted.meta.setResult(c)
	}
	return compacted, true
}

// compactExpired drops the objects that have expired at or below the horizon, and have not changed since.
func (s *versionStore) compactExpired() {
	var numbers []uint32
	s.expiries.ascend(0, func(t timeEntry) bool {
		if t.ts <= s.horizon {
			numbers = append(numbers, t.number)
		}
		return t.ts <= s.horizon
	})
	for _, number := range slices.Compact(numbers) {
		s.compactObject(number)
	}
}
