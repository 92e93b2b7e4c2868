package table

import (
	"cmp"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// shape outlines the structs, maps and lists of a type. It names the parts of a row, and tells which of them decode
// independently. It does not decide what a type can hold: only the codec does (keep.go).
//
// A nil shape stands for a value of which nothing is known, such as one that has its own methods.
type shape struct {
	kind    reflect.Kind // Slice also for an array
	isArray bool
	members map[string]*shape // of a struct
	element *shape            // of a map or a list
}

// shapeOf returns the shape of a type. seen has the types that are visited.
func shapeOf(t reflect.Type, seen map[reflect.Type]*shape) *shape {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if s := seen[t]; s != nil || hasJSONMethod(t) {
		return s
	}
	s := &shape{kind: t.Kind()}
	seen[t] = s
	switch s.kind {
	case reflect.Struct:
		s.members = map[string]*shape{}
		s.addMembers(t, nil, seen)
	case reflect.Map:
		s.element = shapeOf(t.Elem(), seen)
	case reflect.Slice, reflect.Array:
		s.isArray = s.kind == reflect.Array
		s.kind = reflect.Slice
		s.element = shapeOf(t.Elem(), seen)
	default:
	}
	return s
}

// addMembers adds the fields of a struct that the structs in outer embed. The name of several fields has no shape.
func (s *shape) addMembers(t reflect.Type, outer []reflect.Type, seen map[reflect.Type]*shape) {
	if slices.Contains(outer, t) {
		return
	}
	for f := range t.Fields() {
		name := cmp.Or(tagName(f), f.Name)
		_, isTaken := s.members[name]
		isEmbedded := f.Anonymous && tagName(f) == "" || f.Tag.Get("json") == ",embed"
		switch {
		case f.Tag.Get("json") == "-", !f.IsExported() && !f.Anonymous:
		case isEmbedded && indirect(f.Type).Kind() == reflect.Struct:
			s.addMembers(indirect(f.Type), append(outer, t), seen)
		case isTaken:
			s.members[name] = nil
		default:
			s.members[name] = shapeOf(f.Type, seen)
		}
	}
}

// hasJSONMethod reports whether a type reads or writes JSON text itself.
func hasJSONMethod(t reflect.Type) bool {
	return slices.ContainsFunc([]reflect.Type{
		reflect.TypeFor[json.Marshaler](), reflect.TypeFor[json.Unmarshaler](),
		reflect.TypeFor[jsonv2.MarshalerTo](), reflect.TypeFor[jsonv2.UnmarshalerFrom](),
	}, reflect.PointerTo(t).Implements)
}

func (s *shape) is(kind reflect.Kind) bool { return s != nil && s.kind == kind }

// inner returns the shape of a member, or of any element.
func (s *shape) inner(name string) *shape {
	switch {
	case s == nil:
		return nil
	case s.kind == reflect.Struct:
		return s.members[name]
	default:
		return s.element
	}
}

// pathOf returns the path of a member: the names of nested members, separated by dots. The elements of lists and maps
// add nothing to it.
func (s *shape) pathOf(parent, name string) string {
	switch {
	case s.is(reflect.Map):
		return parent
	case parent == "":
		return name
	default:
		return parent + "." + name
	}
}

// checkDropped fails if a path of Definition.DroppedFields can have no effect.
func (s *shape) checkDropped(path string) error {
	for seen := map[*shape]bool{}; (s.is(reflect.Map) || s.is(reflect.Slice)) && !seen[s]; s = s.element {
		seen[s] = true
	}
	switch {
	case path == "":
		return errors.New("its name is empty")
	case s == nil:
		return nil
	case s.kind != reflect.Struct:
		return errors.New("its parent is not a struct")
	case s.members[path] != nil:
		return errors.New("the row type still has it")
	}
	parent, rest, isNested := strings.Cut(path, ".")
	for name, member := range s.members {
		if isNested && strings.EqualFold(name, parent) {
			return member.checkDropped(rest)
		}
	}
	return nil
}

// declareShape prepares the table to keep stored members, which it can only with the default codec.
func (t *rowStore) declareShape(dropped []string) error {
	if t.isJSON() {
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
