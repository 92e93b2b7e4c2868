package table

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// keepUnknown returns what a write stores: the new encoding of a row, with the members of the stored row that the row
// type lacks. It fails if it cannot tell where one of them belongs.
//
// Invariant: the program decodes the result as it would decode the new encoding.
func (t *rowStore) keepUnknown(rowKey string, stored, next []byte) ([]byte, error) {
	if t.shape == nil || t.shape.covers(stored) {
		return next, nil
	}
	read := t.reencode(rowKey, stored)
	if read == nil && !json.Valid(stored) {
		return next, nil
	}
	m := merger{dropped: t.dropped}
	merged, err := m.merge(t.shape, "", versions{stored: bytes.TrimSpace(stored), read: read, next: next})
	if err == nil && len(m.kept) > 0 {
		err = t.checkMerged(rowKey, merged, next, cmp.Or(m.orphan, m.kept[0]))
	}
	if err != nil {
		return nil, fmt.Errorf("%w: replacing %s would erase a field that %v lacks: %w; add the field to the struct, "+
			"list it in Definition.DroppedFields, or Delete the row first", ErrMismatch, t.describe(rowKey), t.rowType, err)
	}
	return merged, nil
}

// checkMerged fails if the kept members change the row for this program, for example by reviving a pointer that it has
// set to nil.
func (t *rowStore) checkMerged(rowKey string, merged, next []byte, suspect string) error {
	if !bytes.Equal(t.reencode(rowKey, merged), t.reencode(rowKey, next)) { // rule: SameAfterMerge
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

// versions are the encodings of one value in a row. Each is nil if the value is absent.
type versions struct {
	stored []byte
	read   []byte // stored, after the program has decoded and encoded it
	next   []byte // what the program writes
}

// merger adds the unknown members of a stored row to its new encoding. A path is the names of nested members, separated
// by dots; the elements of lists and maps add nothing to it.
type merger struct {
	dropped []string // the paths not to keep
	kept    []string // the paths of the unknown members so far
	orphan  string   // the first of them whose parent the new encoding lacks
}

// merge returns the text to store for a value, or nil for none.
func (m *merger) merge(s *shape, path string, v versions) (merged []byte, err error) {
	if bytes.Equal(v.stored, v.read) || s.covers(v.stored) {
		return v.next, nil
	}
	if !isAbsent(v.read) && v.read[0] != v.stored[0] { // the type's own method has converted it
		return v.next, nil
	}
	before := len(m.kept)
	isList := opens(v.stored, '[')
	if isList {
		merged, err = m.mergeList(s, path, v)
	} else {
		merged, err = m.mergeObject(s, path, v)
	}
	if err != nil || len(m.kept) == before {
		return v.next, err
	}
	if isList && !bytes.Equal(v.read, v.next) {
		return nil, fmt.Errorf("%.200q is in a slice that the write changes", m.kept[before])
	}
	if !opens(v.next, v.stored[0]) {
		m.orphan = cmp.Or(m.orphan, m.kept[before])
	}
	return merged, nil
}

func isAbsent(value []byte) bool { return value == nil || string(value) == "null" }

// mergeList pairs the elements by position, which is right only if the program has not changed the list.
func (m *merger) mergeList(s *shape, path string, v versions) ([]byte, error) {
	stored, read := splitArray(v.stored), splitArray(v.read)
	length := s.length
	if s.kind == customShape && opens(v.read, '[') {
		length = len(read)
	}
	merged := slices.Clone(read)
	for i, element := range stored {
		if i == len(merged) {
			merged = append(merged, nil)
		}
		if i >= length {
			m.kept = append(m.kept, path)
			merged[i] = element
			continue
		}
		value, err := m.merge(s.element, path, versions{stored: element, read: merged[i], next: merged[i]})
		if err != nil {
			return nil, err
		}
		if value == nil {
			value = []byte("null")
		}
		merged[i] = value
	}
	return joinArray(merged), nil
}

// mergeObject keeps the stored order, so that a write that changes nothing stores the same bytes.
func (m *merger) mergeObject(s *shape, path string, v versions) ([]byte, error) {
	stored, read, next := splitObject(v.stored), splitObject(v.read), splitObject(v.next)
	merged := splitObject(nil)
	sources := map[string]string{} // the stored name for each name of the type
	for _, storedName := range stored.names {
		name, inner := s.find(storedName, read, next)
		innerPath := s.pathOf(path, storedName)
		if (inner == nil || name != storedName) && indexFold(m.dropped, innerPath) >= 0 {
			continue
		}
		if inner == nil {
			m.kept = append(m.kept, innerPath)
			merged.set(storedName, stored.quoted[storedName], stored.values[storedName])
			continue
		}
		if twin, taken := sources[name]; taken {
			return nil, fmt.Errorf("%.200q differs from %.200q only in case", innerPath, twin)
		}
		sources[name] = storedName
		value, err := m.merge(inner, innerPath, versions{stored.values[storedName], read.values[name], next.values[name]})
		switch {
		case err != nil:
			return nil, err
		case next.has(name):
			merged.set(name, next.quoted[name], value)
		case value != nil:
			merged.set(name, stored.quoted[storedName], value)
		}
	}
	for _, name := range next.names {
		if !merged.has(name) {
			merged.set(name, next.quoted[name], next.values[name])
		}
	}
	return merged.join(), nil
}

// find returns the type's name for a stored member, and its shape, which is nil if the type lacks the member. Like
// encoding/json, it prefers an exact match to one that ignores case.
func (s *shape) find(name string, read, next *object) (string, *shape) {
	switch {
	case s.kind == mapShape, s.kind == customShape && (read.has(name) || next.has(name)):
		return name, s.element
	case s.members[name] != nil:
		return name, s.members[name]
	case s.kind == customShape:
		names := slices.Concat(read.names, next.names)
		if i := indexFold(names, name); i >= 0 {
			return names[i], s.element
		}
	default:
		if i := indexFold(s.names, name); i >= 0 {
			return s.names[i], s.members[s.names[i]]
		}
	}
	return name, nil
}

// pathOf returns the path of a member.
func (s *shape) pathOf(parent, name string) string {
	switch {
	case s.kind == mapShape:
		return parent
	case parent == "":
		return name
	default:
		return parent + "." + name
	}
}

func indexFold(names []string, name string) int {
	return slices.IndexFunc(names, func(other string) bool { return strings.EqualFold(other, name) })
}

// checkDropped fails if a path of Definition.DroppedFields can have no effect.
func (s *shape) checkDropped(path string) error {
	for seen := map[*shape]bool{}; (s.kind == mapShape || s.kind == listShape) && !seen[s]; s = s.element {
		seen[s] = true
	}
	switch {
	case path == "":
		return errors.New("its name is empty")
	case s.kind == customShape:
		return nil
	case s.kind != structShape:
		return errors.New("its parent is not a struct")
	case s.members[path] != nil:
		return errors.New("the row type still has it")
	}
	parent, rest, isNested := strings.Cut(path, ".")
	if i := indexFold(s.names, parent); isNested && i >= 0 {
		return s.members[s.names[i]].checkDropped(rest)
	}
	return nil
}

// declareShape prepares the table to keep unknown fields, which it can only with the default codec.
func (t *rowStore) declareShape(dropped []string) error {
	if _, isJSON := t.codec.(jsonCodec); isJSON {
		t.shape = shapeOf(t.rowType, map[reflect.Type]*shape{})
	} else if len(dropped) > 0 {
		return errors.New("dropped fields need the default codec")
	}
	for _, path := range dropped {
		if err := t.shape.checkDropped(path); err != nil {
			return fmt.Errorf("dropped field %q: %w", path, err)
		}
	}
	t.dropped = slices.Clone(dropped)
	return nil
}
