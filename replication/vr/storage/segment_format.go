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

// A segment is a file of a log of kind LogWAL. It has a header and batches, each of which begins at a new sector, so
// that a torn write cannot damage anything that was acknowledged before.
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
	errNoBatch = errors.New("no batch of this segment")
	errPadding = errors.New("something is written behind its end")
)

// segmentHeader is the first sector of a segment.
type segmentHeader struct {
	id    uint64 // also in the file's name
	salt  uint64 // of every batch in the segment; a random number, so that no payload can imitate a batch
	first core.OpNumber
}

// batchHeader precedes the entries of a batch.
type batchHeader struct {
	salt   uint64
	first  core.OpNumber // of its entries; the next one if it has no entries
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
		if _, is := segmentID(entry.Name()); is {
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
	if err := checkSum(data[:segmentHeaderBytes], segmentHeaderBytes); err != nil {
		return h, err
	}
	if !zero(data[segmentHeaderBytes:sectorBytes]) {
		return h, errPadding
	}
	if string(data[:len(segmentMagic)]) != segmentMagic {
		return h, errMagic
	}
	if version := binary.LittleEndian.Uint32(data[8:]); version != segmentLogVersion {
		return h, fmt.Errorf("of format %d", version)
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
		return h, nil, 0, errNoBatch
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
	if !zero(data[end:size]) {
		return h, nil, 0, errPadding
	}
	entries = make([]core.Entry, 0, min(h.count, h.bytes/entryHeaderBytes))
	if entries, err = decodeEntries(body, h.first, entries); err == nil && len(entries) != int(h.count) {
		err = fmt.Errorf("%d entries where %d belong", len(entries), h.count)
	}
	return h, entries, size, err
}

// frames divides the entries of a batch. Only a batch larger than any message becomes more than one frame.
func frames(entries []core.Entry) [][]core.Entry {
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

// zero reports whether data has only zeros, so nothing was written there.
func zero(data []byte) bool { return len(bytes.Trim(data, "\x00")) == 0 }

func roundUp(n, unit int) int { return (n + unit - 1) / unit * unit }

const (
	segmentListBytes = 32 // without the segments
	segmentBytes     = 32
)

// segmentList is the record of replica.db that lists the files of the log, and how much of each one is valid.
// Everything else is not part of the log: files that are not listed, and the rest of a listed file behind its end.
type segmentList struct {
	// base is the operation before the first stored one, with its hash.
	base     core.OpNumber
	baseHash core.Hash
	// next is the id of the next new segment; ids are never reused.
	next uint64
	// open: the last segment is being appended to. It has at least what the list says, all of which is durable, and
	// possibly more batches. All other segments have exactly what the list says.
	open     bool
	segments []segment
}

// segment describes one file. It has at least one entry, because a segment is created only when there is something to
// write.
type segment struct {
	id       uint64
	end      uint64 // the valid bytes of the file; a batch ends there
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

// truncateBelow returns the list without the segments that have nothing from keep on. The open segment stays.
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
	if err := checkSum(data, len(data)); err != nil {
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
		return l, errors.New("neither open nor closed")
	}
	return l, l.check()
}

// check returns an error for a list that this package would not write.
func (l *segmentList) check() error {
	if l.open && len(l.segments) == 0 {
		return errors.New("no segment is the one that is written to")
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
