package table

import (
	"bytes"
	"encoding"
	"encoding/json"
	"reflect"
	"strconv"
	"strings"
)

// floatTextMax is the length of the longest number that may become a float64. strconv.ParseFloat truncates huge
// exponents, so it can misread a number whose digits are many enough to offset one.
const floatTextMax = 500

// containsAny reports whether encoding/json may find an empty interface in a type. seen has the types that are visited.
func containsAny(t reflect.Type, seen map[reflect.Type]bool) bool {
	if seen[t] {
		return false
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Interface:
		return t.NumMethod() == 0
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return containsAny(t.Elem(), seen)
	case reflect.Struct:
		for f := range t.Fields() {
			if (f.IsExported() || f.Anonymous) && f.Tag.Get("json") != "-" && containsAny(f.Type, seen) {
				return true
			}
		}
	default:
	}
	return false
}

// unmarshalExact is json.Unmarshal into a zero row, except that a number in an empty interface becomes a json.Number if
// a float64 would change it.
func unmarshalExact(data []byte, row any) error {
	if !json.Valid(data) { // a Decoder would ignore what follows the first value
		return json.Unmarshal(data, row)
	}
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	if err := decoder.Decode(row); err != nil {
		return err
	}
	restoreFloats(reflect.ValueOf(row))
	return nil
}

// restoreFloats replaces each json.Number that the decoder has put into an interface with its exactFloat, if it has one.
func restoreFloats(v reflect.Value) {
	if !v.IsValid() || !isComposite(v.Type()) || decodesItself(v) {
		return
	}
	switch v.Kind() {
	case reflect.Interface:
		if number, isNumber := reflect.TypeAssert[json.Number](v); !isNumber {
			restoreFloats(v.Elem())
		} else if float, isExact := exactFloat(number); isExact {
			v.Set(reflect.ValueOf(float))
		}
	case reflect.Pointer:
		restoreFloats(v.Elem())
	case reflect.Struct:
		restoreFieldFloats(v)
	case reflect.Map:
		element := reflect.New(v.Type().Elem()).Elem() // a map's own elements cannot be changed in place
		for entry := v.MapRange(); isComposite(element.Type()) && entry.Next(); {
			element.SetIterValue(entry)
			restoreFloats(element)
			v.SetMapIndex(entry.Key(), element)
		}
	default:
		for i := 0; isComposite(v.Type().Elem()) && i < v.Len(); i++ {
			restoreFloats(v.Index(i))
		}
	}
}

// restoreFieldFloats is restoreFloats for a struct. The decoder sets promoted fields directly, whatever the methods of
// their struct are.
func restoreFieldFloats(v reflect.Value) {
	for f, value := range v.Fields() {
		switch inner := reflect.Indirect(value); {
		case f.Anonymous && inner.Kind() == reflect.Struct && tagName(f) == "":
			restoreFieldFloats(inner)
		case f.IsExported(), f.Anonymous && inner.Kind() == reflect.Struct:
			restoreFloats(value)
		}
	}
}

func isComposite(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Interface, reflect.Pointer, reflect.Struct, reflect.Map, reflect.Slice, reflect.Array:
		return true
	default:
		return false
	}
}

// decodesItself reports whether encoding/json leaves a value to its own method, which then chooses the types of its
// numbers.
func decodesItself(v reflect.Value) bool {
	if v.CanAddr() {
		v = v.Addr()
	}
	if v.Kind() != reflect.Pointer || !v.CanInterface() {
		return false
	}
	switch v.Interface().(type) {
	case json.Unmarshaler, encoding.TextUnmarshaler:
		return true
	default:
		return false
	}
}

// exactFloat returns the nearest float64, and whether encoding/json writes that as a number with the same value. So 0.1
// is exact although no float64 equals it, and 2^60 is not, because it would be written as 1152921504606847000.
func exactFloat(number json.Number) (float64, bool) {
	if len(number) > floatTextMax {
		return 0, false
	}
	float, err := number.Float64()
	// Rounding never changes a number by a factor of ten, so equal digits imply equal exponents.
	return float, err == nil &&
		significantDigits(string(number)) == significantDigits(strconv.FormatFloat(float, 'e', -1, 64))
}

// significantDigits returns the digits of a number's mantissa, without the zeros at both ends.
func significantDigits(number string) string {
	if exponent := strings.IndexAny(number, "eE"); exponent >= 0 {
		number = number[:exponent]
	}
	return strings.Trim(strings.Replace(number, ".", "", 1), "-0")
}
