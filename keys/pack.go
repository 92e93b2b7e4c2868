package keys

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"math/big"
	"reflect"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/viewline/viewline/txn"
)

// Pack encodes a tuple as a key. The empty tuple encodes as "", which is not a valid key.
func Pack(elements ...any) (string, error) { return Append("", elements...) }

// Append extends a packed tuple with more elements.
func Append(key string, elements ...any) (string, error) {
	if err := checkLength(len(key)); err != nil {
		return "", err
	}
	packed, err := appendTuple([]byte(key), elements, 0)
	if err != nil {
		return "", err
	}
	return string(packed), nil
}

// Range returns the half-open interval [from, to) of the keys of all longer tuples that start with these elements. The
// key of the elements themselves is not included.
func Range(elements ...any) (from, to string, err error) {
	key, err := Pack(elements...)
	if err == nil {
		err = checkLength(len(key) + 1)
	}
	if err != nil {
		return "", "", err
	}
	return key + "\x00", key + "\xff", nil
}

// Prefix returns the keys of all tuples that begin with these elements, including the key of the elements themselves. The result is a
// clerk.Range, for scans and watches. Unlike clerk.Prefix of the packed key, it matches whole elements: the range of ("a") does not
// include ("a\x00").
func Prefix(elements ...any) (txn.Range, error) {
	key, err := Pack(elements...)
	if err != nil {
		return txn.Range{}, err
	}
	return txn.Range{From: key, To: key + "\xff"}, nil
}

// appendTuple stops as soon as the key is too long, which bounds the work for a cyclic tuple.
func appendTuple(key []byte, elements Tuple, depth int) (_ []byte, err error) {
	for _, element := range elements {
		if key, err = appendElement(key, element, depth); err != nil {
			return nil, err
		}
		if err = checkLength(len(key)); err != nil {
			return nil, err
		}
	}
	return key, nil
}

func appendElement(key []byte, element any, depth int) ([]byte, error) {
	switch element := element.(type) {
	case nil:
		if depth > 0 { // in a nested tuple, a lone zero byte is the terminator
			return append(key, codeNil, escape), nil
		}
		return append(key, codeNil), nil
	case []byte:
		return appendText(key, codeBytes, string(element)), nil
	case string:
		if !utf8.ValidString(element) {
			return nil, fmt.Errorf("%w: %.100q", ErrText, element)
		}
		return appendText(key, codeText, element), nil
	case Tuple:
		if depth == DepthMax {
			return nil, ErrDepth
		}
		key, err := appendTuple(append(key, codeTuple), element, depth+1)
		return append(key, end), err
	case bool:
		if element {
			return append(key, codeTrue), nil
		}
		return append(key, codeFalse), nil
	case float32: // not by reflection, which would convert it and could change the bits of a NaN
		return binary.BigEndian.AppendUint32(append(key, codeFloat32), flip32(math.Float32bits(element))), nil
	case UUID:
		return append(append(key, codeUUID), element[:]...), nil
	case time.Time:
		nanos := new(big.Int).Mul(big.NewInt(element.Unix()), big.NewInt(int64(time.Second))) // UnixNano overflows after 2262
		return appendLarge(key, nanos.Add(nanos, big.NewInt(int64(element.Nanosecond()))))
	case *big.Int:
		if element == nil {
			return nil, fmt.Errorf("%w: a nil %T", ErrType, element)
		}
		return appendLarge(key, element)
	default:
		return appendByKind(key, reflect.ValueOf(element), depth)
	}
}

func appendText(key []byte, code byte, text string) []byte {
	return append(append(append(key, code), strings.ReplaceAll(text, "\x00", "\x00\xff")...), end)
}

// appendByKind appends numbers, byte arrays, and values of named types, which have the key of their underlying type.
func appendByKind(key []byte, value reflect.Value, depth int) ([]byte, error) {
	switch kind := value.Kind(); {
	case value.CanInt():
		return appendSigned(key, value.Int()), nil
	case value.CanUint() && kind != reflect.Uintptr:
		return appendInteger(key, false, value.Uint()), nil
	case kind == reflect.Float64:
		return binary.BigEndian.AppendUint64(append(key, codeFloat64), flip64(math.Float64bits(value.Float()))), nil
	case kind == reflect.Float32:
		return appendElement(key, float32(value.Float()), depth)
	case kind == reflect.String:
		return appendElement(key, value.String(), depth)
	case kind == reflect.Bool:
		return appendElement(key, value.Bool(), depth)
	case (kind == reflect.Slice || kind == reflect.Array) && value.Type().Elem() == reflect.TypeFor[byte]():
		data := make([]byte, value.Len())
		reflect.Copy(reflect.ValueOf(data), value)
		if kind == reflect.Array && len(data) == len(UUID{}) {
			return appendElement(key, UUID(data), depth)
		}
		return appendElement(key, data, depth)
	default:
		return nil, fmt.Errorf("%w: %v", ErrType, value.Type())
	}
}

func appendSigned(key []byte, number int64) []byte {
	if number < 0 {
		return appendInteger(key, true, -uint64(number))
	}
	return appendInteger(key, false, uint64(number))
}

func appendInteger(key []byte, negative bool, absolute uint64) []byte {
	digits := binary.BigEndian.AppendUint64(make([]byte, 0, shortBytes), absolute)
	return appendDigits(key, negative, bytes.TrimLeft(digits, "\x00"))
}

func appendLarge(key []byte, number *big.Int) ([]byte, error) {
	digits := number.Bytes()
	if len(digits) > math.MaxUint8 {
		return nil, &txn.LimitError{Name: "integer of a key in bytes", Limit: math.MaxUint8, Actual: uint64(len(digits))}
	}
	return appendDigits(key, number.Sign() < 0, digits), nil
}

// appendDigits appends the length of an integer and its absolute value. If it is negative all bits are inverted, so
// that -2 comes before -1.
func appendDigits(key []byte, negative bool, digits []byte) []byte {
	length, inverted := byte(len(digits)), byte(0)
	if negative {
		inverted = 0xff
	}
	switch {
	case len(digits) > shortBytes && negative:
		key = append(key, codeBigNegative, length^inverted)
	case len(digits) > shortBytes:
		key = append(key, codeBigPositive, length)
	case negative:
		key = append(key, codeZero-length)
	default:
		key = append(key, codeZero+length)
	}
	for _, digit := range digits {
		key = append(key, digit^inverted)
	}
	return key
}

// flip32 makes the bits of a float sort like its value: it inverts all bits of a negative number, and only the sign bit
// of other numbers.
func flip32(bits uint32) uint32 {
	if bits>>31 == 1 {
		return ^bits
	}
	return bits ^ 1<<31
}

// flip64 is flip32 for 64 bits.
func flip64(bits uint64) uint64 {
	if bits>>63 == 1 {
		return ^bits
	}
	return bits ^ 1<<63
}
