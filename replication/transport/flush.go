package transport

import (
	"net"
	"sync"
	"time"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// flushTimeout is how long Flush waits for a peer. A write to a socket with room takes some microseconds.
const flushTimeout = time.Millisecond

// Flush waits until the payloads that Send has queued for connected peers are written to their sockets. Call it between
// sending entries and syncing them: an fsync can block the thread that would send them, and the peers' fsyncs would
// then follow the local one instead of overlapping it.
//
// A slow peer delays one Flush by a millisecond, and is then skipped until it has caught up. If Options.Dial replaces
// the dialer, Flush waits only until gRPC gets the payloads.
func (g *Group) Flush() {
	for _, p := range *g.peers.Load() {
		if p.accepted.Load() != nil {
			p.progress.await()
		}
	}
}

// sendProgress counts a peer's frames on their way to the socket.
type sendProgress struct {
	mu sync.Mutex
	// Invariant: queued >= submitted >= written. gRPC has the submitted frames. Dropped frames count as written.
	queued, submitted, written uint64
	observed                   bool          // the socket is an observedConn
	slow                       bool          // a Flush has timed out, and the peer has not caught up since
	advanced                   chan struct{} // closed when written grows; nil if nothing waits for that
}

// put queues a frame, and reports whether it fit.
func (p *peer) put(frame *pb.PeerFrame) bool {
	p.progress.mu.Lock()
	defer p.progress.mu.Unlock()
	if !p.writer.Put(frame) {
		return false
	}
	p.progress.queued++
	return true
}

// submit counts frames that are about to be passed to gRPC, or dropped.
func (s *sendProgress) submit(frames int, dropped bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.submitted += uint64(frames)
	if dropped || !s.observed {
		s.advance(s.submitted)
	}
}

// advance raises written. The caller holds the lock.
func (s *sendProgress) advance(written uint64) {
	s.written = max(s.written, written)
	s.slow = s.slow && s.written < s.queued
	if s.advanced != nil {
		close(s.advanced)
		s.advanced = nil
	}
}

// await waits until the frames that are queued now are written, or the peer is slow.
func (s *sendProgress) await() {
	s.mu.Lock()
	defer s.mu.Unlock()
	var timeout *time.Timer
	for target := s.queued; s.written < target && !s.slow; {
		if timeout == nil {
			timeout = time.NewTimer(flushTimeout)
			defer timeout.Stop()
		}
		if s.advanced == nil {
			s.advanced = make(chan struct{})
		}
		advanced := s.advanced
		s.mu.Unlock()
		select {
		case <-advanced:
			s.mu.Lock()
		case <-timeout.C:
			s.mu.Lock()
			s.slow = s.written < target
		}
	}
}

func (s *sendProgress) observe(conn net.Conn) net.Conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.observed = true
	return &observedConn{Conn: conn, progress: s}
}

// observedConn reports its writes, which gRPC does not.
type observedConn struct {
	net.Conn
	progress *sendProgress
}

// Write counts all submitted frames as written, because gRPC writes only when its queue is empty or its buffer is full.
// In the second case a Flush returns early, which affects only latency.
func (c *observedConn) Write(data []byte) (int, error) {
	s := c.progress
	s.mu.Lock()
	submitted := s.submitted
	s.mu.Unlock()
	n, err := c.Conn.Write(data)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.advance(submitted)
	return n, err
}
