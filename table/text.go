package table

import (
	"bytes"
	"cmp"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"fmt"
	"reflect"
	"unicode/utf8"

	"github.com/viewline/viewline/keys"
)

// checkText fails if a row has invalid UTF-8, which encoding/json replaces with U+FFFD. Only if its encoding has that
// character, it encodes the row again with an option that forbids the replacement.
func checkText(row reflect.Value, encoded []byte) error {
	if utf8.Valid(encoded) && !hasReplacement(encoded) {
		return nil
	}
	_, err := jsonv2.Marshal(row.Addr().Interface(), json.DefaultOptionsV1(), jsontext.AllowInvalidUTF8(false))
	search := textSearch{seen: map[reference]bool{}}
	if text := search.invalid(row, false); text != "" {
		return fmt.Errorf("%w: %w: %.100q; use []byte for binary data", ErrInvalid, keys.ErrText, text)
	}
	if err != nil {
		return fmt.Errorf("%w: %w: %w; use []byte for binary data", ErrInvalid, keys.ErrText, err)
	}
	return nil
}

// hasReplacement reports whether JSON text may have U+FFFD. Whether it is escaped depends on the version of Go.
func hasReplacement(encoded []byte) bool {
	return bytes.Contains(encoded, []byte(`\ufffd`)) || bytes.Contains(encoded, []byte("\ufffd"))
}

// reference identifies a pointer, map or slice.
type reference struct {
	address uintptr
	length  int
	of      reflect.Type
}

// textSearch finds an invalid string in a row. It also finds those that a method has replaced before the option could
// apply.
type textSearch struct{ seen map[reference]bool }

// invalid returns an invalid string, or "". With all, it includes the fields that only a method can encode.
func (s textSearch) invalid(v reflect.Value, all bool) (text string) {
	if !v.IsValid() || s.isRepeated(v) {
		return ""
	}
	if !all && reflect.PointerTo(v.Type()).NumMethod() > 0 { // one of them may encode it
		if !mayHaveReplaced(v) {
			return ""
		}
		all = hasJSONMethod(v.Type())
	}
	switch v.Kind() {
	case reflect.String:
		if !utf8.ValidString(v.String()) {
			return v.String()
		}
	case reflect.Pointer, reflect.Interface:
		return s.invalid(v.Elem(), all)
	case reflect.Struct:
		for f, field := range v.Fields() {
			if all || (f.IsExported() || f.Anonymous) && f.Tag.Get("json") != "-" {
				text = cmp.Or(text, s.invalid(field, all))
			}
		}
	case reflect.Map, reflect.Slice, reflect.Array:
		for key, element := range v.Seq2() {
			text = cmp.Or(text, s.invalid(key, all), s.invalid(element, all))
		}
	default:
	}
	return text
}

// isRepeated reports whether the search has followed a reference before.
func (s textSearch) isRepeated(v reflect.Value) bool {
	if kind := v.Kind(); kind != reflect.Pointer && kind != reflect.Map && kind != reflect.Slice {
		return false
	}
	r := reference{address: v.Pointer(), of: v.Type()}
	if v.Kind() == reflect.Slice {
		r.length = v.Len()
	}
	isRepeated := s.seen[r]
	s.seen[r] = true
	return isRepeated
}

// mayHaveReplaced reports whether the encoding of a value may have U+FFFD.
func mayHaveReplaced(v reflect.Value) bool {
	if v.CanAddr() {
		v = v.Addr()
	}
	if !v.CanInterface() {
		return true
	}
	encoded, _ := json.Marshal(v.Interface()) // it has just succeeded
	return hasReplacement(encoded)
}
