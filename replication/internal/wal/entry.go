package wal

import (
	"encoding/binary"
	"fmt"

	"github.com/viewline/viewline/replication/internal/codec"
)

// EntryHeaderBytes is the size of an encoded entry without its payload.
const EntryHeaderBytes = 32

// Entry is one operation of a log.
type Entry struct {
	Op uint64
	// View is not interpreted.
	View uint64
	// Hash identifies the log up to this entry; see Owner.Follows.
	Hash    uint64
	Payload []byte
}

// Position identifies an entry.
type Position struct{ Op, Hash uint64 }

// Extent is the bounds of a log.
type Extent struct {
	// Base is the operation before the first stored one.
	Base, BaseHash uint64
	// Last is the last stored operation; Base if the log is empty.
	Last, LastHash uint64
}

// extend moves the end of the log past the given entries.
func (e *Extent) extend(entries []Entry) {
	if len(entries) > 0 {
		e.Last, e.LastHash = entries[len(entries)-1].Op, entries[len(entries)-1].Hash
	}
}

// AppendEntry appends the encoding of an entry: op, view, hash, length, checksum over all of it, payload.
func AppendEntry(buffer []byte, entry *Entry) []byte {
	start := len(buffer)
	buffer = binary.LittleEndian.AppendUint64(buffer, entry.Op)
	buffer = binary.LittleEndian.AppendUint64(buffer, entry.View)
	buffer = binary.LittleEndian.AppendUint64(buffer, entry.Hash)
	buffer = binary.LittleEndian.AppendUint32(buffer, uint32(len(entry.Payload)))
	sum := codec.Sum(buffer[start:], entry.Payload)
	buffer = binary.LittleEndian.AppendUint32(buffer, sum)
	return append(buffer, entry.Payload...)
}

// decodeEntry decodes the first entry of data. The payload shares data's memory.
func decodeEntry(data []byte) (Entry, []byte, error) {
	if len(data) < EntryHeaderBytes {
		return Entry{}, nil, codec.ErrShort
	}
	length := uint64(binary.LittleEndian.Uint32(data[24:]))
	if length > uint64(len(data)-EntryHeaderBytes) {
		return Entry{}, nil, codec.ErrShort
	}
	end := EntryHeaderBytes + int(length)
	payload := data[EntryHeaderBytes:end:end]
	sum := codec.Sum(data[:28], payload)
	if sum != binary.LittleEndian.Uint32(data[28:]) {
		return Entry{}, nil, codec.ErrChecksum
	}
	entry := Entry{
		Op:      binary.LittleEndian.Uint64(data),
		View:    binary.LittleEndian.Uint64(data[8:]),
		Hash:    binary.LittleEndian.Uint64(data[16:]),
		Payload: payload,
	}
	return entry, data[end:], nil
}

// DecodeEntries decodes all entries of data; the first one must be next.
func DecodeEntries(data []byte, next uint64, entries []Entry) ([]Entry, error) {
	for len(data) > 0 {
		entry, rest, err := decodeEntry(data)
		if err != nil {
			return entries, err
		}
		if entry.Op != next {
			return entries, fmt.Errorf("got operation %d, want %d", entry.Op, next)
		}
		entries, data = append(entries, entry), rest
		next++
	}
	return entries, nil
}
