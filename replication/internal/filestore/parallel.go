package filestore

import (
	"cmp"
	"io"
	"sync"
)

// SHA-256 can take half of the time of a start, so large files are read on other goroutines.
const (
	largeFileBytes = 4 << 20
	verifiersMax   = 4
	readAheadBytes = 1 << 20
)

// verifyAllAtStart returns the error of the first file that has one.
func (s *Store) verifyAllAtStart(files []File) error {
	errs := make([]error, len(files))
	slots := make(chan struct{}, verifiersMax)
	var running sync.WaitGroup
	for i, file := range files {
		if file.Size >= largeFileBytes {
			slots <- struct{}{}
			running.Go(func() {
				errs[i] = s.verifyAtStart(file)
				<-slots
			})
		} else if errs[i] = s.verifyAtStart(file); errs[i] != nil {
			break
		}
	}
	running.Wait()
	return cmp.Or(errs...)
}

// readAhead reads the next chunk of a source while its caller consumes the current one.
type readAhead struct {
	source        io.Reader
	current, next chunk
	reading       sync.WaitGroup // its goroutine owns source and next
}

// chunk is the result of one read. unread is a part of buffer.
type chunk struct {
	buffer, unread []byte
	err            error
}

func newReadAhead(source io.Reader) *readAhead {
	r := &readAhead{source: source}
	r.current.buffer = make([]byte, readAheadBytes)
	r.next.buffer = make([]byte, readAheadBytes)
	r.reading.Go(r.readNext)
	return r
}

func (r *readAhead) readNext() {
	n, err := r.source.Read(r.next.buffer)
	r.next.unread = r.next.buffer[:n]
	r.next.err = err
}

// Read implements io.Reader.
func (r *readAhead) Read(data []byte) (int, error) {
	for len(r.current.unread) == 0 {
		if r.current.err != nil {
			return 0, r.current.err
		}
		r.reading.Wait()
		consumed := r.current
		r.current = r.next
		r.next = consumed
		if r.current.err == nil {
			r.reading.Go(r.readNext)
		}
	}
	n := copy(data, r.current.unread)
	r.current.unread = r.current.unread[n:]
	return n, nil
}
