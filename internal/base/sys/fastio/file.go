package fastio

import (
	"errors"
	"os"
	"sync/atomic"
)

// process is shared by all files, because the limit of open files also applies to the whole process.
var process writer

// serialWrites is the number of consecutive writes of a single entry after which a process counts as serving one request
// at a time. Under concurrent load, such writes occur too, but rarely so many in a row.
const serialWrites = 32

// writer performs and counts synced writes.
type writer struct {
	rings                      ringPool
	ringWrites, ordinaryWrites atomic.Uint64
	inFlight                   atomic.Int64
	singleWrites               atomic.Uint64 // since the last write that had several entries or overlapped another
}

// begin records the start of a write, and reports whether the process serves requests concurrently. If it does not, it has
// nothing to do while it waits for the disk. The ring would then only add wake-ups of threads, which lengthen the tail
// latency.
func (w *writer) begin(entries int) (concurrent bool) {
	if w.inFlight.Add(1) > 1 || entries > 1 {
		w.singleWrites.Store(0)
		return true
	}
	return w.singleWrites.Add(1) <= serialWrites
}

// SyncedWrites returns how many calls of WriteAndSync this process has completed on each path.
func SyncedWrites() (ring, ordinary uint64) {
	return process.ringWrites.Load(), process.ordinaryWrites.Load()
}

// File is a file that is often synced. It is safe for concurrent use.
type File struct {
	*os.File
	writer *writer
	fast   bool
}

// NewFile wraps a file that was opened without O_APPEND.
func NewFile(file *os.File) *File { return &File{File: file, writer: &process, fast: enabled()} }

// errNotSynced means that no sync has failed and no request is in flight, so the ordinary calls may do the work. A sync
// that has failed must not be repeated: the second would succeed although the data is lost.
var errNotSynced = errors.New("fastio: the ring has not synced the file")

// WriteAndSync is WriteAt followed by Sync. Like those, it cannot be canceled, so the kernel is done with data when it
// returns. The number of log entries in data affects only which calls it uses.
func (f *File) WriteAndSync(data []byte, offset int64, entries int) error {
	concurrent := f.writer.begin(entries)
	defer f.writer.inFlight.Add(-1)
	if f.fast && concurrent {
		if err := f.writer.rings.writeAndSync(f.File, data, offset); !errors.Is(err, errNotSynced) {
			f.writer.ringWrites.Add(1)
			return err
		}
	}
	defer f.writer.ordinaryWrites.Add(1)
	if _, err := f.WriteAt(data, offset); err != nil {
		return err
	}
	return f.Sync()
}

// Sync makes all writes durable. It may leave out metadata that is not needed to read them.
func (f *File) Sync() error { return syncData(f.File) }
