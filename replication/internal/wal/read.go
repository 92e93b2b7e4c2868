package wal

import (
	"cmp"
	"errors"
	"io"
	"os"
	"slices"
)

// readBytes is about how much of a segment Read reads at once.
const readBytes = 256 << 10

// batchIndex locates the first batch of each segment, and then one batch per readBytes. It is in log order.
type batchIndex []indexedBatch

type indexedBatch struct {
	segment, salt uint64
	at            int64
	first         uint64
}

// add notes a batch that follows all indexed ones.
func (x *batchIndex) add(batch indexedBatch) {
	if n := len(*x); n == 0 || (*x)[n-1].segment != batch.segment || batch.at >= (*x)[n-1].at+readBytes {
		*x = append(*x, batch)
	}
}

func (x *batchIndex) addSegment(header segmentHeader, batches []batchAt) {
	for i := range batches {
		x.add(indexedBatch{segment: header.id, salt: header.salt, at: batches[i].at, first: batches[i].header.first})
	}
}

// prune forgets the batches that a list does not cover.
func (x *batchIndex) prune(list *segmentList) {
	*x = slices.DeleteFunc(*x, func(batch indexedBatch) bool { return batch.at >= int64(list.find(batch.segment).end) })
}

// find returns the segment with an id, or the zero value.
func (l *segmentList) find(id uint64) segment {
	n, found := slices.BinarySearchFunc(l.segments, id, func(s segment, id uint64) int { return cmp.Compare(s.id, id) })
	if !found {
		return segment{}
	}
	return l.segments[n]
}

// Read returns consecutive entries that include op, or none if the log does not have op. It verifies their checksums.
func (l *Log) Read(op uint64) ([]Entry, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.durable {
		return nil, ErrNotLoaded
	}
	if op <= l.bounds.Base || op > l.bounds.Last {
		return nil, nil
	}
	next, _ := slices.BinarySearchFunc(l.index, op+1, func(b indexedBatch, first uint64) int {
		return cmp.Compare(b.first, first)
	})
	start := l.index[next-1]
	s := l.list.find(start.segment)
	if l.isTail(s.id) {
		s.end, s.last = uint64(l.end), l.bounds.Last
	}
	if next < len(l.index) && l.index[next].segment == s.id {
		s.end, s.last = uint64(l.index[next].at), l.index[next].first-1
	}
	path := SegmentPath(l.options.Directory, s.id)
	data, err := l.readRange(s.id, start.at, int64(s.end))
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil, missing(path, op, err)
	case errors.Is(err, io.EOF):
		return nil, damaged(path, op, "the file is too short")
	case err != nil:
		return nil, err
	}
	return decodeRun(path, data, start, s.last)
}

// decodeRun decodes the entries up to last from data, which begins with the batch start.
func decodeRun(path string, data []byte, start indexedBatch, last uint64) ([]Entry, error) {
	entries := make([]Entry, 0, last+1-start.first)
	for at, want := 0, start.first; want <= last; {
		header, batch, size, err := decodeBatch(data[at:], start.salt)
		if err != nil || header.first != want {
			return nil, damagedBatch(&hashChain{file: path, next: want}, start.at+int64(at), err)
		}
		entries, at, want = append(entries, batch...), at+size, want+uint64(len(batch))
	}
	return entries[:last+1-start.first], nil // the rest of the last batch was truncated
}

// readRange reads a part of a segment, including what only the journal has so far.
func (l *Log) readRange(id uint64, from, to int64) ([]byte, error) {
	data := make([]byte, to-from)
	inFile := data
	if pendingAt := l.end - int64(len(l.journal.pending)); l.isTail(id) && to > pendingAt {
		inFile = data[:max(pendingAt-from, 0)]
		copy(data[len(inFile):], l.journal.pending[max(from-pendingAt, 0):])
	}
	file, err := os.Open(SegmentPath(l.options.Directory, id))
	if err != nil {
		return nil, err
	}
	_, err = file.ReadAt(inFile, from)
	return data, errors.Join(err, file.Close())
}
