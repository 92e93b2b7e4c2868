package wire

import (
	"math"

	"google.golang.org/protobuf/encoding/protowire"
)

// Fields decodes a message field by field, without the generated code. The caller must request the fields in ascending
// order.
//
// Fields accepts only canonical input, as the generated code writes it: each field at most once, in ascending order,
// with minimal varints and no zero or empty values. For any other input Complete returns false, and the caller falls
// back to the generated code. So only one decoder defines the meaning of unusual input.
type Fields struct {
	rest         []byte
	nonCanonical bool
}

// ReadFields returns the fields of an encoded message.
func ReadFields(data []byte) Fields { return Fields{rest: data} }

// Complete reports whether all input was consumed and was canonical. Decoded values are valid only if it returns true.
func (f *Fields) Complete() bool { return !f.nonCanonical && len(f.rest) == 0 }

// next consumes the tag of the given field, if it comes next. Field numbers must be below 32, so that a tag is one
// byte, or two bytes of which the second is 1.
func (f *Fields) next(field protowire.Number, kind protowire.Type) bool {
	tag := protowire.EncodeTag(field, kind)
	size := 1 + int(tag>>7)
	if len(f.rest) < size || f.rest[0] != byte(tag) || size == 2 && f.rest[1] != 1 {
		return false
	}
	f.rest = f.rest[size:]
	return true
}

// peek returns the number of the next field, or 0 at the end. For a number above 31 the result is arbitrary, and next
// does not match it.
func (f *Fields) peek() protowire.Number {
	if len(f.rest) == 0 {
		return 0
	}
	return protowire.Number(f.rest[0] >> 3)
}

// varint consumes a nonzero varint. The last byte of a minimal one is never zero.
func (f *Fields) varint() uint64 {
	if len(f.rest) > 0 && f.rest[0] > 0 && f.rest[0] < 0x80 { // fast path for one byte
		value := f.rest[0]
		f.rest = f.rest[1:]
		return uint64(value)
	}
	value, n := protowire.ConsumeVarint(f.rest)
	if n <= 0 || f.rest[n-1] == 0 {
		f.nonCanonical, f.rest = true, nil
		return 0
	}
	f.rest = f.rest[n:]
	return value
}

// Number returns the value of a varint field, or 0 if it is absent.
func (f *Fields) Number(field protowire.Number) uint64 {
	if !f.next(field, protowire.VarintType) {
		return 0
	}
	return f.varint()
}

// fixed64 returns the value of an optional fixed64 field, and whether it is present.
func (f *Fields) fixed64(field protowire.Number) (value uint64, present bool) {
	if !f.next(field, protowire.Fixed64Type) {
		return 0, false
	}
	value, n := protowire.ConsumeFixed64(f.rest)
	if n < 0 {
		f.nonCanonical, f.rest = true, nil
		return 0, false
	}
	f.rest = f.rest[n:]
	return value, true
}

// Number32 is Number for a 32-bit field.
func (f *Fields) Number32(field protowire.Number) uint32 {
	value := f.Number(field)
	if value > math.MaxUint32 {
		f.nonCanonical = true
	}
	return uint32(value)
}

// Bytes returns the content of a length-delimited field, or nil if it is absent. The result aliases the input.
func (f *Fields) Bytes(field protowire.Number) []byte {
	if !f.next(field, protowire.BytesType) {
		return nil
	}
	size := f.varint()
	if size > uint64(len(f.rest)) {
		f.nonCanonical, f.rest = true, nil
		return nil
	}
	value := f.rest[:size:size]
	f.rest = f.rest[size:]
	return value
}

// boolean returns the value of a bool field, or false if it is absent.
func (f *Fields) boolean(field protowire.Number) bool {
	value := f.Number(field)
	if value > 1 {
		f.nonCanonical = true
	}
	return value == 1
}

// each returns the elements of a repeated length-delimited field.
func (f *Fields) each(field protowire.Number) [][]byte {
	values := make([][]byte, f.count(field))
	for i := range values {
		values[i] = f.Bytes(field)
	}
	return values
}

// count returns the number of elements of a repeated length-delimited field, without consuming them.
func (f *Fields) count(field protowire.Number) int {
	ahead, count := *f, 0
	for ahead.Bytes(field) != nil {
		count++
	}
	return count
}
