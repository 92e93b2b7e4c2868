package table

import (
	"cmp"
	"encoding"
	"encoding/json"
	"math"
	"reflect"
	"slices"
	"strings"
	"unicode"
)

// shape describes which parts of a JSON value a Go type can hold.
type shape struct {
	kind    shapeKind
	names   []string          // of a struct's members, in the order of its fields
	shapes  []*shape          // of the same members
	members map[string]*shape // of a struct
	element *shape            // of a map or a list; a custom shape is its own element
	length  int               // the most elements of a list
}

type shapeKind uint8

const (
	wholeShape shapeKind = iota // holds a value entirely or not at all, like a string or an any
	structShape
	mapShape
	listShape
	customShape // has its own methods, so only decoding and encoding a value shows what it holds
)

// shapeOf returns the shape of a type. seen has the types that are visited.
func shapeOf(t reflect.Type, seen map[reflect.Type]*shape) *shape {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if s := seen[t]; s != nil {
		return s
	}
	s := &shape{length: math.MaxInt}
	seen[t] = s
	switch kind := t.Kind(); {
	case t == reflect.TypeFor[json.RawMessage]():
	case hasOwnEncoding(t):
		s.kind, s.element = customShape, s
	case kind == reflect.Struct:
		s.kind, s.members = structShape, map[string]*shape{}
		for _, member := range jsonMembers(t) {
			inner := shapeOf(t.FieldByIndex(member.index).Type, seen)
			s.names = append(s.names, member.name)
			s.shapes = append(s.shapes, inner)
			s.members[member.name] = inner
		}
	case kind == reflect.Map:
		s.kind, s.element = mapShape, shapeOf(t.Elem(), seen)
	case kind == reflect.Slice:
		s.kind, s.element = listShape, shapeOf(t.Elem(), seen)
	case kind == reflect.Array:
		s.kind, s.element, s.length = listShape, shapeOf(t.Elem(), seen), t.Len()
	}
	return s
}

func hasOwnEncoding(t reflect.Type) bool {
	return slices.ContainsFunc([]reflect.Type{
		reflect.TypeFor[json.Marshaler](), reflect.TypeFor[json.Unmarshaler](),
		reflect.TypeFor[encoding.TextMarshaler](), reflect.TypeFor[encoding.TextUnmarshaler](),
	}, reflect.PointerTo(t).Implements)
}

// covers reports whether the type certainly has a place for every member of a value. Every write of an existing row
// calls it, so it neither decodes nor allocates.
func (s *shape) covers(value []byte) bool { return s.coversNext(&cursor{text: value}) }

func (s *shape) coversNext(c *cursor) bool {
	switch next := c.peek(); {
	case s.kind == customShape && (next == '{' || next == '['):
		return false
	case s.kind == structShape && next == '{':
		return s.coversMembers(c)
	case s.kind == mapShape && next == '{', s.kind == listShape && next == '[':
		c.enter()
		for count := 0; c.more(); count++ {
			if s.kind == mapShape {
				c.value()
			}
			if count == s.length || !s.element.coversNext(c) {
				return false
			}
		}
	default:
		c.value()
	}
	return true
}

// coversMembers expects the members in the order of the fields, which saves looking them up.
func (s *shape) coversMembers(c *cursor) bool {
	c.enter()
	for expected := 0; c.more(); {
		var member *shape
		if expected < len(s.names) && c.skipName(s.names[expected]) {
			member = s.shapes[expected]
			expected++
		} else if quoted := c.value(); len(quoted) >= len(`""`) {
			member = s.members[string(quoted[1:len(quoted)-1])]
		}
		if member == nil || !member.coversNext(c) {
			return false
		}
	}
	return true
}

// jsonMember is a field that encoding/json encodes, possibly of an embedded struct.
type jsonMember struct {
	name   string
	index  []int // for FieldByIndex
	tagged bool
}

// jsonMembers returns the members of a struct. Of the fields with one name, encoding/json uses the least nested, and
// prefers a tagged one. It uses none if that leaves several.
func jsonMembers(t reflect.Type) (members []jsonMember) {
	candidates := candidateMembers(t, nil, nil)
	for i, candidate := range candidates {
		isRival := func(other jsonMember) bool {
			if other.name != candidate.name {
				return false
			}
			if len(other.index) != len(candidate.index) {
				return len(other.index) < len(candidate.index)
			}
			return other.tagged || !candidate.tagged
		}
		if !slices.ContainsFunc(candidates[:i], isRival) && !slices.ContainsFunc(candidates[i+1:], isRival) {
			members = append(members, candidate)
		}
	}
	return members
}

// candidateMembers returns the fields of a struct that the structs in outer embed at an index.
func candidateMembers(t reflect.Type, index []int, outer []reflect.Type) (members []jsonMember) {
	if slices.Contains(outer, t) {
		return nil
	}
	for f := range t.Fields() {
		name := tagName(f)
		if strings.ContainsFunc(name, isInvalidInTag) {
			name = ""
		}
		path := slices.Concat(index, f.Index)
		switch embedsStruct := f.Anonymous && indirect(f.Type).Kind() == reflect.Struct; {
		case f.Tag.Get("json") == "-", !f.IsExported() && !embedsStruct:
		case embedsStruct && name == "":
			members = append(members, candidateMembers(indirect(f.Type), path, append(outer, t))...)
		default:
			members = append(members, jsonMember{name: cmp.Or(name, f.Name), index: path, tagged: name != ""})
		}
	}
	return members
}

func isInvalidInTag(r rune) bool {
	return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("!#$%&()*+-./:;<=>?@[]^_{|}~ ", r)
}
