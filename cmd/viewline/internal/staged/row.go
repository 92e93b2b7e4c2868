package staged

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"time"

	"github.com/viewline/viewline/keys"
	"github.com/viewline/viewline/txn"
)

// field is a part of a primary key or an index.
type field struct {
	Type     string `json:"type"`
	Optional bool   `json:"optional"`
	Path     string `json:"json"` // "" unless the default codec encodes the field
}

// row is the members of a row. It is nil unless the row is a JSON object.
type row map[string]json.RawMessage

func parseRow(data []byte) (members row) {
	_ = json.Unmarshal(data, &members) // it may have another codec
	return members
}

// pack appends the values of some fields to a prefix, or returns "" if an optional one is nil. isKnown is false if the
// row does not show the values, as with another codec or a type that has its own encoding.
func (r row) pack(prefix string, fields []field) (key string, isKnown bool) {
	elements := make([]any, len(fields))
	for i, f := range fields {
		text, isKnown := r.member(f.Path)
		if !isKnown {
			return "", false
		}
		if f.Optional && string(text) == "null" {
			return "", true
		}
		if elements[i] = decodeElement(f.Type, text); elements[i] == nil {
			return "", false
		}
	}
	key, err := keys.Append(prefix, elements...)
	return key, err == nil
}

// member returns the value at a path, which is null if it is absent. Like encoding/json, it ignores case.
func (r row) member(path string) (text json.RawMessage, isKnown bool) {
	if r == nil || path == "" {
		return nil, false
	}
	first, rest, isNested := strings.Cut(path, ",")
	for name, value := range r {
		if !strings.EqualFold(name, first) {
			continue
		}
		if text != nil {
			return nil, false
		}
		text = value
	}
	switch {
	case text == nil:
		return json.RawMessage("null"), true
	case isNested:
		return parseRow(text).member(rest)
	default:
		return text, true
	}
}

// decodeElement returns the element of a key for a JSON value, or nil if the value is not of the field's type.
func decodeElement(fieldType string, text []byte) any {
	for _, candidate := range goTypes(fieldType) {
		value := reflect.New(candidate).Elem()
		if json.Unmarshal(text, value.Addr().Interface()) != nil {
			continue
		}
		if value.Kind() == reflect.String && strings.HasPrefix(value.String(), `"`) { // it may have the option string
			return nil
		}
		if value.CanFloat() && value.Float() == 0 { // negative zero is stored as zero
			value.SetZero()
		}
		return value.Interface()
	}
	return nil
}

func goTypes(fieldType string) []reflect.Type {
	switch fieldType {
	case "string":
		return []reflect.Type{reflect.TypeFor[string]()}
	case "integer":
		return []reflect.Type{reflect.TypeFor[int64](), reflect.TypeFor[uint64]()}
	case "float32":
		return []reflect.Type{reflect.TypeFor[float32]()}
	case "float64":
		return []reflect.Type{reflect.TypeFor[float64]()}
	case "bool":
		return []reflect.Type{reflect.TypeFor[bool]()}
	case "time":
		return []reflect.Type{reflect.TypeFor[time.Time]()}
	case "bytes":
		return []reflect.Type{reflect.TypeFor[[]byte]()}
	}
	var length uint
	if _, err := fmt.Sscanf(fieldType, "[%d]byte", &length); err != nil || length > txn.OIDBytesMax {
		return nil
	}
	return []reflect.Type{reflect.ArrayOf(int(length), reflect.TypeFor[byte]())}
}
