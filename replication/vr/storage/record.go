package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/viewline/viewline/replication/internal/codec"
	"github.com/viewline/viewline/replication/internal/wal"
	"github.com/viewline/viewline/replication/vr/core"
)

// The format versions that this package reads and writes; see docs/internals/FORMATS.md. Version 3 of replica.db
// contains the log, and version 4 keeps it in segments. Version 5 is version 4 while it depends on a journal. A
// checkpoint without a membership has version 1.
const (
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
	entryHeaderBytes = wal.EntryHeaderBytes
	journalRefBytes  = 12
	hardStateBytes   = 28
	extentBytes      = 36
	formatBytes      = 16
	formatMagic      = "viewline"
	// reconfigurationBit is set in the stored view of a RECONFIGURATION.
	reconfigurationBit = 1 << 63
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

// toStored converts an entry to the form in which both kinds of log encode it.
func toStored(entry *core.Entry) wal.Entry {
	stored := wal.Entry{Op: uint64(entry.Op), View: uint64(entry.View), Hash: uint64(entry.Hash), Payload: entry.Payload}
	if entry.Kind == core.EntryReconfiguration {
		stored.View |= reconfigurationBit
	}
	return stored
}

func fromStored(stored wal.Entry) core.Entry {
	entry := core.Entry{
		Op: core.OpNumber(stored.Op), View: core.ViewNumber(stored.View &^ reconfigurationBit),
		Hash: core.Hash(stored.Hash), Payload: stored.Payload,
	}
	if stored.View&reconfigurationBit != 0 {
		entry.Kind = core.EntryReconfiguration
	}
	return entry
}

func appendStored(entries []core.Entry, stored []wal.Entry) []core.Entry {
	entries = slices.Grow(entries, len(stored))
	for _, entry := range stored {
		entries = append(entries, fromStored(entry))
	}
	return entries
}

// appendEntry appends the encoding of an entry.
func appendEntry(buffer []byte, entry *core.Entry) []byte {
	stored := toStored(entry)
	return wal.AppendEntry(buffer, &stored)
}

// decodeRun decodes all entries in the value of one key, which is the op-number of the first one.
func decodeRun(key, value []byte, entries []core.Entry) ([]core.Entry, error) {
	if len(key) != 8 {
		return entries, fmt.Errorf("key: %w", codec.ErrLength)
	}
	if len(value) == 0 {
		return entries, codec.ErrShort
	}
	stored, err := wal.DecodeEntries(value, binary.BigEndian.Uint64(key), nil)
	return appendStored(entries, stored), err
}

// runKey returns the key of the run that begins at op. It is big-endian, so that bbolt keeps the runs in order.
func runKey(op core.OpNumber) []byte { return binary.BigEndian.AppendUint64(nil, uint64(op)) }

func encodeHardState(state core.HardState) []byte {
	data := binary.LittleEndian.AppendUint64(make([]byte, 0, hardStateBytes), uint64(state.View))
	data = binary.LittleEndian.AppendUint64(data, uint64(state.LastNormalView))
	data = binary.LittleEndian.AppendUint64(data, uint64(state.Commit))
	return codec.AppendSum(data)
}

func decodeHardState(data []byte) (core.HardState, error) {
	if err := codec.Verify(data, hardStateBytes); err != nil {
		return core.HardState{}, err
	}
	return core.HardState{
		View:           core.ViewNumber(binary.LittleEndian.Uint64(data)),
		LastNormalView: core.ViewNumber(binary.LittleEndian.Uint64(data[8:])),
		Commit:         core.OpNumber(binary.LittleEndian.Uint64(data[16:])),
	}, nil
}

// encodeMembership appends a checksum to the core's encoding.
func encodeMembership(membership core.EncodedMembership) []byte {
	return codec.AppendSum([]byte(membership))
}

func decodeMembership(data []byte) (core.EncodedMembership, error) {
	if len(data) < 4 {
		return "", codec.ErrShort
	}
	if err := codec.Verify(data, len(data)); err != nil {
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
	return codec.AppendSum(data)
}

func decodeExtent(data []byte) (extent, error) {
	if err := codec.Verify(data, extentBytes); err != nil {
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
	return codec.AppendSum(binary.LittleEndian.AppendUint32(data, uint32(m.status)))
}

func decodeMarker(data []byte) (shutdownMarker, error) {
	if err := codec.Verify(data, markerBytes); err != nil {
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
	return codec.AppendSum(binary.LittleEndian.AppendUint32(data, version))
}

// decodeFormat returns the version. This record has the same layout in every version.
func decodeFormat(data []byte) (uint32, error) {
	if err := codec.Verify(data, formatBytes); err != nil {
		return 0, err
	}
	if string(data[:len(formatMagic)]) != formatMagic {
		return 0, codec.ErrMagic
	}
	return binary.LittleEndian.Uint32(data[len(formatMagic):]), nil
}

// encodeJournalRef encodes the record of replica.db that names the journal.
func encodeJournalRef(id uint64) []byte {
	return codec.AppendSum(binary.LittleEndian.AppendUint64(nil, id))
}

func decodeJournalRef(data []byte) (uint64, error) {
	if err := codec.Verify(data, journalRefBytes); err != nil {
		return 0, err
	}
	return binary.LittleEndian.Uint64(data), nil
}
