package raft

import (
	"encoding/binary"
	"fmt"
	"slices"

	hraft "github.com/hashicorp/raft"

	"github.com/viewline/viewline/replication/internal/codec"
	"github.com/viewline/viewline/replication/internal/wal"
)

// keySegments is the record of raft.db that describes a wal: first index, journal id, list of segments, checksum.
const keySegments = "Segments"

func encodeSegmentsRecord(first uint64, m wal.Metadata) []byte {
	data := binary.LittleEndian.AppendUint64(nil, first)
	data = binary.LittleEndian.AppendUint64(data, m.Journal)
	return codec.AppendSum(append(data, m.List...))
}

func decodeSegmentsRecord(data []byte) (first uint64, m wal.Metadata, err error) {
	if len(data) < 16+checksumBytes {
		return 0, m, codec.ErrShort
	}
	m = wal.Metadata{Journal: binary.LittleEndian.Uint64(data[8:]), List: data[16 : len(data)-checksumBytes]}
	return binary.LittleEndian.Uint64(data), m, codec.Verify(data, len(data))
}

// walEncoder converts entries for a wal.Log, and reuses its memory. A payload has the type, the length of the
// extensions, the extensions and the data. The hash is the term, which with the index identifies a Raft log.
type walEncoder struct {
	entries  []wal.Entry
	payloads []byte
}

const (
	// walPayloadHeaderBytes is the size of the type and the length.
	walPayloadHeaderBytes = 5
	// walBufferBytesMax is the largest buffer that is kept for the next batch.
	walBufferBytesMax = 1 << 20
)

// encode returns entries that are valid until reset.
func (e *walEncoder) encode(logs []*hraft.Log) []wal.Entry {
	size := 0
	for _, log := range logs {
		size += walPayloadHeaderBytes + len(log.Extensions) + len(log.Data)
	}
	data := slices.Grow(e.payloads, size)
	for _, log := range logs {
		start := len(data)
		data = binary.LittleEndian.AppendUint32(append(data, byte(log.Type)), uint32(len(log.Extensions)))
		data = append(append(data, log.Extensions...), log.Data...)
		e.entries = append(e.entries, wal.Entry{Op: log.Index, View: log.Term, Hash: log.Term, Payload: data[start:]})
	}
	e.payloads = data
	return e.entries
}

func (e *walEncoder) reset() {
	clear(e.entries)
	if e.entries, e.payloads = e.entries[:0], e.payloads[:0]; cap(e.payloads) > walBufferBytesMax {
		*e = walEncoder{}
	}
}

// decodeWALEntry copies the payload, so that a state machine that keeps an operation does not keep its neighbors.
func decodeWALEntry(entry wal.Entry, log *hraft.Log) error {
	payload, end := slices.Clone(entry.Payload), uint64(walPayloadHeaderBytes)
	if len(payload) >= walPayloadHeaderBytes {
		end += uint64(binary.LittleEndian.Uint32(payload[1:]))
	}
	if end > uint64(len(payload)) {
		return fmt.Errorf("%w: log entry %d is too short", ErrDamaged, entry.Op)
	}
	*log = hraft.Log{
		Index: entry.Op, Term: entry.View, Type: hraft.LogType(payload[0]),
		Extensions: payload[walPayloadHeaderBytes:end:end], Data: payload[end:],
	}
	return nil
}
