// Package codec has the checksum and the decoding errors that the file formats of the logs share.
package codec

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
)

// Castagnoli is the table for CRC-32C; it is never changed.
var Castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Errors of the decoders.
var (
	ErrShort    = errors.New("too short")
	ErrLength   = errors.New("wrong length")
	ErrChecksum = errors.New("checksum does not match")
	ErrMagic    = errors.New("not a viewline file")
)

// Sum returns the checksum of a head and a body.
func Sum(head, body []byte) uint32 {
	return crc32.Update(crc32.Checksum(head, Castagnoli), Castagnoli, body)
}

// AppendSum appends the checksum of data.
func AppendSum(data []byte) []byte {
	return binary.LittleEndian.AppendUint32(data, crc32.Checksum(data, Castagnoli))
}

// Verify verifies a record's length and its trailing checksum.
func Verify(data []byte, length int) error {
	if len(data) != length {
		return ErrLength
	}
	body := data[:length-4]
	if crc32.Checksum(body, Castagnoli) != binary.LittleEndian.Uint32(data[length-4:]) {
		return ErrChecksum
	}
	return nil
}
