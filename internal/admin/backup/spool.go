package backup

import (
	"bytes"
	"fmt"
	"io"
	"os"
)

// spool holds appended bytes in memory, and in a temporary file once they exceed memoryMax.
type spool struct {
	directory string // of the file; "": the system's default
	memoryMax int
	memory    []byte
	file      *os.File
	size      int64
}

func (s *spool) append(data []byte) (err error) {
	s.size += int64(len(data))
	if s.file == nil {
		if s.memory = append(s.memory, data...); len(s.memory) <= s.memoryMax {
			return nil
		}
		if s.file, err = os.CreateTemp(s.directory, "viewline-index-"); err == nil {
			_ = os.Remove(s.file.Name()) // so that a killed process leaves nothing behind
			data, s.memory = s.memory, nil
		}
	}
	if err == nil {
		_, err = s.file.Write(data)
	}
	if err != nil {
		return fmt.Errorf("backup: temporary index: %w", err)
	}
	return nil
}

func (s *spool) section(offset, size int64) io.Reader {
	if s.file == nil {
		return bytes.NewReader(s.memory[offset : offset+size])
	}
	return io.NewSectionReader(s.file, offset, size)
}

// close discards the bytes.
func (s *spool) close() {
	if s.file != nil {
		_, _ = s.file.Close(), os.Remove(s.file.Name()) // some systems cannot remove an open file
	}
}
