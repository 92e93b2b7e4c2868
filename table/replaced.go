package table

import (
	"bytes"
	"reflect"
)

// replacesOnlyExactValues reports whether the row type holds exactly every stored value that a write replaces. The
// program has then changed them all. This is the usual case, and it decodes only those values instead of the row.
func (t *rowStore) replacesOnlyExactValues(rowKey string, stored, next []byte) bool {
	replaced := t.shape.replaced(stored, next)
	if replaced == nil {
		return true
	}
	read := t.reencode(rowKey, replaced)
	return read != nil && t.shape.replaced(replaced, read) == nil
}

// replaced returns a stored value without the parts that have the same text in the next one, or nil if none remains.
// It divides only values whose parts decode independently. The next value must be valid JSON, or nil.
func (s *shape) replaced(stored, next []byte) []byte {
	switch {
	case bytes.Equal(stored, next):
		return nil
	case (s.is(reflect.Struct) || s.is(reflect.Map)) && opens(stored, '{') && opens(next, '{'):
		return s.replacedMembers(stored, next)
	case s.is(reflect.Slice) && opens(stored, '[') && opens(next, '['):
		return s.replacedElements(stored, next)
	default:
		return stored
	}
}

// replacedMembers expects the members in the same order, which saves looking them up.
func (s *shape) replacedMembers(stored, next []byte) (parts []byte) {
	var byName *object // of next, once the order has differed
	for old, current := (cursor{text: stored, at: 1}), (cursor{text: next, at: 1}); old.more(); {
		quoted := old.value()
		value := old.value()
		var successor []byte
		switch {
		case byName == nil && current.skip(quoted):
			successor = current.valueLike(value)
		case byName == nil:
			byName = splitObject(next)
			fallthrough
		default:
			successor = byName.values[unquote(quoted)]
		}
		if bytes.Equal(value, successor) {
			continue
		}
		if part := s.inner(unquote(quoted)).replaced(value, successor); part != nil {
			parts = append(parts, ',')
			parts = append(parts, quoted...)
			parts = append(parts, ':')
			parts = append(parts, part...)
		}
	}
	return enclose('{', parts, '}')
}

func (s *shape) replacedElements(stored, next []byte) (parts []byte) {
	old, current := cursor{text: stored, at: 1}, cursor{text: next, at: 1}
	for old.more() {
		if !current.more() { // the type may have no room for that many
			return stored
		}
		value := old.value()
		if part := s.element.replaced(value, current.valueLike(value)); part != nil {
			parts = append(parts, ',')
			parts = append(parts, part...)
		}
	}
	if s.isArray && current.more() { // the type adds elements by itself
		return stored
	}
	return enclose('[', parts, ']')
}

// enclose puts brackets around parts that each begin with a comma. It returns nil if there are none.
func enclose(opening byte, parts []byte, closing byte) []byte {
	if parts == nil {
		return nil
	}
	parts[0] = opening
	return append(parts, closing)
}
