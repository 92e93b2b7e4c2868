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
	value     []byte // of the object
	made      *made  // nil for a put that does not expire, so that most objects need little memory
}

// made is what there is to say of all other versions.
type made struct {
	argument []byte        // of a change
	lasts    txn.Timestamp // when what this write sets expires; 0: never
	print    uint64        // of the object, as expires and present are
	expires  txn.Timestamp
	bytes    uint32 // see version.size
	kind     txn.WriteKind
	present  bool
}

// madeBytes is the approximate memory for a made.
const madeBytes = 64

// content is an object as of some timestamp.
type content struct {
	value   []byte
	present bool
	print   uint64
	expires txn.Timestamp
}

func isChange(kind txn.WriteKind) bool { return kind != txn.Put && kind != txn.Delete }

func (v *version) isChange() bool { return v.made != nil && isChange(v.made.kind) }

// plain reports whether a version needs no made.
func (w *Version) plain() bool { return w.Kind == txn.Put && w.Expires == 0 && w.Print == 0 }

func (v *version) content() content {
	if v.made == nil {
		return content{value: v.value, present: true, print: txn.WriteFingerprint(v.ts)}
	}
	return content{value: v.value, present: v.made.present, print: v.made.print, expires: v.made.expires}
}

// asOf returns what is left at a timestamp.
func (c content) asOf(ts txn.Timestamp) content {
	if c.expires != 0 && ts >= c.expires {
		return content{}
	}
	return c
}

// expiry returns when the object expires, or 0.
func (v *version) expiry() txn.Timestamp {
	if v.made == nil {
		return 0
	}
	return v.made.expires
}

// size is the approximate memory for the value. One of blockVersions appended values is in memory as a whole.
func (v *version) size() int64 {
	if v.made == nil {
		return int64(len(v.value))
	}
	return int64(v.made.bytes)
}

// write returns the write without what has become of the object.
func (v *version) write() Version {
	w := Version{TS: v.ts, Installed: v.installed, Kind: txn.Put, Value: slices.Clip(v.value)}
	if v.made == nil {
		return w
	}
	if w.Kind, w.Expires = v.made.kind, v.made.lasts; v.isChange() {
		w.Value = v.made.argument
	} else if v.made.print != txn.WriteFingerprint(v.ts) {
		w.Print = v.made.print
	}
	return w
}

// read returns the object at a timestamp that is not below that of the version.
func (v *version) read(at txn.Timestamp) Value {
	if v.made == nil {
		return Value{Present: true, Value: v.value, Version: v.ts, Print: txn.WriteFingerprint(v.ts)}
	}
	m := v.made
	switch {
	case !m.present:
		return Value{Version: v.ts}
	case m.expires != 0 && at >= m.expires:
		return Value{Version: m.expires, Composed: true}
	default:
		return Value{
			Present: true, Value: slices.Clip(v.value), Version: v.ts, Print: m.print, Expires: m.expires, Composed: isChange(m.kind) || m.expires != 0,
		}
	}
}

// over returns what a write makes of what is below it. The memory behind both values must be free: what is appended goes there.
//
// An atomic operation that does not fit leaves the value unchanged. That lasts only until an earlier write that it relies on is
// installed (see fits.go), except in logs of release 9fa2822, which must replay to the same state.
func over(below content, w *Version, omitted omit.Set) content {
	print := txn.WriteFingerprint(w.TS)
	switch w.Kind {
	case txn.Put:
		if w.Print != 0 {
			print = w.Print
		}
		return content{value: w.Value, present: true, print: print, expires: w.Expires}
	case txn.Delete:
		return content{}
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
		return content{}
	}
	if omitted.Has(RulePrintOfAll) {
		c.print = 0
	}
	c.print += print
	return c
}

// complete fills in a version that is not a plain put. If it is to be the newest one, what it appends goes behind the value
// below in the same memory: readers of that know its length.
func (s *versionStore) complete(v *version, w *Version, o *object, newest bool) {
	if w.Kind == txn.Delete {
		v.value, v.made = nil, s.nothing.made
		return
	}
	below := content{}
	if i, place := o.find(w.TS); place >= 0 && isChange(w.Kind) {
		if below = o.block(i)[place].content(); !newest {
			below.value = slices.Clip(below.value)
		}
	}
	w.Value = v.value
	c := over(below, w, s.omit)
	v.value = c.value
	v.made = &made{kind: w.Kind, lasts: w.Expires, bytes: uint32(madeBytes + len(w.Value))}
	if isChange(w.Kind) {
		v.made.argument = w.Value
	}
	if w.Kind == txn.Append {
		v.made.bytes += uint32(len(w.Value) + len(c.value)/blockVersions)
	}
	v.made.become(c)
}

func (m *made) become(c content) { m.present, m.print, m.expires = c.present, c.print, c.expires }

// isChangedAbove reports whether the next version above a timestamp is a change.
func (o *object) isChangedAbove(ts txn.Timestamp) bool {
	i, place := o.find(ts)
	if place++; place < len(o.block(i)) {
		return o.block(i)[place].isChange()
	}
	return i < len(o.older) && o.block(i + 1)[0].isChange()
}

// remake makes changes again, from the block of a timestamp on up to the next put or delete above it. It begins with the block
// so that all appended values in there share their memory.
func (s *versionStore) remake(o *object, number uint32, ts txn.Timestamp) {
	i, _ := o.find(ts)
	below, free := content{}, false
	if i > 0 {
		below = o.older[i-1][len(o.older[i-1])-1].content()
	}
	for ; i <= len(o.older); i++ {
		block := slices.Clone(o.block(i))
		for j := range block {
			v := &block[j]
			if !v.isChange() {
				if v.ts > ts {
					o.replace(i, block)
					return
				}
				below, free = v.content(), false
				continue
			}
			if !free {
				below.value = slices.Clip(below.value)
			}
			w, next := v.write(), *v.made
			below, free = over(below, &w, s.omit), true
			next.become(below)
			s.expires(number, v.made.expires, next.expires)
			v.value, v.made = below.value, &next
		}
		o.replace(i, block)
	}
}

// expires notes that a version of an object expires at another timestamp than before; 0 is none.
func (s *versionStore) expires(number uint32, before, now txn.Timestamp) {
	if before == now {
		return
	}
	if before != 0 {
		s.expiries.delete(timed{ts: before, number: number})
	}
	if now != 0 {
		s.expiries.insert(timed{ts: now, number: number})
	}
}

// isFolded reports whether the only version at or below the horizon may stay as it is.
func (s *versionStore) isFolded(v *version) bool {
	return v.made == nil || v.made.kind == txn.Put && v.content().asOf(s.horizon).present
}

// folded returns the put that takes the place of a version and all below it, and whether there is any need for it.
func (s *versionStore) folded(v *version) (version, bool) {
	c := v.content().asOf(s.horizon)
	if !v.isChange() || !c.present {
		return *v, c.present
	}
	if s.omit.Has(RuleFoldKeepsPrint) {
		c.print = txn.WriteFingerprint(v.ts)
	}
	folded := version{ts: v.ts, installed: v.installed, value: c.value}
	if c.expires != 0 || c.print != txn.WriteFingerprint(v.ts) {
		folded.made = &made{kind: txn.Put, lasts: c.expires, bytes: uint32(madeBytes + len(c.value))}
		folded.made.become(c)
	}
	return folded, true
}

// foldExpired drops the objects that have expired at or below the horizon, and have not changed since.
func (s *versionStore) foldExpired() {
	var numbers []uint32
	s.expiries.ascend(0, func(t timed) bool {
		if t.ts <= s.horizon {
			numbers = append(numbers, t.number)
		}
		return t.ts <= s.horizon
	})
	for _, number := range slices.Compact(numbers) {
		s.foldObject(number)
	}
}
