package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/viewline/viewline/replication/vr/core"
)

// The format versions that this package reads and writes; see docs/internals/FORMATS.md. Version 1 of replica.db has no
// shutdown marker, and versions before 3 have no membership and no RECONFIGURATION. Version 4 keeps the log in
// segments. Version 5 is version 4 while it depends on a journal. A checkpoint without a membership has version 1.
const (
	boltLogVersionOldest    = 1
	boltLogVersionMarker    = 2
	boltLogVersion          = 3
	segmentLogVersion       = 4
	journaledLogVersion     = 5
	newestVersion           = journaledLogVersion
	fileCheckpointVersion   = 3
	checkpointVersion       = 2
	checkpointVersionOldest = 1
)

const (
	markerBytes      = 12
	entryHeaderBytes = 32
	hardStateBytes   = 28
	extentBytes      = 36
	formatBytes      = 16
	formatMagic      = "viewline"
	// reconfigurationBit is set in the stored view of a RECONFIGURATION.
	reconfigurationBit = 1 << 63
)

// castagnoli is the table for CRC-32C; it is never changed.
var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Errors of the decoders.
var (
	errShort    = errors.New("too short")
	errLength   = errors.New("wrong length")
	errChecksum = errors.New("checksum does not match")
	errMagic    = errors.New("not a viewline file")
)

// extent is the bounds of a log. It is stored separately from the entries, so that a log that has lost its head or tail
// is not mistaken for a shorter, valid log.
type extent struct {
	// base is the operation before the first stored one, with its hash; zero before operation 1.
	base     core.OpNumber
	baseHash core.Hash
	// last is the last stored operation; base if the log is empty.
	last     core.OpNumber
	lastHash core.Hash
}

// alignWith adopts the checkpoint's hash as the base hash, if the log starts right after the checkpoint. The truncated
// entries may have had another hash, because they may have been on an abandoned branch of the log, whereas a checkpoint
// covers only committed operations.
func (e *extent) alignWith(checkpoint core.CheckpointMeta) {
	if e.base == 0 || e.base != checkpoint.Op {
		return
	}
	e.baseHash = checkpoint.Hash
	if e.last == e.base {
		e.lastHash = checkpoint.Hash
	}
}

// extend moves the end of the log past the given entries.
func (e *extent) extend(entries []core.Entry) {
	if len(entries) > 0 {
		e.last, e.lastHash = entries[len(entries)-1].Op, entries[len(entries)-1].Hash
	}
}

// appendEntry appends the encoding of an entry: op, view and kind, hash, length, checksum over all of it, payload.
func appendEntry(buffer []byte, entry *core.Entry) []byte {
	start, view := len(buffer), uint64(entry.View)
	if entry.Kind == core.EntryReconfiguration {
		view |= reconfigurationBit
	}
	buffer = binary.LittleEndian.AppendUint64(buffer, uint64(entry.Op))
	buffer = binary.LittleEndian.AppendUint64(buffer, view)
	buffer = binary.LittleEndian.AppendUint64(buffer, uint64(entry.Hash))
	buffer = binary.LittleEndian.AppendUint32(buffer, uint32(len(entry.Payload)))
	sum := crc32.Update(crc32.Checksum(buffer[start:], castagnoli), castagnoli, entry.Payload)
	buffer = binary.LittleEndian.AppendUint32(buffer, sum)
	return append(buffer, entry.Payload...)
}

// decodeEntry decodes the first entry of data. The payload shares data's memory.
func decodeEntry(data []byte) (core.Entry, []byte, error) {
	if len(data) < entryHeaderBytes {
		return core.Entry{}, nil, errShort
	}
	length := uint64(binary.LittleEndian.Uint32(data[24:]))
	if length > uint64(len(data)-entryHeaderBytes) {
		return core.Entry{}, nil, errShort
	}
	end := entryHeaderBytes + int(length)
	payload := data[entryHeaderBytes:end:end]
	sum := crc32.Update(crc32.Checksum(data[:28], castagnoli), castagnoli, payload)
	if sum != binary.LittleEndian.Uint32(data[28:]) {
		return core.Entry{}, nil, errChecksum
	}
	entry := core.Entry{
		Op:      core.OpNumber(binary.LittleEndian.Uint64(data)),
		View:    core.ViewNumber(binary.LittleEndian.Uint64(data[8:])),
		Hash:    core.Hash(binary.LittleEndian.Uint64(data[16:])),
		Payload: payload,
	}
	if entry.View&reconfigurationBit != 0 {
		entry.View, entry.Kind = entry.View&^reconfigurationBit, core.EntryReconfiguration
	}
	return entry, data[end:], nil
}

// decodeRun decodes all entries in the value of one key, which is the op-number of the first one.
func decodeRun(key, value []byte, entries []core.Entry) ([]core.Entry, error) {
	if len(key) != 8 {
		return entries, fmt.Errorf("key: %w", errLength)
	}
	if len(value) == 0 {
		return entries, errShort
	}
	return decodeEntries(value, core.OpNumber(binary.BigEndian.Uint64(key)), entries)
}

// decodeEntries decodes all entries of data; the first one must be next.
func decodeEntries(data []byte, next core.OpNumber, entries []core.Entry) ([]core.Entry, error) {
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

// runKey returns the key of the run that begins at op. It is big-endian, so that bbolt keeps the runs in order.
func runKey(op core.OpNumber) []byte { return binary.BigEndian.AppendUint64(nil, uint64(op)) }

func encodeHardState(state core.HardState) []byte {
	data := binary.LittleEndian.AppendUint64(make([]byte, 0, hardStateBytes), uint64(state.View))
	data = binary.LittleEndian.AppendUint64(data, uint64(state.LastNormalView))
	data = binary.LittleEndian.AppendUint64(data, uint64(state.Commit))
	return appendSum(data)
}

func decodeHardState(data []byte) (core.HardState, error) {
	if err := verifyRecord(data, hardStateBytes); err != nil {
		return core.HardState{}, err
	}
	return core.HardState{
		View:           core.ViewNumber(binary.LittleEndian.Uint64(data)),
		LastNormalView: core.ViewNumber(binary.LittleEndian.Uint64(data[8:])),
		Commit:         core.OpNumber(binary.LittleEndian.Uint64(data[16:])),
	}, nil
}

// encodeMembership appends a checksum to the core's encoding.
func encodeMembership(membership core.EncodedMembership) []byte { return appendSum([]byte(membership)) }

func decodeMembership(data []byte) (core.EncodedMembership, error) {
	if len(data) < 4 {
		return "", errShort
	}
	if err := verifyRecord(data, len(data)); err != nil {
		return "", err
	}
	membership := core.EncodedMembership(data[:len(data)-4])
	_, err := membership.Decode()
	return membership, err
}

func encodeExtent(e extent) []byte {
	data := binary.LittleEndian.AppendUint64(make([]byte, 0, extentBytes), uint64(e.base))
	data = binary.LittleEndian.AppendUint64(data, uint64(e.baseHash))
	data = binary.LittleEndian.AppendUint64(data, uint64(e.last))
	data = binary.LittleEndian.AppendUint64(data, uint64(e.lastHash))
	return appendSum(data)
}

func decodeExtent(data []byte) (extent, error) {
	if err := verifyRecord(data, extentBytes); err != nil {
		return extent{}, err
	}
	e := extent{
		base:     core.OpNumber(binary.LittleEndian.Uint64(data)),
		baseHash: core.Hash(binary.LittleEndian.Uint64(data[8:])),
		last:     core.OpNumber(binary.LittleEndian.Uint64(data[16:])),
		lastHash: core.Hash(binary.LittleEndian.Uint64(data[24:])),
	}
	if e.last < e.base {
		return extent{}, errors.New("the log's end precedes its start")
	}
	return e, nil
}

func encodeMarker(m shutdownMarker) []byte {
	data := binary.LittleEndian.AppendUint32(make([]byte, 0, markerBytes), uint32(m.durability))
	return appendSum(binary.LittleEndian.AppendUint32(data, uint32(m.status)))
}

func decodeMarker(data []byte) (shutdownMarker, error) {
	if err := verifyRecord(data, markerBytes); err != nil {
		return shutdownMarker{}, err
	}
	durability, status := binary.LittleEndian.Uint32(data), binary.LittleEndian.Uint32(data[4:])
	if durability >= uint32(durabilityCount) || status >= uint32(statusCount) {
		return shutdownMarker{}, fmt.Errorf("invalid durability %d or status %d", durability, status)
	}
	return shutdownMarker{durability: Durability(durability), status: logStatus(status)}, nil
}

func encodeFormat(version uint32) []byte {
	data := append(make([]byte, 0, formatBytes), formatMagic...)
	return appendSum(binary.LittleEndian.AppendUint32(data, version))
}

// decodeFormat returns the version. This record has the same layout in every version.
func decodeFormat(data []byte) (uint32, error) {
	if err := verifyRecord(data, formatBytes); err != nil {
		return 0, err
	}
	if string(data[:len(formatMagic)]) != formatMagic {
		return 0, errMagic
	}
	return binary.LittleEndian.Uint32(data[len(formatMagic):]), nil
}

func appendSum(data []byte) []byte {
	return binary.LittleEndian.AppendUint32(data, crc32.Checksum(data, castagnoli))
}

// verifyRecord verifies a record's length and its trailing checksum.
func verifyRecord(data []byte, length int) error {
	if len(data) != length {
		return errLength
	}
	body := data[:length-4]
	if crc32.Checksum(body, castagnoli) != binary.LittleEndian.Uint32(data[length-4:]) {
		return errChecksum
	}
	return nil
}
