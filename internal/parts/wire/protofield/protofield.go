// Package protofield appends protobuf fields to a byte slice, for the encoders that bypass the generated code on hot
// paths.
//
// The output is canonical, that is, identical to that of the generated code, if the caller appends the fields in
// ascending order. As in proto3, zero numbers and empty strings are omitted.
package protofield

import "google.golang.org/protobuf/encoding/protowire"

// AppendVarint appends a varint field, unless its value is zero.
func AppendVarint(data []byte, field protowire.Number, value uint64) []byte {
	if value == 0 {
		return data
	}
	return protowire.AppendVarint(protowire.AppendTag(data, field, protowire.VarintType), value)
}

// SizeVarint returns the number of bytes that AppendVarint appends.
func SizeVarint(field protowire.Number, value uint64) int {
	if value == 0 {
		return 0
	}
	return protowire.SizeTag(field) + protowire.SizeVarint(value)
}

// AppendFixed64 appends a fixed64 field, unless its value is zero.
func AppendFixed64(data []byte, field protowire.Number, value uint64) []byte {
	if value == 0 {
		return data
	}
	return protowire.AppendFixed64(protowire.AppendTag(data, field, protowire.Fixed64Type), value)
}

// SizeFixed64 returns the number of bytes that AppendFixed64 appends.
func SizeFixed64(field protowire.Number, value uint64) int {
	if value == 0 {
		return 0
	}
	return protowire.SizeTag(field) + protowire.SizeFixed64()
}

// AppendBytes appends a bytes or string field, unless its value is empty.
func AppendBytes[T ~string | ~[]byte](data []byte, field protowire.Number, value T) []byte {
	if len(value) == 0 {
		return data
	}
	return append(AppendHeader(data, field, len(value)), value...)
}

// SizeBytes returns the number of bytes that AppendBytes appends for a value of the given length.
func SizeBytes(field protowire.Number, length int) int {
	if length == 0 {
		return 0
	}
	return SizeMessage(field, length)
}

// AppendHeader appends the tag and the length of a length-delimited field. The caller appends the content.
func AppendHeader(data []byte, field protowire.Number, length int) []byte {
	return protowire.AppendVarint(protowire.AppendTag(data, field, protowire.BytesType), uint64(length))
}

// SizeMessage returns the size of a length-delimited field, including its header.
func SizeMessage(field protowire.Number, length int) int {
	return protowire.SizeTag(field) + protowire.SizeBytes(length)
}

// BeginMessage is AppendHeader for content whose length is not known yet. The caller appends the content and then
// passes start to EndLength.
func BeginMessage(data []byte, field protowire.Number) (extended []byte, start int) {
	return BeginLength(protowire.AppendTag(data, field, protowire.BytesType))
}

// BeginLength reserves one byte for a length prefix, and returns the offset of the content.
func BeginLength(data []byte) (extended []byte, start int) {
	data = append(data, 0)
	return data, len(data)
}

// EndLength writes the length prefix of data[start:]. It moves the content if the prefix needs more than one byte.
func EndLength(data []byte, start int) []byte {
	length := len(data) - start
	if more := protowire.SizeVarint(uint64(length)) - 1; more > 0 {
		data = append(data, make([]byte, more)...)
		copy(data[start+more:], data[start:start+length])
	}
	protowire.AppendVarint(data[:start-1], uint64(length))
	return data
}
