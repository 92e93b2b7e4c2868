package wal

import (
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/viewline/viewline/replication/internal/codec"
)

// A journal file has a header sector, followed by a ring of records. Each record starts on a sector boundary and is
// verified on its own, so a reader needs neither the position of the writer nor the records of other logs.
const (
	journalPrefix     = "journal-"
	journalMagic      = "viewjnl\x00"
	journalVersion    = 5
	recordHeaderBytes = 24
)

// journalRecord is a copy of one batch of a segment, without its padding.
type journalRecord struct {
	salt  uint64 // of the segment
	at    int64  // the batch's position in the segment
	batch []byte
}

func journalName(id uint64) string { return fmt.Sprintf("%s%020d", journalPrefix, id) }

// IsJournalName reports whether a file is a journal.
func IsJournalName(name string) bool {
	digits, found := strings.CutPrefix(name, journalPrefix)
	_, valid := SegmentID(segmentPrefix + digits)
	return found && valid
}

// encodeJournalHeader fills a sector: magic, version, id, file size, checksum.
func encodeJournalHeader(id uint64, size int64) []byte {
	data := append(make([]byte, 0, SectorBytes), journalMagic...)
	data = binary.LittleEndian.AppendUint32(data, journalVersion)
	data = binary.LittleEndian.AppendUint64(data, id)
	data = binary.LittleEndian.AppendUint64(data, uint64(size))
	return codec.AppendSum(data)[:SectorBytes]
}

// size returns the length of the encoded record.
func (r journalRecord) size() int { return roundUp(recordHeaderBytes+len(r.batch), SectorBytes) }

// appendJournalRecord appends a record, padded to whole sectors: salt, position, length, checksum, batch, zeros.
func appendJournalRecord(buffer []byte, r journalRecord) []byte {
	start := len(buffer)
	buffer = binary.LittleEndian.AppendUint64(buffer, r.salt)
	buffer = binary.LittleEndian.AppendUint64(buffer, uint64(r.at))
	buffer = binary.LittleEndian.AppendUint32(buffer, uint32(len(r.batch)))
	buffer = binary.LittleEndian.AppendUint32(buffer, codec.Sum(buffer[start:], r.batch))
	buffer = append(buffer, r.batch...)
	return append(buffer, zeroBytes(int64(start+r.size()-len(buffer)))...)
}

// decodeJournalRecords returns the intact records of one segment, in file order. They share data's memory.
func decodeJournalRecords(data []byte, salt uint64) (records []journalRecord) {
	for at := SectorBytes; at+recordHeaderBytes <= len(data); at += SectorBytes {
		head, rest := data[at:at+recordHeaderBytes], data[at+recordHeaderBytes:]
		length := int64(binary.LittleEndian.Uint32(head[16:]))
		if binary.LittleEndian.Uint64(head) != salt || length > int64(len(rest)) {
			continue
		}
		if codec.Sum(head[:20], rest[:length]) == binary.LittleEndian.Uint32(head[20:]) {
			position := int64(binary.LittleEndian.Uint64(head[8:]))
			records = append(records, journalRecord{salt: salt, at: position, batch: rest[:length]})
		}
	}
	return records
}
