// Package logqueue decouples a server from its log output. Servers log in event loops and under locks, so an output
// that blocks, such as a pipe without a reader or a file on a hung disk, would otherwise stop them.
package logqueue

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"sync"
	"time"
)

const (
	// bytesMax limits the entries that may be dropped. Above it, the older half is dropped, so that the last lines
	// before an exit survive, and a slow output has a few long gaps instead of many short ones.
	bytesMax = 4 << 20
	// keptBytesMax is the size of the entries of Keep at which the queue is Full.
	keptBytesMax = 256 << 10
	// lastBytes is the backlog that Flush still tries to write to a slow output.
	lastBytes = 16 << 10
	// entryBytes is the approximate memory of an entry, without its text.
	entryBytes = 400
	// waitTimeout limits Wait.
	waitTimeout = time.Second
)

// Queue is a bounded queue in front of one output. It writes entries in order, on a goroutine that runs only while
// there are any. The zero value is ready to use, and is safe for concurrent use.
type Queue struct {
	mu      sync.Mutex
	entries []entry
	// bytes is the size of the queued entries that may be dropped, and keptBytes that of the others.
	bytes, keptBytes int
	dropped          uint64
	unreported       uint64        // the dropped entries that the output has not been told of
	reporter         slog.Handler  // receives that report; may be nil
	idle             chan struct{} // closed when the goroutine ends; nil if none runs
}

// entry is a line or a record.
type entry struct {
	write func()
	bytes int
	keep  bool
}

func (q *Queue) put(e entry) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.entries = append(q.entries, e)
	q.count(e, e.bytes)
	if q.bytes > bytesMax {
		q.dropOldest(bytesMax / 2)
	}
	if q.idle == nil {
		q.idle = make(chan struct{})
		go func() {
			for write := q.next(); write != nil; write = q.next() {
				write()
			}
		}()
	}
}

func (q *Queue) count(e entry, bytes int) {
	if e.keep {
		q.keptBytes += bytes
	} else {
		q.bytes += bytes
	}
}

// dropOldest drops entries until the rest fits a limit. The newest one stays, whatever its size.
func (q *Queue) dropOldest(limit int) {
	var rest []entry
	for i, e := range q.entries {
		if e.keep || q.bytes <= limit || i == len(q.entries)-1 {
			rest = append(rest, e)
			continue
		}
		q.bytes -= e.bytes
		q.dropped++
		q.unreported++
	}
	q.entries = rest
}

// next removes the next write from the queue. If there is none, it returns nil, and the goroutine must end.
func (q *Queue) next() (write func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if lines, to := q.unreported, q.reporter; lines > 0 && to != nil {
		q.unreported = 0
		return func() {
			record := slog.NewRecord(time.Now(), slog.LevelWarn, "dropped log lines because the output was too slow", 0)
			record.AddAttrs(slog.Uint64("lines", lines))
			if to.Enabled(context.Background(), record.Level) {
				_ = to.Handle(context.Background(), record) // there is nowhere else to report it
			}
		}
	}
	if len(q.entries) == 0 {
		close(q.idle)
		q.entries, q.idle = nil, nil
		return nil
	}
	e := q.entries[0]
	q.entries[0], q.entries = entry{}, q.entries[1:]
	q.count(e, -e.bytes)
	return e.write
}

// Dropped returns the number of entries that were dropped.
func (q *Queue) Dropped() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.dropped
}

// Full reports whether the entries of Keep have reached their limit.
func (q *Queue) Full() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.keptBytes >= keptBytesMax
}

// Then queues a function, which is never dropped.
func (q *Queue) Then(f func()) { q.put(entry{write: f, bytes: entryBytes, keep: true}) }

// Wait waits for at most a second until the queue is empty, and reports whether it is.
func (q *Queue) Wait() bool {
	q.mu.Lock()
	idle := q.idle
	q.mu.Unlock()
	if idle == nil {
		return true
	}
	timeout := time.NewTimer(waitTimeout)
	defer timeout.Stop()
	select {
	case <-idle:
		return true
	case <-timeout.C:
		return false
	}
}

// Flush is Wait for a process that is about to exit. If the output is too slow for the backlog, Flush skips to the last
// lines, which have the reason for the exit, and waits once more.
func (q *Queue) Flush() {
	if q.Wait() {
		return
	}
	q.mu.Lock()
	q.dropOldest(lastBytes)
	q.mu.Unlock()
	q.Wait()
}

// Writer returns a writer that queues each write as one entry, and never fails.
func (q *Queue) Writer(output io.Writer) io.Writer { return writer{q, output} }

type writer struct {
	queue  *Queue
	output io.Writer
}

func (w writer) Write(line []byte) (int, error) {
	line = bytes.Clone(line)
	w.queue.put(entry{write: func() { _, _ = w.output.Write(line) }, bytes: entryBytes + len(line)})
	return len(line), nil
}
