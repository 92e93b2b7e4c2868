package table

import (
	"errors"
	"fmt"
	"math/big"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/viewline/viewline/internal/base/text/keytext"
	"github.com/viewline/viewline/keys"
)

// field is a struct field that is part of a key.
type field struct {
	Name     string `json:"name"`
	Type     string `json:"type"`               // see keyType
	Optional bool   `json:"optional,omitempty"` // a pointer
	JSONName string `json:"json,omitempty"`     // see jsonName; "" if it is unknown
	twin     string // see caseTwin; a field that has one has no JSONName
	path     []int  // for FieldByIndex; nil in a stored schema
}

// String returns the field's name and type.
func (f field) String() string {
	text := f.Name + " " + f.Type
	if f.Optional {
		text = f.Name + " *" + f.Type
	}
	if f.JSONName != "" && f.JSONName != f.Name {
		text += fmt.Sprintf(" json:%q", strings.ReplaceAll(f.JSONName, pathSeparator, "."))
	}
	if f.twin != "" {
		text += fmt.Sprintf(" (its JSON name differs from that of %s only in case)", f.twin)
	}
	return text
}

// identifies reports whether a declared field is this stored one, whatever their types. The name in JSON decides if it
// is known, so the name in Go may change. Like encoding/json, it ignores case.
func (f field) identifies(declared field) bool {
	if f.JSONName != "" && (declared.JSONName != "" || declared.twin != "") {
		return strings.EqualFold(f.JSONName, declared.JSONName)
	}
	return f.Name == declared.Name || strings.EqualFold(f.Name, declared.JSONName)
}

// element returns the field's element of a key, or false if the row has no key because the field is nil. A field that
// has become a pointer since the index was built counts nil as zero, as the programs with the old type do.
func (f field) element(row reflect.Value) (any, bool) {
	value := row.FieldByIndex(f.path)
	if value.Kind() == reflect.Pointer && value.IsNil() {
		return reflect.Zero(value.Type().Elem()).Interface(), !f.Optional
	}
	return keyElement(reflect.Indirect(value)), true
}

// fields are the parts of a primary key or an index, in sort order.
type fields []field

func resolveFields(row reflect.Type, codec Codec, names []string) (resolved fields, _ error) {
	if len(names) == 0 {
		return nil, errors.New("no fields")
	}
	for _, name := range names {
		f, found := row.FieldByName(name)
		if !found || !f.IsExported() {
			return nil, fmt.Errorf("%v has no exported field %q", row, name)
		}
		if _, err := reflect.Zero(row).FieldByIndexErr(f.Index); err != nil {
			return nil, fmt.Errorf("field %s belongs to an embedded pointer", name)
		}
		element := indirect(f.Type)
		if keyType(element) == "" {
			return nil, fmt.Errorf("field %s has the unsupported type %v", name, f.Type)
		}
		next := field{Name: name, Type: keyType(element), Optional: element != f.Type, path: f.Index}
		if next.twin = caseTwin(row, codec, f); next.twin == "" {
			next.JSONName = jsonName(row, codec, f)
		}
		resolved = append(resolved, next)
	}
	return resolved, nil
}

func indirect(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Pointer {
		return t.Elem()
	}
	return t
}

// keyType names the encoding of a Go type in keys, or returns "" if it has none. Only values with the same encoding
// are comparable.
func keyType(t reflect.Type) string {
	switch kind := t.Kind(); {
	case t == reflect.TypeFor[time.Time]():
		return "time"
	case kind >= reflect.Int && kind <= reflect.Uint64:
		return "integer"
	case kind == reflect.String, kind == reflect.Bool, kind == reflect.Float32, kind == reflect.Float64:
		return kind.String()
	case kind == reflect.Slice && t.Elem() == reflect.TypeFor[byte]():
		return "bytes"
	case kind == reflect.Array && t.Elem() == reflect.TypeFor[byte]():
		return fmt.Sprintf("[%d]byte", t.Len())
	default:
		return ""
	}
}

// accept reports whether a program with the declared fields computes the same keys as these stored fields.
func (fs fields) accept(declared fields) bool {
	return slices.EqualFunc(fs, declared, func(stored, f field) bool {
		return stored.identifies(f) && stored.Type == f.Type && (f.Optional || !stored.Optional)
	})
}

// packRow appends a row's fields to a prefix. It returns "" if an optional one is nil.
func (fs fields) packRow(prefix string, row reflect.Value) (string, error) {
	values := make([]any, len(fs))
	for i, f := range fs {
		var present bool
		if values[i], present = f.element(row); !present {
			return "", nil
		}
	}
	return keys.Append(prefix, values...)
}

// difference describes the first field that has different keys in two rows.
func (fs fields) difference(before, after reflect.Value) string {
	text := func(f field, row reflect.Value) string {
		packed, err := fields{f}.packRow("", row)
		switch {
		case err != nil:
			return err.Error()
		case packed == "":
			return "nil"
		default:
			return keytext.Format(packed)
		}
	}
	for _, f := range fs {
		if text(f, before) != text(f, after) {
			return fmt.Sprintf("the field %s from %.200s to %.200s", f.Name, text(f, before), text(f, after))
		}
	}
	return "no field"
}

// packAll appends a value for each field to a prefix.
func (fs fields) packAll(prefix string, values []any) (string, error) {
	if len(values) < len(fs) {
		return "", fmt.Errorf("%w: too few values for the fields %v", ErrInvalid, fs)
	}
	return fs.packLeading(prefix, values)
}

// packLeading appends values for the first fields to a prefix. A value of the wrong type is an error, because it would
// silently match nothing.
func (fs fields) packLeading(prefix string, values []any) (string, error) {
	if len(values) > len(fs) {
		return "", fmt.Errorf("%w: too many values for the fields %v", ErrInvalid, fs)
	}
	elements := make([]any, len(values))
	for i, given := range values {
		value := reflect.Indirect(reflect.ValueOf(given))
		if !value.IsValid() || keyType(value.Type()) != fs[i].Type {
			return "", fmt.Errorf("%w: got %T(%[2]v) for the field %v", ErrInvalid, given, fs[i])
		}
		elements[i] = keyElement(value)
	}
	return keys.Append(prefix, elements...)
}

// keyElement returns a value for package keys. Negative zero equals zero, so it must have the same key.
func keyElement(value reflect.Value) any {
	if value.CanFloat() && value.Float() == 0 {
		value = reflect.Zero(value.Type())
	}
	return value.Interface()
}

// unpack sets a row's fields from their packed values. It reports whether the fields can represent them.
func (fs fields) unpack(packed string, row reflect.Value) bool {
	elements, err := keys.Unpack(packed)
	if err != nil || len(elements) != len(fs) {
		return false
	}
	for i, f := range fs {
		if f.Type == "time" {
			elements[i] = timeOf(elements[i])
		}
		value, target := reflect.ValueOf(elements[i]), row.FieldByIndex(f.path)
		if !value.IsValid() || !value.CanConvert(target.Type()) {
			return false
		}
		target.Set(value.Convert(target.Type()))
	}
	again, err := fs.packRow("", row)
	return err == nil && again == packed
}

// timeOf converts an unpacked number of nanoseconds, which may exceed 64 bits.
func timeOf(element any) time.Time {
	total := new(big.Int)
	switch element := element.(type) {
	case int64:
		total.SetInt64(element)
	case uint64:
		total.SetUint64(element)
	case *big.Int:
		total.Set(element)
	}
	seconds, nanos := total.DivMod(total, big.NewInt(int64(time.Second)), new(big.Int))
	return time.Unix(seconds.Int64(), nanos.Int64()).UTC()
}
