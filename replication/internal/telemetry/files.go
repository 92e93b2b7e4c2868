package telemetry

import (
	"io"
	"sync/atomic"

	"github.com/viewline/viewline/internal/parts/checkpoint/filelink"
	"github.com/viewline/viewline/replication"
)

// CountedFiles is a replication.FileWriter that counts the files of a checkpoint.
type CountedFiles struct {
	Files         replication.FileWriter
	Wrap          func(io.Writer) io.Writer // wraps the writer of each new file
	Created, Kept *atomic.Uint64
}

// Create implements replication.FileWriter.
func (f CountedFiles) Create(write func(io.Writer) error) (replication.FileID, error) {
	id, err := f.Files.Create(func(file io.Writer) error { return write(f.Wrap(file)) })
	if err == nil {
		f.Created.Add(1)
	}
	return id, err
}

// Keep implements replication.FileWriter.
func (f CountedFiles) Keep(ids ...replication.FileID) bool {
	kept := f.Files.Keep(ids...)
	if kept {
		f.Kept.Add(uint64(len(ids)))
	}
	return kept
}

// Link implements filelink.Writer.
func (f CountedFiles) Link(id replication.FileID, path string) error {
	return filelink.Add(f.Files, id, path)
}
