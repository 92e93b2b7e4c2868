package table

import (
	"bytes"
	"cmp"
	"encoding"
	"encoding/json"
	"fmt"
	"reflect"
	"unicode/utf8"

	"github.com/viewline/viewline/keys"
)

// checkText fails if a row has invalid UTF-8, which encoding/json replaces with U+FFFD. It searches the row only if its
// encoding has that character.
func checkText(row reflect.Value, encoded []byte) error {
	if !utf8.Valid(encoded) {
		return fmt.Errorf("%w: %w, in a json.RawMessage or the result of a MarshalJSON", ErrInvalid, keys.ErrText)
	}
	if !hasReplacement(encoded) {
		return nil
	}
	if text := invalidText(row); text != "" {
		return fmt.Errorf("%w: %w: %.100q; use []byte for binary data", ErrInvalid, keys.ErrText, text)
	}
	return nil
}

// hasReplacement reports whether JSON text may have U+FFFD. Whether it is escaped depends on the version of Go.
func hasReplacement(encoded []byte) bool {
	return bytes.Contains(encoded, []byte(`\ufffd`)) || bytes.Contains(encoded, []byte("\ufffd"))
}

// invalidText returns a string with invalid UTF-8 that encoding/json finds in a value, or "". The value must have been
// encoded, which rules out cycles.
func invalidText(v reflect.Value) (text string) {
	if !v.IsValid() {
		return ""
	}
	if v.Kind() == reflect.Pointer || v.Kind() == reflect.Interface {
		return invalidText(v.Elem())
	}
	if text, encodesItself := invalidOwnText(v); encodesItself {
		return text
	}
	switch v.Kind() {
	case reflect.String:
		return ifInvalid(v.String())
	case reflect.Struct:
		for _, member := range jsonMembers(v.Type()) {
			field, _ := v.FieldByIndexErr(member.index) // an embedded nil pointer has no fields
			text = cmp.Or(text, invalidText(field))
		}
	case reflect.Map:
		for key, element := range v.Seq2() {
			text = cmp.Or(text, invalidKey(key), invalidText(element))
		}
	case reflect.Slice, reflect.Array:
		for i := 0; text == "" && i < v.Len(); i++ {
			text = invalidText(v.Index(i))
		}
	default:
	}
	return text
}

func invalidKey(key reflect.Value) string {
	if key.Kind() == reflect.String {
		return ifInvalid(key.String())
	}
	if marshaler, ok := reflect.TypeAssert[encoding.TextMarshaler](key); ok && !isNilPointer(key) {
		text, _ := marshaler.MarshalText() // it has just succeeded
		return ifInvalid(string(text))
	}
	return ""
}

func isNilPointer(v reflect.Value) bool { return v.Kind() == reflect.Pointer && v.IsNil() }

// invalidOwnText is invalidText for a value that has its own method.
func invalidOwnText(v reflect.Value) (text string, encodesItself bool) {
	if v.CanAddr() {
		v = v.Addr()
	}
	if !v.CanInterface() {
		return "", false
	}
	switch marshaler := v.Interface().(type) {
	case json.Marshaler:
		if encoded, _ := marshaler.MarshalJSON(); hasReplacement(encoded) { // it has just succeeded
			return invalidAnywhere(v, map[reference]bool{}), true
		}
		return "", true
	case encoding.TextMarshaler:
		encoded, _ := marshaler.MarshalText()
		return ifInvalid(string(encoded)), true
	default:
		return "", false
	}
}

// reference identifies a pointer, map or slice.
type reference struct {
	address uintptr
	length  int
	of      reflect.Type
}

// invalidAnywhere returns invalid text from any part of a value, because a MarshalJSON may have encoded any.
func invalidAnywhere(v reflect.Value, seen map[reference]bool) (text string) {
	if kind := v.Kind(); kind == reflect.Pointer || kind == reflect.Map || kind == reflect.Slice {
		r := reference{address: v.Pointer(), of: v.Type()}
		if kind == reflect.Slice {
			r.length = v.Len()
		}
		if seen[r] {
			return ""
		}
		seen[r] = true
	}
	switch v.Kind() {
	case reflect.String:
		return ifInvalid(v.String())
	case reflect.Pointer, reflect.Interface:
		return invalidAnywhere(v.Elem(), seen)
	case reflect.Struct:
		for _, field := range v.Fields() {
			text = cmp.Or(text, invalidAnywhere(field, seen))
		}
	case reflect.Map, reflect.Slice, reflect.Array:
		for key, element := range v.Seq2() {
			text = cmp.Or(text, invalidAnywhere(key, seen), invalidAnywhere(element, seen))
		}
	default:
	}
	return text
}

func ifInvalid(text string) string {
	if utf8.ValidString(text) {
		return ""
	}
	return text
}
