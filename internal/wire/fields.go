package wire

import (
	"math"

	"google.golang.org/protobuf/encoding/protowire"
)

// Fields reads the fields of an encoded message one by one, without the generated types. The caller asks for the
// fields in ascending order.
//
// It reads canonical bytes only, which are those that the generated code writes: each field at most once, in ascending
// order, numbers as short as possible, and nothing that is zero or empty. Everything else makes Complete return false,
// and is left to the generated code. So there is one opinion about the meaning of unusual bytes.
type Fields struct {
	rest []byte
	odd  bool
}

// ReadFields returns the fields of an encoded message.
func ReadFields(data []byte) Fields { return Fields{rest: data} }

// Complete reports whether everything was read, and was canonical. Before that, no result may be relied on.
func (f *Fields) Complete() bool { return !f.odd && len(f.rest) == 0 }

// next reports whether the next field is this one, and skips its tag. Field numbers are below 32, so that a tag is one
// byte, or two of which the second is 1.
func (f *Fields) next(field protowire.Number, kind protowire.Type) bool {
	tag := protowire.EncodeTag(field, kind)
	size := 1 + int(tag>>7)
	if len(f.rest) < size || f.rest[0] != byte(tag) || size == 2 && f.rest[1] != 1 {
		return false
	}
	f.rest = f.rest[size:]
	return true
}

// peek returns the number of the next field if that is below 32, or 0 at the end. For a larger one it returns any number,
// for which there is no value then.
func (f *Fields) peek() protowire.Number {
	if len(f.rest) == 0 {
		return 0
	}
	return protowire.Number(f.rest[0] >> 3)
}

// varint reads a number or a length. The last byte of a canonical one is zero only if the value is.
func (f *Fields) varint() uint64 {
	if len(f.rest) > 0 && f.rest[0] > 0 && f.rest[0] < 0x80 { // most have one byte
		value := f.rest[0]
		f.rest = f.rest[1:]
		return uint64(value)
	}
	value, n := protowire.ConsumeVarint(f.rest)
	if n <= 0 || f.rest[n-1] == 0 {
		f.odd, f.rest = true, nil
		return 0
	}
	f.rest = f.rest[n:]
	return value
}

// Number returns the value of a number, or 0 if there is none.
func (f *Fields) Number(field protowire.Number) uint64 {
	if !f.next(field, protowire.VarintType) {
		return 0
	}
	return f.varint()
}

// fixed64 returns the value of a number with an explicit presence and 8 bytes, and whether there is one.
func (f *Fields) fixed64(field protowire.Number) (value uint64, present bool) {
	if !f.next(field, protowire.Fixed64Type) {
		return 0, false
	}
	value, n := protowire.ConsumeFixed64(f.rest)
	if n < 0 {
		f.odd, f.rest = true, nil
		return 0, false
	}
	f.rest = f.rest[n:]
	return value, true
}

// Number32 is Number for fields with 32 bits.
func (f *Fields) Number32(field protowire.Number) uint32 {
	value := f.Number(field)
	if value > math.MaxUint32 {
		f.odd = true
	}
	return uint32(value)
}

// Bytes returns the value of bytes or the encoding of a message, or nil if there is none. It shares the memory of the
// data.
func (f *Fields) Bytes(field protowire.Number) []byte {
	if !f.next(field, protowire.BytesType) {
		return nil
	}
	size := f.varint()
	if size > uint64(len(f.rest)) {
		f.odd, f.rest = true, nil
		return nil
	}
	value := f.rest[:size:size]
	f.rest = f.rest[size:]
	return value
}

// boolean returns the value of a bool, or false if there is none.
func (f *Fields) boolean(field protowire.Number) bool {
	value := f.Number(field)
	if value > 1 {
		f.odd = true
	}
	return value == 1
}

// each returns the values of a repeated field of bytes or messages.
func (f *Fields) each(field protowire.Number) [][]byte {
	values := make([][]byte, f.count(field))
	for i := range values {
		values[i] = f.Bytes(field)
	}
	return values
}

// count returns how often a repeated field of bytes or messages comes next.
func (f *Fields) count(field protowire.Number) int {
	ahead, count := *f, 0
	for ahead.Bytes(field) != nil {
		count++
	}
	return count
}
