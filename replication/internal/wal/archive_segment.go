package wal

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"
)

// archiveNameFormat has the op-number and hash of the entry before the segment, and those of its last entry.
const archiveNameFormat = "archive-%020d-%016x-%020d-%016x"

// archivedSegment is a file of the archive.
type archivedSegment struct {
	path       string
	base, last Position
	bytes      int64
	usedAt     time.Time // guarded by archive.mu
	// index is set by the first read. Its last element marks the end of the entries.
	index atomic.Pointer[batchIndex]
}

func newArchivedSegment(directory string, base, last Position, bytes int64) *archivedSegment {
	name := fmt.Sprintf(archiveNameFormat, base.Op, base.Hash, last.Op, last.Hash)
	return &archivedSegment{path: filepath.Join(directory, name), base: base, last: last, bytes: bytes}
}

// listArchive returns the archived segments of a directory, oldest first.
func listArchive(directory string) (segments []*archivedSegment) {
	files, _ := os.ReadDir(directory) // an error makes the archive shorter
	for _, file := range files {
		var base, last Position
		if _, err := fmt.Sscanf(file.Name(), archiveNameFormat, &base.Op, &base.Hash, &last.Op, &last.Hash); err != nil {
			continue
		}
		if info, err := file.Info(); err == nil {
			segments = append(segments, newArchivedSegment(directory, base, last, info.Size()))
		}
	}
	return segments
}

// read returns about readBytes of entries that include op.
func (s *archivedSegment) read(op uint64, owner Owner) ([]Entry, error) {
	if s.index.Load() == nil {
		index, err := s.verify(owner)
		if err != nil {
			return nil, err
		}
		s.index.Store(&index)
	}
	index := *s.index.Load()
	next := slices.IndexFunc(index, func(b indexedBatch) bool { return b.first > op })
	start, end := index[next-1], index[next]
	file, err := os.Open(s.path)
	if err != nil {
		return nil, err
	}
	data := make([]byte, end.at-start.at)
	_, err = file.ReadAt(data, start.at)
	if err = errors.Join(err, file.Close()); err != nil {
		return nil, err
	}
	return decodeRun(s.path, data, start, end.first-1)
}

// verify checks that the file has the entries that its name says, and returns their index.
func (s *archivedSegment) verify(owner Owner) (index batchIndex, err error) {
	data, err := os.ReadFile(s.path)
	if err != nil {
		return nil, err
	}
	hashes := hashChain{owner: owner, file: s.path, previous: s.base.Hash, next: s.base.Op + 1}
	header, err := decodeSegmentHeader(data)
	if err != nil {
		return nil, damagedBatch(&hashes, 0, err)
	}
	batches, end, stopped := scanBatches(data, header.salt, int64(len(data)))
	for i := range batches {
		if _, err := hashes.addBatch(nil, &batches[i], s.last.Op); err != nil {
			return nil, err
		}
		if hashes.next > s.last.Op && hashes.previous == s.last.Hash {
			index.addSegment(header, batches[:i+1])
			return append(index, indexedBatch{at: batches[i].end, first: hashes.next}), nil
		}
	}
	return nil, damagedBatch(&hashes, end, stopped)
}
