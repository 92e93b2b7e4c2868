package wal

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/internal/base/sys/dirpin"
)

// Defaults and limits of a log.
const (
	// segmentBytesMax is the size at which a new segment is started. The head of the log is truncated in whole
	// segments.
	segmentBytesMax = 8 << 20
	// reopenedBytesMax is that size at a start. Every start reads the open segment, which cannot be truncated.
	reopenedBytesMax = 256 << 10
	// growBytes is the step in which a segment is preallocated with zeros. An fsync takes about half as long if it does
	// not extend the file.
	growBytes = 256 << 10
	// bufferBytesMax is the largest buffer that is kept for the next batch.
	bufferBytesMax = 1 << 20
	// RecordEndDelay after a batch, the end of the log is recorded in the database, but at most once per
	// RecordEndInterval. That costs two fsyncs, which would otherwise triple the cost of a lightly loaded log.
	RecordEndDelay    = 20 * time.Millisecond
	RecordEndInterval = time.Second
)

// Owner is the storage that a Log is part of. It has a database for the log's Metadata. Its methods are called
// serially, also by a timer, and must not call the log.
type Owner interface {
	// Record stores the metadata atomically and durably.
	Record(Metadata) error
	// RecordGeneration makes older copies of the database unusable.
	RecordGeneration()
	// Follows reports whether an entry may follow the one with this hash. It alone is called concurrently.
	Follows(entry Entry, previous uint64) bool
	// Admit returns an error unless the disk has space for this many bytes.
	Admit(bytes uint64) error
	// Err returns an error if nothing may be written anymore.
	Err() error
	// Fail reports a write that has failed outside a call.
	Fail(error)
}

// Metadata is what the database stores about a log.
type Metadata struct {
	// List is the encoded list of segments, with a checksum.
	List []byte
	// Journal is the id of the journal that the log depends on, or 0.
	Journal uint64
	// Commit is that of the last Change. The log does not need it back.
	Commit uint64
}

// EmptyList returns the Metadata.List of a new log.
func EmptyList() []byte { return encodeSegmentList(&segmentList{next: 1}) }

// Options are the options of Open.
type Options struct {
	Directory string
	// Pin, if set, names Directory in warnings. The owner explains the errors.
	Pin *dirpin.Dir
	// Database is the name of the owner's database, for errors.
	Database string
	// Syncs counts the fsyncs of segments, journal and directory.
	Syncs *atomic.Uint64
	// Journal, if set, shares the fsyncs of this log with those of others.
	Journal *Journal
	// Archive, if set, makes the log keep truncated segments.
	Archive ArchiveLimits
	// AlwaysArchive makes it do so even if Archive allows for no segment. Only the needed ones then stay.
	AlwaysArchive bool
	Tuning
}

// Tuning has the parameters that only tests change. Zero values select the defaults.
type Tuning struct {
	Files        FileSystem
	Bytes, Grow  int64         // of a segment
	Delay        time.Duration // replaces RecordEndDelay
	JournalBytes int64
}

func (o Tuning) orDefaults() Tuning {
	if o.Files == nil {
		o.Files = OS{}
	}
	o.Bytes = cmp.Or(o.Bytes, segmentBytesMax)
	o.Grow = cmp.Or(o.Grow, growBytes)
	o.JournalBytes = cmp.Or(o.JournalBytes, journalBytes)
	o.Delay = cmp.Or(o.Delay, RecordEndDelay)
	return o
}
