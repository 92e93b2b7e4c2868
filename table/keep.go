package table

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// A value that the program has not changed keeps its stored text. To tell which values those are, a write decodes the
// stored row and encodes it again: the program has changed a value if its new encoding differs from that one. So the
// rule holds for all types, methods and tags.

// keepUnchanged returns what a write stores: the new encoding of a row, with the stored text of all that the program
// has not changed. It fails if it cannot tell where some of that text belongs.
//
// Invariant: the program decodes the result as it would decode the new encoding.
func (t *rowStore) keepUnchanged(rowKey string, stored, next []byte) ([]byte, error) {
	if !t.isJSON() || t.replacesOnlyExactValues(rowKey, stored, next) {
		return next, nil
	}
	read := t.reencode(rowKey, stored)
	if read == nil && !json.Valid(stored) {
		return next, nil
	}
	m := merger{rowStore: t, isRepair: read == nil, isRead: map[string]bool{}}
	merged, err := m.merge(place{shape: t.shape}, versions{stored: bytes.TrimSpace(stored), read: read, next: next})
	if err == nil && !bytes.Equal(merged, next) {
		err = t.checkMerged(rowKey, merged, next, m.suspect())
	}
	if err != nil {
		return nil, fmt.Errorf("%w: replacing %s would erase a field that %v lacks: %w; add or widen the field, "+
			"list it in Definition.DroppedFields, or Delete the row first",
			ErrMismatch, t.describe(rowKey), t.rowType, err)
	}
	return merged, nil
}

// checkMerged fails if the kept text changes the row for this program, for example by reviving a pointer that it has
// set to nil.
func (t *rowStore) checkMerged(rowKey string, merged, next []byte, suspect string) error {
	isSame := t.decodeAlike(merged, next) || bytes.Equal(t.reencode(rowKey, merged), t.reencode(rowKey, next))
	if !isSame { // rule: SameAfterMerge
		return fmt.Errorf("%.200q belongs to a value that the write removes or replaces", suspect)
	}
	return nil
}

// reencode returns a row as the program would write it back, or nil if it cannot.
func (t *rowStore) reencode(rowKey string, data []byte) []byte {
	row, err := t.unmarshal(rowKey, data)
	if err != nil {
		return nil
	}
	encoded, err := t.codec.Marshal(row.Addr().Interface())
	if err != nil {
		return nil
	}
	return encoded
}

// decodeAlike reports whether two texts decode to equal rows, or both do not decode.
func (t *rowStore) decodeAlike(a, b []byte) bool {
	decode := func(data []byte) any {
		row := reflect.New(t.rowType).Interface()
		if t.codec.Unmarshal(bytes.Clone(data), row) != nil {
			return nil
		}
		return row
	}
	return reflect.DeepEqual(decode(a), decode(b))
}

// versions are the encodings of one value in a row. Each is nil if the value is absent.
type versions struct {
	stored []byte
	read   []byte // stored, after the program has decoded and encoded it
	next   []byte // what the program writes
}

// place is where a value is in a row.
type place struct {
	shape *shape
	path  string
	// before and after surround the value in a row that has nothing else.
	before, after string
}

func (p place) member(name string, quoted []byte) place {
	return place{p.shape.inner(name), p.shape.pathOf(p.path, name), p.before + "{" + string(quoted) + ":", "}" + p.after}
}

func (p place) element() place {
	return place{p.shape.inner(""), p.path, p.before + "[", "]" + p.after}
}

// rowWith returns a row that has only this value.
func (p place) rowWith(value string) []byte { return []byte(p.before + value + p.after) }

// merger combines a stored row with its new encoding.
type merger struct {
	*rowStore
	isRepair bool            // the stored row does not decode, so the write replaces all that the row type has
	isRead   map[string]bool // the results of reads, by path
	unknown  []string        // the paths of the kept members that the row type lacks
	inexact  []string        // the paths of the kept values that the row type would change
	orphan   string          // the first unknown member whose parent the new encoding lacks
}

// suspect returns the path of the kept text that is most likely to contradict the write.
func (m *merger) suspect() string {
	return cmp.Or(slices.Concat([]string{m.orphan}, m.inexact, m.unknown)...)
}

func (m *merger) isUnchanged(v versions) bool { return !m.isRepair && bytes.Equal(v.read, v.next) }

// merge returns the text to store for a value, or nil for none.
func (m *merger) merge(p place, v versions) ([]byte, error) {
	isConverted := !isAbsent(v.read) && v.read[0] != v.stored[0] // by a method of its type
	switch {
	case bytes.Equal(v.stored, v.read):
		return v.next, nil
	case opens(v.stored, '{') && !isConverted:
		return m.mergeObject(p, v)
	case opens(v.stored, '[') && !isConverted:
		return m.mergeList(p, v)
	case m.isUnchanged(v): // rule: TextKept
		if v.read != nil && !isSameScalar(v.stored, v.read) {
			m.inexact = append(m.inexact, p.path)
		}
		return v.stored, nil
	default:
		return v.next, nil
	}
}

func isAbsent(value []byte) bool { return value == nil || string(value) == "null" }

// mergeList pairs the stored elements with those that the program has read, by position.
func (m *merger) mergeList(p place, v versions) ([]byte, error) {
	stored, read := splitArray(v.stored), splitArray(v.read)
	if !m.isRepair && len(stored) > len(read) { // the row type has no room for some
		if m.isUnchanged(v) {
			m.unknown = append(m.unknown, p.path)
			return v.stored, nil
		}
		return nil, inChangedList(p.path)
	}
	unknown := len(m.unknown)
	elements := make([]listElement, len(stored))
	for i := range stored {
		e := &elements[i]
		e.stored = stored[i]
		if i < len(read) {
			e.read = read[i]
		}
		inexact := len(m.inexact)
		var err error
		if e.kept, err = m.merge(p.element(), versions{stored[i], e.read, e.read}); err != nil {
			return nil, err
		}
		if len(m.inexact) > inexact {
			e.inexact = m.inexact[inexact]
		}
	}
	switch {
	case m.isUnchanged(v):
		kept := make([][]byte, len(elements))
		for i, e := range elements {
			kept[i] = e.kept
		}
		return joinArray(kept), nil
	case len(m.unknown) > unknown:
		return nil, inChangedList(m.unknown[unknown])
	case m.isRepair || !opens(v.next, '['):
		return v.next, nil
	default:
		return m.mergeChangedList(p, elements, splitArray(v.next))
	}
}

// listElement is an element of a stored list.
type listElement struct {
	stored, read, kept []byte
	inexact            string // the path of a value in it that the row type would change
}

// mergeChangedList finds the unchanged elements by their content, because they may have moved. It fails if an inexact
// value could belong to a changed element, or to one of several equal ones. The other elements are paired in order. They
// hold only exact values, so a wrong pair can change only a spelling.
func (m *merger) mergeChangedList(p place, elements []listElement, next [][]byte) (_ []byte, err error) {
	positions := map[string][]int{}
	for i, element := range next {
		positions[string(element)] = append(positions[string(element)], i)
	}
	first := map[string]listElement{}
	var edited []listElement
	isKept := make([]bool, len(next))
	for _, e := range elements {
		twin, hasTwin := first[string(e.read)]
		if !hasTwin {
			first[string(e.read)] = e
		}
		found, isInNext := positions[string(e.read)]
		isAmbiguous := isInNext && hasTwin && !bytes.Equal(twin.kept, e.kept)
		mayBeEdited := len(found) == 0 && (opens(e.read, '{') || opens(e.read, '['))
		if path := cmp.Or(e.inexact, twin.inexact); path != "" && (isAmbiguous || mayBeEdited) { // rule: InexactInList
			return nil, inChangedList(path)
		}
		if len(found) > 0 {
			next[found[0]], isKept[found[0]] = e.kept, true
			positions[string(e.read)] = found[1:]
		} else if mayBeEdited {
			edited = append(edited, e)
		}
	}
	for i := 0; i < len(next) && len(edited) > 0; i++ {
		if isKept[i] {
			continue
		}
		if next[i], err = m.merge(p.element(), versions{edited[0].stored, edited[0].read, next[i]}); err != nil {
			return nil, err
		}
		edited = edited[1:]
	}
	return joinArray(next), nil
}

func inChangedList(path string) error {
	return fmt.Errorf("%.200q is in a slice that the write changes", path)
}

// mergeObject keeps the stored order, so that a write that changes nothing stores the same bytes.
func (m *merger) mergeObject(p place, v versions) ([]byte, error) {
	o := objects{
		stored: splitObject(v.stored), read: splitObject(v.read), next: splitObject(v.next), merged: splitObject(nil),
		paired: map[string]bool{}, respelled: map[string]string{},
	}
	unknown := len(m.unknown)
	for _, name := range o.stored.names {
		if err := m.mergeMember(p, o, name); err != nil {
			return nil, err
		}
	}
	if !opens(v.next, '{') && !m.isUnchanged(v) { // the write removes the object
		if len(m.unknown) == unknown {
			return v.next, nil
		}
		m.orphan = cmp.Or(m.orphan, m.unknown[unknown])
	}
	for _, name := range o.next.names {
		if !o.paired[name] {
			o.merged.set(name, o.next.quoted[name], o.next.values[name])
		}
	}
	return o.merged.join(), nil
}

// objects are the versions of an object, and the result of their merge.
type objects struct {
	stored, read, next, merged *object
	paired                     map[string]bool // the names of read and next that have a stored member
	// respelled is the cache of sameKey.
	respelled map[string]string
}

func (m *merger) mergeMember(p place, o objects, storedName string) error {
	name, quoted, stored := storedName, o.stored.quoted[storedName], o.stored.values[storedName]
	if p.shape.is(reflect.Map) && !o.read.has(name) {
		name = m.sameKey(p, o, name)
	}
	if !o.read.has(name) && !o.next.has(name) && !p.shape.is(reflect.Map) {
		at := p.member(name, quoted)
		if indexFold(m.dropped, at.path) >= 0 {
			return nil
		}
		isRead := m.reads(p, at)
		if isRead {
			name = o.otherCase(name)
		}
		// A member that the row type reads but does not write is either a zero that it omits, or lost.
		isLost := isRead && name == storedName && !m.isRepair && !m.isZero(p, at, stored)
		if !isRead || isLost {
			m.unknown = append(m.unknown, at.path)
			o.merged.set(name, quoted, stored)
			return nil
		}
	}
	o.paired[name] = true
	v := versions{stored, o.read.values[name], o.next.values[name]}
	value, err := m.merge(p.member(name, quoted), v)
	switch {
	case value == nil:
	case o.next.has(name) && !m.isUnchanged(v):
		o.merged.set(name, o.next.quoted[name], value)
	default:
		o.merged.set(storedName, quoted, value)
	}
	return err
}

// sameKey returns the program's spelling of a map's stored key, unless another stored key has a claim to that.
func (m *merger) sameKey(p place, o objects, name string) string {
	encoding := func(quoted []byte) string { return string(m.reencode("", p.member("", quoted).rowWith("null"))) }
	if len(o.respelled) == 0 {
		for _, other := range o.read.names {
			o.respelled[encoding(o.read.quoted[other])] = other
		}
	}
	key := encoding(o.stored.quoted[name])
	if other, exists := o.respelled[key]; exists && key != "" && !o.stored.has(other) && !o.paired[other] {
		return other
	}
	return name
}

// otherCase returns the program's spelling of a stored name, unless another stored member has a claim to that.
func (o objects) otherCase(name string) string {
	names := slices.Concat(o.read.names, o.next.names)
	if i := indexFold(names, name); i >= 0 && !o.stored.has(names[i]) && !o.paired[names[i]] {
		return names[i]
	}
	return name
}

// reads reports whether the row type decodes a member: whether an odd value has another effect there than under a name
// that no type has.
func (m *merger) reads(parent, member place) bool {
	const odd = `[[true]]`
	isRead, isKnown := m.isRead[member.path]
	if !isKnown {
		control := parent.rowWith(`{"\u0000":` + odd + `}`)
		isRead = !m.decodeAlike(member.rowWith(odd), control) && m.decodeAlike(control, control)
		m.isRead[member.path] = isRead
	}
	return isRead
}

// isZero reports whether a member decodes as if it were absent, or as an empty slice or map.
func (m *merger) isZero(parent, member place, value []byte) bool {
	return string(value) == "[]" || string(value) == "{}" ||
		m.decodeAlike(member.rowWith(string(value)), parent.rowWith("{}"))
}

func indexFold(names []string, name string) int {
	return slices.IndexFunc(names, func(other string) bool { return strings.EqualFold(other, name) })
}
