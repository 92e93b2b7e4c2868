// Package spool holds bytes in memory, and in a temporary file once they exceed a limit.
package spool

import (
	"bytes"
	"io"
	"os"
)

// Spool is a sequence of bytes that grows at its end. It is not safe for concurrent use.
type Spool struct {
	directory string
	memoryMax int
	memory    []byte
	file      *os.File
	size      int64
}

// New returns an empty Spool whose file will be in a directory, or for "" in the system's default. The caller must call
// Discard.
func New(directory string, memoryMax int) *Spool {
	return &Spool{directory: directory, memoryMax: memoryMax}
}

// SetMemoryMax changes the limit. It has no effect on bytes that are already in the file.
func (s *Spool) SetMemoryMax(bytes int) { s.memoryMax = bytes }

// Size returns the number of bytes.
func (s *Spool) Size() int64 { return s.size }

// Append adds bytes. After an error, the Spool has the same content as before.
func (s *Spool) Append(data []byte) error {
	if s.file == nil && len(s.memory)+len(data) > s.memoryMax {
		if err := s.moveToFile(); err != nil {
			return err
		}
	}
	if s.file == nil {
		s.memory = append(s.memory, data...)
	} else if _, err := s.file.WriteAt(data, s.size); err != nil {
		return err
	}
	s.size += int64(len(data))
	return nil
}

func (s *Spool) moveToFile() error {
	file, err := os.CreateTemp(s.directory, "viewline-spool-")
	if err != nil {
		return err
	}
	_ = os.Remove(file.Name()) // so that a killed process leaves nothing behind
	if _, err := file.Write(s.memory); err != nil {
		remove(file)
		return err
	}
	s.file, s.memory = file, nil
	return nil
}

// Section returns a reader of some of the bytes.
func (s *Spool) Section(offset, size int64) io.Reader {
	if s.file == nil {
		return bytes.NewReader(s.memory[offset : offset+size])
	}
	return io.NewSectionReader(s.file, offset, size)
}

// Discard empties the Spool, and removes its file. The Spool may be used again.
func (s *Spool) Discard() {
	if s.file != nil {
		remove(s.file)
	}
	s.file, s.memory, s.size = nil, s.memory[:0], 0
}

func remove(file *os.File) {
	_, _ = file.Close(), os.Remove(file.Name()) // some systems cannot remove an open file
}
