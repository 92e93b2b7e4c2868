package wal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/viewline/viewline/replication/internal/codec"
)

// A segment is one file of a log. It has a header followed by batches. Each batch starts on a sector boundary,
// so that a torn write cannot damage acknowledged data.
const (
	segmentPrefix  = "segment-"
	segmentMagic   = "viewlog\x00"
	segmentVersion = 4
	// The sizes of the headers, and the unit to which they and the batches are padded.
	SegmentHeaderBytes = 40
	BatchHeaderBytes   = 36
	SectorBytes        = 512
	// FrameBytesMax is the size above which a batch is divided into frames; an entry is never divided.
	FrameBytesMax = 64 << 20
)

var (
	errWrongSalt = errors.New("the batch's salt does not match the segment")
	errPadding   = errors.New("nonzero padding")
)

// segmentHeader is the first sector of a segment.
type segmentHeader struct {
	id    uint64 // also in the file's name
	salt  uint64 // repeated in every batch; random, so that no payload can imitate a batch
	first uint64
}

// batchHeader precedes the entries of a batch.
type batchHeader struct {
	salt   uint64
	first  uint64 // the first entry's op-number, or the next op-number if there are no entries
	commit uint64 // the commit-number at the time of writing
	count  uint32
	bytes  uint32 // of the entries
}

// SegmentName returns the file name of a segment.
func SegmentName(id uint64) string { return fmt.Sprintf("%s%020d", segmentPrefix, id) }

// SegmentID is the inverse of SegmentName.
func SegmentID(name string) (uint64, bool) {
	digits, found := strings.CutPrefix(name, segmentPrefix)
	id, err := strconv.ParseUint(digits, 10, 64)
	return id, found && err == nil && SegmentName(id) == name
}

// SegmentNames lists the segments of a directory, oldest first.
func SegmentNames(directory string) ([]string, error) {
	entries, err := os.ReadDir(directory)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, entry := range entries {
		if _, ok := SegmentID(entry.Name()); ok {
			names = append(names, entry.Name())
		}
	}
	return names, nil
}

// SegmentPath returns the path of a segment.
func SegmentPath(directory string, id uint64) string {
	return filepath.Join(directory, SegmentName(id))
}

// encodeSegmentHeader fills a sector: magic, version, id, salt, first op, checksum.
func encodeSegmentHeader(h segmentHeader) []byte {
	data := append(make([]byte, 0, SectorBytes), segmentMagic...)
	data = binary.LittleEndian.AppendUint32(data, segmentVersion)
	data = binary.LittleEndian.AppendUint64(data, h.id)
	data = binary.LittleEndian.AppendUint64(data, h.salt)
	data = binary.LittleEndian.AppendUint64(data, h.first)
	return codec.AppendSum(data)[:SectorBytes]
}

func decodeSegmentHeader(data []byte) (h segmentHeader, err error) {
	if len(data) < SectorBytes {
		return h, codec.ErrShort
	}
	if err := codec.Verify(data[:SegmentHeaderBytes], SegmentHeaderBytes); err != nil {
		return h, err
	}
	if !allZero(data[SegmentHeaderBytes:SectorBytes]) {
		return h, errPadding
	}
	if string(data[:len(segmentMagic)]) != segmentMagic {
		return h, codec.ErrMagic
	}
	if version := binary.LittleEndian.Uint32(data[8:]); version != segmentVersion {
		return h, fmt.Errorf("unexpected format %d", version)
	}
	h.id, h.salt = binary.LittleEndian.Uint64(data[12:]), binary.LittleEndian.Uint64(data[20:])
	h.first = binary.LittleEndian.Uint64(data[28:])
	return h, nil
}

// appendBatch appends a batch, padded to whole sectors: its header, a checksum over header and entries, the entries,
// zeros.
func appendBatch(buffer []byte, h batchHeader, entries []Entry) []byte {
	start := len(buffer)
	buffer = append(buffer, make([]byte, BatchHeaderBytes)...)
	for i := range entries {
		buffer = AppendEntry(buffer, &entries[i])
	}
	head := buffer[start : start+BatchHeaderBytes]
	body := buffer[start+BatchHeaderBytes:]
	binary.LittleEndian.PutUint64(head, h.salt)
	binary.LittleEndian.PutUint64(head[8:], h.first)
	binary.LittleEndian.PutUint64(head[16:], h.commit)
	binary.LittleEndian.PutUint32(head[24:], uint32(len(entries)))
	binary.LittleEndian.PutUint32(head[28:], uint32(len(body)))
	sum := codec.Sum(head[:32], body)
	binary.LittleEndian.PutUint32(head[32:], sum)
	return append(buffer, make([]byte, roundUp(len(buffer)-start, SectorBytes)-(len(buffer)-start))...)
}

// decodeBatch decodes the first batch of data and returns its size. The entries share data's memory.
func decodeBatch(data []byte, salt uint64) (h batchHeader, entries []Entry, size int, err error) {
	if len(data) < BatchHeaderBytes {
		return h, nil, 0, codec.ErrShort
	}
	h = batchHeader{
		salt: binary.LittleEndian.Uint64(data), first: binary.LittleEndian.Uint64(data[8:]),
		commit: binary.LittleEndian.Uint64(data[16:]),
		count:  binary.LittleEndian.Uint32(data[24:]), bytes: binary.LittleEndian.Uint32(data[28:]),
	}
	if h.salt != salt {
		return h, nil, 0, errWrongSalt
	}
	end := BatchHeaderBytes + int(h.bytes)
	size = roundUp(end, SectorBytes)
	if size > len(data) {
		return h, nil, 0, codec.ErrShort
	}
	body := data[BatchHeaderBytes:end]
	if codec.Sum(data[:32], body) != binary.LittleEndian.Uint32(data[32:]) {
		return h, nil, 0, codec.ErrChecksum
	}
	if !allZero(data[end:size]) {
		return h, nil, 0, errPadding
	}
	entries = make([]Entry, 0, min(h.count, h.bytes/EntryHeaderBytes))
	if entries, err = DecodeEntries(body, h.first, entries); err == nil && len(entries) != int(h.count) {
		err = fmt.Errorf("got %d entries, want %d", len(entries), h.count)
	}
	return h, entries, size, err
}

// splitFrames splits the entries of a batch into frames. Only a batch larger than any message needs more than one.
func splitFrames(entries []Entry) [][]Entry {
	var divided [][]Entry
	first, size := 0, 0
	for i := range entries {
		more := EntryHeaderBytes + len(entries[i].Payload)
		if i > first && size+more > FrameBytesMax {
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

// segmentList is the record in the database that lists the segments and the valid length of each. Unlisted files, and
// bytes past the end of a closed segment, are not part of the log.
type segmentList struct {
	// base is the operation before the first stored one, with its hash.
	base     uint64
	baseHash uint64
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
	last     uint64
	lastHash uint64
}

// extent returns the extent according to the list.
func (l *segmentList) extent() Extent {
	e := Extent{Base: l.base, BaseHash: l.baseHash, Last: l.base, LastHash: l.baseHash}
	if n := len(l.segments); n > 0 {
		e.Last, e.LastHash = l.segments[n-1].last, l.segments[n-1].lastHash
	}
	return e
}

// first returns the first operation of the n-th segment.
func (l *segmentList) first(n int) uint64 {
	if n == 0 {
		return l.base + 1
	}
	return l.segments[n-1].last + 1
}

// truncateBelow returns the list without the segments whose entries are all below keep. The open segment stays.
func (l *segmentList) truncateBelow(keep uint64) segmentList {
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
	data = binary.LittleEndian.AppendUint64(data, l.base)
	data = binary.LittleEndian.AppendUint64(data, l.baseHash)
	data = binary.LittleEndian.AppendUint64(data, l.next)
	open := uint32(0)
	if l.open {
		open = 1
	}
	data = binary.LittleEndian.AppendUint32(data, open)
	for _, s := range l.segments {
		data = binary.LittleEndian.AppendUint64(data, s.id)
		data = binary.LittleEndian.AppendUint64(data, s.end)
		data = binary.LittleEndian.AppendUint64(data, s.last)
		data = binary.LittleEndian.AppendUint64(data, s.lastHash)
	}
	return codec.AppendSum(data)
}

func decodeSegmentList(data []byte) (l segmentList, err error) {
	if len(data) < segmentListBytes || (len(data)-segmentListBytes)%segmentBytes != 0 {
		return l, codec.ErrLength
	}
	if err := codec.Verify(data, len(data)); err != nil {
		return l, err
	}
	open := binary.LittleEndian.Uint32(data[24:])
	l = segmentList{
		base: binary.LittleEndian.Uint64(data), baseHash: binary.LittleEndian.Uint64(data[8:]),
		next: binary.LittleEndian.Uint64(data[16:]), open: open == 1,
	}
	for data = data[28 : len(data)-4]; len(data) > 0; data = data[segmentBytes:] {
		l.segments = append(l.segments, segment{
			id: binary.LittleEndian.Uint64(data), end: binary.LittleEndian.Uint64(data[8:]),
			last:     binary.LittleEndian.Uint64(data[16:]),
			lastHash: binary.LittleEndian.Uint64(data[24:]),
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
		case s.end < SectorBytes || s.end%SectorBytes != 0:
			return errors.New("a segment ends within a sector")
		}
		last, id = s.last, s.id
	}
	return nil
}
