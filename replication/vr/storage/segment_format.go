package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/viewline/viewline/replication/vr/core"
)

// A segment is one file of a LogWAL log. It has a header followed by batches. Each batch starts on a sector boundary,
// so that a torn write cannot damage acknowledged data.
const (
	segmentPrefix      = "segment-"
	segmentMagic       = "viewlog\x00"
	segmentHeaderBytes = 40
	batchHeaderBytes   = 36
	sectorBytes        = 512
	// frameBytesMax is the size above which a batch is divided into frames; an entry is never divided.
	frameBytesMax = 64 << 20
)

var (
	errWrongSalt = errors.New("the batch's salt does not match the segment")
	errPadding   = errors.New("nonzero padding")
)

// segmentHeader is the first sector of a segment.
type segmentHeader struct {
	id    uint64 // also in the file's name
	salt  uint64 // repeated in every batch; random, so that no payload can imitate a batch
	first core.OpNumber
}

// batchHeader precedes the entries of a batch.
type batchHeader struct {
	salt   uint64
	first  core.OpNumber // the first entry's op-number, or the next op-number if there are no entries
	commit core.OpNumber // the commit-number at the time of writing
	count  uint32
	bytes  uint32 // of the entries
}

func segmentName(id uint64) string { return fmt.Sprintf("%s%020d", segmentPrefix, id) }

func segmentID(name string) (uint64, bool) {
	digits, found := strings.CutPrefix(name, segmentPrefix)
	id, err := strconv.ParseUint(digits, 10, 64)
	return id, found && err == nil && segmentName(id) == name
}

// segmentNames lists the segments of a directory, oldest first.
func segmentNames(directory string) ([]string, error) {
	entries, err := os.ReadDir(directory)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, entry := range entries {
		if _, ok := segmentID(entry.Name()); ok {
			names = append(names, entry.Name())
		}
	}
	return names, nil
}

func segmentPath(directory string, id uint64) string {
	return filepath.Join(directory, segmentName(id))
}

// encodeSegmentHeader fills a sector: magic, version, id, salt, first op, checksum.
func encodeSegmentHeader(h segmentHeader) []byte {
	data := append(make([]byte, 0, sectorBytes), segmentMagic...)
	data = binary.LittleEndian.AppendUint32(data, segmentLogVersion)
	data = binary.LittleEndian.AppendUint64(data, h.id)
	data = binary.LittleEndian.AppendUint64(data, h.salt)
	data = binary.LittleEndian.AppendUint64(data, uint64(h.first))
	return appendSum(data)[:sectorBytes]
}

func decodeSegmentHeader(data []byte) (h segmentHeader, err error) {
	if len(data) < sectorBytes {
		return h, errShort
	}
	if err := verifyRecord(data[:segmentHeaderBytes], segmentHeaderBytes); err != nil {
		return h, err
	}
	if !allZero(data[segmentHeaderBytes:sectorBytes]) {
		return h, errPadding
	}
	if string(data[:len(segmentMagic)]) != segmentMagic {
		return h, errMagic
	}
	if version := binary.LittleEndian.Uint32(data[8:]); version != segmentLogVersion {
		return h, fmt.Errorf("unexpected format %d", version)
	}
	h.id, h.salt = binary.LittleEndian.Uint64(data[12:]), binary.LittleEndian.Uint64(data[20:])
	h.first = core.OpNumber(binary.LittleEndian.Uint64(data[28:]))
	return h, nil
}

// appendBatch appends a batch, padded to whole sectors: its header, a checksum over header and entries, the entries,
// zeros.
func appendBatch(buffer []byte, h batchHeader, entries []core.Entry) []byte {
	start := len(buffer)
	buffer = append(buffer, make([]byte, batchHeaderBytes)...)
	for i := range entries {
		buffer = appendEntry(buffer, &entries[i])
	}
	head := buffer[start : start+batchHeaderBytes]
	body := buffer[start+batchHeaderBytes:]
	binary.LittleEndian.PutUint64(head, h.salt)
	binary.LittleEndian.PutUint64(head[8:], uint64(h.first))
	binary.LittleEndian.PutUint64(head[16:], uint64(h.commit))
	binary.LittleEndian.PutUint32(head[24:], uint32(len(entries)))
	binary.LittleEndian.PutUint32(head[28:], uint32(len(body)))
	sum := crc32.Update(crc32.Checksum(head[:32], castagnoli), castagnoli, body)
	binary.LittleEndian.PutUint32(head[32:], sum)
	return append(buffer, make([]byte, roundUp(len(buffer)-start, sectorBytes)-(len(buffer)-start))...)
}

// decodeBatch decodes the first batch of data and returns its size. The entries share data's memory.
func decodeBatch(data []byte, salt uint64) (h batchHeader, entries []core.Entry, size int, err error) {
	if len(data) < batchHeaderBytes {
		return h, nil, 0, errShort
	}
	h = batchHeader{
		salt: binary.LittleEndian.Uint64(data), first: core.OpNumber(binary.LittleEndian.Uint64(data[8:])),
		commit: core.OpNumber(binary.LittleEndian.Uint64(data[16:])),
		count:  binary.LittleEndian.Uint32(data[24:]), bytes: binary.LittleEndian.Uint32(data[28:]),
	}
	if h.salt != salt {
		return h, nil, 0, errWrongSalt
	}
	end := batchHeaderBytes + int(h.bytes)
	size = roundUp(end, sectorBytes)
	if size > len(data) {
		return h, nil, 0, errShort
	}
	body := data[batchHeaderBytes:end]
	if crc32.Update(crc32.Checksum(data[:32], castagnoli), castagnoli, body) != binary.LittleEndian.Uint32(data[32:]) {
		return h, nil, 0, errChecksum
	}
	if !allZero(data[end:size]) {
		return h, nil, 0, errPadding
	}
	entries = make([]core.Entry, 0, min(h.count, h.bytes/entryHeaderBytes))
	if entries, err = decodeEntries(body, h.first, entries); err == nil && len(entries) != int(h.count) {
		err = fmt.Errorf("got %d entries, want %d", len(entries), h.count)
	}
	return h, entries, size, err
}

// splitFrames splits the entries of a batch into frames. Only a batch larger than any message needs more than one.
func splitFrames(entries []core.Entry) [][]core.Entry {
	var divided [][]core.Entry
	first, size := 0, 0
	for i := range entries {
		more := entryHeaderBytes + len(entries[i].Payload)
		if i > first && size+more > frameBytesMax {
			divided, first, size = append(divided, entries[first:i]), i, 0
		}
		size += more
	}
	return append(divided, entries[first:])
}

// allZero reports whether data has only zeros, as unwritten space does.
func allZero(data []byte) bool { return len(bytes.Trim(data, "\x00")) == 0 }

func roundUp(n, unit int) int { return (n + unit - 1) / unit * unit }

const (
	segmentListBytes = 32 // without the segments
	segmentBytes     = 32
)

// segmentList is the record in replica.db that lists the segments and the valid length of each. Unlisted files, and
// bytes past the end of a closed segment, are not part of the log.
type segmentList struct {
	// base is the operation before the first stored one, with its hash.
	base     core.OpNumber
	baseHash core.Hash
	// next is the id of the next new segment; ids are never reused.
	next uint64
	// open means that the last segment is being appended to. It is durable up to its listed end, and may have more
	// batches. All other segments end exactly as listed.
	open     bool
	segments []segment
}

// segment describes one file. It has at least one entry, because a segment is created only when there is something to
// write.
type segment struct {
	id       uint64
	end      uint64 // the valid length of the file, which is a batch boundary
	last     core.OpNumber
	lastHash core.Hash
}

// extent returns the extent according to the list.
func (l *segmentList) extent() extent {
	e := extent{base: l.base, baseHash: l.baseHash, last: l.base, lastHash: l.baseHash}
	if n := len(l.segments); n > 0 {
		e.last, e.lastHash = l.segments[n-1].last, l.segments[n-1].lastHash
	}
	return e
}

// first returns the first operation of the n-th segment.
func (l *segmentList) first(n int) core.OpNumber {
	if n == 0 {
		return l.base + 1
	}
	return l.segments[n-1].last + 1
}

// truncateBelow returns the list without the segments whose entries are all below keep. The open segment stays.
func (l *segmentList) truncateBelow(keep core.OpNumber) segmentList {
	kept, n := *l, 0
	for n < len(l.segments) && l.segments[n].last < keep && (n+1 < len(l.segments) || !l.open) {
		kept.base, kept.baseHash = l.segments[n].last, l.segments[n].lastHash
		n++
	}
	kept.segments = append([]segment(nil), l.segments[n:]...)
	return kept
}

func encodeSegmentList(l *segmentList) []byte {
	data := make([]byte, 0, segmentListBytes+len(l.segments)*segmentBytes)
	data = binary.LittleEndian.AppendUint64(data, uint64(l.base))
	data = binary.LittleEndian.AppendUint64(data, uint64(l.baseHash))
	data = binary.LittleEndian.AppendUint64(data, l.next)
	open := uint32(0)
	if l.open {
		open = 1
	}
	data = binary.LittleEndian.AppendUint32(data, open)
	for _, s := range l.segments {
		data = binary.LittleEndian.AppendUint64(data, s.id)
		data = binary.LittleEndian.AppendUint64(data, s.end)
		data = binary.LittleEndian.AppendUint64(data, uint64(s.last))
		data = binary.LittleEndian.AppendUint64(data, uint64(s.lastHash))
	}
	return appendSum(data)
}

func decodeSegmentList(data []byte) (l segmentList, err error) {
	if len(data) < segmentListBytes || (len(data)-segmentListBytes)%segmentBytes != 0 {
		return l, errLength
	}
	if err := verifyRecord(data, len(data)); err != nil {
		return l, err
	}
	open := binary.LittleEndian.Uint32(data[24:])
	l = segmentList{
		base: core.OpNumber(binary.LittleEndian.Uint64(data)), baseHash: core.Hash(binary.LittleEndian.Uint64(data[8:])),
		next: binary.LittleEndian.Uint64(data[16:]), open: open == 1,
	}
	for data = data[28 : len(data)-4]; len(data) > 0; data = data[segmentBytes:] {
		l.segments = append(l.segments, segment{
			id: binary.LittleEndian.Uint64(data), end: binary.LittleEndian.Uint64(data[8:]),
			last:     core.OpNumber(binary.LittleEndian.Uint64(data[16:])),
			lastHash: core.Hash(binary.LittleEndian.Uint64(data[24:])),
		})
	}
	if open > 1 {
		return l, errors.New("invalid open flag")
	}
	return l, l.check()
}

// check returns an error for a list that this package would not write.
func (l *segmentList) check() error {
	if l.open && len(l.segments) == 0 {
		return errors.New("the list is open, but has no segments")
	}
	last, id := l.base, uint64(0)
	for n, s := range l.segments {
		switch {
		case n > 0 && s.id <= id || s.id >= l.next:
			return errors.New("the segments are out of order")
		case s.last <= last:
			return errors.New("a segment has no entries")
		case s.end < sectorBytes || s.end%sectorBytes != 0:
			return errors.New("a segment ends within a sector")
		}
		last, id = s.last, s.id
	}
	return nil
}
