package storage

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"strings"
)

// A journal file has a header sector, followed by a ring of records. Each record starts on a sector boundary and is
// verified on its own, so a reader needs neither the position of the writer nor the records of other logs.
const (
	journalPrefix     = "journal-"
	journalMagic      = "viewjnl\x00"
	journalRefBytes   = 12
	recordHeaderBytes = 24
)

// journalRecord is a copy of one batch of a segment, without its padding.
type journalRecord struct {
	salt  uint64 // of the segment
	at    int64  // the batch's position in the segment
	batch []byte
}

func journalName(id uint64) string { return fmt.Sprintf("%s%020d", journalPrefix, id) }

func isJournalName(name string) bool {
	digits, found := strings.CutPrefix(name, journalPrefix)
	_, valid := segmentID(segmentPrefix + digits)
	return found && valid
}

// encodeJournalHeader fills a sector: magic, version, id, file size, checksum.
func encodeJournalHeader(id uint64, size int64) []byte {
	data := append(make([]byte, 0, sectorBytes), journalMagic...)
	data = binary.LittleEndian.AppendUint32(data, journaledLogVersion)
	data = binary.LittleEndian.AppendUint64(data, id)
	data = binary.LittleEndian.AppendUint64(data, uint64(size))
	return appendSum(data)[:sectorBytes]
}

// encodeJournalRef encodes the record of replica.db that names the journal.
func encodeJournalRef(id uint64) []byte { return appendSum(binary.LittleEndian.AppendUint64(nil, id)) }

func decodeJournalRef(data []byte) (uint64, error) {
	if err := verifyRecord(data, journalRefBytes); err != nil {
		return 0, err
	}
	return binary.LittleEndian.Uint64(data), nil
}

// size returns the length of the encoded record.
func (r journalRecord) size() int { return roundUp(recordHeaderBytes+len(r.batch), sectorBytes) }

// appendJournalRecord appends a record, padded to whole sectors: salt, position, length, checksum, batch, zeros.
func appendJournalRecord(buffer []byte, r journalRecord) []byte {
	start := len(buffer)
	buffer = binary.LittleEndian.AppendUint64(buffer, r.salt)
	buffer = binary.LittleEndian.AppendUint64(buffer, uint64(r.at))
	buffer = binary.LittleEndian.AppendUint32(buffer, uint32(len(r.batch)))
	buffer = binary.LittleEndian.AppendUint32(buffer, crc32.Update(crc32.Checksum(buffer[start:], castagnoli), castagnoli, r.batch))
	buffer = append(buffer, r.batch...)
	return append(buffer, zeroBytes(int64(start+r.size()-len(buffer)))...)
}

// decodeJournalRecords returns the intact records of one segment, in file order. They share data's memory.
func decodeJournalRecords(data []byte, salt uint64) (records []journalRecord) {
	for at := sectorBytes; at+recordHeaderBytes <= len(data); at += sectorBytes {
		head, rest := data[at:at+recordHeaderBytes], data[at+recordHeaderBytes:]
		length := int64(binary.LittleEndian.Uint32(head[16:]))
		if binary.LittleEndian.Uint64(head) != salt || length > int64(len(rest)) {
			continue
		}
		if crc32.Update(crc32.Checksum(head[:20], castagnoli), castagnoli, rest[:length]) == binary.LittleEndian.Uint32(head[20:]) {
			records = append(records, journalRecord{salt: salt, at: int64(binary.LittleEndian.Uint64(head[8:])), batch: rest[:length]})
		}
	}
	return records
}
