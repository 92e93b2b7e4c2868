package keys

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/big"
	"strings"
	"unicode/utf8"
)

// Unpack decodes a key. Packing the result yields the same key. An integer is returned as an int64 if it fits,
// otherwise as a uint64 if it fits, and otherwise as a *big.Int.
func Unpack(key string) (Tuple, error) {
	if err := checkLength(len(key)); err != nil {
		return nil, err
	}
	u := unpacker{key: key}
	tuple, err := u.tuple(0)
	if err != nil {
		return nil, fmt.Errorf("%w, in the element at byte %d of the key", err, u.elementStart)
	}
	return tuple, nil
}

// unpacker reads a key from left to right.
type unpacker struct {
	key          string
	at           int // the next byte
	elementStart int // the first byte of the last element
}

func (u *unpacker) tuple(depth int) (Tuple, error) {
	elements := Tuple{}
	for u.at < len(u.key) {
		if depth > 0 && u.key[u.at] == end && !u.escaped(u.at) {
			u.at++
			return elements, nil
		}
		element, err := u.element(depth)
		if err != nil {
			return nil, err
		}
		elements = append(elements, element)
	}
	if depth > 0 {
		return nil, ErrTruncated
	}
	return elements, nil
}

// escaped reports whether the zero byte at this index is escaped, and so does not end its element.
func (u *unpacker) escaped(zero int) bool { return zero+1 < len(u.key) && u.key[zero+1] == escape }

func (u *unpacker) element(depth int) (any, error) {
	u.elementStart = u.at
	code := u.key[u.at]
	u.at++
	switch code {
	case codeNil:
		if depth > 0 {
			u.at++ // the escape
		}
		return nil, nil
	case codeBytes:
		text, err := u.text()
		return []byte(text), err
	case codeText:
		text, err := u.text()
		if err == nil && !utf8.ValidString(text) {
			err = ErrText
		}
		return text, err
	case codeTuple:
		if depth == DepthMax {
			return nil, ErrDepth
		}
		return u.tuple(depth + 1)
	case codeFalse, codeTrue:
		return code == codeTrue, nil
	case codeUUID:
		id, err := u.take(len(UUID{}))
		if err != nil {
			return nil, err
		}
		return UUID([]byte(id)), nil
	default:
		return u.number(code)
	}
}

// take consumes the next count bytes.
func (u *unpacker) take(count int) (string, error) {
	if len(u.key)-u.at < count {
		return "", ErrTruncated
	}
	u.at += count
	return u.key[u.at-count : u.at], nil
}

func (u *unpacker) text() (string, error) {
	for zero := u.at; zero < len(u.key); zero++ {
		if u.key[zero] != end {
			continue
		}
		if u.escaped(zero) {
			zero++
			continue
		}
		text, err := u.take(zero - u.at)
		u.at++
		return strings.ReplaceAll(text, "\x00\xff", "\x00"), err
	}
	return "", ErrTruncated
}

func (u *unpacker) number(code byte) (any, error) {
	switch {
	case code >= codeBigNegative && code <= codeBigPositive:
		return u.integer(code)
	case code == codeFloat32:
		bits, err := u.take(4)
		if err != nil {
			return nil, err
		}
		return math.Float32frombits(unflip32(binary.BigEndian.Uint32([]byte(bits)))), nil
	case code == codeFloat64:
		bits, err := u.take(8)
		if err != nil {
			return nil, err
		}
		return math.Float64frombits(unflip64(binary.BigEndian.Uint64([]byte(bits)))), nil
	default:
		return nil, fmt.Errorf("%w: 0x%02x", ErrType, code)
	}
}

func (u *unpacker) integer(code byte) (any, error) {
	negative, inverted := code < codeZero, byte(0)
	length := int(code) - codeZero
	if negative {
		length, inverted = -length, 0xff
	}
	minLength := length // the shortest length that this type code may encode
	if code == codeBigNegative || code == codeBigPositive {
		long, err := u.take(1)
		if err != nil {
			return nil, err
		}
		length, minLength = int(long[0]^inverted), shortBytes+1
	}
	text, err := u.take(length)
	if err != nil {
		return nil, err
	}
	digits := []byte(text)
	for i := range digits {
		digits[i] ^= inverted
	}
	if length < minLength || length > 0 && digits[0] == 0 {
		return nil, ErrOverlong
	}
	return integerOf(negative, digits), nil
}

func integerOf(negative bool, digits []byte) any {
	number := new(big.Int).SetBytes(digits)
	if negative {
		number.Neg(number)
	}
	switch {
	case number.IsInt64():
		return number.Int64()
	case number.IsUint64():
		return number.Uint64()
	default:
		return number
	}
}

// unflip32 undoes flip32.
func unflip32(bits uint32) uint32 {
	if bits>>31 == 0 {
		return ^bits
	}
	return bits ^ 1<<31
}

// unflip64 undoes flip64.
func unflip64(bits uint64) uint64 {
	if bits>>63 == 0 {
		return ^bits
	}
	return bits ^ 1<<63
}
