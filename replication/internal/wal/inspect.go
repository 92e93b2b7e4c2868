package wal

// State is the part of a log's internal state that the tests of its owners check.
type State struct {
	// Tail is the open segment, or nil. End is the position of its next batch.
	Tail File
	End  int64
	// Recorded is the last operation that the database lists.
	Recorded    uint64
	NextSegment uint64
	// Journal is the id that the database names, and PendingBytes the size of the batches that only it has.
	Journal      uint64
	PendingBytes int
	BufferBytes  int
}

// Inspect returns the log's state.
func (l *Log) Inspect() State {
	l.mu.Lock()
	defer l.mu.Unlock()
	return State{
		Tail: l.tail, End: l.end, Recorded: l.list.extent().Last, NextSegment: l.list.next,
		Journal: l.journal.stored, PendingBytes: len(l.journal.pending), BufferBytes: cap(l.buffer),
	}
}

// SwapTail replaces the open segment's file, and returns the previous one.
func (l *Log) SwapTail(file File) File {
	l.mu.Lock()
	defer l.mu.Unlock()
	file, l.tail = l.tail, file
	return file
}

// OpenFiles returns the number of files that new logs may link.
func (j *Journal) OpenFiles() int {
	j.mu.Lock()
	defer j.mu.Unlock()
	return len(j.files)
}
